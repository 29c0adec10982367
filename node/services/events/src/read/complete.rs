//! Makes a read account for every event from its `complete_from` on: it widens the read to the
//! hidden events, and finds the removed ones.

use std::ops::Range;

use kontiki_base::Error;
use kontiki_shards::leader_read::{ReadContext, StorageResult};
use kontiki_state::partition::events::RemovedRow;

use super::query::Summary;
use super::snapshot::Snapshot;
use crate::filter::CompiledFilter;
use crate::request::{LIMIT_DEFAULT, Read, Removed, Source, StreamStatus, TagItem};

/// The number of rows of removed events in one scan.
const SCAN_ROWS: usize = 256;
/// Maximum number of scans for one page.
const SCANS_MAX: usize = 16;

/// The additions to one page.
#[derive(Debug, Default)]
pub(super) struct Completion {
    /// In order.
    removed: Vec<Removed>,
    /// The position from which `removed` is incomplete, so that the page must end before it.
    next: Option<u64>,
    removals: Option<u64>,
}

impl Completion {
    /// Finds the removed events, and adjusts the `bounds` in which the page finds the stored ones.
    pub(super) async fn find(
        reading: &ReadContext<'_>,
        snapshot: &Snapshot,
        filter: &CompiledFilter,
        read: &Read,
        bounds: &mut Range<u64>,
    ) -> Result<Self, Error> {
        let mut found = Self::default();
        let Some(from) = read.complete_from else { return Ok(found) };
        let mut numbers = snapshot.requested(read);
        numbers.start = numbers.start.max(from.saturating_sub(snapshot.cursor_shift()));
        let items = match &read.source {
            Source::Stream(name) => {
                let removed = of_stream(snapshot, name, numbers, bounds);
                found.removed.extend(reading.check_corruption(removed).await?);
                return Ok(found);
            }
            Source::Tags(items) => Some(items),
            Source::All => None,
        };
        if from == 0 && items.is_none() {
            found.removals = Some(reading.check_corruption(snapshot.index().removals()).await?);
        }
        // A subscriber that keeps up is beyond the last removal, and so scans no row.
        let compacted_to = snapshot.state.compaction.as_ref().map_or(0, |it| it.compacted_to.0);
        numbers.end = numbers.end.min(compacted_to);
        for _ in 0..SCANS_MAX {
            if numbers.is_empty() || found.removed.len() >= LIMIT_DEFAULT {
                break;
            }
            let rows = snapshot.index().removed(numbers.clone(), SCAN_ROWS);
            let rows = reading.check_corruption(rows).await?;
            numbers.start = rows.get(SCAN_ROWS - 1).map_or(numbers.end, |(last, _)| last + 1);
            for (offset, row) in rows {
                if items.is_none_or(|items| items.iter().any(|item| may_match(item, &row)))
                    && filter.matches(row.stream.as_bytes(), row.event_type.as_bytes())
                {
                    found.removed.push(removed_at(offset, row));
                }
                if filter.has_regex() {
                    tokio::task::yield_now().await;
                }
            }
            tokio::task::yield_now().await;
        }
        if !numbers.is_empty() {
            (bounds.end, found.next) = (bounds.end.min(numbers.start), Some(numbers.start + 1));
        }
        Ok(found)
    }

    /// Adds the removed events that the page has passed.
    pub(super) fn add_to(mut self, summary: &mut Summary) {
        summary.next = summary.next.or(self.next);
        if let Some(next) = summary.next.filter(|_| summary.stream.is_none()) {
            self.removed.retain(|removed| removed.position < next);
        }
        summary.removed = (!self.removed.is_empty()).then_some(self.removed);
        summary.removals = self.removals;
    }
}

/// Extends the `visible` revisions of a stream to those of `revisions` that are stored, and returns
/// the last removed one. Events are removed oldest first, so it precedes the page's events.
fn of_stream(
    snapshot: &Snapshot,
    name: &str,
    revisions: Range<u64>,
    visible: &mut Range<u64>,
) -> StorageResult<Option<Removed>> {
    let (index, row) = (snapshot.index(), snapshot.stream.unwrap_or_default());
    // Readers of a stream learn of its tombstone from the status.
    let end = revisions.end.min(row.count - u64::from(row.status == StreamStatus::Tombstoned));
    if revisions.start >= end {
        return Ok(None);
    }
    let stored = index.first_revision(name, revisions.start..end, i64::MIN)?;
    let has_visible = visible.start < visible.end;
    let first = if has_visible { visible.start.min(stored) } else { stored };
    *visible = first..end;
    if stored == revisions.start {
        return Ok(None);
    }
    // Earlier releases removed events without counting the removals.
    let (stream, revision, removal) = (name.to_owned(), stored - 1, index.removals()?.max(1));
    Ok(Some(Removed { stream, revision, removal, ..Removed::default() }))
}

fn may_match(item: &TagItem, row: &RemovedRow) -> bool {
    (item.types.is_empty() || item.types.contains(&row.event_type))
        && item.tags.iter().all(|tag| row.may_have_tag(tag))
}

fn removed_at(offset: u64, row: RemovedRow) -> Removed {
    let RemovedRow { stream, revision, event_type, time_ms, removal, .. } = row;
    Removed { stream, event_type, revision, position: offset + 1, time_ms, removal }
}
