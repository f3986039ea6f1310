//! A session's requests to one node, served as a listener serves those that keep their connection: by a cohort, for as long as
//! they may be.

use std::{task::Waker, time::Duration};

use halley_hub::Told;
use halley_session::{Answered, Asked, Batch, Cohort, Connecting, Refused, Sessions};

/// The number of its only member.
const MEMBER: usize = 0;
/// How often it is looked at, in place of being woken.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// As [`Sessions::connect`]; `kept` has the cohort from one request to the next.
pub(crate) async fn connect(
    sessions: &Sessions,
    kept: &mut Option<Cohort<()>>,
    asked: Asked,
) -> Result<Answered, Refused> {
    let stays = |cohort: &mut Cohort<()>| {
        !asked.wait.is_zero() && cohort.ask(MEMBER, &asked.request, asked.shown)
    };
    let known = kept.take_if(stays);
    *kept = None;
    let mut cohort = match known {
        Some(known) => known,
        None => match join(sessions.take_up(asked).await?).await {
            Ok(cohort) => cohort,
            Err(mut refused) => return refused.answer().await,
        },
    };
    loop {
        if let Some(batch) = next(&mut cohort).await
            && let Some((_, had, ())) = cohort.give(&batch, MEMBER)
        {
            *kept = Some(cohort);
            return Ok(Answered {
                given: Told::Own(batch.events[had..].to_vec()),
                number: batch.number,
                ..Answered::default()
            });
        }
        if let Some(left) = cohort.left().pop() {
            drop(cohort);
            return left.connecting.expect("it waits").answer().await;
        }
        let _looks_anyway = tokio::time::timeout(LOOK_EVERY, cohort.ready()).await;
    }
}

#[expect(clippy::result_large_err, reason = "it gives back what it was given")]
async fn join(mut connecting: Connecting) -> Result<Cohort<()>, Connecting> {
    let Some((kind, _)) = connecting.kind(None).await else {
        return Err(connecting);
    };
    let Some(mut cohort) = Cohort::begin(kind, &mut connecting).await else {
        return Err(connecting);
    };
    let Some(fit) = cohort.fit(&mut connecting) else {
        return Err(connecting);
    };
    cohort.admit((connecting, fit), (), |_| Waker::noop().clone());
    Ok(cohort)
}

/// The member's answer, if it is to have one now and here.
async fn next(cohort: &mut Cohort<()>) -> Option<Batch> {
    let next = async {
        cohort.take()?;
        cohort.look_at(MEMBER);
        cohort.look();
        cohort.next(|()| false).await
    };
    next.await.unwrap_or_else(|_| {
        cohort.release(MEMBER);
        None
    })
}
