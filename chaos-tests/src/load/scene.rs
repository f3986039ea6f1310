//! What all clients of a run share: doors, channels, the recorder, and the words by which they are told what to do.
//!
//! Invariant: doors, channels and selections do not change during a run.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::Context as _;
use halley_checker::history::{At, Attempt, Channel, Message, Node, Outcome, Record};
use halley_client::{Client, ClientConfig, Env};
use tokio::sync::watch;

use super::{Door, LoadPlan, figures::Counts, payload::Payloads, recorder::Recorder};
use crate::dice::Dice;

/// How long a single call may take, whatever it is.
pub(super) const CALL: Duration = Duration::from_secs(3);

/// A node, its number, and clients of it alone.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) door: Door,
    pub(super) node: Node,
    /// Of somebody without a token, as are all who publish: an event's key is its publisher's.
    pub(super) client: Client,
    /// Of somebody who may read.
    pub(super) reader: Client,
}

/// A channel and its number.
#[derive(Clone, Debug)]
pub(super) struct Named {
    pub(super) name: String,
    pub(super) channel: Channel,
}

/// What subscribers do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Hop.
    Hop,
    /// Come back, and stay.
    Settle,
    /// End.
    Over,
}

/// How far subscribers have to come.
#[derive(Debug)]
pub(super) struct Goal {
    /// Which goal of the run; 0 is none.
    pub(super) number: u32,
    /// The offset behind the last one to be seen, by channel.
    pub(super) heads: Vec<u64>,
    /// Whether channels count of which a subscriber has seen nothing yet.
    pub(super) unseen: bool,
    /// Whether to record that a subscriber has come there as its being settled.
    pub(super) settles: bool,
    /// Subscribers that have come there.
    pub(super) reached: AtomicUsize,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Scene {
    pub(super) plan: LoadPlan,
    pub(super) recorder: Recorder,
    pub(super) payloads: Payloads,
    pub(super) counts: Counts,
    pub(super) targets: Vec<Target>,
    /// All channels, those that may be deleted last.
    pub(super) channels: Vec<Named>,
    names: BTreeMap<String, Channel>,
    /// Publishes a second.
    pub(super) rate: AtomicU64,
    /// Whether publishers go on.
    pub(super) publishing: watch::Sender<bool>,
    pub(super) phase: watch::Sender<Phase>,
    pub(super) goal: watch::Sender<Arc<Goal>>,
    /// Storms so far.
    pub(super) storms: watch::Sender<u64>,
    /// Subscribers that came back after the last one.
    pub(super) returned: AtomicUsize,
    /// The last acknowledged attempt of each channel, with its cursor.
    newest: Mutex<BTreeMap<Channel, (Attempt, String)>>,
}

impl Scene {
    pub(super) fn new(plan: LoadPlan) -> anyhow::Result<Self> {
        let mut terms = plan.terms.clone();
        // Channels get their numbers in this order.
        terms.retained = (0..plan.channels)
            .map(|number| match number % 2 {
                0 => plan.retained.0,
                _ => plan.retained.1,
            })
            .collect();
        // So do doors.
        terms.balanced = (0..)
            .zip(&plan.nodes)
            .filter_map(|(number, door)| door.balanced.then_some(Node(number)))
            .collect();
        let recorder = Recorder::new(terms);
        let mut targets = Vec::new();
        let token = plan.tokens.as_ref().map(|tokens| tokens.long());
        for door in &plan.nodes {
            targets.push(Target {
                node: recorder.node(&door.name),
                client: client(std::slice::from_ref(&door.grpc), None)?,
                reader: client(std::slice::from_ref(&door.grpc), token)?,
                door: door.clone(),
            });
        }
        let kept = (0..plan.channels).map(|number| match number % 2 {
            0 => format!("/load/keep/{}", number / 2),
            _ => format!("/load/trim/{}", number / 2),
        });
        let doomed = (0..plan.doomed).map(|number| format!("/load/doomed/{number}"));
        let channels: Vec<Named> = kept
            .chain(doomed)
            .map(|name| Named {
                channel: recorder.channel(&name),
                name,
            })
            .collect();
        let names = channels
            .iter()
            .map(|named| (named.name.clone(), named.channel))
            .collect();
        Ok(Self {
            payloads: Payloads::new(plan.seed, plan.padding_max),
            rate: AtomicU64::new(plan.rate),
            plan,
            recorder,
            counts: Counts::default(),
            targets,
            channels,
            names,
            publishing: watch::Sender::new(true),
            phase: watch::Sender::new(Phase::Hop),
            goal: watch::Sender::new(Arc::new(Goal::none())),
            storms: watch::Sender::new(0),
            returned: AtomicUsize::new(0),
            newest: Mutex::default(),
        })
    }

