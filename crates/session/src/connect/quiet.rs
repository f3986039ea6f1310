//! How far a request had waited in vain when it had to begin again, as when its session changed. From where it came, a
//! pattern's reader would be told of a gap for what others have deleted meanwhile.
//!
//! Invariant: nothing is passed over of a subscription that was not waited for.

use halley_shard::{Interest, Places, Session, ShardId};

use super::Begin;
use crate::reading::Place;

/// These `interests` have nothing for the client between `from` and `to`.
#[derive(Debug)]
pub(crate) struct Quiet {
    interests: Vec<Interest>,
    from: Places,
    to: Place,
}

impl Quiet {
    /// Nothing where that would change nothing, or `to` has gaps still to be told.
    pub(crate) fn of<'a>(
        interests: impl Iterator<Item = &'a Interest> + Clone,
        from: &Places,
        to: Place,
    ) -> Option<Box<Self>> {
        let has_pattern = (interests.clone()).any(|one| matches!(one, Interest::Pattern(_)));
        let is_plain = !to.owes_gaps && from.len() == to.each.len();
        (has_pattern && is_plain).then(|| {
            Box::new(Self {
                interests: interests.cloned().collect(),
                from: from.clone(),
                to,
            })
        })
    }

    /// Moves `begin` on as far as may be for `session` as it is now, whose record is in the shard `own`.
    pub(super) fn move_on(&self, begin: &mut Begin, session: &Session, own: ShardId) {
        if begin.from.as_ref() != Some(&self.from) || begin.until != begin.from {
            return;
        }
        let (own, mut to) = (usize::from(own.get()), self.to.clone());
        for one in &session.subscriptions {
            if one.revision > self.from[own] {
                // A place from its revision on would say that the client has what it had up to there.
                to.each[own] = to.each[own].min(Some(one.revision.before()));
            } else if !self.interests.contains(&one.interest) {
                return;
            }
        }
        begin.move_on(&to);
    }
}

#[cfg(test)]
mod tests {
    use halley_shard::{ChannelName, ChannelPattern, Revision, SessionId, Subscribed};

    use super::*;

    /// Where one begins who was at `at`, has waited for `/a/*` from 10 to 50 in two shards, and reads `/b` since a revision.
    fn begins(at: u64, b_since: Option<u64>) -> Vec<u64> {
        let pattern = Interest::Pattern(ChannelPattern::parse("/a/*").expect("a pattern"));
        let to = Place {
            each: vec![Some(Revision::new(50)); 2],
            owes_gaps: false,
        };
        let quiet = Quiet::of([&pattern].into_iter(), &vec![Revision::new(10); 2], to);
        let channel = Interest::Channel(ChannelName::parse("/b").expect("a name"));
        let mut session = Session::new(SessionId([1; 16]));
        for (interest, since) in [(pattern.clone(), Some(1)), (channel, b_since)] {
            session.subscriptions.extend(since.map(|since| Subscribed {
                interest,
                revision: Revision::new(since),
                starts: Places::new(),
            }));
        }
        let mut begin = Begin::default();
        begin.from = Some(vec![Revision::new(at); 2]);
        begin.until = begin.from.clone();
        (quiet.expect("of a pattern")).move_on(&mut begin, &session, ShardId::new(0));
        begin.from.iter().flatten().map(|at| at.get()).collect()
    }

    #[test]
    fn only_what_was_waited_for_is_passed_over() {
        assert_eq!(begins(10, None), [50, 50]);
        assert_eq!(begins(10, Some(30)), [29, 50], "the new one stays new");
        assert_eq!(begins(10, Some(60)), [50, 50]);
        assert_eq!(begins(10, Some(9)), [10, 10], "this node knew of it late");
        assert_eq!(begins(5, None), [5, 5], "a batch comes again");
    }
}
