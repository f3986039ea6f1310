//! A place in all shards as one whole number, for clients that can give back nothing else: the mark of a [`Cut`] and, for
//! each shard, how far the place lies behind that cut. JavaScript keeps such a number exactly: it has 53 bits.
//!
//! Invariant: zero is no place; what was written is read back, or nothing is.

use halley_shard::{Cut, Places, Revision, limits::CUT_MARKS};

/// Bits for all distances together.
const DISTANCE_BITS: u32 = 34;

const _: () = assert!(CUT_MARKS << DISTANCE_BITS == 1 << 53);

/// Bits for the distance in one of so many shards.
fn bits(shards: usize) -> u32 {
    let shards = u32::try_from(shards).unwrap_or(u32::MAX);
    DISTANCE_BITS / shards.max(1)
}

/// How far behind a cut of so many shards a place may lie in each of them.
#[must_use]
pub fn reach(shards: usize) -> u64 {
    (1 << bits(shards)) - 1
}

/// The number of `places`; `None` where the cut is behind them, or too far before. What is not read of a shard has no place
/// there.
#[must_use]
pub fn number(cut: &Cut, places: &[Option<Revision>]) -> Option<u64> {
    let bits = bits(places.len());
    let mut number = cut.number % CUT_MARKS;
    number <<= DISTANCE_BITS - bits * u32::try_from(places.len()).ok()?;
    for (place, from) in places.iter().zip(&cut.places) {
        let place = place.unwrap_or(*from);
        let distance = place.get().checked_sub(from.get())?;
        if distance >> bits > 0 {
            return None;
        }
        number = number << bits | distance;
    }
    (number > 0 && cut.places.len() == places.len()).then_some(number)
}

/// The mark of the cut that `number` was made with.
#[must_use]
pub fn mark(number: u64) -> u64 {
    number >> DISTANCE_BITS
}

/// The places that `number` names by `cut`, which has its mark.
#[must_use]
pub fn places(number: u64, cut: &Cut) -> Places {
    let bits = bits(cut.places.len());
    let distances = number & ((1 << DISTANCE_BITS) - 1);
    let count = u32::try_from(cut.places.len()).unwrap_or(u32::MAX);
    let from = cut.places.iter().zip((0..count).rev());
    let places = from.map(|(from, behind)| {
        let distance = distances >> (bits * behind) & ((1 << bits) - 1);
        Revision::new(from.get() + distance)
    });
    places.collect()
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::select, test_runner::RngSeed};

    use super::*;

    fn at(places: &[u64]) -> Places {
        places.iter().copied().map(Revision::new).collect()
    }

    fn known(places: &[u64]) -> Vec<Option<Revision>> {
        at(places).into_iter().map(Some).collect()
    }

    #[test]
    fn what_was_written_is_read_back() {
        for shards in [1, 2, 3, 4, 8, 16] {
            let from: Vec<u64> = (0..shards).map(|shard| 1_000_000 * shard + 7).collect();
            let cut = Cut {
                number: CUT_MARKS + 3,
                places: at(&from),
            };
            let widest = reach(shards as usize);
            for step in [0, 1, widest / 2, widest] {
                let there: Vec<u64> = from
                    .iter()
                    .zip(0..)
                    .map(|(from, shard): (&u64, u64)| from + if shard % 2 == 0 { step } else { 1 })
                    .collect();
                let number = number(&cut, &known(&there)).expect("within reach");
                assert!(number < 1 << 53);
                assert_eq!(mark(number), 3);
                assert_eq!(places(number, &cut), at(&there), "{shards} {step}");
            }
            let mut beyond = from.clone();
            beyond[0] += widest + 1;
            assert_eq!(number(&cut, &known(&beyond)), None);
        }
    }

    /// For each of some shards: where a cut is, how far a place lies behind it, and how far the next one behind that.
    fn distances() -> impl Strategy<Value = Vec<(u64, u64, u64)>> {
        select(&[1, 2, 4, 8, 16][..]).prop_flat_map(|shards| {
            let half = reach(shards) / 2;
            vec((0..1_u64 << 60, 0..=half, 0..=half + 1), shards)
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

        #[test]
        fn any_place_within_reach_is_read_back_and_numbers_rise(each in distances(), mark in 1..CUT_MARKS - 1) {
            let of = |place: fn(&(u64, u64, u64)) -> u64| each.iter().map(place).collect::<Vec<_>>();
            let (from, first, next) = (of(|it| it.0), of(|it| it.0 + it.1), of(|it| it.0 + it.1 + it.2));
            let cut = Cut { number: mark, places: at(&from) };
            let [one, other] = [&first, &next].map(|place| number(&cut, &known(place)).expect("within reach"));
            prop_assert_eq!((places(one, &cut), places(other, &cut)), (at(&first), at(&next)));
            prop_assert!(other < 1 << 53 && super::mark(other) == mark);
            prop_assert_eq!(one.cmp(&other), first.cmp(&next));
            let newer = Cut { number: mark + 1, places: at(&next) };
            prop_assert!(number(&newer, &known(&next)) > Some(other));
        }
    }

    #[test]
    fn later_places_have_higher_numbers() {
        let cut = |number, places| Cut {
            number,
            places: at(places),
        };
        let first = cut(1, &[5, 5]);
        let number = |cut, places| number(cut, &known(places)).expect("within reach");
        assert!(number(&first, &[5, 6]) > number(&first, &[5, 5]));
        assert!(number(&first, &[6, 5]) > number(&first, &[5, 9]));
        assert!(number(&cut(2, &[4, 4]), &[6, 6]) > number(&first, &[100, 100]));
    }

    #[test]
    fn a_cut_that_is_behind_does_not_serve_and_unread_shards_have_no_place() {
        let cut = Cut {
            number: 1,
            places: at(&[5, 9]),
        };
        assert_eq!(number(&cut, &known(&[6, 8])), None);
        let partly = number(&cut, &[Some(Revision::new(6)), None]).expect("within reach");
        assert_eq!(places(partly, &cut), at(&[6, 9]));
        let marked_zero = Cut {
            number: CUT_MARKS,
            ..cut
        };
        assert_eq!(number(&marked_zero, &known(&[5, 9])), None);
    }
}
