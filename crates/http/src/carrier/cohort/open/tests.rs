//! Revocations that come between two steps of a cohort. No task runs it: the tests take each step.

use halley_auth::{Access, AuthConfig, KeySet};
use halley_env::Env;
use halley_hub::{
    Delivery, Found, Hub, HubConfig, Numbered, SubscribeRequest, Subscription, Written,
};
use halley_log::{MemoryConfig, MemoryLog, Publisher};
use halley_net::{DrainSwitch, Seats};
use halley_shard::{
    ChannelName, ClientAddress, ClusterId, Content, Interest, Publication, Settings, ShardCount,
    Since,
};

use super::*;
use crate::{
    carrier::cohort::{Cohorts, Ear, Known},
    meters::{Meters, Transport},
    tasks,
};

const PATIENCE: Duration = Duration::from_secs(30);
const SECRET: &str = r#"{"kty":"oct","k":"AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8"}"#;

/// Readers without a connection.
#[derive(Debug)]
struct Stub;

struct Reader {
    front: Arc<Front>,
    subscription: Subscription,
    is_revoked: bool,
}

impl Numbered for Stub {}

impl Kind for Stub {
    type Form = ();
    type Alone = Reader;
    type Member = Self;

    fn all(_: &Cohorts) -> &Known<Self> {
        unreachable!("no listener knows of it")
    }

    fn parts(alone: &mut Reader) -> (&Arc<Front>, &mut Subscription) {
        (&alone.front, &mut alone.subscription)
    }

    fn may_join(_: &Reader, _: bool) -> bool {
        true
    }

    fn is_revoked(alone: &mut Reader) -> bool {
        alone.is_revoked
    }

    fn form(_: &Reader) {}

    fn like(_: &Reader) -> (Self, Duration) {
        // No sign of life becomes due.
        (Self, Duration::MAX)
    }

    fn new_since(_: &Reader) -> Option<Duration> {
        None
    }

    fn member(&self, alone: Reader, _: &Arc<Ears>) -> (Self, Subscription) {
        (Self, alone.subscription)
    }

    fn say(&self, _: &[Delivery]) -> Encoded {
        Encoded::plain(Bytes::from_static(b"events"))
    }

    fn sign_of_life(&self, _: &str) -> Bytes {
        unreachable!("none is due")
    }

    fn counted<'a>(&self, _: &'a Meters) -> &'a Transport {
        unreachable!("nothing is written")
    }

    fn write(&self, _: &mut Self, _: &[u8]) -> Written {
        unreachable!("nothing is written")
    }

    fn look(&self, _: &mut Self, _: Duration) -> Found {
        Found::Here
    }

    fn hear(&self, _: &mut Self, _: &Arc<Ear>) -> Found {
        Found::Here
    }

    fn release(&self, _: &Arc<Front>, _: Leaver<Self>, _: Duration) {}
}

/// A front without a listener, and the switch that belongs to it.
fn front(auth: AuthConfig) -> (Arc<Front>, DrainSwitch) {
    let env = Env::system();
    let memory = MemoryConfig {
        cluster: ClusterId::new(0xabc),
        shards: ShardCount::new(1).expect("a shard count"),
        settings: Settings::default(),
    };
    let log = MemoryLog::start(memory, env.clone());
    let hub = Hub::start(log.clone(), env.clone(), HubConfig::default());
    let publisher = Publisher::new(log, env.clone());
    let config = HttpConfig {
        access: Access::new(auth, env.clone()),
        ..HttpConfig::default()
    };
    let (switch, drain) = DrainSwitch::new(&env);
    let parts = (drain, tasks::channel().0, Seats::new(1));
    let front = Front::new(hub, publisher, config, parts, env);
    (Arc::new(front), switch)
}

fn channel() -> ChannelName {
    ChannelName::parse("/a").expect("a name")
}

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let waiting = async {
        while !holds() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(PATIENCE, waiting).await.expect(what);
}

async fn idle_reader(front: &Arc<Front>) -> Reader {
    let request = SubscribeRequest {
        interests: vec![Interest::Channel(channel())],
        since: Since::Latest,
        tell_foreign: false,
        client: ClientAddress::UNKNOWN,
        unreadable: false,
    };
    let mut subscription = front.hub().subscribe(request).await.expect("a hub");
    let is_idle = || subscription.take(STREAM_BUDGET).is_ok() && subscription.is_idle();
    until("the hub holds its channel", is_idle).await;
    Reader {
        front: Arc::clone(front),
        subscription,
        is_revoked: false,
    }
}

#[tokio::test]
async fn a_reader_whose_token_is_revoked_is_not_admitted() {
    let (front, _switch) = front(AuthConfig::default());
    let cohort = Open::<Stub>::new(idle_reader(&front).await);
    let mut reader = idle_reader(&front).await;
    reader.is_revoked = true;
    let mut reader = cohort.admit(reader).expect_err("it is revoked").alone;
    assert_eq!(cohort.members(), 1);
    reader.is_revoked = false;
    assert!(cohort.admit(reader).is_ok(), "nothing else kept it out");
    assert_eq!(cohort.members(), 2);
}

#[tokio::test]
async fn an_event_that_follows_a_revocation_waits_until_the_members_are_checked_again() {
    let auth = AuthConfig::default();
    let key = auth.keys.add(KeySet::parse(SECRET).expect("a secret"));
    let (front, _switch) = front(auth);
    let cohort = Open::<Stub>::new(idle_reader(&front).await);
    let checked = front.access().changes();
    key.renew(KeySet::default());
    let publication = Publication {
        channel: channel(),
        content: Content {
            content_type: "text/plain".into(),
            data: "secret".into(),
            ..Content::default()
        },
        key: None,
    };
    assert!(front.publisher().publish(vec![publication], PATIENCE).await[0].is_ok());
    let mut next = Next::Wait;
    until("the hub hears of the event", || {
        next = cohort.next(&front, checked);
        !matches!(next, Next::Wait)
    })
    .await;
    assert!(matches!(next, Next::Again), "it was not kept back");
    let next = cohort.next(&front, front.access().changes());
    assert!(matches!(next, Next::Write), "it was lost");
}
