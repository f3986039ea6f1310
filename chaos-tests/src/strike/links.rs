//! What happens to frames between nodes: late, lost, twice, out of order, damaged, queued, cut.
//!
//! Invariant: a strike imposes a rule of its own on its links, beside those of others, and takes back that alone; what the
//! switch counted on these links is its proof.

use std::{sync::Arc, time::Duration};

use tokio::time::sleep;

use super::{Field, Struck, shown};
use crate::{
    dice::Dice,
    fault::Kind,
    plan::Strike,
    world::{
        link::{Counts, Rule},
        net::Place,
    },
};

/// A directed link.
type Link = (Place, Place);

/// How long links are looked at to find those that carry something.
const LOOKED_AT: Duration = Duration::from_millis(600);
/// Frames within that time of a link that carries something.
const BUSY: u64 = 4;
/// The same of one on which a late frame is overtaken: another must come within milliseconds.
const DENSE: u64 = 60;

pub(super) async fn strike(
    field: &Arc<Field>,
    strike: &Strike,
    dice: &mut Dice,
) -> anyhow::Result<Struck> {
    let (target, links) = match strike.kind {
        Kind::Partition => halves(field, dice),
        Kind::OneWay => deaf(field, dice),
        Kind::IsolateLeader => {
            let Some(found) = around_the_leader(field, dice).await else {
                return Ok(Struck::off());
            };
            found
        }
        Kind::Reorder => some(field, DENSE, dice).await,
        _ => some(field, BUSY, dice).await,
    };
    let switch = field.world.switch();
    let counts = || links.iter().map(|(a, b)| switch.counts(*a, *b));
    let before: Vec<Counts> = counts().collect();
    let since = || {
        let pairs = counts().zip(&before);
        pairs.map(|(now, before)| now.since(before))
    };
    let rule = strength(strike.kind, dice);
    let chance = chance(strike.kind, &rule);
    let imposed = switch.impose(&links, rule);
    sleep(strike.lasts).await;
    let proof = shown(|| {
        let felt: Vec<u64> = since()
            .map(|counts| effect(strike.kind, &counts))
            .filter(|frames| *frames > 0)
            .collect();
        let (frames, on) = (felt.iter().sum::<u64>(), felt.len());
        (on > 0).then(|| format!("{frames} frames on {on} of {} links", links.len()))
    })
    .await;
    drop(imposed);
    // Where hardly anybody sent anything there was nothing to strike; a cut that lets one frame pass is none.
    let sent = since().map(|counts| counts.passed).sum();
    if proof.is_none() && may_be_spared(sent, chance) {
        return Ok(Struck::off());
    }
    Ok(Struck::new(target, proof))
}

/// How bad it gets.
fn strength(kind: Kind, dice: &mut Dice) -> Rule {
    let share = |permille: u64| f64::from(u32::try_from(permille).expect("per mille")) / 1_000.0;
    let mut rule = Rule::default();
    match kind {
        Kind::Delay => {
            rule.delay = Duration::from_millis(dice.between(5, 200));
            rule.jitter = Duration::from_millis(dice.between(0, 100));
        }
        Kind::Loss => rule.loss = share(dice.between(10, 250)),
        Kind::Duplicate => rule.duplicate = share(dice.between(50, 500)),
        Kind::Reorder => {
            rule.reorder = share(dice.between(50, 400));
            rule.delay = Duration::from_millis(dice.between(1, 20));
        }
        Kind::Corrupt => rule.corrupt = share(dice.between(10, 150)),
        Kind::Narrow => rule.bits_per_second = 64_000 << dice.between(0, 5),
        _ => rule.cut = true,
    }
    rule
}

/// How probably a frame feels it.
fn chance(kind: Kind, rule: &Rule) -> f64 {
    match kind {
        Kind::Loss => rule.loss,
        Kind::Duplicate => rule.duplicate,
        Kind::Reorder => rule.reorder,
        Kind::Corrupt => rule.corrupt,
        _ => 1.0,
    }
}

/// Whether chance spares all of so many frames more often than once in 20,000 times: then it may have done so here.
fn may_be_spared(sent: u64, chance: f64) -> bool {
    let sent = u32::try_from(sent).unwrap_or(u32::MAX);
    (1.0 - chance).powf(f64::from(sent)) > 1.0 / 20_000.0
}

/// Frames that felt it.
fn effect(kind: Kind, counts: &Counts) -> u64 {
    match kind {
        Kind::Delay | Kind::Narrow => counts.delayed,
        Kind::Loss => counts.dropped,
        Kind::Duplicate => counts.duplicated,
        Kind::Reorder => counts.reordered,
        Kind::Corrupt => counts.corrupted,
        _ => counts.cut,
    }
}

fn places(field: &Field) -> Vec<Place> {
    field.world.nodes().map(|node| node.place()).collect()
}

