//! Servers of the operator's: one that tells keys and changes them, stalls, lies and goes; and one that is asked for leave.

mod support;

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt as _, future::join_all};
use halley_auth::{AuthConfig, Ended, HookConfig, Keyring, Verb};
use halley_log::BatchItem;
use halley_shard::{ChannelName, Content, Interest, Publication};
use halley_wire::{Code, Rejection, request::interest};
use ring::hmac;
use serde_json::{Value, json};
use support::{
    Answer, Deciding, Server, access, jwk, keyring, machine, minted, pair, secret, shown,
    standing_machine, until,
};

#[tokio::test]
async fn keys_of_a_server_are_followed_and_the_last_good_ones_kept() {
    let (env, clock) = machine();
    let ((one, first), (two, second)) = (pair(), pair());
    let set = |keys: Value| Answer::Say(200, json!({"keys": keys}).to_string());
    let server = Server::start(Answer::Say(503, String::new())).await;
    let access = access(
        AuthConfig {
            jwks_url: Some(server.url()),
            ..AuthConfig::default()
        },
        &env,
    );
    let upkeep = access.keep(Arc::new(Deciding::default()));
    let with_one = || one.sign(&minted(clock.now())).expect("signed");
    let with_two = || two.sign(&minted(clock.now())).expect("signed");

    // Before there are any keys nobody can say whether a token is good.
    until("a first question", async || {
        access
            .is_ready()
            .expect_err("no keys yet")
            .contains("503")
            .then_some(())
    })
    .await;
    let refused = shown(&access, &with_one()).expect_err("no keys yet");
    assert_eq!(refused.code, Code::Overloaded);
    assert!(!access.notice().expect("it is told").contains("marked"));

    server.reply(set(json!([jwk(&first, "one"), {"kty": "new", "x": 1}])));
    clock.leap(30);
    until("the first key", async || shown(&access, &with_one()).ok()).await;
    access.is_ready().expect("it is");
    assert_eq!(access.notice(), None);
    shown(&access, &with_two()).expect_err("not known yet");

    server.reply(set(json!([jwk(&second, "two")])));
    clock.leap(30);
    until("the second key", async || shown(&access, &with_two()).ok()).await;
    shown(&access, &with_one()).expect_err("taken back");

    // It lies, is silent, sends elsewhere, says too much, and says nothing: what is known stays.
    let elsewhere = Server::start(set(json!([jwk(&first, "one")]))).await;
    let shared: Value = serde_json::from_str(&secret()).expect("JSON");
    let asked_before = server.asked().len();
    for (round, reply) in [
        set(json!([])),
        set(json!([shared])),
        Answer::Say(200, "<html>".into()),
        Answer::Say(200, format!("{{\"keys\":[]}}{}", " ".repeat(70_000))),
        Answer::Elsewhere(elsewhere.url()),
        Answer::Nothing,
    ]
    .into_iter()
    .enumerate()
    {
        server.reply(reply);
        clock.leap(30);
        until("another question", async || {
            (server.asked().len() > asked_before + round).then_some(())
        })
        .await;
        until("word of it", async || access.notice()).await;
        shown(&access, &with_two()).expect("the last good keys stay");
        shown(&access, &with_one()).expect_err("no others come");
    }
    assert!(elsewhere.asked().is_empty(), "redirects are not followed");

    // Whatever tokens come, it is not asked more often.
    let asked = server.asked().len();
    for _ in 0..100 {
        shown(&access, &with_one()).expect_err("an unknown key");
    }
    assert_eq!(server.asked().len(), asked);
    upkeep.stop().await;
}

