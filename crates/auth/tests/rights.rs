//! Rights as they are used: what covers what, how long they last, and what ends them.

mod support;

use std::sync::Arc;

use halley_auth::{Access, AuthConfig, Caller, Ended, Grants, Minted, Template, Templates, Verb};
use halley_log::revocations::{Revocation, Revoked};
use halley_shard::Interest;
use halley_wire::{Code, request};
use support::{Deciding, access, keyring, machine, minted, pair, until};

fn interest(text: &str) -> Interest {
    request::interest(text).expect("an interest")
}

fn templates(subscribe: &[&str]) -> Templates {
    let parsed = subscribe
        .iter()
        .map(|text| Template::parse(text).expect("one"));
    Templates([parsed.collect(), Vec::new(), Vec::new()])
}

fn grants(subscribe: &[&str]) -> Grants {
    let mut grants = Grants::default();
    for text in subscribe {
        grants.add(Verb::Subscribe, interest(text));
    }
    grants
}

async fn may(access: &Access, caller: &Caller, text: &str) -> Result<(), Code> {
    let asked = access.allow(caller, Verb::Subscribe, &interest(text)).await;
    asked.map_err(|rejection| rejection.code)
}

#[tokio::test]
async fn everybody_gets_what_was_granted_and_no_more() {
    let (env, clock) = machine();
    let (key, public) = pair();
    let access = access(
        AuthConfig {
            keys: keyring(&public),
            anonymous: templates(&["/news", "/of/{sub}"]),
            everyone: templates(&["/users/{sub}/**"]),
            ..AuthConfig::default()
        },
        &env,
    );
    let caller = |subject: Option<&str>, own: &[&str]| {
        let token = key.sign(&Minted {
            subject: subject.map(str::to_owned),
            grants: grants(own),
            ..minted(clock.now())
        });
        let token = token.expect("signed");
        access.caller(Some(&token), |_| None).expect("good")
    };
    let nobody = access.caller(None, |_| None).expect("nobody");
    assert_eq!(may(&access, &nobody, "/news").await, Ok(()));
    assert_eq!(
        may(&access, &nobody, "/of/anna").await,
        Err(Code::Unauthenticated)
    );
    let anna = caller(Some("anna"), &["/rooms/*"]);
    for text in [
        "/news",
        "/of/anna",
        "/users/anna/a",
        "/users/anna/**",
        "/rooms/1",
        "/rooms/*",
    ] {
        assert_eq!(may(&access, &anna, text).await, Ok(()), "{text}");
    }
    for text in [
        "/rooms/**",
        "/rooms/1/2",
        "/users/*",
        "/users/bert/a",
        "/**",
        "/new",
    ] {
        assert_eq!(
            may(&access, &anna, text).await,
            Err(Code::Forbidden),
            "{text}"
        );
    }
    for subject in ["*", "**", "anna/..", ""] {
        let odd = caller(Some(subject), &[]);
        assert_eq!(
            may(&access, &odd, "/users/anna/a").await,
            Err(Code::Forbidden)
        );
        assert_eq!(may(&access, &odd, "/users/**").await, Err(Code::Forbidden));
    }
    // A list shows what is granted of it, nothing twice.
    let visible = |caller: Caller, pattern: Option<&str>| {
        let pattern = pattern.map(|text| match interest(text) {
            Interest::Pattern(pattern) => pattern,
            Interest::Channel(name) => panic!("{name}"),
        });
        let access = access.clone();
        async move {
            let parts = access.visible(&caller, pattern).await;
            let mut parts: Vec<_> = parts
                .map_err(|rejection| rejection.code)?
                .iter()
                .map(|part| part.as_str().to_owned())
                .collect();
            parts.sort();
            Ok::<_, Code>(parts)
        }
    };
    let many = caller(None, &["/a/**", "/a/b", "/a/*", "/b", "/a/**"]);
    assert_eq!(
        visible(many.clone(), None).await,
        Ok(vec!["/a/**".into(), "/b".into(), "/news".into()])
    );
    assert_eq!(
        visible(many.clone(), Some("/a/*")).await,
        Ok(vec!["/a/*".into()])
    );
    assert_eq!(visible(many, Some("/c/**")).await, Err(Code::Forbidden));
}

