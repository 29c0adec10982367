//! Replaces the cluster for a restore. The clients of restartable suites are killed with the old
//! cluster, and started again once the restore is complete, as `docs/operate/backup.md` requires of
//! transactional producers and of readers that track their own offsets. The clients of other
//! features start only then, on the topics and queues that the backup holds.

use futures_util::future::{AbortHandle, abortable};
use kontiki_state::catalog::FeatureLevel;

use super::{CLIENTS_MS, Run};
use crate::check::Violation;
use crate::cluster::ClientHost;
use crate::history::{ClientId, Outcome};
use crate::profile::Profile;
use crate::trace::Event;
use crate::workload::{self, Context, RestorePhase, Workload};

/// The difference between the IDs of a killed client and its replacement.
const RESTARTED_ID_OFFSET: u32 = 100;

/// A client that starts, or starts again, once a restore is complete.
pub(super) struct RestartableClient {
    id: ClientId,
    kind: Workload,
    /// `None` if the client does not run on the old cluster.
    kill: Option<AbortHandle>,
}

impl Run {
    /// Whether the cluster will be replaced by a restored one.
    pub(super) fn awaits_restore(&self) -> bool {
        self.cluster.params.profile == Profile::Restore && self.evidence.restore.is_none()
    }

    /// Adds a client that runs only on the restored cluster.
    pub(super) fn start_after_restore(&mut self, id: ClientId, kind: Workload) {
        self.restartable.push(RestartableClient { id, kind, kill: None });
    }

    /// Adds a client that can be killed. Its pending operations then have an unknown outcome.
    pub(super) fn add_restartable(&mut self, name: String, kind: Workload, context: Context) {
        let (id, recorder, trace) = (context.id, context.recorder.clone(), context.trace.clone());
        let (work, kill) = abortable(Box::pin(workload::run(kind, context)));
        self.restartable.push(RestartableClient { id, kind, kill: Some(kill) });
        let killable = Box::pin(async move {
            if let Ok(result) = work.await {
                return result;
            }
            let ops = recorder.history().ops;
            for op in ops.iter().filter(|op| op.client == id && op.returned.is_none()) {
                let outcome = Outcome::Unknown("the client was killed".to_owned());
                recorder.complete(trace.now(), op.id, outcome.clone());
                trace.add(Event::Return { op: op.id, outcome });
            }
            Ok(())
        });
        self.add_on(ClientHost::Dedicated(id.0), name, killable);
    }

    /// Wipes all disks once the restoring client asks for it, and restarts the killed clients once
    /// it has finished.
    pub(super) fn poll_restore(&mut self) {
        match self.restore.phase() {
            RestorePhase::Replacing => self.replace_cluster(),
            RestorePhase::Restored => {
                for RestartableClient { id, kind, .. } in std::mem::take(&mut self.restartable) {
                    self.add_workload(ClientId(id.0 + RESTARTED_ID_OFFSET), kind);
                }
            }
            RestorePhase::Initial | RestorePhase::BackedUp | RestorePhase::Replaced => {}
        }
    }

    fn replace_cluster(&mut self) {
        self.cluster.wipe_all_disks();
        // Forget what was observed so far: the new cluster reuses terms, indexes and replica IDs.
        self.cluster.probes.lock().clear();
        self.samples.clear();
        if let Some(logs) = &mut self.logs {
            logs.end_cluster();
        }
        for kill in self.restartable.iter().filter_map(|client| client.kill.as_ref()) {
            kill.abort();
        }
        // The new cluster may be at either level of the upgrade.
        self.evidence.positions_jump =
            self.cluster.params.upgrade.first >= FeatureLevel::POSITION_JUMPS;
        let now = self.cluster.now();
        self.evidence.restore = Some(self.restore.record(|times| {
            // The backup of a fenced cluster stands for its whole life.
            times.backup_from = times.backup_from.min(now);
            (times.backup_until, times.replaced_at) = (times.backup_until.min(now), now);
        }));
        self.restore.enter(RestorePhase::Replaced);
    }

    /// Waits for a late restore, so that the final reads of the suites follow it. If it fails, the
    /// restoring client reports why.
    pub(super) fn wait_for_restart(&mut self) -> Result<(), Violation> {
        let end = self.cluster.now() + CLIENTS_MS;
        while !self.restartable.is_empty() && self.cluster.now() < end {
            self.step()?;
        }
        Ok(())
    }
}
