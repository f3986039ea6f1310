//! A reader of `/early` that wants `/late/*` only from some later place on.

use super::*;

const FEW: Budget = Budget { items: 1, ..ALL };

fn interests() -> [Interest; 2] {
    [channel("/early"), pattern("/late/*")]
}

fn publish_late(source: &Source) -> Revision {
    (0..10).for_each(|_| _ = source.publish("/late/a"));
    source.head(0)
}

/// All that it is given when it passes over what it can before each item.
fn read_all(reader: &mut Subscription, late_from: Revision) -> Vec<String> {
    let [early, late] = interests();
    let starts = [(&early, Revision::ZERO), (&late, late_from)];
    let next = || {
        reader.pass_over(ShardId::new(0), &starts, FEW);
        Some(words(&reader.take(FEW).unwrap())).filter(|given| !given.is_empty())
    };
    std::iter::from_fn(next).flatten().collect()
}

#[tokio::test(start_paused = true)]
async fn only_what_has_not_begun_is_passed_over() {
    let source = Source::new(1, 1);
    for _ in 0..3 {
        publish_late(&source);
        source.publish("/early");
    }
    source.trim("/early", 2);
    let late_from = publish_late(&source);
    source.publish("/late/a");
    let hub = hub(&Link::to(&source));
    let first = Cursor::new(source.cluster.id, [(ShardId::new(0), Revision::ZERO)]);
    let mut reader = subscribe(&hub, &interests(), Since::Cursor(first)).await;
    settle().await;
    let expected = ["/early>2 Trimmed", "/early:2", "/early:3", "/late/a:41"];
    assert_eq!(read_all(&mut reader, late_from), expected);
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_was_caught_up_gets_the_rest_of_a_burst() {
    let source = Source::new(1, 1);
    let hub = hub(&Link::to(&source));
    let mut reader = subscribe(&hub, &interests(), Since::Latest).await;
    let mut other = subscribe(&hub, &interests(), Since::Latest).await;
    assert!(reader.take(ALL).unwrap().is_empty());
    // So that not all behind the reader is live.
    source.publish("/late/erased");
    source.erase("/late/erased");
    let late_from = publish_late(&source);
    for _ in 0..2 {
        source.publish("/late/b");
        settle().await;
        other.take(ALL).unwrap();
    }
    let given = read_all(&mut reader, late_from).join(" ");
    assert!(given.ends_with("/late/b:1 /late/b:2"), "{given}");
}

#[tokio::test(start_paused = true)]
async fn an_event_that_is_too_large_for_the_rest_of_a_batch_begins_the_next() {
    let source = Source::new(1, 1);
    source.publish("/early");
    let hub = hub(&Link::to(&source));
    let mut reader = subscribe(&hub, &interests(), Since::Earliest).await;
    settle().await;
    let little = Budget { bytes: 1, ..ALL };
    assert!(reader.take_more(little).unwrap().is_empty());
    assert_eq!(words(&reader.take(little).unwrap()), ["/early:1"]);
}
