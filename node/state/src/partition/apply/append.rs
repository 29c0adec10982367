//! Appends a record batch to a partition and deduplicates retries of idempotent producers.

use bytes::Bytes;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::row::{BatchRow, RowProducer, Sizes};
use kontiki_storage::{Family, WriteBatch, key};

use super::{ApplyError, Context};
use crate::effect::Effect;
use crate::level::FeatureLevel;
use crate::partition::machine::live;
use crate::partition::sequence::{self, ProducerBatch, ProducerState, SequenceCheck};
use crate::partition::{
    Append, BatchAppendReply, BatchHeader, PartitionState, Partitions, ProducerStamp, Reply,
    transaction,
};
use crate::rejection::{BatchFault, Policy, Rejection, StoreOperation};
use crate::settings::{CompressionPolicy, TRANSFER_BYTES_MAX, TimestampType, UNLIMITED};
use crate::stamp::Stamp;

/// The highest offset. Kafka's offsets are signed 64-bit integers.
pub(super) const OFFSET_MAX: u64 = i64::MAX.cast_unsigned();

/// Maximum number of producer states that one append evicts from a partition. Without it, the first
/// append after lowering `producers_max` could be very slow.
const EVICTIONS_PER_APPEND_MAX: usize = 8;

/// Validates a batch and appends it to a topic's partition.
pub fn apply(
    machine: &mut Partitions,
    mut context: Context<'_>,
    append: &Append,
    source: AppendSource,
) -> Result<Reply, ApplyError> {
    let partition = append.partition;
    machine.live_log(partition)?;
    let new = match check(machine, &mut context, append, source)? {
        AppendCheck::Duplicate(original) => {
            return Ok(duplicate_reply(machine.live(partition)?, original));
        }
        AppendCheck::New(new) => new,
    };
    let reply = perform(machine, context.reborrow(), append, new);
    machine.put_at_flush(partition);
    Ok(Reply::Appended(reply))
}

/// The source of an append, which determines how the batch is validated.
#[derive(Debug, Clone, Copy)]
pub enum AppendSource {
    /// The batch comes from a client, and is validated against the partition's settings.
    Producer,
    /// Like `Producer`, but with the wall-clock time of the append, in milliseconds since 1970.
    ProducerAt(i64),
    /// Like `Producer` or `ProducerAt`, but an unknown producer may start at any sequence.
    Resuming(Option<i64>),
    /// The batch holds messages moved from another queue. Their sender can no longer react to a
    /// rejection, so only a fixed size limit applies, not the partition's settings. Appends of
    /// events use it too, and it is the only source that an event store accepts.
    Queue,
}

/// The result of validating an append.
pub enum AppendCheck<'a> {
    /// The batch is valid and has not been stored yet.
    New(ValidAppend<'a>),
    /// The batch is a retry of a stored batch.
    Duplicate(ProducerBatch),
}

/// A validated append, ready to be stored.
pub struct ValidAppend<'a> {
    payload: &'a PayloadRef,
    next_offset: Offset,
    producer: Option<ProducerState>,
    /// The append time that clients see. It is at least the Raft command's time, because an earlier
    /// time would make retention delete the batch too soon.
    timestamp_ms: i64,
    /// The size of each message. Only queues set it.
    pub sizes: Sizes,
}

impl<'a> ValidAppend<'a> {
    /// Returns the append of a batch without a producer that was validated when it was staged.
    /// `timestamp_ms` must be at least the command's time. Returns `None` if the partition has no
    /// offsets left.
    pub fn staged(
        state: &PartitionState,
        header: &BatchHeader,
        payload: &'a PayloadRef,
        timestamp_ms: i64,
    ) -> Option<Self> {
        let next_offset = advance(state.log_end_offset, header.record_count)?;
        Some(Self { payload, next_offset, producer: None, timestamp_ms, sizes: Sizes::default() })
    }
}

