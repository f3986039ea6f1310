//! A client's end of a WebSocket, over whatever carries it.

use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{Message, protocol::Role},
};

use super::{Client, Node, PATIENCE};

/// What every handshake says (the key of RFC 6455, 1.3).
pub(crate) const HANDSHAKE: &str = "upgrade: websocket\r\nconnection: keep-alive, Upgrade\r\nsec-websocket-version: 13\r\n\
                         sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n";

/// A client's end.
pub(crate) struct Socket(pub(crate) WebSocketStream<Box<dyn Duplex>>);

/// What a socket may run over: a connection, or a stream of one.
pub(crate) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

impl Socket {
    /// Agrees on one by HTTP/1.1.
    pub(crate) async fn open(node: &Node, target: &str) -> Self {
        let mut client = node.connect().await;
        let request = format!("GET {target} HTTP/1.1\r\nhost: a\r\n{HANDSHAKE}\r\n");
        client.send(request.as_bytes()).await;
        let head = client.head().await;
        assert_eq!(head.status, 101, "{head:?}");
        assert_eq!(
            head.header("sec-websocket-accept"),
            "s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
        );
        Self::from(client).await
    }

    /// What a connection becomes once it is agreed upon.
    pub(crate) async fn from(client: Client) -> Self {
        let (stream, read) = client.into_parts();
        Self::over(Box::new(stream), read).await
    }

    /// Over any stream of which `read` has been read.
    pub(crate) async fn over(stream: Box<dyn Duplex>, read: Vec<u8>) -> Self {
        Self(WebSocketStream::from_partially_read(stream, read, Role::Client, None).await)
    }

    /// Sends a message.
    pub(crate) async fn ask(&mut self, message: Value) {
        let text = Message::text(message.to_string());
        self.0.send(text).await.expect("the socket is open");
    }

    /// Asks so many pings at once, numbered from 1. A node on this thread has begun to read them then, and no more.
    pub(crate) async fn pile_up_pings(&mut self, count: u64) {
        for id in 1..=count {
            let ping = Message::text(json!({"id": id, "ping": {}}).to_string());
            self.0.feed(ping).await.expect("the socket is open");
        }
        self.0.flush().await.expect("the socket is open");
        self.told_of("ok").await;
    }

    /// The next message that is neither ping nor pong.
    pub(crate) async fn next(&mut self) -> Message {
        let next = async {
            loop {
                match self
                    .0
                    .next()
                    .await
                    .expect("the socket goes on")
                    .expect("whole frames")
                {
                    Message::Ping(_) | Message::Pong(_) => {}
                    message => return message,
                }
            }
        };
        tokio::time::timeout(PATIENCE, next)
            .await
            .expect("a message in time")
    }

    /// The next message, which is JSON.
    pub(crate) async fn told(&mut self) -> Value {
        match self.next().await {
            Message::Text(text) => serde_json::from_str(&text).expect("messages are JSON"),
            other => panic!("{other:?}"),
        }
    }

    /// The next message with this member.
    pub(crate) async fn told_of(&mut self, member: &str) -> Value {
        loop {
            let told = self.told().await;
            if !told[member].is_null() {
                return told;
            }
        }
    }

    /// The code and reason with which the server closes.
    pub(crate) async fn closed(&mut self) -> (u16, String) {
        loop {
            if let Message::Close(frame) = self.next().await {
                let frame = frame.expect("a close has a code");
                return (frame.code.into(), frame.reason.to_string());
            }
        }
    }
}
