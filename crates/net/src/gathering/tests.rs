//! Connections over loopback, told of while the gathering listens and after it has rested.

use std::{
    io::{Read as _, Write as _},
    net::TcpListener,
    time::Duration,
};

use futures_util::FutureExt as _;

use super::*;

/// So many connections in `gathering`: the client's end and the server's.
fn connect(gathering: &Gathering, count: usize) -> Vec<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let both = |number| {
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (server, _) = listener.accept().unwrap();
        gathering.add(&server, number).unwrap();
        (client, server)
    };
    (0..count).map(both).collect()
}

/// The next so many that have news.
async fn next(gathering: &mut Gathering, count: usize) -> Vec<Spoke> {
    let (mut all, mut some) = (Vec::new(), Vec::new());
    while all.len() < count {
        let ready = tokio::time::timeout(Duration::from_secs(30), gathering.ready());
        ready.await.expect("it is told").unwrap();
        while gathering.take(&mut some).unwrap() {
            all.append(&mut some);
        }
        all.append(&mut some);
    }
    all.sort_by_key(|spoke| spoke.number);
    all
}

#[tokio::test]
async fn what_came_during_a_rest_is_told_once() {
    let mut gathering = Gathering::new(&Seats::new(2)).unwrap();
    let mut all = connect(&gathering, TAKEN_MAX + 20);
    for _ in 0..3 {
        gathering.rest().unwrap();
        for (client, _) in &mut all {
            client.write_all(b"x").unwrap();
        }
        let spoke = next(&mut gathering, all.len()).await;
        let numbers: Vec<_> = spoke.iter().map(|spoke| spoke.number).collect();
        assert_eq!(numbers, (0..all.len()).collect::<Vec<_>>());
        assert!(spoke.iter().all(|spoke| !spoke.ends));
        for (_, server) in &mut all {
            server.read_exact(&mut [0]).unwrap();
        }
    }
    gathering.remove(&all[0].1);
    let _removed = all.remove(0).1;
    let _open = all.remove(4).1;
    let ends = Spoke {
        number: 5,
        ends: true,
    };
    assert_eq!(next(&mut gathering, 1).await, [ends]);
}

#[tokio::test]
async fn nobody_is_woken_during_a_rest() {
    let mut gathering = Gathering::new(&Seats::new(2)).unwrap();
    let mut all = connect(&gathering, 1);
    assert!(gathering.ready().now_or_never().is_none());
    gathering.rest().unwrap();
    all[0].0.write_all(b"x").unwrap();
    all[0].1.peek(&mut [0]).unwrap();
    // The runtime looks at the network.
    tokio::task::yield_now().await;
    assert!(gathering.bell.readable().now_or_never().is_none());
    assert_eq!(next(&mut gathering, 1).await.len(), 1);
}

#[tokio::test]
async fn its_descriptors_count_as_connections() {
    let seats = Seats::new(3);
    let first = Gathering::new(&seats).unwrap();
    assert!(Gathering::new(&seats).is_err());
    assert_eq!((seats.taken(), seats.refused()), (2, 0));
    drop(first);
    assert_eq!(seats.taken(), 0);
}
