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
    let (mut rows, term) = (Vec::new(), dev.term());
    for at in At::BOTH {
        dev.put_first(at);
        let (rate, each) = by_streams(&dev, (1, 1));
        rows.push((Row::Single(at), Measured::Rate(rate, each)));
    }
    let [few, many] = SHAPES;
    let (rate, each) = by_streams(&dev, few);
    rows.push((Row::Stream(few.0, few.1), Measured::Rate(rate, each)));
    // These are compared with the row above, so they too come before the many events and their snapshots.
    for at in At::BOTH {
        dev.put_first(at);
        let counted = load::measured(&dev, by_http, &runtime, time, cpu);
        let each = counted.spent.div_f64(counted.count.max(1) as f64);
        let row = Row::Http(CONNECTIONS, at);
        rows.push((row, Measured::Rate(counted.rate, each)));
    }
    let (fullest, each) = by_streams(&dev, many);
    rows.push((Row::Stream(many.0, many.1), Measured::Rate(fullest, each)));
    let shape = Row::shape(many);
    let waited = runtime.block_on(streams::paced(&dev.grpc(), shape, fullest / 2.0, time));
    let at = |share| waited.percentile(share);
    rows.push((Row::Paced, Measured::Wait(at(0.5), at(0.99))));
    if dev.term() != term {
        println!("there was an election during the next rows: one of them may be wrong");
    }
    rows
}
