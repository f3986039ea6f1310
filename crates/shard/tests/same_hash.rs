//! Two names with one hash share a tombstone. No reader passes the loss of an event unseen because of that.
#![allow(clippy::unwrap_used, reason = "a test")]

use halley_shard::{
    Budget, ChannelName, ChannelPattern, Command, Content, Interest, Item, Next, Origin,
    ProducerId, Publication, Reader, Revision, Selection, Settings, Shard, Stamp, Time,
};

const NAMES: [&str; 2] = ["/shared/dfdhjfokikgfeiph", "/shared/hcigbngkikkjbmog"];
/// Each step publishes on one of the two, or deletes it.
const STEPS: u32 = 5;

fn command(sequence: u64, channel: ChannelName, deletes: bool) -> Command {
    let stamp = Stamp {
        producer: ProducerId([1; 16]),
        sequence,
        previous: None,
        origin: Origin::Node,
    };
    if deletes {
        return Command::Delete { stamp, channel };
    }
    let content = Content {
        content_type: "text/plain".into(),
        ..Content::default()
    };
    let publications = vec![Publication {
        channel,
        content,
        key: None,
    }];
    Command::Publish {
        stamp,
        publications,
    }
}

/// Whether a reader that stands right before this event is given it, or a gap of its channel before any later one.
fn is_told(shard: &Shard, interest: Interest, channel: &ChannelName, event: Revision) -> bool {
    let budget = Budget {
        items: 100,
        bytes: usize::MAX,
        scanned: 100,
    };
    let next = Reader::next(
        shard.windows(),
        &Selection::new([interest]),
        event.before(),
        budget,
    );
    let Next::Items { items, .. } = next else {
        return false;
    };
    let first = items.iter().find_map(|item| match item {
        Item::Event(given) => (given.channel() == channel).then(|| given.revision() == event),
        Item::Gap(gap) => gap.subject.matches(channel).then_some(true),
    });
    first == Some(true)
}

#[test]
fn every_event_is_given_or_told_as_a_gap_in_every_short_history() {
    let names = NAMES.map(|name| ChannelName::parse(name).unwrap());
    assert_eq!(names[0].hash64(), names[1].hash64());
    let pattern = Interest::Pattern(ChannelPattern::parse("/shared/*").unwrap());
    for history in 0..4_usize.pow(STEPS) {
        let mut shard = Shard::new(Settings::default());
        let mut published = Vec::new();
        for step in 0..STEPS {
            let choice = history >> (2 * step);
            let (name, deletes) = (&names[choice & 1], choice & 2 > 0);
            let _ = shard.apply(
                Time::new(1),
                command(u64::from(step) + 1, name.clone(), deletes),
            );
            if !deletes {
                published.push((name, shard.windows().head()));
            }
            for &(name, revision) in &published {
                for interest in [pattern.clone(), Interest::Channel(name.clone())] {
                    let told = is_told(&shard, interest.clone(), name, revision);
                    assert!(
                        told,
                        "history {history}, step {step}: {interest:?} passes {revision:?}"
                    );
                }
            }
        }
    }
}
