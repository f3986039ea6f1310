//! A node takes the place of another while a second thing goes wrong: no majority is lost, and the change ends.

use std::time::Duration;

use halley_env::Rng as _;
use halley_log::{ClusterStatus, Standing};
use halley_shard::ChannelName;
use tokio::time::{Instant, sleep};

use crate::cluster::{self, Cluster, Seeded};

/// Longer than anything takes that nodes do by themselves here.
const PATIENCE: Duration = Duration::from_secs(180);
pub(crate) const NEVER: Duration = Duration::from_secs(3_600);
/// Bytes of an event that a slow line holds up.
pub(crate) const LARGE: usize = 1_100;

pub(crate) async fn until(what: &str, is_so: impl AsyncFn() -> bool) {
    let ends = Instant::now() + PATIENCE;
    while !is_so().await {
        assert!(Instant::now() < ends, "not in time: {what}");
        sleep(Duration::from_millis(50)).await;
    }
}

fn is_changing(status: &ClusterStatus) -> bool {
    status.notices.iter().any(|one| one.contains("under way"))
}

impl Cluster {
    pub(crate) async fn status(&self, at: usize) -> ClusterStatus {
        let replica = self.places[at].replica.as_ref().expect("it runs");
        let status = replica.admin().status(Duration::from_secs(10)).await;
        status.expect("it has a cluster")
    }

    /// Waits until `node` is that in every group, as `at` sees it.
    pub(crate) async fn wait_until_is(&self, at: usize, node: usize, standing: Standing) {
        let name = &self.places[node].name;
        until(&format!("{name} is a {standing:?}"), async || {
            let status = self.status(at).await;
            let mut members = status.members.iter();
            members.any(|one| one.name == *name && one.standing == standing)
                && !is_changing(&status)
        })
        .await;
    }

    /// Starts a node of another name and address, and waits until `at` has it for a learner.
    pub(crate) async fn join(&mut self, at: usize) -> usize {
        let new = self.add();
        self.start(new).await;
        self.wait_until_is(at, new, Standing::Learner).await;
        // Greetings go round once a second.
        sleep(Duration::from_secs(2)).await;
        new
    }

    pub(crate) async fn replace(&self, at: usize, old: usize, new: usize) {
        let admin = self.places[at].replica.as_ref().expect("it runs").admin();
        let [old, new] = [old, new].map(|index| &self.places[index].name);
        let replaced = admin.replace(old, new, Duration::from_secs(30)).await;
        replaced.expect("it is decided");
    }

    /// Waits until a node that was replaced has ended.
    pub(crate) async fn wait_for_end(&mut self, node: usize) {
        let ended = || self.places[node].ended.lock().expect("a list").clone();
        until("the replaced node ends", async || !ended().is_empty()).await;
        for why in ended() {
            assert!(why.contains("was replaced"), "{why}");
        }
        self.stop(node).await;
        self.places[node].ended.lock().expect("a list").clear();
    }

    /// Who leads `meta`, who else leads the shard, and the third one.
    pub(crate) async fn spread_leaders(&self) -> [usize; 3] {
        let leaders = async || {
            let groups = self.status(0).await.groups;
            let place = |group: usize| {
                let mut places = self.places.iter();
                places.position(|place| Some(&place.name) == groups[group].leader.as_ref())
            };
            let both = place(0).zip(place(1));
            both.filter(|(meta, shard)| meta != shard)
        };
        until("leaders are spread", async || leaders().await.is_some()).await;
        let (meta, shard) = leaders().await.expect("they stay so");
        [meta, shard, 3 - meta - shard]
    }

    pub(crate) async fn wait_until_leads(&self, node: usize) {
        let name = Some(&self.places[node].name);
        let leads = async || self.status(node).await.groups[1].leader.as_ref() == name;
        until("it leads the shard", leads).await;
    }

    pub(crate) fn cut_between(&self, one: usize, other: usize) {
        self.net.cut(&self.address(one), &self.address(other));
        self.net.cut(&self.address(other), &self.address(one));
    }
}

