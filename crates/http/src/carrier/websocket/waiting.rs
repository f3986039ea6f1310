//! What a client asked and was not told about yet, in order, within bounds.

use std::{collections::VecDeque, time::Duration};

use halley_wire::Code;

use crate::{
    limits::{SOCKET_WAITING_BYTES, SOCKET_WAITING_MAX},
    reject::Reject,
};

/// How large a message was, and when it was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Arrival {
    pub(super) bytes: usize,
    pub(super) at: Duration,
}

/// Items that wait, each with the arrival of its message.
#[derive(Debug)]
pub(super) struct Waiting<T> {
    items: VecDeque<(T, Arrival)>,
    bytes: usize,
}

impl<T> Default for Waiting<T> {
    fn default() -> Self {
        Self {
            items: VecDeque::new(),
            bytes: 0,
        }
    }
}

impl<T> Waiting<T> {
    /// Whether no more may wait.
    pub(super) fn is_full(&self) -> bool {
        self.items.len() >= SOCKET_WAITING_MAX || self.bytes >= SOCKET_WAITING_BYTES
    }

    /// One more.
    ///
    /// # Errors
    /// When it is full: says so.
    pub(super) fn push(&mut self, item: T, arrival: Arrival) -> Result<(), Reject> {
        if self.is_full() {
            let (count, used) = (self.items.len(), self.bytes);
            let detail = format!(
                "{count} messages of {used} bytes wait on this socket, at most {SOCKET_WAITING_MAX} and \
                 {SOCKET_WAITING_BYTES} may"
            );
            return Err(Reject::new(Code::Overloaded, detail));
        }
        self.bytes += arrival.bytes;
        self.items.push_back((item, arrival));
        Ok(())
    }

    /// The one that has waited for longest.
    pub(super) fn pop(&mut self) -> Option<(T, Arrival)> {
        let (item, arrival) = self.items.pop_front()?;
        self.bytes -= arrival.bytes;
        Some((item, arrival))
    }

    /// All of them, that one first.
    pub(super) fn iter(&self) -> impl Iterator<Item = &(T, Arrival)> {
        self.items.iter()
    }

    /// How many there are.
    pub(super) fn len(&self) -> usize {
        self.items.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_and_number_are_bounded_and_both_come_back() {
        let of = |bytes| Arrival {
            bytes,
            at: Duration::ZERO,
        };
        let mut waiting = Waiting::default();
        for number in 0..SOCKET_WAITING_MAX {
            waiting.push(number, of(1)).expect("it may");
        }
        let refused = waiting.push(0, of(1)).expect_err("one too many").rejection;
        assert!(refused.detail.starts_with("1024 messages of 1024 bytes"));
        assert_eq!(waiting.pop(), Some((0, of(1))));
        waiting
            .push(0, of(SOCKET_WAITING_BYTES))
            .expect("the last one may be large");
        waiting.pop();
        assert!(waiting.push(0, of(1)).is_err());
        while waiting.pop().is_some() {}
        assert_eq!((waiting.len(), waiting.bytes), (0, 0));
    }
}
