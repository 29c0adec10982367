//! Makes the catalog's topics agree with the partitions of the data shards.
//!
//! The catalog changes first and the shards follow, so a shard that knows more is newer than this
//! copy of the catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kontiki_state::catalog::{Catalog, Command, PartitionPlacement, Topic, TopicState};
use kontiki_state::partition::{PartitionState, Phase};
use kontiki_state::settings::{Overrides, UNLIMITED};
use kontiki_storage::id::{PartitionId, TopicId};

use super::ClusterState;
use crate::Error;

/// A partition as a data shard stores it.
type StoredPartition<'a> = (PartitionPlacement, &'a PartitionState);

/// Returns the partitions that were added to the catalog. `known_deleted` has the partitions whose
/// deletion may have been recorded only by a former host.
pub(super) fn reconcile(
    cluster: &mut ClusterState,
    known_deleted: &BTreeSet<PartitionId>,
    notes: &mut Vec<String>,
) -> Result<BTreeSet<PartitionId>, Error> {
    remove_purged(cluster)?;
    let catalog = cluster.catalog();
    // A lost catalog is rebuilt at the oldest level, so the data shards count too.
    let states = cluster.shards.values().chain([&cluster.catalog]);
    let level = states.filter_map(|state| state.machine.feature_level()).max();
    let (mut changed, mut deleted, mut adopted) = (Vec::new(), Vec::new(), BTreeSet::new());
    for (id, mut stored) in by_topic(cluster, notes) {
        let known = catalog.topic(id);
        let is_gone = stored.iter().all(|(_, it)| matches!(it.phase, Phase::Deleted { .. }));
        if known.map_or(is_gone || id < catalog.next_topic(), |topic| !topic.is_active()) {
            continue;
        }
        // Partition ids are issued in the order of the partition numbers.
        stored.sort_by_key(|(placement, _)| placement.partition);
        let mut topic = known.cloned().unwrap_or_else(|| unnamed_topic(catalog, id, stored[0].1));
        let placements = stored.iter().map(|(placement, _)| *placement);
        let added: Vec<_> =
            placements.filter(|it| catalog.partition(it.partition).is_none()).collect();
        adopted.extend(added.iter().map(|placement| placement.partition));
        topic.partitions.extend(&added);
        let has_new_settings = take_newest_settings(catalog, &mut topic, &stored);
        // Only the catalog stored the topic's default, and a reset must not delete its records.
        if known.is_none()
            && topic.queue.is_none()
            && topic.overrides.retention_ms == Some(UNLIMITED)
            && let Some(level) = level
        {
            topic.overrides.keep_by_default(level);
        }
        let kind = if topic.queue.is_some() { "queue" } else { "topic" };
        let name = format!("{kind} {:?}", topic.name);
        if stored.iter().any(|(at, it)| !it.is_live() || known_deleted.contains(&at.partition)) {
            deleted.push(id);
            notes.extend(known.map(|_| format!("{name} is deleted, as its shards had recorded")));
        } else if known.is_none() {
            notes.push(format!(
                "{name} was missing from the catalog, so its original name is unknown; \
                 partitions found: {}",
                added.len()
            ));
        } else if !added.is_empty() || has_new_settings {
            notes.push(format!("{name} has the newer partitions or settings of its shards"));
        }
        if known != Some(&topic) {
            changed.push(topic);
        }
    }
    cluster.edit_catalog(|catalog, batch| {
        changed.into_iter().for_each(|topic| catalog.recover_topic(topic, batch));
    })?;
    for topic in deleted {
        let outcome = cluster.catalog.execute(Command::DeleteTopic { topic })?;
        outcome.expect("the catalog has the topic");
    }
    Ok(adopted)
}

/// Removes the partitions that a newer catalog has already forgotten. Nothing else would.
fn remove_purged(cluster: &mut ClusterState) -> Result<(), Error> {
    let catalog = cluster.catalog.machine.catalog().expect("shard 0 runs the catalog");
    for state in cluster.shards.values_mut() {
        let ids = state.partitions().map(|(id, _)| id);
        let purged: Vec<PartitionId> = ids.filter(|id| catalog.is_purged(*id)).collect();
        state.remove_partitions(purged)?;
    }
    Ok(())
}

fn by_topic<'a>(
    cluster: &'a ClusterState,
    notes: &mut Vec<String>,
) -> BTreeMap<TopicId, Vec<StoredPartition<'a>>> {
    let mut topics: BTreeMap<TopicId, Vec<StoredPartition<'a>>> = BTreeMap::new();
    for (&shard, state) in &cluster.shards {
        for (partition, stored) in state.partitions() {
            let known = cluster.catalog().partition(partition);
            // A partition that was deleted before it was created does not know its topic.
            let topic = known.filter(|_| stored.topic.0 == 0).map_or(stored.topic, |it| it.topic);
            if known.is_some_and(|known| (known.topic, known.shard) != (topic, shard)) {
                notes.push(format!(
                    "the partition with the id {partition} on shard {shard} is not reachable: a \
                     catalog change that was never committed gave its id to another topic"
                ));
                continue;
            }
            topics
                .entry(topic)
                .or_default()
                .push((PartitionPlacement { partition, shard }, stored));
        }
    }
    topics
}

/// Returns a topic without partitions and settings, named after its id.
fn unnamed_topic(catalog: &Catalog, id: TopicId, stored: &PartitionState) -> Topic {
    let mut name = format!("recovered-{id}");
    while catalog.topic_named(&name).is_some() {
        name.push('-');
    }
    Topic {
        topic: id,
        name,
        partitions: Vec::new(),
        overrides: Overrides::default(),
        settings_version: 0,
        state: TopicState::Active,
        created_ms: stored.created_ms,
        request: None,
        queue: None,
        eras: None,
        moves: BTreeMap::new(),
    }
}

/// Copies settings that are newer than the catalog's, and returns whether there were any. A
/// partition ignores later changes until the catalog's version has passed its own.
fn take_newest_settings(
    catalog: &Catalog,
    topic: &mut Topic,
    stored: &[StoredPartition<'_>],
) -> bool {
    let newest = stored.iter().map(|(_, state)| *state).max_by_key(|it| it.settings_version);
    let Some(newest) = newest.filter(|it| it.settings_version > topic.settings_version) else {
        return false;
    };
    // A subject that was lost with the catalog's changes would reject every write.
    let is_lost = |subject: &mut String| !catalog.has_live_subject(subject);
    let kafka_configs = std::mem::take(&mut topic.overrides.kafka_configs);
    topic.overrides = Overrides { kafka_configs, ..Overrides::for_settings(&newest.settings) };
    topic.overrides.schema_subject.take_if(is_lost);
    topic.settings_version = newest.settings_version;
    if let Some(stored) = newest.kind.queue() {
        let mut queue = stored.as_ref().clone();
        // A shard stores only an extract of the labels. If that is of a lost declaration, a new
        // version replaces it.
        queue.labels = topic.queue.as_ref().map(|it| it.labels.clone()).unwrap_or_default();
        queue.schema_subject.take_if(is_lost);
        let is_lost =
            !stored.labels.is_empty() && queue.clone().for_shard().labels != stored.labels;
        topic.settings_version += u64::from(is_lost);
        topic.queue = Some(Arc::new(queue));
    }
    true
}
