//! Sends the rows of a moving partition to its target: first all of them, then the changed ones.
//!
//! Memory: one command, and the [tracked keys](Tracking).

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use kontiki_shards::leader_read::ReadContext;
use kontiki_shards::moves::{ChangedKeys, Tracking};
use kontiki_shards::{Error, Routing};
use kontiki_state::partition::moves::{ChangedRow, Changes, ClearedRange, Step};
use kontiki_state::partition::{PartitionState, decode_batch};
use kontiki_storage::Family;
use kontiki_storage::blocking;
use kontiki_storage::engine::{KeyRange, Order, ScanLimit};
use kontiki_storage::id::{SegmentId, ShardId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use tokio::time::Instant;

use super::source::conflict;
use super::step::Steps;

/// The size of a command of the first pass. It is small, because the writes of other partitions
/// wait behind it.
const SCAN_BYTES: usize = 256 << 10;
/// The size of a command with changed rows, which must outpace the partition's writers.
const CHANGES_BYTES: usize = 2 << 20;
/// Maximum number of rows or ranges in a command.
const ROWS_MAX: usize = 2_048;
/// The first pass sends the changed rows whenever their keys use this much memory.
const TRACKED_BYTES: usize = 256 << 10;

/// Without a configured rate, the first pass waits this many times as long as each command took.
/// It thus leaves most of the disks and cores to clients, and slows down when they are busy.
const IDLE_FACTOR: u32 = 3;
/// A command that has waited for an election says nothing about the load.
const IDLE_MAX: Duration = Duration::from_millis(500);

/// The copy is given up after this many passes in a row that each take longer than the previous one
/// and than [`LONG_PASS`]. It would otherwise fill the target's disks without ever catching up.
const GROWING_PASSES_MAX: u32 = 5;
const LONG_PASS: Duration = Duration::from_secs(2);

/// Returns the reason for canceling the move of a partition whose writers outpace the copy.
pub(super) fn too_busy() -> Error {
    conflict("the partition changes faster than it can be copied: move it at a lower load")
}

/// Returns the time from the start of a command of the first pass to the start of the next.
fn interval(bytes: usize, took: Duration, bytes_per_second: u64) -> Duration {
    match bytes_per_second {
        0 => took + (took * IDLE_FACTOR).min(IDLE_MAX),
        rate => Duration::from_secs_f64(bytes as f64 / rate as f64),
    }
}

/// One attempt to copy a partition.
pub(super) struct Copier<'a> {
    steps: Steps<'a>,
    reading: ReadContext<'a>,
    target: ShardId,
    space: Space,
    tracking: Tracking,
    /// The rows that the first pass has not read yet. Their changes need not be sent.
    unread: VecDeque<KeyRange>,
    /// The next command, with its payloads and size.
    changes: Changes,
    payloads: Vec<Bytes>,
    bytes: usize,
    /// The number of rows in the last command, so that scans do not read many more.
    sent_rows: usize,
    /// The duration of the last pass, and the number of long passes in a row that each took longer.
    trend: (Duration, u32),
}

impl<'a> Copier<'a> {
    /// `tracking` must have begun before `state` was read.
    pub(super) fn new(
        (steps, reading): (Steps<'a>, ReadContext<'a>),
        (target, attempt): (ShardId, u64),
        tracking: Tracking,
        state: &PartitionState,
    ) -> Self {
        let space = reading.replica.view().1;
        let mut unread: VecDeque<_> = key::partition_ranges(space, steps.partition).collect();
        // Later batches count as changes, so that the rate limit does not apply to them.
        unread[0] =
            key::batches(space, steps.partition, state.first_base_offset, state.log_end_offset);
        let changes = Changes { attempt, ..Changes::default() };
        let (payloads, bytes) = (Vec::new(), 0);
        Self {
            steps,
            reading,
            target,
            space,
            tracking,
            unread,
            changes,
            payloads,
            bytes,
            sent_rows: 0,
            trend: (Duration::ZERO, 0),
        }
    }

    /// Returns the number of commands that were sent.
    pub(super) fn sequence(&self) -> u64 {
        self.changes.sequence
    }

    /// Sends all rows, at the configured rate.
    pub(super) async fn send_all(&mut self) -> Result<(), Error> {
        let rate = self.reading.node.copy_bytes_per_second;
        while !self.unread.is_empty() {
            let started = Instant::now();
            self.read_unread().await?;
            let bytes = self.bytes;
            self.send().await?;
            let next = started + interval(bytes, started.elapsed(), rate);
            if self.tracking.bytes() >= TRACKED_BYTES {
                self.send_changes(false).await?;
            }
            if rate > 0 || !self.unread.is_empty() {
                tokio::time::sleep_until(next).await;
            }
        }
        Ok(())
    }

