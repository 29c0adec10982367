//! Finds the events of the whole store in its batches, and those of a stream in its index rows.

use std::ops::Range;

use kontiki_base::Error;
use kontiki_shards::leader_read::StorageResult;
use kontiki_state::partition::events::read::EventIndex;
use kontiki_state::partition::read::{self, Batch, BatchReadPlan, FetchLimit};
use kontiki_storage::engine::Order;
use kontiki_storage::id::Offset;

use super::page::{IndexEntry, PageBuilder};
use super::snapshot::Snapshot;

/// The limits of one scan of batch rows.
const BATCHES: FetchLimit = FetchLimit { bytes_max: 512 << 10, rows_max: 32 };

pub(super) async fn store(page: &mut PageBuilder<'_>) -> Result<(), Error> {
    while !page.is_done() {
        let offsets = page.remaining();
        let found = batches(page.snapshot, &offsets, page.order);
        let found = page.reading.check_corruption(found).await?;
        if found.is_empty() {
            page.pass(page.last_of(&offsets));
        }
        page.add_batches(found).await?;
    }
    Ok(())
}

/// Returns the first batches that overlap `offsets`, in the given order.
fn batches(snapshot: &Snapshot, offsets: &Range<u64>, order: Order) -> StorageResult<Vec<Batch>> {
    let (index, state) = (snapshot.index(), &snapshot.state);
    let mut found = match order {
        Order::Forward => {
            let (EventIndex { view, keys }, from) = (index, Offset(offsets.start));
            match read::batches_from(view, keys.space, keys.partition, state, from, BATCHES)? {
                BatchReadPlan::Batches(found) => found,
                // The offsets are within the snapshot's log.
                BatchReadPlan::BelowStart | BatchReadPlan::AboveEnd => Vec::new(),
            }
        }
        Order::Reverse => {
            index.last_batches(state.first_base_offset.0..offsets.end, BATCHES.rows_max)?
        }
    };
    found.retain(|it| it.base_offset.0 < offsets.end && it.next_offset().0 > offsets.start);
    Ok(found)
}

pub(super) async fn stream(page: &mut PageBuilder<'_>, stream: &str) -> Result<(), Error> {
    while !page.is_done() {
        let (revisions, limit) = (page.remaining(), page.scan_rows());
        let found = page.snapshot.index().events(stream, revisions.clone(), page.order, limit);
        let rows = page.reading.check_corruption(found).await?;
        let end = rows.get(limit - 1).map_or(page.last_of(&revisions), |(last, _)| *last);
        let entries: Vec<_> =
            rows.iter().map(|&(number, row)| IndexEntry { number, offset: row.offset.0 }).collect();
        page.spend(entries.len()).await?;
        page.add_entries(&entries, end).await?;
    }
    Ok(())
}
