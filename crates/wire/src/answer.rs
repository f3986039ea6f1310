//! Whole answers: poll, history, publish, problems. All are JSON without line breaks.

use halley_shard::Event;

use crate::{Code, Rejection, framing, json};

/// Builds `{"cursor":"…","events":[…],"gaps":[…]}` (docs/protocols/poll.md) piece by piece.
#[derive(Debug, Default)]
pub struct PollAnswer {
    events: Vec<u8>,
    gaps: Vec<u8>,
}

impl PollAnswer {
    /// Adds an event: the bytes of a [`crate::framing::Json`] fragment, filled.
    pub fn event(&mut self, envelope: &[u8]) {
        element(&mut self.events, envelope);
    }

    /// Adds an event without a copy of its own.
    pub fn fragment(&mut self, fragment: &framing::Fragment, cursor: &str) {
        element(&mut self.events, &[]);
        fragment.fill_into(cursor, &mut self.events);
    }

    /// Adds a gap: the bytes of [`crate::framing::Json`]'s gap.
    pub fn gap(&mut self, gap: &[u8]) {
        element(&mut self.gaps, gap);
    }

    /// Whether there is a gap, which an array of payloads could not tell.
    #[must_use]
    pub fn has_gaps(&self) -> bool {
        !self.gaps.is_empty()
    }

    /// The body; `gaps` is left out when there are none.
    #[must_use]
    pub fn finish(self, cursor: &str) -> Vec<u8> {
        const SYNTAX_BYTES: usize = 48;
        let bytes = self.events.len() + self.gaps.len() + cursor.len() + SYNTAX_BYTES;
        let mut body = Vec::with_capacity(bytes);
        body.extend_from_slice(b"{\"cursor\":");
        json::string(&mut body, cursor);
        body.extend_from_slice(b",\"events\":[");
        body.extend_from_slice(&self.events);
        body.push(b']');
        if !self.gaps.is_empty() {
            body.extend_from_slice(b",\"gaps\":[");
            body.extend_from_slice(&self.gaps);
            body.push(b']');
        }
        body.push(b'}');
        body
    }
}

/// The body of a [`PollAnswer`], and when to ask again behind its other members. An array of payloads has no place for it.
#[must_use]
pub fn with_next(poll: &[u8], next_ms: u64) -> Vec<u8> {
    const SYNTAX_BYTES: usize = 32;
    let mut body = Vec::with_capacity(poll.len() + SYNTAX_BYTES);
    let members = poll.strip_suffix(b"}");
    body.extend_from_slice(members.unwrap_or(poll));
    if members.is_some() {
        body.extend_from_slice(b",\"next_ms\":");
        json::number(&mut body, next_ms);
        body.push(b'}');
    }
    body
}

/// Builds the answer of a poll with `format=data`: an array of payloads, each as an envelope shows it. The cursor
/// goes into the `ETag`; with a gap the answer is a [`PollAnswer`].
#[derive(Debug, Default)]
pub struct PayloadAnswer {
    payloads: Vec<u8>,
}

impl PayloadAnswer {
    /// Adds an event's payload.
    pub fn event(&mut self, event: &Event) {
        element(&mut self.payloads, &[]);
        framing::payload(event, &mut self.payloads);
    }

    /// The body.
    #[must_use]
    pub fn finish(self) -> Vec<u8> {
        let mut body = Vec::with_capacity(self.payloads.len() + 2);
        body.push(b'[');
        body.extend_from_slice(&self.payloads);
        body.push(b']');
        body
    }
}

/// An answer for a script-tag poll: `/**/callback({"seq":"…","status":"…",…});` with the members of `poll`, a
/// [`PollAnswer`]'s body. The comment keeps the body from being anything but a script.
#[must_use]
pub fn script(callback: &str, seq: Option<&str>, changed: bool, poll: &[u8]) -> Vec<u8> {
    let mut object = Vec::with_capacity(poll.len() + 64);
    object.push(b'{');
    member_seq(&mut object, seq);
    object.extend_from_slice(b"\"status\":");
    json::string(&mut object, if changed { "changed" } else { "unchanged" });
    object.push(b',');
    object.extend_from_slice(poll.strip_prefix(b"{").unwrap_or(poll));
    call(callback, &object)
}

