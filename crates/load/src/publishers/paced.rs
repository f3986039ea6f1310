//! gRPC streams at a fixed rate. Lanes are tasks, and one thread tells them what is due: a thread for each lane, woken for each
//! message, takes more of a machine than a server does.
//!
//! Invariant: no message is sent before it is due, and no lane waits for another.

use std::{collections::VecDeque, io, sync::Arc, time::Duration};

use halley_client::{Client, Publish, Receipt};
use tokio::{
    runtime::Handle,
    sync::{Semaphore, mpsc},
};

use super::{Lane, Published, Schedule};
use crate::{Moment, Progress, link::failed};

/// The thread wakes at most this often. What becomes due meanwhile goes together, and its time counts on.
const WAKE_EVERY: Duration = Duration::from_micros(250);

/// A lane that publishes on a stream.
pub(super) struct Stream<'a> {
    /// Its index among all lanes.
    pub(super) place: usize,
    pub(super) lane: &'a mut Lane,
    pub(super) client: Client,
    pub(super) runtime: Handle,
}

/// Publishes what `schedule` has for `streams`, which are in the order of their places. Blocks.
pub(super) fn run(streams: Vec<Stream<'_>>, schedule: Schedule) -> io::Result<Published> {
    let start = |stream: &Stream<'_>| {
        let (mut lane, client) = (stream.lane.clone(), stream.client.clone());
        let (moments, due) = (schedule.of_lane(stream.place), Arc::new(Semaphore::new(0)));
        let its_due = Arc::clone(&due);
        let task = stream.runtime.spawn(async move {
            let published = publish(&mut lane, &client, moments, &its_due).await;
            (published.inspect_err(|_| lane.progress.end()), lane)
        });
        (task, due)
    };
    let (tasks, due): (Vec<_>, Vec<_>) = streams.iter().map(start).unzip();
    let told = tell_due(&streams, &due, schedule);
    if told.is_err() {
        due.iter().for_each(|due| due.close());
    }
    let mut all = told.map(|()| Published::default());
    for (task, stream) in tasks.into_iter().zip(streams) {
        let ended = stream.runtime.block_on(task).map_err(io::Error::other);
        let published = ended.and_then(|(published, lane)| {
            *stream.lane = lane;
            published
        });
        all = all.and_then(|all| Ok(all.add(&published?)));
    }
    all
}

/// Adds a permit to a stream's semaphore for each message that is `due`, or closes it where its lane is to end.
fn tell_due(streams: &[Stream<'_>], due: &[Arc<Semaphore>], schedule: Schedule) -> io::Result<()> {
    let mut turns: VecDeque<_> = (streams.iter().zip(due))
        .map(|(stream, due)| (schedule.of_lane(stream.place), &stream.lane.progress, due))
        .collect();
    let mut woken = Moment::now();
    while let Some((mut moments, progress, due)) = turns.pop_front() {
        let Some(moment) = moments.next() else {
            continue;
        };
        if moment > woken && progress.wait(moment.max(woken.after(WAKE_EVERY)))? {
            woken = Moment::now();
        }
        if progress.is_over() {
            due.close();
        } else {
            due.add_permits(1);
            turns.push_back((moments, progress, due));
        }
    }
    Ok(())
}

/// Sends a message for each of the `moments` once it is `due`, and waits for all acknowledgements.
async fn publish(
    lane: &mut Lane,
    client: &Client,
    moments: impl Iterator<Item = Moment>,
    due: &Semaphore,
) -> io::Result<Published> {
    let (stream, progress) = (&client.publish_stream(), Arc::clone(&lane.progress));
    // Bounded by what the stream keeps on its way.
    let (sent, receipts) = mpsc::unbounded_channel();
    let sending = async move {
        for moment in moments {
            match due.acquire().await {
                Ok(permit) if !lane.progress.is_over() => permit.forget(),
                _ => break,
            }
            let turn = lane.next_turn()?;
            let (channel, payload) = lane.next_message(turn, moment);
            let receipt = stream.send(Publish::json(channel, payload)).await;
            let _receiver_is_there = sent.send((moment, receipt.map_err(failed)?));
        }
        Ok(())
    };
    let ((), published) = tokio::try_join!(sending, acknowledged(receipts, &progress))?;
    Ok(published)
}

/// Times the `receipts` of a stream, which answers in the order of sending.
async fn acknowledged(
    mut receipts: mpsc::UnboundedReceiver<(Moment, Receipt)>,
    progress: &Progress,
) -> io::Result<Published> {
    let mut published = Published::default();
    while let Some((due, receipt)) = receipts.recv().await {
        receipt.await.map_err(failed)?;
        published.note(due, progress);
    }
    Ok(published)
}