/// As when a node sends the command again because the answer was lost.
#[tokio::test(start_paused = true)]
async fn a_replacement_that_is_proposed_twice_succeeds_twice() {
    let mut cluster = Cluster::three(20).await;
    let new = cluster.join(0).await;
    tokio::join!(cluster.replace(0, 2, new), cluster.replace(1, 2, new));
    cluster.wait_until_is(0, new, Standing::Voter).await;
}

/// Its disk names two other voters, and both are gone.
#[tokio::test(start_paused = true)]
async fn a_voter_that_missed_a_replacement_makes_a_majority_with_the_newcomer() {
    let mut cluster = Cluster::three(1).await;
    cluster.stop(1).await;
    let new = cluster.join(0).await;
    cluster.replace(0, 2, new).await;
    cluster.wait_for_end(2).await;
    assert_eq!(cluster.publish(0, 10).await, 1);
    cluster.stop(0).await;
    cluster.stop(new).await;

    cluster.start(new).await;
    cluster.start(1).await;
    cluster.served(1).await;
    assert_eq!(cluster.publish(1, 10).await, 2);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_newcomer_refuses_an_old_copy_that_has_never_heard_of_it() {
    let mut cluster = Cluster::three(8).await;
    cluster.stop(1).await;
    let copy = cluster.places[1].disk.copy();
    cluster.start(1).await;
    cluster.served(1).await;
    let new = cluster.join(0).await;
    cluster.replace(0, 2, new).await;
    cluster.wait_for_end(2).await;
    cluster.stop(0).await;
    cluster.stop(1).await;
    cluster.stop(new).await;

    cluster.places[1].disk = copy;
    cluster.start(new).await;
    cluster.start(1).await;
    until("it is refused", async || {
        let notices = cluster.status(1).await.notices;
        notices.iter().any(|one| one.contains("an old copy"))
    })
    .await;
    assert!(cluster.publish_to(new, "/a", 10).await.is_err());
}

/// They are two of four nodes, and a majority of the voters before the change as of those after it.
#[tokio::test(start_paused = true)]
async fn the_two_that_stay_are_a_majority_in_the_middle_of_a_change() {
    let mut cluster = Cluster::three(2).await;
    let [leader, other, old] = cluster.spread_leaders().await;
    let new = cluster.join(leader).await;
    assert_eq!(cluster.publish(leader, 10).await, 1);
    cluster.stop(old).await;
    cluster.replace(leader, old, new).await;
    // Between the leader's two looks at the newcomer.
    sleep(Duration::from_millis(250)).await;
    cluster.stop(other).await;
    until("the change's first step is in the log", async || {
        let meta = cluster.status(leader).await.groups.swap_remove(0);
        meta.progress.len() == 4 && meta.progress.iter().any(|one| one.index > meta.committed)
    })
    .await;
    cluster.stop(new).await;
    cluster.stop(leader).await;

    cluster.start(leader).await;
    cluster.start(other).await;
    cluster.served(leader).await;
    assert_eq!(cluster.publish(leader, 10).await, 2);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_missed_its_own_replacement_hands_its_shard_over() {
    let mut cluster = Cluster::three(3).await;
    let [leader, old, _] = cluster.spread_leaders().await;
    let new = cluster.join(leader).await;
    cluster.cut_between(leader, old);
    cluster.replace(leader, old, new).await;
    let is_out = async || cluster.status(leader).await.groups[0].progress.len() == 3;
    until("`meta` has let it go", is_out).await;

    cluster.net.heal();
    cluster.wait_until_is(leader, new, Standing::Voter).await;
    cluster.wait_for_end(old).await;
    assert_eq!(cluster.publish(new, 10).await, 1);
    cluster.assert_nobody_ended();
}

/// It has the change from the shard's log alone.
#[tokio::test(start_paused = true)]
async fn a_leader_whose_node_table_is_behind_does_not_undo_a_replacement() {
    let mut cluster = Cluster::three(4).await;
    let [leader, old, behind] = cluster.spread_leaders().await;
    let new = cluster.join(leader).await;
    cluster.cut_between(leader, behind);
    cluster.cut_between(old, behind);
    cluster.replace(leader, old, new).await;
    cluster.wait_for_end(old).await;
    cluster.wait_until_leads(new).await;
    // It has an event more than the other one that could lead.
    cluster.net.slow_down(&cluster.address(leader), NEVER);
    cluster.publish(new, LARGE).await;
    let replica = cluster.places[new].replica.as_ref().expect("it runs");
    replica.hand_over(Duration::from_secs(5)).await;
    cluster.wait_until_leads(behind).await;

    sleep(Duration::from_secs(5)).await;
    let members = cluster.status(behind).await.groups.swap_remove(1).progress;
    assert_eq!(members.len(), 3, "{members:?}");
}

/// With a voter down, the newcomer would be needed for every entry.
#[tokio::test(start_paused = true)]
async fn a_newcomer_that_has_just_died_gets_no_vote() {
    let mut cluster = Cluster::three(5).await;
    cluster.stop(1).await;
    let new = cluster.join(0).await;
    cluster.stop(new).await;
    cluster.replace(0, 2, new).await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!(cluster.publish(0, 10).await, 1);

    cluster.start(new).await;
    cluster.wait_for_end(2).await;
    assert_eq!(cluster.publish(0, 10).await, 2);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_newcomer_that_lacks_one_event_gets_no_vote() {
    let mut cluster = Cluster::three(6).await;
    let new = cluster.join(0).await;
    cluster.net.slow_down(&cluster.address(new), NEVER);
    cluster.publish(0, LARGE).await;
    cluster.replace(0, 2, new).await;
    sleep(Duration::from_secs(30)).await;
    cluster.assert_nobody_ended();

    cluster.net.heal();
    cluster.wait_for_end(2).await;
}

/// It votes in one shard by then, which has no majority without it.
#[tokio::test(start_paused = true)]
async fn a_newcomer_that_is_replaced_in_turn_goes_on_while_a_group_needs_it() {
    let mut cluster = Cluster::new(3, 7);
    cluster.start_all().await;
    cluster.served(0).await;
    let (first, second) = (cluster.join(0).await, cluster.join(0).await);
    let mut of_shards = ["/a", "/b", "/c", "/d", "/e"];
    of_shards.sort_by_key(|name| ChannelName::parse(name).expect("a name").hash64() % 2);
    let [moved, .., waiting] = of_shards;
    for (slow, channel) in [(second, moved), (first, waiting)] {
        cluster.net.slow_down(&cluster.address(slow), NEVER);
        for _ in 0..1_100 {
            cluster.publish_to(0, channel, LARGE).await.expect("stored");
        }
        sleep(Duration::from_secs(1)).await;
    }
    let leader = cluster.leader().await;
    let (old, down) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.replace(leader, old, first).await;
    let has_moved = async || cluster.status(leader).await.groups[1].progress.len() == 4;
    until("one shard has let the old one go", has_moved).await;
    cluster.stop(down).await;
    cluster.replace(leader, first, second).await;
    sleep(Duration::from_secs(30)).await;
    cluster.assert_nobody_ended();
    cluster.publish_to(leader, moved, 10).await.expect("stored");

    cluster.net.heal();
    cluster.wait_until_is(leader, second, Standing::Voter).await;
    cluster.wait_for_end(first).await;
    cluster.wait_for_end(old).await;
}

/// Three founders and two newcomers, to which things happen by chance.
struct Run {
    cluster: Cluster,
    /// Who has ended for being replaced.
    retired: Vec<usize>,
    /// Each publish has a channel of its own, named by its place here; whether it was acknowledged.
    published: Vec<bool>,
}

impl Run {
    const NODES: usize = 5;

    fn runs(&self, node: usize) -> bool {
        self.cluster.places[node].replica.is_some()
    }

    fn running(&self) -> Vec<usize> {
        (0..Self::NODES).filter(|node| self.runs(*node)).collect()
    }

    async fn start(&mut self, node: usize) {
        if !self.runs(node) && !self.retired.contains(&node) {
            self.cluster.start(node).await;
        }
    }

    /// Lets time pass; who has ended by then is gone for good.
    async fn wait(&mut self, time: Duration) {
        sleep(time).await;
        for node in self.running() {
            if !self.cluster.places[node]
                .ended
                .lock()
                .expect("a list")
                .is_empty()
            {
                self.cluster.wait_for_end(node).await;
                self.retired.push(node);
            }
        }
    }

    /// Whether an event was stored.
    async fn publish(&mut self, at: usize) -> bool {
        let channel = format!("/{}", self.published.len());
        let is_stored = self.cluster.publish_to(at, &channel, 10).await.is_ok();
        self.published.push(is_stored);
        is_stored
    }

    async fn assert_nothing_lost(&self) {
        let at = self.running()[0];
        for number in (0..self.published.len()).filter(|number| self.published[*number]) {
            let next = self.cluster.publish_to(at, &format!("/{number}"), 10).await;
            assert_eq!(next, Ok(2), "channel {number}");
        }
    }

    async fn strike(&mut self, draw: &impl Fn(usize) -> usize) {
        let (node, other) = (draw(Self::NODES), draw(Self::NODES));
        let Some(replica) = self.cluster.places[node].replica.clone() else {
            return self.start(node).await;
        };
        match draw(8) {
            0 => self.cluster.cut_power(node).await,
            1 | 2 if node != other => self.cluster.cut_between(node, other),
            1..=3 => self.cluster.net.heal(),
            4 => _ = self.publish(node).await,
            _ => {
                let [old, new] = [other, 3 + draw(2)].map(|at| &self.cluster.places[at].name);
                let within = Duration::from_millis(300);
                let _often_refused = replica.admin().replace(old, new, within).await;
            }
        }
    }

    /// Whether all that run know of no change under way, and none of them is retired.
    async fn is_settled(&self) -> bool {
        for node in self.running() {
            let status = self.cluster.status(node).await;
            let members = status.members.iter();
            let members = members.filter(|one| one.standing != Standing::Retired);
            if members.count() != self.running().len() || is_changing(&status) {
                return false;
            }
        }
        true
    }

    async fn tell(&self) -> String {
        let mut told = Vec::new();
        for node in self.running() {
            let ClusterStatus {
                answered_by,
                groups,
                notices,
                ..
            } = self.cluster.status(node).await;
            told.push(format!("{answered_by}: {notices:?} {groups:?}"));
        }
        told.join("\n")
    }
}

async fn replace_under_faults(seed: u64) {
    let rng = Seeded::new(seed);
    let draw = |below: usize| usize::try_from(rng.next_u64() % below as u64).expect("small");
    let mut run = Run {
        cluster: Cluster::three(seed).await,
        retired: Vec::new(),
        published: Vec::new(),
    };
    for _ in 3..Run::NODES {
        run.cluster.join(0).await;
    }
    for _ in 0..4 + draw(30) {
        run.strike(&draw).await;
        run.wait(Duration::from_millis(16 << draw(9))).await;
    }

    let lost = draw(Run::NODES);
    for node in run.running() {
        if node == lost || draw(2) == 0 {
            run.cluster.cut_power(node).await;
        }
    }
    run.cluster.net.heal();
    for node in (0..Run::NODES).filter(|node| *node != lost) {
        run.start(node).await;
    }
    let ends = Instant::now() + PATIENCE;
    while !run.publish(run.running()[draw(run.running().len())]).await {
        assert!(
            Instant::now() < ends,
            "seed {seed}: nothing is stored\n{}",
            run.tell().await
        );
        run.wait(Duration::from_secs(1)).await;
    }

    run.start(lost).await;
    let ends = Instant::now() + PATIENCE;
    while !run.is_settled().await {
        assert!(
            Instant::now() < ends,
            "seed {seed}: not settled\n{}",
            run.tell().await
        );
        run.wait(Duration::from_secs(1)).await;
    }
    run.assert_nothing_lost().await;
    for node in run.running() {
        run.cluster.stop(node).await;
    }
}

#[test]
fn any_one_node_may_be_lost_after_replacements_under_faults() {
    let fails = |seed: &u64| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a runtime");
        std::panic::catch_unwind(|| runtime.block_on(replace_under_faults(*seed))).is_err()
    };
    let failed: Vec<_> = cluster::seeds(0..30).filter(fails).collect();
    assert_eq!(failed, [0_u64; 0]);
}
