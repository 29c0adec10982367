//! Advances the position of a durable subscription in a unit of work.
//!
//! Staging compares the position with the expected one and pins it. Of all units that were built
//! from the same position, at most one can therefore commit.

use kontiki_storage::id::Offset;
use kontiki_storage::key::{self, Space};
use kontiki_storage::{Error, Family};
use minicbor::{Decode, Encode};

use crate::apply::{ApplyError, Context};
use crate::overlay;
use crate::partition::{ExpiredRange, Partitions, Position, PositionKey};
use crate::rejection::{Rejection, TransactionRejection};
use crate::transaction_id::{Decision, TransactionId};

/// A conditional change of a durable subscription's position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct AdvancePosition {
    /// The partition and the subscription.
    #[n(0)]
    pub key: PositionKey,
    /// The position that must be stored; `None` if there must be none.
    #[n(1)]
    pub expected: Option<u64>,
    /// The new position, at least `expected`. It may be beyond the log end.
    #[n(2)]
    pub offset: u64,
    /// The offsets that the reader has found deleted; `None` if it does not tell.
    #[n(3)]
    pub skipped: Option<ExpiredRange>,
}

/// Pins a position until [`finish_position`].
///
/// # Errors
/// Rejects a missing partition, a queue, a position that is pinned or not the expected one, and a
/// backward move. A rejection changes nothing.
pub fn stage_position(
    partitions: &Partitions,
    context: Context<'_>,
    id: TransactionId,
    advance: &AdvancePosition,
) -> Result<(), ApplyError> {
    let AdvancePosition { key: PositionKey { partition, subscription }, expected, offset, .. } =
        *advance;
    partitions.live_log(partition)?;
    if let Some(expected) = expected.filter(|expected| offset < *expected) {
        return Err(Rejection::invalid("position", offset, &format!("at least {expected}")).into());
    }
    let row_key = key::position(partitions.space, partition, subscription);
    let stored = get(&context, partitions.space, &row_key)?;
    if stored.is_some_and(|position| position.pinned_by.is_some()) {
        let subject = format!("the subscription's position in partition {partition}");
        return Err(TransactionRejection::Contended(subject).into());
    }
    let current = stored.map(|position| position.offset.0);
    if current != expected {
        return Err(TransactionRejection::PositionChanged { current, expected }.into());
    }
    let committed_ms = context.stamp.time_ms;
    let first = Position { committed_ms, ..Position::default() };
    let pinned = Position { pinned_by: Some(id), ..stored.unwrap_or(first) };
    context.batch.put(Family::State, row_key, pinned.encode());
    Ok(())
}

/// Advances or releases a pinned position. Does nothing if its partition was deleted.
pub fn finish_position(
    partitions: &Partitions,
    context: Context<'_>,
    id: TransactionId,
    advance: &AdvancePosition,
    decision: Decision,
) -> Result<(), Error> {
    let PositionKey { partition, subscription } = advance.key;
    let Ok(state) = partitions.live_log(partition) else { return Ok(()) };
    let row_key = key::position(partitions.space, partition, subscription);
    let stored = get(&context, partitions.space, &row_key)?;
    let Some(stored) = stored.filter(|it| it.pinned_by == Some(id)) else { return Ok(()) };
    let position = match (decision, advance.expected) {
        (Decision::Commit, expected) => {
            let offset = Offset(advance.offset);
            // A first position passes no offsets.
            let from = Position { offset: expected.map_or(offset, Offset), ..stored };
            // The subscription's creator commits start offsets with generation 0. A delayed one
            // must not move the position past records that were not copied.
            let generation = stored.generation.max(1);
            let moved = from.moved_to(offset, advance.skipped, state, context.stamp.time_ms);
            Position { generation, ..moved }
        }
        (Decision::Abort, Some(_)) => Position { pinned_by: None, ..stored },
        (Decision::Abort, None) => {
            context.batch.delete(Family::State, row_key);
            return Ok(());
        }
    };
    context.batch.put(Family::State, row_key, position.encode());
    Ok(())
}

fn get(context: &Context<'_>, space: Space, row_key: &[u8]) -> Result<Option<Position>, Error> {
    let row = overlay::get(context.view, context.batch, row_key)?;
    row.map(|row| Position::decode(space.shard, &row)).transpose()
}
