//! One run of one cluster: begun, struck for its time, settled and judged.
//!
//! Invariant: whatever becomes of a run, its history is judged; what went well leaves nothing behind, what did not leaves
//! its history and its logs.

use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail};
use halley_checker::{
    Rule, Verdict,
    history::{History, Terms},
};

use super::{
    KEPT, TRIMMED, Wanted,
    drives::{self, Dealt},
    retention,
};
use crate::{
    fault::Kind,
    load::{Door, LoadPlan},
    plan::Plan,
    report::{self, Run},
    story::{self, Stage, storm},
    strike::Field,
    world::{probe, shim::DiskMode},
};

/// How long anything may take to be delivered once faults are over, and every subscriber to have read everything:
/// on two cores, debug builds, busy with compiling beside, it took 1.6 to 2.6 s.
const LIVENESS: Duration = Duration::from_secs(20);
/// After so long nobody waits any more for subscribers that have not read everything: longer, so that whoever is late is
/// found, and so is whoever never comes.
pub(crate) const SETTLES_WITHIN: Duration = Duration::from_secs(120);
/// For how long a key is remembered, ten minutes, less what clocks that keep time may differ.
pub(crate) const KEYS_KEPT: Duration = Duration::from_secs(10 * 60 - 30);
/// How long a node may take to be ready once its power is back.
const READY_WITHIN: Duration = Duration::from_secs(120);
/// How much longer a run may take until what it owes has struck.
const LONGER: Duration = Duration::from_secs(120);

/// What a cluster has to bear, and how it is struck.
#[derive(Debug)]
pub(super) struct Course {
    pub(super) name: &'static str,
    /// What everything is drawn from.
    pub(super) seed: u64,
    /// Seed and minutes as they were asked for, so that the run can be asked for again.
    pub(super) given: (u64, f64),
    pub(super) plan: Plan,
    /// How long faults go on.
    pub(super) time: Duration,
    /// Whether it goes on for a while when a kind of fault has not struck.
    pub(super) makes_up: bool,
    /// Most bytes that an event is made longer by; `None`: as usual.
    pub(super) padding_max: Option<usize>,
    /// Least and most time that a subscriber stays at a node, milliseconds; `None`: as usual.
    pub(super) stay_ms: Option<(u64, u64)>,
    /// Events that are retained of `/load/keep/N` and of `/load/trim/N`.
    pub(super) retained: (u64, u64),
    /// What its nodes are told beside.
    pub(super) arguments: Vec<String>,
    /// Of each replica.
    pub(super) disk_bytes: u64,
    /// What was asked for instead.
    pub(super) given_disk_bytes: Option<u64>,
    pub(super) drive: Drive,
    /// Syncs of its replicas do nothing: what is acknowledged is not on their disks.
    pub(super) lying: bool,
}

/// How faults are dealt.
#[derive(Debug)]
pub(super) enum Drive {
    /// These kinds, at the same time.
    Storm(Vec<Kind>),
    /// The power of all nodes, again and again.
    PowerCuts,
    /// A file of a stopped node, again and again.
    Damage,
}

/// What a run came to.
struct Played {
    run: Run,
    history: History,
    dealt: Dealt,
    /// What went wrong, beside what the history shows.
    problems: Vec<String>,
}

impl Course {
    /// A course of three replicas under the usual load.
    pub(super) fn new(name: &'static str, wanted: &Wanted, drive: Drive) -> Self {
        Self {
            name,
            seed: wanted.seed,
            given: (wanted.seed, wanted.minutes),
            plan: Plan::of(wanted.seed, 3),
            time: wanted.time,
            makes_up: false,
            padding_max: None,
            stay_ms: None,
            retained: (KEPT, TRIMMED),
            arguments: Vec::new(),
            disk_bytes: story::DISK,
            given_disk_bytes: wanted.disk_bytes,
            drive,
            lying: false,
        }
    }

