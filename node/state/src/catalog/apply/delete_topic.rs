//! Deletes a topic. The name is freed immediately; the row stays until every partition is purged.

use kontiki_storage::batch::WriteBatch;
use kontiki_storage::id::{PartitionId, TopicId};

use crate::catalog::{Catalog, Destination, FeatureLevel, ParameterKey, Reply, Topic, TopicState};
use crate::rejection::Rejection;
use crate::stamp::Stamp;

pub(super) fn delete(
    catalog: &mut Catalog,
    stamp: Stamp,
    topic: TopicId,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    catalog.require_cluster()?;
    let existing = catalog.topic(topic).ok_or(Rejection::UnknownTopic { topic })?;
    let partitions = existing.partitions.clone();
    if existing.is_active() {
        let state = TopicState::Deleting { since_ms: stamp.time_ms };
        let mut row = Topic { state, ..existing.clone() };
        row.cancel_moves("the topic or queue was deleted");
        catalog.remove_parameter(&ParameterKey::of_stream(&row.name), batch);
        let is_supported =
            catalog.cluster().is_some_and(|it| it.feature_level >= FeatureLevel::CUTOVERS);
        if let Some(of) = row.overrides.mirror.clone().filter(|it| it.is_promoted && is_supported) {
            catalog.put_deleted_mirror((row.name.clone(), stamp.time_ms, of), batch);
        }
        super::suspend::suspend_all(catalog, &row, batch);
        super::subscription::mark_queue_deleted(catalog, &row.name, batch);
        catalog.put_topic(row, batch);
        // Remove the remaining bindings to the topic or queue.
        super::bind::unbind_all_to(catalog, &Destination::Queue(topic), batch);
    }
    Ok(Reply::TopicDeleted { partitions })
}

pub(super) fn mark_purged(
    catalog: &mut Catalog,
    topic: TopicId,
    purged: &[PartitionId],
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    catalog.require_cluster()?;
    let Some(existing) = catalog.topic(topic) else {
        return Ok(Reply::Purged { remaining: 0 });
    };
    if existing.is_active() {
        return Err(Rejection::TopicNotDeleting(topic));
    }
    // The move's record tells the other shard to remove its copy.
    if let Some(partition) = purged.iter().find(|id| catalog.moving.contains(id)) {
        return Err(Rejection::PartitionMoved { partition: *partition });
    }
    let before = existing.partitions.len();
    let mut row = existing.clone();
    row.moves.retain(|partition, _| !purged.contains(partition));
    row.partitions.retain(|partition| !purged.contains(&partition.partition));
    let remaining = row.partitions.len();
    if remaining == 0 {
        catalog.remove_topic(topic, batch);
    } else if remaining < before {
        catalog.put_topic(row, batch);
    }
    Ok(Reply::Purged { remaining: u32::try_from(remaining).expect("bounded by a u32 limit") })
}
