//! Requests that stand still, as while their socket takes nothing or their token is in question: nobody waits for them.

use futures_util::FutureExt as _;
use halley_shard::{Revision, ShardId};
use tokio::time::timeout;

use super::{lagging::nodes_behind, *};

/// How long the first node's questions take.
const AWAY: Duration = Duration::from_millis(20);

/// Whatever step a request stands still at, others of its shard are served.
#[tokio::test(start_paused = true)]
async fn a_request_that_stands_still_keeps_no_other_waiting() {
    for (acks, steps) in [true, false]
        .map(|acks| (0..12).map(move |steps| (acks, steps)))
        .into_iter()
        .flatten()
    {
        let (nodes, _gate) = nodes_behind(AWAY, Settings::default());
        let (one, other) = (nodes.open(acks).await, nodes.open(acks).await);
        nodes.subscribe(1, &one, &["/a"]).await;
        nodes.subscribe(1, &other, &["/a"]).await;
        let mut stands = Box::pin(nodes.connect(0, asked(&one, 1, 0, LONG)));
        for step in 0..steps {
            if (&mut stands).now_or_never().is_some() {
                break;
            }
            if step == 4 {
                nodes.publish("/a", 1).await;
            }
            tokio::time::sleep(AWAY).await;
        }
        let served = async {
            nodes.subscribe(0, &one, &["/b"]).await;
            nodes.publish("/a", 2).await;
            nodes.connect(0, asked(&other, 1, 0, LONG)).await
        };
        let answered = timeout(Duration::from_secs(1), served).await;
        let is_served = matches!(&answered, Ok(Ok(answered)) if !answered.given.is_empty());
        assert!(is_served, "{acks}, {steps} steps: {answered:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn nobody_waits_for_one_that_asked_for_a_cut_and_stands_still() {
    let nodes = nodes(1);
    let (numbers, heads) = (nodes.each[0].numbers(), |_: ShardId| Revision::ZERO);
    let [first, near, far] = [1, 1 << 40, 1 << 41].map(|at| [Some(Revision::new(at))]);
    assert!(numbers.write(&first, &first, 0, heads).await.is_ok());
    // The next cut is not due yet.
    let mut stands = Box::pin(numbers.write(&near, &near, 0, heads));
    assert!((&mut stands).now_or_never().is_none());
    let number = timeout(LONG, numbers.write(&far, &far, 0, heads)).await;
    assert!(matches!(number, Ok(Ok(_))), "{number:?}");
    assert!(stands.await.is_ok());
}
