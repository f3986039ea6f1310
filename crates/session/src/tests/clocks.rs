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

/// By the clocks the last request came after the next one: a moment after it, or at a time that is still to come.
#[tokio::test(start_paused = true)]
async fn a_clock_that_is_ahead_fails_no_request_at_a_slow_node() {
    for ahead_ms in [20, 5_000, 3_600_000] {
        let mut env = Env::system();
        env.clock = Arc::new(Following(env.clock));
        let mut nodes = nodes_on(&env, 1, Settings::default());
        nodes.each[0] = node_behind(&nodes, &Gate::away(Duration::from_millis(600)));
        env.clock = Arc::new(Ahead(env.clock, ahead_ms));
        let hub = Hub::start(
            Arc::clone(nodes.each[1].hub().log()),
            env.clone(),
            HubConfig::default(),
        );
        nodes.each[1] = Sessions::new(hub, nodes.publisher.clone(), env);
        let name = regular(&nodes).await;
        nodes.publish("/a", 2).await;
        assert_eq!(told(&nodes, (0, &name), 3, LONG).await, ["/a=2"]);
    }
}
