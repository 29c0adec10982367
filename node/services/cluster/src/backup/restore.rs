//! Restores the rows of a backup into the shards of a new cluster.
//!
//! The rows are replicated through the Raft logs, and stay invisible until all have arrived. They
//! then become visible first in the catalog, and then in the other shards.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::{join, try_join_all};
use kontiki_base::{Code, Error, Kind};
use kontiki_proto::node::snapshot_part::Row;
use kontiki_raft::checksum;
use kontiki_shards::boxed;
use kontiki_state::Rejection;
use kontiki_state::catalog::access::can_have_password;
use kontiki_state::catalog::{AlterUser, Catalog, Command, FeatureLevel, Origin, Topic};
use kontiki_state::era::Era;
use kontiki_state::mutant::{self, Mutant};
use kontiki_state::partition;
use kontiki_state::restore::{
    BackupId, NewEra, Progress, QueueEnds, RestoreCommand, RestoreStatus, RestoredRow,
};
use kontiki_storage::id::ShardId;

use crate::backup::Backups;

/// The properties of a backup that the target cluster must be compatible with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackupContents {
    /// Id of the backup.
    pub backup: BackupId,
    /// Number of shards, excluding the catalog.
    pub shard_count: u32,
    /// Feature level of the source cluster.
    pub feature_level: u32,
}

/// Returns the level that a cluster needs for a backup. Restored shards are raised to the cluster's
/// level, and a raise to the floor would apply lowered limits to the messages of the oldest ones.
pub(super) fn required_level(backup: FeatureLevel) -> FeatureLevel {
    // A promotion repeats its backup's request without a level.
    let is_old = backup >= FeatureLevel::OLDEST && backup.needs_sparing();
    if is_old { FeatureLevel::SPARING_RAISES } else { backup }
}

/// Returns the restored users that may have lost a password, and are not marked yet. If an
/// interrupted call has finished the catalog, the backup's rows are gone, and all are in doubt.
fn unmarked_users(catalog: &Catalog) -> Vec<String> {
    if catalog.is_restoring() {
        return catalog.unmarked_local_users();
    }
    if catalog.cluster().is_none_or(|it| it.feature_level >= FeatureLevel::LOST_PASSWORDS) {
        return Vec::new();
    }
    let users = catalog.access().users_after("").filter(|user| can_have_password(&user.name));
    let in_doubt =
        users.filter(|user| user.origin != Some(Origin::External) && user.password.is_none());
    in_doubt.map(|user| user.name.clone()).collect()
}

/// Returns a shard's [`NewEra::queue_updates`]. The backup may have been taken when only the
/// catalog had a lowered limit.
fn queue_updates(catalog: &Catalog, shard: ShardId) -> Vec<partition::Command> {
    if catalog.lineage().is_none_or(|lineage| !lineage.needs_sparing) {
        return Vec::new();
    }
    let update = |topic: &Topic| {
        let at = topic.partitions.iter().find(|at| at.shard == shard)?;
        // An adoption since the restore spares all messages itself, but only after the raise.
        let queue = topic.queue.as_deref().filter(|queue| !queue.is_adopted)?;
        Some(partition::Command::UpdateSettings {
            partition: at.partition,
            settings: topic.settings(),
            settings_version: topic.settings_version,
            queue: Some(queue.clone().for_shard()),
        })
    };
    catalog.active_topics().filter(|topic| topic.settings_version > 1).filter_map(update).collect()
}

impl Backups {
    /// Starts a restore into this cluster, or resumes an interrupted one. Returns each shard's
    /// progress.
    ///
    /// # Errors
    /// The cluster holds user data or is incompatible, or a shard is unavailable.
    #[boxed]
    pub async fn begin_restore(
        &self,
        contents: BackupContents,
    ) -> Result<BTreeMap<ShardId, RestoreStatus>, Error> {
        self.node.catalog_barrier(self.node.default_deadline()).await?;
        let cluster = self.node.catalog.read(|catalog| catalog.cluster().cloned());
        let cluster = cluster.ok_or_else(Error::not_ready)?;
        let conflict = |detail: String| Err(Error::new(Kind::Conflict, Code(291), detail));
        let BackupContents { backup, shard_count, feature_level } = contents;
        if self.node.catalog.read(|catalog| catalog.standby().is_some()) {
            return conflict(
                "this cluster is, or was, a standby: restore into a new one".to_owned(),
            );
        }
        if cluster.shard_count != shard_count {
            let alternative = if cluster.shard_count < shard_count {
                format!(", or run `kontiki cluster add-shards --total {shard_count}`")
            } else {
                String::new()
            };
            return conflict(format!(
                "the backup has {shard_count} shards, but this cluster has {}: bootstrap a new \
                 cluster with cluster.shards = {shard_count}{alternative}",
                cluster.shard_count
            ));
        }
        let level = required_level(FeatureLevel(feature_level));
        if let Err(error) = cluster.feature_level.require(level, "restoring this backup") {
            return conflict(error.to_string());
        }
        // Start the restore in the catalog first, so that clients can no longer create topics or
        // other resources.
        let catalog = self.begin_in_catalog(RestoreCommand::Begin { backup }).await?;
        let shards = (1..=shard_count).map(ShardId).map(|shard| async move {
            Ok::<_, Error>((
                shard,
                self.propose_restore(shard, RestoreCommand::Begin { backup }).await?,
            ))
        });
        let mut all: BTreeMap<_, _> = try_join_all(shards).await?.into_iter().collect();
        all.insert(ShardId::CATALOG, catalog);
        Ok(all)
    }