    /// What a reader adds to a query that has something already.
    pub(super) fn shown(&self) -> String {
        let tokens = self.plan.tokens.as_ref();
        tokens.map_or_else(String::new, |tokens| format!("&token={}", tokens.long()))
    }

    /// The number of a channel that somebody was told of.
    pub(super) fn channel(&self, name: &str) -> Channel {
        match self.names.get(name) {
            Some(channel) => *channel,
            None => self.recorder.channel(name),
        }
    }

    /// Channels that are deleted now and then.
    pub(super) fn doomed(&self) -> &[Named] {
        &self.channels[self.plan.channels..]
    }

    /// Randomness of one client.
    pub(super) fn dice(&self, who: &str) -> Dice {
        Dice::new(self.plan.seed, who)
    }

    /// Any node.
    pub(super) fn target(&self, dice: &mut Dice) -> &Target {
        dice.pick(&self.targets).expect("a run has nodes")
    }

    /// Those that are one node each, and can be asked what it holds.
    pub(super) fn single(&self) -> impl Iterator<Item = &Target> {
        self.targets.iter().filter(|target| !target.door.balanced)
    }

    /// Records that an attempt begins.
    pub(super) fn begin(
        &self,
        message: Message,
        channel: Channel,
        node: Node,
        key: Option<u64>,
        sequence: Option<(u64, u64)>,
    ) -> Attempt {
        let attempt = self.recorder.attempt();
        self.recorder.note(|at: At| Record::Publish {
            at,
            attempt,
            message,
            channel,
            node,
            key,
            sequence,
        });
        attempt
    }

    /// Records what became of it; an acknowledged one has a cursor.
    pub(super) fn end(&self, attempt: Attempt, channel: Channel, heard: &Heard) {
        self.recorder.note(|at| Record::Published {
            at,
            attempt,
            outcome: heard.outcome,
        });
        self.counts
            .published(&heard.outcome, heard.cause.as_deref());
        if let Some(cursor) = &heard.cursor {
            let mut newest = self.newest.lock().unwrap_or_else(PoisonError::into_inner);
            newest.insert(channel, (attempt, cursor.clone()));
        }
    }

    /// The newest acknowledged attempt of a channel, with its cursor.
    pub(super) fn newest(&self, channel: Channel) -> Option<(Attempt, String)> {
        let newest = self.newest.lock().unwrap_or_else(PoisonError::into_inner);
        newest.get(&channel).cloned()
    }
}

/// What a publisher heard of an attempt.
#[derive(Clone, Debug)]
pub(super) struct Heard {
    pub(super) outcome: Outcome,
    /// Of an acknowledged one.
    pub(super) cursor: Option<String>,
    /// Of another one: its error's code, or what else is known.
    pub(super) cause: Option<String>,
}

impl Heard {
    /// Of an attempt whose answer cannot be understood.
    pub(super) fn unreadable() -> Self {
        Self::of(Outcome::Unknown, "unreadable answer")
    }

    /// Of an attempt that was not acknowledged.
    pub(super) fn of(outcome: Outcome, cause: &str) -> Self {
        Self {
            outcome,
            cursor: None,
            cause: Some(cause.to_owned()),
        }
    }
}

impl Goal {
    fn none() -> Self {
        Self {
            number: 0,
            heads: Vec::new(),
            unseen: false,
            settles: false,
            reached: AtomicUsize::new(0),
        }
    }

    /// How many have come there.
    pub(super) fn count(&self) -> usize {
        self.reached.load(Relaxed)
    }
}

/// A client of these nodes that does not try for long, and shows `token`.
pub(super) fn client(endpoints: &[String], token: Option<&str>) -> anyhow::Result<Client> {
    let config = ClientConfig {
        deadline: CALL,
        attempt: CALL,
        connect: Duration::from_secs(1),
        ..ClientConfig::default()
    };
    let client = Client::with_config(endpoints.iter().cloned(), config, Env::system());
    let client = client.with_context(|| format!("a client of {endpoints:?}"))?;
    token.map_or(Ok(client.clone()), |token| Ok(client.with_token(token)?))
}
