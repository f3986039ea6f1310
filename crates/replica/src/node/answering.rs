//! What a node answers to others.

use std::sync::{Arc, atomic::Ordering};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream, stream::BoxStream};
use halley_env::BoxFuture;
use halley_shard::{ClusterId, level};
use halley_store::GroupId;

use super::{Node, begin::META, held};
use crate::{
    Answering, Lane, Stream,
    admission::LogMark,
    formation::Hello,
    group::Unanswered,
    identity::{Incarnation, NodeId},
    limits,
    meta::{MetaCommand, Process},
    packer::Outcome,
    packet::Packet,
    question::{Ask, KnownForm, KnownLast, LaneHead, Question, Said, Say, StartForm},
    raft::{Answer, message},
    submit::{Taken, submit_lane},
};

/// The way in.
#[derive(Debug)]
pub(crate) struct NodeAnswering(pub(crate) Arc<Node>);

impl Answering for NodeAnswering {
    fn ask(&self, question: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(async move {
            let say = match Question::decode(question) {
                Ok(question) => self.0.answer(question).await,
                Err(error) => Say::Refused(error.to_string()),
            };
            let said = Said {
                cluster: self.0.asker.cluster(),
                from: self.0.me().get(),
                say: Some(say),
            };
            said.encode()
        })
    }

    fn open(&self, lane: Lane, mut up: Stream) -> BoxStream<'static, Bytes> {
        let node = Arc::clone(&self.0);
        let opening = async move {
            let head = up.next().await.and_then(Result::ok);
            let head = head.and_then(|bytes| message::decode::<LaneHead>("head", bytes).ok());
            let Some(head) = head else {
                return stream::empty().boxed();
            };
            let checked = node.check(head.cluster, head.to);
            if let Err(reason) = checked.and_then(|()| node.check_standing(head.from)) {
                node.tell_refusal(head.from, &reason);
                return stream::empty().boxed();
            }
            // Planted: see docs/internals/planted-bugs.md.
            if matches!(lane, Lane::Append | Lane::Snapshot)
                && !cfg!(halley_bug = "old_disk_takes_entries")
            {
                // Behind a disk that hangs, each new stream would only fill more memory.
                if node.hung_disk.others_go_on() || !node.takes_entries(head.from).await {
                    return stream::empty().boxed();
                }
                up = node.until_old(up);
            }
            node.take_lane(lane, head, up)
        };
        stream::once(opening).flatten().boxed()
    }
}

impl Node {
    /// Says that a stream of `from` was refused; who comes again and again is named now and then only.
    fn tell_refusal(&self, from: u64, reason: &str) {
        let now = self.env.clock.monotonic();
        let mut refused = held(&self.refused);
        refused.retain(|_, told| now < *told + limits::REFUSAL_TOLD_EVERY);
        if refused.len() < limits::REFUSED_MAX && !refused.contains_key(&from) {
            refused.insert(from, now);
            tracing::warn!(
                reason,
                from = format_args!("{from:016x}"),
                "a stream was refused"
            );
        }
    }

    /// Whether a message to `to` of `cluster` is for this node.
    fn check(&self, cluster: u64, to: u64) -> Result<(), String> {
        let own = self.asker.cluster();
        if own == 0 {
            return Err("this node belongs to no cluster yet".into());
        }
        if cluster != own {
            let [own, cluster] = [own, cluster].map(ClusterId::new);
            return Err(format!(
                "this node belongs to cluster {own}, not to {cluster}"
            ));
        }
        if to != self.me().get() {
            return Err(format!("this is node {}, not {to:016x}", self.me()));
        }
        Ok(())
    }

    /// Whether `from` still counts: a node that was replaced does until its replacement has reached every group.
    fn check_standing(&self, from: u64) -> Result<(), String> {
        if NodeId::new(from).is_some_and(|from| self.is_let_go(from)) {
            return Err(format!(
                "node {from:016x} was replaced: its disk may not come back"
            ));
        }
        Ok(())
    }

