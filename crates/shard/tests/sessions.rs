//! Sessions as the log remembers them, by the commands that change them.
#![allow(clippy::unwrap_used, reason = "a test")]

use bytes::Bytes;
use halley_shard::{
    ChannelName, ChannelPattern, Command, Common, Content, Cut, Given, Interest, Origin, Places,
    ProducerId, Publication, Received, Reply, Revision, SessionChange, SessionId, SessionOutcome,
    Settings, Shard, Stamp, Time, codec, level, limits,
};

const NOON: u64 = 1_800_000_000_000;
const ONE: SessionId = SessionId([1; 16]);
const OTHER: SessionId = SessionId([2; 16]);

struct Place {
    shard: Shard,
    now: u64,
    commands: u64,
}

impl Place {
    fn new() -> Self {
        Self::at_level(level::SESSIONS)
    }

    fn at_level(level: u32) -> Self {
        let (shard, now) = (Shard::new(Settings::default()), NOON);
        let mut place = Self {
            shard,
            now,
            commands: 0,
        };
        place.apply(Command::Raise { level });
        place
    }

    fn apply(&mut self, command: Command) -> Reply {
        // As it comes from the log.
        let bytes = codec::encode_command(&command);
        drop(command);
        let command = codec::decode_command(&bytes).unwrap();
        self.shard.apply(Time::new(self.now), command).reply
    }

    fn stamp(&mut self) -> Stamp {
        self.commands += 1;
        Stamp {
            producer: ProducerId([7; 16]),
            sequence: self.commands,
            previous: None,
            origin: Origin::Node,
        }
    }

    fn change(&mut self, id: SessionId, change: SessionChange) -> SessionOutcome {
        let changes = vec![(id, change)];
        let stamp = self.stamp();
        match self.apply(Command::Sessions { stamp, changes }) {
            Reply::Sessions(outcomes) => outcomes[0],
            other => panic!("{other:?}"),
        }
    }

    /// Lets time pass as a leader does that is there.
    fn serve(&mut self, ms: u64) {
        let end = self.now + ms;
        while self.now < end {
            self.now += 1_000;
            if self.shard.is_due(Time::new(self.now)) {
                self.apply(Command::Tick);
            }
        }
    }

    fn snapshot(&self) -> Bytes {
        codec::encode_snapshot(&self.shard)
            .collect::<Vec<_>>()
            .concat()
            .into()
    }

    fn interests(&self, id: SessionId) -> Vec<String> {
        let session = self.shard.session(id).unwrap();
        let interests = session.subscriptions.iter();
        interests
            .map(|one| one.interest.as_str().to_owned())
            .collect()
    }
}

fn named(name: &str) -> Interest {
    match ChannelName::parse(name) {
        Ok(name) => Interest::Channel(name),
        Err(_) => Interest::Pattern(ChannelPattern::parse(name).unwrap()),
    }
}

fn at(places: &[u64]) -> Places {
    places.iter().copied().map(Revision::new).collect()
}

fn attach(names: &[&str], starts: &[u64]) -> SessionChange {
    SessionChange::Attach {
        interests: names.iter().map(|name| named(name)).collect(),
        starts: at(starts),
    }
}

fn at_ms(node_ms: u64) -> Received {
    Received {
        revision: Revision::ZERO,
        node_ms,
    }
}

fn given(received_ms: u64, from: u64, to: u64) -> Given {
    Given {
        request: received_ms.to_string(),
        received: at_ms(received_ms),
        from: at(&[from]),
        to: at(&[to]),
    }
}

