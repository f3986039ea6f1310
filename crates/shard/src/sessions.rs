//! Sessions of clients that cannot hold a cursor: what each has asked for and, of those who confirm nothing, how far they
//! are. The first shard also keeps the [`Cut`]s, by which a place in all shards fits into one number.
//!
//! Invariant: a session goes only after [`limits::SESSION_MS`] in which this shard was served and nothing was heard of
//! it: time without a leader does not count. Equal commands make equal sessions.

mod changing;

use std::{fmt, sync::Arc};

use xxhash_rust::xxh3::xxh3_64;

use crate::{
    Interest, Reply, Revision, Shard,
    cow::{Keyed, Ordered, Table},
    limits,
};

use changing::{Effect, FETCHED_TOGETHER};

/// Names a session: 16 bytes, at least 12 of them random.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub [u8; 16]);

impl SessionId {
    /// Decides in which shard its record is.
    #[must_use]
    pub fn hash64(self) -> u64 {
        xxh3_64(&self.0)
    }
}

impl fmt::Debug for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// A place in all shards of the cluster, in their order.
pub type Places = Vec<Revision>;

/// What is remembered of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// Which.
    pub id: SessionId,
    /// What it reads, in the order of its asking.
    pub subscriptions: Vec<Subscribed>,
    /// What its client was given last, if that confirms nothing itself.
    pub given: Option<Given>,
    /// Its client keeps requests open while there is nothing for it.
    pub holds: bool,
    /// Whose it is, in the words of whoever judges rights; empty for nobody's.
    pub who: Vec<u8>,
    /// It is over, and remembered so that nobody goes on with it.
    pub ended: bool,
    /// Since when `subscriptions`, `who` and `ended` are as they are.
    pub revision: Revision,
    pub(crate) touched: Touched,
}

/// When something was heard of a session: its turn to go, and the served time then.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Touched {
    pub(crate) turn: u64,
    pub(crate) served_ms: u64,
}

/// One subscription of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscribed {
    /// To what.
    pub interest: Interest,
    /// Since when it is in the session. Whoever was given a place in the session's shard from here on has got what the
    /// subscription had up to that place; whoever was not, has got nothing of it.
    pub revision: Revision,
    /// Behind what it begins.
    pub starts: Places,
}

/// A batch that a client was given who confirms nothing. From [`crate::level::OWED_GAPS`] on, one place more than there are
/// shards says of all of them that gaps behind them are still to be told: a copy older than the one that was read might pass
/// over what is gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Given {
    /// The client's name for the request that was answered.
    pub request: String,
    /// When that request came.
    pub received: Received,
    /// Where the batch begins: everything up to here has arrived.
    pub from: Places,
    /// Where it ends.
    pub to: Places,
}

/// When a request came: of two, the later one is the one that its client waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Received {
    /// Where the session's shard was, which is the same for all nodes.
    pub revision: Revision,
    /// The clock of the node that it came to, in milliseconds: counts where nothing happened in the shard meanwhile.
    pub node_ms: u64,
}

/// A change of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionChange {
    /// It was heard of.
    Touch,
    /// Says whose it is.
    Identify {
        /// See [`Session::who`].
        who: Vec<u8>,
    },
    /// Subscribes. What is there stays as it is.
    Attach {
        /// To what.
        interests: Vec<Interest>,
        /// Behind what.
        starts: Places,
    },
    /// Unsubscribes.
    Detach {
        /// From what.
        interests: Vec<Interest>,
    },
    /// It was given a batch.
    Give {
        /// Which.
        given: Given,
        /// When the request came whose batch this one follows: another one in between makes it void. Never, for the first.
        after: Received,
    },
    /// The batch for the request that came then has arrived.
    Settle {
        /// When.
        received: Received,
    },
    /// Its client keeps requests open.
    Hold,
    /// It is over.
    End,
}

/// What became of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionOutcome {
    /// It is done, or was before.
    Done,
    /// The session is over.
    Ended,
    /// Another batch was given meanwhile.
    Passed,
    /// The session would read more than [`limits::SUBSCRIPTION_CHANNELS_MAX`] channels or
    /// [`limits::SUBSCRIPTION_PATTERNS_MAX`] patterns.
    TooMany,
    /// The shard remembers [`limits::SESSIONS_MAX`] sessions.
    Full,
}

/// A place in all shards that has a number: others are told by it and their distance from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    /// Rises by one.
    pub number: u64,
    /// Where.
    pub places: Places,
}

/// What all nodes that serve sessions share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Common {
    /// By which nodes know that one of them has named a session.
    pub secret: [u8; 16],
    /// The cut that was asked for, or the newest.
    pub cut: Option<Cut>,
    /// For how long there has been a newer one, in milliseconds in which the shard was served.
    pub passed_ms: u64,
}