    /// Writes one part of a backup to a shard. Returns the shard's restore progress.
    ///
    /// # Errors
    /// The checksum does not match, the part is out of order, or the shard is unavailable.
    #[boxed]
    pub async fn restore_part(
        &self,
        backup: BackupId,
        (shard, number): (ShardId, u64),
        rows: Vec<Row>,
        crc: u32,
    ) -> Result<RestoreStatus, Error> {
        let (rows, payloads) = checked_rows(rows, crc)?;
        let command = RestoreCommand::Part { backup, number, rows };
        let deadline = self.node.default_deadline();
        self.node.call_restore(shard, command, payloads, deadline).await
    }

    /// Completes a restore, making the restored data visible. `parts` is each shard's part count.
    ///
    /// # Errors
    /// Parts are missing, or a shard is unavailable.
    #[boxed]
    pub async fn finish_restore(
        &self,
        backup: BackupId,
        parts: BTreeMap<ShardId, u64>,
    ) -> Result<(), Error> {
        let (catalog_parts, is_finished) = self.check_parts(backup, &parts).await?;
        let others = || parts.iter().filter(|(shard, _)| **shard != ShardId::CATALOG);
        let mut era = None;
        if !mutant::is(Mutant::RestoreReusesIds) {
            let ends = try_join_all(others().map(|(shard, _)| self.queue_ends(*shard, backup)));
            // During a move, two shards have the queue. The copy that stays is never the shorter.
            let mut ends: Vec<_> = ends.await?.into_iter().flatten().collect();
            ends.sort_unstable();
            let ends = ends.into_iter().fold(QueueEnds::new(), |mut all, (queue, end)| {
                all.insert(queue, end);
                all
            });
            era = Some(self.new_era(Era::at(self.node.time_ms()), ends));
        }
        let unmarked =
            if is_finished { Vec::new() } else { self.node.catalog.read(unmarked_users) };
        self.propose_restore(
            ShardId::CATALOG,
            RestoreCommand::Finish { backup, parts: catalog_parts, era },
        )
        .await?;
        self.mark_as_local(unmarked).await?;
        // Read back the era, a number that keeps ids created after this restore unique. An earlier,
        // interrupted call may have stored a different one in the catalog.
        self.node.catalog_barrier(self.node.default_deadline()).await?;
        let era = self.node.catalog.read(|catalog| Some(catalog.cluster()?.lineage.as_ref()?.era));
        let may_be_remapped = self.node.catalog.read(|catalog| {
            let backup_has_grown =
                catalog.cluster().is_some_and(|cluster| cluster.hashed_shard_count.is_some());
            backup_has_grown || catalog.has_added_shards()
        });
        if may_be_remapped {
            // The restore may have changed the shard that a group's name maps to. Every node must
            // know that before the shards accept writes.
            self.node.sync_catalog_all().await;
        }
        let era = match era {
            Some(era) => {
                Some(self.era_of_shards(era, backup, parts.keys().copied().collect()).await?)
            }
            None => None,
        };
        let finish = |(shard, parts): (&ShardId, &u64)| {
            self.finish_shard(*shard, backup, *parts, era.clone())
        };
        try_join_all(others().map(finish)).await?;
        self.node.sync_catalog_all().await;
        Ok(())
    }