    /// Runs it; gives the kinds that struck. Of a storm those of `owed` come first.
    ///
    /// # Errors
    /// What was broken, could not be done or did not recover.
    pub(super) async fn run(
        &self,
        stage: &Stage,
        owed: BTreeSet<Kind>,
    ) -> anyhow::Result<BTreeSet<Kind>> {
        println!("== {}: {:?}", self.name, self.plan);
        let (seed, _) = self.given;
        let name = format!("{}-{seed}-{}", self.name, self.plan.replicas);
        let stage = Stage {
            directory: stage.directory.join(name),
            ..stage.clone()
        };
        let directory = &stage.directory;
        emptied(directory)?;
        let left = || format!("what is left of it: {}", directory.display());
        let told = [retention(self.retained), self.arguments.clone()].concat();
        let load = |nodes| self.load(nodes);
        let disk_bytes = self.given_disk_bytes.unwrap_or(self.disk_bytes);
        let field = story::begin(&stage, &self.plan, load, &told, disk_bytes).await;
        let played = self.play(field.with_context(left)?, owed).await;
        let verdict = report::verdict(&played.history);
        report::ledger(&played.run, &verdict, played.problems.len());
        let sound = if self.lying {
            control(played.dealt.cuts(), &verdict, &played.problems)
        } else {
            report::sound(&verdict, &played.problems)
        };
        if sound.is_err() {
            report::keep(&played.history, directory)?;
        } else {
            report::tidy(directory);
        }
        sound.with_context(left)?;
        Ok(played.dealt.struck.into_keys().collect())
    }

    async fn play(&self, field: Arc<Field>, owed: BTreeSet<Kind>) -> Played {
        let start = Instant::now();
        let mut dealt = Dealt::default();
        let mut problems = Vec::new();
        let mut peace = self.strike(&field, owed, &mut dealt).await;
        let took = start.elapsed();
        if peace.is_ok() {
            let within = if self.lying { LIVENESS } else { SETTLES_WITHIN };
            peace = story::settle(&field, within).await;
        }
        if let Err(error) = peace {
            println!("  it did not come to its end: {error:#}");
            problems.push(format!("{error:#}"));
            story::salvage(&field).await;
        }
        tell_shortages(&field).await;
        let (history, wrong) = story::end(&field).await;
        problems.extend(wrong);
        let (seed, minutes) = self.given;
        let flag = |bytes: u64| format!("; `--disk-mib {}`", bytes >> 20);
        let disks = self.given_disk_bytes.map(flag).unwrap_or_default();
        let run = Run {
            name: self.name,
            seed,
            nodes: format!("{} + {}", self.plan.replicas, self.plan.edges),
            minutes,
            took,
            struck: dealt.struck.clone(),
            more: format!("{}{disks}", dealt.told()),
        };
        Played {
            run,
            history,
            dealt,
            problems,
        }
    }

    async fn strike(
        &self,
        field: &Arc<Field>,
        owed: BTreeSet<Kind>,
        dealt: &mut Dealt,
    ) -> anyhow::Result<()> {
        if self.lying {
            for node in field.world.replicas() {
                node.shim().disk(DiskMode::Noop)?;
            }
        }
        let until = Instant::now() + self.time;
        match &self.drive {
            Drive::Storm(kinds) => {
                let wants = storm::Wants {
                    seed: self.seed,
                    kinds,
                    owed,
                    until,
                    longer: if self.makes_up {
                        LONGER
                    } else {
                        Duration::ZERO
                    },
                };
                storm::storm(field, wants, &mut dealt.struck).await
            }
            Drive::PowerCuts => {
                let ready_within = if self.lying { LIVENESS } else { READY_WITHIN };
                drives::cut_power(field, self.seed, until, ready_within, dealt).await
            }
            Drive::Damage => drives::damage(field, self.seed, self.time, dealt).await,
        }
    }

    fn load(&self, nodes: Vec<Door>) -> LoadPlan {
        let plan = &self.plan;
        let mut load = LoadPlan::new(plan.seed, nodes);
        load.publishers = plan.publishers;
        load.rate = plan.rate;
        load.subscribers = plan.subscribers;
        load.sessions = plan.sessions;
        load.channels = plan.channels;
        load.padding_max = self.padding_max.unwrap_or(load.padding_max);
        load.stay_ms = self.stay_ms.unwrap_or(load.stay_ms);
        load.retained = (Some(self.retained.0), Some(self.retained.1));
        load.terms = terms(self.keys_kept());
        load
    }

