//! Messages of text on a WebSocket, whatever they say: what its carriers have in common.
//!
//! Invariant: a client that takes nothing for too long is not waited for.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt as _, SinkExt as _, StreamExt as _};
use halley_wire::closing::Closing;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        Error, Message, Utf8Bytes,
        protocol::{CloseFrame, Role, WebSocketConfig},
    },
};

use super::websocket::frames::{self, Watched};
use crate::{
    front::Front,
    limits::{LINGER_TIME, SOCKET_KEPT_BYTES, SOCKET_LAST_WRITE_TIME},
    meters,
};

/// What a WebSocket travels by: a connection, or a stream of HTTP/2.
pub(crate) trait Duplex: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Duplex for S {}

/// This node's end of one.
pub(crate) type Messages<S> = WebSocketStream<Watched<S>>;
/// What reading it comes to.
pub(crate) type Heard = Option<Result<Message, Error>>;

/// One of which `read` has come already, whose messages have `message_bytes` at most, and of which `buffer_bytes` are read at a
/// time.
pub(crate) async fn open<S: Duplex>(
    stream: S,
    read: Bytes,
    message_bytes: usize,
    buffer_bytes: usize,
) -> Messages<S> {
    let config = WebSocketConfig::default()
        .read_buffer_size(buffer_bytes)
        .write_buffer_size(0)
        .max_message_size(Some(message_bytes))
        .max_frame_size(Some(message_bytes));
    let stream = Watched::new(stream, &read);
    WebSocketStream::from_partially_read(stream, read.into(), Role::Server, Some(config)).await
}

/// The text that was `heard`; nothing of a frame that only concerns the socket.
pub(crate) fn text_of(heard: Heard) -> Result<Option<Bytes>, Closing> {
    match heard.ok_or(Closing::Gone)? {
        // A message that waits would keep the whole buffer, which a large one before it has grown.
        Ok(Message::Text(text)) => Ok(Some(Bytes::copy_from_slice(text.as_bytes()))),
        Ok(Message::Binary(_)) => Err(Closing::Binary),
        Ok(_) => Ok(None),
        Err(Error::Utf8(_)) => Err(Closing::NotUtf8),
        Err(Error::Capacity(_)) => {
            meters::note_beyond("message");
            Err(Closing::TooBig)
        }
        Err(Error::Protocol(_)) => Err(Closing::Protocol),
        Err(_) => Err(Closing::Gone),
    }
}

/// The message of this JSON.
pub(crate) fn text(json: Vec<u8>) -> Message {
    Message::Text(Utf8Bytes::try_from(Bytes::from(json)).expect("JSON is UTF-8"))
}

/// Writes what was begun, and a `message`, if the client takes it within `patience`; once the node goes down, soon.
pub(crate) async fn send<S: Duplex>(
    messages: &mut Messages<S>,
    message: Option<Message>,
    (front, patience): (&Front, Duration),
) -> Result<(), Closing> {
    let clock = &front.env().clock;
    let goes_down = async {
        front.drain().begins().await;
        clock.sleep(SOCKET_LAST_WRITE_TIME).await;
    };
    tokio::select! {
        biased;
        sent = write(messages, message) => sent.map_err(|_| Closing::Gone),
        () = clock.sleep(patience) => Err(Closing::Slow),
        () = goes_down => Err(Closing::Slow),
    }
}

/// A large message goes past tungstenite, whose buffer would stay as large for as long as the socket is open.
async fn write<S: Duplex>(
    messages: &mut Messages<S>,
    message: Option<Message>,
) -> Result<(), Error> {
    match message {
        Some(Message::Text(text))
            if text.len() > SOCKET_KEPT_BYTES && !messages.get_ref().closes() =>
        {
            messages.flush().await?;
            let mut frame = Vec::new();
            frames::text(text.as_bytes(), &mut frame);
            messages.get_mut().write_first(frame.into());
        }
        Some(message) => messages.feed(message).await?,
        None => {}
    }
    messages.flush().await
}

/// Whether all that was read are whole messages, and all that was sent is written: others can take over.
pub(crate) fn is_between<S: Duplex>(messages: &mut Messages<S>) -> bool {
    let written = messages.flush().now_or_never();
    matches!(written, Some(Ok(()))) && messages.get_ref().is_between()
}

/// Closes it behind a `last` message, if the client takes that within `patience`, and waits a moment for its own close: what
/// it says before has no answer any more.
pub(crate) async fn close<S: Duplex>(
    messages: &mut Messages<S>,
    last: Option<Message>,
    (code, reason): (u16, &'static str),
    (front, patience): (&Front, Duration),
) {
    let (code, reason) = (code.into(), Utf8Bytes::from_static(reason));
    let clock = &front.env().clock;
    let goodbye = async {
        if let Some(last) = last {
            messages.feed(last).await?;
        }
        messages.close(Some(CloseFrame { code, reason })).await
    };
    tokio::select! {
        said = goodbye => if said.is_err() { return },
        () = clock.sleep(patience) => return,
    }
    let closing = async { while let Some(Ok(_)) = messages.next().await {} };
    tokio::select! {
        () = closing => {}
        () = clock.sleep(LINGER_TIME) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_large_message_needs_no_buffer_and_keeps_its_turn() {
        let (here, there) = tokio::io::duplex(100);
        let small = WebSocketConfig::default()
            .write_buffer_size(0)
            .max_write_buffer_size(1_000);
        let here = Watched::new(here, &[]);
        let mut node = WebSocketStream::from_raw_socket(here, Role::Server, Some(small)).await;
        let mut client = WebSocketStream::from_raw_socket(there, Role::Client, None).await;
        let sent = [500, 70_000, 60_000, 1].map(|bytes| text(vec![b'1'; bytes]));
        let writing = async {
            node.feed(sent[0].clone()).await.expect("it is begun");
            for message in &sent[1..] {
                write(&mut node, Some(message.clone()))
                    .await
                    .expect("it is written");
            }
        };
        let reading = client.by_ref().take(sent.len()).map(Result::unwrap);
        assert_eq!(tokio::join!(writing, reading.collect::<Vec<_>>()).1, sent);
        client.close(None).await.expect("it is written");
        assert!(matches!(node.next().await, Some(Ok(Message::Close(_)))));
        let late = write(&mut node, Some(sent[1].clone())).now_or_never();
        assert!(matches!(late, Some(Err(_))));
    }

    #[test]
    fn a_text_does_not_keep_the_buffer_that_it_came_in() {
        let buffer = Bytes::from(vec![b'1'; 1024 * 1024]);
        let message = Message::Text(buffer.slice(..2).try_into().expect("text"));
        let text = text_of(Some(Ok(message))).expect("a message");
        assert!(buffer.is_unique());
        assert_eq!(text.expect("a text"), "11");
    }
}
