//! The rows that one read sees, and the range of them that it covers.
//!
//! A read uses a snapshot, because it yields between batches. In the current rows, an append and a
//! cleanup in between could leave a stream that keeps only its last event without any.

use std::ops::Range;
use std::sync::Arc;

use kontiki_base::Error;
use kontiki_shards::leader_read::{ReadContext, StorageResult};
use kontiki_state::partition::PartitionState;
use kontiki_state::partition::events::read::EventIndex;
use kontiki_state::partition::read::{self, TimestampSearch};
use kontiki_storage::View;
use kontiki_storage::id::PartitionId;
use kontiki_storage::key::Space;
use kontiki_storage::key::index::IndexKeys;
use kontiki_storage::payload::SegmentPin;

use crate::request::{Read, Source, StreamRow, StreamStatus};

/// A scan of a stream may skip the deletion markers of this many removed events. In a longer range,
/// a binary search finds the first stored event.
const MARKERS_SKIPPED_MAX: u64 = 256;
/// Batch rows per scan after a binary search by time. Times never decrease, so it ends nearby.
const TIME_SCAN_ROWS: usize = 4;

/// A store at one point in time.
pub(super) struct Snapshot {
    view: Arc<dyn View>,
    keys: IndexKeys,
    pub(super) state: PartitionState,
    /// The state of the source, if that is a stream.
    pub(super) stream: Option<StreamRow>,
    _payloads: SegmentPin,
}

impl Snapshot {
    /// Takes a snapshot that has every acknowledged append.
    pub(super) async fn take(
        reading: &ReadContext<'_>,
        partition: PartitionId,
        stream: Option<&str>,
    ) -> Result<Self, Error> {
        let read_rows = |_: &dyn View, space: Space| -> StorageResult<Option<Self>> {
            let pin = reading.node.payloads.pin();
            let (view, keys) = (reading.replica.snapshot_view(), IndexKeys { space, partition });
            let state = read::partition(view.as_ref(), space, partition)?;
            let Some(state) = state.filter(PartitionState::is_live) else { return Ok(None) };
            let index = EventIndex { view: view.as_ref(), keys };
            let stream = stream.map(|name| index.stream(name)).transpose()?;
            Ok(Some(Self { view, keys, state, stream, _payloads: pin }))
        };
        loop {
            kontiki_storage::cold::admit(reading.deadline).await;
            if let Some(snapshot) = reading.read_confirmed(read_rows).await? {
                return Ok(snapshot);
            }
            // Fails for a deleted or moving store, and waits for one that is being created.
            reading.states(&[partition.0]).await?.remove(0)?;
        }
    }

    pub(super) fn index(&self) -> EventIndex<'_> {
        EventIndex { view: self.view.as_ref(), keys: self.keys }
    }

    /// Returns the position of the store's last event.
    pub(super) fn head(&self) -> u64 {
        self.state.log_end_offset.0
    }

    /// Returns the cursor of a revision or an offset, minus that number.
    pub(super) fn cursor_shift(&self) -> u64 {
        u64::from(self.stream.is_none())
    }

    /// Returns the revisions or offsets between a read's cursors.
    pub(super) fn requested(&self, read: &Read) -> Range<u64> {
        let (low, high) =
            if read.is_backward { (read.end, read.start) } else { (read.start, read.end) };
        let from = low.unwrap_or(0).saturating_sub(self.cursor_shift());
        from..high.unwrap_or(u64::MAX).saturating_add(1 - self.cursor_shift())
    }

    /// Returns the visible revisions that a read of a stream covers, or else the offsets.
    pub(super) fn bounds(&self, read: &Read, now_ms: i64) -> StorageResult<Range<u64>> {
        let Range { start: mut from, end: mut to } = self.requested(read);
        let before_ms = read.as_of_ms.map(|time_ms| time_ms.saturating_add(1));
        let (Source::Stream(name), Some(stream)) = (&read.source, self.stream) else {
            if let Some(since_ms) = read.since_ms {
                from = from.max(self.first_offset(since_ms)?);
            }
            if let Some(before_ms) = before_ms {
                to = to.min(self.first_offset(before_ms)?);
            }
            let first = self.state.first_base_offset.max(self.state.log_start_offset);
            return Ok(from.max(first.0)..to.min(self.head()));
        };
        if stream.status == StreamStatus::Tombstoned {
            return Ok(Range::default());
        }
        (from, to) = (from.max(stream.first_visible()), to.min(stream.count));
        let unexpired_ms = (stream.age_ms_max != 0)
            .then(|| now_ms.saturating_sub_unsigned(stream.age_ms_max).saturating_add(1));
        let since_ms = read.since_ms.max(unexpired_ms);
        if since_ms.is_some() || to.saturating_sub(from) > MARKERS_SKIPPED_MAX {
            from = self.index().first_revision(name, from..to, since_ms.unwrap_or(i64::MIN))?;
        }
        if let Some(before_ms) = before_ms {
            to = self.index().first_revision(name, from..to, before_ms)?;
        }
        Ok(from..to)
    }

    /// Returns the offset from which events were appended at or after `time_ms`. All events of a
    /// batch have the same time.
    fn first_offset(&self, time_ms: i64) -> StorageResult<u64> {
        let (view, IndexKeys { space, partition }) = (self.view.as_ref(), self.keys);
        let (state, rows, mut from) = (&self.state, TIME_SCAN_ROWS, None);
        loop {
            match read::batch_at_timestamp(view, space, partition, state, time_ms, from, rows)? {
                TimestampSearch::Found(batch) => return Ok(batch.base_offset.0),
                TimestampSearch::None => return Ok(self.head()),
                TimestampSearch::Continue(offset) => from = Some(offset),
            }
        }
    }
}
