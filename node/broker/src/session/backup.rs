//! Copies of the whole cluster, and their way into a new one.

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
    /// Copies all shards as they are at one moment.
    ///
    /// # Errors
    /// That was not possible in time.
    pub async fn begin_backup(&self) -> Result<Begun, Error> {
        let call = self.caller.may(Verb::BeginBackup, "")?;
        let done = Box::pin(self.rooms.backups.begin()).await;
        call.done(done)
    }

    /// Says that the copies of a backup are still needed.
    ///
    /// # Errors
    /// A node has lost its own.
    pub async fn keep_backup(&self, backup: BackupId, nodes: Vec<NodeId>) -> Result<(), Error> {
        let call = self.caller.may(Verb::KeepBackup, "")?;
        let done = self.rooms.backups.keep(backup, nodes).await;
        call.done(done)
    }

    /// Reads the copy that a node has of a shard, after a key.
    ///
    /// # Errors
    /// The node has none, or can't be reached.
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

    /// Says that the copies of a backup are not needed any more.
    ///
    /// # Errors
    /// The client may not make backups.
    pub async fn end_backup(&self, backup: BackupId, nodes: Vec<NodeId>) -> Result<(), Error> {
        let call = self.caller.may(Verb::EndBackup, "")?;
        self.rooms.backups.end(backup, nodes).await;
        call.done(Ok(()))
    }

    /// Prepares this cluster for a backup: how far each shard is.
    ///
    /// # Errors
    /// It has been in use or doesn't fit, or a shard can't be asked.
    pub async fn begin_restore(
        &self,
        contents: Contents,
    ) -> Result<BTreeMap<ShardId, Restored>, Error> {
        let detail = || format!("backup={}", contents.backup);
        let call = self.caller.may_with(Verb::BeginRestore, "", detail)?;
        let done = Box::pin(self.rooms.backups.begin_restore(contents)).await;
        call.done(done)
    }

    /// Gives a shard the rows of a part: how far it is then.
    ///
    /// # Errors
    /// They were damaged on their way, it is not their turn, or the shard can't be asked.
    pub async fn restore_part(
        &self,
        backup: BackupId,
        part: (ShardId, u64),
        rows: Vec<Row>,
        crc: u32,
    ) -> Result<Restored, Error> {
        let detail = || format!("backup={backup} shard={} part={}", part.0.0, part.1);
        let mut call = self.caller.may_with(Verb::RestorePart, "", detail)?;
        // Otherwise a backup of one's own making would be a way to more rights.
        if part.0 == ShardId::CATALOG && rows.iter().any(|row| is_about_access(&row.key)) {
            let (verb, kind) = (Verb::RestorePart, Kind::Access);
            let permitted = self.caller.permit_to(verb, Right::Alter, kind, "");
            call = call.admit(permitted)?;
        }
        let done = Box::pin(self.rooms.backups.restore_part(backup, part, rows, crc)).await;
        call.done(done)
    }

    /// Makes the cluster what the parts say.
    ///
    /// # Errors
    /// Some are missing, or a shard can't be asked.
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
