//! Finds the positions that a shard's groups and subscriptions have in some partitions.

use kontiki_base::Error;
use kontiki_shards::leader_read::StorageResult;
use kontiki_state::group::{TopicPartition, read as groups};
use kontiki_state::partition::{PositionKey, read};
use kontiki_storage::View;
use kontiki_storage::id::{PartitionId, SubscriptionId, TopicId};
use kontiki_storage::key::Space;

use super::snapshot::Snapshot;
use crate::limits::{GROUPS_MAX, POSITIONS_MAX};
use crate::wire::{FoundReader, Matches, ReadPartition, ReaderId};

pub(super) async fn find(
    snapshot: &Snapshot<'_>,
    partitions: &[ReadPartition],
) -> Result<Matches<FoundReader>, Error> {
    let names = snapshot.read(|view, space| groups::listing(view, space, "", GROUPS_MAX)).await?;
    let is_truncated = groups::is_full_listing(&names, GROUPS_MAX);
    let mut found = Matches { items: Vec::new(), is_truncated };
    let key =
        |it: &ReadPartition| TopicPartition { topic: TopicId(it.topic), partition: it.number };
    let wanted: Vec<_> = partitions.iter().map(key).collect();
    for (name, _) in names {
        if found.items.len() >= POSITIONS_MAX {
            found.is_truncated = true;
            break;
        }
        let offsets =
            snapshot.read(|view, space| groups::committed(view, space, &name, &wanted)).await?;
        for (at, committed) in partitions.iter().zip(offsets) {
            found.items.extend(committed.map(|committed| FoundReader {
                partition: at.id,
                reader: ReaderId::Group(name.clone()),
                next_offset: committed.offset,
            }));
        }
    }
    let shard = snapshot.reading.replica.id().0;
    for at in partitions {
        // Other shards may have a copy from a move.
        if at.shard != shard || snapshot.partition(PartitionId(at.id)).await?.is_none() {
            continue;
        }
        let readers = snapshot.read(|view, space| subscriptions(view, space, at.id)).await?;
        found.is_truncated |= readers.len() == POSITIONS_MAX;
        found.items.extend(readers);
    }
    Ok(found)
}

/// Returns the positions of subscriptions in a partition.
fn subscriptions(view: &dyn View, space: Space, id: u64) -> StorageResult<Vec<FoundReader>> {
    let partition = PartitionId(id);
    let before = id.checked_sub(1).map(|previous| PositionKey {
        partition: PartitionId(previous),
        subscription: SubscriptionId(u64::MAX),
    });
    let rows = read::committed_positions(view, space, before, POSITIONS_MAX)?;
    let rows = rows.into_iter().take_while(|(key, _)| key.partition == partition);
    let readers = rows.map(|(key, position)| FoundReader {
        partition: id,
        reader: ReaderId::Subscription(key.subscription.0),
        next_offset: position.offset.0,
    });
    Ok(readers.collect())
}
