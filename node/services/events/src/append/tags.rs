//! Checks tag conditions: no visible event after a position may match a query.

use kontiki_shards::leader_read::StorageResult;
use kontiki_state::mutant::{self, Mutant};
use kontiki_state::partition::events::TagRow;
use kontiki_state::partition::events::read::EventIndex;
use kontiki_storage::engine::Order;
use kontiki_storage::id::Offset;

use super::pending::Pending;
use crate::request::{TagItem, TagQuery};

/// Maximum number of index rows that one condition reads. All appends of the store wait meanwhile.
pub(super) const SCAN_ROWS_MAX: usize = 10_000;
/// Number of rows that are read for one tag before the item's next tag gets its turn.
const STEP_ROWS: usize = 128;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TagCheck {
    Holds,
    /// An event at this position matches.
    Matched(u64),
    LimitReached,
}

pub(super) struct TagScan<'a> {
    pub(super) pending: &'a Pending,
    pub(super) index: EventIndex<'a>,
    pub(super) now_ms: i64,
}

impl TagScan<'_> {
    /// Adds the number of rows that it reads to `rows_read`.
    pub(super) fn check(
        &self,
        after: u64,
        query: &TagQuery,
        rows_read: &mut usize,
    ) -> StorageResult<TagCheck> {
        let limit = *rows_read + SCAN_ROWS_MAX;
        for item in query {
            for event in self.pending.tagged.iter().rev().take_while(|it| it.offset >= after) {
                let has_tags = item.tags.iter().all(|tag| event.tags.contains(tag));
                if has_tags
                    && !mutant::is(Mutant::EventsPendingTagsIgnored)
                    && self.counts(item, &event.row)?
                {
                    return Ok(TagCheck::Matched(event.offset + 1));
                }
            }
            let stored = self.check_stored(item, after, rows_read, limit)?;
            if stored != TagCheck::Holds {
                return Ok(stored);
            }
        }
        Ok(TagCheck::Holds)
    }

    /// Scans the rows of the item's tags in turn, so that the cost depends on its rarest tag: an
    /// event must have all of them, so one tag's rows suffice for each range of offsets.
    fn check_stored(
        &self,
        item: &TagItem,
        mut from: u64,
        rows_read: &mut usize,
        limit: usize,
    ) -> StorageResult<TagCheck> {
        for tag in item.tags.iter().cycle() {
            let rows = self.index.tagged(tag, from..self.pending.end, Order::Forward, STEP_ROWS)?;
            *rows_read += rows.len();
            for (offset, row) in &rows {
                if self.has_others(item, tag, Offset(*offset))? && self.counts(item, row)? {
                    return Ok(TagCheck::Matched(offset + 1));
                }
            }
            let Some((last, _)) = rows.last().filter(|_| rows.len() == STEP_ROWS) else { break };
            if *rows_read > limit {
                return Ok(TagCheck::LimitReached);
            }
            from = last + 1;
        }
        Ok(TagCheck::Holds)
    }

    fn has_others(&self, item: &TagItem, known: &str, offset: Offset) -> StorageResult<bool> {
        for tag in item.tags.iter().filter(|tag| *tag != known) {
            if !self.index.has_tag(tag, offset)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether an event is visible and has one of the item's types.
    fn counts(&self, item: &TagItem, event: &TagRow) -> StorageResult<bool> {
        if !item.types.is_empty() && !item.types.contains(&event.event_type) {
            return Ok(false);
        }
        let stream = self.pending.stream(self.index, &event.stream)?;
        Ok(!stream.hides(event.revision, event.time_ms, self.now_ms))
    }
}
