//! Sends the rows of a moving partition to its target: first those that it lacks, then the changed
//! ones.
//!
//! Memory: a window of commands, and the [tracked keys](Tracking).

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kontiki_base::Error;
use kontiki_base::memory::Share;
use kontiki_shards::Routing;
use kontiki_shards::leader_read::{ReadAhead, ReadContext};
use kontiki_shards::moves::{ChangedKeys, Tracking};
use kontiki_shards::wire::DigestQuery;
use kontiki_state::partition::moves::{ChangedRow, Changes, ClearedRange, Step};
use kontiki_state::partition::{PartitionState, Reply, decode_batch};
use kontiki_storage::Family;
use kontiki_storage::blocking;
use kontiki_storage::engine::{KeyRange, Order, ScanLimit};
use kontiki_storage::id::{Offset, SegmentId, ShardId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use tokio::time::Instant;

use super::compare::{self, copied_size, payload_of};
use super::pace::{COMMAND_BYTES_MAX, Pace, Pass, WINDOW_BYTES_MAX, too_busy};
use super::step::Steps;

/// Maximum number of outdated ranges that one command removes from the target.
const OUTDATED_RANGES_MAX: usize = 64;
/// Maximum number of rows or ranges in a command.
const ROWS_MAX: usize = 2_048;
/// Maximum number of commands in flight.
const COMMANDS_MAX: usize = 32;
/// A full window of changed rows grows if it takes less than this, and otherwise shrinks.
const WINDOW_DURATION: Duration = Duration::from_millis(250);
/// The first pass sends the changed rows whenever their keys use this much memory.
const TRACKED_BYTES: usize = 256 << 10;

/// The copy is given up after this many passes in a row that each are larger than the previous one
/// and longer than [`LONG_PASS`]. It would otherwise fill the target's disks, and never catch up.
const GROWING_PASSES_MAX: u32 = 5;
const LONG_PASS: Duration = Duration::from_secs(2);

/// A command in flight.
struct SentCommand<'a> {
    reply: BoxFuture<'a, Result<Reply, Error>>,
    /// The total size of the attempt's earlier commands.
    earlier_bytes: usize,
    _memory: Option<Share>,
}

/// One attempt to copy a partition.
pub(super) struct Copier<'a> {
    pub steps: Steps<'a>,
    /// The duration of the slowest recent command.
    pub slowest: Duration,
    reading: ReadContext<'a>,
    target: ShardId,
    space: Space,
    tracking: Tracking,
    /// The rows that the first pass has not read yet. Their changes need not be sent.
    unread: VecDeque<KeyRange>,
    /// Further such rows, of which the target may have any version from an earlier attempt.
    uncompared: VecDeque<KeyRange>,
    /// The next command, with its payloads and size.
    changes: Changes,
    payloads: Vec<Bytes>,
    bytes: usize,
    in_flight: Vec<SentCommand<'a>>,
    /// No command is sent while this many bytes are in flight.
    window_bytes: usize,
    /// The total size of the attempt's commands.
    sent_bytes: usize,
    /// The number of rows in the last command, so that scans do not read many more.
    sent_rows: usize,
    /// The commands of the last pass, and the number of growing passes in a row.
    trend: (u64, u32),
    /// Whether a command has waited for an outage of the target since changes were last taken.
    has_stalled: bool,
}

impl<'a> Copier<'a> {
    /// `tracking` must have begun before `state` was read.
    pub(super) fn new(
        (steps, reading): (Steps<'a>, ReadContext<'a>),
        (target, attempt): (ShardId, u64),
        tracking: Tracking,
        state: &PartitionState,
        is_resumed: bool,
    ) -> Self {
        let space = reading.replica.view().1;
        let mut all: VecDeque<_> = key::partition_ranges(space, steps.partition).collect();
        // The target may still have batches that the source has deleted.
        let first = if is_resumed { Offset(0) } else { state.first_base_offset };
        // Later batches count as changes, so that the rate limit does not apply to them.
        all[0] = key::batches(space, steps.partition, first, state.log_end_offset);
        let (unread, uncompared) =
            if is_resumed { (VecDeque::new(), all) } else { (all, VecDeque::new()) };
        let changes = Changes { attempt, ..Changes::default() };
        let (payloads, bytes) = (Vec::new(), 0);
        Self {
            steps,
            slowest: Duration::ZERO,
            reading,
            target,
            space,
            tracking,
            unread,
            uncompared,
            changes,
            payloads,
            bytes,
            in_flight: Vec::new(),
            window_bytes: WINDOW_BYTES_MAX,
            sent_bytes: 0,
            sent_rows: 0,
            trend: (0, 0),
            has_stalled: false,
        }
    }