/// Validates an append and detects duplicates, without changing any state.
pub fn check<'a>(
    machine: &mut Partitions,
    context: &mut Context<'a>,
    append: &Append,
    source: AppendSource,
) -> Result<AppendCheck<'a>, ApplyError> {
    let Append { partition, payload, header, leader_term } = append;
    let (partition, stamp) = (*partition, context.stamp);
    let state = live(&machine.rows, partition)?;
    if state.settings.event_store && !matches!(source, AppendSource::Queue) {
        return Err(Rejection::IsAnEventStore(StoreOperation::Produce).into());
    }
    if state.settings.is_mirror {
        return Err(Rejection::IsAMirror.into());
    }
    if let Some(expected) = leader_term.filter(|term| *term != stamp.term) {
        let current = stamp.term;
        return Err(Rejection::LeaderEpochChanged { partition, expected, current }.into());
    }
    let payload = check_payload(context.payloads, *payload, header)
        .map_err(|fault| Rejection::InvalidRecord { partition, fault })?;
    check_header(header).map_err(|fault| Rejection::InvalidRecord { partition, fault })?;
    let is_transactional = header.attributes.transactional;
    if is_transactional {
        check_transactional(machine, partition, header)?;
    }

    let mut known = None;
    if let Some(producer) = header.producer {
        known = machine.producers.get(context.view, context.batch, partition, producer.id)?;
        // Detect duplicates before checking the transaction and the settings, which may have
        // changed since the original append.
        let sequence = sequence::check(partition, known.as_ref(), producer, header.record_count);
        match sequence {
            Ok(SequenceCheck::Duplicate(original)) => return Ok(AppendCheck::Duplicate(original)),
            Err(fenced @ Rejection::ProducerFenced { .. }) => return Err(fenced.into()),
            Ok(SequenceCheck::First | SequenceCheck::Next) | Err(_) => {}
        }
        // A missing transaction is reported first, because it also explains a sequence gap.
        transaction::check_batch(partition, state, producer, is_transactional)?;
        if is_transactional && known.is_none() {
            transaction::check_first_sequence(partition, state, producer)?;
        } else if known.is_some() || !matches!(source, AppendSource::Resuming(_)) {
            sequence?;
        }
    }
    let wall_ms = match source {
        AppendSource::ProducerAt(wall_ms) | AppendSource::Resuming(Some(wall_ms)) => wall_ms,
        AppendSource::Producer | AppendSource::Resuming(None) | AppendSource::Queue => {
            stamp.time_ms
        }
    };
    match source {
        AppendSource::Producer | AppendSource::ProducerAt(_) | AppendSource::Resuming(_) => {
            check_settings(partition, state, header, stamp, wall_ms, machine.level)?;
        }
        AppendSource::Queue => check_size(partition, header, TRANSFER_BYTES_MAX)?,
    }
    let next_offset = advance(state.log_end_offset, header.record_count)
        .ok_or(Rejection::InvalidRecord { partition, fault: BatchFault::OffsetsExhausted })?;
    let (timestamp_ms, sizes) = (wall_ms.max(stamp.time_ms), Sizes::default());
    Ok(AppendCheck::New(ValidAppend { payload, next_offset, producer: known, timestamp_ms, sizes }))
}

/// Stores a validated batch. The caller must then persist the partition's updated metadata.
pub fn perform(
    machine: &mut Partitions,
    mut context: Context<'_>,
    append: &Append,
    mut new: ValidAppend<'_>,
) -> BatchAppendReply {
    let Append { partition, header, .. } = append;
    let known = new.producer.take();
    if let Some(producer) = header.producer {
        update_producer(machine, &mut context, *partition, known, producer, header.record_count);
    }
    store(machine, context, *partition, header, new)
}

/// Makes a valid append begin at `to`. Call this directly before [`perform`], with an offset that
/// has passed [`can_jump`].
pub(crate) fn jump(state: &mut PartitionState, term: u64, new: &mut ValidAppend<'_>, to: Offset) {
    // The epoch begins at the backup's end, which Kafka consumers beyond it are told.
    state.enter_epoch(state.epoch(term));
    let from = state.log_end_offset;
    new.next_offset = Offset(to.0 + (new.next_offset.0 - from.0));
    state.jumps.push(from.0..to.0);
    state.log_end_offset = to;
    if state.batches == 0 {
        state.first_base_offset = to;
    }
}

/// Whether a batch of `record_count` records can begin at `to`, after skipping some offsets.
pub(crate) fn can_jump(state: &PartitionState, to: Offset, record_count: u32) -> bool {
    state.log_end_offset < to && advance(to, record_count).is_some()
}

