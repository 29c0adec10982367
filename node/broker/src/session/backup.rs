//! Backup of the whole cluster, and restore into a new cluster or a standby.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_access::{Kind, Right};
use kontiki_base::Error;
use kontiki_cluster::Problem;
use kontiki_cluster::backup::{
    BackupContents, BackupId, BackupInfo, BackupPartStream, KnownRange, Progress, RestoreStatus,
    Row, Standby, Switch, SwitchStatus, SwitchStep,
};
use kontiki_shards::boxed;
use kontiki_state::catalog::Catalog;
use kontiki_state::catalog::backup::{has_secrets, is_access_row};
use kontiki_storage::id::{NodeId, ShardId};

use crate::counters::Verb;
use crate::session::Session;

impl Session {
    /// Starts a backup by taking a point-in-time copy of all shards.
    ///
    /// # Errors
    /// The copies could not be taken before the deadline.
    #[boxed]
    pub async fn begin_backup(&self) -> Result<BackupInfo, Error> {
        let call = self.caller.start(Verb::BeginBackup, "")?;
        let result = self.services.backups.begin().await;
        call.finish(result)
    }

    /// Extends the lifetime of the point-in-time shard copies from which a backup is being read.
    ///
    /// # Errors
    /// A node no longer has its copies.
    #[boxed]
    pub async fn keep_backup(&self, backup: BackupId, nodes: Vec<NodeId>) -> Result<(), Error> {
        let call = self.caller.start(Verb::KeepBackup, "")?;
        let result = self.services.backups.keep(backup, nodes).await;
        call.finish(result)
    }

    /// Reads a node's point-in-time copy of a shard for a backup, starting after the key `after`.
    ///
    /// # Errors
    /// The node has no such copy, or is unreachable.
    #[boxed]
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
    #[boxed]
    pub async fn read_backup_changes(
        &self,
        backup: BackupId,
        replica: (ShardId, NodeId),
        after: Bytes,
        known: Vec<KnownRange>,
    ) -> Result<BackupPartStream, Error> {
        let call = self.caller.start(Verb::ReadBackup, "")?;
        let result = self.services.backups.read(backup, replica, after, known, false).await;
        call.finish(result)
    }

    /// Like [`read_backup`](Self::read_backup) for the catalog, whose rows keep the users' password
    /// hashes and access keys.
    ///
    /// # Errors
    /// The connection is not encrypted, or the node has no such copy or is unreachable.
    #[boxed]
    pub async fn read_backup_secrets(
        &self,
        backup: BackupId,
        node: NodeId,
        after: Bytes,
        is_encrypted: bool,
    ) -> Result<BackupPartStream, Error> {
        let verb = Verb::ReadBackupSecrets;
        let call = self.caller.start_with(verb, "", || format!("backup={backup}"))?;
        let call = call.ensure(self.caller.authorize_for(verb, Right::Read, Kind::Cluster, ""))?;
        let has_secrets = self.services.node.catalog.read(Catalog::has_secrets);
        let call = call.ensure(require_tls(has_secrets, is_encrypted))?;
        let replica = (ShardId::CATALOG, node);
        call.finish(self.services.backups.read(backup, replica, after, Vec::new(), true).await)
    }

    /// Releases the point-in-time shard copies that were taken for a backup.
    #[boxed]
    pub async fn end_backup(&self, backup: BackupId, nodes: Vec<NodeId>) -> Result<(), Error> {
        let call = self.caller.start(Verb::EndBackup, "")?;
        self.services.backups.end(backup, nodes).await;
        call.finish(Ok(()))
    }

    /// Records that the backup of this point in time has been stored completely.
    ///
    /// # Errors
    /// The time is not positive, or the catalog is unavailable.
    #[boxed]
    pub async fn record_backup(&self, time_ms: i64) -> Result<(), Error> {
        let detail = || format!("time_ms={time_ms}");
        let call = self.caller.start_with(Verb::RecordBackup, "", detail)?;
        let result = self.services.backups.record(time_ms).await;
        call.finish(result)
    }

    /// Prepares this cluster for a restore. Returns the restore progress of each shard.
    ///
    /// # Errors
    /// The cluster was already used or is incompatible with the backup, or a shard is unavailable.
    #[boxed]
    pub async fn begin_restore(
        &self,
        contents: BackupContents,
    ) -> Result<BTreeMap<ShardId, RestoreStatus>, Error> {
        let detail = || format!("backup={}", contents.backup);
        let call = self.caller.start_with(Verb::BeginRestore, "", detail)?;
        let result = self.services.backups.begin_restore(contents).await;
        call.finish(result)
    }

