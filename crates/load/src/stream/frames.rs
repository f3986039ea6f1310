//! A client's end of a WebSocket, whatever is spoken on it.
//!
//! Invariant: pings are answered as they are read, so that a reader lives as long as its server wants.

use std::io::{self, Read, Write};

use tungstenite::{
    Error, Message,
    protocol::{Role, WebSocketConfig, WebSocketContext},
};

use super::body::head_end;
use crate::connection::Refusal;

/// Any 16 bytes in base64 (RFC 6455, 4.1): it keeps caches from answering, and there are none.
const KEY: &str = "aGFsbGV5IGJlbmNoIHdzIQ==";
/// A reader keeps it; events of a bench are mostly shorter.
const READ_BYTES: usize = 1024;
const HEAD_BYTES_MAX: usize = 16 * 1024;

/// See the module.
#[derive(Debug)]
pub(super) struct Frames {
    /// What has come of the answer's head; `None` behind it.
    head: Option<Vec<u8>>,
    context: WebSocketContext,
}

/// What has come, and what is to be said: all that the library sees of the connection.
struct Wire<'a> {
    heard: &'a [u8],
    say: &'a mut Vec<u8>,
}

impl Frames {
    pub(super) fn new() -> Self {
        let config = WebSocketConfig::default()
            .read_buffer_size(READ_BYTES)
            .write_buffer_size(0);
        Self {
            head: Some(Vec::new()),
            context: WebSocketContext::new(Role::Client, Some(config)),
        }
    }

    /// What asks for one at `path`.
    pub(super) fn request(host: &str, path: &str) -> Vec<u8> {
        format!(
            "GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {KEY}\r\n\r\n"
        )
        .into()
    }

    /// Whether the server has agreed.
    pub(super) fn is_agreed(&self) -> bool {
        self.head.is_none()
    }

    /// Takes the next bytes, and gives every text that they complete to `found`.
    pub(super) fn feed(
        &mut self,
        bytes: &[u8],
        say: &mut Vec<u8>,
        found: &mut impl FnMut(&str) -> Result<(), String>,
    ) -> Result<(), String> {
        let first;
        let mut wire = Wire { heard: bytes, say };
        if let Some(head) = &mut self.head {
            head.extend_from_slice(bytes);
            let Some(end) = head_end(head) else {
                return match head.len() > HEAD_BYTES_MAX {
                    true => Err("a head without an end".to_owned()),
                    false => Ok(()),
                };
            };
            if !head.starts_with(b"HTTP/1.1 101") {
                return Err(Refusal::of(head, end).to_string());
            }
            first = head.split_off(end);
            self.head = None;
            wire.heard = &first;
        }
        loop {
            match self.context.read(&mut wire) {
                Ok(Message::Text(text)) => found(&text)?,
                Ok(Message::Close(why)) => {
                    let why = why.map_or_else(String::new, |why| format!(": {why}"));
                    return Err(format!("the socket was closed{why}"));
                }
                Ok(_) => {}
                Err(Error::Io(error)) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error.to_string()),
            }
        }
    }

    /// Appends a text to `say`.
    pub(super) fn say(&mut self, text: String, say: &mut Vec<u8>) -> Result<(), String> {
        let said = self
            .context
            .write(&mut Wire { heard: &[], say }, Message::text(text));
        said.map_err(|error| error.to_string())
    }
}

impl Read for Wire<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.heard.read(buffer) {
            Ok(0) => Err(io::ErrorKind::WouldBlock.into()),
            read => read,
        }
    }
}

impl Write for Wire<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.say.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
