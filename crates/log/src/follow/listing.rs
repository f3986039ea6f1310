//! The pages of a long listing. A shard keeps its channels by hash, so finding the next names takes a look at all of them: one
//! such look serves many pages.
//!
//! Invariant: a page is what [`Shard::channels`] gives at that moment. Names found ahead are completed from the feed's changes, and
//! are found anew where the feed no longer has those.

use std::{
    collections::{BTreeSet, VecDeque},
    ops::Bound,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use halley_shard::{Change, Changes, ChannelName, ChannelPage, ChannelPattern, Shard};

use super::Source;
use crate::limits::{CHANGE_OVERHEAD_BYTES, LISTED_AHEAD, LISTING_KEPT, LISTINGS_MAX};

/// The listings that were gone on with last.
#[derive(Debug, Default)]
pub(super) struct Listings(Mutex<VecDeque<Ahead>>);

/// All channels of `pattern` behind `after` and up to `through`; some may have been erased.
#[derive(Debug)]
struct Ahead {
    pattern: Option<ChannelPattern>,
    after: ChannelName,
    /// `None`: to the end.
    through: Option<ChannelName>,
    names: BTreeSet<ChannelName>,
    /// The first entry of the feed that they do not know of.
    next: u64,
    /// The first look of [`Listings::forget_abandoned`] since their last page.
    unused_since: Option<Duration>,
}

impl Listings {
    /// Up to `count` channels of `source` behind `after`.
    pub(super) fn page(
        &self,
        source: &Source,
        pattern: Option<&ChannelPattern>,
        after: &ChannelName,
        count: usize,
    ) -> ChannelPage {
        let kept = self.take(pattern, after);
        // Sorting many pays only where they are kept until the next page.
        let wanted = match kept {
            Some(_) => LISTED_AHEAD,
            None => LISTED_AHEAD.min(count.saturating_mul(4)),
        };
        let (view, end, since) = source.with(|feed| {
            let since = kept.as_ref().and_then(|kept| feed.since(kept.next));
            let since: Option<Vec<_>> = since.map(|entries| entries.cloned().collect());
            (feed.shard().clone(), feed.end(), since)
        });
        let served = kept.zip(since).and_then(|(mut ahead, since)| {
            ahead.complete(&since, end);
            Some((ahead.page(&view, after, count)?, ahead))
        });
        let (page, ahead) = served.unwrap_or_else(|| {
            let mut page = view.channels(Some(after), pattern, wanted.max(count));
            let names: BTreeSet<_> = page.channels.iter().map(|it| it.name.clone()).collect();
            let ahead = Ahead {
                pattern: pattern.cloned(),
                after: after.clone(),
                through: names.last().filter(|_| page.more).cloned(),
                names,
                next: end,
                unused_since: None,
            };
            page.more |= page.channels.len() > count;
            page.channels.truncate(count);
            page.channels.shrink_to_fit();
            (page, ahead)
        });
        if page.more && ahead.names.len() <= 2 * LISTED_AHEAD {
            let mut kept = self.kept();
            kept.push_front(ahead);
            kept.truncate(LISTINGS_MAX);
        }
        page
    }

    /// Lets go of those that nobody has gone on with for [`LISTING_KEPT`], until their names count as `bytes`; gives how many
    /// they count as.
    pub(super) fn forget_abandoned(&self, now: Duration, bytes: usize) -> usize {
        let mut gone = 0;
        self.kept().retain_mut(|it| {
            let stays = now < *it.unused_since.get_or_insert(now) + LISTING_KEPT || gone >= bytes;
            if !stays {
                gone += it.names.len() * CHANGE_OVERHEAD_BYTES;
            }
            stays
        });
        gone
    }

    /// The first entry of the feed that each needs.
    pub(super) fn places(&self) -> Vec<u64> {
        self.kept().iter().map(|it| it.next).collect()
    }

    fn take(&self, pattern: Option<&ChannelPattern>, after: &ChannelName) -> Option<Ahead> {
        let mut kept = self.kept();
        let fits = |it: &Ahead| it.pattern.as_ref() == pattern && it.spans(after);
        let place = kept.iter().position(fits)?;
        kept.remove(place)
    }

    fn kept(&self) -> MutexGuard<'_, VecDeque<Ahead>> {
        self.0.lock().expect("nobody panics holding them")
    }
}

impl Ahead {
    fn spans(&self, name: &ChannelName) -> bool {
        *name >= self.after && self.through.as_ref().is_none_or(|through| name <= through)
    }

    /// Adds the channels that the feed's `entries` before `end` have opened.
    fn complete(&mut self, entries: &[Arc<Changes>], end: u64) {
        for change in entries.iter().flat_map(|changes| &changes.list) {
            if let Change::Opened { channel, .. } = change
                && self.spans(channel)
                && self.pattern.as_ref().is_none_or(|it| it.matches(channel))
            {
                self.names.insert(channel.clone());
            }
        }
        self.next = end;
        self.unused_since = None;
    }

    /// `None` where these names do not reach far enough.
    fn page(&self, view: &Shard, after: &ChannelName, count: usize) -> Option<ChannelPage> {
        let behind = (Bound::Excluded(after), Bound::Unbounded);
        let names = self.names.range::<ChannelName, _>(behind);
        let mut found = names.filter_map(|name| view.channel(name));
        let channels = found.by_ref().take(count).collect();
        let more = found.next().is_some();
        (more || self.through.is_none()).then_some(ChannelPage { channels, more })
    }
}

