//! Plans the commands that remove the hidden events of many streams.
//!
//! It takes the events in offset order across all streams, so that a batch is rewritten once for
//! all of them. A stream that fills much of a command then waits for the others, so that a large
//! deletion does not delay later ones. The reads need no confirmed leadership: a command is
//! verified when it is applied.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::mem;

use bytes::Bytes;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_base::{Code, Error, Kind};
use kontiki_records::{Decompressor, Retained};
use kontiki_shards::leader_read::{ReadContext, StorageResult};
use kontiki_state::partition::events::read::EventIndex;
use kontiki_state::partition::events::{
    CLEANUP_ROWS_MAX, CleanEvents, RemovedEvent, StreamCleanup, StreamRow,
};
use kontiki_state::partition::{BatchChange, Replacement, read};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::index::IndexKeys;

use crate::event::Event;

/// An event stays for this long after its append, even if it is hidden at once. Subscribers and
/// projectors that keep up, or reconnect in this time, therefore get every event.
const GRACE_MS: u64 = 10_000;
/// A command ends after batches of this many bytes.
const COMMAND_BYTES_MAX: usize = 1 << 20;
/// A stream's turn ends when it has at least one in this many of a command's events.
const TURN_DIVISOR: usize = 16;
/// The number of streams to look up between yields.
const YIELD_STREAMS: usize = 64;

/// Returns the error that ends a round after a concurrent change.
pub(super) fn interrupted() -> Error {
    Error::new(Kind::Unavailable, Code::NOT_READY, "the store changed during its cleanup")
}

/// The current rows of a store on this node.
pub(super) struct StoreRows<'a> {
    pub(super) reading: ReadContext<'a>,
    pub(super) partition: PartitionId,
    /// The time of the round.
    pub(super) now_ms: i64,
    /// The offset below which a grace period keeps events beyond their age limit.
    pub(super) spared_to: u64,
}

impl StoreRows<'_> {
    pub(super) async fn read<T>(
        &self,
        read_index: impl Fn(EventIndex<'_>) -> StorageResult<T>,
    ) -> Result<T, Error> {
        let found = self.reading.read_rows(|view, space| {
            read_index(EventIndex { view, keys: IndexKeys { space, partition: self.partition } })
        });
        // The missing rows of a moving store must not advance a cursor, or count as corruption.
        self.reading.check_hosted([self.partition]).await?;
        self.reading.check_corruption(found).await
    }
}

/// A stream that has due cleanup rows.
struct DueStream {
    name: String,
    row: StreamRow,
    /// The oldest revision that is stored and in no command yet.
    next: u64,
    due_ms: Vec<u64>,
}

/// The changes to batches that a round makes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    All,
    /// Only the deletion of whole batches, which a full disk accepts. A stream stops at its first
    /// batch that would need a rewrite, and keeps its cleanup rows.
    Deletions,
}

/// The removals of one round.
pub(super) struct Plan<'a> {
    rows: &'a StoreRows<'a>,
    log_end: Offset,
    scope: Scope,
    /// In ascending order of their names. The other fields refer to a stream by its index.
    streams: Vec<DueStream>,
    /// The offset of each stream's next hidden event.
    hidden: BinaryHeap<Reverse<(Offset, usize)>>,
    /// The entries of the streams whose turn has ended. They return when `hidden` is empty.
    waiting: Vec<Reverse<(Offset, usize)>>,
    /// The streams that have no further event to remove, but still have their cleanup rows.
    finished: Vec<usize>,
}

/// A command that is being planned.
#[derive(Default)]
struct PendingCommand {
    changes: Vec<BatchChange>,
    payloads: Vec<Bytes>,
    streams: BTreeMap<usize, StreamCleanup>,
    events: usize,
    bytes: usize,
}

impl PendingCommand {
    fn stream(&mut self, number: usize, stream: &DueStream) -> &mut StreamCleanup {
        self.streams.entry(number).or_insert_with(|| StreamCleanup {
            name: stream.name.clone(),
            first: stream.next,
            ..StreamCleanup::default()
        })
    }
}

