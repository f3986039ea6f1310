//! Bodies of HTTP/1.1 answers on one connection: behind any head, with a length, in chunks or as they come.
//!
//! Invariant: only bytes of bodies pass, in order, however heads and chunks were cut.

use memchr::memchr_iter;

use crate::connection::Refusal;

/// Bytes of a head; far more than any server sends.
const HEAD_BYTES_MAX: usize = 16 * 1024;
const CHUNK_BYTES_MAX: usize = 1 << 30;

/// What is in a connection's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part<'a> {
    /// The head of an answer.
    Head(&'a str),
    /// Of the present answer's body.
    Bytes(&'a [u8]),
    /// The answer is whole; what follows is the next one's.
    End,
}

#[derive(Debug)]
enum State {
    /// Inside the head: its bytes up to now.
    Head(Vec<u8>),
    /// All that comes is body.
    Plain,
    /// So many bytes of the body are to come.
    Length(usize),
    /// Inside the line that says how long the next chunk is.
    Size { bytes: usize, digits_over: bool },
    /// Inside a chunk of which this many bytes are to come.
    Chunk(usize),
    /// Behind a chunk, before the end of its line.
    ChunkEnd,
    /// Behind the last chunk, in a line of which so much has come.
    Trailer(usize),
}

/// Where an answer is.
#[derive(Debug, Default)]
pub(super) struct Body {
    state: State,
}

impl Default for State {
    fn default() -> Self {
        Self::Head(Vec::new())
    }
}

impl Body {
    /// The head has come, and it was a good one.
    pub(super) fn is_open(&self) -> bool {
        !matches!(self.state, State::Head(_))
    }

    /// Gives what is in `bytes` to `found`.
    pub(super) fn feed(
        &mut self,
        mut bytes: &[u8],
        found: &mut impl FnMut(Part<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        while !bytes.is_empty() {
            match &mut self.state {
                State::Head(head) => {
                    let (before, mut kept) = (head.len(), std::mem::take(head));
                    // Mostly all of it comes at once.
                    let all = match before {
                        0 => bytes,
                        _ => {
                            kept.extend_from_slice(bytes);
                            &kept
                        }
                    };
                    let Some(end) = head_end(all) else {
                        if all.len() > HEAD_BYTES_MAX {
                            return Err("a head without an end".to_owned());
                        }
                        *head = all.to_vec();
                        return Ok(());
                    };
                    if !is_good(all) {
                        // What it says of why mostly comes with the head.
                        return Err(Refusal::of(all, end).to_string());
                    }
                    let head = match str::from_utf8(&all[..end]) {
                        Ok(head) => head.into(),
                        Err(_) => String::from_utf8_lossy(&all[..end]),
                    };
                    self.state = opened(&head);
                    found(Part::Head(&head))?;
                    bytes = &bytes[end - before..];
                    if matches!(self.state, State::Length(0)) {
                        self.state = State::default();
                        found(Part::End)?;
                    }
                }
                State::Plain => return found(Part::Bytes(bytes)),
                State::Length(left) => {
                    let (now, later) = bytes.split_at(bytes.len().min(*left));
                    bytes = later;
                    *left -= now.len();
                    let is_whole = *left == 0;
                    found(Part::Bytes(now))?;
                    if is_whole {
                        self.state = State::default();
                        found(Part::End)?;
                    }
                }
                State::Chunk(left) => {
                    let (now, later) = bytes.split_at(bytes.len().min(*left));
                    bytes = later;
                    *left -= now.len();
                    if *left == 0 {
                        self.state = State::ChunkEnd;
                    }
                    found(Part::Bytes(now))?;
                }
                State::Size { .. } | State::ChunkEnd | State::Trailer(_) => {
                    let byte = bytes[0];
                    bytes = &bytes[1..];
                    if self.between_chunks(byte)? {
                        found(Part::End)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Takes a byte that stands between chunks; whether the answer ends with it.
    fn between_chunks(&mut self, byte: u8) -> Result<bool, String> {
        match &mut self.state {
            State::Size { bytes, digits_over } => {
                match char::from(byte).to_digit(16) {
                    Some(digit) if !*digits_over => *bytes = *bytes * 16 + digit as usize,
                    _ => *digits_over = true,
                }
                if *bytes > CHUNK_BYTES_MAX {
                    return Err("a chunk of more than 1 GiB".to_owned());
                }
                if byte == b'\n' {
                    self.state = match *bytes {
                        0 => State::Trailer(0),
                        bytes => State::Chunk(bytes),
                    };
                }
            }
            State::Trailer(0) if byte == b'\n' => {
                self.state = State::default();
                return Ok(true);
            }
            State::Trailer(written) => match byte {
                b'\r' => {}
                b'\n' => *written = 0,
                _ => *written += 1,
            },
            _ if byte == b'\n' => self.state = SIZE,
            _ => {}
        }
        Ok(false)
    }
}

const SIZE: State = State::Size {
    bytes: 0,
    digits_over: false,
};

/// Bytes up to the end of the head, its empty line included.
pub(crate) fn head_end(bytes: &[u8]) -> Option<usize> {
    let mut ends = memchr_iter(b'\n', bytes).map(|at| at + 1);
    ends.find(|end| bytes[..*end].ends_with(b"\r\n\r\n"))
}

/// The value of the field `name`, which is written in small letters.
pub(crate) fn field<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    lines(head).find_map(|line| value(line, name))
}

/// The head from the beginning of each field on.
fn lines(head: &str) -> impl Iterator<Item = &str> {
    memchr_iter(b'\n', head.as_bytes()).map(|end| &head[end + 1..])
}

/// The value of the field that `line` begins with, if that is `name`.
fn value<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    let (field, rest) = line.split_at_checked(name.len())?;
    let value = rest.strip_prefix(':');
    let value = value.filter(|_| field.eq_ignore_ascii_case(name))?;
    Some(value.lines().next().unwrap_or_default().trim())
}

fn is_good(head: &[u8]) -> bool {
    head.split(|byte| *byte == b' ').nth(1) == Some(b"200")
}

fn opened(head: &str) -> State {
    let (mut encoding, mut length) = (None, None);
    for line in lines(head) {
        encoding = encoding.or_else(|| value(line, "transfer-encoding"));
        length = length.or_else(|| value(line, "content-length"));
    }
    let chunked = encoding.is_some_and(|encoding| encoding.eq_ignore_ascii_case("chunked"));
    let length = length.and_then(|length| length.parse().ok());
    match (chunked, length) {
        (true, _) => SIZE,
        (false, Some(length)) => State::Length(length),
        (false, None) => State::Plain,
    }
}
