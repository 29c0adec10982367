//! Removes the last rows that refer to deleted partitions.

use kontiki_storage::id::PartitionId;
use kontiki_storage::{Family, key};

use super::{Context, check_limit};
use crate::partition::{OriginRow, Partitions, Phase, Reply, read};
use crate::rejection::Rejection;

/// Removes the rows that mark partitions as deleted, for ids less than `below`. It stores one
/// minimum partition id instead, so that those ids still cannot be reused.
pub(super) fn remove_markers(
    machine: &mut Partitions,
    context: Context<'_>,
    below: PartitionId,
    limit: u32,
) -> Result<Reply, Rejection> {
    check_limit(limit)?;
    let below = below.max(machine.floor);
    let rows = machine.rows.range(machine.floor..below);
    let mut markers =
        rows.filter(|(_, state)| matches!(state.phase, Phase::Deleted { .. })).map(|(id, _)| *id);
    let removed: Vec<PartitionId> = markers.by_ref().take(limit as usize).collect();
    let next = markers.next();
    for id in &removed {
        machine.rows.remove(id);
        context.batch.delete(Family::State, key::partition(machine.space, *id));
    }
    machine.floor = next.unwrap_or(below);
    let row = read::encode_floor(machine.floor);
    context.batch.put(Family::State, key::floor::row(machine.space), row);
    let partitions = u32::try_from(removed.len()).expect("bounded by a u32 limit");
    Ok(Reply::Expired { producers: 0, partitions, more: next.is_some() })
}

pub(super) fn remove_origins(
    machine: &Partitions,
    context: Context<'_>,
    rows: &[OriginRow],
) -> Reply {
    for row in rows.iter().filter(|row| !machine.is_moving(row.queue)) {
        context.batch.delete(Family::State, row.key(machine.space));
    }
    Reply::Expired { producers: 0, partitions: 0, more: false }
}
