//! The listener around the services: health, reflection, strangers, the end.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use halley_log::{Check, NodeStatus, NodeView, Role};
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};
use tonic_reflection::pb::v1::{
    ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
    server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
};

use super::*;

fn channel(node: &Node) -> Channel {
    let uri = format!("http://{}", node.server.address());
    Channel::from_shared(uri)
        .expect("an address")
        .connect_lazy()
}

async fn health(node: &Node, service: &str) -> ServingStatus {
    let request = HealthCheckRequest {
        service: service.into(),
    };
    let answer = within("health", HealthClient::new(channel(node)).check(request)).await;
    answer.expect("an answer").into_inner().status()
}

#[tokio::test]
async fn health_follows_the_drain() {
    let node = Node::start().await;
    for service in ["", "halley.v1.Broker", "halley.v1.Cluster"] {
        assert_eq!(
            health(&node, service).await,
            ServingStatus::Serving,
            "{service:?}"
        );
    }
    node.server.drain().await;
    for service in ["", "halley.v1.Broker", "halley.v1.Cluster"] {
        assert_eq!(
            health(&node, service).await,
            ServingStatus::NotServing,
            "{service:?}"
        );
    }
    publish(&mut node.client.clone(), "/a", "1").await;
    node.stop().await;
}

/// A node that is ready when a test says so.
#[derive(Debug, Default)]
struct Ready(AtomicBool);

impl NodeView for Ready {
    fn status(&self) -> NodeStatus {
        let (name, ok, detail) = ("log", self.0.load(Relaxed), String::new());
        NodeStatus {
            node: "n1".into(),
            role: Role::Edge,
            draining: false,
            checks: vec![Check { name, ok, detail }],
            obstacle: None,
        }
    }
}

#[tokio::test]
async fn health_follows_readiness_and_a_watch_ends_with_its_listener() {
    use ServingStatus::{NotServing, Serving};
    let (mut node, ready, env) = (Node::start().await, Arc::<Ready>::default(), Env::system());
    let (view, hub) = (Some(ready.clone() as _), node.hub.clone());
    let publisher = Publisher::new(node.log.clone(), env.clone());
    let config = GrpcConfig::default();
    node.server = GrpcServer::start_for(view, listener().await, hub, publisher, None, config, env);
    assert_eq!(health(&node, "").await, NotServing);
    assert_eq!(health(&node, "halley.v1.Broker").await, NotServing);
    assert_eq!(health(&node, "halley.v1.Cluster").await, Serving);
    let mut client = HealthClient::new(channel(&node));
    let service = "other".to_owned();
    let other = within("health", client.check(HealthCheckRequest { service })).await;
    assert_eq!(other.expect_err("there is none").code(), Code::NotFound);

    let watch = within("a watch", client.watch(HealthCheckRequest::default())).await;
    let mut watch = watch.expect("opened").into_inner();
    let mut next = async || {
        let told = within("a change", watch.message()).await;
        told.expect("it is not cut").map(|told| told.status())
    };
    assert_eq!(next().await, Some(NotServing));
    ready.0.store(true, Relaxed);
    assert_eq!(next().await, Some(Serving));
    // A check does not wait for the next look.
    for (is_ready, status) in [(false, NotServing), (true, Serving)] {
        ready.0.store(is_ready, Relaxed);
        assert_eq!(health(&node, "").await, status);
        assert_eq!(next().await, Some(status));
    }
    node.stop().await;
    assert_eq!([next().await, next().await], [Some(NotServing), None]);
}

/// What reflection answers to one question.
async fn reflect(node: &Node, question: MessageRequest) -> MessageResponse {
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(question),
    };
    let mut client = ServerReflectionClient::new(channel(node));
    let asked = futures_util::stream::iter([request]);
    let answers = client
        .server_reflection_info(asked)
        .await
        .expect("an answer");
    within("an answer", answers.into_inner().message())
        .await
        .expect("a message")
        .and_then(|answer| answer.message_response)
        .expect("a response")
}

