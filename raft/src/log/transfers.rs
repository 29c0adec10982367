//! Tracks snapshots sent to followers that have not caught up yet.
//!
//! A follower needs the log entries that come after its snapshot. openraft does not keep them from
//! being purged, so the purge policy consults this module.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kontiki_storage::id::ReplicaId;
use tokio::time::Instant;

/// The latest snapshot transfer to one follower.
#[derive(Clone)]
pub(crate) struct Transfer {
    /// The snapshot's last index; the follower needs the entries after it.
    pub(crate) index: u64,
    progress_at: Arc<Mutex<Instant>>,
}

impl Transfer {
    /// Records that the connection has accepted another snapshot part.
    pub(crate) fn advance(&self) {
        *self.progress_at.lock().expect("nothing panics under this lock") = Instant::now();
    }

    pub(crate) fn progress_at(&self) -> Instant {
        *self.progress_at.lock().expect("nothing panics under this lock")
    }

    /// Returns once the snapshot transfer has made no progress for `timeout`.
    pub(crate) async fn stalled(&self, timeout: Duration) {
        while self.progress_at().elapsed() < timeout {
            tokio::time::sleep_until(self.progress_at() + timeout).await;
        }
    }
}

/// The snapshot transfers of one shard, by follower.
#[derive(Default)]
pub(crate) struct Transfers(Mutex<BTreeMap<ReplicaId, Transfer>>);

impl Transfers {
    /// Starts tracking a snapshot transfer to `follower`, in place of any earlier one.
    pub(crate) fn begin(&self, follower: ReplicaId, index: u64) -> Transfer {
        let transfer = Transfer { index, progress_at: Arc::new(Mutex::new(Instant::now())) };
        self.lock().insert(follower, transfer.clone());
        transfer
    }

    pub(crate) fn get(&self, follower: ReplicaId) -> Option<Transfer> {
        self.lock().get(&follower).cloned()
    }

    pub(crate) fn retain(&self, keep: impl Fn(ReplicaId, &Transfer) -> bool) {
        self.lock().retain(|follower, transfer| keep(*follower, transfer));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ReplicaId, Transfer>> {
        self.0.lock().expect("nothing panics under this lock")
    }
}
