//! Adapts the rows of a data shard after a restore from a backup, so that clients of the old
//! cluster cannot act on them. See [`crate::era`].

use bytes::Bytes;
use kontiki_storage::engine::{KeyRange, Order, ScanLimit};
use kontiki_storage::key::{self, Space};
use kontiki_storage::{Error, Family, View, WriteBatch};

use crate::group::{GroupKind, GroupSummary};
use crate::merged::MergedView;
use crate::mutant::{self, Mutant};
use crate::partition::{PartitionState, Position};
use crate::queue::QueueState;
use crate::restore::{NewEra, QueueEnds};

/// Maximum rows and bytes that are read from storage at a time.
const SCAN_LIMIT: ScanLimit = ScanLimit { rows: 1_024, bytes: 4 << 20 };

/// Returns the next offset of each queue that has ever stored a message.
pub(super) fn queue_ends(
    view: &dyn View,
    batch: &WriteBatch,
    space: Space,
) -> Result<QueueEnds, Error> {
    let mut ends = QueueEnds::new();
    for_each_row(&MergedView::new(view, batch), key::partitions(space), |row_key, value| {
        let state = PartitionState::decode(space.shard, value)?;
        if state.kind.is_queue() && state.log_end_offset.0 > 0 {
            ends.extend(key::partition_of(row_key).map(|queue| (queue, state.log_end_offset)));
        }
        Ok(())
    })?;
    Ok(ends)
}

/// Updates a shard's rows after a restore from a backup, so that receipts, fencing tokens and group
/// memberships from the old cluster become invalid. Also begins the grace period.
pub(super) fn enter(
    view: &dyn View,
    batch: &mut WriteBatch,
    space: Space,
    new: &NewEra,
    now_ms: i64,
) -> Result<(), Error> {
    let (rows, shard) = (MergedView::new(view, batch), space.shard);
    let mut changed: Vec<(Bytes, Bytes)> = Vec::new();
    if new.grace_until_ms.is_some() && !mutant::is(Mutant::RestoreSkipsGrace) {
        for_each_row(&rows, key::partitions(space), |row_key, value| {
            let mut state = PartitionState::decode(shard, value)?;
            let grace = new.grace(state.settings.grace, state.kind.queue().map(AsRef::as_ref));
            if !new.is_planned || grace != state.settings.grace {
                (state.settings.grace, state.grace_end) = (grace, state.log_end_offset.0);
                changed.push((row_key.clone(), state.encode()));
            }
            Ok(())
        })?;
    }
    for_each_row(&rows, key::queue::queues(space), |row_key, value| {
        let mut state = QueueState::decode(shard, value)?;
        if new.interrupts_leases {
            state.interrupted_below = state.next_lease;
        }
        state.next_lease = state.next_lease.max(new.era.first_sequence());
        // Forget the waiting consumers: they were connected to the old cluster.
        state.demand = None;
        // The backup may be from another grace period.
        if state.grace.is_delivering || state.grace.held > 0 {
            state.due_ms = Some(now_ms);
        }
        changed.push((row_key.clone(), state.encode()));
        Ok(())
    })?;
    for_each_row(&rows, key::all_positions(space), |row_key, value| {
        // Reset each subscription's fencing token: it comes from the old cluster and would lock out
        // new consumers. Skip corrupt rows, because an error here would stop the replicas.
        let position = Position::decode(shard, value).ok();
        if let Some(position) = position.filter(|position| position.generation != 0) {
            changed.push((row_key.clone(), Position { generation: 0, ..position }.encode()));
        }
        Ok(())
    })?;
    for_each_row(&rows, key::group::groups(space), |row_key, value| {
        // Remove all members from each consumer group, so that they rejoin and continue from the
        // restored offsets instead of their own.
        let head = GroupSummary::decode(shard, value)?;
        if let Some(name) = key::group::name_of(row_key).filter(|_| head.members > 0) {
            let (kind, protocol) = match head.kind == GroupKind::Share {
                true => (head.kind, head.protocol.clone()),
                false => (GroupKind::Offsets, String::new()),
            };
            let head = GroupSummary { kind, members: 0, protocol, saved_ms: now_ms, ..head };
            changed.push((row_key.clone(), head.encode()));
            changed.push((key::group::state(space, name), Bytes::new()));
        }
        Ok(())
    })?;
    for (row_key, value) in changed {
        batch.put(Family::State, row_key, value);
    }
    Ok(())
}

fn for_each_row(
    view: &dyn View,
    mut range: KeyRange,
    mut visit: impl FnMut(&Bytes, &[u8]) -> Result<(), Error>,
) -> Result<(), Error> {
    loop {
        let rows = view.scan(Family::State, range.clone(), Order::Forward, SCAN_LIMIT)?;
        let Some((last, _)) = rows.last() else { return Ok(()) };
        range = range.after(last);
        rows.iter().try_for_each(|(row_key, value)| visit(row_key, value))?;
    }
}
