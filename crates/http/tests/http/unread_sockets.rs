//! WebSockets whose client reads nothing: a publish that is under way comes to its end. One that stood still would keep its room
//! and its turn from everybody else.

use std::os::fd::AsFd as _;

use halley_env::Env;
use halley_http::HttpConfig;
use halley_log::quotas::QuotaConfig;
use serde_json::{Value, json};
use tokio::{net::TcpStream, sync::watch, time::timeout};

use crate::harness::{HANDSHAKE, Node, PATIENCE, Socket, Traffic};

/// A socket with hardly any room for what comes, at a node whose publishes a test may hold back.
struct Narrow {
    node: Node,
    traffic: watch::Sender<Traffic>,
    socket: Socket,
    /// The same connection.
    line: TcpStream,
}

impl Narrow {
    async fn open(target: &str) -> Self {
        let settings = (HttpConfig::default(), QuotaConfig::default());
        let (node, traffic) = Node::held_back(Env::system(), settings);
        traffic.send_modify(|traffic| traffic.commands_max = None);
        let mut client = node.connect_narrowly().await;
        let line = client.stream.as_fd().try_clone_to_owned().expect("a copy");
        let request = format!("GET {target} HTTP/1.1\r\nhost: a\r\n{HANDSHAKE}\r\n");
        client.send(request.as_bytes()).await;
        assert_eq!(client.head().await.status, 101);
        Self {
            node,
            traffic,
            socket: Socket::from(client).await,
            line: TcpStream::from_std(line.into()).expect("a connection"),
        }
    }

    /// Sends `publish`, which is to `/b`. It is stored while the node waits to write an event of `/a`.
    async fn publish_behind_a_write(&mut self, publish: Value) {
        self.traffic.send_modify(|it| it.holds_publishes = true);
        self.socket.ask(publish).await;
        let mut traffic = self.traffic.subscribe();
        let submitted = timeout(PATIENCE, traffic.wait_for(|it| it.publishes == 1));
        submitted
            .await
            .expect("submitted")
            .map(drop)
            .expect("there");

        // Six times as long in JSON, and more than the connection holds.
        let (other, large) = (self.node.beside(), "\u{1}".repeat(65_000));
        let text = "content-type: text/plain\r\n";
        assert_eq!(other.post("/v1/publish/a", text, &large).await.status, 200);
        let begun = timeout(PATIENCE, self.line.peek(&mut [0])).await;
        begun.expect("the write begins").expect("it is open");

        self.traffic.send_modify(|it| it.holds_publishes = false);
        let stored = other.get("/v1/poll/b?since=earliest", "");
        let stored = timeout(PATIENCE, stored).await.expect("it is stored");
        assert_eq!(stored.offsets(), [1]);
    }
}

#[tokio::test]
async fn a_publish_is_stored_while_its_socket_takes_nothing() {
    let mut narrow = Narrow::open("/v1/ws").await;
    let subscribe = json!({"id": 1, "subscribe": {"channels": ["/a"]}});
    narrow.socket.ask(subscribe).await;
    narrow.socket.told_of("ok").await;
    let publish = json!({"id": 2, "publish": {"channel": "/b", "data": 1}});
    narrow.publish_behind_a_write(publish).await;
    assert_eq!(narrow.socket.told_of("ok").await["id"], 2);
}

#[tokio::test]
async fn a_publish_of_bayeux_is_stored_while_its_socket_takes_nothing() {
    let mut narrow = Narrow::open("/bayeux").await;
    let socket = &mut narrow.socket;
    socket.ask(json!([{"channel": "/meta/handshake"}])).await;
    let client = socket.told().await[0]["clientId"].take();
    for message in [
        json!({"channel": "/meta/subscribe", "clientId": client, "subscription": "/a"}),
        json!({"channel": "/meta/connect", "clientId": client, "advice": {"timeout": 0}}),
    ] {
        socket.ask(json!([message])).await;
        assert_eq!(socket.told().await[0]["successful"], true);
    }
    let connect = json!([{"channel": "/meta/connect", "clientId": client}]);
    socket.ask(connect).await;
    let publish = json!([{"channel": "/b", "clientId": client, "data": 1}]);
    narrow.publish_behind_a_write(publish).await;
    assert_eq!(narrow.socket.told().await[0]["channel"], "/a");
    let answer = narrow.socket.told().await[0].take();
    assert_eq!(answer["channel"], "/b");
    assert_eq!(answer["successful"], true);
}