    /// Fills the next command with unread rows.
    async fn read_unread(&mut self) -> Result<(), Error> {
        let _pin = self.reading.node.payloads.pin();
        while let Some(range) = self.unread.front().cloned().filter(|_| !self.is_full(SCAN_BYTES)) {
            let limit = ScanLimit { rows: (2 * self.sent_rows).clamp(16, 256), bytes: SCAN_BYTES };
            let rows = self.reading.read_rows(|view, _| {
                blocking::run(|| view.scan(Family::State, range.clone(), Order::Forward, limit))
            });
            let rows = self.reading.check_corruption(rows).await?;
            if rows.is_empty() {
                self.unread.pop_front();
            }
            for (row_key, value) in rows {
                if self.is_full(SCAN_BYTES) {
                    return Ok(());
                }
                self.unread[0] = range.after(&row_key);
                self.add(row_key, Some(value)).await?;
            }
            self.unread.retain(|range| !range.is_empty());
        }
        Ok(())
    }

    /// Sends the rows that have changed since the last call.
    pub(super) async fn send_changes(&mut self, is_sealed: bool) -> Result<(), Error> {
        let started = Instant::now();
        let ChangedKeys { cleared, keys, .. } =
            self.tracking.take(is_sealed).ok_or_else(too_busy)?;
        for range in cleared.into_iter().filter(|range| !range.is_empty()) {
            if self.changes.cleared.len() == ROWS_MAX {
                self.send().await?;
            }
            let [start, end] = [range.start, range.end].map(|it| key::strip_space(&it).to_vec());
            self.changes.cleared.push(ClearedRange { start, end });
        }
        for row_key in keys {
            if self.unread.iter().any(|range| range.contains(&row_key)) {
                continue;
            }
            if self.is_full(CHANGES_BYTES) {
                self.send().await?;
            }
            let _pin = key::owns_payload(&row_key).then(|| self.reading.node.payloads.pin());
            let value = self.reading.read_rows(|view, _| view.get(Family::State, &row_key));
            let value = self.reading.check_corruption(value).await?;
            self.add(row_key, value).await?;
        }
        self.send().await?;
        let (took, (before, count)) = (started.elapsed(), self.trend);
        self.trend = (took, if took > before.max(LONG_PASS) { count + 1 } else { 0 });
        if self.trend.1 == GROWING_PASSES_MAX { Err(too_busy()) } else { Ok(()) }
    }

    fn is_full(&self, bytes_max: usize) -> bool {
        self.bytes >= bytes_max || self.changes.rows.len() >= ROWS_MAX
    }

    /// Adds a row to the next command. The caller has pinned the payloads.
    async fn add(&mut self, row_key: Bytes, mut value: Option<Bytes>) -> Result<(), Error> {
        if let Some(stored) = value.take_if(|_| key::owns_payload(&row_key)) {
            let batch = decode_batch(self.space.shard, &(row_key.clone(), stored));
            let mut row = self.reading.check_corruption(batch).await?.row;
            self.reading.deadline = self.reading.node.default_deadline();
            let payload = match &row.payload {
                PayloadRef::Inline(bytes) => bytes.clone(),
                PayloadRef::Stored(location) => self.reading.payload(*location).await?,
            };
            // The target's log decides where a payload is stored, and whether its disk has room.
            let length = u32::try_from(payload.len()).expect("a payload's length is a u32");
            let location = PayloadLocation {
                segment: SegmentId(0),
                offset: 0,
                length,
                crc: row.payload.crc(),
            };
            row.payload = PayloadRef::Stored(location);
            value = Some(row.encode());
            // A large batch goes alone, because it may only just fit into a command.
            if payload.len() > CHANGES_BYTES {
                self.send().await?;
            }
            self.bytes += payload.len();
            self.payloads.push(payload);
        }
        self.bytes += row_key.len() + value.as_ref().map_or(0, Bytes::len);
        let (key, value) = (key::strip_space(&row_key).to_vec(), value.map(Vec::from));
        self.changes.rows.push(ChangedRow { key, value });
        Ok(())
    }

    async fn send(&mut self) -> Result<(), Error> {
        if self.changes.rows.is_empty() && self.changes.cleared.is_empty() {
            return Ok(());
        }
        self.sent_rows = self.changes.rows.len();
        let Changes { attempt, sequence, .. } = self.changes;
        let next = Changes { attempt, sequence: sequence + 1, ..Changes::default() };
        if self.payloads.is_empty() && self.changes.rows.iter().any(|row| row.value.is_some()) {
            // Only commands with a payload are refused before they use a disk's reserve.
            self.payloads.push(Bytes::from_static(&[0]));
        }
        let step = Step::Copy(std::mem::replace(&mut self.changes, next));
        let payloads = std::mem::take(&mut self.payloads);
        self.bytes = 0;
        Box::pin(self.steps.propose((self.target, Routing::Forward), step, payloads))
            .await
            .map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_pass_follows_its_rate_or_else_the_load() {
        let ms = Duration::from_millis;
        assert_eq!([ms(10), ms(3_000)].map(|took| interval(1_000, took, 0)), [ms(40), ms(3_500)]);
        assert_eq!(interval(1_000, ms(10), 500), ms(2_000));
    }
}