    /// Writes one part of a backup to a shard. Returns the shard's restore progress.
    ///
    /// # Errors
    /// The checksum does not match, the part is out of order, or the shard is unavailable.
    #[boxed]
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
        let result = self.services.backups.restore_part(backup, part, rows, crc).await;
        call.finish(result)
    }

    /// Completes a restore: the restored parts become the state of the cluster.
    ///
    /// # Errors
    /// Parts are missing, or a shard is unavailable.
    #[boxed]
    pub async fn finish_restore(
        &self,
        backup: BackupId,
        parts: BTreeMap<ShardId, u64>,
    ) -> Result<(), Error> {
        let detail = || format!("backup={backup}");
        let call = self.caller.start_with(Verb::FinishRestore, "", detail)?;
        let result = self.services.backups.finish_restore(backup, parts).await;
        call.finish(result)
    }

    /// Returns the progress of a cluster that is, or was, a standby, and its part in switches.
    #[boxed]
    pub async fn describe_standby(
        &self,
    ) -> Result<(Option<Progress>, Option<SwitchStatus>), Error> {
        let call = self.caller.start(Verb::DescribeStandby, "")?;
        let progress = call.finish(self.services.backups.describe_standby().await)?;
        Ok((progress, self.services.node.catalog.read(SwitchStatus::of)))
    }

    /// Returns the permissions that a standby link may need, and that the client lacks.
    pub fn missing_link_permissions(&self) -> Vec<String> {
        let all = [
            (Right::Read, Kind::Cluster, "read cluster"),
            (Right::Alter, Kind::Cluster, "alter cluster"),
            (Right::Alter, Kind::Access, "alter access"),
        ];
        let missing =
            all.iter().filter(|(right, kind, _)| !self.client().allowed(*right, *kind, ""));
        missing.map(|(.., name)| (*name).to_owned()).collect()
    }

    /// Returns the notice about a running grace period. As with
    /// [`describe_grace`](Self::describe_grace), this needs no permission.
    pub fn grace_notice(&self) -> Option<Problem> {
        self.cluster.grace_notice()
    }

    /// Takes one step of a planned switch from a primary to its standby.
    ///
    /// # Errors
    /// The step does not fit this cluster or its state, or a shard is unavailable.
    #[boxed]
    pub async fn switch_primary(&self, step: SwitchStep, switch: Switch) -> Result<(), Error> {
        let Switch { number, primary, standby } = &switch;
        let detail =
            || format!("step={step:?} number={number} from={primary:.64} to={standby:.64}");
        let call = self.caller.start_with(Verb::SwitchPrimary, "", detail)?;
        call.finish(self.services.backups.switch(step, switch).await)
    }

    /// Begins or resumes applying a backup to this standby. Returns each shard's progress.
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
        let detail = || format!("backup={backup} time_ms={}", standby.time_ms);
        let call = self.caller.start_with(Verb::FollowBackup, "", detail)?;
        let follow = self.services.backups.follow_backup(backup, standby, feature_level);
        call.finish(follow.await)
    }

    /// Makes a key range of a standby's shard equal to the rows of a part.
    ///
    /// # Errors
    /// The checksum does not match, the part is out of order, the shard is unavailable, or the rows
    /// have secrets and the connection is not encrypted.
    #[boxed]
    pub async fn replace_range(
        &self,
        backup: BackupId,
        part: (ShardId, u64),
        range: (Bytes, Bytes),
        (rows, crc): (Vec<Row>, u32),
        is_encrypted: bool,
    ) -> Result<RestoreStatus, Error> {
        let mut call = self.caller.start(Verb::ReplaceRange, "")?;
        if part.0 == ShardId::CATALOG && rows.iter().any(|row| is_access_row(&row.key)) {
            let (verb, kind) = (Verb::ReplaceRange, Kind::Access);
            call = call.ensure(self.caller.authorize_for(verb, Right::Alter, kind, ""))?;
            let has_secrets = rows.iter().any(|row| has_secrets(&row.key, &row.value));
            call = call.ensure(require_tls(has_secrets, is_encrypted))?;
        }
        let replace = self.services.backups.replace_range(backup, part, range, (rows, crc));
        call.finish(replace.await)
    }

    /// Records that this standby has all parts of its backup.
    ///
    /// # Errors
    /// Parts are missing, or a shard is unavailable.
    #[boxed]
    pub async fn complete_backup(
        &self,
        backup: BackupId,
        parts: BTreeMap<ShardId, u64>,
    ) -> Result<(), Error> {
        let call =
            self.caller.start_with(Verb::CompleteBackup, "", || format!("backup={backup}"))?;
        call.finish(self.services.backups.complete_backup(backup, parts).await)
    }
}

fn require_tls(has_secrets: bool, is_encrypted: bool) -> Result<(), Error> {
    if has_secrets && !is_encrypted {
        let expected = "TLS, because the backup has passwords or access keys: enable TLS, or set \
                        credentials = false in the link's file";
        return Err(Error::invalid("the connection", "unencrypted", expected));
    }
    Ok(())
}
