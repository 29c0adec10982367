//! Records in the catalog that a client has stored a backup completely.

use kontiki_shards::{Code, Error, Kind, boxed};
use kontiki_state::catalog::{Command, FeatureLevel};

use crate::backup::Backups;

impl Backups {
    /// Records the point in time of a complete backup, unless a newer one is recorded.
    ///
    /// # Errors
    /// The feature level is too low, the time is not positive, or the catalog is unavailable.
    #[boxed]
    pub async fn record(&self, time_ms: i64) -> Result<(), Error> {
        self.node.check_level(check_level)?;
        let deadline = self.node.default_deadline();
        self.node.call_catalog(Command::RecordBackup { time_ms }, deadline).await.map(drop)
    }
}

fn check_level(current: FeatureLevel) -> Result<(), Error> {
    let needed = FeatureLevel::LAST_BACKUP;
    if current >= needed {
        return Ok(());
    }
    let detail = format!(
        "recording a backup requires feature level {needed}, but the cluster is at {current}: \
         upgrade all nodes, then run `kontiki cluster raise-feature-level`"
    );
    Err(Error::new(Kind::Conflict, Code::UNSUPPORTED, detail))
}