    async fn answer(self: &Arc<Self>, question: Question) -> Say {
        let Question {
            cluster,
            from,
            to,
            group,
            process,
            ask,
        } = question;
        let Some(ask) = ask else {
            return Say::Refused("an empty question".into());
        };
        if let Ask::Greet(hello) = ask {
            return self.greeted(&hello).await;
        }
        if let Err(reason) = self.check(cluster, to) {
            return Say::Refused(reason);
        }
        // A node that was replaced learns that from its announcement.
        let is_announcement = matches!(ask, Ask::Known(_) | Ask::Meta(_));
        if let Err(reason) = self.check_standing(from)
            && !is_announcement
        {
            return Say::Refused(reason);
        }
        let group = GroupId(u16::try_from(group).unwrap_or(u16::MAX));
        match ask {
            Ask::Known(start) => self.known(from, start),
            Ask::Level(()) => Say::Level(level::KNOWN),
            Ask::Version(()) => Say::Version(env!("CARGO_PKG_VERSION").to_owned()),
            Ask::Clock(()) => Say::Clock(self.env.clock.wall_ms()),
            Ask::SlowDisk(()) => Say::SlowDisk(!self.votes_in_time()),
            Ask::Meta(command) => self.propose_meta_for(from, command).await,
            Ask::Barrier(()) if group == META => self.decisions_here().await,
            Ask::Barrier(()) => self.barrier_here(group).await,
            // Taking a leadership over begins with a vote for oneself.
            Ask::Vote(_)
            | Ask::PreVote(_)
            | Ask::Transfer(_)
            | Ask::Votes(())
            | Ask::Contacts(())
                if !self.voting.load(Ordering::Acquire) =>
            {
                Say::Refused("this node may not vote yet".into())
            }
            Ask::Heartbeat(_) if !self.takes_entries(from).await => Say::Refused("old disk".into()),
            Ask::Votes(()) => self
                .takes_leaderships()
                .map_or_else(Say::Refused, Say::Done),
            Ask::Contacts(()) => self.say_contacts(),
            ask => self.answer_for(group, from, Process(process), ask).await,
        }
    }

    /// Answers what a `process` of `from` asks one group.
    async fn answer_for(&self, group: GroupId, from: u64, process: Process, ask: Ask) -> Say {
        let Some(found) = self.group(group) else {
            return Say::Refused("no such group here yet".into());
        };
        // A candidate syncs its own vote, and its entries with it. A pre-vote may name an entry that is not on the disk yet.
        if let Ask::Vote(form) = &ask
            && let (Some(node), Some(last)) = (NodeId::new(from), form.last)
        {
            let mark = LogMark {
                term: last.term,
                index: last.index,
            };
            self.asker.memory().logged(node, process, group.0, mark);
        }
        match ask {
            // A group that waits for the disk has not noticed that another node leads.
            Ask::Progress(()) if self.hung_disk.told().is_some() => Say::Elsewhere(0),
            Ask::Progress(()) => match found.progress() {
                Some(progress) => Say::Progress(progress),
                None => Say::Elsewhere(found.leader().map_or(0, NodeId::get)),
            },
            ask => found.answer(ask).await,
        }
    }

    /// A greeting, with what it offers written down before the answer says so.
    async fn greeted(self: &Arc<Self>, hello: &Bytes) -> Say {
        let hello = match Hello::decode(hello) {
            Ok(hello) => hello,
            Err(error) => return Say::Refused(error.to_string()),
        };
        self.note_hello(&hello);
        let now = self.env.clock.monotonic();
        {
            let mut formation = held(&self.formation);
            match &hello.offer {
                Some(record) => {
                    if let Err(reason) = formation.offered(&hello.greeting, record, now) {
                        tracing::warn!(%reason, "a formation record was refused");
                    }
                }
                None => formation.heard(None, &hello.greeting, now),
            }
        }
        if hello.offer.is_some() {
            // The node's own task writes it down: this one ends when its caller gives up.
            self.record_written().await;
        }
        Say::Greeting(held(&self.formation).greeting().encode())
    }

    /// Waits until no record is being written, for a while.
    async fn record_written(&self) {
        let clock = &self.env.clock;
        let ends = clock.monotonic() + limits::GREET_MAX;
        while held(&self.formation).is_storing() && clock.monotonic() < ends {
            clock.sleep(limits::FORM_EVERY).await;
        }
    }

    /// Whether this node may vote, and no write has lately taken too long for that.
    pub(super) fn votes_in_time(&self) -> bool {
        self.voting.load(Ordering::Acquire) && !self.hung_disk.was_slow()
    }

    /// Whether this node takes leaderships over.
    ///
    /// # Errors
    /// Why it does not, for people.
    pub(super) fn takes_leaderships(&self) -> Result<(), String> {
        if self.contacts.are_too_few() {
            return Err("this node is in contact with too few others".into());
        }
        self.is_fit_to_lead()
    }

    /// The same, whomever it is in contact with: not while it hands its own over, is being replaced, has a wrong clock, is too
    /// slow, or its disk is full or late.
    ///
    /// # Errors
    /// Why it is not, for people.
    pub(super) fn is_fit_to_lead(&self) -> Result<(), String> {
        if self.handing_over.load(Ordering::Acquire) {
            return Err("this node is going down".into());
        }
        if self.is_replaced() {
            return Err("this node is being replaced".into());
        }
        if self.hung_disk.is_late() {
            return Err("this node waits for its disk".into());
        }
        if self.too_slow.is_so() {
            return Err("this node is too slow".into());
        }
        if let Some(why) = self.noticed("clock") {
            return Err(why);
        }
        self.proposals_may_go_on()
            .map_err(|error| error.to_string())
    }

