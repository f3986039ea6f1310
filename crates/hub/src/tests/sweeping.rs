//! A pattern with very many channels is given up while others read, and come to read.

use halley_log::follow::Down;
use halley_shard::{ChannelName, Floor, Forgotten};
use tokio::time::sleep;

use super::*;
use crate::{
    copy::ShardCopy,
    entry::Entry,
    limits::{SWEPT_MAX, TURN_MIN},
};

const MANY: usize = 5 * SWEPT_MAX;

fn windows(hub: &Hub) -> usize {
    let copy = hub.shared().current().expect("it follows");
    copy.shards()[0].lock().windows.len()
}

/// A hub that has just given up `/u/**`, and a reader of `/u/kept`. The windows below `/u/z/` are the last to go.
async fn giving_up() -> (Arc<Source>, Hub, Subscription) {
    let source = Source::new(1, 1);
    for number in 0..MANY {
        source.publish(&format!("/u/{number}"));
    }
    for name in ["/u/kept", "/u/z/erased", "/u/z/grown"] {
        source.publish(name);
    }
    let link = Link::to(&source);
    let hub = hub(&link);
    let wide = subscribe(&hub, &[pattern("/u/**")], Since::Latest).await;
    let kept = subscribe(&hub, &[channel("/u/kept")], Since::Latest).await;
    assert_eq!(windows(&hub), MANY + 3);
    drop(wide);
    sleep(LINGER - 10 * TURN_MIN).await;
    while link.asked().iter().all(|(_, removed)| removed.is_empty()) {
        sleep(TURN_MIN).await;
    }
    (source, hub, kept)
}

#[tokio::test(start_paused = true)]
async fn others_read_on_while_the_windows_of_a_large_pattern_go() {
    let (source, hub, mut kept) = giving_up().await;
    source.publish("/u/kept");
    assert_eq!(words(&read(&mut kept, 1).await), ["/u/kept:2"]);
    assert!(windows(&hub) > SWEPT_MAX, "the reader waited for all");
    sleep(Duration::from_secs(1)).await;
    assert_eq!(windows(&hub), 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_reader_gets_no_window_that_was_left_behind() {
    for (interests, others) in [
        (vec![channel("/u/z/erased"), channel("/u/z/grown")], 0),
        (vec![pattern("/u/z/*")], 0),
        (vec![pattern("/u/**")], MANY),
    ] {
        let (source, hub, _kept) = giving_up().await;
        source.erase("/u/z/erased");
        source.publish("/u/z/grown");
        let mut reader = subscribe(&hub, &interests, Since::Last(3)).await;
        assert!(windows(&hub) > 3, "{interests:?} waited for all");
        sleep(Duration::from_secs(1)).await;
        let mut given = words(&reader.take(ALL).unwrap());
        given.retain(|word| word.starts_with("/u/z/") && word.contains(':'));
        assert_eq!(given, ["/u/z/grown:1", "/u/z/grown:2"], "{interests:?}");
        assert_eq!(windows(&hub), others + 2, "{interests:?}");
    }
}

fn window(name: &str) -> Down {
    Down::Window {
        channel: ChannelName::parse(name).unwrap(),
        floor: Floor::default(),
        events: Vec::new(),
        as_of: Revision::ZERO,
    }
}

/// A reader of `interest`, which is asked for and answered.
fn held(copy: &ShardCopy, interest: &Interest) -> (Arc<Entry>, u32) {
    let reader = copy.join(interest, &Arc::default());
    copy.turn_over();
    copy.receive(vec![Down::Held {
        interest: interest.clone(),
        as_of: Revision::ZERO,
        forgotten: Forgotten::default(),
        tombstone: None,
    }]);
    reader
}

/// A copy that is moved by hand, and its reader of `/u/**`.
fn copy_with_many() -> (ShardCopy, (Arc<Entry>, u32)) {
    let copy = ShardCopy::new(ShardId::new(0), env().clock, Duration::ZERO);
    let reader = held(&copy, &pattern("/u/**"));
    let windows = (0..MANY).map(|number| window(&format!("/u/{number}")));
    copy.receive(windows.collect());
    (copy, reader)
}

#[tokio::test(start_paused = true)]
async fn a_window_that_has_come_before_its_interest_is_held_stays() {
    let (copy, (wide, place)) = copy_with_many();
    copy.leave(&wide, place);
    copy.join(&pattern("/u/z/*"), &Arc::default());
    while copy.turn_over().0.add.is_empty() {}
    copy.receive(vec![window("/u/z/new")]);
    assert!(copy.lock().windows.len() > 1);
    while copy.turn_over().1.is_some() {}
    assert_eq!(copy.lock().windows.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_interest_waits_only_for_what_was_left_of_its_own() {
    let (copy, _wide) = copy_with_many();
    let named: Vec<_> = (0..MANY)
        .map(|number| held(&copy, &channel(&format!("/u/{number}"))))
        .collect();
    named
        .iter()
        .for_each(|(entry, place)| copy.leave(entry, *place));
    copy.join(&channel("/new"), &Arc::default());
    let (turnover, due) = copy.turn_over();
    assert_eq!((turnover.add, due), (vec![channel("/new")], Some(TURN_MIN)));
    while copy.turn_over().1.is_some() {}

    let (entry, place) = held(&copy, &channel("/other"));
    copy.leave(&entry, place);
    copy.join(&pattern("/u/*"), &Arc::default());
    let (turnover, due) = copy.turn_over();
    assert_eq!((turnover.add, due), (vec![pattern("/u/*")], None));
    assert_eq!(copy.lock().windows.len(), MANY);
}
