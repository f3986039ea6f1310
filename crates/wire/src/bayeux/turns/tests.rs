//! Turns, of messages that are known by their channels.

use super::*;
use crate::bayeux::{CONNECT, DISCONNECT, SUBSCRIBE};

/// Has messages of these channels come together; whether they wait for a turn.
fn say(turns: &mut Turns, channels: &[&str]) -> bool {
    let one = |channel: &&str| format!(r#"{{"channel":"{channel}","data":1}}"#);
    let all: Vec<_> = channels.iter().map(one).collect();
    let text = Bytes::from(format!("[{}]", all.join(",")));
    let messages = Turns::read(&text, &Limits::default()).expect("messages");
    turns.take(messages, text.len()).is_none()
}

fn begin(turns: &mut Turns) -> Option<Vec<String>> {
    let messages = turns.begin()?;
    Some(messages.into_iter().map(|one| one.channel).collect())
}

#[test]
fn one_list_has_its_turn_at_a_time_and_a_request_for_events_needs_none() {
    let mut turns = Turns::default();
    assert!(!say(&mut turns, &[CONNECT]) && turns.is_idle());
    assert!(say(&mut turns, &["/a", CONNECT]) && say(&mut turns, &[DISCONNECT]));
    assert_eq!(begin(&mut turns).unwrap(), ["/a", CONNECT]);
    assert_eq!(begin(&mut turns), None);
    assert!(!turns.end());
    assert_eq!(begin(&mut turns).unwrap(), [DISCONNECT]);
    assert!(!turns.is_idle());
    assert!(turns.end(), "requests for events come first");
    assert!(turns.is_idle());
}

#[test]
fn publishes_and_a_leave_outlive_their_client() {
    let mut turns = Turns::default();
    say(&mut turns, &[SUBSCRIBE, "/a", CONNECT, "/b", DISCONNECT]);
    turns.keep_what_outlives();
    assert_eq!(begin(&mut turns).unwrap(), ["/a", "/b", DISCONNECT]);
}

#[test]
fn what_waits_is_bounded() {
    let (mut turns, limits) = (Turns::default(), Limits::default());
    assert!(turns.has_room(CONNECTS_MAX - 1, &limits) && !turns.has_room(CONNECTS_MAX, &limits));
    for _ in 0..Turns::WAITING_MAX {
        assert!(turns.has_room(0, &limits));
        say(&mut turns, &["/a"]);
    }
    assert!(!turns.has_room(0, &limits));
    let mut turns = Turns::default();
    turns.take(Vec::new(), limits.body_bytes);
    assert!(!turns.has_room(0, &limits));
}

#[test]
fn only_an_event_that_is_too_large_is_read_beyond_the_limit() {
    let limits = Limits::default();
    let read = |text: String| Turns::read(&text.into(), &limits).map(|all| all.len());
    let much = "x".repeat(limits.body_bytes);
    assert_eq!(
        read(format!(r#"[{{"channel":"/a","data":"{much}"}}]"#)),
        Ok(1)
    );
    let other = format!(r#"[{{"channel":"/a","data":1,"ext":"{much}"}}]"#);
    assert_eq!(read(other), Err(Closing::TooMany));
    assert_eq!(read("hello".to_owned()), Err(Closing::NoMessages));
}
