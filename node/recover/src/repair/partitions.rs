//! Creates the partitions that only the catalog has, because their shard is older or lost.
//! The restored cluster would create them too, but refuse their first requests meanwhile.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use kontiki_state::catalog::Topic;
use kontiki_state::partition::Command;
use kontiki_state::queue::QueueSettings;
use kontiki_storage::id::{PartitionId, ShardId};
use kontiki_storage::{Family, WriteBatch, key};

use super::ClusterState;
use crate::Error;
use crate::state::ShardState;

pub(super) fn create_missing(
    cluster: &mut ClusterState,
    notes: &mut Vec<String>,
) -> Result<(), Error> {
    let catalog = cluster.catalog.machine.catalog().expect("shard 0 runs the catalog");
    let mut missing: BTreeMap<ShardId, Vec<(PartitionId, &Topic)>> = BTreeMap::new();
    for topic in catalog.active_topics() {
        for at in &topic.partitions {
            let stored = cluster.shards.get(&at.shard).and_then(|it| it.machine.partitions());
            if stored.is_none_or(|stored| stored.get(at.partition).is_none()) {
                missing.entry(at.shard).or_default().push((at.partition, topic));
            }
        }
    }
    for (shard, partitions) in missing {
        let state = match cluster.shards.entry(shard) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(ShardState::empty(shard)?),
        };
        // The floor would refuse the id of an emptied partition. Backups do not include it.
        let mut batch = WriteBatch::new();
        batch.delete(Family::State, key::floor::row(state.space));
        state.write(batch)?;
        state.reload()?;
        state.stamp.time_ms = state.stamp.time_ms.max(cluster.catalog.stamp.time_ms);
        for (partition, topic) in partitions {
            let create = Command::CreatePartition {
                partition,
                topic: topic.topic,
                settings: topic.settings(),
                settings_version: topic.settings_version,
                queue: topic.queue.as_deref().cloned().map(QueueSettings::for_shard),
                level: cluster.catalog.machine.feature_level(),
            };
            let reason = match state.execute(create) {
                Ok(Ok(_)) => continue,
                Ok(Err(rejection)) => rejection.to_string(),
                Err(error) if error.is_damage() => error.to_string(),
                Err(error) => return Err(error),
            };
            notes.push(format!("failed to create a partition of {:?}: {reason}", topic.name));
        }
    }
    Ok(())
}
