//! Halley's turn.

use std::{path::Path, time::Duration};

use crate::{
    count::{self, Count},
    load::{self, By, Shape},
    sides::{Measured, Row, SHAPES, processor_time},
    streams,
    support::{At, Dev},
};

/// Publishers by HTTP, all to one node.
const CONNECTIONS: usize = 16;

pub(crate) fn turn(program: Option<&Path>, root: &Path, time: Duration) -> Vec<(Row, Measured)> {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let mut dev = Dev::replicas_of(program, &root.join("halley"), 1);
    let pids: Vec<i32> = dev.names().iter().map(|name| dev.pid(name)).collect();
    let cpu = || processor_time(&pids);
    let by_streams = |dev: &Dev, shape| {
        let publish = |count: &Count| streams::publish(&dev.grpc(), Row::shape(shape), count);
        runtime.block_on(count::rate(publish, time, cpu))
    };
    let by_http = Shape {
        by: By::Http,
        ..Row::shape((CONNECTIONS, 1))
    };
    let (mut rows, mut fullest) = (Vec::new(), 0.0);
    for at in At::BOTH {
        dev.put_first(at);
        let (rate, each) = by_streams(&dev, (1, 1));
        rows.push((Row::Single(at), Measured::Rate(rate, each)));
    }
    for (publishers, in_flight) in SHAPES {
        let (rate, each) = by_streams(&dev, (publishers, in_flight));
        fullest = rate;
        let row = Row::Stream(publishers, in_flight);
        rows.push((row, Measured::Rate(rate, each)));
    }
    let http_row = |dev: &mut Dev, at| {
        dev.put_first(at);
        let counted = load::measured(dev, by_http, &runtime, time, cpu);
        let each = counted.spent.div_f64(counted.count.max(1) as f64);
        (
            Row::Http(CONNECTIONS, at),
            Measured::Rate(counted.rate, each),
        )
    };
    rows.push(http_row(&mut dev, At::Follower));
    let shape = Row::shape((16, 64));
    let waited = runtime.block_on(streams::paced(&dev.grpc(), shape, fullest / 2.0, time));
    let at = |share| waited.percentile(share);
    rows.push((Row::Paced, Measured::Wait(at(0.5), at(0.99))));
    rows.push(http_row(&mut dev, At::Leader));
    rows
}
