//! Backup of the whole cluster, and restore into a new cluster.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_access::{Kind, Right};
use kontiki_backup::{BackupId, Begun, Contents, Parts, Restored, Row};
use kontiki_shards::Error;
use kontiki_state::catalog::backup::is_about_access;
use kontiki_storage::id::{NodeId, ShardId};

use crate::counts::Verb;
use crate::session::Session;

impl Session {
    /// Starts a backup by taking a point-in-time copy of all shards.
    ///
    /// # Errors
    /// The copies could not be taken before the deadline.
    pub async fn begin_backup(&self) -> Result<Begun, Error> {
        let call = self.caller.may(Verb::BeginBackup, "")?;
        let done = Box::pin(self.rooms.backups.begin()).await;
        call.done(done)
    }

    /// Keeps the shard copies of a backup from expiring.
    ///
    /// # Errors
    /// A node no longer has its copies.
    pub async fn keep_backup(&self, backup: BackupId, nodes: Vec<NodeId>) -> Result<(), Error> {
        let call = self.caller.may(Verb::KeepBackup, "")?;
        let done = self.rooms.backups.keep(backup, nodes).await;
        call.done(done)
    }

    /// Reads a node's copy of a shard, starting after the key `after`.
    ///
    /// # Errors
    /// The node has no such copy, or is unreachable.
    pub async fn read_backup(
        &self,
        backup: BackupId,
        of: (ShardId, NodeId),
        after: Bytes,
    ) -> Result<Parts, Error> {
        let call = self.caller.may(Verb::ReadBackup, "")?;
        let done = self.rooms.backups.read(backup, of, after).await;
        call.done(done)
    }

    /// Releases the shard copies of a backup.
    ///
    /// # Errors
    /// The client lacks permission to take backups.
    pub async fn end_backup(&self, backup: BackupId, nodes: Vec<NodeId>) -> Result<(), Error> {
        let call = self.caller.may(Verb::EndBackup, "")?;
        self.rooms.backups.end(backup, nodes).await;
        call.done(Ok(()))
    }

    /// Prepares this cluster for a restore. Returns the restore progress of each shard.
    ///
    /// # Errors
    /// The cluster was already used or is incompatible with the backup, or a shard is unavailable.
    pub async fn begin_restore(
        &self,
        contents: Contents,
    ) -> Result<BTreeMap<ShardId, Restored>, Error> {
        let detail = || format!("backup={}", contents.backup);
        let call = self.caller.may_with(Verb::BeginRestore, "", detail)?;
        let done = Box::pin(self.rooms.backups.begin_restore(contents)).await;
        call.done(done)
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
    ) -> Result<Restored, Error> {
        let detail = || format!("backup={backup} shard={} part={}", part.0.0, part.1);
        let mut call = self.caller.may_with(Verb::RestorePart, "", detail)?;
        // Without this check, a client could gain permissions by restoring a forged backup.
        if part.0 == ShardId::CATALOG && rows.iter().any(|row| is_about_access(&row.key)) {
            let (verb, kind) = (Verb::RestorePart, Kind::Access);
            let permitted = self.caller.permit_to(verb, Right::Alter, kind, "");
            call = call.admit(permitted)?;
        }
        let done = Box::pin(self.rooms.backups.restore_part(backup, part, rows, crc)).await;
        call.done(done)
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
        let call = self.caller.may_with(Verb::FinishRestore, "", detail)?;
        let done = Box::pin(self.rooms.backups.finish_restore(backup, parts)).await;
        call.done(done)
    }
}