/// Both directions of every link between one of `these` and one of `those`.
fn between(these: &[Place], those: &[Place]) -> Vec<Link> {
    let pairs = these.iter().flat_map(|a| those.iter().map(|b| (*a, *b)));
    pairs.flat_map(|(a, b)| [(a, b), (b, a)]).collect()
}

/// One direction between two who talk, both, all links of one node, or those of everybody.
async fn some(field: &Field, frames: u64, dice: &mut Dice) -> (String, Vec<Link>) {
    let both = match dice.below(100) {
        0..40 => false,
        40..60 => true,
        _ => return around_one(field, dice),
    };
    match dice.pick(&busy(field, frames).await) {
        Some((a, b)) if both => {
            let target = format!("{} = {}", name(field, *a), name(field, *b));
            (target, vec![(*a, *b), (*b, *a)])
        }
        Some((a, b)) => {
            let target = format!("{} > {}", name(field, *a), name(field, *b));
            (target, vec![(*a, *b)])
        }
        None => around_one(field, dice),
    }
}

/// Links from, to and between nodes that carry at least so many `frames` now.
async fn busy(field: &Field, frames: u64) -> Vec<Link> {
    let mut all = places(field);
    all.push(Place::CLIENTS);
    let pairs = all.iter().flat_map(|a| all.iter().map(|b| (*a, *b)));
    let links: Vec<Link> = pairs.filter(|(a, b)| a != b).collect();
    let passed = |(a, b): &Link| field.world.switch().counts(*a, *b).passed;
    let before: Vec<u64> = links.iter().map(passed).collect();
    sleep(LOOKED_AT).await;
    let now = links.iter().zip(before);
    let carrying = now.filter(|(link, before)| passed(link) - before >= frames);
    carrying.map(|(link, _)| *link).collect()
}

/// All links of one node, its clients' too; now and then those of everybody.
fn around_one(field: &Field, dice: &mut Dice) -> (String, Vec<Link>) {
    let mut all = places(field);
    all.push(Place::CLIENTS);
    if dice.chance(25) {
        let links = all.iter().flat_map(|a| all.iter().map(|b| (*a, *b)));
        return (
            "everybody".to_owned(),
            links.filter(|(a, b)| a != b).collect(),
        );
    }
    let nodes = all.len() - 1;
    let one = usize::try_from(dice.below(nodes as u64)).expect("a place's number");
    let others: Vec<_> = all
        .iter()
        .copied()
        .filter(|place| *place != all[one])
        .collect();
    (
        format!("around {}", name(field, all[one])),
        between(&all[one..=one], &others),
    )
}

/// Two random halves; clients reach both.
fn halves(field: &Field, dice: &mut Dice) -> (String, Vec<Link>) {
    let mut all = places(field);
    dice.shuffle(&mut all);
    let cut = usize::try_from(dice.between(1, all.len() as u64 - 1)).expect("a place's number");
    let (these, those) = all.split_at(cut);
    let list = |places: &[Place]| {
        let names = places.iter().map(|place| name(field, *place));
        names.collect::<Vec<_>>().join("+")
    };
    (
        format!("{} | {}", list(these), list(those)),
        between(these, those),
    )
}

/// One node is not heard, or does not hear.
fn deaf(field: &Field, dice: &mut Dice) -> (String, Vec<Link>) {
    let mut all = places(field);
    dice.shuffle(&mut all);
    let (one, others) = (all[0], &all[1..]);
    let hears = dice.chance(50);
    let links = others
        .iter()
        .map(|other| if hears { (one, *other) } else { (*other, one) });
    let what = if hears {
        "is not heard"
    } else {
        "does not hear"
    };
    (format!("{} {what}", name(field, one)), links.collect())
}

/// The leader of a shard, from all other nodes; clients still reach it.
async fn around_the_leader(field: &Field, dice: &mut Dice) -> Option<(String, Vec<Link>)> {
    let shard = usize::try_from(dice.below(2)).expect("a shard's number");
    let leader = match field.operator.leader(shard).await {
        Some(leader) => Some(leader),
        None => field.operator.leader(0).await,
    }?;
    let mut nodes = field.world.nodes();
    let place = nodes.find(|node| node.name() == leader)?.place();
    let others: Vec<_> = places(field)
        .into_iter()
        .filter(|other| *other != place)
        .collect();
    Some((format!("the leader {leader}"), between(&[place], &others)))
}

fn name(field: &Field, place: Place) -> String {
    let node = field.world.nodes().find(|node| node.place() == place);
    node.map_or_else(|| "clients".to_owned(), |node| node.name().to_owned())
}

#[cfg(test)]
mod tests {
    use super::may_be_spared;

    #[test]
    fn only_many_frames_prove_that_a_fault_did_not_work() {
        assert!(may_be_spared(0, 1.0) && may_be_spared(900, 0.01));
        assert!(!may_be_spared(1_001, 0.01) && !may_be_spared(u64::MAX, 0.01));
        assert!(!may_be_spared(1, 1.0));
    }
}
