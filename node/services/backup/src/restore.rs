//! Restores the rows of a backup into the shards of a new cluster.
//!
//! The rows are replicated through the Raft logs. They stay invisible until all have arrived; then
//! the catalog switches to the restored state, followed by each shard.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::try_join_all;
use kontiki_proto::node::snapshot_part::Row;
use kontiki_raft::checksum;
use kontiki_shards::{Code, Error, Kind};
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::era::Era;
use kontiki_state::mutant::{self, Mutant};
use kontiki_state::restore::{BackupId, NewEra, QueueEnds, Restore, Restored, RestoredRow};
use kontiki_storage::id::ShardId;

use crate::Backups;

/// The properties of a backup that the target cluster must be compatible with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Contents {
    /// Id of the backup.
    pub backup: BackupId,
    /// Number of shards, excluding the catalog.
    pub shard_count: u32,
    /// Feature level of the source cluster.
    pub feature_level: u32,
}

impl Backups {
    /// Starts a restore into this cluster, or resumes an interrupted one. Returns each shard's
    /// progress.
    ///
    /// # Errors
    /// The cluster has already been used or is incompatible, or a shard is unavailable.
    pub async fn begin_restore(
        &self,
        contents: Contents,
    ) -> Result<BTreeMap<ShardId, Restored>, Error> {
        self.node.catalog_barrier(self.node.default_deadline()).await?;
        let cluster = self.node.catalog.look(|catalog| catalog.cluster().cloned());
        let cluster = cluster.ok_or_else(Error::not_ready)?;
        let refused = |detail: String| Err(Error::new(Kind::Conflict, Code(291), detail));
        let Contents { backup, shard_count, feature_level } = contents;
        if cluster.shard_count != shard_count {
            return refused(format!(
                "the backup has {shard_count} shards, but this cluster has {}: bootstrap a new \
                 cluster with cluster.shards = {shard_count}",
                cluster.shard_count
            ));
        }
        let least = FeatureLevel(feature_level).max(FeatureLevel::RESTORE);
        if cluster.feature_level < least {
            return refused(format!(
                "restoring this backup requires feature level {least}, but this cluster is at {}: \
                 upgrade all nodes to this release and raise the feature level",
                cluster.feature_level
            ));
        }
        // Begin with the catalog, which blocks the creation of new resources from then on.
        let catalog = self.ask(ShardId::CATALOG, Restore::Begin { backup }).await?;
        let shards = (1..=shard_count).map(ShardId).map(|shard| async move {
            Ok::<_, Error>((shard, self.ask(shard, Restore::Begin { backup }).await?))
        });
        let mut all: BTreeMap<_, _> = try_join_all(shards).await?.into_iter().collect();
        all.insert(ShardId::CATALOG, catalog);
        Ok(all)
    }

    /// Writes one part's rows to a shard. Returns the shard's progress.
    ///
    /// # Errors
    /// The checksum does not match, the part is out of order, or the shard is unavailable.
    pub async fn restore_part(
        &self,
        backup: BackupId,
        (shard, number): (ShardId, u64),
        rows: Vec<Row>,
        crc: u32,
    ) -> Result<Restored, Error> {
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
        let rows = rows.into_iter().map(row).collect();
        let asked = Restore::Part { backup, number, rows };
        let deadline = self.node.default_deadline();
        self.node.ask_to_restore(shard, asked, payloads, deadline).await
    }

    /// Completes a restore, making the restored data visible. `parts` is each shard's part count.
    ///
    /// # Errors
    /// Parts are missing, or a shard is unavailable.
    pub async fn finish_restore(
        &self,
        backup: BackupId,
        parts: BTreeMap<ShardId, u64>,
    ) -> Result<(), Error> {
        let known = parts.iter().map(|(shard, parts)| async move {
            let done = self.ask(*shard, Restore::Begin { backup }).await?;
            if done.parts == *parts {
                return Ok(());
            }
            let what = format!("part count of shard {shard}");
            Err(Error::invalid(
                &what,
                parts,
                &format!("{} (the number of parts received)", done.parts),
            ))
        });
        try_join_all(known).await?;
        self.node.catalog_barrier(self.node.default_deadline()).await?;
        let is_complete = self.node.catalog.look(|catalog| {
            catalog.placements().all(|placement| parts.contains_key(&placement.shard))
        });
        let Some(&of_catalog) = parts.get(&ShardId::CATALOG).filter(|_| is_complete) else {
            return Err(Error::invalid(
                "the shard list",
                "incomplete",
                "all shards, including the catalog",
            ));
        };
        let others = || parts.iter().filter(|(shard, _)| **shard != ShardId::CATALOG);
        let mut era = None;
        if self.node.is_at(FeatureLevel::RESTORE_ERAS) && !mutant::is(Mutant::RestoreReusesIds) {
            let ends = try_join_all(others().map(|(shard, _)| self.queue_ends(*shard, backup)));
            let ends = ends.await?.into_iter().flatten().collect();
            era = Some(NewEra { era: Era::at(self.node.time_ms()), ends });
        }
        self.ask(ShardId::CATALOG, Restore::Finish { backup, parts: of_catalog, era }).await?;
        // Read the era (id epoch) back from the catalog: an earlier, interrupted call may have set
        // it.
        self.node.catalog_barrier(self.node.default_deadline()).await?;
        let era = self.node.catalog.look(|catalog| Some(catalog.cluster()?.lineage.as_ref()?.era));
        let finish = |(shard, parts): (&ShardId, &u64)| {
            let era = era.map(|era| NewEra { era, ends: QueueEnds::new() });
            self.ask(*shard, Restore::Finish { backup, parts: *parts, era })
        };
        try_join_all(others().map(finish)).await?;
        self.node.catalog_everywhere().await;
        Ok(())
    }

    async fn queue_ends(&self, shard: ShardId, backup: BackupId) -> Result<QueueEnds, Error> {
        self.node.ask_queue_ends(shard, backup, self.node.default_deadline()).await
    }

    async fn ask(&self, shard: ShardId, asked: Restore) -> Result<Restored, Error> {
        let deadline = self.node.default_deadline();
        self.node.ask_to_restore(shard, asked, Vec::new(), deadline).await
    }
}
