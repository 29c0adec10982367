//! Stores in-flight messages in pages: one row for every [`PAGE_OFFSETS`] consecutive offsets.
//!
//! Messages are mostly leased and acknowledged in offset order, so a command writes one row for
//! many of them. A page has the key of its first offset. Below feature level 9, each message has
//! its own row, which is merged into its page when that page first changes.

use bytes::Bytes;
use kontiki_storage::id::{Offset, PartitionId, ShardId};
use kontiki_storage::key::{Space, queue as keys};
use kontiki_storage::{Error, Family, View};
use minicbor::{Decode, Encode};

use super::delivery::{DeliveryRow, DeliveryState};
use super::machine::{Queue, QueueContext};
use crate::codec;
use crate::level::FeatureLevel;

/// The first byte of a page. The row of a single message begins with 1.
const VERSION: u8 = 2;
/// Part of the stored format. A larger page would make a command for one message write more bytes.
const PAGE_OFFSETS: u64 = 16;

/// Consecutive messages that differ only in their consecutive lease numbers.
#[derive(Encode, Decode)]
struct Run {
    /// The position of the first message in its page.
    #[n(0)]
    start: u64,
    #[n(1)]
    count: u64,
    #[n(2)]
    first: DeliveryRow,
}

impl Run {
    fn nth(&self, index: u64) -> DeliveryRow {
        let mut delivery = self.first;
        if let DeliveryState::Leased { lease, .. } = &mut delivery.state {
            *lease = lease.wrapping_add(index);
        }
        delivery
    }
}

pub(super) fn page_of(offset: Offset) -> Offset {
    Offset(offset.0 - offset.0 % PAGE_OFFSETS)
}

pub(super) fn is_page(row: &[u8]) -> bool {
    row.first() == Some(&VERSION)
}

/// Returns the messages of the row with the key of `at`, which is a page or a single message.
pub(super) fn decode(
    shard: ShardId,
    at: Offset,
    row: &[u8],
) -> Result<Vec<(Offset, DeliveryRow)>, Error> {
    if !is_page(row) {
        return Ok(vec![(at, DeliveryRow::decode(shard, row)?)]);
    }
    let corrupt = |detail: String| Error::corrupt_row(shard, "in-flight messages", detail);
    let runs: Vec<Run> = codec::decode(VERSION, row).map_err(|error| corrupt(error.to_string()))?;
    let (mut deliveries, mut end) = (Vec::new(), 0);
    for run in runs {
        if run.start < end || run.start.saturating_add(run.count) > PAGE_OFFSETS {
            return Err(corrupt("its runs overlap or exceed the page".to_owned()));
        }
        end = run.start + run.count;
        let nth = |index: u64| (Offset(at.0 + run.start + index), run.nth(index));
        deliveries.extend((0..run.count).map(nth));
    }
    Ok(deliveries)
}

/// Reads a message that is leased or awaiting redelivery.
pub(super) fn read(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    offset: Offset,
) -> Result<Option<DeliveryRow>, Error> {
    // Read the message's own row first, because a concurrent command may merge it into its page.
    for at in [offset, page_of(offset)] {
        if let Some(row) = view.get(Family::State, &keys::delivery(space, queue, at))? {
            let found = decode(space.shard, at, &row)?.into_iter().find(|it| it.0 == offset);
            return Ok(found.map(|(_, delivery)| delivery));
        }
    }
    Ok(None)
}

impl Queue {
    /// Stores the message at `offset` as it now is in memory, which may be absent. A page is
    /// written only by [`Self::flush_pages`].
    pub(super) fn store_delivery(&mut self, ctx: &mut QueueContext<'_>, offset: Offset) {
        if ctx.level >= FeatureLevel::DELIVERY_PAGES {
            if self.changed_pages.last() != Some(&page_of(offset)) {
                self.changed_pages.push(page_of(offset));
            }
        } else if let Some(delivery) = self.deliveries.get(&offset) {
            ctx.put(keys::delivery(ctx.space, ctx.id, offset), delivery.encode());
            self.unpaged.insert(offset);
        } else {
            ctx.delete(keys::delivery(ctx.space, ctx.id, offset));
            self.unpaged.remove(&offset);
        }
    }

    /// Writes the pages that the current command has changed.
    pub(super) fn flush_pages(&mut self, ctx: &mut QueueContext<'_>) {
        let mut pages = std::mem::take(&mut self.changed_pages);
        pages.sort_unstable();
        pages.dedup();
        for page in pages {
            let offsets = page..Offset(page.0 + PAGE_OFFSETS);
            for offset in self.unpaged.extract_if(offsets, |_| true) {
                ctx.delete(keys::delivery(ctx.space, ctx.id, offset));
            }
            let key = keys::delivery(ctx.space, ctx.id, page);
            match self.encode_page(page) {
                Some(row) => ctx.put(key, row),
                None => ctx.delete(key),
            }
        }
    }

    /// Returns `None` if the page has no message.
    fn encode_page(&self, page: Offset) -> Option<Bytes> {
        let mut runs: Vec<Run> = Vec::new();
        for (offset, delivery) in self.deliveries.range(page..Offset(page.0 + PAGE_OFFSETS)) {
            let start = offset.0 - page.0;
            match runs.last_mut() {
                Some(run) if run.start + run.count == start && run.nth(run.count) == *delivery => {
                    run.count += 1;
                }
                Some(_) | None => runs.push(Run { start, count: 1, first: *delivery }),
            }
        }
        (!runs.is_empty()).then(|| codec::encode(VERSION, &runs))
    }
}