fn check_payload<'a>(
    payloads: &'a [PayloadRef],
    payload: u16,
    header: &BatchHeader,
) -> Result<&'a PayloadRef, BatchFault> {
    let found = payloads.get(usize::from(payload)).ok_or_else(|| {
        let payloads = u32::try_from(payloads.len()).unwrap_or(u32::MAX);
        BatchFault::PayloadMissing { payload, payloads }
    })?;
    let length = u32::try_from(found.len()).unwrap_or(u32::MAX);
    if length == header.bytes {
        Ok(found)
    } else {
        Err(BatchFault::LengthMismatch { header: header.bytes, payload: length })
    }
}

fn check_header(header: &BatchHeader) -> Result<(), BatchFault> {
    let BatchHeader { record_count, last_offset_delta, .. } = *header;
    if record_count == 0 {
        return Err(BatchFault::Empty);
    }
    if last_offset_delta != record_count - 1 {
        return Err(BatchFault::CountMismatch { record_count, last_offset_delta });
    }
    // Kafka's record counts and sequence numbers are `i32`s, so a batch cannot have more records
    // than this.
    if record_count > i32::MAX.cast_unsigned() {
        return Err(BatchFault::CountMismatch { record_count, last_offset_delta });
    }
    if header.attributes.control {
        return Err(BatchFault::Control);
    }
    let (base, max) = (header.base_timestamp, header.max_timestamp);
    if base < -1 || max < -1 || max < base {
        return Err(BatchFault::Timestamps { base, max });
    }
    match header.producer {
        Some(producer) if producer.epoch.0 < 0 || producer.base_sequence.0 < 0 => {
            Err(BatchFault::ProducerField)
        }
        Some(_) | None => Ok(()),
    }
}

fn check_transactional(
    machine: &Partitions,
    partition: PartitionId,
    header: &BatchHeader,
) -> Result<(), Rejection> {
    if machine.level < FeatureLevel::TRANSACTIONS {
        return Err(Rejection::TransactionsUnsupported(partition));
    }
    machine.live_log(partition)?;
    if header.producer.is_none() {
        return Err(Rejection::InvalidRecord { partition, fault: BatchFault::ProducerField });
    }
    Ok(())
}

fn check_size(
    partition: PartitionId,
    header: &BatchHeader,
    bytes_max: u32,
) -> Result<(), Rejection> {
    let bytes = header.bytes;
    if bytes > bytes_max {
        return Err(Rejection::RecordTooLarge { partition, bytes, bytes_max });
    }
    Ok(())
}

fn check_settings(
    partition: PartitionId,
    state: &PartitionState,
    header: &BatchHeader,
    stamp: Stamp,
    wall_ms: i64,
    level: FeatureLevel,
) -> Result<(), Rejection> {
    let settings = &state.settings;
    check_size(partition, header, settings.message_bytes_max)?;
    let violation = |policy| Err(Rejection::PolicyViolation { partition, policy });
    let got = header.attributes.compression;
    match settings.compression {
        // From that level on, the proposing node chooses the codec: a batch may fit only with
        // another one, or may have been encoded just before the setting changed.
        CompressionPolicy::Only(wanted)
            if wanted != got && level < FeatureLevel::KAFKA_TOPIC_SETTINGS =>
        {
            return violation(Policy::Compression { required: wanted, got });
        }
        CompressionPolicy::Only(_) | CompressionPolicy::Producer => {}
    }
    match settings.timestamp_type {
        TimestampType::Append => return Ok(()),
        TimestampType::Create => {}
    }
    let (now, ahead) = (stamp.time_ms.max(wall_ms), settings.timestamp_ahead_ms_max);
    let timestamp = header.max_timestamp;
    if ahead != UNLIMITED && timestamp > now.saturating_add(ahead) {
        return violation(Policy::TimestampAhead { timestamp, now, limit_ms: ahead });
    }
    let (now, behind) = (stamp.time_ms.min(wall_ms), settings.timestamp_behind_ms_max);
    let timestamp = header.base_timestamp;
    if behind != UNLIMITED && timestamp >= 0 && timestamp < now.saturating_sub(behind) {
        return violation(Policy::TimestampBehind { timestamp, now, limit_ms: behind });
    }
    Ok(())
}

