//! What a seed makes of a chaos run: sizes, load, and who is struck by what, one after another.
//!
//! Invariant: pure. Kinds are dealt like cards: every kind comes once before any comes again, those that have not struck
//! yet come first, and a card that could not be played comes back soon. A fault that takes all processes stands alone; one
//! that takes a disk begins an episode and may outlast it.

use std::{collections::BTreeSet, time::Duration};

use crate::{
    dice::Dice,
    fault::{Kind, Takes},
};

/// Faults that begin together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Episode {
    /// Time without a new fault before it.
    pub(crate) calm: Duration,
    /// What happens, each after some time and for some time.
    pub(crate) strikes: Vec<Strike>,
}

/// One fault of an episode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Strike {
    /// Which.
    pub(crate) kind: Kind,
    /// How long after the episode's beginning.
    pub(crate) after: Duration,
    /// How long it lasts, where it lasts.
    pub(crate) lasts: Duration,
    /// What it draws its target and its strength from.
    pub(crate) seed: u64,
}

/// Sizes and load of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// What everything is drawn from.
    pub(crate) seed: u64,
    /// Replicas: 3 or 5.
    pub(crate) replicas: usize,
    /// Edges.
    pub(crate) edges: usize,
    /// Shards of the cluster.
    pub(crate) shards: u16,
    /// Publishers.
    pub(crate) publishers: usize,
    /// Publishes per second that are tried, all together.
    pub(crate) rate: u64,
    /// Subscribers that hop.
    pub(crate) subscribers: usize,
    /// So many of them have a Bayeux session.
    pub(crate) sessions: usize,
    /// Channels.
    pub(crate) channels: usize,
    /// Longest step forward of a clock, seconds. Steps back are always up to the longest there are.
    pub(crate) ahead_max: u64,
}

/// Longest step of a clock, seconds.
pub(crate) const STEP_MAX: u64 = 7_200;
/// Longest step forward in runs in which keys must be remembered all the same, seconds; nodes promise ten minutes.
const SHORT_STEP_MAX: u64 = 90;

impl Plan {
    /// The plan of a seed, for this many replicas.
    pub(crate) fn of(seed: u64, replicas: usize) -> Self {
        let mut dice = Dice::new(seed, "plan");
        Self {
            seed,
            replicas,
            edges: 2,
            shards: u16::try_from(dice.between(1, 3)).expect("at most 3"),
            publishers: usize::try_from(dice.between(6, 12)).expect("a few"),
            rate: dice.between(60, 200),
            subscribers: usize::try_from(dice.between(24, 60)).expect("a few"),
            sessions: 4,
            channels: usize::try_from(dice.between(8, 24)).expect("a few"),
            ahead_max: if dice.chance(50) {
                SHORT_STEP_MAX
            } else {
                STEP_MAX
            },
        }
    }
}

/// Episodes without end, of the kinds given.
#[derive(Debug)]
pub(crate) struct Deck {
    dice: Dice,
    kinds: Vec<Kind>,
    left: Vec<Kind>,
}

/// How many cards are dealt before one that could not be played.
const AGAIN_AFTER: usize = 2;

impl Deck {
    /// A deck of these kinds, at least one; those of `owed` come first.
    pub(crate) fn new(seed: u64, kinds: &[Kind], owed: &BTreeSet<Kind>) -> Self {
        let mut dice = Dice::new(seed, "deck");
        let (mut first, mut left): (Vec<Kind>, Vec<Kind>) =
            kinds.iter().partition(|kind| owed.contains(kind));
        dice.shuffle(&mut left);
        dice.shuffle(&mut first);
        left.append(&mut first);
        Self {
            dice,
            kinds: kinds.to_vec(),
            left,
        }
    }

    /// A card was dealt and could not be played.
    pub(crate) fn again(&mut self, kind: Kind) {
        let place = self.left.len().saturating_sub(AGAIN_AFTER);
        self.left.insert(place, kind);
    }

    /// The next card; every kind once before any comes again.
    fn card(&mut self) -> Option<Kind> {
        if self.left.is_empty() {
            self.left.clone_from(&self.kinds);
            self.dice.shuffle(&mut self.left);
        }
        self.left.pop()
    }

    /// The next card that may be dealt beside `dealt`; another stays in its place.
    fn beside(&mut self, dealt: &[Strike]) -> Option<Kind> {
        let taken = |takes| dealt.iter().any(|strike| strike.kind.takes() == takes);
        let fits = |kind: &Kind| match kind.takes() {
            Takes::Nodes => false,
            Takes::Disk => !taken(Takes::Disk),
            Takes::Links | Takes::Node | Takes::Nothing => true,
        };
        let place = self.left.iter().rposition(fits)?;
        Some(self.left.remove(place))
    }

    /// What happens next.
    pub(crate) fn episode(&mut self) -> Episode {
        let mut strikes = Vec::new();
        if let Some(kind) = self.card() {
            strikes.push(self.strike(kind));
            let more = if kind.takes() == Takes::Nodes {
                0
            } else {
                self.dice.between(0, 2)
            };
            for _ in 0..more {
                if let Some(kind) = self.beside(&strikes) {
                    strikes.push(self.strike(kind));
                }
            }
        }
        Episode {
            calm: Duration::from_millis(self.dice.between(500, 2_500)),
            strikes,
        }
    }

    fn strike(&mut self, kind: Kind) -> Strike {
        Strike {
            kind,
            after: Duration::from_millis(self.dice.between(0, 1_500)),
            lasts: Duration::from_millis(self.dice.between(1_500, 6_000)),
            seed: self.dice.next(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{AGAIN_AFTER, Deck, Plan};
    use crate::fault::{ALL, Kind, Takes};

    #[test]
    fn the_same_seed_deals_the_same() {
        let deal = |seed| {
            let mut deck = Deck::new(seed, ALL, &BTreeSet::new());
            (0..40).map(|_| deck.episode()).collect::<Vec<_>>()
        };
        assert_eq!(deal(3), deal(3));
        assert_ne!(deal(3), deal(4));
        assert_eq!(Plan::of(9, 5), Plan::of(9, 5));
    }

    #[test]
    fn every_kind_comes_before_any_comes_again() {
        let mut deck = Deck::new(11, ALL, &BTreeSet::new());
        let mut seen = BTreeSet::new();
        while seen.len() < ALL.len() {
            for strike in deck.episode().strikes {
                assert!(seen.insert(strike.kind), "{:?} came twice", strike.kind);
            }
        }
    }

    #[test]
    fn what_is_owed_comes_first_and_what_was_not_played_comes_back() {
        let owed = BTreeSet::from([Kind::Wipe, Kind::Clock, Kind::KillAll]);
        let mut deck = Deck::new(7, ALL, &owed);
        let first: BTreeSet<_> = (0..3).filter_map(|_| deck.card()).collect();
        assert_eq!(first, owed);
        deck.again(Kind::Wipe);
        let next: Vec<_> = (0..=AGAIN_AFTER).filter_map(|_| deck.card()).collect();
        assert_eq!(next.last(), Some(&Kind::Wipe), "{next:?}");
    }

    #[test]
    fn what_takes_everything_stands_alone_and_one_disk_at_a_time_goes() {
        let mut deck = Deck::new(5, ALL, &BTreeSet::new());
        for _ in 0..500 {
            let strikes = deck.episode().strikes;
            let of = |takes| {
                let kinds = strikes.iter().filter(|strike| strike.kind.takes() == takes);
                kinds.count()
            };
            assert!(of(Takes::Disk) <= 1);
            assert!(of(Takes::Nodes) == 0 || strikes.len() == 1);
        }
    }
}
