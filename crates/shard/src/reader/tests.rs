//! What a reading looks at.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use super::*;
use crate::{ChannelPattern, Content, Event};

/// An event that notes each look at it.
#[derive(Clone, Debug)]
struct Watched(Arc<Event>, Arc<AtomicUsize>);

impl Retained for Watched {
    fn event(&self) -> &Event {
        self.1.fetch_add(1, Relaxed);
        &self.0
    }
}

#[test]
fn the_newest_of_a_quiet_pattern_are_found_without_a_look_at_everything() {
    let looks = Arc::<AtomicUsize>::default();
    let mut view = Windows::complete();
    let name = |text: &str| ChannelName::parse(text).unwrap();
    let mut revision = Revision::ZERO;
    let mut publish = |channel: &ChannelName, offset| {
        revision = revision.next();
        let time = Time::new(revision.get());
        let content = Content::default();
        let event = Event::new(channel.clone(), offset, revision, time, false, &content);
        if offset == Offset::new(1) {
            view.insert(channel.clone(), Floor::default(), Vec::new());
        }
        view.push(Watched(Arc::new(event), Arc::clone(&looks)));
    };
    let quiet = ["/quiet/a", "/quiet/b", "/quiet/c"].map(name);
    for offset in 1..=100 {
        quiet
            .iter()
            .for_each(|channel| publish(channel, Offset::new(offset)));
    }
    let busy = name("/busy");
    (1..=100_000).for_each(|offset| publish(&busy, Offset::new(offset)));

    let pattern = Interest::Pattern(ChannelPattern::parse("/quiet/*").unwrap());
    // A channel that is named as well is not counted twice.
    let selection = Selection::new([pattern, Interest::Channel(quiet[0].clone())]);
    for count in [1, 7, 300, 1_000] {
        looks.store(0, Relaxed);
        let found = Reader::newest(&view, &selection, count).unwrap();
        let looked = looks.load(Relaxed);
        assert!(looked <= 2 * (NEWEST_LOOKED_AT_MAX + 300), "{looked}");
        let matches = |held: &&Watched| selection.matches(held.event().channel());
        let all = view.newest_first().filter(matches).take(count);
        let place = |held: &Watched| (held.event().time(), held.event().revision());
        assert_eq!(found, all.map(place).collect::<Vec<_>>());
    }
}

#[test]
fn a_partial_copy_reads_a_small_pattern_without_a_look_at_other_channels() {
    let looks = Arc::<AtomicUsize>::default();
    let mut view = Windows::partial();
    let name = |text: &str| ChannelName::parse(text).unwrap();
    let few = ["/a/1", "/a/named", "/a/too/deep", "/ab", "/other"].map(name);
    let many = (0..1_000).map(|number| name(&format!("/b/{number}")));
    for (channel, revision) in few.into_iter().chain(many).zip((1..).map(Revision::new)) {
        let (offset, content) = (Offset::new(1), Content::default());
        let event = Event::new(
            channel.clone(),
            offset,
            revision,
            Time::new(1),
            false,
            &content,
        );
        view.insert(
            channel,
            Floor::default(),
            vec![Watched(Arc::new(event), Arc::clone(&looks))],
        );
    }
    let channel = |text| Interest::Channel(name(text));
    let pattern = Interest::Pattern(ChannelPattern::parse("/a/*").unwrap());
    for held in [pattern.clone(), channel("/a/named")] {
        view.hold(held, Revision::ZERO, crate::Forgotten::default());
    }
    let selection = Selection::new([pattern, channel("/a/1"), channel("/other")]);
    looks.store(0, Relaxed);
    let found = Reader::newest(&view, &selection, 9).unwrap();
    let revisions: Vec<_> = found.iter().map(|(_, revision)| revision.get()).collect();
    assert_eq!(revisions, [5, 2, 1]);
    assert!(looks.load(Relaxed) < 20, "{looks:?}");

    let floor = Floor {
        offset: Offset::new(1),
        revision: Revision::new(2),
    };
    view.trim(&name("/a/named"), floor);
    view.advance(Revision::new(1_006));
    let read = |scanned| {
        let (items, bytes) = (9, usize::MAX);
        let next = Reader::next(
            &view,
            &selection,
            Revision::ZERO,
            Budget {
                items,
                bytes,
                scanned,
            },
        );
        let Next::Items {
            items, more: false, ..
        } = next
        else {
            panic!("{next:?}")
        };
        let place = |item: &Item<Watched>| match item {
            Item::Event(held) => ("event", held.event().revision().get()),
            Item::Gap(gap) => ("gap", gap.revision.get()),
        };
        items.iter().map(place).collect::<Vec<_>>()
    };
    for scanned in [10, usize::MAX] {
        assert_eq!(read(scanned), [("event", 1), ("gap", 2), ("event", 5)]);
    }
}

#[test]
fn a_loose_copy_is_read_by_the_channels_of_a_partial_one() {
    // Merged at once, and after a first look has shown that their events are rare.
    for (count, most) in [(MERGED_AT_ONCE_MAX, 500), (MERGED_AT_ONCE_MAX + 1, 3_000)] {
        let looks = Arc::<AtomicUsize>::default();
        let (mut live, mut channels) = (Windows::loose(), Windows::<Arc<Event>>::partial());
        let others = (0..5_000).map(|number| format!("/b/{number}"));
        for name in others.chain((0..count).map(|number| format!("/a/{number}"))) {
            let (name, revision) = (ChannelName::parse(&name).unwrap(), live.head().next());
            channels.insert(name.clone(), Floor::default(), Vec::new());
            let (offset, content) = (Offset::new(1), Content::default());
            let event = Event::new(name, offset, revision, Time::new(1), false, &content);
            live.add(Watched(Arc::new(event), Arc::clone(&looks)));
            live.advance(revision);
        }
        let selection = Selection::new([Interest::Pattern(ChannelPattern::parse("/a/*").unwrap())]);
        let budget = Budget {
            items: 100,
            bytes: usize::MAX,
            scanned: 1_000,
        };
        looks.store(0, Relaxed);
        let next = Reader::next_among(&live, &channels, &selection, Revision::ZERO, budget);
        assert!(matches!(next, Next::Items { items, more: false, .. } if items.len() == count));
        assert!(looks.load(Relaxed) < most, "{looks:?}");
    }
}
