//! How long publishes wait for their acknowledgement on two clusters, at the same fixed rate.

use std::{
    io,
    time::{Duration, Instant},
};

use halley_load::{Histogram, Lane, full, open};
use tokio::runtime::Runtime;

use crate::{
    failed,
    load::{self, By, Shape},
    mean,
    support::{At, Dev},
    tell_of_new_leaders,
};

const TURN: Duration = Duration::from_millis(250);
const SHAPE: Shape = Shape {
    publishers: 16,
    in_flight: 64,
    channels: 1_000,
    by: By::Streams,
};

/// Its name, and publishes a second; without them, half of what the slower cluster stores.
pub(crate) type Row = (&'static str, Option<f64>);

pub(crate) const ROWS: [Row; 3] = [
    ("waits, 2,000/s", Some(2_000.0)),
    ("waits, 10,000/s", Some(10_000.0)),
    ("waits, half load", None),
];

/// What a row came to on one pair of clusters.
#[derive(Clone)]
pub(crate) struct Compared {
    rate: f64,
    waited: [Histogram; 2],
}

/// Publishes to both in turns for about `time`.
pub(crate) fn compare(
    devs: &mut [Dev; 2],
    row: Row,
    runtime: &Runtime,
    time: Duration,
) -> Compared {
    let (name, rate) = row;
    let mut lanes = devs.each_mut().map(|dev| {
        dev.put_first(At::Follower);
        load::lanes(dev, SHAPE, runtime)
    });
    let rate = rate.unwrap_or_else(|| {
        let [this, other] = [0, 1].map(|side| {
            fullest(&mut lanes[side]).unwrap_or_else(|error| failed(name, side, &error))
        });
        this.min(other) / 2.0
    });
    let mut turn = |side: usize| match open(&mut lanes[side], rate, TURN) {
        Ok(published) => published.acknowledgements,
        Err(error) => failed(name, side, &error),
    };
    let _warming = [turn(0), turn(1)];
    let (mut waited, begin) = (<[Histogram; 2]>::default(), Instant::now());
    for first in [0, 1].into_iter().cycle() {
        for side in [first, 1 - first] {
            waited[side].add(&turn(side));
        }
        if begin.elapsed() >= time {
            break;
        }
    }
    tell_of_new_leaders(devs, name, At::Follower);
    Compared { rate, waited }
}

/// Publishes a second that `lanes` get stored at most.
fn fullest(lanes: &mut [Lane]) -> io::Result<f64> {
    let _warming = full(lanes, SHAPE.in_flight, TURN)?;
    let begin = Instant::now();
    let published = full(lanes, SHAPE.in_flight, TURN)?;
    Ok(published.messages as f64 / begin.elapsed().as_secs_f64())
}

/// The times of the measured program, and those of the other divided by them.
pub(crate) fn print(rows: &[Row], measured: &[Vec<Compared>]) {
    println!("times of the measured program, and those of the other as a multiple of them");
    println!("{:39}{:24}p99", "", "median");
    for ((name, _), results) in rows.iter().zip(measured) {
        let of = |part: &dyn Fn(&Compared) -> f64| mean(results.iter().map(part));
        let columns = [0.5, 0.99].map(|share| {
            let ms =
                |it: &Compared, side: usize| 1e3 * it.waited[side].percentile(share).as_secs_f64();
            let (time, _) = of(&|it| ms(it, 0));
            // The plain mean of ratios that scatter so much is above 1 for equal programs.
            let (logarithm, part) = of(&|it| (ms(it, 1) / ms(it, 0)).ln());
            let (ratio, error) = (logarithm.exp(), logarithm.exp() * part);
            format!("{time:>5.2} ms {ratio:.3} ± {error:.3}")
        });
        let (rate, _) = of(&|it| it.rate);
        println!("{name:<26} {rate:>8.0}/s  {}", columns.join("  "));
    }
}
