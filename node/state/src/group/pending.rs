//! Pending offsets: offsets that unfinished transactions have staged, and will commit or drop.
//!
//! All pending offsets of a group in one partition share a row, so staging, finishing and stable
//! reads are point reads. With a row per transaction they would be scans, which would have to skip
//! the tombstones of all earlier transactions.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::key::{Space, group as keys};
use kontiki_storage::{Error, Family, View};
use minicbor::{Decode, Encode};

use crate::apply::{ApplyError, Context};
use crate::group::apply::{check_limits, committed, store_commits, summary};
use crate::group::permanent::{self, PermanentChange};
use crate::group::{CommittedOffset, PartitionCommit, TopicPartition, VERSION};
use crate::level::FeatureLevel;
use crate::rejection::TransactionRejection;
use crate::transaction_id::{Decision, TransactionId};
use crate::{codec, overlay};

/// Maximum number of transactions that have a pending offset of one group in one partition. It
/// bounds the size of their row.
pub const PENDING_MAX: usize = 64;

/// A condition on a group's committed offset in one partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub enum Expected {
    /// No condition.
    #[default]
    #[n(0)]
    Any,
    /// The group has no committed offset.
    #[n(1)]
    None,
    /// The committed offset has this value.
    #[n(2)]
    Offset(#[n(0)] u64),
}

/// Offsets that a transaction commits for one group.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct StageOffsets {
    /// The group's name.
    #[n(0)]
    pub group: String,
    /// The group's version under which the committer was validated.
    #[n(1)]
    pub version: u64,
    /// At most [`OFFSETS_MAX`](crate::group::OFFSETS_MAX) offsets, each with a condition that is
    /// checked when it is staged. The last entry of a partition wins.
    #[n(2)]
    pub offsets: Vec<(PartitionCommit, Expected)>,
    /// Whether another transaction's pending offset in one of the partitions refuses the write.
    /// True for units of work, false for Kafka transactions.
    #[n(3)]
    pub exclusive: bool,
    /// As in [`Command::Commit`](crate::group::Command::Commit). The limit is checked when the
    /// offsets are staged, because their commit cannot be refused. Unfinished transactions can
    /// therefore exceed it.
    #[n(4)]
    pub permanent_max: Option<u32>,
}

/// The row with a group's pending offsets in one partition. It is never stored empty.
#[derive(Debug, Default, Encode, Decode)]
pub(crate) struct PendingRow {
    #[n(0)]
    offsets: BTreeMap<TransactionId, PendingOffset>,
}

#[derive(Debug, Encode, Decode)]
struct PendingOffset {
    #[n(0)]
    offset: u64,
    #[n(1)]
    leader_epoch: Option<u32>,
    #[n(2)]
    metadata: String,
    #[cbor(n(3), with = "crate::codec::unset", has_nil)]
    is_permanent: bool,
}

impl PendingRow {
    pub(crate) fn decode(space: Space, row: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, row)
            .map_err(|error| Error::corrupt_row(space.shard, "pending offset", error.to_string()))
    }

    fn load(space: Space, context: &Context<'_>, row_key: &[u8]) -> Result<Self, Error> {
        let row = overlay::get(context.view, context.batch, row_key)?;
        row.map_or_else(|| Ok(Self::default()), |row| Self::decode(space, &row))
    }

    fn store(&self, context: &mut Context<'_>, row_key: Bytes) {
        if self.offsets.is_empty() {
            context.batch.delete(Family::State, row_key);
        } else {
            context.batch.put(Family::State, row_key, codec::encode(VERSION, self));
        }
    }
}

/// Stores offsets as pending offsets of transaction `id`, in place of those that it already has in
/// these partitions.
///
/// # Errors
/// The group's version has changed, the shard has too many permanent groups, a partition is
/// contended, or a committed offset is not the expected one. Nothing is stored then.
pub fn stage_offsets(
    space: Space,
    mut context: Context<'_>,
    id: TransactionId,
    stage: &StageOffsets,
) -> Result<(), ApplyError> {
    let StageOffsets { group, version, offsets, exclusive, permanent_max } = stage;
    check_limits(group, offsets.len())?;
    let current = summary(context.view, context.batch, space, group)?;
    // Version 0 means that the group does not exist, so nothing would ever delete its offsets.
    if *version == 0 || current.version != *version {
        return Err(TransactionRejection::GroupChanged(group.clone()).into());
    }
    let stores_offset = offsets.iter().any(|(commit, _)| commit.offset != PartitionCommit::NONE);
    let limit = permanent_max.filter(|_| stores_offset);
    permanent::check_limit(context.view, context.batch, (space, group.as_str()), &current, limit)?;
    let transactions_max = if *exclusive { 1 } else { PENDING_MAX };
    let (keys, mut rows) = (keys::OffsetKeys::new(space, group), BTreeMap::new());
    for (commit, expected) in offsets {
        let PartitionCommit { topic_partition: at, offset, leader_epoch, metadata } = commit;
        let row_key = keys.pending(at.topic, at.partition);
        let mut row = PendingRow::load(space, &context, &row_key)?;
        let (offset, leader_epoch, metadata) = (*offset, *leader_epoch, metadata.clone());
        // A projector's checkpoint, which is committed with an expected value and without a member,
        // is permanent at every feature level. A unit commits as a member if the group has members.
        let is_permanent = limit.is_some() || (*expected != Expected::Any && current.members == 0);
        row.offsets.insert(id, PendingOffset { offset, leader_epoch, metadata, is_permanent });
        // Contention comes first: the other transaction may be about to commit the expected offset.
        if row.offsets.len() > transactions_max {
            let subject = format!("the offset of group {group:?} in partition {}", at.partition);
            return Err(TransactionRejection::Contended(subject).into());
        }
        check_expected(space, &context, group, &keys, *at, *expected)?;
        rows.insert(row_key, row);
    }
    for (row_key, row) in rows {
        row.store(&mut context, row_key);
    }
    Ok(())
}

