//! Calls about which a server of the operator's is asked.

use halley_auth::{
    Access, AuthConfig, HookConfig, KeySet, Minted, SigningKey, Template, Templates,
};
use halley_shard::ChannelName;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use super::*;
use crate::proto::v1::cluster_client::ClusterClient;

/// Anybody may publish to `/a`; `server` is asked for the rest.
fn asking(server: &TcpListener) -> AuthConfig {
    let anybody = Template::parse("/a").expect("a channel");
    AuthConfig {
        anonymous: Templates([Vec::new(), vec![anybody], Vec::new()]),
        hook: Some(HookConfig {
            url: format!("http://{}/may", server.local_addr().expect("bound")),
            headers: Vec::new(),
            secret: None,
        }),
        ..AuthConfig::default()
    }
}

/// The connection of the next question, once that is read.
async fn question(server: &TcpListener) -> TcpStream {
    let (mut asked, _) = within("a question", server.accept()).await.expect("one");
    let mut question = Vec::new();
    while !question.ends_with(b"\"headers\":{}}") {
        assert_ne!(asked.read_buf(&mut question).await.expect("it is open"), 0);
    }
    asked
}

#[tokio::test]
async fn publishes_of_a_stream_do_not_wait_for_the_right_to_a_later_one() {
    let server = listener().await;
    let config = GrpcConfig {
        access: Access::new(asking(&server), Env::system()),
        ..GrpcConfig::default()
    };
    let node = Node::with(config, Settings::default()).await;
    let name = ChannelName::parse("/a").expect("a name");
    let shard = node.log.formed().await.shards.shard_of(name.hash64());
    let head = async || node.log.barrier(shard, PATIENCE).await.expect("a head");
    let before = head().await;
    let first = stream::first(stream::numbered("/a", 1));
    let requests = futures_util::stream::iter([first, stream::numbered("/b", 2)]);
    let mut client = node.client.clone();
    let opened = within("a stream", client.publish_stream(requests)).await;
    let mut answers = opened.expect("opened").into_inner();

    // It answers only once the first is stored: were that to wait for it, the node would give up on the second.
    let mut asked = question(&server).await;
    let stored = async {
        while head().await == before {
            tokio::task::yield_now().await;
        }
    };
    within("the first to be stored", stored).await;
    let allowed = b"HTTP/1.1 200 OK\r\ncontent-length: 26\r\n\r\n{\"allow\":true,\"seconds\":9}";
    asked.write_all(allowed).await.expect("it is open");
    for number in 1..=2 {
        let answer = within("an answer", answers.message()).await;
        let answer = answer.expect("the stream goes on").expect("an answer");
        let outcome = answer.outcome.and_then(|outcome| outcome.outcome);
        let is_stored = matches!(outcome, Some(v1::publish_outcome::Outcome::Result(_)));
        assert!(is_stored, "{number}: {outcome:?}");
    }
    drop(answers);
    node.stop().await;
}

#[tokio::test]
async fn a_call_does_not_wait_for_the_hook_beyond_its_deadline() {
    let server = listener().await;
    // A little less than the hook may take.
    let deadline = Duration::from_millis(1_900);
    let config = GrpcConfig {
        access: Access::new(asking(&server), Env::system()),
        deadline,
        ..GrpcConfig::default()
    };
    let node = Node::with(config, Settings::default()).await;
    let (client, channel) = (|| node.client.clone(), || "/b".to_owned());
    let reason = async |call| match call {
        "publish" => refused(client().publish(json("/b", "1")).await).1,
        "delete" => {
            let request = v1::DeleteChannelRequest { channel: channel() };
            refused(client().delete_channel(request).await).1
        }
        "get" => {
            let request = v1::GetChannelRequest { channel: channel() };
            refused(client().get_channel(request).await).1
        }
        "list" => {
            let request = v1::ListChannelsRequest::default();
            refused(client().list_channels(request).await).1
        }
        "history" => {
            let request = v1::HistoryRequest {
                channel: channel(),
                ..Default::default()
            };
            refused(client().history(request).await).1
        }
        "status" => {
            let uri = format!("http://{}", node.server.address());
            let mut admin = ClusterClient::connect(uri).await.expect("it listens");
            refused(admin.status(v1::ClusterStatusRequest::default()).await).1
        }
        _ => {
            let events = vec![json("/b", "1")];
            let answer = client()
                .publish_batch(v1::PublishBatchRequest { events })
                .await;
            match answer
                .expect("results")
                .into_inner()
                .results
                .remove(0)
                .outcome
            {
                Some(v1::publish_outcome::Outcome::Error(error)) => error.code,
                other => panic!("{other:?}"),
            }
        }
    };
    for call in [
        "publish", "delete", "get", "list", "history", "status", "batch",
    ] {
        let allowing_late = async {
            let mut asked = question(&server).await;
            leap(deadline * 9 / 10).await;
            let yes =
                b"HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{\"allow\":true,\"seconds\":1e-9}";
            let _given_up = asked.write_all(yes).await;
        };
        let (reason, ()) = tokio::join!(within(call, reason(call)), allowing_late);
        assert_eq!(reason, "overloaded", "{call}");
    }
    node.stop().await;
}

#[tokio::test]
async fn a_subscriber_is_given_nothing_newer_than_a_revocation_while_the_hook_is_asked_again() {
    const SECRET: &str = r#"{"kty":"oct","k":"AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8"}"#;
    let (server, env) = (listener().await, Env::system());
    let (auth, now) = (asking(&server), env.clock.wall_ms() / 1_000);
    let key = auth.keys.add(KeySet::parse(SECRET).expect("a secret"));
    let config = GrpcConfig {
        access: Access::new(auth, env),
        ..GrpcConfig::default()
    };
    let mut node = Node::with(config, Settings::default()).await;
    let minted = Minted {
        subject: Some("reader".into()),
        issued: now,
        ends: now + 600,
        ..Minted::default()
    };
    let token = SigningKey::parse(SECRET)
        .expect("a secret")
        .sign(&minted)
        .expect("signed");
    let mut request = tonic::Request::new(v1::SubscribeRequest {
        channels: vec!["/a".into()],
        since: String::new(),
    });
    let bearer = format!("Bearer {token}").parse().expect("a field");
    request.metadata_mut().insert("authorization", bearer);
    let allowing = async {
        // Each is over at once: one for the subscription, one for its lease.
        let yes = b"HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{\"allow\":true,\"seconds\":1e-9}";
        for _ in 0..2 {
            question(&server)
                .await
                .write_all(yes)
                .await
                .expect("it is open");
        }
    };
    let subscribing = within("a subscription", node.client.subscribe(request));
    let (opened, ()) = tokio::join!(subscribing, allowing);
    let mut deliveries = opened.expect("opened").into_inner();
    subscribe::opening(&mut deliveries).await;
    let _again = question(&server).await;
    key.renew(KeySet::default());
    publish(&mut node.client, "/a", "1").await;
    match subscribe::next(&mut deliveries).await {
        v1::subscribe_response::Delivery::End(end) => assert_eq!(end.reason, "token_revoked"),
        other => panic!("{other:?}"),
    }
    drop(deliveries);
    node.stop().await;
}