#[tokio::test]
async fn a_hook_is_asked_for_the_rest_and_no_answer_is_no() {
    let (env, clock) = machine();
    let server = Server::start(Answer::Say(200, r#"{"allow":true,"seconds":60}"#.into())).await;
    let access = access(
        AuthConfig {
            hook: Some(HookConfig {
                url: server.url(),
                headers: vec!["cookie".into()],
                secret: Some("between us".into()),
            }),
            ..AuthConfig::default()
        },
        &env,
    );
    let caller = |cookie: &str| {
        let cookie = cookie.to_owned();
        let header = move |name: &str| (name == "cookie").then(|| cookie.clone());
        access.caller(None, header).expect("no token, no mistake")
    };
    let (one, other) = (caller("a=1"), caller("a=2"));
    let wanted = interest("/rooms/**").expect("a pattern");
    let ask = async |caller, verb| {
        let allowed = access.allow(caller, verb, &wanted).await;
        allowed.map_err(|rejection| rejection.code)
    };
    assert_eq!(ask(&one, Verb::Subscribe).await, Ok(()));
    assert_eq!(ask(&one, Verb::Subscribe).await, Ok(()));
    let asked = server.asked();
    assert_eq!(asked.len(), 1, "the answer is remembered");
    assert_eq!(
        asked[0].body,
        r#"{"subject":null,"verb":"subscribe","channel":"/rooms/**","headers":{"cookie":"a=1"}}"#
    );
    let key = hmac::Key::new(hmac::HMAC_SHA256, b"between us");
    let signature = hmac::sign(&key, asked[0].body.as_bytes());
    let digits: String = signature
        .as_ref()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    assert!(
        asked[0]
            .head
            .contains(&format!("halley-signature: {digits}")),
        "{}",
        asked[0].head
    );

    // Another verb, another cookie and another time are other questions.
    let lease = access.subscribe(&one, std::slice::from_ref(&wanted)).await;
    let mut lease = lease.expect("allowed").expect("it has an end");
    server.reply(Answer::Say(200, r#"{"allow":false,"seconds":60}"#.into()));
    assert_eq!(ask(&one, Verb::Publish).await, Err(Code::Forbidden));
    assert_eq!(ask(&other, Verb::Subscribe).await, Err(Code::Forbidden));
    assert_eq!(ask(&one, Verb::Subscribe).await, Ok(()));
    lease.renew().await.expect("still remembered");
    clock.leap(61);
    assert!(!lease.lasts(clock.monotonic_now()));
    lease.renew().await.expect_err("asked again, and refused");

    for status in [401, 403] {
        server.reply(Answer::Say(status, String::new()));
        clock.leap(61);
        assert_eq!(ask(&one, Verb::Subscribe).await, Err(Code::Forbidden));
    }
    for reply in [
        Answer::Say(200, "yes".into()),
        Answer::Say(200, r#"{"allow":true}"#.into()),
        Answer::Say(204, String::new()),
        Answer::Say(500, r#"{"allow":true,"seconds":60}"#.into()),
        Answer::Elsewhere(server.url()),
        Answer::Nothing,
    ] {
        server.reply(reply.clone());
        clock.leap(61);
        assert_eq!(
            ask(&one, Verb::Subscribe).await,
            Err(Code::Overloaded),
            "{reply:?}"
        );
    }
}

#[tokio::test]
async fn a_node_that_starts_again_refuses_nobody_before_it_knows_the_keys() {
    let (env, clock) = machine();
    let ((one, first), (_, second)) = (pair(), pair());
    let keys = json!({"keys": [jwk(&first, "one")]}).to_string();
    let server = Server::start(Answer::Say(200, keys)).await;
    let node = |keys| {
        let config = AuthConfig {
            jwks_url: Some(server.url()),
            keys,
            ..AuthConfig::default()
        };
        access(config, &env)
    };
    let token = one.sign(&minted(clock.now())).expect("signed");
    let before = node(Keyring::default());
    let upkeep = before.keep(Arc::new(Deciding::default()));
    let caller = until("the first key", async || {
        before.caller(Some(&token), |_| None).ok()
    })
    .await;
    let told = before.remember(&caller).expect("few rights");
    upkeep.stop().await;

    server.reply(Answer::Say(503, String::new()));
    // With a key of its own, which fits the algorithm.
    let after = node(keyring(&second));
    let asks = after.caller(None, |_| None).expect("no token, no mistake");
    let recalled = || after.recall(&told, &asks).map(drop);
    let code = recalled().expect_err("it knows nothing").code;
    assert_eq!(code, Code::Overloaded);
    let upkeep = after.keep(Arc::new(Deciding::default()));
    for ask in [&recalled as &dyn Fn() -> _, &|| {
        shown(&after, &token).map(drop)
    }] {
        until("word of what was revoked", async || {
            let refused = ask().expect_err("no keys yet");
            assert_eq!(refused.code, Code::Overloaded, "{refused:?}");
            refused.detail.contains("keys").then_some(())
        })
        .await;
    }
    upkeep.stop().await;
}

/// An event for `/a/<number>`.
fn item(number: u32) -> BatchItem<Rejection> {
    let channel = ChannelName::parse(&format!("/a/{number}")).expect("a name");
    BatchItem {
        channel: String::new(),
        publication: Ok(Publication {
            channel,
            content: Content::default(),
            key: None,
        }),
    }
}

#[tokio::test]
async fn what_rights_take_is_a_part_of_their_requests_time() {
    let (env, clock) = standing_machine();
    let access = access(AuthConfig::default(), &env);
    let time = Duration::from_secs(1_000);
    let taking = async |seconds| {
        tokio::task::yield_now().await;
        clock.leap(seconds);
        tokio::task::yield_now().await;
        Ok(())
    };
    let allowed = access.within(time, taking(700)).await;
    let ((), left) = allowed.expect("it is in time");
    assert_eq!(left, Duration::from_secs(300));
    let refused = access.within(time, taking(900)).await;
    assert_eq!(refused.map_err(|it| it.code), Err(Code::Overloaded));
}

#[tokio::test]
async fn a_batch_keeps_time_to_store_what_a_slow_hook_has_allowed() {
    let (env, clock) = standing_machine();
    let server = Server::start(Answer::Say(200, r#"{"allow":true,"seconds":60}"#.into())).await;
    let access = access(asking(&server), &env);
    let asks = access.caller(None, |_| None).expect("no token, no mistake");
    let mut batch: Vec<_> = (100..500).map(item).collect();
    let left = {
        let time = Duration::from_secs(30);
        let mut allowing = std::pin::pin!(access.allow_batch_within(time, &asks, &mut batch));
        // Eight channels take a second.
        let mut seconds = 0;
        loop {
            if let Some(left) = allowing.as_mut().now_or_never() {
                break left;
            }
            if server.asked().len() > 8 * seconds {
                seconds += 1;
                clock.leap(1);
            }
            tokio::task::yield_now().await;
        }
    };
    assert_eq!(left, Duration::from_secs(3));
    let refusals = batch.iter().filter_map(|it| it.publication.as_ref().err());
    assert!(refusals.clone().all(|it| it.code == Code::Overloaded));
    let allowed = batch.len() - refusals.count();
    assert!((26 * 8..=27 * 8).contains(&allowed), "{allowed}");
    assert!(server.asked().len() <= 28 * 8);
}

#[tokio::test]
async fn a_hook_that_does_not_answer_is_not_asked_for_the_rest_of_a_batch() {
    let (env, _) = machine();
    let server = Server::start(Answer::Say(200, "{\"allow\":true,\"seconds\":60}".into())).await;
    let access = access(asking(&server), &env);
    let asks = access.caller(None, |_| None).expect("no token, no mistake");
    let last = Interest::Channel(ChannelName::parse("/a/99").expect("a name"));
    let known = access.allow(&asks, Verb::Publish, &last);
    known.await.expect("a yes");
    // An answer amiss is one channel's only, and costs no time.
    for (answer, questions) in [(Answer::Say(500, String::new()), 99), (Answer::Nothing, 8)] {
        let before = server.asked().len();
        server.reply(answer);
        let mut batch: Vec<_> = (0..100).map(item).collect();
        access.allow_batch(&asks, &mut batch).await;
        let last = batch.pop().expect("an event");
        last.publication.expect("it is known to be allowed");
        for item in &batch {
            let refused = item.publication.as_ref().expect_err("nobody allows it");
            assert_eq!(refused.code, Code::Overloaded);
        }
        assert_eq!(server.asked().len() - before, questions);
    }
}

/// As those of a socket that takes nothing: they are not polled.
#[tokio::test]
async fn questions_of_a_client_that_stands_still_keep_no_others_from_the_hook() {
    let (env, _) = machine();
    let server = Server::start(Answer::Say(200, r#"{"allow":true,"seconds":60}"#.into())).await;
    let access = access(asking(&server), &env);
    let asks = access.caller(None, |_| None).expect("no token, no mistake");
    let ask = async |number: u32| {
        let wanted = interest(&format!("/a/{number}")).expect("a name");
        access.allow(&asks, Verb::Subscribe, &wanted).await.is_ok()
    };
    let mut stands: Vec<_> = (1..=64).map(|number| Box::pin(ask(number))).collect();
    for one in &mut stands {
        assert_eq!(one.now_or_never(), None);
    }
    assert!(ask(0).await);
    assert_eq!(join_all(stands).await, [true; 64]);
}

/// Of a node that asks `server` for everything.
fn asking(server: &Server) -> AuthConfig {
    let hook = HookConfig {
        url: server.url(),
        headers: Vec::new(),
        secret: None,
    };
    AuthConfig {
        hook: Some(hook),
        ..AuthConfig::default()
    }
}

#[tokio::test]
async fn a_token_that_ends_while_the_hook_is_asked_again_ends_its_lease() {
    let ((env, clock), (key, public)) = (machine(), pair());
    let server = Server::start(Answer::Say(200, r#"{"allow":true,"seconds":60}"#.into())).await;
    let config = AuthConfig {
        keys: keyring(&public),
        ..asking(&server)
    };
    let access = access(config, &env);
    let token = key.sign(&minted(clock.now())).expect("signed");
    let caller = access.caller(Some(&token), |_| None).expect("a good token");
    let lease = access
        .subscribe(&caller, &[interest("/a").expect("a name")])
        .await;
    let mut lease = lease.expect("allowed").expect("it has an end");
    server.reply(Answer::Nothing);
    clock.leap(61);
    let mut renewing = Box::pin(lease.renew());
    assert_eq!(renewing.as_mut().now_or_never(), None);
    // On this one thread the question cannot give up before the lease has looked.
    clock.leap(600);
    assert_eq!(renewing.await, Err(Ended::Expired));
}

#[tokio::test]
async fn a_question_that_has_waited_for_its_turn_has_its_whole_time() {
    let (env, clock) = machine();
    let server = Server::start(Answer::Say(200, r#"{"allow":true,"seconds":60}"#.into())).await;
    let access = access(asking(&server), &env);
    let asks = access.caller(None, |_| None).expect("no token, no mistake");
    let ask = async |number: u32| {
        let wanted = interest(&format!("/a/{number}")).expect("a name");
        access.allow(&asks, Verb::Subscribe, &wanted).await.is_ok()
    };
    // On this one thread the server answers nothing before the test waits. The first take all turns, and their time passes.
    let mut first = Box::pin(join_all((0..64).map(&ask)));
    assert_eq!(tokio::task::unconstrained(&mut first).now_or_never(), None);
    clock.leap(1);
    let mut last = Box::pin(ask(64));
    assert_eq!(last.as_mut().now_or_never(), None);
    clock.leap(1);
    assert_eq!(first.await, [false; 64]);
    clock.leap(1);
    assert!(last.await);
}
