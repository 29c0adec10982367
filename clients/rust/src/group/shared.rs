//! State shared by the application and the membership task. The lock is taken briefly once per
//! fetch, never per record.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::Error;
use crate::consumer::Key;

/// The member's assignment, as the membership task publishes it to the application.
#[derive(Debug, Clone, Default)]
pub(crate) struct Told {
    /// Incremented on every change.
    pub(crate) number: u64,
    /// Incremented when the member is removed from the group and loses all its partitions.
    pub(crate) life: u64,
    /// The assigned partitions, each with its committed offset at the time of assignment, if any.
    pub(crate) partitions: Arc<BTreeMap<Key, Option<u64>>>,
}

/// An offset that is to be committed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Offset {
    pub(crate) offset: u64,
    pub(crate) metadata: String,
}

impl From<u64> for Offset {
    fn from(offset: u64) -> Self {
        Self { offset, metadata: String::new() }
    }
}

/// Notifies a caller that is waiting for a commit.
pub(crate) type Asker = oneshot::Sender<Result<(), Error>>;

/// Offsets and requests from the application to the membership task.
#[derive(Debug, Default)]
pub(crate) struct Said {
    /// Offsets to commit.
    pub(crate) due: BTreeMap<Key, Offset>,
    /// Whether to commit immediately instead of at the next interval.
    pub(crate) urgent: bool,
    /// Callers waiting until all pending offsets are committed.
    pub(crate) askers: Vec<Asker>,
    /// The latest assignment version that the application has applied. It no longer uses partitions
    /// outside that assignment.
    pub(crate) settled: u64,
    /// Whether the consumer is leaving the group.
    pub(crate) leaves: bool,
}

/// The application's state, and the means to wake the membership task when it changes.
#[derive(Debug)]
pub(crate) struct Shared {
    said: Mutex<Said>,
    wake: Notify,
    begun: Instant,
    /// The time at which the application started processing, in milliseconds since `started_at`; 0
    /// while it waits for records.
    away_since: AtomicU64,
}

impl Shared {
    pub(crate) fn new() -> Arc<Self> {
        let (said, wake, begun) = (Mutex::default(), Notify::new(), Instant::now());
        Arc::new(Self { said, wake, begun, away_since: AtomicU64::new(1) })
    }

    pub(crate) fn said(&self) -> MutexGuard<'_, Said> {
        self.said.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates the application's state and wakes the membership task.
    pub(crate) fn say(&self, say: impl FnOnce(&mut Said)) {
        say(&mut self.said());
        self.wake.notify_one();
    }

    /// Stores a processed offset. Only the first pending offset wakes the task, which commits them
    /// together.
    pub(crate) fn note(&self, key: Key, offset: u64) {
        let mut said = self.said();
        let is_first = said.due.is_empty();
        said.due.insert(key, offset.into());
        drop(said);
        if is_first {
            self.wake.notify_one();
        }
    }

    /// Whether the application has applied this assignment version or is leaving.
    pub(crate) fn has_settled(&self, number: u64) -> bool {
        let said = self.said();
        said.settled == number || said.leaves
    }

    pub(crate) async fn woken(&self) {
        self.wake.notified().await;
    }

    /// Marks the application as waiting for records until the guard is dropped.
    pub(crate) fn enter(self: &Arc<Self>) -> Inside {
        self.away_since.store(0, Ordering::Release);
        Inside(Arc::clone(self))
    }

    /// Restarts the processing timer that is checked against `busy_ms`.
    pub(crate) fn touch(&self) {
        let ms = u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.away_since.store(ms.max(1), Ordering::Release);
    }

    /// Returns how long the application has been processing without calling the consumer.
    pub(crate) fn away_for(&self) -> Duration {
        match self.away_since.load(Ordering::Acquire) {
            0 => Duration::ZERO,
            since => self.begun.elapsed().saturating_sub(Duration::from_millis(since)),
        }
    }
}

/// Starts the processing timer when dropped; see [`Shared::enter`].
pub(crate) struct Inside(Arc<Shared>);

impl Drop for Inside {
    fn drop(&mut self) {
        self.0.touch();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn who_waits_for_records_is_not_stuck() {
        let shared = Shared::new();
        let inside = shared.enter();
        tokio::time::sleep(Duration::from_secs(100)).await;
        assert_eq!(shared.away_for(), Duration::ZERO);
        drop(inside);
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(shared.away_for(), Duration::from_secs(5));
        shared.touch();
        assert_eq!(shared.away_for(), Duration::ZERO);
    }
}
