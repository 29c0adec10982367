//! Gives a shard the partitions and settings that only the catalog has, because the shard is older
//! or lost.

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

/// Completes the changes of queues on the shards that need a sparing raise. The restored cluster
/// would do so only after that raise, when a lowered limit drops stored messages.
pub(super) fn update_old_queues(
    cluster: &mut ClusterState,
    notes: &mut Vec<String>,
) -> Result<(), Error> {
    let catalog = cluster.catalog.machine.catalog().expect("shard 0 runs the catalog");
    for state in cluster.shards.values_mut().filter(|state| state.needs_sparing()) {
        let queues = state.partitions().filter(|(_, it)| it.is_live() && it.kind.is_queue());
        let outdated = queues.filter_map(|(partition, stored)| {
            let topic = catalog.topic(stored.topic).filter(|topic| topic.is_active())?;
            (topic.settings_version > stored.settings_version).then_some((partition, topic))
        });
        let outdated: Vec<(PartitionId, &Topic)> = outdated.collect();
        for (partition, topic) in outdated {
            let update = Command::UpdateSettings {
                partition,
                settings: topic.settings(),
                settings_version: topic.settings_version,
                queue: topic.queue.as_deref().cloned().map(QueueSettings::for_shard),
            };
            if let Some(reason) = try_execute(state, update)? {
                notes.push(format!("failed to update the settings of {:?}: {reason}", topic.name));
            }
        }
    }
    Ok(())
}

/// The restored cluster would create these partitions too, but refuse their first requests.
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
        // With a level, the command raises the shard, and may not spare its messages.
        let level = cluster.catalog.machine.feature_level().filter(|_| !state.needs_sparing());
        for (partition, topic) in partitions {
            let create = Command::CreatePartition {
                partition,
                topic: topic.topic,
                settings: topic.settings(),
                settings_version: topic.settings_version,
                queue: topic.queue.as_deref().cloned().map(QueueSettings::for_shard),
                level,
            };
            if let Some(reason) = try_execute(state, create)? {
                notes.push(format!("failed to create a partition of {:?}: {reason}", topic.name));
            }
        }
    }
    Ok(())
}

/// Returns the reason if the command is rejected or finds damaged rows.
fn try_execute(state: &mut ShardState, command: Command) -> Result<Option<String>, Error> {
    match state.execute(command) {
        Ok(outcome) => Ok(outcome.err().map(|rejection| rejection.to_string())),
        Err(error) if error.is_damage() => Ok(Some(error.to_string())),
        Err(error) => Err(error),
    }
}