/// A refusal for a script-tag poll, which sees no status: `error` with `code`, `detail` and, if it will pass, `retry_ms`.
#[must_use]
pub fn script_error(
    callback: &str,
    seq: Option<&str>,
    error: &Rejection,
    retry_ms: Option<u64>,
) -> Vec<u8> {
    let mut object = Vec::with_capacity(128);
    object.push(b'{');
    member_seq(&mut object, seq);
    object.extend_from_slice(b"\"error\":{\"code\":");
    json::string(&mut object, error.code.as_str());
    object.extend_from_slice(b",\"detail\":");
    json::string(&mut object, &error.detail);
    if let Some(retry_ms) = retry_ms {
        object.extend_from_slice(b",\"retry_ms\":");
        json::number(&mut object, retry_ms);
    }
    object.extend_from_slice(b"}}");
    call(callback, &object)
}

fn member_seq(object: &mut Vec<u8>, seq: Option<&str>) {
    if let Some(seq) = seq {
        object.extend_from_slice(b"\"seq\":");
        json::string(object, seq);
        object.push(b',');
    }
}

/// A call of `callback` with `argument`, a JSON value. The comment keeps the body from being anything but a script.
#[must_use]
pub fn call(callback: &str, argument: &[u8]) -> Vec<u8> {
    let argument = json::escape_script(argument);
    [b"/**/", callback.as_bytes(), b"(", &argument, b");"].concat()
}

/// Appends one more element of an array.
fn element(list: &mut Vec<u8>, element: &[u8]) {
    if !list.is_empty() {
        list.push(b',');
    }
    list.extend_from_slice(element);
}

/// A published event's result, as `POST /v1/publish` answers it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResultForm {
    /// Channel.
    pub channel: String,
    /// Offset, cursor and whether it is a duplicate, or the refusal.
    pub outcome: Result<(u64, String, bool), Rejection>,
}

/// `{"channel":…,"offset":…,"cursor":…,"duplicate":false}` or `{"channel":…,"error":{"code":…,"detail":…}}`; the latter with
/// `retry_ms` where it is known when the event may come again.
#[must_use]
pub fn result(form: &ResultForm) -> Vec<u8> {
    let mut body = Vec::with_capacity(128);
    body.extend_from_slice(b"{\"channel\":");
    json::string(&mut body, &form.channel);
    match &form.outcome {
        Ok((offset, cursor, duplicate)) => {
            body.extend_from_slice(b",\"offset\":");
            json::number(&mut body, *offset);
            body.extend_from_slice(b",\"cursor\":");
            json::string(&mut body, cursor);
            body.extend_from_slice(b",\"duplicate\":");
            body.extend_from_slice(if *duplicate { b"true" } else { b"false" });
        }
        Err(rejection) => {
            body.push(b',');
            error_member(rejection, &mut body);
        }
    }
    body.push(b'}');
    body
}

/// Appends `"error":{…}`.
pub(crate) fn error_member(rejection: &Rejection, body: &mut Vec<u8>) {
    body.extend_from_slice(b"\"error\":{\"code\":");
    json::string(body, rejection.code.as_str());
    body.extend_from_slice(b",\"detail\":");
    json::string(body, &rejection.detail);
    if let Some(wait) = rejection.retry_after {
        body.extend_from_slice(b",\"retry_ms\":");
        let ms = u64::try_from(wait.as_micros().div_ceil(1_000));
        json::number(body, ms.unwrap_or(u64::MAX));
    }
    body.push(b'}');
}

/// The results of a batch, in order: an array of [`result`].
#[must_use]
pub fn results(forms: &[ResultForm]) -> Vec<u8> {
    let mut list = Vec::with_capacity(forms.len() * 128);
    for form in forms {
        element(&mut list, &result(form));
    }
    list.insert(0, b'[');
    list.push(b']');
    list
}

