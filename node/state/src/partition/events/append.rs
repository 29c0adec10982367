//! Stores a batch of events and its index rows. It reads no row: the proposer has computed them.

use std::collections::BTreeSet;

use bytes::Bytes;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::index::IndexKeys;
use kontiki_storage::{Family, WriteBatch};
use minicbor::{Decode, Encode};

use super::rows::{self, EventRow, IdDigest, IdRow, StreamRow, TagRow};
use crate::apply::{ApplyError, Context};
use crate::effect::Effect;
use crate::partition::append::{self, AppendCheck, AppendSource, ValidAppend};
use crate::partition::{Append, BatchAppendReply, Partitions};
use crate::rejection::Rejection;

/// Cleanups are scheduled at multiples of this, so that a busy stream has few pending ones.
pub const CLEANUP_INTERVAL_MS: u64 = 10_000;

/// Appends schedule at most about twice this many pending cleanups for a stream's age limit.
const AGE_STEPS: u64 = 16;

/// The arguments of [`Command::AppendEvents`](crate::partition::Command::AppendEvents).
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AppendEvents {
    /// The batch, with one record for each of `events`.
    #[n(0)]
    pub append: Append,
    /// The `token` of the last command that the proposer assumed; `None` for an empty store. The
    /// log end would not suffice: a delayed command can lead to the same end with other events.
    #[n(1)]
    pub previous: Option<u64>,
    /// Identifies this command.
    #[n(2)]
    pub token: u64,
    /// The streams that change.
    #[n(3)]
    pub streams: Vec<StreamUpdate>,
    /// The events, in order.
    #[n(4)]
    pub events: Vec<EventEntry>,
    /// The offset of the first event, if it is beyond the log end. See
    /// [`Lineage::event_offset_min`](crate::era::Lineage::event_offset_min).
    #[cbor(n(5), with = "crate::codec::id")]
    pub jump_to: Option<Offset>,
}

/// The state of a stream after an append.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct StreamUpdate {
    /// The stream's name.
    #[n(0)]
    pub name: String,
    /// Its new row.
    #[n(1)]
    pub row: StreamRow,
    /// Whether the append changed the stream's limits or deleted it.
    #[n(2)]
    pub is_altered: bool,
}

/// The indexed fields of an event.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct EventEntry {
    /// The index of the event's stream in [`AppendEvents::streams`].
    #[n(0)]
    pub stream: usize,
    /// The event's revision.
    #[n(1)]
    pub revision: u64,
    /// The event's id.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub id: IdDigest,
    /// See [`IdRow::fingerprint`].
    #[n(3)]
    pub fingerprint: u32,
    /// The event's tags, if it has any.
    #[n(4)]
    pub tags: Option<Box<EventTags>>,
}

/// The fields of a tagged event that tag queries use.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct EventTags {
    /// The event's type.
    #[n(0)]
    pub event_type: String,
    /// The tags.
    #[n(1)]
    pub tags: Vec<String>,
}

/// Validates an append of events, without changing any state.
///
/// # Errors
/// The partition is not an event store, or has changed since the proposer read it.
pub fn check<'a>(
    machine: &mut Partitions,
    context: &mut Context<'a>,
    command: &AppendEvents,
) -> Result<ValidAppend<'a>, ApplyError> {
    let AppendEvents { append, previous, streams, events, jump_to, .. } = command;
    let state = machine.live_log(append.partition)?;
    if !state.settings.event_store {
        return Err(Rejection::invalid("partition", append.partition, "an event store").into());
    }
    if state.event_token != *previous {
        let (partition, current) = (append.partition, context.stamp.term);
        let expected = append.leader_term.unwrap_or(current);
        return Err(Rejection::LeaderEpochChanged { partition, expected, current }.into());
    }
    let is_well_formed = u32::try_from(events.len()) == Ok(append.header.record_count)
        && append.header.producer.is_none()
        && jump_to.is_none_or(|to| append::can_jump(state, to, append.header.record_count))
        && events.iter().all(|event| event.stream < streams.len());
    // The proposer has applied the store's size limit to each of the batch's appends.
    match append::check(machine, context, append, AppendSource::Queue)? {
        AppendCheck::New(valid) if is_well_formed => Ok(valid),
        AppendCheck::New(_) | AppendCheck::Duplicate(_) => {
            Err(Rejection::invalid("the event index", "malformed", "one entry per record").into())
        }
    }
}