    /// Makes a data shard's rows visible, and raises it from its backup's level to the cluster's.
    pub(super) async fn finish_shard(
        &self,
        shard: ShardId,
        backup: BackupId,
        parts: u64,
        era: Option<NewEra>,
    ) -> Result<(), Error> {
        let queue_updates = self.node.catalog.read(|catalog| queue_updates(catalog, shard));
        let era = era.map(|era| NewEra { queue_updates, ..era });
        let command = partition::Command::RaiseLevel { level: self.node.feature_level() };
        let raise = || self.node.call_partitions_default(shard, command.clone());
        // Clients are admitted already, so the raise is queued directly behind the last step.
        let finish = self.propose_restore(shard, RestoreCommand::Finish { backup, parts, era });
        let (finished, raised) = join(finish, raise()).await;
        finished?;
        if raised.is_err() {
            raise().await?;
        }
        Ok(())
    }

    /// Keeps tokens and certificates from reaching restored users, at a feature level at which the
    /// restore does not.
    async fn mark_as_local(&self, users: Vec<String>) -> Result<(), Error> {
        for name in users {
            let origin = Some(Origin::Unknown);
            let alter = Command::AlterUser(AlterUser { name, origin, ..AlterUser::default() });
            self.node.call_catalog(alter, self.node.default_deadline()).await?;
        }
        Ok(())
    }

    /// Checks that every shard has this number of parts. Returns that of the catalog, and whether
    /// all shards have finished.
    pub(super) async fn check_parts(
        &self,
        backup: BackupId,
        parts: &BTreeMap<ShardId, u64>,
    ) -> Result<(u64, bool), Error> {
        self.node.catalog_barrier(self.node.default_deadline()).await?;
        // `Begin` would start an ordinary restore on a shard that a standby has just added.
        let query = &match self.node.catalog.read(|it| it.restore_progress().cloned()) {
            Some(Progress { backup: current, standby: Some(standby), .. }) if current == backup => {
                if let Some(added) = parts.keys().find(|shard| shard.0 > standby.shard_count) {
                    return Err(Error::invalid("the shard", added, "a shard of the backup"));
                }
                RestoreCommand::Follow { backup, standby }
            }
            Some(Progress { backup: current, standby: Some(_), .. }) => {
                let detail = format!("this standby is at backup {current}, not {backup}");
                return Err(Rejection::NotRestorable(detail).into());
            }
            Some(progress) if progress.backup == backup => RestoreCommand::Begin { backup },
            // `Begin` would delete the groups of a shard that has no partitions.
            Some(_) | None => {
                let detail = format!("backup {backup} is not being restored: begin its restore");
                return Err(Rejection::NotRestorable(detail).into());
            }
        };
        let checks = parts.iter().map(|(shard, parts)| async move {
            let done = self.propose_restore(*shard, query.clone()).await?;
            if done.parts == *parts {
                return Ok(done.finished);
            }
            let field = format!("part count of shard {shard}");
            Err(Error::invalid(
                &field,
                parts,
                &format!("{} (the number of parts received)", done.parts),
            ))
        });
        let is_finished = try_join_all(checks).await?.into_iter().all(|finished| finished);
        self.node.catalog_barrier(self.node.default_deadline()).await?;
        let is_complete = self.node.catalog.read(|catalog| {
            catalog.placements().all(|placement| parts.contains_key(&placement.shard))
        });
        let Some(&catalog_parts) = parts.get(&ShardId::CATALOG).filter(|_| is_complete) else {
            return Err(Error::invalid(
                "the shard list",
                "incomplete",
                "all shards, including the catalog",
            ));
        };
        Ok((catalog_parts, is_finished))
    }

    async fn queue_ends(&self, shard: ShardId, backup: BackupId) -> Result<QueueEnds, Error> {
        self.node.call_queue_ends(shard, backup, self.node.default_deadline()).await
    }

    pub(super) async fn propose_restore(
        &self,
        shard: ShardId,
        command: RestoreCommand,
    ) -> Result<RestoreStatus, Error> {
        let deadline = self.node.default_deadline();
        self.node.call_restore(shard, command, Vec::new(), deadline).await
    }
}

/// Verifies the checksum of a part. Returns its rows and their payloads.
pub(super) fn checked_rows(
    rows: Vec<Row>,
    crc: u32,
) -> Result<(Vec<RestoredRow>, Vec<Bytes>), Error> {
    let computed = checksum(&rows);
    if computed != crc {
        let value = format!("{crc:#010x}");
        return Err(Error::invalid(
            "crc",
            value,
            &format!("{computed:#010x} (the checksum of the received rows)"),
        ));
    }
    let payloads: Vec<Bytes> = rows.iter().filter_map(|row| row.payload.clone()).collect();
    let row = |row: Row| RestoredRow {
        key: row.key.to_vec(),
        value: row.value.to_vec(),
        payload: row.payload.is_some(),
    };
    Ok((rows.into_iter().map(row).collect(), payloads))
}
