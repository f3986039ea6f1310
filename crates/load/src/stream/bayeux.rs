//! Sessions of Bayeux as CometD's clients have them, by long polls on one kept connection or by WebSocket.
//!
//! Invariant: there is always one request under way, and what an answer brought is confirmed by the next one. A session outlives its
//! connection.

mod answer;

use std::hint::black_box;

use super::{
    Found,
    body::{Body, Part},
    frames::Frames,
};
use answer::{Answer, Last};

/// Room for a message.
const MESSAGE_BYTES: usize = 256;

/// One reader's session.
#[derive(Debug)]
pub(crate) struct Bayeux {
    session: Session,
    way: Way,
}

#[derive(Debug)]
enum Way {
    Polls {
        /// Of each request, up to the value of its length.
        head: String,
        body: Body,
        /// As far as it has come.
        answer: Vec<u8>,
    },
    Socket {
        frames: Box<Frames>,
        /// What is said once the server has agreed.
        first: Option<String>,
    },
}

/// What it says, by whichever way.
#[derive(Debug)]
struct Session {
    channel: String,
    confirms: bool,
    /// Bayeux's name of that way.
    by: &'static str,
    client: String,
    /// What the last answer is confirmed by.
    ack: u64,
    sent: u64,
    is_subscribed: bool,
    /// It is subscribed, and has had an answer by this connection.
    is_open: bool,
    /// The server has said no, which it would by any connection.
    is_refused: bool,
}

impl Bayeux {
    /// One that reads the channel behind `#` in `path` by long polls, and its first request.
    pub(super) fn open(host: &str, path: &str, confirms: bool) -> (Self, Vec<u8>) {
        let (mut session, path) = Session::new(path, confirms, "long-polling");
        let (way, asks) = Way::polls(host, path, &session.handshake());
        (Self { session, way }, asks)
    }

    /// The same by WebSocket.
    pub(super) fn open_socket(host: &str, path: &str, confirms: bool) -> (Self, Vec<u8>) {
        let (mut session, path) = Session::new(path, confirms, "websocket");
        let (way, asks) = Way::socket(host, path, session.handshake());
        (Self { session, way }, asks)
    }

    /// Has its session go on by a new connection; what it says there first. As CometD's clients do after a failure, it asks for events
    /// without waiting: by that a server knows that its last answer may not have come.
    pub(super) fn come_back(&mut self, host: &str, path: &str) -> Vec<u8> {
        let (path, _) = split(path);
        self.session.is_open = false;
        let connect = self.session.connect(true);
        let (way, asks) = match self.way {
            Way::Polls { .. } => Way::polls(host, path, &connect),
            Way::Socket { .. } => Way::socket(host, path, connect),
        };
        self.way = way;
        asks
    }

    pub(super) fn feed(
        &mut self,
        bytes: &[u8],
        found: &mut impl FnMut(Found<'_>),
        say: &mut Vec<u8>,
    ) -> Result<(), String> {
        let session = &mut self.session;
        match &mut self.way {
            Way::Polls { head, body, answer } => body.feed(bytes, &mut |part| {
                match part {
                    Part::Head(_) => {}
                    Part::Bytes(part) => answer.extend_from_slice(part),
                    Part::End => {
                        // The next reader's answer has its memory, which the processor still has at hand.
                        let answer = std::mem::take(answer);
                        post(head, &session.answered(&answer, found)?, say);
                    }
                }
                Ok(())
            }),
            Way::Socket { frames, first } => {
                let mut next = Vec::new();
                frames.feed(bytes, say, &mut |answer| {
                    next.push(session.answered(answer.as_bytes(), found)?);
                    Ok(())
                })?;
                next.extend(first.take_if(|_| frames.is_agreed()));
                next.into_iter().try_for_each(|next| frames.say(next, say))
            }
        }
    }

    /// Has the processor fetch what its next request is made of.
    pub(super) fn fetch(&self) {
        let head = match &self.way {
            Way::Polls { head, .. } => head.as_bytes(),
            Way::Socket { .. } => &[],
        };
        let client = self.session.client.as_bytes();
        black_box([head.first(), head.last(), client.first()].map(Option::<&u8>::copied));
    }

    pub(super) fn is_open(&self) -> bool {
        self.session.is_open
    }

    pub(super) fn is_refused(&self) -> bool {
        self.session.is_refused
    }

    pub(super) fn is_subscribed(&self) -> bool {
        self.session.is_subscribed
    }
}

impl Way {
    /// Long polls, and the request that has their `first` message.
    fn polls(host: &str, path: &str, first: &str) -> (Self, Vec<u8>) {
        let head = format!(
            "POST {path} HTTP/1.1\r\nHost: {host}\r\nContent-Type: application/json\r\nContent-Length: "
        );
        let mut asks = Vec::new();
        post(&head, first, &mut asks);
        let (body, answer) = (Body::default(), Vec::new());
        (Self::Polls { head, body, answer }, asks)
    }

