//! Tracks the deduplication ids of the messages that exchanges route to a topic.
//!
//! A topic has no timer, so its ids are grouped in periods as long as the window. The first id of a
//! period removes all periods before the previous one. A partition thus has at most two of them.

use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::index::IndexKeys;
use kontiki_storage::{Error, Family};

use crate::apply::Context;
use crate::codec;
use crate::partition::QueueHooks as _;
use crate::queue::machine::Queues;

const VERSION: u8 = 1;
/// The time for which a topic recognizes an id: a queue's default, five minutes.
const WINDOW_MS: i64 = 300_000;

/// The offset of the record with an id, and the time of its append.
type IdRow = (u64, i64);

fn period_of(time_ms: i64) -> u64 {
    u64::try_from(time_ms / WINDOW_MS).unwrap_or(0)
}

impl Queues {
    /// Returns the offset of the record that a topic's partition got with `id` within the window.
    pub(crate) fn find_topic_id(
        &mut self,
        context: &Context<'_>,
        partition: PartitionId,
        id: &[u8; 16],
    ) -> Result<Option<Offset>, Error> {
        let (keys, now_ms) = (IndexKeys { space: self.space, partition }, context.stamp.time_ms);
        let current = period_of(now_ms);
        for period in current.saturating_sub(1)..=current {
            let row_key = keys.published(period, id);
            let Some(row) = self.pending.index.get(context.view, context.batch, &row_key)? else {
                continue;
            };
            let (offset, time_ms): IdRow = codec::decode(VERSION, &row).map_err(|error| {
                Error::corrupt_row(self.space.shard, "deduplication id", error.to_string())
            })?;
            if now_ms < time_ms.saturating_add(WINDOW_MS) {
                return Ok(Some(Offset(offset)));
            }
        }
        Ok(None)
    }

    /// Stores the ids of records that were just appended to a topic's partition.
    pub(crate) fn store_topic_ids(
        &mut self,
        context: Context<'_>,
        partition: PartitionId,
        ids: impl IntoIterator<Item = ([u8; 16], Offset)>,
    ) -> Result<(), Error> {
        let Context { view, batch, stamp, .. } = context;
        let (keys, period) = (IndexKeys { space: self.space, partition }, period_of(stamp.time_ms));
        let current = keys.published_in(period..period + 1);
        if period > 1 && self.pending.index.scan(view, batch, current, 1)?.is_empty() {
            self.clear(view, batch, keys.published_in(0..period - 1))?;
        }
        for (id, offset) in ids {
            let row: IdRow = (offset.0, stamp.time_ms);
            batch.put(Family::State, keys.published(period, &id), codec::encode(VERSION, &row));
        }
        Ok(())
    }
}