    /// Returns the attempt, and the number of commands that it has sent.
    pub(super) fn position(&self) -> (u64, u64) {
        (self.changes.attempt, self.changes.sequence)
    }

    /// Sends all rows that the target lacks; without a `pace`, as fast as possible.
    pub(super) async fn send_all(&mut self, mut pace: Option<Pace>) -> Result<(), Error> {
        let node = self.reading.node;
        while !self.unread.is_empty() || !self.uncompared.is_empty() {
            if self.unread.is_empty() {
                self.compare().await?;
            }
            let window_bytes = pace.as_ref().map_or(WINDOW_BYTES_MAX, |it| it.window_bytes);
            self.window_bytes = window_bytes;
            let (started, earlier) = (Instant::now(), self.sent_bytes);
            while !self.unread.is_empty() && self.sent_bytes - earlier < window_bytes {
                self.read_unread(pace.as_ref().map_or(COMMAND_BYTES_MAX, Pace::command_bytes))
                    .await?;
                self.send().await?;
            }
            self.flush().await?;
            let bytes = self.sent_bytes - earlier;
            let interval =
                pace.as_mut().filter(|_| bytes > 0).map(|it| it.interval(bytes, started.elapsed()));
            if self.tracking.bytes() >= TRACKED_BYTES {
                self.send_changes(false).await?;
            }
            if let Some(interval) = interval
                && (node.copy_bytes_per_second > 0 || !self.unread.is_empty())
            {
                node.raft.yield_to_clients(bytes as u64).await;
                tokio::time::sleep_until(started + interval).await;
            }
        }
        Ok(())
    }

    /// Compares the next rows with the target's. The ranges that differ become unread, and the next
    /// command clears them. No digest is kept for later, because a command could outdate it.
    async fn compare(&mut self) -> Result<(), Error> {
        let Some(range) = self.uncompared.pop_front().filter(|it| !it.is_empty()) else {
            return Ok(());
        };
        let (ClearedRange { start, end }, (attempt, sequence)) =
            (without_space(&range), self.position());
        let query =
            DigestQuery { partition: self.steps.partition.0, attempt, sequence, start, end };
        let digests = self.steps.digests(self.target, query).await?;
        if digests.is_empty() {
            self.unread.push_back(range);
            return Ok(());
        }
        let found = self.reading.read_rows(|view, _| {
            let (source, range) = ((view, self.space), range.clone());
            blocking::run(|| compare::differences(source, range, &digests, OUTDATED_RANGES_MAX))
        });
        let (different, rest) = self.reading.check_corruption(found).await?;
        self.changes.cleared.extend(different.iter().map(without_space));
        self.unread.extend(different);
        self.uncompared.push_front(rest);
        // A local target responds without suspending this task.
        tokio::task::yield_now().await;
        Ok(())
    }

    /// Fills the next command with about `bytes_max` of unread rows.
    async fn read_unread(&mut self, bytes_max: usize) -> Result<(), Error> {
        let _pin = self.reading.node.payloads.pin();
        while let Some(range) = self.unread.front().cloned().filter(|_| !self.is_full(bytes_max)) {
            let rows = (2 * self.sent_rows).clamp(16, 256).min(ROWS_MAX - self.changes.rows.len());
            let limit = ScanLimit { rows, bytes: bytes_max };
            let rows = self.reading.read_rows(|view, _| {
                blocking::run(|| view.scan(Family::State, range.clone(), Order::Forward, limit))
            });
            let (mut rows, mut bytes) = (self.reading.check_corruption(rows).await?, self.bytes);
            let last = rows.iter().position(|row| {
                bytes += copied_size(row);
                bytes >= bytes_max
            });
            rows.truncate(last.map_or(usize::MAX, |last| last + 1));
            match rows.last().map(|(last, _)| range.after(last)).filter(|it| !it.is_empty()) {
                Some(rest) => self.unread[0] = rest,
                None => drop(self.unread.pop_front()),
            }
            let mut ahead = ReadAhead::new(&Vec::from_iter(rows.iter().filter_map(payload_of)));
            for (row_key, value) in rows {
                self.add(row_key, Some(value), &mut ahead).await?;
            }
        }
        Ok(())
    }