    /// What this node knows of a node that was started again; its own start is remembered.
    fn known(&self, from: u64, start: StartForm) -> Say {
        let Some(node) = NodeId::new(from) else {
            return Say::Refused("no node".into());
        };
        // What was announced may be in a snapshot alone: without the table it would seem that nobody was.
        let Some(meta) = self.meta() else {
            return Say::Refused("its log is not open yet".into());
        };
        if let Some(record) = meta.machine.with(|state| state.node(node).cloned()) {
            self.asker
                .memory()
                .started(node, record.incarnation, record.process);
        }
        let incarnation = Incarnation::new(start.incarnation);
        let known = self
            .asker
            .memory()
            .answer(node, incarnation, Process(start.process));
        Say::Known(KnownForm {
            incarnation: known.incarnation.map(Incarnation::get),
            last: known
                .last
                .iter()
                .map(|(group, mark)| KnownLast {
                    group: u32::from(*group),
                    term: mark.term,
                    index: mark.index,
                })
                .collect(),
        })
    }

    async fn barrier_here(&self, group: GroupId) -> Say {
        let shard = self.shards().iter().find(|shard| shard.group.id() == group);
        let Some(shard) = shard else {
            return Say::Refused("no such shard here yet".into());
        };
        match shard.barrier().await {
            Ok(revision) => Say::Revision(revision.get()),
            Err(Unanswered::Elsewhere(leader)) => Say::Elsewhere(leader.map_or(0, NodeId::get)),
            Err(Unanswered::Unknown) => Say::Elsewhere(0),
        }
    }

    /// Has a command decided for `from`, who is told who else leads; a node that is no member may not find that one.
    async fn propose_meta_for(&self, from: u64, command: Bytes) -> Say {
        let said = self.propose_meta_here(command.clone()).await;
        let is_member = self.meta().is_some_and(|meta| {
            let Some(from) = NodeId::new(from) else {
                return false;
            };
            meta.machine.with(|state| {
                let learners = state.learners();
                let mut asking = held(&self.asking);
                asking.retain(|node, _| learners.contains(node));
                if learners.contains(&from) {
                    asking.insert(from, self.env.clock.monotonic());
                }
                state.node(from).is_some() && !state.is_retired(from)
            })
        });
        match said {
            Say::Elsewhere(leader) if !is_member && leader != self.me().get() => {
                let Some(leader) = NodeId::new(leader) else {
                    return said;
                };
                let ask = Ask::Meta(command);
                let asked = self.asker.ask(leader, META.0, ask, limits::ASK_MAX / 2);
                asked.await.unwrap_or(said)
            }
            said => said,
        }
    }

    /// Proposes a command for the cluster's own state, if this node leads it.
    pub(super) async fn propose_meta_here(&self, command: Bytes) -> Say {
        if let Err(error) = MetaCommand::decode(&command) {
            return Say::Refused(error.to_string());
        }
        let Some(meta) = self.meta() else {
            return Say::Elsewhere(0);
        };
        match meta.group.have_applied(command).await {
            Ok(Answer::Meta(reply)) => Say::Meta(self.not_before_its_time(reply).encode()),
            Ok(_) | Err(Unanswered::Unknown) => Say::Refused("the outcome is unknown".into()),
            Err(Unanswered::Elsewhere(leader)) => Say::Elsewhere(leader.map_or(0, NodeId::get)),
        }
    }

    fn take_lane(
        self: Arc<Self>,
        lane: Lane,
        head: LaneHead,
        up: Stream,
    ) -> BoxStream<'static, Bytes> {
        let id = GroupId(u16::try_from(head.group).unwrap_or(u16::MAX));
        let brim = self.ground.brim.load(Ordering::Acquire);
        match (lane, self.group(id)) {
            (Lane::Append | Lane::Snapshot, _) if brim => stream::empty().boxed(),
            (Lane::Submit, _) => submit_lane(up, move |group, packet| {
                self.take_submission(GroupId(group), packet)
            }),
            (Lane::Append, Some(group)) => {
                let mut answers = Arc::clone(&group).append_lane(&head, up);
                if !head.only_news {
                    // Raft answers heartbeats without the disk. A leader would count on a follower that stores nothing.
                    let node = Arc::clone(&self);
                    let stores = move |_: &Bytes| {
                        std::future::ready(!group.refuses_entries() && !node.log_stands_still())
                    };
                    answers = answers.take_while(stores).boxed();
                }
                self.watched(head.from, answers)
            }
            (Lane::Snapshot, Some(group)) => self.snapshot_lane(group, head, up),
            (Lane::Append | Lane::Snapshot, None) => stream::empty().boxed(),
        }
    }

    /// Takes a packet that another node sent here as to its leader.
    fn take_submission(&self, group: GroupId, packet: Packet) -> Taken {
        let elsewhere = |leader| Err(Outcome::Unanswered(Unanswered::Elsewhere(leader)));
        let shard = self.shards().iter().find(|shard| shard.group.id() == group);
        let Some(shard) = shard else {
            return elsewhere(None);
        };
        if !shard.group.leads() {
            return elsewhere(shard.group.leader());
        }
        if self.reach.is_alone(group) || self.awaits_settings(shard) {
            return elsewhere(None);
        }
        let pushed = shard.packer.push(packet);
        pushed.map(|(_, outcome)| outcome).map_err(Outcome::Failed)
    }
}
