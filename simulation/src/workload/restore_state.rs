//! The progress of a backup and its restore, which the clients and the harness share.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::check::RestoreRecord;

/// The steps of a restore, in their order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum RestorePhase {
    /// No backup is complete yet.
    #[default]
    Initial,
    /// The backup is complete.
    BackedUp,
    /// The restoring client waits for the harness to wipe all disks.
    Replacing,
    /// The nodes bootstrap a new cluster, which only the restoring client may use.
    Replaced,
    /// The new cluster serves the restored data.
    Restored,
}

/// The current phase, and the times that the checks need. Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct RestoreState(Arc<Mutex<(RestorePhase, RestoreRecord)>>);

impl RestoreState {
    /// Returns the current phase.
    pub fn phase(&self) -> RestorePhase {
        self.0.lock().0
    }

    /// Enters a phase.
    pub fn enter(&self, phase: RestorePhase) {
        self.0.lock().0 = phase;
    }

    /// Changes the recorded times, and returns them.
    pub fn record(&self, change: impl FnOnce(&mut RestoreRecord)) -> RestoreRecord {
        let mut state = self.0.lock();
        change(&mut state.1);
        state.1
    }

    /// Waits until a phase has begun.
    pub(super) async fn wait_for(&self, phase: RestorePhase, poll_interval: Duration) {
        while self.phase() < phase {
            tokio::time::sleep(poll_interval).await;
        }
    }
}
