//! Clients that confirm, where shards move on further between two cuts than a cut reaches.

use halley_shard::{Retention, limits::EVENT_OVERHEAD_BYTES};
use tokio::time::{Instant, sleep};

use super::{
    lagging::{Gate, node_behind},
    *,
};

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

/// Sixteen shards; a command of the first node, such as a cut, `takes` so long.
fn slow_nodes(takes: Duration, settings: Settings) -> Nodes {
    let (mut nodes, gate) = (nodes_with(16, settings), Arc::<Gate>::default());
    gate.delay_commands(takes, Ok(()));
    nodes.each[0] = node_behind(&nodes, &gate);
    nodes
}

#[tokio::test(start_paused = true)]
async fn many_cohorts_share_their_cuts_also_where_their_channels_outrun_one() {
    for takes in [2, 20].map(Duration::from_millis) {
        let nodes = slow_nodes(takes, Settings::default()).in_cohorts();
        let longest = longest_delay(&nodes, 20, "*").await;
        assert!(
            longest < Duration::from_millis(230),
            "{takes:?}: {longest:?}"
        );
        assert!(nodes.counted().stayed > 0);
    }
}

/// What `asking` gives, for a client of `/a` that has just subscribed while another one's cut is being made, which takes a second
/// and does not reach so far. What happens `meanwhile` lies before the next cut.
async fn behind_a_cut<T>(
    settings: Settings,
    asking: impl AsyncFnOnce(&Nodes, &Name) -> T,
    meanwhile: impl AsyncFnOnce(&Nodes, &Name),
) -> T {
    let nodes = slow_nodes(Duration::from_secs(1), settings);
    let (other, name) = (nodes.open(true).await, nodes.open(true).await);
    nodes.subscribe(1, &other, &["/other"]).await;
    for data in 0..10 {
        nodes.publish("/other", data).await;
    }
    let asking = async {
        settle().await;
        for data in 100..110 {
            nodes.publish("/a", data).await;
        }
        nodes.subscribe(1, &name, &["/a"]).await;
        asking(&nodes, &name).await
    };
    let happening = async {
        sleep(Duration::from_millis(500)).await;
        meanwhile(&nodes, &name).await;
    };
    let with_own_cut = nodes.connect(0, asked(&other, 1, 0, LONG));
    tokio::join!(with_own_cut, asking, happening).1
}

/// What such a client is told, answer by answer, whose first answer has `/a=0` and waits for a shared cut. An answer has room for
/// so many `items`.
async fn told_around_a_cut(
    settings: Settings,
    items: usize,
    meanwhile: impl AsyncFnOnce(&Nodes, &Name),
) -> Vec<Vec<String>> {
    let asking = async |nodes: &Nodes, name: &Name| {
        nodes.publish("/a", 0).await;
        settle().await;
        let (mut shown, mut told) = (0, Vec::new());
        loop {
            let mut asked = asked(name, 1, shown, Duration::from_secs(1));
            asked.budget.items = items;
            // The other node has nothing but the number to go by.
            let answered = nodes.connect(usize::from(shown != 0), asked).await;
            let answered = answered.expect("an answer");
            shown = answered.number.expect("a number");
            match words(&answered) {
                none if none.is_empty() => return told,
                some => told.push(some),
            }
        }
    };
    behind_a_cut(settings, asking, meanwhile).await
}

/// How long the first answer takes of such a client that lacks five events, and has a `budget` for two.
async fn first_answer_takes(budget: Budget) -> Duration {
    let asking = async |nodes: &Nodes, name: &Name| {
        five_events(nodes, name).await;
        settle().await;
        let (began, mut asked) = (Instant::now(), asked(name, 1, 0, LONG));
        asked.budget = budget;
        let answered = nodes.connect(0, asked).await.expect("an answer");
        assert_eq!(words(&answered), ["/a=1", "/a=2"]);
        began.elapsed()
    };
    behind_a_cut(Settings::default(), asking, async |_, _| {}).await
}

async fn five_events(nodes: &Nodes, _: &Name) {
    for data in 1..=5 {
        nodes.publish("/a", data).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_answer_is_extended_up_to_its_cut() {
    let told = told_around_a_cut(Settings::default(), ALL.items, five_events).await;
    assert_eq!(told, [["/a=0", "/a=1", "/a=2", "/a=3", "/a=4", "/a=5"]]);
}

#[tokio::test(start_paused = true)]
async fn what_does_not_fit_before_the_cut_comes_with_later_answers() {
    let told = told_around_a_cut(Settings::default(), 3, five_events).await;
    let expected: [&[&str]; 3] = [&["/a=0"], &["/a=1", "/a=2", "/a=3"], &["/a=4", "/a=5"]];
    assert_eq!(told, expected);
}

#[tokio::test(start_paused = true)]
async fn a_nearly_full_answer_waits_no_longer_than_a_full_one() {
    let event_bytes = "application/json1".len() + EVENT_OVERHEAD_BYTES;
    let bytes = 2 * event_bytes + 1;
    let full = first_answer_takes(Budget { items: 2, ..ALL }).await;
    assert_eq!(first_answer_takes(Budget { bytes, ..ALL }).await, full);
}

#[tokio::test(start_paused = true)]
async fn what_is_subscribed_to_before_the_cut_is_not_passed_over() {
    let subscribing = async |nodes: &Nodes, name: &Name| {
        nodes.subscribe(1, name, &["/b"]).await;
        for data in 1..=5 {
            nodes.publish("/b", data).await;
        }
        five_events(nodes, name).await;
    };
    let told = told_around_a_cut(Settings::default(), ALL.items, subscribing).await;
    let of = |channel| (told.iter().flatten()).filter(move |word| word.starts_with(channel));
    assert!(
        of("/a").eq(["/a=0", "/a=1", "/a=2", "/a=3", "/a=4", "/a=5"]),
        "{told:?}"
    );
    assert!(
        of("/b").eq(["/b=1", "/b=2", "/b=3", "/b=4", "/b=5"]),
        "{told:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn what_is_gone_before_the_cut_is_told() {
    let retention = Retention {
        events_max: 2,
        ..Retention::default()
    };
    let settings = Settings {
        retention,
        ..Settings::default()
    };
    let deleting = async |nodes: &Nodes, name: &Name| {
        five_events(nodes, name).await;
        let deleted = nodes
            .publisher
            .delete(ChannelName::parse("/a").expect("a name"), LONG);
        assert!(deleted.await.expect("an answer").existed);
    };
    let told = told_around_a_cut(settings, ALL.items, deleting).await;
    assert_eq!(told.concat(), ["/a=0", "/a!"]);
}
