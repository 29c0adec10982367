//! Tracks snapshots sent to followers that have not caught up yet.
//!
//! A follower needs the log entries that come after its snapshot. openraft does not keep them from
//! being purged, so the purge policy consults this module.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_lock::Mutex;
use kontiki_storage::id::ReplicaId;
use tokio::time::Instant;

/// A follower counts as full for this long after it has rejected entries for lack of space.
const FULL_TIMEOUT: Duration = Duration::from_secs(5);

/// The progress of a snapshot or range copy that a leader is sending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyProgress {
    /// The receiving replica.
    pub to: ReplicaId,
    /// The bytes of rows, payloads and digests sent so far.
    pub sent_bytes: u64,
    /// The bytes that the replica still lacks; `None` while the replicas are compared, and for a
    /// whole snapshot.
    pub remaining_bytes: Option<u64>,
}

/// The latest snapshot transfer to one follower.
#[derive(Clone)]
pub(crate) struct Transfer {
    /// The snapshot's last index; the follower needs the entries after it.
    pub(crate) index: u64,
    state: Arc<Mutex<TransferState>>,
}

struct TransferState {
    progress: CopyProgress,
    progress_at: Instant,
    is_urgent: bool,
}

impl Transfer {
    /// Creates a transfer that is not [tracked](Transfers::track) yet.
    pub(crate) fn new(follower: ReplicaId, index: u64) -> Self {
        let progress = CopyProgress { to: follower, sent_bytes: 0, remaining_bytes: None };
        let state = TransferState { progress, progress_at: Instant::now(), is_urgent: false };
        Self { index, state: Arc::new(Mutex::new(state)) }
    }

    /// Records that the transfer is making progress, and has sent further `bytes`.
    pub(crate) fn advance(&self, bytes: u64) {
        let mut state = self.state.lock();
        state.progress_at = Instant::now();
        let progress = &mut state.progress;
        progress.sent_bytes += bytes;
        progress.remaining_bytes = progress.remaining_bytes.map(|it| it.saturating_sub(bytes));
    }

    pub(crate) fn set_remaining(&self, bytes: Option<u64>) {
        self.state.lock().progress.remaining_bytes = bytes;
    }

    pub(crate) fn progress_at(&self) -> Instant {
        self.state.lock().progress_at
    }

    /// Whether the transfer ignores the rate limit, because the log after it is growing too long.
    pub(crate) fn is_urgent(&self) -> bool {
        self.state.lock().is_urgent
    }

    /// Returns once the snapshot transfer has made no progress for `timeout`.
    pub(crate) async fn stalled(&self, timeout: Duration) {
        while self.progress_at().elapsed() < timeout {
            tokio::time::sleep_until(self.progress_at() + timeout).await;
        }
    }
}

#[derive(Default)]
struct Follower {
    transfer: Option<Transfer>,
    /// Held while a snapshot is being sent, and during the backoff after a failure.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// When the follower last rejected entries for lack of disk space.
    full_at: Option<Instant>,
}

impl Follower {
    fn is_sending(&self) -> bool {
        Arc::strong_count(&self.turn) > 1
    }

    fn is_full(&self) -> bool {
        self.full_at.is_some_and(|at| at.elapsed() < FULL_TIMEOUT)
    }
}

/// The snapshot transfers of one shard, by follower.
#[derive(Default)]
pub(crate) struct Transfers(Mutex<BTreeMap<ReplicaId, Follower>>);

impl Transfers {
    /// Starts tracking a snapshot transfer, in place of any earlier one to its follower.
    pub(crate) fn track(&self, transfer: &Transfer) {
        let follower = transfer.state.lock().progress.to;
        self.0.lock().entry(follower).or_default().transfer = Some(transfer.clone());
    }

    #[cfg(test)]
    pub(crate) fn begin(&self, follower: ReplicaId, index: u64) -> Transfer {
        let transfer = Transfer::new(follower, index);
        self.track(&transfer);
        transfer
    }

    pub(crate) fn get(&self, follower: ReplicaId) -> Option<Transfer> {
        self.0.lock().get(&follower)?.transfer.clone()
    }

    /// Returns the lock that allows one transfer to `follower` at a time.
    pub(crate) fn turn(&self, follower: ReplicaId) -> Arc<tokio::sync::Mutex<()>> {
        Arc::clone(&self.0.lock().entry(follower).or_default().turn)
    }

    /// Returns the progress of the transfers that are being sent or retried.
    pub(crate) fn progress(&self) -> Vec<CopyProgress> {
        let followers = self.0.lock();
        let sending = followers.values().filter(|follower| follower.is_sending());
        sending
            .filter_map(|follower| Some(follower.transfer.as_ref()?.state.lock().progress))
            .collect()
    }

    /// Lifts the rate limit of the transfers for whose index `is_urgent` returns true.
    pub(crate) fn mark_urgent(&self, is_urgent: impl Fn(u64) -> bool) {
        for transfer in self.0.lock().values().filter_map(|follower| follower.transfer.as_ref()) {
            if is_urgent(transfer.index) {
                transfer.state.lock().is_urgent = true;
            }
        }
    }

    pub(crate) fn record_full(&self, follower: ReplicaId) {
        self.0.lock().entry(follower).or_default().full_at = Some(Instant::now());
    }

    /// Whether the follower is rejecting entries for lack of disk space.
    pub(crate) fn is_full(&self, follower: ReplicaId) -> bool {
        self.0.lock().get(&follower).is_some_and(Follower::is_full)
    }

    pub(crate) fn retain(&self, keep: impl Fn(ReplicaId, &Transfer) -> bool) {
        self.0.lock().retain(|id, follower| {
            follower.transfer.take_if(|transfer| !keep(*id, transfer));
            follower.transfer.is_some() || follower.is_sending() || follower.is_full()
        });
    }
}
