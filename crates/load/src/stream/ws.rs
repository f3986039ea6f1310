//! Halley's WebSockets, with the one subscription that stands in the address.

use serde::Deserialize;
use serde_json::value::RawValue;

use super::frames::Frames;

/// One reader's socket.
#[derive(Debug)]
pub(crate) struct Ws {
    frames: Frames,
    /// The last one given.
    cursor: String,
    is_open: bool,
}

#[derive(Deserialize)]
struct Told<'a> {
    cursor: Option<&'a str>,
    #[serde(borrow, default)]
    events: Vec<&'a RawValue>,
    #[serde(borrow)]
    error: Option<&'a RawValue>,
    #[serde(borrow)]
    end: Option<&'a RawValue>,
}

impl Ws {
    pub(super) fn new() -> Self {
        Self {
            frames: Frames::new(),
            cursor: String::new(),
            is_open: false,
        }
    }

    pub(super) fn feed(
        &mut self,
        bytes: &[u8],
        found: &mut impl FnMut(&[u8]),
        say: &mut Vec<u8>,
    ) -> Result<(), String> {
        self.frames.feed(bytes, say, &mut |text| {
            let Ok(Told {
                cursor,
                events,
                error,
                end,
            }) = serde_json::from_str(text)
            else {
                return Err(format!("the server said {text}"));
            };
            if let Some(cursor) = cursor {
                cursor.clone_into(&mut self.cursor);
            }
            if let Some(over) = error.or(end) {
                return Err(format!("the socket ended: {over}"));
            }
            self.is_open = true;
            events
                .iter()
                .for_each(|event| found(event.get().as_bytes()));
            Ok(())
        })
    }

    pub(super) fn cursor(&self) -> &str {
        &self.cursor
    }

    pub(super) fn is_open(&self) -> bool {
        self.is_open
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A frame as servers send it (RFC 6455, 5.2).
    fn frame(code: u8, text: &str) -> Vec<u8> {
        let mut frame = vec![0x80 | code, u8::try_from(text.len()).expect("short")];
        frame.extend_from_slice(text.as_bytes());
        frame
    }

    #[test]
    fn events_come_once_and_pings_are_answered_however_it_is_cut() {
        let said = [
            b"HTTP/1.1 101 Switching Protocols\r\nupgrade: websocket\r\n\r\n".to_vec(),
            frame(1, r#"{"subscription":0,"cursor":"c1"}"#),
            frame(9, "?"),
            frame(
                1,
                r#"{"subscription":0,"events":[{"n":1},{"n":2}],"cursor":"c3"}"#,
            ),
        ]
        .concat();
        for bytes in 1..=said.len() {
            let mut socket = Ws::new();
            let (mut events, mut say) = (Vec::new(), Vec::new());
            for part in said.chunks(bytes) {
                let found = &mut |event: &[u8]| events.push(event.to_vec());
                assert_eq!(socket.feed(part, found, &mut say), Ok(()));
            }
            assert!(socket.is_open() && socket.cursor() == "c3");
            assert_eq!(events, [br#"{"n":1}"#, br#"{"n":2}"#], "{bytes}");
            // Masked, with one byte.
            assert_eq!((say.len(), &say[..2]), (7, &[0x8A, 0x81][..]));
        }
    }

    #[test]
    fn a_refusal_and_an_end_are_told() {
        let feed = |bytes: &[u8]| Ws::new().feed(bytes, &mut |_| {}, &mut Vec::new());
        let refused = feed(b"HTTP/1.1 403 Forbidden\r\n\r\nno");
        assert!(refused.is_err_and(|error| error.contains("403")));
        let end = frame(1, r#"{"end":{"reason":"drain"}}"#);
        let ended = feed(&[b"HTTP/1.1 101 x\r\n\r\n".to_vec(), end].concat());
        assert!(ended.is_err_and(|error| error.contains("drain")));
    }
}
