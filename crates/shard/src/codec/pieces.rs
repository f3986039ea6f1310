//! The bytes of a snapshot as they come, so that little more than a piece of them is in memory beside the state that they become.
//!
//! Invariant: where the pieces are cut changes neither what is read nor why it is refused.

use bytes::{Buf, Bytes, BytesMut};
use xxhash_rust::xxh3::Xxh3;

use super::{DecodeError, primitive::take_number};

/// Bytes of the checksum at the end.
pub(super) const CHECKSUM_BYTES: u64 = 8;

/// A body, and a checksum behind it.
pub(super) struct Pieces<'a> {
    coming: &'a mut dyn Iterator<Item = Bytes>,
    /// What has come of the body and is not taken yet.
    at_hand: Bytes,
    /// Bytes of the body that have yet to come.
    missing: u64,
    /// Of the body as far as it has come.
    computed: Xxh3,
    /// What has come behind the body, as far as it is the checksum.
    behind: Vec<u8>,
}

impl<'a> Pieces<'a> {
    /// Of a body of so many bytes.
    pub(super) fn new(body: u64, coming: &'a mut dyn Iterator<Item = Bytes>) -> Self {
        Self {
            coming,
            at_hand: Bytes::new(),
            missing: body,
            computed: Xxh3::new(),
            behind: Vec::new(),
        }
    }

    /// Bytes of the body that are not taken yet.
    pub(super) fn left(&self) -> usize {
        let missing = usize::try_from(self.missing).unwrap_or(usize::MAX);
        missing.saturating_add(self.at_hand.len())
    }

    /// Takes a value by `take`, which is called again with more bytes where they end within it.
    pub(super) fn take<T>(
        &mut self,
        take: impl Fn(&mut Bytes) -> Result<T, DecodeError>,
    ) -> Result<T, DecodeError> {
        loop {
            let mut input = self.at_hand.clone();
            match take(&mut input) {
                Ok(value) => {
                    self.at_hand = input;
                    return Ok(value);
                }
                Err(DecodeError::Ended { .. }) if self.fetch() => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Takes the number of elements of a list, of which each takes a byte at least.
    pub(super) fn count(&mut self, what: &'static str) -> Result<usize, DecodeError> {
        let count = usize::try_from(self.take(|input| take_number(input, what))?).ok();
        let count = count.filter(|count| *count <= self.left());
        count.ok_or(DecodeError::Ended { what })
    }

    /// Has twice as much at hand, or all; so a long value is tried a few times only. False when nothing came.
    fn fetch(&mut self) -> bool {
        let had = self.at_hand.len();
        while self.missing > 0 && self.at_hand.len() <= 2 * had {
            let Some(piece) = self.next_piece() else {
                break;
            };
            if self.at_hand.is_empty() {
                self.at_hand = piece;
            } else {
                let mut joined = BytesMut::from(std::mem::take(&mut self.at_hand));
                joined.extend_from_slice(&piece);
                self.at_hand = joined.freeze();
            }
        }
        self.at_hand.len() > had
    }

    /// What the next piece has of the body.
    fn next_piece(&mut self) -> Option<Bytes> {
        let mut piece = self.coming.next()?;
        let of_body = self.missing.min(piece.len() as u64);
        let body = piece.split_to(of_body as usize);
        self.missing -= of_body;
        self.computed.update(&body);
        let wanted = CHECKSUM_BYTES as usize - self.behind.len();
        self.behind.extend(piece.iter().take(wanted));
        Some(body)
    }

    /// Passes over what is left, and tests the checksum.
    pub(super) fn verify(mut self, what: &'static str) -> Result<(), DecodeError> {
        while self.behind.len() < CHECKSUM_BYTES as usize {
            self.next_piece().ok_or(DecodeError::Ended { what })?;
        }
        let (found, computed) = ((&self.behind[..]).get_u64_le(), self.computed.digest());
        if found == computed {
            return Ok(());
        }
        Err(DecodeError::Checksum {
            what,
            found,
            computed,
        })
    }
}
