//! Usual requests that are worded like one before: they are compared with it instead of being parsed.
//!
//! Invariant: a request is read as [`Usual::read`] reads it. Only such values may differ as leave the form of its JSON as it is:
//! digits, and texts without escapes.

use std::{fmt, ops::Range};

use super::Usual;

/// Reads usual requests, and keeps the last one that it had to parse.
#[derive(Default)]
pub struct Wording {
    text: String,
    /// Where the values stand that differ from request to request, in their order; none before the first.
    values: Vec<(Range<usize>, Value)>,
}

/// A member of [`Usual`]. The quotes of the client and the token belong to the wording.
#[derive(Clone, Copy)]
enum Value {
    Id,
    Client,
    Ack,
    Token,
}

/// Without its text, which may hold a token.
impl fmt::Debug for Wording {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wording").finish_non_exhaustive()
    }
}

impl Wording {
    /// What [`Usual::read`] gives.
    pub fn read<'a>(&mut self, body: &'a [u8]) -> Option<Usual<'a>> {
        let text = std::str::from_utf8(body).ok()?;
        self.compare(text).or_else(|| self.parse(text))
    }

    fn parse<'a>(&mut self, text: &'a str) -> Option<Usual<'a>> {
        let (usual, ack) = Usual::read_text(text)?;
        let values = [
            (Some(usual.id), Value::Id),
            (Some(usual.client), Value::Client),
            (ack, Value::Ack),
            (usual.token, Value::Token),
        ];
        let place = |(part, value): (Option<&str>, Value)| {
            let begin = part?.as_ptr().addr() - text.as_ptr().addr();
            Some((begin..begin + part?.len(), value))
        };
        text.clone_into(&mut self.text);
        self.values.clear();
        self.values.extend(values.into_iter().filter_map(place));
        self.values.sort_unstable_by_key(|(at, _)| at.start);
        Some(usual)
    }

    /// Nothing where `text` is worded otherwise.
    pub(super) fn compare<'a>(&self, text: &'a str) -> Option<Usual<'a>> {
        let (mut id, mut client, mut ack, mut token) = (None, None, 0, None);
        let (mut rest, mut compared) = (text, 0);
        for (at, value) in &self.values {
            rest = rest.strip_prefix(&self.text[compared..at.start])?;
            let found = match value {
                Value::Id => *id.insert(quoted(rest).or_else(|| digits(rest))?),
                Value::Client => *client.insert(plain(rest)),
                Value::Token => *token.insert(plain(rest)),
                Value::Ack => {
                    let digits = digits(rest)?;
                    ack = digits.parse().ok()?;
                    digits
                }
            };
            (rest, compared) = (&rest[found.len()..], at.end);
        }
        let usual = Usual {
            id: id?,
            client: client?,
            ack,
            token,
        };
        (rest == &self.text[compared..]).then_some(usual)
    }
}

/// The beginning of `text`, as far as that stands for itself between quotes.
fn plain(text: &str) -> &str {
    let ends = |byte: u8| byte < b' ' || byte == b'"' || byte == b'\\';
    &text[..text.bytes().position(ends).unwrap_or(text.len())]
}

/// The text without escapes that `text` begins with, with its quotes.
fn quoted(text: &str) -> Option<&str> {
    let inner = text.strip_prefix('"')?;
    let length = plain(inner).len();
    inner[length..]
        .starts_with('"')
        .then(|| &text[..length + 2])
}

/// The whole number without a sign that `text` begins with.
fn digits(text: &str) -> Option<&str> {
    let count = text.bytes().take_while(u8::is_ascii_digit).count();
    let is_number = count == 1 || count > 1 && !text.starts_with('0');
    is_number.then(|| &text[..count])
}
