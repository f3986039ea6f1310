//! A client that has nothing to do with the work that is measured: it publishes to a channel of its own, and reads that.

use std::time::{Duration, Instant};

use halley_client::{Client, ClientConfig, Delivery, Publish, Since};
use halley_env::Env;
use tokio::sync::oneshot;

use crate::support::{Dev, within};

const CHANNEL: &str = "/bystander";
const PAUSE: Duration = Duration::from_millis(10);

/// With a connection of its own to the first node.
pub(crate) fn client(dev: &Dev) -> Client {
    let first = [dev.nodes[0].grpc.to_string()];
    Client::with_config(first, ClientConfig::default(), Env::system()).expect("an address")
}

pub(crate) fn print_head(table: &str) {
    println!("{table:<52}    takes   another's event arrives in: median, longest   elections");
}

/// Prints how long `work` takes, and how long the bystander's events take meanwhile.
pub(crate) async fn row(dev: &Dev, name: &str, work: impl Future<Output = ()>) {
    let client = client(dev);
    let mut subscription = client.subscribe([CHANNEL], Since::Latest);
    within("a subscription", subscription.opened())
        .await
        .expect("it is open");
    let (before, (stop, mut stopped)) = (terms(&client).await, oneshot::channel());
    let publisher = client.clone();
    let timing = tokio::spawn(async move {
        let mut times = Vec::new();
        while times.is_empty() || stopped.try_recv().is_err() {
            let began = Instant::now();
            let published = publisher.publish(Publish::json(CHANNEL, "1")).await;
            let offset = published.expect("it is stored").offset;
            let next = within("its event", subscription.next()).await;
            assert!(
                matches!(&next, Ok(Delivery::Event(it)) if it.offset == offset),
                "{next:?}"
            );
            times.push(began.elapsed());
            tokio::time::sleep(PAUSE).await;
        }
        times
    });
    let began = Instant::now();
    work.await;
    let took = began.elapsed().as_secs_f64();
    let _has_failed = stop.send(());
    let mut times = timing.await.expect("the bystander gets each event once");
    times.sort_unstable();
    let [median, longest] = [times.len() / 2, times.len() - 1].map(|at| times[at].as_millis());
    let elections = terms(&client).await - before;
    println!("  {name:<50} {took:>6.1} s {median:>33} ms {longest:>5} ms {elections:>11}");
}

/// The sum of all groups' terms.
async fn terms(client: &Client) -> u64 {
    let status = client.cluster_status().await.expect("a status");
    status.groups.iter().map(|group| group.term).sum()
}
