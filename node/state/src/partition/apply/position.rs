//! Commits and deletes the positions of durable subscriptions.

use kontiki_storage::id::Offset;
use kontiki_storage::{Family, key};

use super::{ApplyError, Context};
use crate::overlay;
use crate::partition::{CommitPosition, POSITIONS_MAX, Partitions, Position, PositionKey, Reply};
use crate::rejection::Rejection;

/// Commits the read positions of durable subscriptions. A position moves backward only by an
/// explicit reset. Commits from consumers that connected before the last reset are ignored.
pub(super) fn commit(
    machine: &Partitions,
    context: Context<'_>,
    positions: &[CommitPosition],
) -> Result<Reply, ApplyError> {
    check_count(positions.len())?;
    let Context { view, stamp, batch, .. } = context;
    let space = machine.space;
    let mut changed = 0;
    for commit in positions {
        let known = machine.get(commit.partition);
        let Some(state) = known.filter(|state| state.is_live() && !state.kind.is_queue()) else {
            continue;
        };
        let row_key = key::position(space, commit.partition, commit.subscription);
        let previous = overlay::get(view, batch, &row_key)?;
        let previous = previous.map(|row| Position::decode(space.shard, &row)).transpose()?;
        let generation = previous.map_or(0, |previous| previous.generation);
        if commit.generation < generation || previous.is_some_and(|it| it.pinned_by.is_some()) {
            continue;
        }
        // Treat a retried position reset as an ordinary commit, so that it cannot undo the
        // consumer's later commits.
        let reset = commit.reset && (commit.generation > generation || generation == 0);
        let generation = if reset { commit.generation } else { generation };
        let mut offset = commit.offset.min(state.log_end_offset);
        let expects_all = commit.is_newer && !reset;
        if reset || previous.is_none() && !expects_all {
            // Offset 0 stands for the oldest record. Those that have already expired are no loss.
            offset = offset.max(Offset(state.expired_to));
        }
        let moves = |previous: Position| match reset {
            true => (previous.offset, previous.generation) != (offset, generation),
            false => previous.offset < offset,
        };
        if previous.is_none_or(moves) {
            let first = if expects_all { Offset(0) } else { offset };
            let from = previous.unwrap_or(Position { offset: first, ..Position::default() });
            let moved = from.moved_to(offset, commit.skipped, state, stamp.time_ms);
            let position = Position { generation, ..moved };
            batch.put(Family::State, row_key, position.encode());
            changed += 1;
        }
    }
    Ok(Reply::Positions { changed })
}

/// Deletes positions, except pinned ones: the deletion of a feed waits until those are finished.
pub(super) fn delete(
    machine: &Partitions,
    context: Context<'_>,
    positions: &[PositionKey],
) -> Result<Reply, ApplyError> {
    check_count(positions.len())?;
    let Context { view, batch, .. } = context;
    let mut changed = 0;
    for PositionKey { partition, subscription } in positions {
        if machine.is_moving(*partition) {
            continue;
        }
        let row_key = key::position(machine.space, *partition, *subscription);
        let Some(row) = overlay::get(view, batch, &row_key)? else { continue };
        if !Position::decode(machine.space.shard, &row).is_ok_and(|it| it.pinned_by.is_some()) {
            batch.delete(Family::State, row_key);
            changed += 1;
        }
    }
    Ok(Reply::Positions { changed })
}

fn check_count(count: usize) -> Result<(), Rejection> {
    if count <= POSITIONS_MAX {
        return Ok(());
    }
    let expected = format!("at most {POSITIONS_MAX}");
    Err(Rejection::invalid("the number of positions", count, &expected))
}
