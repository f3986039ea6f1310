//! WebSockets that read the same: written to together, heard one by one, and nobody can tell.

use std::time::Duration;

use futures_util::{SinkExt as _, StreamExt as _};
use halley_http::HttpConfig;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio_tungstenite::tungstenite::{
    Message,
    protocol::frame::{
        Frame,
        coding::{Data, OpCode},
    },
};

use crate::harness::{HANDSHAKE, Node, Socket};

async fn together(keepalive: Duration) -> Node {
    Node::configured(HttpConfig {
        streams_together_from: 1,
        keepalive,
        ..HttpConfig::default()
    })
    .await
}

async fn all_are_together(node: &Node) {
    while node.subscriptions().await != 1 {
        tokio::task::yield_now().await;
    }
}

async fn open(node: &Node, count: usize) -> Vec<Socket> {
    let mut sockets = Vec::new();
    for _ in 0..count {
        let mut socket = Socket::open(node, "/v1/ws/a").await;
        assert!(socket.told().await["cursor"].is_string());
        sockets.push(socket);
    }
    sockets
}

/// What the events of a message say.
fn numbers(told: &Value) -> Vec<u64> {
    let events = told["events"].as_array();
    let events = events.into_iter().flatten();
    events.filter_map(|event| event["data"].as_u64()).collect()
}

#[tokio::test]
async fn sockets_that_read_the_same_are_one_reader_and_each_is_heard() {
    let node = together(Duration::from_secs(15)).await;
    let mut sockets = open(&node, 20).await;
    all_are_together(&node).await;
    node.publish("/a", "1").await;
    for socket in &mut sockets {
        assert_eq!(numbers(&socket.told().await), [1]);
    }
    all_are_together(&node).await;

    // Whoever speaks is answered at once, and goes on reading.
    sockets[7].ask(json!({"id": 1, "ping": {}})).await;
    assert_eq!(sockets[7].told_of("id").await["id"], 1);
    let publish = json!({"id": 2, "publish": {"channel": "/a", "data": 2}});
    sockets[3].ask(publish).await;
    let (mut told, mut published) = (Vec::new(), false);
    while told.is_empty() || !published {
        let next = sockets[3].told().await;
        published |= next["id"] == 2;
        told.extend(numbers(&next));
    }
    assert_eq!(told, [2]);
    for (_, socket) in sockets
        .iter_mut()
        .enumerate()
        .filter(|(index, _)| *index != 3)
    {
        assert_eq!(numbers(&socket.told_of("events").await), [2]);
    }
    sockets[5]
        .ask(json!({"id": 3, "unsubscribe": {"subscription": 0}}))
        .await;
    assert_eq!(sockets[5].told_of("id").await["id"], 3);

    // One that closes hears so.
    sockets[6].0.close(None).await.expect("it is open");
    assert!(matches!(sockets[6].next().await, Message::Close(_)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_missed_by_sockets_that_speak_while_events_come() {
    const LAST: u64 = 300;
    let node = together(Duration::from_millis(250)).await;
    let mut readers = Vec::new();
    for (index, mut socket) in open(&node, 12).await.into_iter().enumerate() {
        readers.push(tokio::spawn(async move {
            let (mut told, mut asked, mut answered) = (Vec::new(), 0, 0);
            while told.last() != Some(&LAST) || answered < asked {
                let next = socket.told().await;
                told.extend(numbers(&next));
                answered += u64::from(next["id"].is_u64());
                // Each at moments of its own; some never.
                if index % 4 != 0 && told.len() % (3 + index) == 0 && asked < 40 {
                    asked += 1;
                    socket.ask(json!({"id": asked, "ping": {}})).await;
                }
            }
            told
        }));
    }
    for number in 1..=LAST {
        node.publish("/a", &number.to_string()).await;
        if number % 50 == 0 {
            // Long enough for a sign of life, which they answer.
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    }
    for reader in readers {
        let told = reader.await.expect("a reader that was told everything");
        assert_eq!(told, (1..=LAST).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn a_message_that_comes_in_pieces_arrives_whole() {
    let node = together(Duration::from_millis(500)).await;
    let _others = open(&node, 3).await;
    let mut client = node.connect().await;
    let request = format!("GET /v1/ws/a HTTP/1.1\r\nhost: a\r\n{HANDSHAKE}\r\n");
    client.send(request.as_bytes()).await;
    assert_eq!(client.head().await.status, 101);
    let (mut stream, read) = client.into_parts();
    for (id, piece) in [(1, 1), (2, 2), (3, 7), (4, 60)] {
        all_are_together(&node).await;
        let text = json!({"id": id, "publish": {"channel": "/a", "data": id}}).to_string();
        let mut frame = Frame::message(text, OpCode::Data(Data::Text), true);
        frame.header_mut().mask = Some([9, 8, 7, 6]);
        let mut bytes = Vec::new();
        frame.format(&mut bytes).expect("a frame");
        for piece in bytes.chunks(piece) {
            stream.write_all(piece).await.expect("it is open");
            stream.flush().await.expect("it is open");
            tokio::task::yield_now().await;
        }
        let history = "/v1/history/a?since=earliest";
        while !node.get(history, "").await.offsets().contains(&id) {
            tokio::task::yield_now().await;
        }
    }
    let mut socket = Socket::over(Box::new(stream), read).await;
    let (mut told, mut answered) = (Vec::new(), Vec::new());
    while told.len() < 4 || answered.len() < 4 {
        let next = socket.told().await;
        told.extend(numbers(&next));
        answered.extend(next["id"].as_u64());
    }
    assert_eq!((told, answered), (vec![1, 2, 3, 4], vec![1, 2, 3, 4]));
}

#[tokio::test]
async fn whoever_answers_no_ping_is_let_go_and_nobody_else() {
    let node = together(Duration::from_millis(100)).await;
    let mut sockets = open(&node, 5).await;
    let mut silent = node.connect().await;
    let request = format!("GET /v1/ws/a HTTP/1.1\r\nhost: a\r\n{HANDSHAKE}\r\n");
    silent.send(request.as_bytes()).await;
    assert_eq!(silent.head().await.status, 101);
    let others = async {
        loop {
            for socket in &mut sockets {
                let told = socket.0.next().await;
                assert!(
                    matches!(told, Some(Ok(Message::Text(_) | Message::Ping(_)))),
                    "{told:?}"
                );
                socket.0.flush().await.expect("it is open");
            }
        }
    };
    tokio::select! {
        () = others => {}
        gone = silent.closed() => assert!(gone),
    }
}

#[tokio::test]
async fn who_sends_pongs_without_a_pause_holds_up_nobody() {
    let node = together(Duration::from_secs(15)).await;
    let mut sockets = open(&node, 2).await;
    all_are_together(&node).await;
    let [loud, other] = &mut sockets[..] else {
        panic!("there are two")
    };
    let pongs = async {
        // Of eight bytes each, so that no read ends within one.
        let many = b"\x8a\x82\0\0\0\0hi".repeat(64);
        for _ in 0..200_000 {
            loud.0.get_mut().write_all(&many).await.expect("it is open");
        }
    };
    let events = async {
        for number in 0..5 {
            node.publish("/a", &number.to_string()).await;
            assert_eq!(numbers(&other.told_of("events").await), [number]);
        }
    };
    tokio::select! {
        () = pongs => panic!("events have waited for the pongs"),
        () = events => {}
    }
}
