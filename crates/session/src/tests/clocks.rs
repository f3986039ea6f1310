//! Nodes whose clocks differ.

use halley_env::{BoxFuture, Clock};

use super::{
    lagging::{Gate, node_behind},
    late::{regular, told},
    publishers::Following,
    *,
};

/// Ahead by so many milliseconds.
#[derive(Debug)]
struct Ahead(Arc<dyn Clock>, u64);

impl Clock for Ahead {
    fn monotonic(&self) -> Duration {
        self.0.monotonic()
    }

    fn wall_ms(&self) -> u64 {
        self.0.wall_ms() + self.1
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.0.sleep(duration)
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_clock_makes_no_session_old() {
    let right = Env::system();
    let ahead = Env {
        clock: Arc::new(Ahead(Arc::clone(&right.clock), 3_600_000)),
        ..right.clone()
    };
    for leader in [&right, &ahead] {
        let config = MemoryConfig {
            cluster: ClusterId::new(7),
            shards: ShardCount::new(2).expect("a count"),
            settings: Settings::default(),
        };
        let log: Arc<dyn ShardLog> = MemoryLog::start(config, leader.clone());
        let publisher = Publisher::new(Arc::clone(&log), leader.clone());
        let node = |env: &Env| {
            let hub = Hub::start(Arc::clone(&log), env.clone(), HubConfig::default());
            Sessions::new(hub, publisher.clone(), env.clone())
        };
        let nodes = [node(&right), node(&ahead)];
        for (one, other) in [(0, 1), (1, 0)] {
            let name = nodes[one].open(Habits::default()).await.expect("a name");
            let name = nodes[other].find(&name).await.expect("a name of both");
            let subscribed = nodes[other].subscribe(&name, vec![interest("/a")]).await;
            assert_eq!(subscribed, Ok(()), "opened by {one}");
        }
    }
}

/// The first node is so far `away` from the log, and the clock of the second is ahead.
fn apart(away: Duration, ahead_ms: u64) -> Nodes {
    let mut env = Env::system();
    env.clock = Arc::new(Following(env.clock));
    let mut nodes = nodes_on(&env, 1, Settings::default());
    nodes.each[0] = node_behind(&nodes, &Gate::away(away));
    env.clock = Arc::new(Ahead(env.clock, ahead_ms));
    let log = Arc::clone(nodes.each[1].hub().log());
    let hub = Hub::start(log, env.clone(), HubConfig::default());
    nodes.each[1] = Sessions::new(hub, nodes.publisher.clone(), env);
    nodes
}

/// By the clocks the last request came after the next one: a moment after it, while it was hardly there, or far in the future.
#[tokio::test(start_paused = true)]
async fn a_clock_that_is_a_little_or_far_ahead_fails_no_request() {
    for (away_ms, ahead_ms) in [(600, 40), (40, 70), (600, 5_000), (600, 3_600_000)] {
        let nodes = apart(Duration::from_millis(away_ms), ahead_ms);
        let name = regular(&nodes).await;
        nodes.publish("/a", 2).await;
        assert_eq!(told(&nodes, (0, &name), 3, LONG).await, ["/a=2"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_gives_way_to_its_repeat_at_a_clock_that_is_a_little_ahead() {
    let nodes = apart(Duration::from_millis(600), 40);
    let name = regular(&nodes).await;
    nodes.publish("/a", 2).await;
    let repeat = async {
        tokio::time::sleep(Duration::from_millis(1_790)).await;
        told(&nodes, (1, &name), 7, LONG).await
    };
    let others = async {
        // So that it reads once more behind its question to the leader.
        tokio::time::sleep(Duration::from_millis(900)).await;
        nodes.publish("/other", 1).await;
    };
    let (given_up, heard, ()) =
        tokio::join!(nodes.connect(0, asked(&name, 7, 0, LONG)), repeat, others);
    assert_eq!(heard, ["/a=2"]);
    assert!(given_up.is_err(), "{given_up:?}");
}
