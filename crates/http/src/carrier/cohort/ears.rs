//! Who of a cohort has said something: a task for many clients hears whose connection has news, and need not ask all.
//!
//! Invariant: whoever says something is looked at once it has, under the number that it has then.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, Weak,
        atomic::{
            AtomicBool, AtomicUsize,
            Ordering::{AcqRel, Relaxed, Release},
        },
    },
    task::Wake,
};

use tokio::sync::Notify;

/// Those of one cohort that have news.
#[derive(Debug, Default)]
pub(crate) struct Ears {
    news: Mutex<Vec<Arc<Ear>>>,
    came: Notify,
}

/// Woken when there is something to read of one client.
#[derive(Debug)]
pub(crate) struct Ear {
    ears: Weak<Ears>,
    number: AtomicUsize,
    is_told: AtomicBool,
}

impl Ears {
    /// Of one more member.
    pub(crate) fn ear(self: &Arc<Self>) -> Arc<Ear> {
        Arc::new(Ear {
            ears: Arc::downgrade(self),
            number: AtomicUsize::new(usize::MAX),
            is_told: AtomicBool::new(false),
        })
    }

    /// Waits until somebody has news. Cancel-safe.
    pub(crate) async fn came(&self) {
        self.came.notified().await;
    }

    /// Some of them that have, at most `count`.
    pub(crate) fn take(&self, count: usize) -> Vec<Arc<Ear>> {
        let mut news = self.news();
        let rest = news.len().saturating_sub(count);
        let taken = news.split_off(rest);
        drop(news);
        for ear in &taken {
            // What comes from now on is told again.
            ear.is_told.store(false, Release);
        }
        taken
    }

    fn news(&self) -> MutexGuard<'_, Vec<Arc<Ear>>> {
        self.news.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Ear {
    /// The number of its member.
    pub(crate) fn number(&self) -> usize {
        self.number.load(Relaxed)
    }

    pub(crate) fn set_number(&self, number: usize) {
        self.number.store(number, Relaxed);
    }
}

impl Wake for Ear {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.is_told.swap(true, AcqRel) {
            return;
        }
        // The cohort may have ended.
        if let Some(ears) = self.ears.upgrade() {
            ears.news().push(Arc::clone(self));
            ears.came.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn each_is_told_once_until_it_is_looked_at() {
        let ears = Arc::new(Ears::default());
        let all: Vec<Arc<Ear>> = (0..5).map(|_| ears.ear()).collect();
        for (number, ear) in all.iter().enumerate() {
            ear.set_number(number);
            let waker = Waker::from(Arc::clone(ear));
            waker.wake_by_ref();
            waker.wake();
        }
        let mut told: Vec<usize> = ears.take(3).iter().map(|ear| ear.number()).collect();
        Waker::from(Arc::clone(&all[told[0]])).wake();
        told.extend(ears.take(3).iter().map(|ear| ear.number()));
        told.sort_unstable();
        assert_eq!(told.len(), 6);
        told.dedup();
        assert_eq!(told, [0, 1, 2, 3, 4]);
        assert!(ears.take(3).is_empty());
    }
}
