//! Reads transactions, transactional ids and idempotency keys directly from rows.

use std::collections::BTreeSet;

use kontiki_storage::engine::{Order, Row, ScanLimit};
use kontiki_storage::id::{PartitionId, ShardId};
use kontiki_storage::key::{Space, transaction as keys};
use kontiki_storage::{Error, Family, View};
use minicbor::Decode;

use crate::transaction::part::{Part, StagedWrite, Target};
use crate::transaction::rows::{self, bucket_of};
use crate::transaction::{
    Decision, KeyRow, ProducerRow, Totals, Transaction, TransactionId, UnitRef,
};

/// Number of index buckets that one scan reads.
const SCAN_BUCKETS: usize = 32;

/// Returns a transaction that this shard coordinates; `None` if it does not exist or has expired.
pub fn transaction(
    view: &dyn View,
    space: Space,
    id: TransactionId,
) -> Result<Option<Transaction>, Error> {
    get(view, space, &keys::transaction(space, id.0))
}

/// Returns the first `limit` open, prepared or decided transactions after `after`, in id order.
/// `view` must be a snapshot, or transactions that complete meanwhile may be included.
pub fn unfinished(
    view: &dyn View,
    space: Space,
    after: Option<TransactionId>,
    limit: usize,
) -> Result<Vec<Transaction>, Error> {
    let first = after.filter(|id| id.coordinator() == space.shard).map_or(0, bucket_of);
    let mut range = keys::unfinished_from(space, first);
    let mut found = Vec::new();
    loop {
        let scan = ScanLimit::rows(SCAN_BUCKETS);
        let buckets = view.scan(Family::State, range.clone(), Order::Forward, scan)?;
        let Some((last, _)) = buckets.last() else { return Ok(found) };
        range = range.after(last);
        for (_, bucket) in &buckets {
            let ids: Vec<TransactionId> = rows::decode(space, bucket)?;
            for id in ids.into_iter().filter(|id| Some(*id) > after) {
                if found.len() == limit {
                    return Ok(found);
                }
                found.extend(transaction(view, space, id)?);
            }
        }
    }
}

/// Returns the targets of a transaction's unfinished writes on this shard, each with its number of
/// items. A target can occur more than once.
pub fn targets(
    view: &dyn View,
    space: Space,
    id: TransactionId,
) -> Result<Vec<(Target, u64)>, Error> {
    let part: Option<Part> = get(view, space, &keys::part(space, id.0))?;
    Ok(part.map(Part::targets).unwrap_or_default())
}

/// Returns the slots of the batches that a transaction has staged on this shard.
pub fn slots(view: &dyn View, space: Space, id: TransactionId) -> Result<Vec<u64>, Error> {
    let part: Option<Part> = get(view, space, &keys::part(space, id.0))?;
    let slots = part.into_iter().flat_map(|part| part.writes).filter_map(|write| match write {
        StagedWrite::Produce { slot, .. } | StagedWrite::Send { slot, .. } => slot,
        StagedWrite::Settle(_)
        | StagedWrite::Offsets { .. }
        | StagedWrite::Key { .. }
        | StagedWrite::Position(_) => None,
    });
    Ok(slots.collect())
}

/// Returns the units of work that other shards coordinate, and that have staged outputs for any of
/// these partitions or queues.
pub fn staged(
    view: &dyn View,
    space: Space,
    targets: &[PartitionId],
) -> Result<BTreeSet<TransactionId>, Error> {
    let mut ids = BTreeSet::new();
    for target in targets {
        let units: Option<Vec<UnitRef>> = get(view, space, &keys::staged(space, *target))?;
        ids.extend(units.into_iter().flatten().map(|unit| unit.id));
    }
    Ok(ids)
}

/// Returns the committed, incomplete units of work that this shard coordinates and that have
/// outputs on the other shard `shard`, in the order of their decisions.
pub fn committed(view: &dyn View, space: Space, shard: ShardId) -> Result<Vec<UnitRef>, Error> {
    Ok(get(view, space, &keys::committed(space, shard))?.unwrap_or_default())
}

