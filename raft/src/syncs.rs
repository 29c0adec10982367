//! Times the disk syncs of the Raft logs, to distinguish a stalled disk from a responsive one.
//!
//! A hanging disk reports no error. So the thread that writes the Raft logs records when each write
//! starts and ends, and other tasks check the elapsed time. [`crate::stall`] reacts to a stalled
//! disk.

use std::collections::BTreeSet;
use std::time::Duration;

use kontiki_lock::Mutex;
use kontiki_storage::id::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::options::Options;

/// Interval between checks for a stalled disk. A log write that takes longer than this counts as
/// delayed.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The error text with which a replica rejects requests while its disk is stalled. Leaders
/// recognize the stall by this text.
pub(crate) const STALLED_ERROR: &str = "the replica's disk is stalled";

/// Time for which a leader pauses replication to a follower whose disk is stalled, so that retries
/// do not load the connection that all shards share.
const STALL_BACKOFF: Duration = Duration::from_secs(1);

/// The time after the last disk sync for which the average duration of syncs is reported.
const AVERAGE_TTL: Duration = Duration::from_secs(3);

/// Delays the next replication attempt if the follower rejected a request because its disk is
/// stalled.
pub(crate) async fn back_off_if_stalled(error: String) {
    if error.contains(STALLED_ERROR) {
        tokio::time::sleep(STALL_BACKOFF).await;
    }
}

/// Tracks how long a node's disk syncs take, to detect a stalled disk.
pub(crate) struct SyncMonitor {
    /// A sync that takes longer than this (`raft.sync_stall_ms`) means that the disk is stalled.
    limit: Duration,
    /// A disk sync counts as fast if it takes at most this long, which leaves time to store a Raft
    /// vote before an election times out.
    quick: Duration,
    state: Mutex<SyncState>,
    /// Publishes whether Raft log writes are delayed: the disk is stalled, or the current write has
    /// taken longer than [`CHECK_INTERVAL`].
    delayed: watch::Sender<bool>,
}

struct SyncState {
    /// When the current write of the Raft logs started, if one is in progress.
    started: Option<Instant>,
    /// When the last disk sync finished.
    synced: Instant,
    /// The moving average of the duration of disk syncs.
    average: Duration,
    /// The duration of the last disk sync.
    last: Duration,
    /// Whether the last disk sync took longer than `raft.sync_stall_ms`. If so, the disk counts as
    /// stalled until a sync takes less.
    exceeded: bool,
    /// When the last disk sync ended that was fast enough to store a Raft vote before an election
    /// times out.
    quick_at: Option<Instant>,
    responsive_peers: BTreeSet<NodeId>,
}

impl SyncMonitor {
    pub(crate) fn new(options: &Options) -> Self {
        let state = SyncState {
            started: None,
            synced: Instant::now(),
            average: Duration::ZERO,
            last: Duration::ZERO,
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

    pub(crate) fn start_commit(&self, now: Instant) {
        self.state.lock().started = Some(now);
    }

    /// Records the end of a write of the Raft logs. Only a write that included a sync (`synced`)
    /// can end a disk stall.
    pub(crate) fn finish_commit(&self, elapsed: Duration, synced: bool) {
        let mut state = self.state.lock();
        let Some(started) = state.started.take() else { return };
        if !synced {
            state.exceeded |= elapsed > self.limit;
            return;
        }
        state.synced = started + elapsed;
        (state.average, state.last) = ((state.average * 3 + elapsed) / 4, elapsed);
        state.exceeded = elapsed > self.limit;
        if !state.exceeded {
            state.responsive_peers.clear();
        }
        if elapsed < self.quick {
            state.quick_at = Some(state.synced);
        }
    }

    /// Returns how long the current write of the Raft logs has been running; zero if there is none.
    pub(crate) fn pending(&self) -> Duration {
        self.state.lock().started.map_or(Duration::ZERO, |started| started.elapsed())
    }

    /// Returns how long disk syncs have recently taken; zero on an idle node.
    pub(crate) fn delay(&self) -> Duration {
        let state = self.state.lock();
        if state.synced.elapsed() < AVERAGE_TTL { state.average } else { Duration::ZERO }
    }

    /// Returns how long the last disk syncs took, and the time since the last one. One fast sync
    /// shows that a disk has recovered, but one slow sync does not show that it is slow.
    pub(crate) fn last(&self) -> (Duration, Duration) {
        let state = self.state.lock();
        (state.average.min(state.last), state.synced.elapsed())
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.state.lock().started.is_none()
    }

    pub(crate) fn is_stalled(&self) -> bool {
        let state = self.state.lock();
        state.exceeded || state.started.is_some_and(|started| started.elapsed() > self.limit)
    }

    /// Whether the disk recently completed a fast sync. "Recently" is half of `raft.sync_stall_ms`,
    /// so that when all disks stall at once, none still counts as responsive once the stall is
    /// detected.
    pub(crate) fn is_responsive(&self) -> bool {
        let quick_at = self.state.lock().quick_at;
        quick_at.is_some_and(|at| at.elapsed() < self.limit / 2) && !self.is_stalled()
    }

    /// Whether to run an extra sync to test if a stalled disk has recovered. True only once
    /// `raft.sync_stall_ms` has passed since the last sync, so that these tests do not slow down
    /// real writes.
    pub(crate) fn needs_probe(&self) -> bool {
        let state = self.state.lock();
        state.exceeded && state.started.is_none() && state.synced.elapsed() >= self.limit
    }

    pub(crate) fn set_responsive_peers(&self, peers: BTreeSet<NodeId>) {
        self.state.lock().responsive_peers = peers;
    }

    /// If this node's disk is stalled, returns the other nodes whose disks work, which can take
    /// over as leaders. Otherwise returns none.
    pub(crate) fn responsive_peers(&self) -> BTreeSet<NodeId> {
        if self.is_stalled() { self.state.lock().responsive_peers.clone() } else { BTreeSet::new() }
    }

    /// Notifies the receivers of [`watch_delayed`](Self::watch_delayed) when Raft log writes become
    /// slow or stalled, or recover.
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
    async fn a_delay_is_published_before_the_shortest_stall_and_until_its_end() {
        let syncs = SyncMonitor::new(&Options { sync_stall_ms: 1_000, ..Options::default() });
        let check = || {
            syncs.publish();
            let is_delayed = *syncs.watch_delayed().borrow();
            (is_delayed, syncs.is_stalled())
        };
        syncs.start_commit(Instant::now());
        tokio::time::sleep(CHECK_INTERVAL * 2).await;
        assert_eq!(check(), (true, false));
        syncs.finish_commit(Duration::from_secs(2), true);
        assert_eq!(check(), (true, true));
        commit(&syncs, 5, true).await;
        assert_eq!(check(), (false, false));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_lasts_until_a_sync_is_within_the_limit() {
        let syncs = SyncMonitor::new(&Options::default());
        let rows = [
            // Each row is a write: its duration in ms and whether it included a sync, then whether
            // the disk should count as stalled, and as responsive.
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
