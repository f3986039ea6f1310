//! Cursors that are broken, foreign or ahead, on each transport.

use halley_http::HttpConfig;
use halley_hub::HubConfig;
use halley_shard::Settings;

use crate::harness::{Node, Stream};

/// A cursor of another cluster.
const FOREIGN: &str = "zzz.0-1";

#[tokio::test]
async fn a_cursor_that_the_client_wrote_itself_is_refused() {
    let node = Node::start().await;
    node.publish("/a", "1").await;
    for path in ["/v1/poll/a", "/v1/sse/a", "/v1/history/a"] {
        for (since, status, code) in [
            (FOREIGN, 410, "cursor_foreign"),
            ("nonsense", 400, "cursor_invalid"),
            ("24c.9-1", 400, "cursor_invalid"),
        ] {
            let answer = node.get(&format!("{path}?since={since}"), "").await;
            assert_eq!(
                (answer.status, &*answer.code()),
                (status, code),
                "{path} {since}"
            );
        }
    }
    let answer = node
        .get(&format!("/v1/poll/a?lastEventId={FOREIGN}"), "")
        .await;
    assert_eq!((answer.status, &*answer.code()), (410, "cursor_foreign"));
    let answer = node.get("/v1/poll/a", "last-event-id: nonsense\r\n").await;
    assert_eq!((answer.status, &*answer.code()), (400, "cursor_invalid"));
}

#[tokio::test]
async fn a_tag_that_a_cache_changed_is_told_as_a_gap() {
    let node = Node::start().await;
    let cursor = node.publish("/a", "1").await;
    for tag in ["\"nonsense\"", &*format!("\"{FOREIGN}\""), "x"] {
        let answer = node
            .get("/v1/poll/a?wait=0", &format!("if-none-match: {tag}\r\n"))
            .await;
        assert_eq!((answer.status, answer.offsets()), (200, vec![1]), "{tag}");
        let gap = &answer.json()["gaps"][0];
        assert_eq!(gap["gap"]["reason"], "foreign_cursor");
        assert_eq!(gap["gap"]["channel"], "/a");
    }
    let answer = node
        .get("/v1/poll/a?wait=0&since=earliest", "if-none-match: *\r\n")
        .await;
    assert_eq!(answer.offsets(), [1], "a star says nothing");
    let newest = node.publish("/a", "2").await;
    let tags = format!("if-none-match: W/\"{cursor}\"\r\nif-none-match: *, \"{newest}\"\r\n");
    let answer = node.get("/v1/poll/a?wait=0", &tags).await;
    assert_eq!(
        (answer.status, answer.header("etag")),
        (304, &*format!("\"{newest}\""))
    );
}

#[tokio::test]
async fn a_tag_that_lacks_a_shard_is_replaced_by_the_first_answer() {
    let node = Node::with(HttpConfig::default(), 2, Settings::default()).await;
    let poll = async |tag: &str| {
        let header = format!("if-none-match: {tag}\r\n");
        node.get("/v1/poll?channel=/a&channel=/b&wait=0", &header)
            .await
    };
    let of_one_shard = node.publish("/a", "1").await;
    let first = poll(&format!("\"{of_one_shard}\"")).await;
    let tag = first.header("etag");
    assert_eq!(poll(tag).await.status, 304);
    node.publish("/b", "2").await;
    let header = format!("if-none-match: {tag}\r\n");
    let next = node
        .get("/v1/poll?channel=/a&channel=/b&wait=5", &header)
        .await;
    assert_eq!((first.status, next.status), (200, 200));
    assert_eq!(next.json()["events"][0]["data"], 2);
}

#[tokio::test]
async fn an_event_source_with_a_broken_cursor_gets_a_stream() {
    let node = Node::start().await;
    node.publish("/a", "1").await;
    for id in ["nonsense", FOREIGN] {
        let header = format!("last-event-id: {id}\r\n");
        let mut stream = Stream::open(&node, "/v1/sse/a", &header).await;
        assert_eq!(stream.head.status, 200);
        let told = stream.news().await;
        assert_eq!(told.event, "gap");
        assert!(told.data.contains("foreign_cursor"), "{}", told.data);
        assert!(stream.news().await.data.contains("\"offset\":1"));
    }
}