impl<'a> Plan<'a> {
    /// Starts a round for these times and streams of cleanup rows.
    pub(super) async fn new(
        rows: &'a StoreRows<'a>,
        due: Vec<(u64, String)>,
        scope: Scope,
    ) -> Result<Self, Error> {
        let mut times: BTreeMap<String, Vec<u64>> = BTreeMap::new();
        for (time_ms, name) in due {
            times.entry(name).or_default().push(time_ms);
        }
        let state = rows.read(|it| read::partition(it.view, it.keys.space, it.keys.partition));
        let log_end = state.await?.ok_or_else(interrupted)?.log_end_offset;
        let (streams, hidden, finished) = (Vec::new(), BinaryHeap::new(), Vec::new());
        let waiting = Vec::new();
        let mut plan = Self { rows, log_end, scope, streams, hidden, waiting, finished };
        for (number, (name, due_ms)) in times.into_iter().enumerate() {
            let row = rows.read(|index| index.stream(&name)).await?;
            let next =
                rows.read(|index| index.first_revision(&name, 0..row.count, i64::MIN)).await?;
            plan.streams.push(DueStream { name, row, next, due_ms });
            plan.enqueue(number).await?;
            if (number + 1).is_multiple_of(YIELD_STREAMS) {
                tokio::task::yield_now().await;
            }
        }
        Ok(plan)
    }

    pub(super) fn is_finished(&self) -> bool {
        self.hidden.is_empty() && self.waiting.is_empty() && self.finished.is_empty()
    }

    /// Looks up a stream's next event, and adds the stream to `hidden` or `finished`.
    async fn enqueue(&mut self, number: usize) -> Result<(), Error> {
        let next = self.streams[number].next;
        match self.removable(number, next).await? {
            // The stream keeps its cleanup rows for the end of the grace period.
            Some(offset) if self.is_spared(number, next, offset) => {}
            Some(offset) => self.hidden.push(Reverse((offset, number))),
            None => self.finished.push(number),
        }
        Ok(())
    }

    /// Whether a hidden event is in a grace period, and only its restored age limit hides it.
    fn is_spared(&self, number: usize, revision: u64, offset: Offset) -> bool {
        let (row, end) = (&self.streams[number].row, self.rows.spared_to);
        offset.0 < end && row.lowered_position <= end && revision >= row.first_visible()
    }

    /// Returns the offset of a stream's event, if it may be removed now.
    async fn removable(&self, number: usize, revision: u64) -> Result<Option<Offset>, Error> {
        let DueStream { name, row, .. } = &self.streams[number];
        let event = self.rows.read(|index| index.event(name, revision)).await?;
        // Recent events and the log's last record stay. Applying the command schedules their stream
        // again. A time far in the future, from a wrong clock, must not prevent the removal.
        let removable = event.filter(|event| {
            row.hides(revision, event.time_ms, self.rows.now_ms)
                && event.time_ms.abs_diff(self.rows.now_ms) >= GRACE_MS
                && event.offset.0 + 1 < self.log_end.0
        });
        Ok(removable.map(|event| event.offset))
    }

    /// Drops the streams that continue in the next batch, unless one command can delete that batch.
    /// Returns whether it has dropped them.
    async fn skip_unless_deletable(&mut self, stored: &read::Batch) -> Result<bool, Error> {
        let (end, records) = (stored.next_offset(), stored.row.record_count as usize);
        let (mut entries, mut count) = (Vec::new(), 0);
        while let Some(&Reverse((offset, number))) = self.hidden.peek() {
            if offset >= end {
                break;
            }
            entries.extend(self.hidden.pop());
            let mut revision = self.streams[number].next;
            while count < CLEANUP_ROWS_MAX
                && self
                    .removable(number, revision)
                    .await?
                    .is_some_and(|it| it < end && !self.is_spared(number, revision, it))
            {
                (count, revision) = (count + 1, revision + 1);
            }
        }
        if count == records {
            self.hidden.extend(entries);
        }
        Ok(count != records)
    }

