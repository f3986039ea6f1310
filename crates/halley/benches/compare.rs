//! What a change does to publishing: `cargo xtask bench compare [path/of/another/halley] [word of a row]…`. See "Comparing two
//! programs" in docs/benchmarks.md.
//!
//! `HALLEY_BENCH_PAIRS` is the number of pairs of clusters (6), `HALLEY_BENCH_SECONDS` how long a row takes on each pair (4).
//! `HALLEY_BENCH_DIR` chooses the disk.
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a benchmark measures time, and prints its table"
)]

mod support;

#[path = "replicated/load.rs"]
mod load;
#[path = "compare/waits.rs"]
mod waits;

use std::{
    io,
    path::PathBuf,
    time::{Duration, Instant},
};

use halley_load::full;
use load::{By, Shape};
use support::{At, Dev, number, other_program};
use tokio::runtime::Runtime;

/// As `halley` itself, whose publishers these are.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const TURN: Duration = Duration::from_millis(100);

/// Its name, publishers, publishes that each has in flight, their way, and the node of the first publisher.
type Row = (&'static str, usize, usize, By, At);

/// 16 x 64 comes last, because the snapshots of what it stores would slow the rows after it.
const ROWS: [Row; 7] = [
    ("stream, 1 x 1, leader", 1, 1, By::Streams, At::Leader),
    ("stream, 1 x 1, follower", 1, 1, By::Streams, At::Follower),
    ("streams, 16 x 1", 16, 1, By::Streams, At::Follower),
    ("HTTP, 16, leader", 16, 1, By::Http, At::Leader),
    ("HTTP, 16, follower", 16, 1, By::Http, At::Follower),
    ("calls, 16, follower", 16, 1, By::Calls, At::Follower),
    ("streams, 16 x 64", 16, 64, By::Streams, At::Follower),
];

/// What a row came to on one pair of clusters.
#[derive(Clone, Copy)]
struct Compared {
    /// Publishes a second of the first cluster.
    rate: f64,
    /// Its ratio to the second in the median turn, which leaves pauses out.
    median: f64,
    /// The same over all turns.
    overall: f64,
}

/// The directory of the clusters' data, which is removed with this.
struct Root(PathBuf);

impl Drop for Root {
    fn drop(&mut self) {
        let _maybe_never_made = std::fs::remove_dir_all(&self.0);
    }
}

fn main() -> Result<(), String> {
    // `--bench` is cargo's own.
    let mut arguments = std::env::args()
        .skip(1)
        .filter(|it| it != "--bench")
        .peekable();
    let other = arguments.next_if(|first| first.contains('/'));
    let other = other.map(other_program).transpose()?;
    let (rows, waits) = rows_named(&arguments.collect::<Vec<_>>())?;
    let pairs = number("HALLEY_BENCH_PAIRS", 6);
    if pairs < 2 {
        return Err(format!("HALLEY_BENCH_PAIRS is {pairs}, 2 is the least"));
    }
    let time = Duration::from_secs(number("HALLEY_BENCH_SECONDS", 4));
    let root = std::env::var_os("HALLEY_BENCH_DIR").map_or_else(std::env::temp_dir, PathBuf::from);
    let root = Root(root.join(format!("halley-compare-{}", std::process::id())));
    let this = PathBuf::from(support::measured());
    let other = other.unwrap_or_else(|| this.clone());
    println!("{} as a multiple of {}", this.display(), other.display());
    let runtime = Runtime::new().expect("a runtime");
    let mut measured = vec![Vec::new(); rows.len()];
    let mut waited = vec![Vec::new(); waits.len()];
    for pair in 0..pairs {
        // They alternate in starting first.
        let first = usize::from(pair % 2 == 1);
        let mut sides = [(&this, "this"), (&other, "other")];
        sides.rotate_left(first);
        let start = || {
            let mut devs =
                sides.map(|(program, name)| Dev::replicas_of(Some(program), &root.0.join(name), 1));
            devs.rotate_left(first);
            devs
        };
        let mut devs = start();
        for (row, results) in rows.iter().zip(&mut measured) {
            results.push(compare(&mut devs, *row, &runtime, time));
        }
        if !rows.is_empty() && !waits.is_empty() {
            // Snapshots of what was stored above would lengthen the waits.
            drop(devs);
            devs = start();
        }
        for (row, results) in waits.iter().zip(&mut waited) {
            results.push(waits::compare(&mut devs, *row, &runtime, time));
        }
    }
    println!("means of {pairs} pairs of clusters, with their standard errors");
    if !rows.is_empty() {
        print(&rows, &measured);
    }
    if !waits.is_empty() {
        waits::print(&waits, &waited);
    }
    Ok(())
}

fn print(rows: &[Row], measured: &[Vec<Compared>]) {
    println!("{:39}{:15}all turns", "", "median turn");
    for ((name, ..), results) in rows.iter().zip(measured) {
        let of = |part: fn(&Compared) -> f64| mean(results.iter().map(part));
        let (rate, _) = of(|it| it.rate);
        let ratios = [of(|it| it.median), of(|it| it.overall)];
        let ratios = ratios.map(|(ratio, error)| format!("{ratio:.3} ± {error:.3}"));
        println!("{name:<26} {rate:>8.0}/s  {}", ratios.join("  "));
    }
}

/// The rows that have one of `words` in their names; all of them without words.
fn rows_named(words: &[String]) -> Result<(Vec<Row>, Vec<waits::Row>), String> {
    let has = |name: &str, word: &String| name.to_lowercase().contains(&word.to_lowercase());
    let names = [&ROWS.map(|row| row.0)[..], &waits::ROWS.map(|row| row.0)].concat();
    let is_unknown = |word: &&String| !names.iter().any(|name| has(name, word));
    if let Some(word) = words.iter().find(is_unknown) {
        let names = names.join("; ");
        return Err(format!("`{word}` is in none of the rows: {names}"));
    }
    let is_wanted = |name| words.is_empty() || words.iter().any(|word| has(name, word));
    let rates = ROWS.into_iter().filter(|row| is_wanted(row.0));
    let waits = waits::ROWS.into_iter().filter(|row| is_wanted(row.0));
    Ok((rates.collect(), waits.collect()))
}

/// Publishes to both in turns for about `time`.
fn compare(devs: &mut [Dev; 2], row: Row, runtime: &Runtime, time: Duration) -> Compared {
    let (name, publishers, in_flight, by, at) = row;
    let shape = Shape {
        publishers,
        in_flight,
        channels: 1_000,
        by,
    };
    let mut lanes = devs.each_mut().map(|dev| {
        dev.put_first(at);
        load::lanes(dev, shape, runtime)
    });
    // Publishes, and seconds until the last of them was acknowledged.
    let mut turn = |side: usize| {
        let begin = Instant::now();
        match full(&mut lanes[side], in_flight, TURN) {
            Ok(published) => (published.messages as f64, begin.elapsed().as_secs_f64()),
            Err(error) => failed(name, side, &error),
        }
    };
    let _warming = [turn(0), turn(1)];
    let (mut sums, mut ratios, begin) = ([(0.0, 0.0); 2], Vec::new(), Instant::now());
    while ratios.is_empty() || begin.elapsed() < time {
        let (first, mut rates) = (ratios.len() % 2, [0.0; 2]);
        for side in [first, 1 - first] {
            let (count, seconds) = turn(side);
            rates[side] = count / seconds;
            sums[side] = (sums[side].0 + count, sums[side].1 + seconds);
        }
        ratios.push(rates[0] / rates[1]);
    }
    tell_of_new_leaders(devs, name, at);
    let [rate, other] = sums.map(|(count, seconds)| count / seconds);
    Compared {
        rate,
        median: median(ratios),
        overall: rate / other,
    }
}

fn failed(row: &str, side: usize, error: &io::Error) -> ! {
    let program = ["measured", "other"][side];
    panic!("{row}, the {program} program: {error}")
}

/// Says so if a cluster's first node is no longer the one that it was for being `at` that role.
fn tell_of_new_leaders(devs: &mut [Dev; 2], row: &str, at: At) {
    for dev in devs {
        let before = dev.names();
        dev.put_first(at);
        if dev.names() != before {
            println!("{row}: a leader changed, so this row compares different roles");
        }
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2].midpoint(values[(values.len() - 1) / 2])
}

/// The mean, and its standard error.
fn mean(values: impl Iterator<Item = f64>) -> (f64, f64) {
    let values: Vec<_> = values.collect();
    let count = values.len() as f64;
    let mean = values.iter().sum::<f64>() / count;
    let squares: f64 = values.iter().map(|value| (value - mean).powi(2)).sum();
    (mean, (squares / (count - 1.0) / count).sqrt())
}
