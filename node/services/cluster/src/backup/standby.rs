//! Applies the backups of a primary to a standby: a restore that has not finished.
//!
//! The catalog decides which backup is next, and records when all shards have it. Each data shard
//! replaces the key ranges that have changed. [`Backups::finish_restore`] promotes the standby.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::try_join_all;
use kontiki_base::Error;
use kontiki_proto::node::snapshot_part::Row;
use kontiki_shards::boxed;
use kontiki_state::Rejection;
use kontiki_state::catalog::{FeatureLevel, SHARDS_MAX};
use kontiki_state::restore::{BackupId, Progress, RestoreCommand, RestoreStatus, Standby};
use kontiki_storage::id::ShardId;

use super::restore::{checked_rows, required_level};
use crate::backup::Backups;

/// Maximum length of a primary's cluster id.
const CLUSTER_ID_BYTES_MAX: usize = 128;

impl Backups {
    /// Returns the progress of a cluster that is, or was, a standby.
    #[boxed]
    pub async fn describe_standby(&self) -> Result<Option<Progress>, Error> {
        self.node.catalog_barrier(self.node.default_deadline()).await?;
        Ok(self.node.catalog.read(|catalog| catalog.standby().map(|(it, _)| it.clone())))
    }

    /// Begins or resumes applying a backup. Returns each shard's progress, or nothing while the
    /// cluster lacks shards of the backup.
    ///
    /// # Errors
    /// The cluster cannot follow this backup, or a shard is unavailable.
    #[boxed]
    pub async fn follow_backup(
        &self,
        backup: BackupId,
        standby: Standby,
        feature_level: u32,
    ) -> Result<BTreeMap<ShardId, RestoreStatus>, Error> {
        if standby.primary.len() > CLUSTER_ID_BYTES_MAX || standby.shard_count > SHARDS_MAX {
            let expected = format!("a cluster id, and at most {SHARDS_MAX} shards");
            return Err(Error::invalid("the backup", "malformed", &expected));
        }
        self.describe_standby().await?;
        // Checked before anything changes, so that the previous backup can still be promoted.
        let level = required_level(FeatureLevel(feature_level));
        self.node.require_level(level, "the primary's backup")?;
        let own_id = self.node.catalog.read(|it| it.cluster().map(|it| it.cluster_id.clone()));
        if own_id.is_some_and(|id| id == standby.primary) {
            let detail = "a cluster cannot be its own standby: check the addresses".to_owned();
            return Err(Rejection::NotRestorable(detail).into());
        }
        let decide = RestoreCommand::Follow { backup, standby };
        let catalog = self.begin_in_catalog(decide).await?;
        // The data shards get the catalog's decision, which another link may have made.
        let decided = self.describe_standby().await?.filter(|it| it.backup == backup);
        let Some(standby) = decided.and_then(|it| it.standby) else {
            let detail = format!("the standby has moved on from backup {backup}");
            return Err(Rejection::NotRestorable(detail).into());
        };
        let serving = self.node.catalog.read(|catalog| catalog.serving_shards().count());
        if serving < standby.shard_count as usize {
            return Ok(BTreeMap::new());
        }
        let follow = &RestoreCommand::Follow { backup, standby: standby.clone() };
        let shards = (1..=standby.shard_count).map(ShardId).map(|shard| async move {
            Ok::<_, Error>((shard, self.propose_restore(shard, follow.clone()).await?))
        });
        let shards = try_join_all(shards).await?;
        Ok(shards.into_iter().chain([(ShardId::CATALOG, catalog)]).collect())
    }

    /// Makes the keys after `after`, up to and including `last`, equal to the rows of a part.
    ///
    /// # Errors
    /// The checksum does not match, the part is out of order, or the shard is unavailable.
    #[boxed]
    pub async fn replace_range(
        &self,
        backup: BackupId,
        (shard, number): (ShardId, u64),
        (after, last): (Bytes, Bytes),
        (rows, crc): (Vec<Row>, u32),
    ) -> Result<RestoreStatus, Error> {
        let (rows, payloads) = checked_rows(rows, crc)?;
        let (after, last) = (after.to_vec(), last.to_vec());
        let command = RestoreCommand::Replace { backup, number, after, last, rows };
        // One command deletes a limited number of rows.
        loop {
            let deadline = self.node.default_deadline();
            let done = self.node.call_restore(shard, command.clone(), payloads.clone(), deadline);
            let done = done.await?;
            if done.parts > number || done.finished {
                return Ok(done);
            }
        }
    }

    /// Records that the standby has all parts of its backup. `parts` is each shard's part count.
    ///
    /// # Errors
    /// Parts are missing, or a shard is unavailable.
    #[boxed]
    pub async fn complete_backup(
        &self,
        backup: BackupId,
        parts: BTreeMap<ShardId, u64>,
    ) -> Result<(), Error> {
        if self.describe_standby().await?.is_none() {
            return Err(Rejection::NotRestorable("this cluster is no standby".to_owned()).into());
        }
        self.check_parts(backup, &parts).await?;
        self.propose_restore(ShardId::CATALOG, RestoreCommand::Complete { backup }).await.map(drop)
    }
}
