//! Records in the catalog that a client has stored a backup completely.

use kontiki_base::Error;
use kontiki_shards::boxed;
use kontiki_state::catalog::Command;

use crate::backup::Backups;

impl Backups {
    /// Records the point in time of a complete backup, unless a newer one is recorded.
    ///
    /// # Errors
    /// The time is not positive, or the catalog is unavailable.
    #[boxed]
    pub async fn record(&self, time_ms: i64) -> Result<(), Error> {
        let deadline = self.node.default_deadline();
        self.node.call_catalog(Command::RecordBackup { time_ms }, deadline).await.map(drop)
    }
}
