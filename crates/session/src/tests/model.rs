//! Clients that do what clients do, in an order drawn from a seed: subscribe, wait at one node or the other, lose answers.
//! Each must have got, of every channel, all that was published while it was subscribed, once and in order.

use std::{collections::BTreeMap, sync::Mutex};

use super::*;

const CHANNELS: [&str; 6] = ["/a", "/b", "/c/a", "/c/b", "/d", "/e"];
const PATTERNS: [&str; 3] = ["/c/*", "/*", "/**"];

/// Numbers from a seed (splitmix64).
#[derive(Debug)]
pub(super) struct Seeded(pub(super) u64);

impl Seeded {
    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((mixed ^ mixed >> 31) % bound as u64).expect("below a usize")
    }
}

/// What was published in each channel, in order.
type Published = Mutex<BTreeMap<&'static str, Vec<u64>>>;

/// How many events each channel had when it was subscribed to.
type Since = BTreeMap<&'static str, usize>;

async fn client(nodes: &Nodes, published: &Published, name: Name, seed: u64) {
    let mut seeded = Seeded(seed);
    // In cohorts all of a run ask for the same in the end, and mostly at the first node.
    let is_regular = nodes.cohorts.is_some();
    let mut wishes = Seeded(seed % 1_000);
    let (subscribes_until, seldom) = if is_regular { (12, 8) } else { (40, 3) };
    let acks = name.habits.acks;
    let mut since = Since::new();
    // How many it had when it was asked for.
    let mut earliest = Since::new();
    let mut got: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    let (mut shown, mut request, mut failed, mut has_waited) = (0, 0, true, false);
    let mut is_quiet = false;
    for step in 0.. {
        if step >= 60 && is_quiet {
            break;
        }
        let subscribes = if is_regular {
            step % 4 == 0
        } else {
            seeded.below(4) == 0
        };
        if step < subscribes_until && subscribes {
            let all = [&CHANNELS[..], &PATTERNS[..]].concat();
            let one = all[wishes.below(all.len())];
            let matches = |channel: &str| {
                interest(one).matches(&ChannelName::parse(channel).expect("a name"))
            };
            for channel in CHANNELS.into_iter().filter(|channel| matches(channel)) {
                let published = published.lock().expect("a lock");
                let count = published.get(channel).map_or(0, Vec::len);
                earliest.entry(channel).or_insert(count);
            }
            nodes.subscribe(seeded.below(2), &name, &[one]).await;
            // Whoever asks a moment later hears everything from there on.
            let now = published.lock().expect("a lock");
            for channel in CHANNELS {
                if matches(channel) && !since.contains_key(channel) {
                    since.insert(channel, now.get(channel).map_or(0, Vec::len));
                }
            }
            continue;
        }
        request += u64::from(!(failed && name.is_numbered()));
        // After a failure clients do not want to wait.
        let wait = match failed {
            true => Duration::ZERO,
            false if step < 50 => Duration::from_millis(300),
            false => Duration::from_secs(5),
        };
        let asked = asked(&name, request, shown, wait);
        let node = usize::from(seeded.below(if is_regular { seldom } else { 2 }) == 0);
        let answered = nodes.connect(node, asked).await;
        let answered = answered.expect("an answer");
        // Whoever confirms nothing, and has not waited since it subscribed first, cannot say that an answer did not arrive.
        has_waited |= !wait.is_zero() && !since.is_empty();
        failed =
            step < 50 && (acks || has_waited || name.is_numbered()) && seeded.below(seldom) == 0;
        if failed {
            // Some notice that at once, others after a while.
            tokio::time::sleep(Duration::from_millis(seeded.below(3) as u64 * 300)).await;
            continue;
        }
        shown = answered.number.unwrap_or_default();
        is_quiet = answered.given.is_empty() && !wait.is_zero();
        for word in words(&answered) {
            let (channel, data) = word.split_once('=').expect("no gap");
            let data = data.parse().expect("a number");
            got.entry(channel.to_owned()).or_default().push(data);
        }
    }
    let published = published.lock().expect("a lock");
    for (channel, before) in since {
        let expected = &published.get(channel).map_or(&[][..], |all| all)[before..];
        let got = got.get(channel).map_or(&[][..], Vec::as_slice);
        // What was published while it was subscribed to may come as well, and nothing from before.
        let more = got.len().saturating_sub(expected.len());
        assert!(
            more <= before - earliest[channel],
            "seed {seed}, acks {acks}, {channel}: {got:?} is more than {expected:?}"
        );
        let rises = got.windows(2).all(|pair| pair[0] < pair[1]);
        assert!(
            rises && &got[more..] == expected,
            "seed {seed}, acks {acks}, {channel}: {got:?} instead of {expected:?}"
        );
    }
}

/// Publishes while so many clients ask, every other of which confirms, and half as many of Faye's.
async fn run(nodes: &Nodes, seed: u64, clients: u64) {
    let published = Published::default();
    let publishing = async {
        let mut seeded = Seeded(seed);
        for data in 0..200 {
            let channel = CHANNELS[seeded.below(CHANNELS.len())];
            nodes.publish(channel, data).await;
            published
                .lock()
                .expect("a lock")
                .entry(channel)
                .or_default()
                .push(data);
            tokio::time::sleep(Duration::from_millis(seeded.below(40) as u64)).await;
        }
    };
    let client = async |one: u64| {
        let name = match one < clients {
            true => nodes.open(one.is_multiple_of(2)).await,
            false => nodes.open_numbered().await,
        };
        client(nodes, &published, name, seed + 1_000 * one).await;
    };
    tokio::join!(
        publishing,
        join_all((0..clients + clients / 2).map(&client))
    );
}

#[tokio::test(start_paused = true)]
async fn clients_that_wander_get_everything_once_and_in_order() {
    for seed in 0..60 {
        run(&nodes([1, 2, 4, 16][seed as usize % 4]), seed, 2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn so_do_those_that_are_served_in_cohorts() {
    let (mut stayed, mut among_others) = (0, 0);
    for seed in 0..60 {
        let nodes = nodes([1, 2, 4, 16][seed as usize % 4]).in_cohorts();
        run(&nodes, seed, 8).await;
        stayed += nodes.counted().stayed;
        among_others += nodes.counted().among_others;
    }
    assert!(
        stayed > 5_000 && among_others > 3_000,
        "{stayed}, {among_others}"
    );
}
