//! When an edge turns to another upstream, and when it does not.

use tokio::time::{sleep, timeout};

use super::*;

/// A replica of a cluster that has revoked these tokens.
fn revoking(cluster: u64, tokens: &[&str]) -> Arc<Deciding> {
    let mut list = Revocations::default();
    for token in tokens {
        let revocation = Revocation {
            revoked: Revoked::Token((*token).into()),
            at: 1,
            kept_until: 9,
        };
        list.add(&revocation).unwrap();
    }
    Arc::new(Deciding {
        log: memory(cluster),
        revocations: Mutex::new(list),
        is_cut_off: AtomicBool::new(false),
    })
}

fn delayed(delay: u64) -> conformance::Weather {
    conformance::Weather {
        delay_min: ms(delay),
        delay_max: ms(delay),
        ..Default::default()
    }
}

/// A hub that waits to be current reads no stream, so no stream fails.
#[tokio::test(start_paused = true)]
async fn an_edge_that_only_waits_for_decisions_leaves_an_upstream_that_is_gone() {
    for is_silent in [false, true] {
        let (log, links) = linked(&[1, 1]);
        log.keep_current();
        log.current().await;
        match is_silent {
            true => links[0].set_weather(delayed(60_000)),
            false => links[0].replace(None),
        }
        sleep(ms(9_000)).await;
        assert_eq!(
            (log.link.up(), log.is_current()),
            (Some(1), true),
            "{is_silent}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn revocations_are_asked_of_others_while_the_upstream_is_cut_off() {
    let ((log, links), upstream) = (linked(&[1, 1]), revoking(1, &[]));
    links[0].replace(Some(upstream.clone()));
    log.keep_current();
    log.current().await;
    links[1].replace(Some(revoking(1, &["t1"])));
    upstream.is_cut_off.store(true, Ordering::Relaxed);
    let list = timeout(ms(2_000), log.revocations(0)).await;
    assert!(list.expect("in time").cover(Some("t1"), None, 9));
    sleep(limits::CURRENT_FOR).await;
    assert!(!log.is_current(), "only its upstream makes it so");

    links[0].replace(Some(revoking(1, &["t1", "t2"])));
    log.current().await;
    assert!(log.revocations(0).await.cover(Some("t2"), None, 9));
}

#[tokio::test(start_paused = true)]
async fn as_many_revocations_of_another_cluster_are_others() {
    let (log, links) = linked(&[1]);
    links[0].replace(Some(revoking(1, &["old"])));
    log.keep_current();
    let known = log.revocations(0).await.number();
    links[0].replace(Some(revoking(2, &["new"])));
    let (list, _) = tokio::join!(
        timeout(ms(10_000), log.revocations(known)),
        log.barrier(SHARD, ms(5_000))
    );
    assert!(list.expect("in time").cover(Some("new"), None, 9));
}

#[tokio::test(start_paused = true)]
async fn an_edge_is_current_only_with_the_revocations_of_its_new_cluster() {
    let (log, links) = linked(&[1]);
    links[0].replace(Some(revoking(1, &["old"])));
    log.keep_current();
    log.current().await;
    let before = log.cluster();
    links[0].replace(Some(revoking(2, &["new"])));
    let changing = async {
        while log.cluster() == before {
            let _finds_out = log.barrier(SHARD, ms(100)).await;
            sleep(ms(1)).await;
        }
        log.current().await;
    };
    timeout(ms(20_000), changing).await.expect("in time");
    assert!(log.revocations(0).await.cover(Some("new"), None, 9));
}

#[tokio::test(start_paused = true)]
async fn short_deadlines_make_an_edge_leave_only_an_upstream_that_is_silent() {
    for (delay, publishes, kept) in [
        (400, false, 0),
        (400, true, 0),
        (60_000, false, 1),
        (60_000, true, 1),
    ] {
        let (log, links) = linked(&[1, 1]);
        log.formed().await;
        sleep(ms(100)).await;
        links[0].set_weather(delayed(delay));
        let has_failed = match publishes {
            true => log.submit(SHARD, tick(), ms(10)).await.is_err(),
            false => log.barrier(SHARD, ms(10)).await.is_err(),
        };
        sleep(ms(3_000)).await;
        assert_eq!(
            (has_failed, log.link.up()),
            (true, Some(kept)),
            "{delay} ms, {publishes}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn streams_that_were_opened_together_and_fail_cost_one_search_for_an_upstream() {
    // As many as a cluster may have shards.
    const STREAMS: u32 = 16;
    for apart in [0, 100].map(ms) {
        let upstream = Lagging::new();
        let log = RemoteLog::new(vec![Arc::new(Arc::clone(&upstream))], Env::system());
        log.formed().await;
        let refusals = (0..STREAMS).map(|stream| ms(10) + apart * stream);
        *upstream.refusals.lock().unwrap() = refusals.collect();
        let began = tokio::time::Instant::now();
        let followers = (0..STREAMS).map(|_| async {
            log.follow(SHARD).next().await.expect_err("it is refused");
            log.follow(SHARD).next().await.expect("where the head is");
        });
        join_all(followers).await;
        let (took, hellos) = (began.elapsed(), upstream.hellos.load(Ordering::Relaxed));
        assert!(took < apart * STREAMS + ms(200), "{apart:?}: {took:?}");
        assert_eq!(hellos, 2, "{apart:?}: the first, and one more");
    }
}

#[tokio::test(start_paused = true)]
async fn an_opening_is_refused_also_while_no_upstream_is_kept_to() {
    let upstream = Lagging::new();
    let log = RemoteLog::new(vec![Arc::new(Arc::clone(&upstream))], Env::system());
    log.formed().await;
    *upstream.refusals.lock().unwrap() = vec![ms(10), ms(500)];
    upstream.link.replace(None);
    let follower = async || log.follow(SHARD).next().await.expect_err("it is refused");
    let both = async { tokio::join!(follower(), follower()) };
    timeout(ms(1_000), both).await.expect("neither is put off");
    assert!(!log.is_connected());
}

#[tokio::test(start_paused = true)]
async fn an_upstream_that_is_gone_again_is_left_when_an_old_opening_fails() {
    let upstream = Lagging::new();
    let log = RemoteLog::new(vec![Arc::new(Arc::clone(&upstream))], Env::system());
    log.formed().await;
    *upstream.refusals.lock().unwrap() = vec![ms(10), ms(500)];
    let follower = async || log.follow(SHARD).next().await.expect_err("it is refused");
    let going = async {
        sleep(ms(400)).await;
        assert!(log.is_connected());
        upstream.link.replace(None);
    };
    tokio::join!(follower(), follower(), going);
    sleep(ms(10)).await;
    assert!(!log.is_connected());
}

#[tokio::test(start_paused = true)]
async fn calls_that_began_in_one_silence_cost_one_search_for_an_upstream() {
    for publishes in [false, true] {
        let (log, links) = linked(&[1]);
        log.formed().await;
        sleep(ms(100)).await;
        links[0].set_weather(delayed(60_000));
        let calls = (0..8).map(async |call| {
            sleep(ms(200) * call).await;
            match publishes {
                true => log.submit(SHARD, tick(), ms(9_000)).await.is_ok(),
                false => log.barrier(SHARD, ms(9_000)).await.is_ok(),
            }
        });
        let clearing = async {
            sleep(ms(1_500)).await;
            links[0].set_weather(delayed(0));
        };
        let (answered, ()) = tokio::join!(join_all(calls), clearing);
        assert_eq!(answered, [true; 8], "{publishes}");
        assert_eq!(log.link.finds(), 2, "{publishes}: the first, and one more");
    }
}

/// A hub reads no stream while it waits to be current.
#[tokio::test(start_paused = true)]
async fn a_stream_whose_end_is_read_late_ends_the_next_connection_only_if_that_has_failed_too() {
    for is_gone_again in [false, true] {
        let (log, links) = linked(&[1]);
        let (mut read, mut unread) = (log.follow(SHARD), log.follow(SHARD));
        read.next().await.expect("where the head is");
        unread.next().await.expect("where the head is");
        links[0].reset();
        read.next().await.expect_err("it is cut");
        sleep(ms(100)).await;
        if is_gone_again {
            links[0].replace(None);
        }
        unread.next().await.expect_err("it was cut");
        sleep(ms(100)).await;
        assert_eq!((log.is_connected(), log.link.finds()), (!is_gone_again, 2));
    }
}

/// Asking a machine that is gone would cost its subscribers another [`limits::HELLO_MAX`].
#[tokio::test(start_paused = true)]
async fn a_stream_that_has_outlived_a_search_has_its_upstream_left_at_once_when_it_fails() {
    let (log, links) = linked(&[1]);
    let mut following = log.follow(SHARD);
    following.next().await.expect("where the head is");
    let failing = async {
        log.link.doubt(0, &"silence");
        sleep(ms(100)).await;
        assert_eq!(log.link.finds(), 2);
        links[0].reset();
    };
    let (ended, ()) = tokio::join!(following.next(), failing);
    assert!(ended.is_err() && !log.is_connected());
}

/// Notes what is logged on this thread: its level and its message.
#[derive(Clone, Debug, Default)]
struct Lines(Arc<Mutex<Vec<String>>>);

impl tracing::Subscriber for Lines {
    fn enabled(&self, _: &tracing::Metadata<'_>) -> bool {
        true
    }

    fn new_span(&self, _: &tracing::span::Attributes<'_>) -> tracing::span::Id {
        tracing::span::Id::from_u64(1)
    }

    fn record(&self, _: &tracing::span::Id, _: &tracing::span::Record<'_>) {}

    fn record_follows_from(&self, _: &tracing::span::Id, _: &tracing::span::Id) {}

    fn event(&self, event: &tracing::Event<'_>) {
        let mut line = event.metadata().level().to_string();
        event.record(&mut |field: &tracing::field::Field, value: &dyn Debug| {
            if field.name() == "message" {
                line.push_str(&format!(" {value:?}"));
            }
        });
        self.0.lock().unwrap().push(line);
    }

    fn enter(&self, _: &tracing::span::Id) {}

    fn exit(&self, _: &tracing::span::Id) {}
}

#[tokio::test(start_paused = true)]
async fn one_that_leaves_in_order_is_no_warning_where_there_is_another() {
    let lines = Lines::default();
    // With only one subscriber, tracing turns a line off for all threads if another test's thread logs it first.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::default());
    let _noting = tracing::subscriber::set_default(lines.clone());
    let all = [Lagging::new(), Lagging::new()];
    let upstreams = all.iter().map(|one| Arc::new(Arc::clone(one)) as _);
    let log = RemoteLog::new(upstreams.collect(), Env::system());
    log.formed().await;
    // Goes away, and says what was logged about it.
    let leave = async |index: usize, in_order: bool| {
        let mut following = log.follow(SHARD);
        following.next().await.expect("where the head is");
        lines.0.lock().unwrap().clear();
        all[index].is_leaving.store(in_order, Ordering::Relaxed);
        all[index].link.replace(None);
        while let Ok(_batch) = following.next().await {}
        sleep(ms(1_000)).await;
        let lines = lines.0.lock().unwrap();
        let told = lines.iter().filter(|line| line.contains("an upstream "));
        told.cloned().collect::<Vec<_>>()
    };
    let closes = "INFO an upstream was shut down";
    let failed = "WARN an upstream failed";
    assert_eq!(leave(0, true).await, [closes]);
    all[0].link.replace(Some(memory(1)));
    assert_eq!(leave(1, false).await, [failed]);
    // Nobody is left.
    assert_eq!(leave(0, true).await, [failed]);
}