#[cfg(test)]
mod tests {
    use halley_shard::{Command, Content, Origin, ProducerId, Publication, Settings, Stamp, Time};

    use super::*;
    use crate::{ReadAnswer, ReadQuery, follow::Feed};

    /// Opens a channel or deletes one, which `sequence` picks among 600.
    fn change(source: &Source, sequence: u64) {
        let drawn = sequence
            .wrapping_mul(sequence)
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
            >> 33;
        let channel = format!("/{}/{}", drawn % 3, drawn % 200);
        let channel = ChannelName::parse(&channel).expect("a name");
        let stamp = Stamp {
            producer: ProducerId([1; 16]),
            sequence,
            previous: None,
            origin: Origin::Node,
        };
        let command = if sequence.is_multiple_of(2) {
            Command::Delete { stamp, channel }
        } else {
            let publications = vec![Publication {
                channel,
                content: Content::default(),
                key: None,
            }];
            Command::Publish {
                stamp,
                publications,
            }
        };
        source.apply(Time::new(1), command);
    }

    #[test]
    fn pages_are_those_of_the_moment_and_most_take_no_look_at_all_channels() {
        // The feed keeps the changes between two pages, or does not.
        for entries in [1_000, 2] {
            let source = Source::new(Feed::new(Shard::new(Settings::default())).keeping(entries));
            let listings = Listings::default();
            let mut sequences = 1..;
            sequences
                .by_ref()
                .take(1_000)
                .for_each(|it| change(&source, it));
            let first = ChannelName::parse("/0").expect("a name");
            let pattern = ChannelPattern::parse("/1/*").expect("a pattern");
            let mut readers = [(None, 3), (Some(&pattern), 4), (None, 7), (None, 40)]
                .map(|it| (it, first.clone()));
            let mut found_ahead = 0;
            for _ in 0..150 {
                for ((pattern, count), after) in &mut readers {
                    sequences
                        .by_ref()
                        .take(10)
                        .for_each(|it| change(&source, it));
                    let page = listings.page(&source, *pattern, after, *count);
                    let whole =
                        source.with(|feed| feed.shard().channels(Some(after), *pattern, *count));
                    assert_eq!(page, whole, "{count} of {pattern:?} behind {after}");
                    found_ahead += usize::from(page.more && listings.kept()[0].after != *after);
                    let last = page.channels.last().filter(|_| page.more);
                    *after = last.map_or(&first, |it| &it.name).clone();
                }
            }
            assert_eq!(found_ahead > 200, entries > 2, "{found_ahead}");
            assert!(listings.kept().len() <= LISTINGS_MAX);
        }
    }

    #[test]
    fn the_feed_waits_for_a_slow_listing_and_not_for_an_abandoned_one() {
        let source = Source::new(Feed::new(Shard::new(Settings::default())));
        (1..=1_000).for_each(|it| change(&source, it));
        let mut after = ChannelName::parse("/0").expect("a name");
        let kept_at = |now| {
            source.forget_told(now, usize::MAX);
            source.with(Feed::kept)
        };
        let (mut now, moment) = (LISTING_KEPT, Duration::from_millis(1));
        let mut end = 0;
        // Together the pages take far longer than one is waited for.
        for first in [1_001, 1_011, 1_021] {
            let query = ReadQuery::Channels {
                after: Some(after),
                pattern: None,
                count: 2,
            };
            let ReadAnswer::Channels(page) = source.read(&query) else {
                panic!("no page");
            };
            after = page.channels[1].name.clone();
            end = source.with(Feed::end);
            (first..first + 10).for_each(|it| change(&source, it));
            kept_at(now);
            kept_at(now + LISTING_KEPT / 2);
            now += LISTING_KEPT.saturating_sub(moment);
            let kept = kept_at(now);
            assert!(kept.start == end && !kept.is_empty(), "{kept:?} from {end}");
        }
        let kept = kept_at(now + moment);
        assert!(kept.start > end && kept.is_empty(), "{kept:?} from {end}");
    }

    #[test]
    fn the_names_of_abandoned_listings_go_in_steps_also_in_a_quiet_shard() {
        let source = Source::new(Feed::new(Shard::new(Settings::default())));
        (1..=1_000).for_each(|it| change(&source, it));
        for first in ["/0", "/1"] {
            let page = source.read(&ReadQuery::Channels {
                after: Some(ChannelName::parse(first).expect("a name")),
                pattern: None,
                count: 2,
            });
            assert!(matches!(page, ReadAnswer::Channels(page) if page.more));
        }
        let start = source.with(Feed::kept).start;
        // Whether anything went, and how many entries of the feed are gone.
        let gone = |now, bytes| {
            let gone = source.forget_told(now, bytes);
            (gone > 0, source.with(Feed::kept).start - start)
        };
        assert_eq!(gone(LISTING_KEPT, usize::MAX), (false, 0));
        assert_eq!(gone(LISTING_KEPT * 2, 0), (false, 0));
        // Each listing takes a whole step; then the changes follow.
        assert_eq!(gone(LISTING_KEPT * 2, 1), (true, 0));
        assert_eq!(gone(LISTING_KEPT * 2, 1), (true, 0));
        assert_eq!(gone(LISTING_KEPT * 2, 1), (true, 1));
    }
}
