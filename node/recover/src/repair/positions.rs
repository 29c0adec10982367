//! Rewinds positions that are ahead of the shard that they refer to. The restored cluster issues
//! the lost offsets and sequence numbers again, so it would skip new records and drop new messages.

use std::collections::BTreeSet;

use kontiki_state::catalog::{Command, Topic};
use kontiki_state::group::{self, CommittedOffset, TopicPartition};
use kontiki_state::partition::{self, OriginRow};
use kontiki_state::queue;
use kontiki_storage::id::PartitionId;
use kontiki_storage::{Family, WriteBatch, key};

use super::ClusterState;
use crate::Error;
use crate::state::ShardState;

/// Number of groups or origin rows per scan.
const PAGE: usize = 1_000;

/// Rewinds the committed offsets of groups to the ends of their partitions. For the `adopted`
/// partitions, whose numbers may have changed, they go to the start.
pub(super) fn rewind_offsets(
    cluster: &ClusterState,
    adopted: &BTreeSet<PartitionId>,
    notes: &mut Vec<String>,
) -> Result<(), Error> {
    for state in cluster.shards.values() {
        let mut after = String::new();
        loop {
            let groups = group::read::groups(state.view(), state.space, &after, PAGE)?;
            let Some((last, _)) = groups.last() else { break };
            after.clone_from(last);
            for (name, _) in &groups {
                let mut batch = WriteBatch::new();
                for (at, row) in group::read::all_committed(state.view(), state.space, name)? {
                    let limit = offset_limit(cluster, adopted, at);
                    if let Some(offset) = limit.filter(|limit| *limit < row.offset) {
                        let row_key =
                            key::group::committed(state.space, name, at.topic, at.partition);
                        batch.put(
                            Family::State,
                            row_key,
                            CommittedOffset { offset, ..row }.encode(),
                        );
                    }
                }
                if !batch.is_empty() {
                    notes.push(format!(
                        "group {name:?} is rewound, because it had read records that are lost or \
                         renumbered; partitions: {}",
                        batch.ops().len()
                    ));
                    state.write(batch)?;
                }
            }
        }
    }
    Ok(())
}

/// Deletes the queues of share groups that would skip records, so that their fetches fail until a
/// reset. Must run before missing partitions are created.
pub(super) fn stop_share_partitions(
    cluster: &mut ClusterState,
    notes: &mut Vec<String>,
) -> Result<(), Error> {
    let (catalog, mut queues) = (cluster.catalog(), Vec::new());
    let is_lost = |queue: &Topic| {
        queue.partitions.iter().any(|at| {
            let stored = cluster.shards.get(&at.shard).and_then(|it| it.machine.partitions());
            stored.is_none_or(|stored| stored.get(at.partition).is_none())
        })
    };
    for row in catalog.subscriptions_after("") {
        let (Some(share), Some(queue)) = (row.share(), catalog.topic_named(&row.name)) else {
            continue;
        };
        let Some(end) = offset_limit(cluster, &BTreeSet::new(), share.at) else { continue };
        if is_lost(queue) || row.feed.as_ref().is_some_and(|feed| feed.start_offset > Some(end)) {
            notes.push(format!(
                "share group {:?} has lost its position in partition {} of {:?}: reset its offsets",
                share.group, share.at.partition, row.pattern
            ));
            queues.push(queue.topic);
        }
    }
    for topic in queues {
        let outcome = cluster.catalog.execute(Command::DeleteTopic { topic })?;
        outcome.expect("the catalog has the queue");
    }
    Ok(())
}

/// Returns the highest offset that skips no record; `None` if the topic does not exist.
fn offset_limit(
    cluster: &ClusterState,
    adopted: &BTreeSet<PartitionId>,
    at: TopicPartition,
) -> Option<u64> {
    let topic = cluster.catalog().topic(at.topic).filter(|topic| topic.is_active())?;
    let limit = topic.partitions.get(at.partition as usize).and_then(|placement| {
        let id = placement.partition;
        let stored = cluster.shards.get(&placement.shard)?.machine.partitions()?.get(id)?;
        Some(if adopted.contains(&id) { stored.log_start_offset } else { stored.log_end_offset })
    });
    Some(limit.map_or(0, |offset| offset.0))
}

/// Lowers the sequence number that a queue expects from each source queue to the next one that the
/// source will issue.
pub(super) fn rewind_transfers(
    cluster: &ClusterState,
    notes: &mut Vec<String>,
) -> Result<(), Error> {
    let mut sources: BTreeSet<&str> = BTreeSet::new();
    for state in cluster.shards.values() {
        for renumbered in [false, true] {
            let mut after = None;
            loop {
                let rows =
                    partition::read::origins(state.view(), state.space, renumbered, after, PAGE)?;
                let Some(last) = rows.last() else { break };
                after = Some(*last);
                for row in rows {
                    sources.extend(rewind_origin(cluster, state, row)?);
                }
            }
        }
    }
    notes.extend(sources.into_iter().map(|name| {
        format!(
            "queue {name:?} is older than a queue that it moved messages to, such as dead letters, \
             so some may be delivered twice"
        )
    }));
    Ok(())
}

/// Returns the name of the source queue if the row was ahead of it.
fn rewind_origin<'a>(
    cluster: &'a ClusterState,
    target: &ShardState,
    OriginRow { queue, source, renumbered }: OriginRow,
) -> Result<Option<&'a str>, Error> {
    let catalog = cluster.catalog();
    let Some(at) = catalog.partition(source) else { return Ok(None) };
    let stored =
        cluster.shards.get(&at.shard).map(|it| queue::read::queue(it.view(), it.space, source));
    let stored = stored.transpose()?.flatten();
    // A deleted queue without a state moves nothing more.
    let topic = catalog.topic(at.topic).filter(|topic| topic.is_active() || stored.is_some());
    let Some(topic) = topic else { return Ok(None) };
    let next = stored.map_or(0, |it| if renumbered { it.parked_next } else { it.outbox_next });
    let build = if renumbered { key::queue::renumbered } else { key::queue::origin };
    let row_key = build(target.space, queue, source);
    let row = target.view().get(Family::State, &row_key)?;
    let expected = row.and_then(|row| <[u8; 8]>::try_from(row.as_ref()).ok());
    if expected.is_none_or(|expected| u64::from_be_bytes(expected) <= next) {
        return Ok(None);
    }
    let mut batch = WriteBatch::new();
    batch.put(Family::State, row_key, next.to_be_bytes().to_vec());
    target.write(batch)?;
    Ok(Some(topic.name.as_str()))
}
