//! Removes hidden events: their records and their index rows, together. The shard's leader plans
//! the command, and `clean` verifies that the events are still hidden.
//!
//! A stream's events are removed oldest first, so its stored revisions have no gaps. Its row always
//! stays, and so does a tombstone, which is never hidden. Each removed event leaves a
//! [`RemovedRow`].

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::index::IndexKeys;
use kontiki_storage::{Error, Family, WriteBatch};
use minicbor::{Decode, Encode};

use super::append::cleanup_time;
use super::read::EventIndex;
use super::rows::{self, EventRow, IdDigest, RemovedRow, StreamRow};
use crate::apply::{ApplyError, Context};
use crate::merged::MergedView;
use crate::partition::apply::compact;
use crate::partition::{BatchChange, Partitions, Reply};
use crate::rejection::Rejection;

/// An event's id outlives the event by this long, so that a late retry cannot append it again.
pub const ID_RETENTION_MS: i64 = 24 * 3_600_000;

/// Maximum number of events, of streams and of ids in one [`CleanEvents`].
pub const CLEANUP_ROWS_MAX: usize = 1_024;

/// Maximum time between attempts to remove a hidden event that is the log's last record.
const POSTPONEMENT_MS_MAX: i64 = 3_600_000;

/// The arguments of [`Command::CleanEvents`](crate::partition::Command::CleanEvents).
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct CleanEvents {
    /// The store.
    #[cbor(n(0), with = "crate::codec::id")]
    pub partition: PartitionId,
    /// The changes that remove exactly the records of the events in `streams`, in offset order.
    #[n(1)]
    pub changes: Vec<BatchChange>,
    /// The streams, in ascending order of their names.
    #[n(2)]
    pub streams: Vec<StreamCleanup>,
    /// The ids whose retention has ended.
    #[n(3)]
    pub expired_ids: Vec<ExpiredId>,
}

/// The removal of a stream's oldest events.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct StreamCleanup {
    /// The stream's name.
    #[n(0)]
    pub name: String,
    /// The revision of its oldest stored event, or its count if none is stored.
    #[n(1)]
    pub first: u64,
    /// The events to remove, from `first` on.
    #[n(2)]
    pub events: Vec<RemovedEvent>,
    /// The times of the stream's cleanup rows to delete. Unless this is empty, the stream is
    /// scheduled again if its oldest remaining event is hidden or will expire.
    #[n(3)]
    pub finished_ms: Vec<u64>,
}

/// The fields of a removed event that only its record has.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RemovedEvent {
    /// The event's id.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub id: IdDigest,
    /// The event's tags.
    #[n(1)]
    pub tags: Vec<String>,
    /// The event's type. It is `None` below feature level 9, and the event then leaves no
    /// [`RemovedRow`].
    #[n(2)]
    pub event_type: Option<String>,
}

/// Identifies an id expiry row. Its value is the offset of the removed event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct ExpiredId {
    /// The time of the expiry, in milliseconds since 1970.
    #[n(0)]
    pub time_ms: u64,
    /// The id.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub id: IdDigest,
}

/// Applies a cleanup, unless any part of it is stale or invalid.
pub(crate) fn clean(
    machine: &mut Partitions,
    mut context: Context<'_>,
    command: &CleanEvents,
) -> Result<Reply, ApplyError> {
    let partition = command.partition;
    let state = machine.live_log(partition)?;
    if !state.settings.event_store {
        return Err(Rejection::invalid("partition", partition, "an event store").into());
    }
    let view = MergedView::new(context.view, context.batch);
    let plan = Plan {
        index: EventIndex { view: &view, keys: IndexKeys { space: machine.space(), partition } },
        now_ms: context.stamp.time_ms,
        log_end: state.log_end_offset,
        writes: WriteBatch::new(),
        offsets: Vec::new(),
        removal: 0,
        merged: BTreeMap::new(),
    };
    let Some(writes) = plan.build(command)? else {
        return Ok(Reply::Compacted { applied: false });
    };
    let applied =
        compact::change_batches(machine, context.reborrow(), partition, &command.changes)?;
    if applied {
        context.batch.append(writes);
    }
    Ok(Reply::Compacted { applied })
}

/// Collects the changes to the index, so that a refused command writes nothing.
struct Plan<'a> {
    index: EventIndex<'a>,
    now_ms: i64,
    log_end: Offset,
    writes: WriteBatch,
    /// The offsets of the removed events.
    offsets: Vec<Offset>,
    /// The [`RemovedRow::removal`] of this command.
    removal: u64,
    /// The rows of [`IndexKeys::merged`] in `writes`, which `index` does not have yet.
    merged: BTreeMap<Bytes, u64>,
}