    /// A WebSocket whose `first` message this is, and what asks for it.
    fn socket(host: &str, path: &str, first: String) -> (Self, Vec<u8>) {
        let (frames, first) = (Box::new(Frames::new()), Some(first));
        (Self::Socket { frames, first }, Frames::request(host, path))
    }
}

/// What stands before `#` in `path`, and the channel behind it.
fn split(path: &str) -> (&str, &str) {
    path.split_once('#').unwrap_or((path, "/"))
}

fn post(head: &str, body: &str, say: &mut Vec<u8>) {
    let mut length = itoa::Buffer::new();
    for part in [head, length.format(body.len()), "\r\n\r\n", body] {
        say.extend_from_slice(part.as_bytes());
    }
}

impl Session {
    /// One that reads the channel behind `#` in `path`, and what stands before that.
    fn new<'a>(path: &'a str, confirms: bool, by: &'static str) -> (Self, &'a str) {
        let (path, channel) = split(path);
        let session = Self {
            channel: channel.to_owned(),
            confirms,
            by,
            client: String::new(),
            ack: 0,
            sent: 0,
            is_subscribed: false,
            is_open: false,
            is_refused: false,
        };
        (session, path)
    }

    fn handshake(&mut self) -> String {
        let Self { by, confirms, .. } = *self;
        self.sent += 1;
        self.message(&[&format!(
            "\"channel\":\"/meta/handshake\",\"version\":\"1.0\",\"minimumVersion\":\"1.0\",\
            \"supportedConnectionTypes\":[\"{by}\"],\"ext\":{{\"ack\":{confirms}}}"
        )])
    }

    /// The one that is sent next, of the parts of its other `members`.
    fn message(&self, members: &[&str]) -> String {
        let mut message = String::with_capacity(MESSAGE_BYTES);
        message.extend(["[{\"id\":\"", itoa::Buffer::new().format(self.sent), "\","]);
        message.extend(members.iter().copied());
        message.push_str("}]");
        message
    }

