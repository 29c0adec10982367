//! State shared by the application and the background task that maintains its group membership. The
//! lock is taken briefly once per fetch, never per record.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::Error;
use crate::consumer::PartitionKey;

/// The partitions assigned to this group member, as the background task reports them to the
/// application.
#[derive(Debug, Clone, Default)]
pub(crate) struct MemberAssignment {
    /// Incremented whenever the assignment changes.
    pub(crate) version: u64,
    /// Incremented when the member is removed from the group and loses all its partitions.
    pub(crate) incarnation: u64,
    /// The assigned partitions, each with its committed offset at the time of assignment, if any.
    pub(crate) partitions: Arc<BTreeMap<PartitionKey, Option<u64>>>,
    /// The member's id and latest epoch. A change of these alone does not change `version`.
    pub(crate) member: (String, i32),
}

/// An offset that is to be committed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CommitOffset {
    pub(crate) offset: u64,
    pub(crate) metadata: String,
}

impl From<u64> for CommitOffset {
    fn from(offset: u64) -> Self {
        Self { offset, metadata: String::new() }
    }
}

/// Notifies a caller that is waiting for a commit.
pub(crate) type CommitWaiter = oneshot::Sender<Result<(), Error>>;

/// Offsets and requests that the application passes to the background task that maintains the group
/// membership.
#[derive(Debug, Default)]
pub(crate) struct ApplicationState {
    /// Offsets to commit.
    pub(crate) pending: BTreeMap<PartitionKey, CommitOffset>,
    /// Whether to commit immediately instead of at the next interval.
    pub(crate) urgent: bool,
    /// Callers waiting until all pending offsets are committed.
    pub(crate) waiters: Vec<CommitWaiter>,
    /// The latest assignment version that the application has applied. It no longer uses partitions
    /// outside that assignment.
    pub(crate) applied_version: u64,
    /// Whether the consumer is leaving the group.
    pub(crate) leaving: bool,
}

/// State that the application shares with the background task that maintains its group membership.
#[derive(Debug)]
pub(crate) struct Shared {
    state: Mutex<ApplicationState>,
    wake: Notify,
    started_at: Instant,
    /// The time at which the application started processing, in milliseconds since `started_at`; 0
    /// while it waits for records.
    busy_since: AtomicU64,
}

impl Shared {
    pub(crate) fn new() -> Arc<Self> {
        let (state, wake, started_at) = (Mutex::default(), Notify::new(), Instant::now());
        Arc::new(Self { state, wake, started_at, busy_since: AtomicU64::new(1) })
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, ApplicationState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates the application's state and wakes the membership task.
    pub(crate) fn update(&self, change: impl FnOnce(&mut ApplicationState)) {
        change(&mut self.state());
        self.wake.notify_one();
    }

    /// Stores a processed offset for the next commit. If it is the first uncommitted one, wakes the
    /// task that commits offsets.
    pub(crate) fn store_offset(&self, key: PartitionKey, offset: u64) {
        let mut state = self.state();
        let is_first = state.pending.is_empty();
        state.pending.insert(key, offset.into());
        drop(state);
        if is_first {
            self.wake.notify_one();
        }
    }

    /// Whether the application has switched to this version of its partition assignment, or is
    /// leaving the group.
    pub(crate) fn has_applied(&self, version: u64) -> bool {
        let state = self.state();
        state.applied_version == version || state.leaving
    }

    pub(crate) async fn woken(&self) {
        self.wake.notified().await;
    }

    /// Marks the application as waiting for records until the guard is dropped.
    pub(crate) fn begin_poll(self: &Arc<Self>) -> PollGuard {
        self.busy_since.store(0, Ordering::Release);
        PollGuard(Arc::clone(self))
    }

    /// Restarts the timer that measures how long the application processes records without polling.
    pub(crate) fn touch(&self) {
        let ms = u64::try_from(self.started_at.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.busy_since.store(ms.max(1), Ordering::Release);
    }

    /// Returns how long the application has been processing without calling the consumer.
    pub(crate) fn busy_for(&self) -> Duration {
        match self.busy_since.load(Ordering::Acquire) {
            0 => Duration::ZERO,
            since => self.started_at.elapsed().saturating_sub(Duration::from_millis(since)),
        }
    }
}

/// Held while the application waits for records. Dropping it starts the timer that measures the
/// application's processing time.
pub(crate) struct PollGuard(Arc<Shared>);

impl Drop for PollGuard {
    fn drop(&mut self) {
        self.0.touch();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waiting_for_records_does_not_count_as_busy() {
        let shared = Shared::new();
        let guard = shared.begin_poll();
        tokio::time::sleep(Duration::from_secs(100)).await;
        assert_eq!(shared.busy_for(), Duration::ZERO);
        drop(guard);
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(shared.busy_for(), Duration::from_secs(5));
        shared.touch();
        assert_eq!(shared.busy_for(), Duration::ZERO);
    }
}