#[tokio::test]
async fn a_stream_that_breaks_before_the_last_gap_of_a_broken_cursor_tells_it_next_time() {
    let node = Node::start().await;
    node.publish("/b", "1").await;
    let open = async |id: &str| {
        let header = format!("last-event-id: {id}\r\n");
        Stream::open(&node, "/v1/sse?channel=/a&channel=/b", &header).await
    };
    let gaps_after = async |id: String| {
        let (mut stream, mut gaps) = (open(&id).await, 0);
        while stream.news().await.event == "gap" {
            gaps += 1;
        }
        gaps
    };
    for id in ["nonsense", FOREIGN] {
        let mut stream = open(id).await;
        stream.block().await.expect("an opening");
        let mut told = Vec::new();
        for event in ["cursor", "gap", "gap"] {
            let block = stream.block().await.expect("a block");
            assert_eq!(block.event, event);
            told.push(gaps_after(block.id).await);
        }
        assert_eq!(told, [2, 2, 0], "{id}");
    }
}

#[tokio::test]
async fn a_cursor_beyond_the_head_is_refused_by_a_poll_and_told_by_a_stream() {
    let node = Node::start().await;
    let cursor = node.publish("/a", "1").await;
    let (cluster, _) = cursor.split_once('.').expect("a cursor");
    let ahead = format!("{cluster}.0-zzz");
    let answer = node
        .get(&format!("/v1/poll/a?since={ahead}&wait=0"), "")
        .await;
    assert_eq!((answer.status, &*answer.code()), (409, "cursor_ahead"));
    let mut stream = Stream::open(&node, &format!("/v1/sse/a?since={ahead}"), "").await;
    assert_eq!(stream.block().await.expect("an opening").event, "");
    assert_eq!(
        stream.block().await.expect("a cursor").id,
        ahead,
        "the client's own until then"
    );
    assert!(HubConfig::default().patience < crate::harness::PATIENCE);
    let told = stream.news().await;
    assert!(told.data.contains("foreign_cursor"), "{told:?}");
    assert!(stream.news().await.data.contains("\"offset\":1"));
}

#[tokio::test]
async fn history_ahead_of_the_leader_is_refused_after_waiting() {
    let config = HttpConfig {
        history_time: std::time::Duration::from_millis(50),
        ..HttpConfig::default()
    };
    let node = Node::configured(config).await;
    let cursor = node.publish("/a", "1").await;
    let (cluster, _) = cursor.split_once('.').expect("a cursor");
    let answer = node
        .get(&format!("/v1/history/a?since={cluster}.0-zzz"), "")
        .await;
    assert_eq!((answer.status, &*answer.code()), (409, "cursor_ahead"));
}

#[tokio::test]
async fn who_has_an_answer_is_not_given_it_again() {
    let node = Node::start().await;
    node.publish("/a", "1").await;
    let first = node.get("/v1/history/a", "").await;
    let tag = first.header("etag").to_owned();
    let marked = tag.replace('"', "").to_owned();
    node.publish("/elsewhere", "1").await;
    for known in [
        tag.clone(),
        format!("W/{tag}"),
        format!("\"{marked}-gzip\""),
        format!("\"{marked};gzip\", \"x\""),
        format!("\"{marked};gz\""),
        format!("\"{marked}-GZIP\""),
    ] {
        let known = format!("if-none-match: {known}\r\n");
        let again = node.get("/v1/history/a", &known).await;
        assert_eq!(
            (again.status, again.header("etag")),
            (304, &*tag),
            "{known}"
        );
        let poll = node.get("/v1/poll/a?wait=0", &known).await;
        assert_eq!((poll.status, poll.header("etag")), (304, &*tag), "{known}");
    }
    let known = format!("if-none-match: {tag}\r\n");
    let body = r#"{"channels":["/a"],"wait":0}"#;
    let posted = node.post("/v1/poll", &known, body).await;
    assert_eq!(
        (posted.status, posted.offsets()),
        (200, vec![]),
        "a POST has no 304"
    );
    let newest = "/v1/history/a?since=last:1";
    assert_eq!(node.get(newest, &known).await.status, 304);
    // Where only a place is given out, the place is the answer.
    let latest = node.get("/v1/history/a?since=latest", &known).await;
    assert_eq!(latest.status, 200);

    node.publish("/a", "2").await;
    let second = node.get("/v1/history/a", &known).await;
    assert_eq!(second.offsets(), [1, 2]);
    let deleted = node
        .request("DELETE /v1/channels/a HTTP/1.1\r\nhost: a\r\n\r\n")
        .await;
    assert_eq!(deleted.status, 204);
    // That is told too, although nothing new has come.
    let known = format!("if-none-match: {}\r\n", second.header("etag"));
    for path in ["/v1/history/a", newest] {
        let gone = node.get(path, &known).await;
        assert_eq!((gone.status, gone.offsets()), (200, vec![]), "{path}");
    }
}