    /// Returns the next command and its payloads. The earlier ones must be applied.
    pub(super) async fn next_command(&mut self) -> Result<(CleanEvents, Vec<Bytes>), Error> {
        // Keep the payloads from being deleted on disk between reading a row and its payload.
        let _pin = self.rows.reading.node.payloads.pin();
        let mut command = PendingCommand::default();
        if self.hidden.is_empty() {
            self.hidden.extend(self.waiting.drain(..));
        }
        while command.events < CLEANUP_ROWS_MAX && command.bytes < COMMAND_BYTES_MAX {
            let Some(&Reverse((offset, _))) = self.hidden.peek() else { break };
            let stored = self.rows.read(|index| index.batch(offset)).await?;
            let stored = stored.ok_or_else(interrupted)?;
            if self.scope == Scope::All {
                self.rewrite(stored, &mut command).await?;
            } else if !Box::pin(self.skip_unless_deletable(&stored)).await? {
                if command.events + stored.row.record_count as usize > CLEANUP_ROWS_MAX {
                    break;
                }
                self.rewrite(stored, &mut command).await?;
            }
            tokio::task::yield_now().await;
        }
        // The events of a waiting stream would keep its batches from being deleted whole.
        if self.scope == Scope::All {
            self.end_turns(&command);
        }
        while command.streams.len() < CLEANUP_ROWS_MAX {
            let Some(number) = self.finished.pop() else { break };
            let stream = &mut self.streams[number];
            let due_ms = mem::take(&mut stream.due_ms);
            command.stream(number, stream).finished_ms = due_ms;
        }
        let PendingCommand { changes, payloads, streams, .. } = command;
        let (partition, streams) = (self.rows.partition, streams.into_values().collect());
        Ok((CleanEvents { partition, changes, streams, expired_ids: Vec::new() }, payloads))
    }

    /// Moves the streams that have a large share of `command` from `hidden` to `waiting`.
    fn end_turns(&mut self, command: &PendingCommand) {
        self.hidden.retain(|&entry| {
            let Reverse((_, number)) = entry;
            let own = command.streams.get(&number);
            let has_ended = own.is_some_and(|it| it.events.len() * TURN_DIVISOR >= command.events);
            if has_ended {
                self.waiting.push(entry);
            }
            !has_ended
        });
    }

    /// Adds the removal of a batch's hidden events to the command, as far as they fit.
    async fn rewrite(
        &mut self,
        stored: read::Batch,
        command: &mut PendingCommand,
    ) -> Result<(), Error> {
        let (base_offset, record_count) = (stored.base_offset, stored.row.record_count);
        let end = stored.next_offset();
        command.bytes += stored.row.payload.len();
        let batch = self.rows.reading.batch(stored).await?;
        let mut removed = Vec::new();
        for record in batch.records(&STORED_LIMITS)? {
            let Some(&Reverse((offset, number))) = self.hidden.peek() else { break };
            if offset >= end || command.events == CLEANUP_ROWS_MAX {
                break;
            }
            let record = record?;
            if record.offset != offset.0.cast_signed() {
                continue;
            }
            removed.push(record.offset);
            let event = Event::from_record(record).content;
            let (id, event_type) = (event.id_digest(), Some(event.event_type));
            let event = RemovedEvent { id, tags: event.tags, event_type };
            command.stream(number, &self.streams[number]).events.push(event);
            command.events += 1;
            self.hidden.pop();
            self.streams[number].next += 1;
            self.enqueue(number).await?;
        }
        let retained = batch.retain(&STORED_LIMITS, &mut Decompressor::default(), |record| {
            removed.binary_search(&record.offset).is_err()
        });
        let replacement = match retained? {
            // An earlier leader's command was applied late, and has removed the record.
            Retained::All => return Err(interrupted()),
            Retained::None => None,
            Retained::Some(kept) => {
                let (header, payload) = (*kept.header(), command.payloads.len());
                command.payloads.push(kept.into_bytes());
                Some(Replacement {
                    payload: u16::try_from(payload).expect("CLEANUP_ROWS_MAX fits in 16 bits"),
                    record_count: header.record_count,
                    last_offset_delta: header.last_offset_delta,
                    max_timestamp: header.max_timestamp,
                })
            }
        };
        command.changes.push(BatchChange { base_offset, record_count, replacement });
        Ok(())
    }
}
