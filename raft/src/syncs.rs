//! Measures the committer's syncs, to distinguish a stalled disk from a responsive one.
//!
//! A hanging disk reports no error, so the committer records when each commit starts and finishes,
//! and other tasks check the elapsed time. [`crate::stall`] acts on the result.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use kontiki_storage::id::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::options::Options;

/// The interval of all checks for stalls, and the age at which a commit counts as delayed.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The error text of a replica that rejects requests because of a stall. Leaders match on it.
pub(crate) const STALLED_ERROR: &str = "the replica's disk is stalled";

/// A leader's backoff after [`STALLED_ERROR`]: each attempt sends entries over the link that all
/// shards share.
const STALL_BACKOFF: Duration = Duration::from_secs(1);

/// Delays the next replication attempt if the follower rejected a request because of a stall.
pub(crate) async fn back_off_if_stalled(error: String) {
    if error.contains(STALLED_ERROR) {
        tokio::time::sleep(STALL_BACKOFF).await;
    }
}

/// The sync times of one node.
pub(crate) struct SyncMonitor {
    /// `raft.sync_stall_ms`.
    limit: Duration,
    /// The limit for a fast sync: a vote that takes longer to sync misses its election.
    quick: Duration,
    state: Mutex<SyncState>,
    /// Whether the disk is stalled, or a commit is older than [`CHECK_INTERVAL`].
    delayed: watch::Sender<bool>,
}

struct SyncState {
    /// The start of the commit in progress.
    started: Option<Instant>,
    /// The end of the last sync.
    synced: Instant,
    /// Whether the last sync exceeded the limit. The stall lasts until a sync is within it.
    exceeded: bool,
    /// The end of the last fast sync.
    quick_at: Option<Instant>,
    responsive_peers: BTreeSet<NodeId>,
}

impl SyncMonitor {
    pub(crate) fn new(options: &Options) -> Self {
        let state = SyncState {
            started: None,
            synced: Instant::now(),
            exceeded: false,
            quick_at: None,
            responsive_peers: BTreeSet::new(),
        };
        Self {
            limit: Duration::from_millis(options.sync_stall_ms),
            quick: Duration::from_millis(options.election_timeout_ms_min),
            state: Mutex::new(state),
            delayed: watch::Sender::new(false),
        }
    }

    fn lock(&self) -> MutexGuard<'_, SyncState> {
        self.state.lock().expect("nothing panics under this lock")
    }

    pub(crate) fn start_commit(&self, now: Instant) {
        self.lock().started = Some(now);
    }

    /// Records the end of a commit. Only one that has `synced` shows that the disk works.
    pub(crate) fn finish_commit(&self, elapsed: Duration, synced: bool) {
        let mut state = self.lock();
        let Some(started) = state.started.take() else { return };
        if !synced {
            state.exceeded |= elapsed > self.limit;
            return;
        }
        state.synced = started + elapsed;
        state.exceeded = elapsed > self.limit;
        if !state.exceeded {
            state.responsive_peers.clear();
        }
        if elapsed < self.quick {
            state.quick_at = Some(state.synced);
        }
    }

    /// Returns the age of the commit in progress; zero if there is none.
    pub(crate) fn pending(&self) -> Duration {
        self.lock().started.map_or(Duration::ZERO, |started| started.elapsed())
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.lock().started.is_none()
    }

    pub(crate) fn is_stalled(&self) -> bool {
        let state = self.lock();
        state.exceeded || state.started.is_some_and(|started| started.elapsed() > self.limit)
    }

    /// Whether a sync was fast recently. The period is shorter than the stall limit, so that nodes
    /// whose disks slow down together never consider each other responsive.
    pub(crate) fn is_responsive(&self) -> bool {
        let quick_at = self.lock().quick_at;
        quick_at.is_some_and(|at| at.elapsed() < self.limit / 2) && !self.is_stalled()
    }

    /// Whether an extra sync is needed to detect the end of a stall. It is delayed, because on a
    /// merely slow disk, writes would queue behind it.
    pub(crate) fn needs_probe(&self) -> bool {
        let state = self.lock();
        state.exceeded && state.started.is_none() && state.synced.elapsed() >= self.limit
    }

    pub(crate) fn set_responsive_peers(&self, peers: BTreeSet<NodeId>) {
        self.lock().responsive_peers = peers;
    }

    /// Returns the nodes that can take over; empty unless this node is stalled.
    pub(crate) fn responsive_peers(&self) -> BTreeSet<NodeId> {
        if self.is_stalled() { self.lock().responsive_peers.clone() } else { BTreeSet::new() }
    }

    /// Notifies the receivers of [`watch_delayed`](Self::watch_delayed) of a change.
    pub(crate) fn publish(&self) {
        let now = self.is_stalled() || self.pending() >= CHECK_INTERVAL;
        self.delayed.send_if_modified(|delayed| std::mem::replace(delayed, now) != now);
    }

    pub(crate) fn watch_delayed(&self) -> watch::Receiver<bool> {
        self.delayed.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn commit(syncs: &SyncMonitor, ms: u64, synced: bool) {
        let started = Instant::now();
        syncs.start_commit(started);
        tokio::time::sleep(Duration::from_millis(ms)).await;
        syncs.finish_commit(started.elapsed(), synced);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_lasts_until_a_sync_is_within_the_limit() {
        let syncs = SyncMonitor::new(&Options::default());
        let rows = [
            // milliseconds, synced, stalled, responsive
            (5, true, false, true),
            (2_900, true, false, false),
            (3_100, true, true, false),
            (1, false, true, false),
            (1_000, true, false, false),
            (5, true, false, true),
        ];
        for (ms, synced, stalled, responsive) in rows {
            commit(&syncs, ms, synced).await;
            assert_eq!((syncs.is_stalled(), syncs.is_responsive()), (stalled, responsive), "{ms}");
        }
    }
}
