//! Backup of the whole cluster, and restore into a new cluster.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_access::{Kind, Right};
use kontiki_cluster::backup::{
    BackupContents, BackupId, BackupInfo, BackupPartStream, KnownRange, RestoreStatus, Row,
};
use kontiki_shards::Error;
use kontiki_state::catalog::backup::is_access_row;
use kontiki_storage::id::{NodeId, ShardId};

use crate::counters::Verb;
use crate::session::Session;

impl Session {
    /// Starts a backup by taking a point-in-time copy of all shards.
    ///
    /// # Errors
    /// The copies could not be taken before the deadline.
    pub async fn begin_backup(&self) -> Result<BackupInfo, Error> {
        let call = self.caller.start(Verb::BeginBackup, "")?;
        let result = Box::pin(self.services.backups.begin()).await;
        call.finish(result)
    }

    /// Extends the lifetime of the point-in-time shard copies from which a backup is being read.
    ///
    /// # Errors
    /// A node no longer has its copies.
    pub async fn keep_backup(&self, backup: BackupId, nodes: Vec<NodeId>) -> Result<(), Error> {
        let call = self.caller.start(Verb::KeepBackup, "")?;
        let result = self.services.backups.keep(backup, nodes).await;
        call.finish(result)
    }

    /// Reads a node's point-in-time copy of a shard for a backup, starting after the key `after`.
    ///
    /// # Errors
    /// The node has no such copy, or is unreachable.
    pub async fn read_backup(
        &self,
        backup: BackupId,
        replica: (ShardId, NodeId),
        after: Bytes,
    ) -> Result<BackupPartStream, Error> {
        self.read_backup_changes(backup, replica, after, Vec::new()).await
    }

    /// Like [`read_backup`](Self::read_backup), but reads only the changes in `known` ranges, if
    /// there are any.
    ///
    /// # Errors
    /// The ranges are invalid, or the node has no such copy or is unreachable.
    pub async fn read_backup_changes(
        &self,
        backup: BackupId,
        replica: (ShardId, NodeId),
        after: Bytes,
        known: Vec<KnownRange>,
    ) -> Result<BackupPartStream, Error> {
        let call = self.caller.start(Verb::ReadBackup, "")?;
        let result = self.services.backups.read(backup, replica, after, known).await;
        call.finish(result)
    }

    /// Releases the point-in-time shard copies that were taken for a backup.
    ///
    /// # Errors
    /// The client lacks permission to take backups.
    pub async fn end_backup(&self, backup: BackupId, nodes: Vec<NodeId>) -> Result<(), Error> {
        let call = self.caller.start(Verb::EndBackup, "")?;
        self.services.backups.end(backup, nodes).await;
        call.finish(Ok(()))
    }

    /// Records that the backup of this point in time has been stored completely.
    ///
    /// # Errors
    /// The feature level is too low, the time is not positive, or the catalog is unavailable.
    pub async fn record_backup(&self, time_ms: i64) -> Result<(), Error> {
        let detail = || format!("time_ms={time_ms}");
        let call = self.caller.start_with(Verb::RecordBackup, "", detail)?;
        let result = Box::pin(self.services.backups.record(time_ms)).await;
        call.finish(result)
    }

    /// Prepares this cluster for a restore. Returns the restore progress of each shard.
    ///
    /// # Errors
    /// The cluster was already used or is incompatible with the backup, or a shard is unavailable.
    pub async fn begin_restore(
        &self,
        contents: BackupContents,
    ) -> Result<BTreeMap<ShardId, RestoreStatus>, Error> {
        let detail = || format!("backup={}", contents.backup);
        let call = self.caller.start_with(Verb::BeginRestore, "", detail)?;
        let result = Box::pin(self.services.backups.begin_restore(contents)).await;
        call.finish(result)
    }

    /// Writes one part of a backup to a shard. Returns the shard's restore progress.
    ///
    /// # Errors
    /// The checksum does not match, the part is out of order, or the shard is unavailable.
    pub async fn restore_part(
        &self,
        backup: BackupId,
        part: (ShardId, u64),
        rows: Vec<Row>,
        crc: u32,
    ) -> Result<RestoreStatus, Error> {
        let detail = || format!("backup={backup} shard={} part={}", part.0.0, part.1);
        let mut call = self.caller.start_with(Verb::RestorePart, "", detail)?;
        // Without this check, a client could gain permissions by restoring a forged backup.
        if part.0 == ShardId::CATALOG && rows.iter().any(|row| is_access_row(&row.key)) {
            let (verb, kind) = (Verb::RestorePart, Kind::Access);
            let permitted = self.caller.authorize_for(verb, Right::Alter, kind, "");
            call = call.ensure(permitted)?;
        }
        let result = Box::pin(self.services.backups.restore_part(backup, part, rows, crc)).await;
        call.finish(result)
    }

    /// Completes a restore: the restored parts become the state of the cluster.
    ///
    /// # Errors
    /// Parts are missing, or a shard is unavailable.
    pub async fn finish_restore(
        &self,
        backup: BackupId,
        parts: BTreeMap<ShardId, u64>,
    ) -> Result<(), Error> {
        let detail = || format!("backup={backup}");
        let call = self.caller.start_with(Verb::FinishRestore, "", detail)?;
        let result = Box::pin(self.services.backups.finish_restore(backup, parts)).await;
        call.finish(result)
    }
}