fn advance(end: Offset, record_count: u32) -> Option<Offset> {
    let next = end.0.checked_add(u64::from(record_count))?;
    (next <= OFFSET_MAX).then_some(Offset(next))
}

fn duplicate_reply(state: &PartitionState, original: ProducerBatch) -> Reply {
    Reply::Appended(BatchAppendReply {
        base_offset: original.base_offset,
        append_time_ms: original.append_time_ms,
        log_start_offset: state.log_start_offset,
        duplicate: true,
        timestamp_type: state.settings.timestamp_type,
    })
}

fn update_producer(
    machine: &mut Partitions,
    context: &mut Context<'_>,
    partition: PartitionId,
    known: Option<ProducerState>,
    stamp: ProducerStamp,
    record_count: u32,
) {
    let state = &machine.rows[&partition];
    let base_offset = state.log_end_offset;
    let limit = usize::try_from(state.settings.producers_max).unwrap_or(usize::MAX);
    if known.is_none() {
        for _ in 0..EVICTIONS_PER_APPEND_MAX {
            if machine.producers.count_in(partition) < limit
                || !machine.producers.remove_oldest(context.batch, partition, state)
            {
                break;
            }
        }
    }
    let previous_ms = known.as_ref().map(ProducerState::last_append_ms);
    let producer_batch = ProducerBatch {
        base_sequence: stamp.base_sequence,
        record_count,
        base_offset,
        append_time_ms: context.stamp.time_ms,
    };
    let producer = sequence::record_batch(known, stamp.epoch, producer_batch);
    machine.producers.put(context.batch, (partition, stamp.id), previous_ms, producer);
}

/// Stores a batch without updating its producer's sequence state.
pub(crate) fn store(
    machine: &mut Partitions,
    context: Context<'_>,
    partition: PartitionId,
    header: &BatchHeader,
    new: ValidAppend<'_>,
) -> BatchAppendReply {
    let ValidAppend { payload, next_offset, timestamp_ms, sizes, .. } = new;
    let Context { stamp, batch, effects, .. } = context;
    let space = machine.space;
    let state = machine.row_mut(partition);
    let base_offset = state.log_end_offset;
    let max_timestamp = match state.settings.timestamp_type {
        // A marker is not a record, so its time must not affect searches by timestamp. Retention
        // uses its append time.
        TimestampType::Create | TimestampType::Append if header.attributes.control => -1,
        TimestampType::Create => header.max_timestamp,
        TimestampType::Append => timestamp_ms,
    };
    if let Some(producer) = header.producer.filter(|_| header.attributes.transactional) {
        state.enter_transaction(producer.id);
    }
    let leader_epoch = state.epoch(stamp.term);
    state.enter_epoch(leader_epoch);
    state.running_max_timestamp = state.running_max_timestamp.max(max_timestamp);
    state.log_end_offset = next_offset;
    state.bytes += u64::from(header.bytes);
    state.batches += 1;

    let row = BatchRow {
        payload: payload.clone(),
        last_offset_delta: header.last_offset_delta,
        record_count: header.record_count,
        max_timestamp,
        running_max_timestamp: state.running_max_timestamp,
        leader_epoch,
        append_time: stamp.time_ms,
        producer: header.producer.map(|producer| RowProducer {
            id: producer.id,
            epoch: producer.epoch.0,
            base_sequence: producer.base_sequence.0,
        }),
        sizes,
        erased: 0,
    };
    let reply = BatchAppendReply {
        base_offset,
        append_time_ms: timestamp_ms,
        log_start_offset: state.log_start_offset,
        duplicate: false,
        timestamp_type: state.settings.timestamp_type,
    };
    put_row(batch, key::batch(space, partition, base_offset), &row);
    effects.push(Effect::Appended { partition, next_offset });
    reply
}

/// Writes a batch's row, and makes it the owner of its payload.
pub(crate) fn put_row(batch: &mut WriteBatch, row_key: Bytes, row: &BatchRow) {
    match row.payload {
        PayloadRef::Stored(location) => batch.acquire(location, row_key.clone()),
        PayloadRef::Inline(_) => {}
    }
    batch.put(Family::State, row_key, row.encode());
}