    /// Takes a whole answer, and gives what it asks next.
    fn answered(
        &mut self,
        answer: &[u8],
        found: &mut impl FnMut(Found<'_>),
    ) -> Result<String, String> {
        let last = Answer::with(answer, |said| {
            for mut event in said.events() {
                // Whoever confirms is promised each event once.
                event.may_be_repeated &= !self.confirms;
                found(event);
            }
            self.ack = said.ack.unwrap_or(self.ack);
            if let Some(client) = said.client.as_ref().filter(|_| self.client.is_empty()) {
                client.clone_into(&mut self.client);
            }
            said.last
        });
        let last = last.inspect_err(|_| self.is_refused = true)?;
        // The first request for events is answered at once.
        let at_once = !self.is_subscribed;
        self.is_subscribed |= last == Last::Subscribe;
        self.is_open = self.is_subscribed;
        Ok(match last {
            Last::Handshake => self.subscribe(),
            Last::Subscribe | Last::Other => self.connect(at_once),
        })
    }

    fn subscribe(&mut self) -> String {
        self.sent += 1;
        let (client, channel) = (&self.client, &self.channel);
        self.message(&[&format!(
            "\"channel\":\"/meta/subscribe\",\"clientId\":\"{client}\",\"subscription\":\"{channel}\""
        )])
    }

    /// The next request for events, which is to be answered `at_once` or when there are any.
    fn connect(&mut self, at_once: bool) -> String {
        self.sent += 1;
        let advice = match at_once {
            true => ",\"advice\":{\"timeout\":0}",
            false => "",
        };
        let Self {
            client, by, ack, ..
        } = &*self;
        let mut number = itoa::Buffer::new();
        let [ext, ack, end] = match self.confirms {
            true => ["\",\"ext\":{\"ack\":", number.format(*ack), "}"],
            false => ["\"", "", ""],
        };
        let connect = "\"channel\":\"/meta/connect\",\"clientId\":\"";
        let way = "\",\"connectionType\":\"";
        self.message(&[connect, client, way, by, ext, ack, end, advice])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn whole(json: &str) -> String {
        format!(
            "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{json}",
            json.len()
        )
    }

    fn chunked(json: &str) -> String {
        let (one, two) = json.split_at(json.len() / 2);
        let [a, b] = [one.len(), two.len()];
        format!(
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{a:x}\r\n{one}\r\n{b:X}\r\n{two}\r\n0\r\n\r\n"
        )
    }

    #[test]
    fn a_session_asks_on_and_confirms_what_it_got() {
        let said = [
            r#"[{"channel":"/meta/handshake","successful":true,"clientId":"c","ext":{"ack":true}}]"#,
            r#"[{"channel":"/meta/subscribe","successful":true}]"#,
            r#"[{"channel":"/meta/connect","successful":true,"ext":{"ack":7}}]"#,
            r#"[{"channel":"/a","data":1},{"channel":"/a","data":2},{"channel":"/meta/connect","successful":true,"ext":{"ack":9}}]"#,
        ];
        let all: String = said
            .iter()
            .map(|json| whole(json) + &chunked(json))
            .collect();
        for bytes in [1, 7, 100, all.len()] {
            let (mut reader, mut say) = Bayeux::open("h", "/bayeux#/a", true);
            let mut events = Vec::new();
            for part in all.as_bytes().chunks(bytes) {
                let mut found = |event: Found<'_>| events.push(event.message.len());
                reader
                    .feed(part, &mut found, &mut say)
                    .expect("all is well");
            }
            assert_eq!(events.len(), 4);
            let say = String::from_utf8(say).expect("text");
            assert!(
                say.starts_with("POST /bayeux HTTP/1.1\r\n")
                    && say.contains("\"subscription\":\"/a\"")
            );
            assert!(
                say.ends_with("\"connectionType\":\"long-polling\",\"ext\":{\"ack\":9}}]"),
                "{say}"
            );
            assert_eq!(say.matches("\"timeout\":0").count(), 1);
        }
    }

    #[test]
    fn readers_that_get_the_same_bytes_each_have_its_events() {
        let answer = |data: &str| {
            let connect = r#"{"channel":"/meta/connect","successful":true}"#;
            whole(&format!(r#"[{{"channel":"/a","data":{data}}},{connect}]"#))
        };
        for data in ["1", "1", "2", "1"] {
            let (mut reader, mut say) = Bayeux::open("h", "/bayeux#/a", false);
            let mut events = Vec::new();
            let mut found = |event: Found<'_>| events.push(event.message.to_vec());
            let fed = reader.feed(answer(data).as_bytes(), &mut found, &mut say);
            assert_eq!((fed, events), (Ok(()), vec![data.into()]));
        }
    }

    #[test]
    fn a_session_comes_back_without_waiting_and_knows_what_may_be_repeated() {
        let (mut reader, mut say) = Bayeux::open("h", "/bayeux#/a", false);
        for said in [
            r#"[{"channel":"/meta/handshake","successful":true,"clientId":"c"}]"#,
            r#"[{"channel":"/meta/subscribe","successful":true}]"#,
        ] {
            assert!(!reader.is_subscribed());
            let fed = reader.feed(whole(said).as_bytes(), &mut |_| {}, &mut say);
            fed.expect("all is well");
        }
        let asks = String::from_utf8(reader.come_back("other", "/bayeux#/a")).expect("text");
        assert!(asks.starts_with("POST /bayeux HTTP/1.1\r\nHost: other\r\n"));
        assert!(asks.ends_with(
            r#"[{"id":"4","channel":"/meta/connect","clientId":"c","connectionType":"long-polling","advice":{"timeout":0}}]"#
        ));
        assert!(reader.is_subscribed() && !reader.is_open());
        let said = r#"[{"channel":"/a","data":1,"ext":{"halley":{"repeat":true}}},{"channel":"/a","data":2},
            {"channel":"/meta/connect","successful":true}]"#;
        let (mut marked, mut say) = (Vec::new(), Vec::new());
        let mut found = |event: Found<'_>| marked.push(event.may_be_repeated);
        let fed = reader.feed(whole(said).as_bytes(), &mut found, &mut say);
        assert_eq!((fed, marked), (Ok(()), vec![true, false]));
        assert!(reader.is_open() && say.ends_with(br#""long-polling"}]"#));

        let (mut confirming, _) = Bayeux::open("h", "/bayeux#/a", true);
        let mut found = |event: Found<'_>| assert!(!event.may_be_repeated);
        let fed = confirming.feed(whole(said).as_bytes(), &mut found, &mut say);
        assert_eq!(fed, Ok(()));
    }

    #[test]
    fn a_refusal_is_told() {
        let (mut reader, mut say) = Bayeux::open("h", "/bayeux#/a", false);
        let refused = whole(r#"[{"channel":"/meta/handshake","successful":false}]"#);
        let fed = reader.feed(refused.as_bytes(), &mut |_| {}, &mut say);
        assert!(fed.is_err_and(|error| error.contains("false")) && reader.is_refused());
    }
}