#[test]
fn a_subscription_begins_once_and_where_it_was_asked_for_first() {
    let mut place = Place::new();
    assert_eq!(
        place.change(ONE, attach(&["/a", "/b/*"], &[7])),
        SessionOutcome::Done
    );
    let since = place.shard.windows().head();
    assert_eq!(
        place.change(ONE, attach(&["/a", "/c"], &[9])),
        SessionOutcome::Done
    );
    let session = place.shard.session(ONE).unwrap();
    let starts: Vec<_> = session
        .subscriptions
        .iter()
        .map(|one| &one.starts)
        .collect();
    assert_eq!(starts, [&at(&[7]), &at(&[7]), &at(&[9])]);
    assert_eq!(session.subscriptions[0].revision, since);
    assert!(session.subscriptions[2].revision > since);
    // What changes nothing takes no revision: nobody has to look.
    let head = place.shard.windows().head();
    place.change(ONE, attach(&["/c"], &[11]));
    place.change(ONE, SessionChange::Touch);
    assert_eq!(place.shard.windows().head(), head);
    let interests = vec![named("/a"), named("/x")];
    place.change(ONE, SessionChange::Detach { interests });
    assert_eq!(place.interests(ONE), ["/b/*", "/c"]);
}

#[test]
fn a_session_reads_no_more_than_a_subscription() {
    let mut place = Place::new();
    let many: Vec<String> = (0..limits::SUBSCRIPTION_CHANNELS_MAX)
        .map(|number| format!("/{number}"))
        .collect();
    let names: Vec<&str> = many.iter().map(String::as_str).collect();
    assert_eq!(place.change(ONE, attach(&names, &[])), SessionOutcome::Done);
    assert_eq!(
        place.change(ONE, attach(&["/more"], &[])),
        SessionOutcome::TooMany
    );
    assert_eq!(place.interests(ONE).len(), many.len());
    assert_eq!(
        place.change(ONE, attach(&["/more/*"], &[])),
        SessionOutcome::Done
    );
}

#[test]
fn what_is_over_stays_over_and_is_forgotten_in_time() {
    let mut place = Place::new();
    place.change(ONE, attach(&["/a"], &[0]));
    assert_eq!(place.change(ONE, SessionChange::End), SessionOutcome::Done);
    assert_eq!(
        place.change(ONE, attach(&["/a"], &[0])),
        SessionOutcome::Ended
    );
    assert!(place.shard.session(ONE).unwrap().ended);
    place.serve(limits::SESSION_MS + 2 * limits::SESSION_TICK_MS);
    assert!(place.shard.session(ONE).is_none());
}

#[test]
fn only_time_in_which_somebody_served_makes_a_session_old() {
    let mut place = Place::new();
    place.change(ONE, attach(&["/a"], &[0]));
    place.change(OTHER, attach(&["/a"], &[0]));
    place.serve(limits::SESSION_MS / 2);
    // Nobody leads for an hour.
    place.now += 3_600_000;
    place.serve(limits::SESSION_MS / 4);
    place.change(OTHER, SessionChange::Touch);
    assert_eq!(place.shard.sessions_len(), 2);
    place.serve(limits::SESSION_MS / 2);
    assert!(place.shard.session(ONE).is_none());
    assert!(place.shard.session(OTHER).is_some());
}

#[test]
fn of_two_nodes_that_answer_one_passes() {
    let mut place = Place::new();
    let give = |received_ms, after_ms, from, to| SessionChange::Give {
        given: given(received_ms, from, to),
        after: at_ms(after_ms),
    };
    place.change(ONE, attach(&["/a"], &[0]));
    assert_eq!(place.change(ONE, give(5, 0, 0, 3)), SessionOutcome::Done);
    assert_eq!(place.change(ONE, give(6, 0, 0, 4)), SessionOutcome::Passed);
    assert_eq!(place.change(ONE, give(7, 5, 3, 4)), SessionOutcome::Done);
    // A receipt for what is not the last one says nothing.
    place.change(ONE, SessionChange::Settle { received: at_ms(5) });
    let known = |place: &Place| place.shard.session(ONE).unwrap().given.clone().unwrap();
    assert_eq!(known(&place), given(7, 3, 4));
    place.change(ONE, SessionChange::Settle { received: at_ms(7) });
    assert_eq!(known(&place), given(7, 4, 4));
}

