//! TLS on the listener: HTTP/2 and HTTP/1.1 as the client chooses, a WebSocket through it, and no plain text.

use std::sync::Arc;

use futures_util::{SinkExt, StreamExt};
use halley_http::HttpConfig;
use halley_net::{ServerSide, TlsError, TlsServer};
use http_body_util::{BodyExt, Full};
use hyper::{Request, client::conn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{Message, protocol::Role},
};

use crate::harness::{Client, Node};

struct Identity {
    certificate: String,
    key: String,
}

fn identity() -> Identity {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    Identity {
        certificate: made.cert.pem(),
        key: made.signing_key.serialize_pem(),
    }
}

fn made(certificate: &str, key: &str) -> Result<ServerSide, TlsError> {
    ServerSide::for_browsers(&TlsServer {
        certificate: certificate.into(),
        key: key.into(),
        client_authority: None,
    })
}

async fn node(identity: &Identity) -> Node {
    let tls = made(&identity.certificate, &identity.key);
    Node::configured(HttpConfig {
        tls: Some(tls.expect("a good identity")),
        ..HttpConfig::default()
    })
    .await
}

async fn connect(node: &Node, identity: &Identity, protocols: &[&[u8]]) -> TlsStream<TcpStream> {
    let mut roots = RootCertStore::empty();
    let pem = identity.certificate.as_bytes();
    roots
        .add(CertificateDer::from_pem_slice(pem).expect("PEM"))
        .expect("a certificate");
    #[expect(deprecated, reason = "ring stays: see docs/dependencies.md")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the usual versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
    let socket = TcpSocket::new_v4().expect("a socket");
    // So that a client that does not read is soon noticed.
    socket
        .set_recv_buffer_size(8 * 1024)
        .expect("a small buffer");
    let stream = socket.connect(node.address).await;
    let stream = stream.expect("the listener is there");
    let name = ServerName::try_from("localhost").expect("a name");
    let connector = TlsConnector::from(Arc::new(config));
    connector
        .connect(name, stream)
        .await
        .expect("TLS is spoken")
}

#[tokio::test]
async fn browsers_get_http_2_and_old_ones_http_1_1() {
    let identity = identity();
    let node = node(&identity).await;
    let stream = connect(&node, &identity, &[b"h2", b"http/1.1"]).await;
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
    let handshake = conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.expect("HTTP/2");
    tokio::spawn(connection);
    let request =
        Request::post("https://localhost/v1/publish/a").body(Full::<bytes::Bytes>::from("1"));
    let answer = sender.send_request(request.expect("a request")).await;
    assert_eq!(answer.expect("an answer").status(), 200);

    let stream = connect(&node, &identity, &[b"http/1.1"]).await;
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"http/1.1"[..]));
    let handshake = conn::http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.expect("HTTP/1.1");
    tokio::spawn(connection);
    let request = Request::get("/v1/poll/a?since=earliest").header("host", "localhost");
    let request = request.body(Full::<bytes::Bytes>::default());
    let answer = sender.send_request(request.expect("a request")).await;
    let body = answer.expect("an answer").into_body().collect().await;
    let body = body.expect("a body").to_bytes();
    assert!(String::from_utf8_lossy(&body).contains("\"data\":1"));
}

#[tokio::test]
async fn a_slow_reader_through_tls_gets_everything_once() {
    const LAST: u64 = 250;
    let identity = identity();
    let node = node(&identity).await;
    let plain = node.beside();
    let mut stream = connect(&node, &identity, &[b"http/1.1"]).await;
    let request = "GET /v1/stream/a?since=earliest HTTP/1.1\r\nhost: localhost\r\n\r\n";
    stream.write_all(request.as_bytes()).await.expect("sent");
    let data = format!("\"{}\"", "x".repeat(3_000));
    for _ in 0..LAST {
        plain.publish("/a", &data).await;
    }
    let mut text = String::new();
    let mut buffer = vec![0; 64 * 1024];
    while !text.contains(&format!("\"offset\":{LAST},")) {
        let count = stream.read(&mut buffer).await.expect("the stream goes on");
        assert!(count > 0);
        text += std::str::from_utf8(&buffer[..count]).expect("ASCII");
    }
    let offsets = text.split("\"offset\":").skip(1);
    let offsets = offsets.map(|rest| {
        rest.split(',')
            .next()
            .and_then(|number| number.parse().ok())
    });
    let expected: Vec<Option<u64>> = (1..=LAST).map(Some).collect();
    assert_eq!(offsets.collect::<Vec<_>>(), expected);
}

#[tokio::test]
async fn a_websocket_goes_through_tls() {
    let identity = identity();
    let node = node(&identity).await;
    let mut stream = connect(&node, &identity, &[b"http/1.1"]).await;
    let request = "GET /v1/ws/a HTTP/1.1\r\nhost: localhost\r\nupgrade: websocket\r\nconnection: upgrade\r\n\
                   sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    stream
        .write_all(request.as_bytes())
        .await
        .expect("it is open");
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.expect("a head"));
    }
    assert!(head.starts_with(b"HTTP/1.1 101 "));
    let mut socket = WebSocketStream::from_raw_socket(stream, Role::Client, None).await;
    let publish = r#"{"id":1,"publish":{"channel":"/a","data":7}}"#;
    socket
        .send(Message::text(publish))
        .await
        .expect("it is open");
    loop {
        let message = socket
            .next()
            .await
            .expect("it goes on")
            .expect("whole frames");
        if message
            .into_text()
            .is_ok_and(|text| text.contains("\"data\":7"))
        {
            return;
        }
    }
}

#[tokio::test]
async fn plain_text_is_not_answered() {
    let node = node(&identity()).await;
    let mut client = Client::to(node.address).await;
    client
        .send(b"GET /v1/poll/a?wait=0 HTTP/1.1\r\nhost: a\r\n\r\n")
        .await;
    assert!(client.closed().await);
}

#[test]
fn bad_bytes_are_told_when_the_listener_is_made() {
    let (one, other) = (identity(), identity());
    assert!(made(&one.certificate, &one.key).is_ok());
    for (certificate, key) in [
        (one.certificate.as_str(), other.key.as_str()),
        (&one.certificate, "no PEM"),
    ] {
        let refused = made(certificate, key).expect_err("no identity");
        assert!(matches!(refused, TlsError::Key(_)), "{refused}");
    }
    let refused = made("no PEM", &one.key).expect_err("no identity");
    assert!(matches!(refused, TlsError::Certificate(_)), "{refused}");
}
