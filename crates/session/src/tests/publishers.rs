//! Sessions whose clients publish, and ask for no events.

use halley_env::{BoxFuture, Clock};
use halley_shard::limits::SESSION_MS;

use super::*;

/// One whose calendar follows the time of a test.
#[derive(Debug)]
pub(super) struct Following(pub(super) Arc<dyn Clock>);

impl Clock for Following {
    fn monotonic(&self) -> Duration {
        self.0.monotonic()
    }

    fn wall_ms(&self) -> u64 {
        1_800_000_000_000 + u64::try_from(self.monotonic().as_millis()).expect("minutes")
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.0.sleep(duration)
    }
}

/// Whether a session may publish, by both ways of asking.
async fn may(node: &Sessions, name: &Name) -> bool {
    let may = node.may_publish(name).await;
    assert_eq!(node.publisher(name).await.is_ok(), may);
    may
}

#[tokio::test(start_paused = true)]
async fn a_session_goes_on_by_publishing_until_it_is_over() {
    let system = Env::system();
    let clock = Arc::new(Following(Arc::clone(&system.clock)));
    let nodes = nodes_on(&Env { clock, ..system }, 2, Settings::default());
    let [one, other] = &nodes.each;
    let (busy, silent) = (nodes.open(false).await, nodes.open(false).await);
    let pass = |ms| tokio::time::sleep(Duration::from_millis(ms));
    assert!(one.may_publish(&busy).await);
    settle().await;
    assert_eq!(other.present(&busy).await, Ok(None), "nothing is written");
    for _ in 0..8 {
        pass(SESSION_MS / 3).await;
        assert!(one.may_publish(&busy).await);
    }
    assert!(!may(one, &silent).await);
    other.end(&busy).await.expect("it ends");
    pass(5_000).await;
    assert!(may(one, &busy).await, "what was said before may come later");
    pass(20_000).await;
    assert!(!may(one, &busy).await);
}

#[tokio::test(start_paused = true)]
async fn a_publish_does_not_wait_long_for_a_log_that_is_far_away() {
    let (nodes, _) = lagging::nodes_behind(LONG, Settings::default());
    let name = nodes.each[1].open(Habits::default()).await.expect("a name");
    let name = nodes.each[1].find(&name).await.expect("it is known");
    let began = tokio::time::Instant::now();
    assert!(nodes.each[0].may_publish(&name).await);
    assert!(began.elapsed() < Duration::from_secs(1));
}