#[test]
fn whoever_asks_what_changed_misses_nothing() {
    let mut place = Place::new();
    let begin = place.shard.windows().head();
    place.change(ONE, attach(&["/a"], &[0]));
    let middle = place.shard.windows().head();
    place.change(OTHER, attach(&["/a"], &[0]));
    assert_eq!(place.shard.sessions_changed(begin), Some(vec![ONE, OTHER]));
    assert_eq!(place.shard.sessions_changed(middle), Some(vec![OTHER]));
    let restored = codec::decode_snapshot(&place.snapshot()).unwrap();
    assert_eq!(restored.sessions_changed(middle), None);
    let head = restored.windows().head();
    assert_eq!(restored.sessions_changed(head), Some(vec![]));
    for number in 0..=limits::SESSION_CHANGES_KEPT as u64 {
        place.change(ONE, attach(&[&format!("/b{}", number % 2)], &[0]));
        let interests = vec![named(&format!("/b{}", number % 2))];
        place.change(ONE, SessionChange::Detach { interests });
    }
    assert_eq!(place.shard.sessions_changed(middle), None);
}

#[test]
fn cuts_have_numbers_and_are_remembered_for_longer_than_sessions() {
    let mut place = Place::new();
    let cut = |place: &mut Place, secret, places: &[u64]| {
        let (secret, places) = ([secret; 16], at(places));
        match place.apply(Command::Cut { secret, places }) {
            Reply::Common(Common { secret, cut, .. }) => (secret[0], cut.unwrap()),
            other => panic!("{other:?}"),
        }
    };
    let told = |number, places: &[u64]| Cut {
        number,
        places: at(places),
    };
    assert_eq!(place.shard.common(None), None);
    // The first secret is everybody's.
    assert_eq!(cut(&mut place, 1, &[5, 9]), (1, told(1, &[5, 9])));
    assert_eq!(cut(&mut place, 2, &[4, 10]), (1, told(2, &[4, 10])));
    place.change(ONE, attach(&["/a"], &[0]));
    let marked = |place: &Place, mark| place.shard.common(Some(mark)).unwrap().cut;
    place.serve(limits::SESSION_MS);
    assert_eq!(marked(&place, 1), Some(told(1, &[5, 9])));
    place.serve(limits::CUT_MS);
    assert_eq!(marked(&place, 1), None);
    assert_eq!(marked(&place, 2), Some(told(2, &[4, 10])));
}

#[test]
fn sessions_outlive_a_snapshot_and_lower_levels_have_none() {
    let mut place = Place::new();
    place.change(ONE, attach(&["/a", "/b/**"], &[3, 4]));
    place.change(ONE, SessionChange::Hold);
    let who = b"anna".to_vec();
    place.change(OTHER, SessionChange::Identify { who });
    let given = given(5, 1, 2);
    place.change(
        OTHER,
        SessionChange::Give {
            given,
            after: at_ms(0),
        },
    );
    place.apply(Command::Cut {
        secret: [3; 16],
        places: at(&[1]),
    });
    let bytes = place.snapshot();
    assert_eq!(bytes[0], 0x43);
    let restored = codec::decode_snapshot(&bytes).unwrap();
    assert_eq!(restored.session(ONE), place.shard.session(ONE));
    assert_eq!(restored.session(OTHER), place.shard.session(OTHER));
    assert_eq!(restored.common(None), place.shard.common(None));
    place.shard = restored;
    assert_eq!(place.snapshot(), bytes);

    let mut lower = Place::at_level(level::REVOCATIONS);
    let before = lower.snapshot();
    let changes = vec![(ONE, attach(&["/a"], &[0]))];
    let stamp = lower.stamp();
    assert_eq!(
        lower.apply(Command::Sessions { stamp, changes }),
        Reply::Done
    );
    assert_eq!((lower.snapshot(), before[0]), (before.clone(), 0x42));
}

#[test]
fn what_is_sent_again_undoes_nothing() {
    let mut place = Place::new();
    place.change(ONE, attach(&["/a"], &[0]));
    let interests = vec![named("/a")];
    let detach = Command::Sessions {
        stamp: place.stamp(),
        changes: vec![(ONE, SessionChange::Detach { interests })],
    };
    place.apply(detach.clone());
    place.change(ONE, attach(&["/a"], &[5]));
    place.apply(detach);
    assert_eq!(place.interests(ONE), ["/a"]);
}

