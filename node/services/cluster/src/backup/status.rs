//! The stored facts about this cluster's backups, its restore and its planned switches.

use kontiki_state::restore::Progress;
use kontiki_state::switch::Fence;

use crate::Cluster;

/// The state of backups and restores, from this node's copy of the catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupStatus {
    /// The wall-clock time, from which ages are measured, in milliseconds since 1970.
    pub time_ms: i64,
    /// The point in time of the last complete backup, if one is recorded.
    pub last_backup_ms: Option<i64>,
    /// The age above which that backup is too old; `None` if backups are not scheduled.
    pub age_ms_max: Option<u64>,
    /// The restore into this cluster, finished or not. A standby has an unfinished one.
    pub restore: Option<Progress>,
    /// The last planned switch from this cluster, also if it was undone.
    pub fence: Option<Fence>,
}

impl Cluster {
    /// Returns the state of backups and restores. Sends no requests to other nodes.
    pub fn backup_status(&self) -> BackupStatus {
        let time_ms = self.0.shards.wall_ms();
        self.with_catalog(|catalog| BackupStatus {
            time_ms,
            last_backup_ms: catalog.cluster().and_then(|it| it.last_backup_ms),
            age_ms_max: Some(self.0.options.backup_age_ms_max).filter(|ms| *ms > 0),
            restore: catalog.restore_progress().cloned(),
            fence: catalog.cluster().and_then(|it| it.fence.clone()),
        })
    }
}