/// RFC 9457: `{"type":"urn:halley:error:<code>","title":…,"status":…,"detail":…}`.
#[must_use]
pub fn problem(code: Code, status: u16, detail: &str) -> Vec<u8> {
    let mut body = Vec::with_capacity(128 + detail.len());
    body.extend_from_slice(b"{\"type\":\"urn:halley:error:");
    body.extend_from_slice(code.as_str().as_bytes());
    body.extend_from_slice(b"\",\"title\":");
    json::string(&mut body, code.title());
    body.extend_from_slice(b",\"status\":");
    json::number(&mut body, u64::from(status));
    body.extend_from_slice(b",\"detail\":");
    json::string(&mut body, detail);
    body.push(b'}');
    body
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{
        PollAnswer, ResultForm, problem, result, results, script, script_error, with_next,
    };
    use crate::{Code, Rejection};

    fn text(bytes: Vec<u8>) -> String {
        String::from_utf8(bytes).unwrap()
    }

    #[test]
    fn polls() {
        assert_eq!(
            text(PollAnswer::default().finish("a.0-1")),
            "{\"cursor\":\"a.0-1\",\"events\":[]}"
        );
        let empty = PollAnswer::default().finish("a.0-1");
        assert_eq!(
            text(with_next(&empty, 15_000)),
            "{\"cursor\":\"a.0-1\",\"events\":[],\"next_ms\":15000}"
        );
        assert_eq!(text(with_next(b"[{\"a\":1}]", 15_000)), "[{\"a\":1}]");
        let mut answer = PollAnswer::default();
        answer.event(b"{\"offset\":1}");
        answer.event(b"{\"offset\":2}");
        assert!(!answer.has_gaps());
        answer.gap(b"{\"gap\":1}");
        answer.gap(b"{\"gap\":2}");
        assert!(answer.has_gaps());
        assert_eq!(
            text(answer.finish("a.0-2")),
            "{\"cursor\":\"a.0-2\",\"events\":[{\"offset\":1},{\"offset\":2}],\
             \"gaps\":[{\"gap\":1},{\"gap\":2}]}"
        );
    }

    #[test]
    fn script_polls() {
        let poll = PollAnswer::default().finish("a.0-1");
        assert_eq!(
            text(script("cb", Some("7"), false, &poll)),
            "/**/cb({\"seq\":\"7\",\"status\":\"unchanged\",\"cursor\":\"a.0-1\",\"events\":[]});"
        );
        let mut answer = PollAnswer::default();
        answer.event("\"</script>\u{2028}\"".as_bytes());
        assert_eq!(
            text(script("a.b", None, true, &answer.finish("a.0-2"))),
            "/**/a.b({\"status\":\"changed\",\"cursor\":\"a.0-2\",\"events\":[\"\\u003c/script>\\u2028\"]});"
        );
        let error = Rejection::new(Code::Overloaded, "<busy>");
        assert_eq!(
            text(script_error("cb", Some("8"), &error, Some(1_500))),
            "/**/cb({\"seq\":\"8\",\"error\":{\"code\":\"overloaded\",\"detail\":\"\\u003cbusy>\",\
             \"retry_ms\":1500}});"
        );
    }

    #[test]
    fn publish_results() {
        let stored = ResultForm {
            channel: "/a".into(),
            outcome: Ok((17, "a.0-1".into(), false)),
        };
        let refusal = Rejection::new(Code::Aborted, "an \"earlier\" one");
        let refused = ResultForm {
            channel: "/\"".into(),
            outcome: Err(refusal),
        };
        let crowded = ResultForm {
            channel: "/b".into(),
            outcome: Err(Rejection {
                retry_after: Some(Duration::from_micros(12_001)),
                ..Rejection::new(Code::RateLimited, "too many")
            }),
        };
        let first = "{\"channel\":\"/a\",\"offset\":17,\"cursor\":\"a.0-1\",\"duplicate\":false}";
        let second = "{\"channel\":\"/\\\"\",\"error\":\
                      {\"code\":\"aborted\",\"detail\":\"an \\\"earlier\\\" one\"}}";
        assert_eq!(text(result(&stored)), first);
        assert_eq!(
            text(results(&[stored, refused])),
            format!("[{first},{second}]")
        );
        assert_eq!(text(results(&[])), "[]");
        assert_eq!(
            text(result(&crowded)),
            "{\"channel\":\"/b\",\"error\":\
             {\"code\":\"rate_limited\",\"detail\":\"too many\",\"retry_ms\":13}}"
        );
    }

    #[test]
    fn problems() {
        assert_eq!(
            text(problem(Code::NotFound, 404, "no channel \"/a\"\n")),
            "{\"type\":\"urn:halley:error:not_found\",\"title\":\"Not found\",\
             \"status\":404,\"detail\":\"no channel \\\"/a\\\"\\n\"}"
        );
    }
}