#[tokio::test]
async fn a_right_ends_with_its_token_with_its_key_and_when_it_is_revoked() {
    let (env, clock) = machine();
    let (key, public) = pair();
    let keys = halley_auth::Keyring::default();
    let slot = keys.add(halley_auth::KeySet::parse(&public).expect("a key"));
    let access = access(
        AuthConfig {
            keys,
            ..AuthConfig::default()
        },
        &env,
    );
    let log = Arc::new(Deciding::default());
    let upkeep = access.keep(Arc::clone(&log) as _);
    let token = |subject: &str, seconds: u64| {
        let token = key.sign(&Minted {
            subject: Some(subject.into()),
            ends: clock.now() + seconds,
            grants: grants(&["/a"]),
            ..minted(clock.now())
        });
        token.expect("signed")
    };
    let read = async |token: &str| {
        let caller = access.caller(Some(token), |_| None)?;
        let lease = access.subscribe(&caller, &[interest("/a")]).await?;
        Ok::<_, halley_wire::Rejection>((caller, lease.expect("a token has an end")))
    };
    let short = token("anna", 100);
    // It may be among the revoked ones until these are known.
    let early = access.caller(Some(&short), |_| None).map(drop);
    assert_eq!(early.map_err(|refused| refused.code), Err(Code::Overloaded));
    until("the revocations", async || access.is_ready().ok()).await;
    let (caller, lease) = read(&short).await.expect("allowed");
    let over = tokio::spawn(lease.over());
    clock.leap(99);
    access.is_good(&caller).expect("not yet");
    clock.leap(2);
    assert_eq!(over.await.expect("no panic"), Ended::Expired);
    // What is done at once has some leeway, what goes on has none.
    access.is_good(&caller).expect("clocks differ");
    read(&short).await.expect_err("it is over");

    let revoke = |revoked| {
        log.list.send_modify(|list| {
            let revocation = Revocation {
                revoked,
                at: clock.now(),
                kept_until: clock.now() + 1_000,
            };
            Arc::make_mut(list).add(&revocation).expect("room");
        });
    };
    let (old, other) = (token("anna", 600), token("bert", 600));
    let (_, lease) = read(&old).await.expect("allowed");
    let over = tokio::spawn(lease.over());
    let (caller, mut kept) = read(&other).await.expect("allowed");
    revoke(Revoked::Subject("anna".into(), clock.now()));
    assert_eq!(over.await.expect("no panic"), Ended::Revoked);
    read(&old).await.expect_err("revoked, and not remembered");
    assert!(
        kept.lasts(clock.monotonic_now()),
        "nobody else is concerned"
    );
    access.is_good(&caller).expect("nor here");
    clock.leap(2);
    read(&token("anna", 600))
        .await
        .expect("a newer one is good");

    slot.renew(halley_auth::KeySet::default());
    assert!(!kept.lasts(clock.monotonic_now()));
    assert_eq!(kept.renew().await, Err(Ended::Revoked));
    read(&other).await.expect_err("its key is gone");
    upkeep.stop().await;
}

#[tokio::test]
async fn a_session_goes_by_the_newest_token_that_still_counts_and_lasts() {
    let (env, clock) = machine();
    let (key, public) = pair();
    let config = AuthConfig {
        keys: keyring(&public),
        ..AuthConfig::default()
    };
    let access = access(config, &env);
    let now = clock.now();
    let caller = |issued: u64, ends: u64| {
        let token = key.sign(&Minted {
            issued,
            ends,
            ..minted(now)
        });
        let token = token.expect("signed");
        access.caller(Some(&token), |_| None).expect("good")
    };
    let replaces = |known: &Caller, shown: &Caller| {
        let told = access.remember(known).expect("few rights");
        access.replaces(&told, shown).expect("the same subject")
    };
    let old = caller(now - 60, now + 600);
    let newer = caller(now - 40, now + 600);
    let short = caller(now - 20, now + 100);
    assert!(replaces(&old, &newer));
    assert!(!replaces(&newer, &old), "it came late");
    assert!(!replaces(&newer, &newer));
    assert!(!replaces(&newer, &short), "it is for an errand");
    assert!(!replaces(&short, &newer));
    // One that is over gives its place back, for good.
    clock.leap(100);
    assert!(replaces(&short, &newer));
    assert!(!replaces(&newer, &short));
}

#[tokio::test]
async fn a_revocation_counts_at_once_on_request_and_is_one_change() {
    let (env, clock) = machine();
    let (key, public) = pair();
    let config = AuthConfig::default();
    let _slot = config
        .keys
        .add(halley_auth::KeySet::parse(&public).expect("a key"));
    let (access, log) = (access(config, &env), Arc::new(Deciding::default()));
    let upkeep = access.keep(Arc::clone(&log) as _);
    until("the revocations", async || access.is_ready().ok()).await;
    let token = key.sign(&minted(clock.now())).expect("signed");
    let (refresh, before) = (upkeep.refresher(), access.changes());
    let revocation = Revocation {
        revoked: Revoked::Subject("anna".into(), clock.now()),
        at: clock.now(),
        kept_until: clock.now() + 1_000,
    };
    log.list
        .send_modify(|list| Arc::make_mut(list).add(&revocation).expect("room"));
    support::shown(&access, &token).expect("the task has not had its turn");
    refresh();
    support::shown(&access, &token).expect_err("revoked");
    // Each change has all readers' rights checked again.
    refresh();
    tokio::task::yield_now().await;
    assert_eq!(access.changes(), before + 1);

    // The list of another cluster, with the same number.
    let revocation = Revocation {
        revoked: Revoked::Subject("ben".into(), clock.now()),
        ..revocation
    };
    log.list.send_modify(|list| {
        *list = Arc::default();
        Arc::make_mut(list).add(&revocation).expect("room");
    });
    refresh();
    support::shown(&access, &token).expect("not revoked there");
}
