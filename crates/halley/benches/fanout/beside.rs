//! What happens beside a fan-out: publishes that want their acknowledgement, small channels, and many of them.

use std::io;

use halley_load::{Histogram, take_turns};

use crate::{
    crowd::{Crowd, Shape},
    options::Options,
    sides::Side,
    sitting::{Sitting, Turn, figures},
    table::{self, thousands},
};

/// Who reads what, and how many publishes a second it gets. There are lanes for publishes whose acknowledgement takes a
/// second: with fewer, those that are due would wait for others.
type Plan = [(Shape, f64)];

fn shape(name: &'static str, channels: u32, readers: u32, lanes: u32) -> Shape {
    Shape {
        name,
        channels,
        readers,
        lanes,
    }
}

/// Acknowledgements while 5 events a second go to many readers: of those, and of publishes to another channel.
pub(crate) fn acks(options: &Options) -> io::Result<()> {
    let plan = [
        (shape("fanout", 1, options.readers, 16), 5.0),
        (shape("other", 1, 1, 64), 50.0),
    ];
    let turns = paced(options, &plan)?;
    let readers = thousands(options.readers);
    for (crowd, what) in [(1, "another channel"), (0, "this channel")] {
        let times = move |turn: &Turn| turn.crowds[crowd].0.acknowledgements.clone();
        percentiles(
            &format!("acknowledgement while {readers} readers get 5 events/s, {what}"),
            &turns,
            times,
        );
    }
    Ok(())
}

/// A small channel while a large one is being served, at two rates: the higher one overloads some servers.
pub(crate) fn small(options: &Options) -> io::Result<()> {
    for rate in [2.0, 5.0] {
        let plan = [
            (shape("large", 1, 15_000, 16), rate),
            (shape("small", 1, 10, 64), 20.0),
        ];
        let turns = paced(options, &plan)?;
        let to_few = format!("delivery to 10 readers while 15,000 others get {rate} events/s");
        for (crowd, what) in [(1, to_few.as_str()), (0, "… to those others")] {
            percentiles(what, &turns, move |turn| {
                turn.crowds[crowd].1.delays.clone()
            });
        }
    }
    Ok(())
}

/// The same deliveries a second by one large channel and by many small ones; and half as many, which leaves the core some room.
pub(crate) fn many(options: &Options) -> io::Result<()> {
    for (channels, readers, rate) in [(1, 15_000, 2), (1_500, 10, 2), (1_500, 10, 1)] {
        let plan = [(
            shape("many", channels, readers, 16),
            f64::from(rate * channels),
        )];
        let turns = paced(options, &plan)?;
        let what = format!(
            "{} × {} readers, {} deliveries/s",
            thousands(channels),
            thousands(readers),
            thousands(rate * channels * readers)
        );
        table::row(
            &format!("CPU a delivery, {what}"),
            " µs",
            &figures(&turns, Turn::cost),
        );
        percentiles("… delivery", &turns, |turn| {
            turn.crowds[0].1.delays.clone()
        });
    }
    Ok(())
}

/// Follows `plan` at every server in turn; a first turn of each does not count.
fn paced(options: &Options, plan: &Plan) -> io::Result<Vec<Vec<Turn>>> {
    let sides = Side::all()?;
    let mut sittings = Vec::new();
    for side in &sides {
        let gather = |(shape, _): &(Shape, f64)| Crowd::gather(side, *shape);
        sittings.push(Sitting {
            servers: vec![side.process],
            crowds: plan.iter().map(gather).collect::<io::Result<_>>()?,
        });
    }
    for sitting in &mut sittings {
        sitting.turn(|number, crowd| crowd.open(plan[number].1, options.time))?;
    }
    // Long enough for some hundred publishes, of which a hundredth is one at least.
    let time = options.time * 4;
    take_turns(options.few(), sides.len(), |side| {
        sittings[side].turn(|number, crowd| crowd.open(plan[number].1, time))
    })
}

fn percentiles(what: &str, turns: &[Vec<Turn>], times: impl Fn(&Turn) -> Histogram) {
    for (share, name) in [(0.5, "p50"), (0.99, "p99")] {
        let at = |turn: &Turn| times(turn).percentile(share).as_secs_f64() * 1e3;
        table::row(&format!("{what}, {name}"), " ms", &figures(turns, at));
    }
}
