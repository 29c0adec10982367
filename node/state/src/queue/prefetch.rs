//! Reads a queue's indexes of ready and delayed messages in pages, ahead of their use. The
//! prefetched rows are valid only while the current command is applied.

use std::collections::VecDeque;

use kontiki_storage::Error;
use kontiki_storage::engine::{KeyRange, Row};
use kontiki_storage::id::Offset;
use kontiki_storage::key::queue as keys;

use super::machine::{Queue, QueueContext};
use super::message::MessageRow;
use super::search::row_from_index;

/// Maximum number of rows per scan.
const PAGE_ROWS_MAX: usize = 256;

/// Rows that were read ahead from a queue's index of ready or delayed messages.
#[derive(Default)]
pub(super) struct Prefetch {
    pub(super) rows: VecDeque<(Offset, MessageRow)>,
    /// The keys of the queue's message index that have not been read yet.
    rest: Option<KeyRange>,
    /// Number of index rows that the last read requested. It starts small and grows with each read,
    /// so that a command that needs few messages reads few rows.
    page_rows: usize,
}

impl Prefetch {
    /// Reads the next page of rows from the key range `all`. Also returns whether this was the
    /// first read of that range.
    fn read(
        &mut self,
        ctx: &mut QueueContext<'_>,
        all: &KeyRange,
    ) -> Result<(Vec<Row>, bool), Error> {
        self.page_rows = (self.page_rows * 4).clamp(1, PAGE_ROWS_MAX);
        let mut rows = Vec::new();
        let mut first = false;
        if let Some(rest) = &self.rest {
            rows = ctx.scan(rest.clone(), self.page_rows)?;
        }
        if rows.is_empty() {
            // At the end of the index, start over: rows may have been inserted into the part that
            // was already read.
            first = self.rest.is_none();
            rows = ctx.scan(all.clone(), self.page_rows)?;
        }
        self.rest = rows.last().map(|(last, _)| all.after(last));
        Ok((rows, first))
    }

    pub(super) fn read_class(
        &mut self,
        queue: &mut Queue,
        ctx: &mut QueueContext<'_>,
        class: u8,
    ) -> Result<(), Error> {
        let all = keys::available_class(ctx.space, ctx.id, class, queue.bounds.ready(class));
        let (rows, first) = self.read(ctx, &all)?;
        for (row_key, value) in rows {
            let offset = keys::offset_of(&row_key);
            let offset = offset.ok_or_else(|| ctx.corrupt("message", "its key is too short"))?;
            if first && self.rows.is_empty() {
                queue.bounds.advance_ready(class, offset);
            }
            self.rows.push_back((offset, row_from_index(ctx, offset, &value)?));
        }
        Ok(())
    }

    pub(super) fn read_overdue(
        &mut self,
        queue: &mut Queue,
        ctx: &mut QueueContext<'_>,
    ) -> Result<(), Error> {
        let Some((through_ms, _)) = queue.state.due_through else { return Ok(()) };
        let all = keys::due_range(ctx.space, ctx.id, queue.bounds.due_times.get(), through_ms);
        let (rows, first) = self.read(ctx, &all)?;
        for (row_key, value) in rows {
            let due = keys::time_of(&row_key);
            let due = due.ok_or_else(|| ctx.corrupt("message", "its key is too short"))?;
            if !queue.state.is_overdue(due.0, due.1) {
                break;
            }
            if first && self.rows.is_empty() {
                queue.bounds.due_times.advance_to(due);
            }
            self.rows.push_back((due.1, row_from_index(ctx, due.1, &value)?));
        }
        Ok(())
    }
}
