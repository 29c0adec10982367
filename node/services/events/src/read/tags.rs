//! Finds the events of a tag query. The tag rows decide whether an event matches, so only the
//! batches of returned events are read.
//!
//! Each round scans a limited number of rows for each item of the query. It covers the offsets that
//! all of those scans have reached.

use std::collections::BTreeMap;
use std::ops::Range;

use kontiki_base::Error;
use kontiki_shards::leader_read::StorageResult;
use kontiki_state::partition::events::TagRow;
use kontiki_state::partition::events::read::EventIndex;
use kontiki_storage::engine::Order;
use kontiki_storage::id::Offset;

use super::page::{IndexEntry, PageBuilder};
use crate::filter::CompiledFilter;
use crate::request::{StreamRow, TagItem};

pub(super) async fn scan(
    page: &mut PageBuilder<'_>,
    items: &[TagItem],
    now_ms: i64,
    complete_from: Option<u64>,
) -> Result<(), Error> {
    let (reading, snapshot) = (page.reading, page.snapshot);
    while !page.is_done() {
        let mut round = Round {
            index: snapshot.index(),
            order: page.order,
            limit: page.scan_rows(),
            offsets: page.remaining(),
            found: BTreeMap::new(),
            complete_from: complete_from.unwrap_or(u64::MAX),
        };
        for item in items {
            let rows = reading.check_corruption(round.add(item)).await?;
            page.spend(rows).await?;
        }
        let entries = reading.check_corruption(round.entries(page.filter, now_ms)).await?;
        let end = page.last_of(&round.offsets);
        page.spend(round.found.len()).await?;
        page.add_entries(&entries, end).await?;
    }
    Ok(())
}

struct Round<'a> {
    index: EventIndex<'a>,
    order: Order,
    /// Maximum number of rows per scan.
    limit: usize,
    /// The offsets in which `found` is complete; never empty.
    offsets: Range<u64>,
    /// The events that match an item, by offset.
    found: BTreeMap<u64, TagRow>,
    /// From this position on, hidden events count as visible.
    complete_from: u64,
}

impl Round<'_> {
    /// Adds the events that match an item. Returns the number of rows read.
    fn add(&mut self, item: &TagItem) -> StorageResult<usize> {
        // Use the rarest tag, whose scan reaches furthest, and look up the others.
        let (mut rarest, mut reach, mut rows_read) = (None, 0, 0);
        for tag in &item.tags {
            let rows = self.index.tagged(tag, self.offsets.clone(), self.order, self.limit)?;
            rows_read += rows.len() + 1;
            let covered = self.covered_by(&rows);
            let is_complete = covered == self.offsets;
            if covered.end - covered.start > reach {
                reach = covered.end - covered.start;
                rarest = Some((tag, rows, covered));
            }
            if is_complete {
                break;
            }
        }
        let Some((scanned, rows, covered)) = rarest else { return Ok(rows_read) };
        self.offsets = covered;
        'rows: for (offset, row) in rows {
            if !item.types.is_empty() && !item.types.contains(&row.event_type) {
                continue;
            }
            for tag in item.tags.iter().filter(|tag| *tag != scanned) {
                rows_read += 1;
                if !self.index.has_tag(tag, Offset(offset))? {
                    continue 'rows;
                }
            }
            self.found.insert(offset, row);
        }
        Ok(rows_read)
    }

    /// Returns the offsets in which a scan has found all rows.
    fn covered_by(&self, rows: &[(u64, TagRow)]) -> Range<u64> {
        match (rows.get(self.limit - 1), self.order) {
            (None, _) => self.offsets.clone(),
            (Some((last, _)), Order::Forward) => self.offsets.start..last + 1,
            (Some((last, _)), Order::Reverse) => *last..self.offsets.end,
        }
    }

    /// Returns the visible events that match the filter, in the order of the read.
    fn entries(&self, filter: &CompiledFilter, now_ms: i64) -> StorageResult<Vec<IndexEntry>> {
        let (mut entries, mut streams) = (Vec::new(), BTreeMap::<&str, StreamRow>::new());
        for (&offset, row) in self.found.range(self.offsets.clone()) {
            // The page evaluates a regular expression, because it can yield between events.
            let (name, event_type) = (row.stream.as_str(), row.event_type.as_bytes());
            if !filter.has_regex() && !filter.matches(name.as_bytes(), event_type) {
                continue;
            }
            let stream = match streams.get(name) {
                Some(stream) => *stream,
                None => self.index.stream(name)?,
            };
            streams.insert(name, stream);
            if offset + 1 >= self.complete_from || !stream.hides(row.revision, row.time_ms, now_ms)
            {
                entries.push(IndexEntry { number: offset, offset });
            }
        }
        if self.order == Order::Reverse {
            entries.reverse();
        }
        Ok(entries)
    }
}
