//! Requests whose bodies are not read to their end.

use bytes::Bytes;
use hyper::Request;
use tokio::net::TcpStream;

use crate::harness::Node;

/// `destroy()` in Node's `http2` aborts a request with `NO_ERROR`, which is not the end of its body.
#[tokio::test]
async fn an_upload_that_is_aborted_by_http_2_is_not_stored() {
    let node = Node::start().await;
    let socket = TcpStream::connect(node.address).await.expect("a socket");
    let (mut sender, mut connection) = h2::client::handshake(socket).await.expect("HTTP/2");
    let mut pings = connection.ping_pong().expect("nobody else pings");
    let _connection = tokio::spawn(connection);
    let mut begin = |length: Option<u64>| {
        let mut request = Request::post("http://a/v1/publish/a")
            .body(())
            .expect("a request");
        let headers = request.headers_mut();
        headers.extend(length.map(|length| (hyper::header::CONTENT_LENGTH, length.into())));
        let (answer, mut body) = sender.send_request(request, false).expect("a stream");
        body.send_data(Bytes::from("12"), false).expect("room");
        (answer, body)
    };
    // A ping may overtake what was sent before it, but the next one cannot.
    let mut has_arrived = async || {
        for _ in 0..2 {
            pings.ping(h2::Ping::opaque()).await.expect("a pong");
        }
    };
    for length in [Some(4), None] {
        let (_answer, mut body) = begin(length);
        has_arrived().await;
        body.send_reset(h2::Reason::NO_ERROR);
        has_arrived().await;
    }
    let (answer, mut body) = begin(None);
    body.send_data(Bytes::from("34"), false).expect("room");
    body.send_trailers(hyper::HeaderMap::new()).expect("room");
    assert_eq!(answer.await.expect("an answer").status(), 200);
    assert_eq!(node.get("/v1/history/a", "").await.offsets(), [1]);
}

#[tokio::test]
async fn a_refusal_before_the_body_says_that_the_connection_ends() {
    let node = Node::start().await;
    for (target, header) in [
        ("/v1/publish/a", "authorization: Bearer x"),
        ("/v1/poll/a", "authorization: Bearer x"),
        ("/v1/history/a", "accept: */*"),
        ("/nothing", "expect: 100-continue"),
    ] {
        let mut client = node.connect().await;
        // One that is refused after its body leaves the connection as it is.
        let read = "POST /v1/publish HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n";
        client.send(read.as_bytes()).await;
        let answer = client.answer().await;
        assert_eq!((answer.status / 100, answer.header("connection")), (4, ""));
        let head =
            format!("POST {target} HTTP/1.1\r\nhost: a\r\n{header}\r\ncontent-length: 5\r\n\r\n");
        client.send(head.as_bytes()).await;
        let answer = client.answer().await;
        assert!(client.closed().await, "{target}");
        assert_eq!(answer.header("connection"), "close", "{target}");
    }
}

#[tokio::test]
async fn a_large_body_is_not_read_for_a_refusal() {
    let node = Node::start().await;
    let answer = node.post("/nothing", "", &"x".repeat(128 * 1024 + 1)).await;
    assert_eq!((answer.status, answer.header("connection")), (404, "close"));
}
