//! The queue, with changes that are known by the numbers of their sessions.

use std::sync::Arc;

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

#[test]
fn each_is_told_its_own_outcome_wherever_commands_are_cut() {
    for who_bytes in [0, 700, CHANGES_BYTES] {
        let change = || SessionChange::Identify {
            who: vec![0; who_bytes],
        };
        let count = if who_bytes < CHANGES_BYTES { 1_000 } else { 4 };
        let (mut queue, room) = (Queue::default(), Arc::new(Semaphore::new(count + 1)));
        let wait = |count: usize| {
            let room = Arc::clone(&room).try_acquire_many_owned(count as u32);
            room.expect("there is room")
        };
        (0..count).for_each(|one| queue.add(id(one), change(), None, None));
        let several = (count..2 * count).map(|one| (id(one), change()));
        let several = queue.add_all(several.collect(), wait(count));
        let (answer, mut single) = oneshot::channel();
        queue.add(id(2 * count), change(), Some(answer), Some(wait(1)));
        assert_eq!((queue.pushed(), room.available_permits()), (count, 0));
        let mut ordered = Vec::new();
        while let Some(together) = queue.take() {
            let changes = together.changes();
            let bytes: usize = changes.iter().map(|(_, change)| size(change)).sum();
            assert!((1..=SESSION_CHANGES_MAX).contains(&changes.len()));
            assert!(bytes <= CHANGES_BYTES || changes.len() == 1);
            ordered.extend(changes.iter().map(|(id, _)| *id));
            let outcomes = changes.iter().map(|(id, _)| outcome(*id)).collect();
            together.answer(&Ok(outcomes));
        }
        assert!(ordered.into_iter().eq((0..=2 * count).map(id)));
        assert_eq!((queue.pushed(), room.available_permits()), (0, count + 1));
        assert!(several.len() > 1, "they did not fit into one command");
        let told = several
            .into_iter()
            .flat_map(|mut some| some.try_recv().expect("told"));
        assert!(told.eq((count..2 * count).map(|one| Ok(outcome(id(one))))));
        assert_eq!(single.try_recv(), Ok(Ok(outcome(id(2 * count)))));
    }
}