fn check_expected(
    space: Space,
    context: &Context<'_>,
    group: &str,
    keys: &keys::OffsetKeys<'_>,
    at: TopicPartition,
    expected: Expected,
) -> Result<(), ApplyError> {
    let expected = match expected {
        Expected::Any => return Ok(()),
        Expected::None => None,
        Expected::Offset(offset) => Some(offset),
    };
    let row_key = keys.committed(at.topic, at.partition);
    let current = committed(context.view, context.batch, space, &row_key)?.map(|it| it.offset);
    if current == expected {
        return Ok(());
    }
    let (group, partition) = (group.to_owned(), at.partition);
    Err(TransactionRejection::OffsetChanged { group, partition, current, expected }.into())
}

/// Commits or drops the pending offsets that transaction `id` has in `partitions`. A commit
/// overwrites the committed offset, even one that was committed after the staging. Partitions in
/// which the transaction has no pending offset are skipped: it is already finished there, or the
/// group or its offset was deleted.
pub fn finish_offsets(
    space: Space,
    level: FeatureLevel,
    mut context: Context<'_>,
    id: TransactionId,
    group: &str,
    partitions: &[TopicPartition],
    decision: Decision,
) -> Result<(), Error> {
    let keys = keys::OffsetKeys::new(space, group);
    // Read all rows before writing any, because each read searches the write batch.
    let mut finished = Vec::new();
    for at in partitions.iter().collect::<BTreeSet<_>>() {
        let row_key = keys.pending(at.topic, at.partition);
        let mut row = PendingRow::load(space, &context, &row_key)?;
        if let Some(pending) = row.offsets.remove(&id) {
            finished.push((at, row_key, row, pending));
        }
    }
    let (mut commits, mut change) = (Vec::new(), PermanentChange::None);
    for (at, row_key, row, pending) in finished {
        let PendingOffset { offset, leader_epoch, metadata, is_permanent } = pending;
        row.store(&mut context, row_key);
        if decision == Decision::Abort {
            continue;
        }
        let row_key = keys.committed(at.topic, at.partition);
        if offset == PartitionCommit::NONE {
            context.batch.delete(Family::State, row_key);
            change = PermanentChange::Removed;
        } else {
            let new = CommittedOffset {
                offset,
                leader_epoch,
                metadata,
                committed_ms: context.stamp.time_ms,
                is_permanent,
                ..CommittedOffset::default()
            };
            commits.push((row_key, new));
        }
    }
    let Context { view, batch, .. } = context;
    let change = change.max(store_commits(view, batch, space, level, commits)?);
    if change == PermanentChange::None {
        return Ok(());
    }
    let head = summary(view, batch, space, group)?;
    permanent::recount(view, batch, (space, group), level, head, change)
}

/// Returns the group with the most pending offsets in one partition, and their number.
pub fn most_pending(view: &dyn View, space: Space) -> Result<Option<(String, usize)>, Error> {
    const PAGE: ScanLimit = ScanLimit { rows: 1_024, bytes: 1 << 20 };
    let (mut range, mut most) = (keys::pending_of_all_groups(space), None);
    loop {
        let rows = view.scan(Family::State, range.clone(), Order::Forward, PAGE)?;
        let Some((last, _)) = rows.last() else { return Ok(most) };
        range = range.after(last);
        for (row_key, row) in rows {
            let count = PendingRow::decode(space, &row)?.offsets.len();
            if most.as_ref().is_none_or(|(_, highest)| count > *highest) {
                most = keys::name_of_offset(&row_key).map(|name| (name.to_owned(), count));
            }
        }
    }
}

/// Returns a backed-up row of pending offsets without their leader epochs, which restart in the
/// restored cluster.
pub fn restore_pending(space: Space, row: &[u8]) -> Result<Bytes, Error> {
    let mut row = PendingRow::decode(space, row)?;
    for pending in row.offsets.values_mut() {
        pending.leader_epoch = None;
    }
    Ok(codec::encode(VERSION, &row))
}
