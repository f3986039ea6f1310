//! Clients that confirm, where shards move on further between two cuts than a cut reaches.

use tokio::time::{Instant, sleep};

use super::*;

const CLIENTS: u64 = 40;
const EVENTS: u64 = 3_000;
const EVERY: Duration = Duration::from_millis(1);

/// The longest that an event took to a client. Events go to so many `channels` in turn, of which each client reads one, by a name
/// that ends with `last`.
async fn longest_delay(nodes: &Nodes, channels: u64, last: &str) -> Duration {
    let mut names = Vec::new();
    for client in 0..CLIENTS {
        let (name, channel) = (nodes.open(true).await, client % channels);
        nodes
            .subscribe(0, &name, &[&format!("/{channel}/{last}")])
            .await;
        names.push((name, channel));
    }
    let began = Instant::now();
    let publishing = async {
        for data in 0..EVENTS {
            nodes
                .publish(&format!("/{}/a", data % channels), data)
                .await;
            sleep(EVERY).await;
        }
    };
    let client = async |(name, channel): (Name, u64)| {
        let (mut next, mut shown, mut longest) = (channel, 0, Duration::ZERO);
        while next < EVENTS {
            let answered = nodes.connect(0, asked(&name, 1, shown, LONG)).await;
            let answered = answered.expect("an answer");
            assert!(began.elapsed() < LONG, "event {next} did not come");
            shown = answered.number.expect("a number");
            for word in words(&answered) {
                assert_eq!(word, format!("/{channel}/a={next}"));
                let published = began + EVERY * u32::try_from(next).expect("few");
                (next, longest) = (next + channels, longest.max(published.elapsed()));
            }
            // Its way to the node and back.
            sleep(Duration::from_millis(1 + channel)).await;
        }
        longest
    };
    let ((), each) = tokio::join!(publishing, join_all(names.into_iter().map(&client)));
    each.into_iter().max().expect("there are clients")
}

#[tokio::test(start_paused = true)]
async fn clients_share_their_cuts() {
    for last in ["a", "*"] {
        let longest = longest_delay(&nodes(16), CLIENTS, last).await;
        assert!(longest < Duration::from_millis(200), "{last}: {longest:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn cohorts_share_their_cuts() {
    let nodes = nodes(16).in_cohorts();
    let longest = longest_delay(&nodes, 10, "a").await;
    assert!(longest < Duration::from_millis(300), "{longest:?}");
    assert!(nodes.counted().stayed > 0);
}