    /// Sends the rows that have changed since the last call.
    pub(super) async fn send_changes(&mut self, is_sealed: bool) -> Result<Pass, Error> {
        let (started, earlier) = (Instant::now(), self.changes.sequence);
        let has_stalled = std::mem::take(&mut self.has_stalled);
        let Some(ChangedKeys { cleared, keys, .. }) = self.tracking.take(is_sealed) else {
            // The next attempt needs no tracked keys.
            let outage = Error::leader_timeout(&format!("shard {}", self.target));
            return Err(if has_stalled { outage } else { too_busy() });
        };
        for range in cleared.into_iter().filter(|range| !range.is_empty()) {
            if self.changes.cleared.len() == ROWS_MAX {
                self.send().await?;
            }
            self.changes.cleared.push(without_space(&range));
        }
        for row_key in keys {
            if self.unread.iter().chain(&self.uncompared).any(|range| range.contains(&row_key)) {
                continue;
            }
            if self.is_full(COMMAND_BYTES_MAX) {
                self.send().await?;
            }
            let _pin = key::owns_payload(&row_key).then(|| self.reading.node.payloads.pin());
            let value = self.reading.read_rows(|view, _| view.get(Family::State, &row_key));
            let value = self.reading.check_corruption(value).await?;
            self.add(row_key, value, &mut ReadAhead::default()).await?;
        }
        self.send().await?;
        self.flush().await?;
        let pass = Pass { took: started.elapsed(), commands: self.changes.sequence - earlier };
        let has_grown = pass.commands > self.trend.0 && pass.took > LONG_PASS;
        self.trend = (pass.commands, if has_grown { self.trend.1 + 1 } else { 0 });
        if self.trend.1 == GROWING_PASSES_MAX { Err(too_busy()) } else { Ok(pass) }
    }

    fn is_full(&self, bytes_max: usize) -> bool {
        self.bytes >= bytes_max || self.changes.rows.len() >= ROWS_MAX
    }

    /// Adds a row to the next command. The caller has pinned the payloads.
    async fn add(
        &mut self,
        row_key: Bytes,
        mut value: Option<Bytes>,
        ahead: &mut ReadAhead,
    ) -> Result<(), Error> {
        if let Some(stored) = value.take_if(|_| key::owns_payload(&row_key)) {
            let batch = decode_batch(self.space.shard, &(row_key.clone(), stored));
            let mut row = self.reading.check_corruption(batch).await?.row;
            self.reading.deadline = self.reading.node.default_deadline();
            let payload = match &row.payload {
                PayloadRef::Inline(bytes) => bytes.clone(),
                PayloadRef::Stored(location) => ahead.payload(&self.reading, *location).await?,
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
            if payload.len() > COMMAND_BYTES_MAX {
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

    /// Sends the next command once the window has room, without waiting for its reply.
    async fn send(&mut self) -> Result<(), Error> {
        if self.changes.rows.is_empty() && self.changes.cleared.is_empty() {
            return Ok(());
        }
        let memory = &self.reading.node.memory;
        if let Some(oldest) = self.in_flight.first()
            && (self.sent_bytes - oldest.earlier_bytes >= self.window_bytes
                || self.in_flight.len() == COMMANDS_MAX
                || memory.is_under_pressure())
        {
            // Wait for all: after a refused command, the target would also refuse each new one.
            let (started, bytes) = (Instant::now(), self.sent_bytes - oldest.earlier_bytes);
            self.flush().await?;
            let next = if started.elapsed() < WINDOW_DURATION { bytes * 2 } else { bytes / 2 };
            self.window_bytes = next.clamp(1, WINDOW_BYTES_MAX);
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
        let is_pipelined = !self.in_flight.is_empty();
        self.in_flight.push(SentCommand {
            reply: self.steps.submit((self.target, Routing::Forward), step, payloads, is_pipelined),
            earlier_bytes: self.sent_bytes,
            _memory: is_pipelined.then(|| memory.force_reserve(self.bytes)),
        });
        self.sent_bytes += std::mem::take(&mut self.bytes);
        // Cached rows are read without suspending this task.
        tokio::task::yield_now().await;
        Ok(())
    }

    /// Waits until the target has applied all commands.
    async fn flush(&mut self) -> Result<(), Error> {
        let Some(first) = self.in_flight.first() else { return Ok(()) };
        let (is_first_window, mut longest) = (first.earlier_bytes == 0, Duration::ZERO);
        for command in self.in_flight.drain(..) {
            let started = Instant::now();
            command.reply.await?;
            longest = longest.max(started.elapsed());
        }
        self.has_stalled |= !is_first_window && longest > LONG_PASS.max(self.slowest * 4);
        self.slowest = longest.max(self.slowest * 7 / 8);
        Ok(())
    }
}

fn without_space(range: &KeyRange) -> ClearedRange {
    let [start, end] = [&range.start, &range.end].map(|it| key::strip_space(it).to_vec());
    ClearedRange { start, end }
}
