//! Sessions whose clients publish, and ask for no events.

use halley_shard::limits::SESSION_MS;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_session_goes_on_by_publishing_unless_it_is_over() {
    let nodes = nodes(2);
    let [one, other] = &nodes.each;
    let aged = async |tenths: u64| {
        let name = nodes.open(false).await;
        let age_s = u32::try_from(SESSION_MS / 10_000 * tenths).expect("minutes");
        let born_s = name.born_s - age_s;
        Name { born_s, ..name }
    };
    for (tenths, is_remembered) in [(0, false), (6, true)] {
        let name = aged(tenths).await;
        assert_eq!(one.go_on(&name).await, Ok(()));
        settle().await;
        let record = other.present(&name).await.expect("it is there");
        assert_eq!(record.is_some(), is_remembered, "{tenths}");
        other.end(&name).await.expect("it ends");
        assert_eq!(one.go_on(&name).await, Err(Refused::Unknown));
    }
    assert_eq!(one.go_on(&aged(11).await).await, Err(Refused::Unknown));
}

#[tokio::test(start_paused = true)]
async fn a_publish_does_not_wait_long_for_a_log_that_is_far_away() {
    let (nodes, _) = lagging::nodes_behind(LONG, Settings::default());
    let name = nodes.each[1].open(Habits::default()).await.expect("a name");
    let name = nodes.each[1].find(&name).await.expect("it is known");
    let began = tokio::time::Instant::now();
    assert_eq!(nodes.each[0].go_on(&name).await, Ok(()));
    assert!(began.elapsed() < Duration::from_secs(1));
}