#[test]
fn sessions_end_in_shards_that_are_never_quiet_too() {
    let mut place = Place::new();
    place.change(ONE, attach(&["/a"], &[0]));
    for _ in 0..limits::SESSION_MS / 1_000 + 1 {
        place.now += 1_000;
        place.change(OTHER, SessionChange::Touch);
        place.change(OTHER, attach(&["/b"], &[0]));
    }
    assert!(place.shard.is_due(Time::new(place.now)));
    place.apply(Command::Tick);
    assert!(place.shard.session(ONE).is_none() && place.shard.session(OTHER).is_some());
}

/// What a leader lets through must not end those who apply it.
#[test]
fn changes_are_checked_as_they_are_read() {
    let given = Given {
        request: "17".into(),
        received: at_ms(9),
        from: at(&[1]),
        to: at(&[300]),
    };
    let after = at_ms(2);
    let changes = vec![
        (ONE, attach(&["/a", "/b/*"], &[4])),
        (OTHER, SessionChange::Give { given, after }),
        (ONE, SessionChange::End),
    ];
    let whole = codec::encode_sessions(&Place::new().stamp(), &changes);
    let listed: codec::ChangeList = changes.iter().collect();
    assert_eq!(listed.command(&Place::new().stamp()), whole);
    assert_eq!(codec::check_command(&whole), Ok(()));
    for at in 0..whole.len() {
        let changed = [0, 2, 9, 0x80, 0xFF].map(|byte| {
            let mut bytes = whole.to_vec();
            bytes[at] = byte;
            Bytes::from(bytes)
        });
        for bytes in changed.into_iter().chain([whole.slice(..at)]) {
            let read = codec::decode_command(&bytes).map(drop);
            assert_eq!(codec::check_command(&bytes), read, "{bytes:?}");
        }
    }
}

/// A node goes by the estimate to tell whether its disk has room for a snapshot.
#[test]
fn a_snapshot_of_sessions_is_no_larger_than_estimated() {
    let mut place = Place::new();
    for id in 0..=u8::MAX {
        place.change(SessionId([id; 16]), attach(&["/a", "/b/*"], &[1, 2]));
    }
    let (written, estimated) = (place.snapshot().len() as u64, place.shard.estimated_bytes());
    assert!(written <= estimated, "{written} bytes, not {estimated}");
}

#[test]
fn the_answers_to_streams_are_in_the_estimate_until_they_are_forgotten() {
    let mut place = Place::new();
    let publication = Publication {
        channel: ChannelName::parse("/a").unwrap(),
        content: Content::default(),
        key: None,
    };
    for (producer, sequence) in (0..16).flat_map(|one| (1..1_500).map(move |at| (one, at))) {
        let stamp = Stamp {
            producer: ProducerId([producer; 16]),
            sequence,
            previous: None,
            origin: Origin::Client {
                submission: u64::MAX,
            },
        };
        let publications = vec![publication.clone()];
        place.apply(Command::Publish {
            stamp,
            publications,
        });
    }
    let (written, estimated) = (place.snapshot().len() as u64, place.shard.estimated_bytes());
    assert!(
        (written..2 * written).contains(&estimated),
        "{written} bytes, not {estimated}"
    );
    place.serve(limits::DEDUPE_MS + 1_000);
    assert_eq!(place.shard.estimated_bytes(), place.shard.windows().bytes());
}

#[test]
fn the_answers_to_many_changes_are_in_the_estimate() {
    let mut place = Place::new();
    place.change(ONE, attach(&["/a"], &[1]));
    for _ in 0..100 {
        let (stamp, changes) = (place.stamp(), vec![(ONE, attach(&["/a"], &[1])); 200]);
        place.apply(Command::Sessions { stamp, changes });
    }
    let (snapshot, estimated) = (place.snapshot(), place.shard.estimated_bytes());
    let written = snapshot.len() as u64;
    assert!(
        (written..2 * written).contains(&estimated),
        "{written} bytes, not {estimated}"
    );
    let restored = codec::decode_snapshot(&snapshot).unwrap();
    assert_eq!(restored.estimated_bytes(), estimated);
}