/// All sessions of a shard.
#[derive(Clone, Debug)]
pub(crate) struct Sessions {
    pub(crate) all: Table<Arc<Session>>,
    /// By their turn.
    pub(crate) by_turn: Ordered<SessionId>,
    /// How many turns there were.
    pub(crate) turns: u64,
    /// About what they take.
    pub(crate) bytes: usize,
    /// For how long this shard has been served while it had sessions.
    pub(crate) served_ms: u64,
    pub(crate) secret: Option<[u8; 16]>,
    /// By number, each with the served time at which it was made.
    pub(crate) cuts: Ordered<(u64, Places)>,
    /// The newest changes, by revision.
    changed: Ordered<SessionId>,
    /// Changes up to here are not among them.
    forgotten: Revision,
}

impl Keyed for Arc<Session> {
    type Key = SessionId;
    fn hash(&self) -> u64 {
        self.id.hash64()
    }
    fn key(&self) -> &SessionId {
        &self.id
    }
}

impl Session {
    /// One that has asked for nothing.
    #[must_use]
    pub fn new(id: SessionId) -> Self {
        Self {
            id,
            subscriptions: Vec::new(),
            given: None,
            holds: false,
            who: Vec::new(),
            ended: false,
            revision: Revision::ZERO,
            touched: Touched::default(),
        }
    }

    /// About what it takes.
    fn bytes(&self) -> usize {
        const OWN_BYTES: usize = 256;
        const EACH_BYTES: usize = 96;
        let each = self.subscriptions.iter().map(|one| {
            EACH_BYTES + one.interest.as_str().len() + size_of::<Revision>() * one.starts.len()
        });
        OWN_BYTES + self.who.len() + each.sum::<usize>()
    }
}

impl Sessions {
    pub(crate) fn new() -> Self {
        Self {
            all: Table::new(),
            by_turn: Ordered::new(),
            turns: 0,
            bytes: 0,
            served_ms: 0,
            secret: None,
            cuts: Ordered::new(),
            changed: Ordered::new(),
            forgotten: Revision::ZERO,
        }
    }

    /// What changed up to `head` is not known one by one, as after a snapshot.
    pub(crate) fn begin_at(&mut self, head: Revision) {
        self.forgotten = head;
    }

    fn has_any(&self) -> bool {
        self.all.len() > 0 || self.cuts.len() > 1
    }

    /// Whether something is over, or time has to be counted that has passed since the last command.
    pub(crate) fn is_due(&self, passed_ms: u64) -> bool {
        let first = self.by_turn.first();
        let first = first.map(|(_, id)| self.all.get(id.hash64(), id).expect("it has a turn"));
        let is_over = |since: u64, most: u64| since + most <= self.served_ms;
        let second_cut = self.cuts.after(0).nth(1);
        first.is_some_and(|session| is_over(session.touched.served_ms, limits::SESSION_MS))
            || second_cut.is_some_and(|(_, (made, _))| is_over(*made, limits::CUT_MS))
            || self.has_any() && passed_ms >= limits::SESSION_TICK_MS
    }

    /// Counts the time between two commands as served; of a longer silence only what ticks may leave between them.
    pub(crate) fn pass(&mut self, passed_ms: u64) {
        if self.has_any() {
            // Planted: see docs/internals/planted-bugs.md.
            self.served_ms += match cfg!(halley_bug = "expired_by_a_minority") {
                true => passed_ms,
                false => passed_ms.min(2 * limits::SESSION_TICK_MS),
            };
        }
    }

    /// Lets go of what nobody was heard of for too long, and of cuts that nobody can know any more.
    pub(crate) fn expire(&mut self) {
        let is_over = |since: u64, most: u64| since + most <= self.served_ms;
        let mut over = Vec::new();
        for (_, id) in self.by_turn.after(0).take(limits::EXPIRED_PER_TICK_MAX) {
            let session = self.all.get(id.hash64(), id).expect("it has a turn");
            if !is_over(session.touched.served_ms, limits::SESSION_MS) {
                break;
            }
            over.push(*id);
        }
        // One is known to nobody once the next one has been there for long enough.
        let made = self.cuts.after(0).skip(1).map(|(_, (made, _))| *made);
        let numbers = self.cuts.after(0).map(|(number, _)| number);
        let old: Vec<u64> = numbers
            .zip(made)
            .take_while(|(_, next)| is_over(*next, limits::CUT_MS))
            .map(|(number, _)| number)
            .collect();
        for id in over {
            self.remove(id);
        }
        for number in old {
            self.cuts.remove(number);
        }
    }

    /// Puts a session there as it is remembered.
    pub(crate) fn put(&mut self, session: Arc<Session>) {
        self.bytes += session.bytes();
        self.by_turn.insert(session.touched.turn, session.id);
        self.all.insert(session);
    }

