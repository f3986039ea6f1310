//! Clients that confirm nothing and give requests up, which go on waiting, among nodes that lag, are slow and stop. Seeded.

use std::{
    cell::{Cell, RefCell},
    sync::Mutex,
};

use halley_env::Rng;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::{
    cohort::Serving,
    lagging::{Gate, node_behind},
    model::Seeded,
    publishers::Following,
    *,
};

const SEEDS: u64 = 60;
const EVENTS: u64 = 12;

#[derive(Debug)]
struct SeededRng(Mutex<Seeded>);

impl Rng for SeededRng {
    fn fill(&self, bytes: &mut [u8]) {
        let mut seeded = self.0.lock().expect("a lock");
        bytes.fill_with(|| seeded.below(256) as u8);
    }
}

struct Run {
    nodes: Nodes,
    rng: SeededRng,
    asked: [RefCell<Node>; 3],
    /// Nothing fails any more.
    is_calm: Cell<bool>,
}

#[derive(Clone)]
struct Node {
    sessions: Sessions,
    gate: Arc<Gate>,
    cohorts: Option<Arc<Serving>>,
}

impl Node {
    fn start(nodes: &Nodes, rng: &SeededRng) -> Self {
        let away_ms = (rng.below(3) == 0).then(|| rng.below(1_500));
        let gate = Gate::away(Duration::from_millis(away_ms.unwrap_or(0)));
        Self {
            sessions: node_behind(nodes, &gate),
            gate,
            cohorts: (rng.below(2) == 0).then(Arc::default),
        }
    }

    /// Its client may read for as long as is `left`, if there is an end to that.
    async fn connect(&self, asked: Asked, left: Option<Duration>) -> Result<Answered, Refused> {
        if let (Some(cohorts), None) = (&self.cohorts, left) {
            return cohorts.connect(&self.sessions, asked).await;
        }
        let mut connecting = self.sessions.take_up(asked).await?;
        connecting.wait_at_most(left.unwrap_or(Duration::MAX));
        connecting.answer().await
    }
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut env = Env::system();
        env.rng = Arc::new(SeededRng(Seeded(!seed).into()));
        env.clock = Arc::new(Following(env.clock));
        let nodes = nodes_on(
            &env,
            1 + u16::from(seed.is_multiple_of(2)),
            Settings::default(),
        );
        let rng = SeededRng(Seeded(seed).into());
        Self {
            asked: [(); 3].map(|()| Node::start(&nodes, &rng).into()),
            nodes,
            rng,
            is_calm: false.into(),
        }
    }

    fn up_to(&self, seconds: u64) -> Duration {
        Duration::from_millis(1 + self.rng.below(seconds * 1_000))
    }

    fn fails(&self, one_in: u64) -> bool {
        !self.is_calm.get() && self.rng.below(one_in) == 0
    }

    fn any_node(&self) -> &RefCell<Node> {
        &self.asked[self.rng.below(3) as usize]
    }

    async fn publish_and_disturb(&self) {
        for event in 1..=EVENTS {
            sleep(self.up_to(20)).await;
            let node = self.any_node();
            match self.fails(3) {
                true => node
                    .replace(Node::start(&self.nodes, &self.rng))
                    .sessions
                    .leave(),
                false => node.borrow().gate.set_closed(self.fails(3)),
            }
            sleep(self.up_to(3)).await;
            self.nodes.publish("/a", event).await;
        }
        self.asked
            .iter()
            .for_each(|node| node.borrow().gate.set_closed(false));
        self.is_calm.set(true);
    }

    /// What a client hears. After a failure Faye's `repeats` its request; CometD's sends a new one that does not wait.
    async fn listen(&self, name: &Name, repeats: bool) -> Vec<String> {
        let (mut heard, mut given_up) = (Vec::new(), Vec::new());
        let (mut next, mut request) = (asked(name, 1, 0, LONG), 1);
        for step in 0..1_000 {
            let is_last = self.is_calm.get() && !next.wait.is_zero();
            let lagging = Arc::clone(&self.any_node().borrow().gate);
            lagging.keep(&self.nodes, name).await;
            // The copy is older than the log then, or as old until the request is given something.
            if self.rng.below(2) == 0 {
                self.nodes.publish("/other", step).await;
            }
            let (node, sent) = (self.any_node().borrow().clone(), next.clone());
            let left = self.fails(4).then(|| self.up_to(20));
            let mut asking = JoinSet::new();
            let delay = (name.is_numbered() && self.fails(3)).then(|| self.up_to(90));
            asking.spawn(async move {
                if let Some(delay) = delay {
                    sleep(delay).await;
                }
                node.connect(sent, left).await
            });
            let patience = if delay.is_some() || self.fails(3) {
                self.up_to(5)
            } else {
                2 * LONG
            };
            let began = Instant::now();
            let answered = timeout(patience, asking.join_next()).await.ok().flatten();
            let answered = answered.and_then(|it| it.expect("no panic").ok());
            given_up.push(asking);
            if let Some(answered) = answered.filter(|_| !self.fails(5)) {
                let mut new = words(&answered);
                // A late request may have ended its wait.
                let is_cut_short = name.is_numbered() && (answered.again || began.elapsed() < LONG);
                if is_last && new.is_empty() && !is_cut_short {
                    break;
                }
                new.retain(|word| repeats || !answered.again || !heard.contains(word));
                heard.extend(new);
                request += 1;
                next = asked(name, request, 0, LONG);
            } else if !repeats {
                request += 1;
                next = asked(name, request, 0, Duration::ZERO);
            }
            if next.holds {
                // As of a crowded tab.
                next.is_alone = !self.fails(4);
                next.wait = if next.is_alone { LONG } else { Duration::ZERO };
            }
            sleep(self.up_to(4)).await;
        }
        heard
    }
}

#[tokio::test(start_paused = true)]
async fn every_event_is_heard_once_and_in_order() {
    let all: Vec<_> = (1..=EVENTS).map(|event| format!("/a={event}")).collect();
    for (seed, repeats) in (0..SEEDS).flat_map(|seed| [(seed, true), (seed, false)]) {
        let run = Run::new(seed);
        let name = run.nodes.open(false).await;
        run.nodes.subscribe(1, &name, &["/a"]).await;
        let (heard, ()) = tokio::join!(run.listen(&name, repeats), run.publish_and_disturb());
        assert_eq!(heard, all, "seed {seed}, repeats: {repeats}");
    }
}

#[tokio::test(start_paused = true)]
async fn faye_hears_every_event_once_however_late_its_requests_arrive() {
    let all: Vec<_> = (1..=EVENTS).map(|event| format!("/a={event}")).collect();
    for seed in 0..SEEDS {
        let run = Run::new(seed);
        let name = run.nodes.open_numbered().await;
        run.nodes.subscribe(1, &name, &["/a"]).await;
        let (heard, ()) = tokio::join!(run.listen(&name, true), run.publish_and_disturb());
        assert_eq!(heard, all, "seed {seed}");
    }
}