/// Stores an append that has passed [`check`].
pub fn perform(
    machine: &mut Partitions,
    mut context: Context<'_>,
    command: &AppendEvents,
    mut valid: ValidAppend<'_>,
) -> BatchAppendReply {
    let (partition, time_ms) = (command.append.partition, command.append.header.max_timestamp);
    let keys = IndexKeys { space: machine.space(), partition };
    if let Some(to) = command.jump_to {
        append::jump(machine.row_mut(partition), context.stamp.term, &mut valid, to);
    }
    let reply = append::perform(machine, context.reborrow(), &command.append, valid);
    machine.row_mut(partition).event_token = Some(command.token);
    machine.put_at_flush(partition);
    // A truncation can lie ahead of a stream's end, and then hides new events.
    let is_truncated =
        |it: &&EventEntry| it.revision < command.streams[it.stream].row.truncate_before;
    let truncated: BTreeSet<usize> =
        command.events.iter().filter(is_truncated).map(|it| it.stream).collect();
    for (number, StreamUpdate { name, row, is_altered }) in command.streams.iter().enumerate() {
        context.batch.put(Family::State, keys.stream(name), rows::encode(row));
        context.effects.push(Effect::StreamChanged { watch_id: watch_id(partition, name) });
        let is_due = *is_altered
            || truncated.contains(&number)
            || (row.count_max != 0 && row.count > row.count_max);
        let now_ms = context.stamp.time_ms;
        for due_ms in is_due.then_some(now_ms).into_iter().chain(age_check_ms(row, time_ms)) {
            let row_key = keys.cleanup(cleanup_time(due_ms.max(now_ms)), name);
            context.batch.put(Family::State, row_key, Bytes::new());
        }
    }
    for (offset, event) in (reply.base_offset.0..).map(Offset).zip(&command.events) {
        let stream = &command.streams[event.stream].name;
        put_event(context.batch, keys, (stream, event), EventRow { offset, time_ms });
    }
    reply
}

/// Returns the expiry of an event, rounded down in proportion to its stream's age limit, so that
/// many appends share a cleanup row. An early cleanup schedules the exact time of the oldest event.
fn age_check_ms(row: &StreamRow, time_ms: i64) -> Option<i64> {
    let step_ms = row.age_ms_max / AGE_STEPS / CLEANUP_INTERVAL_MS * CLEANUP_INTERVAL_MS;
    row.expiry_ms(time_ms).map(|expiry_ms| expiry_ms - expiry_ms % step_ms.max(1).cast_signed())
}

/// Returns the first cleanup time after `time_ms`. A command therefore never writes a cleanup row
/// whose time has come, which a cleanup in progress could delete unseen.
pub fn cleanup_time(time_ms: i64) -> u64 {
    (time_ms.max(0).cast_unsigned() / CLEANUP_INTERVAL_MS + 1) * CLEANUP_INTERVAL_MS
}

/// Returns the id that a stream's subscribers watch, so that appends to other streams do not wake
/// them. A collision only causes a needless wake-up.
pub fn watch_id(store: PartitionId, stream: &str) -> PartitionId {
    let hash = crc32c::crc32c_append(crc32c::crc32c(&store.0.to_be_bytes()), stream.as_bytes());
    PartitionId((u64::MAX << 32) | u64::from(hash))
}

fn put_event(
    batch: &mut WriteBatch,
    keys: IndexKeys,
    (stream, event): (&str, &EventEntry),
    row: EventRow,
) {
    let (EventRow { offset, time_ms }, revision) = (row, event.revision);
    batch.put(Family::State, keys.event(stream, revision), rows::encode(&row));
    let id = IdRow { offset, revision, fingerprint: event.fingerprint };
    batch.put(Family::State, keys.event_id(&event.id), rows::encode(&id));
    let Some(EventTags { event_type, tags }) = event.tags.as_deref() else { return };
    let (stream, event_type) = (stream.to_owned(), event_type.clone());
    let value = rows::encode(&TagRow { stream, revision, event_type, time_ms });
    for tag in tags {
        batch.put(Family::State, keys.tag(tag, offset), value.clone());
    }
}
