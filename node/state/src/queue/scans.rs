//! Scans of a queue's batches, message rows and expiry rows. They skip [key ranges known to be
//! empty](super::gaps).

use std::ops::Range;

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::engine::{KeyRange, Row};
use kontiki_storage::id::Offset;
use kontiki_storage::key::{self, queue as keys};

use super::bounds::time_key;
use super::gaps::Span;
use super::machine::{Queue, QueueContext};
use crate::partition::read::Batch;
use crate::partition::{PartitionState, decode_batch};

fn span(offsets: Range<Offset>) -> Span {
    offsets.start.0.into()..offsets.end.0.into()
}

fn offset(key: u128) -> Offset {
    Offset(u64::try_from(key & u128::from(u64::MAX)).expect("masked to 64 bits"))
}

fn time(key: u128) -> i64 {
    i64::try_from(key >> 64).expect("the upper half holds a non-negative i64")
}

impl Queue {
    /// Returns at most `limit` batches that begin at or after `from`.
    pub(super) fn scan_batches(
        &mut self,
        ctx: &mut QueueContext<'_>,
        partition: &PartitionState,
        from: Offset,
        limit: usize,
    ) -> Result<Vec<Batch>, Error> {
        let (first, end) = (partition.first_base_offset, partition.log_end_offset);
        let (space, id, gaps) = (ctx.space, ctx.id, &mut self.bounds.batch_gaps);
        gaps.drop_before(first.0.into());
        gaps.scan(span(from.max(first)..end), limit, |part, limit| {
            let range = key::batches(space, id, offset(part.start), offset(part.end));
            let decode = |row: &Row| -> Result<(Span, Batch), Error> {
                let batch = decode_batch(space.shard, row)?;
                Ok((span(batch.base_offset..batch.next_offset()), batch))
            };
            ctx.scan(range, limit)?.iter().map(decode).collect()
        })
    }

    /// Returns the first `limit` message rows in a range of offsets, undecoded.
    pub(super) fn scan_message_rows(
        &mut self,
        ctx: &mut QueueContext<'_>,
        offsets: Range<Offset>,
        limit: usize,
    ) -> Result<Vec<(Offset, Bytes)>, Error> {
        let (space, id) = (ctx.space, ctx.id);
        self.bounds.message_gaps.scan(span(offsets), limit, |part, limit| {
            let range = keys::messages(space, id, offset(part.start), offset(part.end));
            let rows = ctx.scan(range, limit)?;
            let decode = |(row_key, value): Row| -> Result<(Span, (Offset, Bytes)), Error> {
                let at = keys::offset_of(&row_key);
                let at = at.ok_or_else(|| ctx.corrupt("message", "its key is too short"))?;
                Ok((span(at..Offset(at.0 + 1)), (at, value)))
            };
            rows.into_iter().map(decode).collect()
        })
    }

    /// Returns the earliest time at which an unleased message expires by its own time to live.
    pub(super) fn first_expiry(
        &mut self,
        ctx: &mut QueueContext<'_>,
    ) -> Result<Option<i64>, Error> {
        let (space, id, never) = (ctx.space, ctx.id, (i64::MAX, Offset(0)));
        let all = time_key(self.bounds.expiries.get())..time_key(never);
        let gaps = &mut self.bounds.expiry_gaps;
        gaps.drop_before(time_key((ctx.stamp.time_ms, Offset(0))));
        let found = gaps.scan(all, 1, |part, limit| {
            let row_key = |key: u128| keys::expiry(space, id, time(key), offset(key));
            let rows = ctx.scan(KeyRange::new(row_key(part.start), row_key(part.end)), limit)?;
            let decode = |(row_key, _): &Row| -> Result<(Span, (i64, Offset)), Error> {
                let at = keys::time_of(row_key);
                let at = at.ok_or_else(|| ctx.corrupt("expiry", "its key is too short"))?;
                Ok((time_key(at)..time_key(at) + 1, at))
            };
            rows.iter().map(decode).collect::<Result<Vec<_>, Error>>()
        })?;
        let first = found.first().copied();
        self.bounds.expiries.advance_to(first.unwrap_or(never));
        Ok(first.map(|(time_ms, _)| time_ms))
    }
}
