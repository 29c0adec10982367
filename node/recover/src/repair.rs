//! Reconciles shards that stopped at different times.
//!
//! A restore expects one consistent cut, and the restored cluster would not correct these
//! differences itself. Where a choice remains, a repair prefers a duplicate to a loss.
//!
//! * `moves`: partitions with copies on several shards, or on another than the catalog names
//! * `topics`: a catalog that is older or newer than the data shards, or lost
//! * `transactions`: parts that their coordinator does not know
//! * `lost`: batches without an intact copy
//! * `partitions`: partitions and settings that their shard lacks
//! * `positions`: offsets and transfer sequences that are ahead of the shard that they refer to

mod lost;
mod moves;
mod partitions;
mod positions;
mod topics;
mod transactions;

use std::collections::BTreeMap;

use kontiki_state::catalog::{Catalog, SHARDS_MAX};
use kontiki_state::group;
use kontiki_state::shard::ShardMachine;
use kontiki_storage::WriteBatch;
use kontiki_storage::id::ShardId;

pub(crate) use self::lost::LostRange;
use crate::Error;
use crate::state::ShardState;

/// Number of groups per shard from which the hash modulus of a lost catalog is inferred.
const GROUPS_SAMPLED: usize = 64;

/// The recovered states of a cluster's shards.
pub(crate) struct ClusterState {
    catalog: ShardState,
    /// The data shards. A lost one is missing until a partition is created on it.
    shards: BTreeMap<ShardId, ShardState>,
}

impl ClusterState {
    /// Creates a catalog if `shards` has none, and makes it cover all shards.
    pub fn new(cluster_id: &str, mut shards: BTreeMap<ShardId, ShardState>) -> Result<Self, Error> {
        let catalog = match shards.remove(&ShardId::CATALOG) {
            Some(catalog) => catalog,
            None => ShardState::empty(ShardId::CATALOG)?,
        };
        // The fence of a planned switch would refuse the repairs.
        for state in shards.values_mut() {
            let mut batch = WriteBatch::new();
            batch.delete(kontiki_storage::Family::State, kontiki_storage::key::fence(state.space));
            state.write(batch)?;
            state.reload()?;
        }
        let shard_count = shards.last_key_value().map_or(1, |(shard, _)| shard.0);
        let hashed_shards = match catalog.machine.catalog().and_then(Catalog::cluster) {
            Some(cluster) => cluster.hashed_shards(),
            None => infer_hashed_shards(&shards, shard_count)?,
        };
        let mut cluster = Self { catalog, shards };
        cluster.edit_catalog(|catalog, batch| {
            catalog.recover_cluster(cluster_id, shard_count, hashed_shards, batch);
        })?;
        Ok(cluster)
    }

    pub fn catalog(&self) -> &Catalog {
        self.catalog.machine.catalog().expect("shard 0 runs the catalog")
    }

    /// Returns the number of data shards, including the lost ones.
    pub fn shard_count(&self) -> u32 {
        self.catalog().cluster().map_or(0, |cluster| cluster.shard_count)
    }

    pub fn state(&self, shard: ShardId) -> Option<&ShardState> {
        if shard == ShardId::CATALOG { Some(&self.catalog) } else { self.shards.get(&shard) }
    }

    /// Makes all repairs, and describes them in `notes`. Returns the offsets of the lost batches.
    pub fn repair(&mut self, notes: &mut Vec<String>) -> Result<Vec<LostRange>, Error> {
        // The other repairs expect one copy of each partition, and take a frozen one for deleted.
        let deleted = moves::select_copies(self, notes)?;
        let adopted = topics::reconcile(self, &deleted, notes)?;
        moves::record_moves(self)?;
        // Finishing a transaction appends records and commits offsets, so it precedes the rest.
        transactions::finish_parts(&mut self.shards, notes)?;
        let mut lost = Vec::new();
        for state in self.shards.values_mut() {
            lost::skip_batches(state, &mut lost)?;
        }
        positions::stop_share_partitions(self, notes)?;
        partitions::update_old_queues(self, notes)?;
        partitions::create_missing(self, notes)?;
        positions::rewind_offsets(self, &adopted, notes)?;
        positions::rewind_transfers(self, notes)?;
        Ok(lost)
    }

    fn edit_catalog(
        &mut self,
        edit: impl FnOnce(&mut Catalog, &mut WriteBatch),
    ) -> Result<(), Error> {
        let mut batch = WriteBatch::new();
        if let ShardMachine::Catalog(catalog) = &mut self.catalog.machine {
            edit(catalog, &mut batch);
        }
        self.catalog.write(batch)?;
        self.catalog.reload()
    }
}

/// Returns a number of shards with which the stored groups hash to their own shards. It is below
/// `highest` if shards were added, and above it if the last shards are lost.
fn infer_hashed_shards(shards: &BTreeMap<ShardId, ShardState>, highest: u32) -> Result<u32, Error> {
    let mut groups: Vec<(String, ShardId)> = Vec::new();
    for (shard, state) in shards {
        let sample = group::read::groups(state.view(), state.space, "", GROUPS_SAMPLED)?;
        groups.extend(sample.into_iter().map(|(name, _)| (name, *shard)));
    }
    let fits =
        |count: &u32| groups.iter().all(|(name, shard)| group::shard_of(name, *count) == *shard);
    Ok((1..=highest).rev().chain(highest + 1..=SHARDS_MAX).find(fits).unwrap_or(highest))
}

#[cfg(test)]
mod tests;
