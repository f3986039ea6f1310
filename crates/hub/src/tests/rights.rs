//! Readers whose right may end while they read.

use halley_shard::ChannelName;

use super::*;
use crate::{HistoryError, HistoryRequest};

/// How many events the history of `/a` has, for somebody whose right can be revoked.
async fn history(hub: &Hub) -> Result<usize, HistoryError> {
    let asked = HistoryRequest {
        channel: ChannelName::parse("/a").unwrap(),
        since: Since::Earliest,
        linearizable: false,
        budget: ALL,
        patience: PATIENCE,
    };
    let history = hub.history(asked).await?;
    hub.await_decisions(&history).await?;
    Ok(history.items.len())
}

#[tokio::test(start_paused = true)]
async fn events_that_are_refused_stay_behind_the_cursor() {
    let source = Source::new(1, 2);
    let hub = hub(&Link::to(&source));
    let names = [0, 1].map(|shard| source.name_in(shard, "/a"));
    let interests = names.each_ref().map(|name| channel(name));
    let mut reader = subscribe(&hub, &interests, Since::Latest).await;
    for name in &names {
        source.publish(name);
    }
    settle().await;
    let mut may = true;
    let given = reader.take_if(ALL, &mut || std::mem::take(&mut may));
    assert_eq!(words(&given.unwrap()), [format!("{}:1", names[0])]);
    assert!(reader.take_if(ALL, &mut || false).unwrap().is_empty());
    assert!(!reader.is_idle());
    let back = subscribe(&hub, &interests, Since::Cursor(reader.cursor())).await;
    for mut reader in [reader, back] {
        let given = read(&mut reader, 1).await;
        assert_eq!(words(&given), [format!("{}:1", names[1])]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_history_with_newer_events_waits_for_decisions() {
    let source = Source::new(1, 1);
    let link = Link::to(&source);
    let hub = hub(&link);
    settle().await;
    source.publish("/a");
    settle().await;
    link.cut_off(true);
    assert_eq!(history(&hub).await, Ok(1));
    source.publish("/a");
    assert_eq!(history(&hub).await, Err(HistoryError::Behind));
    let (events, ()) = tokio::join!(history(&hub), async {
        settle().await;
        link.cut_off(false);
    });
    assert_eq!(events, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_cut_off_serves_what_it_got_before_it_was_last_current() {
    let source = Source::new(1, 1);
    let link = Link::to(&source);
    link.cut_off(true);
    let hub = hub(&link);
    settle().await;
    source.publish("/a");
    for is_cut_off in [false, true] {
        settle().await;
        link.cut_off(is_cut_off);
    }
    let mut reader = subscribe(&hub, &[channel("/a")], Since::Earliest).await;
    assert_eq!(words(&read(&mut reader, 1).await), ["/a:1"]);
    assert_eq!(history(&hub).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn the_decisions_of_another_cluster_release_no_events() {
    let source = Source::new(1, 1);
    let link = Link::to(&source);
    let hub = hub(&link);
    let mut reader = subscribe(&hub, &[channel("/a")], Since::Latest).await;
    nothing_comes(&mut reader).await;
    let copies = hub.shared().current().unwrap();
    link.cut_off(true);
    source.publish("/a");
    let (events, ()) = tokio::join!(history(&hub), async {
        settle().await;
        link.form(&Source::new(2, 1));
        link.cut_off(false);
    });
    assert_eq!(events, Err(HistoryError::Behind));
    assert!(reader.next(ALL).await.is_err());
    let delivered = copies.shard(ShardId::new(0)).unwrap().delivered();
    assert_eq!(delivered, Revision::ZERO);
}
