//! Gives up the batches of which no directory has an intact copy, as `topic skip-damaged` does.

use bytes::Bytes;
use kontiki_events::skip::Plan;
use kontiki_state::partition::transaction::STAGED;
use kontiki_state::partition::{Phase, decode_batch};
use kontiki_state::transaction::{TransactionId, read};
use kontiki_storage::id::{Offset, PartitionId, ShardId};
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Family, key};

use crate::Error;
use crate::state::{ShardState, scan};

/// Consecutive offsets whose records are not in the backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LostRange {
    pub shard: ShardId,
    pub partition: PartitionId,
    pub first: u64,
    pub last: u64,
}

/// Removes or replaces the lost batches of a shard, and adds their offsets to `ranges`.
pub(super) fn skip_batches(
    state: &mut ShardState,
    ranges: &mut Vec<LostRange>,
) -> Result<(), Error> {
    if state.lost.is_empty() {
        return Ok(());
    }
    // The remaining batches of a deleted partition may have lost their other rows.
    let deleting = state.partitions().filter(|(_, it)| matches!(it.phase, Phase::Deleting { .. }));
    let deleting: Vec<PartitionId> = deleting.map(|(id, _)| id).collect();
    state.remove_partitions(deleting)?;
    let (space, shard) = (state.space, state.space.shard);
    for partition in Vec::from_iter(state.partitions().map(|(id, _)| id)) {
        let mut batches = Vec::new();
        for row in scan(state.view(), key::batches(space, partition, Offset(0), Offset(u64::MAX))) {
            let row = row?;
            if is_lost(state, &row.1)? {
                batches.push(decode_batch(shard, &row)?);
            }
        }
        for batch in batches {
            let Plan { commands, lost, .. } = Plan::new(state.view(), space, partition, &batch)?;
            for (command, payloads) in commands {
                // A draining queue refuses the removal of messages, which then get placeholders.
                let _ = state.execute_with(command, payloads)?;
            }
            for (first, last) in lost {
                match ranges.last_mut() {
                    Some(it) if it.partition == partition && it.last + 1 == first => it.last = last,
                    Some(_) | None => ranges.push(LostRange { shard, partition, first, last }),
                }
            }
        }
    }
    Ok(())
}

/// Whether a transaction has staged a lost batch on this shard.
pub(super) fn is_staged_by(state: &ShardState, id: TransactionId) -> Result<bool, Error> {
    for slot in read::slots(state.view(), state.space, id)? {
        let row =
            state.view().get(Family::State, &key::batch(state.space, STAGED, Offset(slot)))?;
        if row.map_or(Ok(false), |row| is_lost(state, &row))? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_lost(state: &ShardState, row: &Bytes) -> Result<bool, Error> {
    let payload = BatchRow::decode(row)?.payload;
    Ok(matches!(payload, PayloadRef::Stored(location) if state.lost.contains(&location)))
}
