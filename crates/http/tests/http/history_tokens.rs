//! Histories for tokens that are revoked, or may have been, by the time of the answer.

use std::time::Duration;

use halley_auth::{Access, AuthConfig, KeySet, REVOCATIONS_OUTDATED, Slot, Template, Templates};
use halley_env::Env;
use halley_http::HttpConfig;
use halley_shard::{Revision, ShardId};
use tokio::sync::watch;

use crate::{
    access::{SECRET, bearer, token},
    harness::{Answer, Node, PATIENCE, Traffic},
    hooks::{allowing, hooked},
};

/// Settings by which anybody may publish, and read `/public` and the channel of their subject; and the place of the key of [`token`].
fn guarded() -> (HttpConfig, Slot) {
    let open = |name| Template::parse(name).expect("a channel or pattern");
    let read = vec![open("/public"), open("/of/{sub}")];
    let auth = AuthConfig {
        anonymous: Templates([read, vec![open("/**")], Vec::new()]),
        ..AuthConfig::default()
    };
    let key = auth.keys.add(KeySet::parse(SECRET).expect("a secret"));
    let config = HttpConfig {
        access: Access::new(auth, Env::system()),
        ..HttpConfig::default()
    };
    (config, key)
}

async fn history(node: &Node, channel: &str) -> Answer {
    let shown = bearer(&token("anna", 600, &["subscribe /private"]));
    node.get(&format!("/v1/history{channel}"), &shown).await
}

#[tokio::test]
async fn a_history_is_refused_for_a_revocation_that_the_log_had_and_the_rights_did_not() {
    let (config, key) = guarded();
    let node = Node::configured(config).await;
    node.publish("/private", "1").await;
    // From then on only the history makes the hub call back.
    let quiet = async {
        while node.hub.delivered(ShardId::new(0)) == Revision::ZERO {
            tokio::task::yield_now().await;
        }
    };
    let quiet = tokio::time::timeout(PATIENCE, quiet).await;
    quiet.expect("the hub hears of the event");
    node.hub.before_events(move || key.renew(KeySet::default()));
    assert_eq!(history(&node, "/private").await.code(), "unauthenticated");
}

#[tokio::test]
async fn no_history_gets_an_event_that_follows_its_revocation() {
    let (config, key) = guarded();
    let (traffic, mut seen) = watch::channel(Traffic::default());
    traffic.send_modify(|traffic| traffic.is_held = true);
    let node = Node::distant(config, traffic.clone());
    let meanwhile = async {
        // Its right has been checked by then.
        let asked = seen.wait_for(|traffic| traffic.histories > 0);
        let is_asked = tokio::time::timeout(PATIENCE, asked).await.is_ok();
        assert!(is_asked, "the log was not read");
        key.renew(KeySet::default());
        node.publish("/private", "1").await;
        traffic.send_modify(|traffic| traffic.is_held = false);
    };
    let (answer, ()) = tokio::join!(history(&node, "/private"), meanwhile);
    assert_eq!(answer.code(), "unauthenticated", "{answer:?}");
}

#[tokio::test]
async fn only_a_history_that_needs_its_token_waits_for_revocations() {
    let (mut config, _key) = guarded();
    config.history_time = Duration::from_millis(200);
    let node = Node::outdated(config);
    node.publish("/public", "1").await;
    assert_eq!(history(&node, "/public").await.offsets(), [1]);
    for channel in ["/private", "/of/anna"] {
        node.publish(channel, "1").await;
        let refused = history(&node, channel).await;
        assert_eq!(refused.code(), "no_leader");
        assert!(refused.text().contains(REVOCATIONS_OUTDATED), "{refused:?}");
    }
}

#[tokio::test]
async fn a_history_that_a_hook_allows_waits_for_revocations_if_a_token_is_shown() {
    let auth = hooked(allowing(60).await.0);
    let _key = auth.keys.add(KeySet::parse(SECRET).expect("a secret"));
    let node = Node::outdated(HttpConfig {
        access: Access::new(auth, Env::system()),
        history_time: Duration::from_millis(200),
        ..HttpConfig::default()
    });
    node.publish("/hooked", "1").await;
    // The hook may have allowed it for the token's subject.
    let refused = history(&node, "/hooked").await;
    assert_eq!(refused.code(), "no_leader");
    assert!(refused.text().contains(REVOCATIONS_OUTDATED), "{refused:?}");
    assert_eq!(node.get("/v1/history/hooked", "").await.offsets(), [1]);
}