impl Plan<'_> {
    /// Returns the command's changes to the index; `None` if it is stale or invalid.
    fn build(mut self, command: &CleanEvents) -> Result<Option<WriteBatch>, Error> {
        let CleanEvents { changes, streams, expired_ids, .. } = command;
        let events: usize = streams.iter().map(|stream| stream.events.len()).sum();
        let is_well_formed = events.max(streams.len()).max(expired_ids.len()) <= CLEANUP_ROWS_MAX
            && streams.is_sorted_by(|a, b| a.name < b.name)
            && expired_ids.iter().all(|id| id.time_ms <= self.now_ms.max(0).cast_unsigned());
        if !is_well_formed {
            return Ok(None);
        }
        for expired in expired_ids {
            self.expire_id(expired)?;
        }
        if streams.iter().flat_map(|stream| &stream.events).any(|it| it.event_type.is_some()) {
            self.removal = self.index.removals()? + 1;
            self.writes.put(Family::State, self.index.keys.removals(), rows::encode(&self.removal));
        }
        for stream in streams {
            if !self.clean_stream(stream)? {
                return Ok(None);
            }
        }
        self.offsets.sort_unstable();
        Ok(removes_exactly(changes, &self.offsets).then_some(self.writes))
    }

    fn expire_id(&mut self, ExpiredId { time_ms, id }: &ExpiredId) -> Result<(), Error> {
        let Some(offset) = self.index.id_expiry(*time_ms, id)? else { return Ok(()) };
        self.writes.delete(Family::State, self.index.keys.id_expiry(*time_ms, id));
        // An append that does not check ids may have stored a later event with the same id.
        if self.index.id(id)?.is_some_and(|row| row.offset == offset) {
            self.writes.delete(Family::State, self.index.keys.event_id(id));
        }
        self.merge(offset)
    }

    /// Merges the row of a removed event, so that a stream with a limit keeps a bounded number of
    /// rows. Ids that expire together are not in offset order.
    fn merge(&mut self, offset: Offset) -> Result<(), Error> {
        let (index, keys) = (self.index, self.index.keys);
        let Some(row) = index.get::<RemovedRow>(&keys.removed(offset))? else { return Ok(()) };
        let merged_key = keys.merged(&row.stream, &row.event_type);
        let last = match self.merged.get(&merged_key) {
            Some(last) => Some(*last),
            None => index.get::<u64>(&merged_key)?,
        };
        if let Some(last) = last.filter(|last| *last != offset.0) {
            self.writes.delete(Family::State, keys.removed(Offset(last.min(offset.0))));
        }
        if last.is_none_or(|last| last < offset.0) {
            let row = RemovedRow { tag_hashes: None, ..row };
            self.writes.put(Family::State, keys.removed(offset), rows::encode(&row));
            self.writes.put(Family::State, merged_key.clone(), rows::encode(&offset.0));
            self.merged.insert(merged_key, offset.0);
        }
        Ok(())
    }

    /// Returns false unless the events are the stream's oldest, and all are hidden.
    fn clean_stream(&mut self, cleanup: &StreamCleanup) -> Result<bool, Error> {
        let (index, name) = (self.index, cleanup.name.as_str());
        let (stream, mut revision) = (index.stream(name)?, cleanup.first);
        if revision > stream.count || (revision > 0 && index.event(name, revision - 1)?.is_some()) {
            return Ok(false);
        }
        let id_expiry_ms = cleanup_time(self.now_ms.saturating_add(ID_RETENTION_MS));
        for RemovedEvent { id, tags, event_type } in &cleanup.events {
            let event = index.event(name, revision)?;
            let hidden = event.filter(|event| stream.hides(revision, event.time_ms, self.now_ms));
            let Some(EventRow { offset, time_ms }) = hidden else { return Ok(false) };
            self.writes.delete(Family::State, index.keys.event(name, revision));
            for tag in tags {
                self.writes.delete(Family::State, index.keys.tag(tag, offset));
            }
            if let Some(event_type) = event_type {
                let row = RemovedRow {
                    stream: name.to_owned(),
                    revision,
                    event_type: event_type.clone(),
                    time_ms,
                    removal: self.removal,
                    tag_hashes: Some(tags.iter().map(|tag| rows::tag_hash(tag)).collect()),
                };
                self.writes.put(Family::State, index.keys.removed(offset), rows::encode(&row));
            }
            let expiry_key = index.keys.id_expiry(id_expiry_ms, id);
            self.writes.put(Family::State, expiry_key, rows::encode(&offset.0));
            self.offsets.push(offset);
            revision += 1;
        }
        for time_ms in &cleanup.finished_ms {
            self.writes.delete(Family::State, index.keys.cleanup(*time_ms, name));
        }
        if cleanup.finished_ms.is_empty() || revision == stream.count {
            return Ok(true);
        }
        let Some(oldest) = index.event(name, revision)? else { return Ok(false) };
        if let Some(due_ms) = self.next_cleanup(&stream, revision, oldest) {
            let row_key = index.keys.cleanup(cleanup_time(due_ms), name);
            self.writes.put(Family::State, row_key, Bytes::new());
        }
        Ok(true)
    }

    /// Returns the time at which a stream's oldest remaining event should be removed.
    fn next_cleanup(&self, stream: &StreamRow, revision: u64, oldest: EventRow) -> Option<i64> {
        if !stream.hides(revision, oldest.time_ms, self.now_ms) {
            return stream.expiry_ms(oldest.time_ms);
        }
        // The log's last record stays until another follows. The attempts become rarer with the
        // time that the store has been idle.
        let is_last = oldest.offset.0 + 1 == self.log_end.0;
        let idle_ms = if is_last { self.now_ms.saturating_sub(oldest.time_ms) } else { 0 };
        Some(self.now_ms.saturating_add(idle_ms.clamp(0, POSTPONEMENT_MS_MAX)))
    }
}

/// Whether each change drops as many records as there are `offsets` between its base offset and
/// that of the next change. A state machine cannot read which records a payload has.
fn removes_exactly(changes: &[BatchChange], mut offsets: &[Offset]) -> bool {
    for change in changes.iter().rev() {
        let kept = change.replacement.map_or(0, |new| new.record_count);
        let (earlier, own) =
            offsets.split_at(offsets.partition_point(|it| *it < change.base_offset));
        if u32::try_from(own.len()).ok() != change.record_count.checked_sub(kept) {
            return false;
        }
        offsets = earlier;
    }
    offsets.is_empty()
}