    /// For how long a key is remembered, by the run's clock: a node's clock may step forward meanwhile.
    fn keys_kept(&self) -> Duration {
        let steps = match &self.drive {
            Drive::Storm(kinds) if kinds.contains(&Kind::Clock) => self.plan.ahead_max,
            _ => 0,
        };
        KEYS_KEPT.saturating_sub(Duration::from_secs(steps))
    }
}

/// Says how often each replica was short of room, and how often full, since a good run leaves no logs that would show it.
async fn tell_shortages(field: &Field) {
    let mut told = Vec::new();
    for node in field.world.replicas() {
        let times = node.metrics().await.map_or("unknown".to_owned(), |page| {
            let times = |name| probe::metric(&page, name).unwrap_or(0.0);
            let short = times("halley_replica_disk_shortages_total");
            let full = times("halley_replica_disk_became_full_total");
            format!("{short} (full {full})")
        });
        told.push(format!("{} {times}", node.name()));
    }
    println!(
        "  shortages of room since each replica's last start: {}",
        told.join(", ")
    );
}

/// What every run promises its checker, where keys are remembered for so long.
pub(crate) fn terms(keys_kept: Duration) -> Terms {
    Terms {
        acknowledged_min: 100,
        // A second is the rule (X1); a machine that runs a whole cluster and its faults on two cores gets more.
        ends_within: 15_000_000_000,
        liveness: nanos(LIVENESS),
        keys_kept: nanos(keys_kept),
        clients_repeat: true,
        ..Terms::default()
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).expect("minutes")
}

/// The directory of a run, with nothing of an earlier one in it.
fn emptied(directory: &Path) -> anyhow::Result<()> {
    let shown = || directory.display().to_string();
    if directory.exists() {
        fs::remove_dir_all(directory).with_context(shown)?;
    }
    fs::create_dir_all(directory).with_context(shown)
}

/// Whether the control found what it is there to find: acknowledged publishes that are gone, or a disk that a node saw to
/// be damaged. That something did not start, settle or answer is no find.
fn control(cuts: u64, verdict: &Verdict, problems: &[String]) -> anyhow::Result<()> {
    const LOSSES: [Rule; 5] = [Rule::S1, Rule::S5, Rule::S7, Rule::S9, Rule::C1];
    let broken: Vec<String> = (LOSSES.into_iter())
        .filter(|rule| verdict.breaks(*rule))
        .map(|rule| format!("{rule}"))
        .collect();
    let noticed = problems
        .iter()
        .any(|problem| problem.contains(story::PUT_ASIDE));
    if cuts == 0 {
        bail!("the power was never cut under disks that lie: {problems:?}");
    }
    if broken.is_empty() && !noticed {
        bail!("no loss was found on disks that lie: this program proves nothing; {problems:?}");
    }
    println!(
        "control: {cuts} cuts; broken, as must be: {broken:?}; a damaged disk noticed: {noticed}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use halley_checker::{Rule, Verdict};

    use super::control;
    use crate::story::PUT_ASIDE;

    fn verdict(broken: &[Rule]) -> Verdict {
        Verdict {
            broken: broken.iter().map(|rule| (*rule, 1)).collect(),
            ..Verdict::default()
        }
    }

    #[test]
    fn only_a_loss_or_a_damaged_disk_is_what_the_control_is_there_to_find() {
        let late = ["the nodes do not agree on the head of /a".to_owned()];
        let aside = [format!("n1 {PUT_ASIDE}: node.damaged-1")];
        assert!(control(1, &verdict(&[Rule::S1]), &late).is_ok());
        assert!(control(1, &verdict(&[]), &aside).is_ok());
        assert!(control(0, &verdict(&[Rule::S1]), &[]).is_err(), "no cut");
        assert!(control(3, &verdict(&[]), &late).is_err());
        assert!(control(3, &verdict(&[Rule::X4, Rule::V6]), &late).is_err());
    }
}
