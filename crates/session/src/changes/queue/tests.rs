//! The queue, with changes that are known by the numbers of their sessions.

use std::sync::Arc;

use halley_shard::{
    Command, Origin, ProducerId, Stamp, codec::decode_command, limits::SESSION_WHO_BYTES_MAX,
};
use tokio::sync::Semaphore;

use super::*;

fn id(number: usize) -> SessionId {
    SessionId((number as u128).to_le_bytes())
}

/// What the log says of a session here.
fn outcome(id: SessionId) -> SessionOutcome {
    match u128::from_le_bytes(id.0) % 3 {
        0 => SessionOutcome::Done,
        1 => SessionOutcome::Passed,
        _ => SessionOutcome::Ended,
    }
}

/// Whose changes a shard would find in that command.
fn sessions(changes: &ChangeList) -> Vec<SessionId> {
    let stamp = Stamp {
        producer: ProducerId([7; 16]),
        sequence: 1,
        previous: None,
        origin: Origin::Node,
    };
    match decode_command(&changes.command(&stamp)) {
        Ok(Command::Sessions { changes, .. }) => changes.iter().map(|(id, _)| *id).collect(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_is_told_its_own_outcome_wherever_commands_are_cut() {
    for (who_bytes, count) in [
        (0, 1_000),
        (0, 300),
        (700, 1_000),
        (SESSION_WHO_BYTES_MAX, 300),
    ] {
        let change = SessionChange::Identify {
            who: vec![0; who_bytes],
        };
        let (mut queue, room) = (Queue::default(), Arc::new(Semaphore::new(count + 1)));
        let wait = |count: usize| {
            let room = Arc::clone(&room).try_acquire_many_owned(count as u32);
            room.expect("there is room")
        };
        (0..count).for_each(|one| queue.add(id(one), &change, None, None));
        let mut several = Several::with_capacity(count);
        (count..2 * count).for_each(|one| several.push(id(one), &change));
        let several = queue.add_all(several, wait(count));
        assert!(queue.add_all(Several::with_capacity(0), wait(0)).is_empty());
        let (answer, mut single) = oneshot::channel();
        queue.add(id(2 * count), &change, Some(answer), Some(wait(1)));
        assert_eq!((queue.pushed(), room.available_permits()), (count, 0));
        let mut ordered = Vec::new();
        while let Some(together) = queue.take() {
            let changes = sessions(together.changes());
            assert!((1..=SESSION_CHANGES_MAX).contains(&changes.len()));
            assert!(together.changes().bytes() < CHANGES_BYTES + who_bytes + 32);
            ordered.extend_from_slice(&changes);
            let outcomes = changes.into_iter().map(outcome).collect();
            together.answer(&Ok(outcomes));
        }
        assert!(ordered.into_iter().eq((0..=2 * count).map(id)));
        assert_eq!((queue.pushed(), room.available_permits()), (0, count + 1));
        assert_eq!(
            several.len() > 1,
            who_bytes > 0,
            "they fit into one command"
        );
        let told = several
            .into_iter()
            .flat_map(|mut some| some.try_recv().expect("told"));
        assert!(told.eq((count..2 * count).map(|one| Ok(outcome(id(one))))));
        assert_eq!(single.try_recv(), Ok(Ok(outcome(id(2 * count)))));
    }
}