    fn remove(&mut self, id: SessionId) {
        if let Some(session) = self.all.remove(id.hash64(), &id) {
            self.bytes -= session.bytes();
            self.by_turn.remove(session.touched.turn);
        }
    }

    fn is_full(&self) -> bool {
        self.all.len() >= limits::SESSIONS_MAX || self.bytes >= limits::SESSIONS_BYTES_MAX
    }

    fn note_changed(&mut self, id: SessionId, at: Revision) {
        self.changed.insert(at.get(), id);
        if self.changed.len() > limits::SESSION_CHANGES_KEPT
            && let Some((oldest, _)) = self.changed.first()
        {
            self.changed.remove(oldest);
            self.forgotten = Revision::new(oldest);
        }
    }
}

impl Shard {
    /// What is remembered of a session.
    #[must_use]
    pub fn session(&self, id: SessionId) -> Option<&Arc<Session>> {
        self.sessions.all.get(id.hash64(), &id)
    }

    /// For how long nothing was heard of a session while its shard was served, in milliseconds.
    #[must_use]
    pub fn session_idle_ms(&self, session: &Session) -> u64 {
        self.sessions
            .served_ms
            .saturating_sub(session.touched.served_ms)
    }

    /// How many sessions are remembered.
    #[must_use]
    pub fn sessions_len(&self) -> usize {
        self.sessions.all.len()
    }

    /// The sessions that have changed after `revision`; `None` where that is not known any more: any may have.
    #[must_use]
    pub fn sessions_changed(&self, revision: Revision) -> Option<Vec<SessionId>> {
        let changed = || self.sessions.changed.after(revision.get());
        (revision >= self.sessions.forgotten).then(|| changed().map(|(_, id)| *id).collect())
    }

    /// What nodes share, with the newest cut whose number ends in the same bits as `mark`, or the newest of all; `None`
    /// before there is anything.
    #[must_use]
    pub fn common(&self, mark: Option<u64>) -> Option<Common> {
        let cuts = &self.sessions.cuts;
        let last = cuts.last().map(|(number, _)| number);
        // The newest number that ends in these bits.
        let meant = |last: u64| match mark {
            None => Some(last),
            Some(mark) if mark >= limits::CUT_MARKS => None,
            Some(mark) => last.checked_sub(last.wrapping_sub(mark) % limits::CUT_MARKS),
        };
        let found = last.and_then(meant).filter(|number| *number > 0);
        let cut = found.and_then(|number| {
            let (_, places) = cuts
                .after(number - 1)
                .next()
                .filter(|(at, _)| *at == number)?
                .1;
            let places = places.clone();
            Some(Cut { number, places })
        });
        let next = cut.as_ref().and_then(|cut| cuts.after(cut.number).next());
        Some(Common {
            secret: self.sessions.secret?,
            cut,
            passed_ms: next.map_or(0, |(_, (made, _))| self.sessions.served_ms - made),
        })
    }

    pub(crate) fn change_sessions(&mut self, changes: Vec<(SessionId, SessionChange)>) -> Reply {
        let mut outcomes = Vec::with_capacity(changes.len());
        let mut changes = changes.into_iter();
        while changes.len() > 0 {
            let next = changes.as_slice().iter().take(FETCHED_TOGETHER);
            self.sessions.fetch(next.map(|(id, _)| id.hash64()));
            let next = changes.by_ref().take(FETCHED_TOGETHER);
            outcomes.extend(next.map(|(id, change)| self.change_session(id, change)));
        }
        Reply::Sessions(outcomes)
    }

    fn change_session(&mut self, id: SessionId, change: SessionChange) -> SessionOutcome {
        let next = self.windows.head().next();
        match self.sessions.change(id, change, next) {
            Ok(Effect::Another) => {
                self.take_revision();
                self.sessions.note_changed(id, next);
            }
            Ok(Effect::Noted) => {
                self.take_revision();
            }
            Ok(Effect::None) => {}
            Err(outcome) => return outcome,
        }
        SessionOutcome::Done
    }

    /// Makes a cut, and answers with it.
    pub(crate) fn cut(&mut self, secret: [u8; 16], places: Places) -> Reply {
        let secret = *self.sessions.secret.get_or_insert(secret);
        let cuts = &mut self.sessions.cuts;
        let number = cuts.last().map_or(0, |(number, _)| number) + 1;
        cuts.insert(number, (self.sessions.served_ms, places.clone()));
        if cuts.len() > limits::CUTS_MAX
            && let Some((oldest, _)) = cuts.first()
        {
            cuts.remove(oldest);
        }
        // Whoever asks for it, having asked how far the leader is, finds it.
        self.take_revision();
        let cut = Some(Cut { number, places });
        Reply::Common(Common {
            secret,
            cut,
            passed_ms: 0,
        })
    }
}