#[tokio::test]
async fn reflection_lists_the_public_services() {
    let node = Node::start().await;
    let answer = reflect(&node, MessageRequest::ListServices(String::new())).await;
    let MessageResponse::ListServicesResponse(list) = answer else {
        panic!("no list: {answer:?}");
    };
    let names: Vec<_> = list
        .service
        .iter()
        .map(|service| service.name.as_str())
        .collect();
    for public in ["halley.v1.Broker", "halley.v1.Cluster"] {
        assert!(names.contains(&public), "{names:?}");
    }
    assert!(!names.contains(&"halley.peer.v1.Peer"), "{names:?}");
    node.stop().await;
}

#[tokio::test]
async fn reflection_knows_the_messages_of_errors_under_their_usual_names() {
    let node = Node::start().await;
    for (message, file) in [
        ("google.rpc.Status", "google/rpc/status.proto"),
        ("google.rpc.ErrorInfo", "google/rpc/error_details.proto"),
        ("google.rpc.RetryInfo", "google/rpc/error_details.proto"),
        ("google.protobuf.Any", "google/protobuf/any.proto"),
        ("google.protobuf.Duration", "google/protobuf/duration.proto"),
    ] {
        let by_name = reflect(&node, MessageRequest::FileByFilename(file.into())).await;
        let by_symbol = MessageRequest::FileContainingSymbol(message.into());
        let by_symbol = reflect(&node, by_symbol).await;
        assert_eq!(by_name, by_symbol, "{message}");
        let MessageResponse::FileDescriptorResponse(found) = by_name else {
            panic!("{file} is unknown: {by_name:?}");
        };
        assert_eq!(found.file_descriptor_proto.len(), 1, "{file}");
    }
    node.stop().await;
}

#[tokio::test]
async fn a_stopped_listener_cuts_what_does_not_end() {
    let config = GrpcConfig {
        grace: Duration::from_millis(50),
        ..GrpcConfig::default()
    };
    let node = Node::with(config, Settings::default()).await;
    let mut client = node.client.clone();
    let request = v1::SubscribeRequest {
        channels: vec!["/a".into()],
        since: String::new(),
    };
    let mut deliveries = client
        .subscribe(request)
        .await
        .expect("opened")
        .into_inner();
    let opening = within("the opening", deliveries.message())
        .await
        .expect("a message");
    assert!(opening.is_some());
    let Node {
        log, hub, server, ..
    } = node;
    // The hub was not drained: nobody has told the subscription to end.
    within("the end", server.stop()).await;
    let ended = within("the cut", deliveries.message()).await;
    assert!(!matches!(ended, Ok(Some(_))), "{ended:?}");
    within("the hub", hub.close()).await;
    log.close().await;
}

#[tokio::test]
async fn a_deadline_that_has_passed_ends_the_call() {
    let node = Node::start().await;
    let mut client = node.client.clone();
    let mut request = tonic::Request::new(json("/a", "1"));
    request
        .metadata_mut()
        .insert("grpc-timeout", "30S".parse().expect("a value"));
    within("a publish", client.publish(request))
        .await
        .expect("stored");
    node.stop().await;
}

#[tokio::test]
async fn silence_takes_no_place_and_a_full_listener_says_so() {
    let config = GrpcConfig {
        connections_max: 1,
        ..GrpcConfig::default()
    };
    let node = Node::with(config, Settings::default()).await;
    let mut crowd = Vec::new();
    for _ in 0..50 {
        let silent = tokio::net::TcpStream::connect(node.server.address()).await;
        crowd.push(silent.expect("the listener is there"));
    }
    // The only place is this one's as long as it lives.
    publish(&mut node.client.clone(), "/a", "1").await;
    let request = HealthCheckRequest::default();
    let refused = within(
        "a refusal",
        HealthClient::new(channel(&node)).check(request),
    )
    .await;
    let refused = refused.expect_err("there is no place");
    assert_eq!(refused.code(), Code::Unavailable, "{refused:?}");
    let mut said = format!("{refused}");
    let mut cause = std::error::Error::source(&refused);
    while let Some(error) = cause {
        said.push_str(&error.to_string());
        cause = error.source();
    }
    assert!(said.contains("all 1 connections"), "{said}");
    publish(&mut node.client.clone(), "/a", "2").await;
    node.stop().await;
}