/// The progress of a transaction on one participant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartStatus {
    /// The decision, once the participant has begun to finish its writes.
    pub decision: Option<Decision>,
    /// Whether no write remains to be finished.
    pub is_finished: bool,
}

impl From<Part> for PartStatus {
    fn from(part: Part) -> Self {
        Self { decision: part.decision, is_finished: part.is_empty() }
    }
}

/// Returns the progress of a transaction's part on this shard; `None` if there is no part or stub.
pub fn part(view: &dyn View, space: Space, id: TransactionId) -> Result<Option<PartStatus>, Error> {
    Ok(get::<Part>(view, space, &keys::part(space, id.0))?.map(PartStatus::from))
}

/// Returns the transactions that have unfinished writes on this shard, in id order. Reads all parts
/// and stubs.
pub fn unfinished_parts(view: &dyn View, space: Space) -> Result<Vec<TransactionId>, Error> {
    find_parts(view, space, &|part| !part.is_empty())
}

/// Returns the transactions whose unfinished parts change a partition or queue.
pub fn parts_naming(
    view: &dyn View,
    space: Space,
    partition: PartitionId,
) -> Result<Vec<TransactionId>, Error> {
    find_parts(view, space, &|part| part.names(partition))
}

fn find_parts(
    view: &dyn View,
    space: Space,
    selects: &dyn Fn(&Part) -> bool,
) -> Result<Vec<TransactionId>, Error> {
    let (mut range, mut found) = (keys::parts(space), Vec::new());
    loop {
        let limit = ScanLimit { rows: 1_024, bytes: 4 << 20 };
        let page = view.scan(Family::State, range.clone(), Order::Forward, limit)?;
        let Some((last, _)) = page.last() else { return Ok(found) };
        range = range.after(last);
        for (row_key, value) in &page {
            if selects(&rows::decode(space, value)?) {
                let id = keys::id_of(row_key).ok_or_else(|| rows::corrupt(space, "invalid key"))?;
                found.push(TransactionId(id));
            }
        }
    }
}

/// Returns the row of an idempotency key. The key [may have expired](KeyRow::is_expired).
pub fn key(view: &dyn View, space: Space, name: &str) -> Result<Option<KeyRow>, Error> {
    get(view, space, &keys::idempotency(space, name))
}

/// Returns the row of a transactional id.
pub fn producer(view: &dyn View, space: Space, name: &str) -> Result<Option<ProducerRow>, Error> {
    get(view, space, &keys::producer(space, name))
}

/// Returns at most `limit` transactional ids with names after `after`, in name order.
pub fn producers(
    view: &dyn View,
    space: Space,
    after: &str,
    limit: usize,
) -> Result<Vec<(String, ProducerRow)>, Error> {
    let range = keys::producers(space).after(&keys::producer(space, after));
    let found = view.scan(Family::State, range, Order::Forward, ScanLimit::rows(limit))?;
    let decode = |(row_key, value): &Row| {
        let name = keys::name_of(row_key).ok_or_else(|| rows::corrupt(space, "invalid name"))?;
        Ok((name.to_owned(), rows::decode(space, value)?))
    };
    found.iter().map(decode).collect()
}

/// Returns the shard's counters.
pub fn totals(view: &dyn View, space: Space) -> Result<Totals, Error> {
    Ok(get(view, space, &keys::totals(space))?.unwrap_or_default())
}

/// Whether [`Step::Expire`](crate::transaction::Step::Expire) has work at `now_ms`.
pub fn is_expiry_due(view: &dyn View, space: Space, now_ms: i64) -> Result<bool, Error> {
    Ok(totals(view, space)?.next_expiry_ms.is_some_and(|due_ms| due_ms <= now_ms))
}

fn get<T: for<'b> Decode<'b, ()>>(
    view: &dyn View,
    space: Space,
    row_key: &[u8],
) -> Result<Option<T>, Error> {
    view.get(Family::State, row_key)?.map(|row| rows::decode(space, &row)).transpose()
}
