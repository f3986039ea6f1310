//! Lines as people pipe them: ended by LF or CR LF, the last one also by nothing, after a byte-order mark or not.

use std::io::{self, BufRead, Read as _};

use bytes::Bytes;
use halley_shard::limits::PAYLOAD_BYTES_CEILING;

/// How much of a text tells whether it is UTF-16.
const LOOKED_AT: usize = 64;
/// What helps where text is refused.
pub(super) const NO_UTF_8: &str = "; `iconv -f WINDOWS-1252 -t UTF-8` makes UTF-8 of text in that encoding, --content-type application/octet-stream \
     publishes any bytes";
const UTF_16: &str = "this is UTF-16; `iconv -f UTF-16 -t UTF-8` makes UTF-8 of it";

/// All of a file that is published as it is; text has no byte-order mark afterwards.
///
/// # Errors
/// A sentence that names its encoding.
pub(super) fn whole(data: Bytes, is_text: bool) -> Result<Bytes, String> {
    if is_text && is_utf_16(&data) {
        return Err(UTF_16.into());
    }
    let marked = is_text && data.starts_with(&[0xef, 0xbb, 0xbf]);
    Ok(if marked { data.slice(3..) } else { data })
}

/// Leaves out a byte-order mark before what is read.
///
/// # Errors
/// A sentence that names another encoding.
pub(super) fn begin(from: &mut impl BufRead) -> Result<(), String> {
    let marked = match from.fill_buf() {
        Ok(start) if is_utf_16(start) => return Err(UTF_16.into()),
        Ok(start) => start.starts_with(&[0xef, 0xbb, 0xbf]),
        // Told where it is read.
        Err(_) => false,
    };
    if marked {
        from.consume(3);
    }
    Ok(())
}

/// Whether text begins with the mark of UTF-16, or has a zero beside each of its first letters.
fn is_utf_16(data: &[u8]) -> bool {
    let letters = &data[..data.len().min(LOOKED_AT) & !1];
    let zeros_at = |place: usize| {
        let mut pairs = letters.as_chunks::<2>().0.iter();
        letters.len() >= 4 && pairs.all(|pair| pair[place] == 0 && pair[1 - place] != 0)
    };
    data.starts_with(&[0xff, 0xfe]) || data.starts_with(&[0xfe, 0xff]) || zeros_at(0) || zeros_at(1)
}

/// A line that is an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Line {
    /// Counted from 1, empty ones included.
    pub(super) number: u64,
    /// Without its end.
    pub(super) data: Vec<u8>,
}

/// The lines of `from`.
#[derive(Debug)]
pub(super) struct Lines<R> {
    from: R,
    /// Lines of nothing but spaces are empty too.
    skips_blank: bool,
    number: u64,
    empty: u64,
    /// The last one was.
    is_too_long: bool,
}

impl<R: BufRead> Lines<R> {
    pub(super) fn new(from: R, skips_blank: bool) -> Self {
        Self {
            from,
            skips_blank,
            number: 0,
            empty: 0,
            is_too_long: false,
        }
    }

    /// The line that ended the reading by its length, if one did.
    pub(super) fn too_long(&self) -> Option<u64> {
        self.is_too_long.then_some(self.number)
    }

    /// How many were left out because nothing was in them.
    pub(super) fn empty(&self) -> u64 {
        self.empty
    }

    /// The next line with something in it; `None` at the end.
    ///
    /// # Errors
    /// A sentence that names the line.
    pub(super) fn next(&mut self) -> Result<Option<Line>, String> {
        loop {
            let Some(data) = self.read()? else {
                return Ok(None);
            };
            let is_blank = self.skips_blank && data.iter().all(u8::is_ascii_whitespace);
            if !data.is_empty() && !is_blank {
                let number = self.number;
                return Ok(Some(Line { number, data }));
            }
            self.empty += 1;
        }
    }

    fn read(&mut self) -> Result<Option<Vec<u8>>, String> {
        /// A byte-order mark, and the end of the line.
        const AROUND: usize = 5;
        let mut data = Vec::new();
        let most = (PAYLOAD_BYTES_CEILING + AROUND) as u64;
        let read = self.from.by_ref().take(most).read_until(b'\n', &mut data);
        self.number += 1;
        let number = self.number;
        read.map_err(|error: io::Error| format!("line {number} cannot be read: {error}"))?;
        if data.is_empty() {
            return Ok(None);
        }
        if number == 1 {
            if is_utf_16(&data) {
                return Err(format!("line 1: {UTF_16}"));
            }
            if data.starts_with(&[0xef, 0xbb, 0xbf]) {
                data.drain(..3);
            }
        }
        if data.pop_if(|last| *last == b'\n').is_some() {
            data.pop_if(|last| *last == b'\r');
        }
        if data.len() > PAYLOAD_BYTES_CEILING {
            self.is_too_long = true;
            return Err(format!(
                "line {number} has more than {PAYLOAD_BYTES_CEILING} bytes, which no event may have"
            ));
        }
        Ok(Some(data))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(text: &[u8], skips_blank: bool) -> (Vec<(u64, String)>, u64) {
        let mut lines = Lines::new(text, skips_blank);
        let mut all = Vec::new();
        while let Some(line) = lines.next().expect("text") {
            all.push((line.number, String::from_utf8(line.data).expect("text")));
        }
        (all, lines.empty())
    }

    #[test]
    fn lines_are_read_however_they_end() {
        let expected = vec![
            (1, "{}".to_owned()),
            (3, "[1]".to_owned()),
            (5, "2".to_owned()),
        ];
        let windows = b"\xef\xbb\xbf{}\r\n\r\n[1]\r\n  \r\n2";
        assert_eq!(all(windows, true), (expected.clone(), 2));
        assert_eq!(all(b"{}\n\n[1]\n\t\n2\n", true), (expected, 2));
        assert_eq!(all(b"", true), (vec![], 0));
        assert_eq!(all(b"x\r", false), (vec![(1, "x\r".to_owned())], 0));
        assert_eq!(all(b" \n\n", false), (vec![(1, " ".to_owned())], 1));
    }

    #[test]
    fn what_can_be_no_event_names_its_line() {
        let most = vec![b'1'; PAYLOAD_BYTES_CEILING];
        let text = [&b"1\n"[..], &most, b"\r\n", &most, b"1\n"].concat();
        let mut lines = Lines::new(&text[..], true);
        lines.next().expect("short");
        let line = lines.next().expect("as long as allowed").expect("a line");
        assert_eq!(line.data.len(), PAYLOAD_BYTES_CEILING);
        let told = lines.next().expect_err("too long");
        assert!(told.contains("line 3") && told.contains("262144"), "{told}");
        let told = Lines::new(&b"\xff\xfe1\0\n\0"[..], true)
            .next()
            .expect_err("UTF-16");
        assert!(told.contains("UTF-16"), "{told}");
    }

    #[test]
    fn a_whole_file_is_read_as_people_save_it() {
        let whole = |data: &[u8], is_text| whole(Bytes::copy_from_slice(data), is_text);
        let marked = b"\xef\xbb\xbf{}";
        assert_eq!(whole(marked, true).as_deref(), Ok(&b"{}"[..]));
        assert_eq!(whole(marked, false).as_deref(), Ok(&marked[..]));
        for wide in [&b"\xff\xfe{\0}\0"[..], b"{\0}\0", b"\0{\0}"] {
            assert_eq!(whole(wide, true), Err(UTF_16.to_owned()));
            assert_eq!(whole(wide, false).as_deref(), Ok(wide));
        }
    }
}
