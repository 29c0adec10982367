//! Reads the records of queue messages on the leader.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_base::{Code, Error};
use kontiki_raft::Shard;
use kontiki_records::{BatchBuilder, Decompressor};
use kontiki_shards::Node;
use kontiki_shards::leader_read::{
    OpenBatch, ReadAhead, ReadContext, StorageResult, deleted_error,
};
use kontiki_shards::wire::DeliveredMessage;
use kontiki_state::partition::read::Batch;
use kontiki_state::queue::{Grant, read as rows};
use kontiki_storage::View;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::Space;
use tokio::time::Instant;

use crate::lookup::settings_of;

/// Estimated response bytes per message, excluding its record.
const MESSAGE_BYTES: u64 = 128;
/// The time for which the messages of a lost batch are set aside, in milliseconds.
const LOST_DELAY_MS: i64 = 60_000;
/// The same for a batch whose repair waits for an unreachable replica.
const UNREPAIRED_DELAY_MS: i64 = 5_000;

pub(super) fn to_delivered(grant: &Grant) -> DeliveredMessage {
    DeliveredMessage {
        offset: grant.offset.0,
        lease: grant.lease,
        until_ms: grant.until_ms,
        acquired: grant.acquired,
        failed: grant.failed,
        first_ms: grant.first_ms,
        is_qualified: None,
        append_time_ms: 0,
        state: 0,
        payload: 0,
        number: 0,
    }
}

/// Returns how long to set aside the messages of a batch that failed with `error`. They keep their
/// place until a repair has failed, so that a slow repair does not change the order.
pub(super) fn postponement_ms(
    reading: &ReadContext<'_>,
    queue: PartitionId,
    base_offset: u64,
    error: &Error,
) -> Option<i64> {
    if error.code == Code::BATCH_LOST {
        return Some(LOST_DELAY_MS);
    }
    let damaged = reading.node.raft.damaged_batches();
    let has_failed =
        damaged.iter().any(|it| (it.partition, it.base_offset) == (queue, base_offset));
    has_failed.then_some(UNREPAIRED_DELAY_MS)
}

/// Reads the records of messages from a local replica of their queue, up to the first one that is
/// missing or damaged.
pub(crate) async fn load_local(
    node: &Arc<Node>,
    replica: &Shard,
    deadline: Instant,
    queue: PartitionId,
    messages: Vec<DeliveredMessage>,
) -> Result<(Vec<DeliveredMessage>, Vec<Bytes>), Error> {
    let reading = ReadContext { node, replica, deadline, started: Instant::now() };
    let wanted: Vec<u64> = messages.iter().map(|message| message.offset).collect();
    let MessageRecords { mut messages, payloads, damage, .. } =
        load(&reading, queue, messages, None).await?;
    let first = messages.iter().zip(wanted).take_while(|(found, offset)| found.offset == *offset);
    messages.truncate(first.count());
    mark_qualified(&reading, queue, &mut messages).await?;
    match damage {
        Some((_, error)) if messages.is_empty() => Err(error),
        Some(_) | None => Ok((messages, payloads)),
    }
}

/// Sets [`DeliveredMessage::is_qualified`] of messages whose records were read.
pub(super) async fn mark_qualified(
    reading: &ReadContext<'_>,
    queue: PartitionId,
    messages: &mut [DeliveredMessage],
) -> Result<(), Error> {
    if messages.is_empty() {
        return Ok(());
    }
    let (view, space) = reading.replica.view();
    let Some(state) = rows::queue(view.as_ref(), space, queue)? else {
        reading.check_hosted([queue]).await?;
        return Err(deleted_error());
    };
    for message in messages {
        message.is_qualified = state.qualified_from.map(|first| message.offset >= first);
    }
    Ok(())
}

/// Messages to return to a client, and the record batches that hold their content.
pub(super) struct MessageRecords {
    pub(super) messages: Vec<DeliveredMessage>,
    pub(super) payloads: Vec<Bytes>,
    /// Offset of the first message that was omitted because of the byte limit, lack of memory or
    /// damage.
    pub(super) left: Option<u64>,
    /// The offsets and the error of the damaged batch at which the read stopped.
    pub(super) damage: Option<(Range<u64>, Error)>,
}

/// A stored batch and the records to read from it, each as (position in the batch, position in the
/// request).
type BatchSelection = (Batch, Vec<(u32, usize)>);

/// Reads the records of `messages`, or none if the queue was deleted. If `limit` is set, stops at
/// that many bytes or when memory runs out; the first message may exceed the limit.
pub(super) async fn load(
    reading: &ReadContext<'_>,
    queue: PartitionId,
    messages: Vec<DeliveredMessage>,
    limit: Option<u64>,
) -> Result<MessageRecords, Error> {
    // Pin the payloads, which could otherwise be moved or deleted during the read.
    let _pin = reading.node.payloads.pin();
    let parts = find(reading, queue, &messages).await?;
    let fetch = &reading.node.reads;
    let sum = parts.iter().map(|(batch, _)| batch.row.payload.len() as u64).sum();
    let all = if limit.is_none() { Some(fetch.reserve(sum)?) } else { None };
    let mut budget = limit.unwrap_or(u64::MAX);
    let (mut left, mut damage) = (None, None);
    let mut payloads: Vec<Bytes> = Vec::with_capacity(parts.len());
    let mut placed: Vec<Option<DeliveredMessage>> = vec![None; messages.len()];
    let mut ahead = read_ahead(&parts, limit);
    for (batch, mut wanted) in parts {
        let share = match &all {
            Some(share) => share.clone(),
            None => match fetch.reserve(batch.row.payload.len() as u64) {
                Ok(share) => share,
                Err(error) if payloads.is_empty() => return Err(error),
                Err(_) => {
                    left = wanted.first().map(|(_, at)| messages[*at].offset);
                    break;
                }
            },
        };
        let append_time_ms = batch.row.append_time;
        let offsets = batch.base_offset.0..batch.next_offset().0;
        let room = limit.map(|_| (budget, payloads.is_empty()));
        let (extracted, bytes) = match read(reading, &mut ahead, batch, &wanted, room).await {
            Err(error) if error.is_damaged_batch() => {
                left = wanted.first().map(|(_, at)| messages[*at].offset);
                damage = Some((offsets, error));
                break;
            }
            found => found?,
        };
        if let Some(taken) = extracted {
            left = wanted.get(taken).map(|(_, at)| messages[*at].offset);
            wanted.truncate(taken);
        }
        if !wanted.is_empty() {
            budget =
                budget.saturating_sub(bytes.len() as u64 + wanted.len() as u64 * MESSAGE_BYTES);
            let payload = u32::try_from(payloads.len()).expect("bounded by the number of messages");
            payloads.push(share.attach(bytes));
            for (position, (number, at)) in (0..).zip(wanted) {
                let number = if extracted.is_none() { number } else { position };
                placed[at] =
                    Some(DeliveredMessage { append_time_ms, payload, number, ..messages[at] });
            }
        }
        if left.is_some() {
            break;
        }
    }
    Ok(MessageRecords { messages: placed.into_iter().flatten().collect(), payloads, left, damage })
}

/// Returns the stored batch if most of it is `wanted`, or else the result of [`extract_records`].
/// `room` has that function's `budget` and `first`, if the response has a limit.
async fn read(
    reading: &ReadContext<'_>,
    ahead: &mut ReadAhead,
    batch: Batch,
    wanted: &[(u32, usize)],
    room: Option<(u64, bool)>,
) -> Result<(Option<usize>, Bytes), Error> {
    let count = batch.row.last_offset_delta as usize + 1;
    if room.is_none() && wanted.len() == count {
        return Ok((None, ahead.batch(reading, batch).await?.into_bytes()));
    }
    let (budget, first) = room.unwrap_or((u64::MAX, true));
    let fits = batch.row.payload.len() as u64 + wanted.len() as u64 * MESSAGE_BYTES <= budget;
    // Most queues deliver in order, so a batch leaves the cache with its last message.
    let keep =
        !fits || wanted.last().is_some_and(|(number, _)| *number < batch.row.last_offset_delta);
    let open = ahead.open(reading, batch, keep, &mut Decompressor::default()).await?;
    let is_plain = open.batch.header().compression == kontiki_records::Compression::None;
    if (room.is_none() || is_plain && fits) && wanted.len() * 2 >= count {
        return Ok((None, open.batch.into_bytes()));
    }
    extract_records(&open, wanted, budget, first).map(|(taken, bytes)| (Some(taken), bytes))
}

/// Plans to read the batches whose wanted records are likely to fit in `limit`.
fn read_ahead(parts: &[BatchSelection], limit: Option<u64>) -> ReadAhead {
    let mut bytes = 0;
    let fitting = parts.iter().take_while(|(Batch { row, .. }, wanted)| {
        bytes += (row.payload.len() * wanted.len()) as u64 / u64::from(row.record_count.max(1));
        limit.is_none_or(|limit| bytes <= limit)
    });
    let ahead = ReadAhead::of(fitting.map(|(batch, _)| batch));
    if limit.is_none() { ahead.reserved() } else { ahead }
}

/// Returns the batches that contain the messages, in request order, or in offset order for a FIFO
/// queue.
async fn find(
    reading: &ReadContext<'_>,
    queue: PartitionId,
    messages: &[DeliveredMessage],
) -> Result<Vec<BatchSelection>, Error> {
    let offsets: Vec<u64> = messages.iter().map(|message| message.offset).collect();
    let find = |view: &dyn View, space: Space| {
        let mut batches: Vec<Batch> = Vec::new();
        for offset in &offsets {
            let here =
                |batch: &&Batch| (batch.base_offset.0..batch.next_offset().0).contains(offset);
            if batches.iter().rev().take(4).find(here).is_none() {
                batches.extend(rows::batch_of(view, space, queue, Offset(*offset))?);
            }
        }
        let erased = erased_among(view, space, queue, &batches, &offsets)?;
        Ok((batches, erased))
    };
    kontiki_storage::cold::admit(reading.deadline).await;
    let (mut batches, erased) = reading.check_corruption(reading.read_rows(find)).await?;
    batches.sort_by_key(|batch| batch.base_offset);
    batches.dedup_by_key(|batch| batch.base_offset);
    let wanted = |batch: Batch| {
        let (base, next) = (batch.base_offset.0, batch.next_offset().0);
        let mut wanted: Vec<(u32, usize)> = (offsets.iter().enumerate())
            .filter(|(_, offset)| (base..next).contains(offset) && !erased.contains(*offset))
            .map(|(at, offset)| {
                (u32::try_from(offset - base).expect("the offset is within the batch"), at)
            })
            .collect();
        wanted.sort_unstable();
        (batch, wanted)
    };
    let mut parts: Vec<BatchSelection> = batches.into_iter().map(wanted).collect();
    parts.retain(|(_, wanted)| !wanted.is_empty());
    // For a FIFO queue, keep offset order. A response that is cut at its size limit then never has
    // a group's later message without the earlier ones.
    let settings = settings_of(&reading.node.catalog, queue);
    if settings.is_some_and(|settings| !settings.fifo) {
        parts.sort_by_key(|(_, wanted)| wanted.iter().map(|(_, at)| *at).min());
    }
    Ok(parts)
}

/// Returns the `offsets` whose records may be empty in `batches`, because their messages were
/// settled after the caller chose them.
fn erased_among(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    batches: &[Batch],
    offsets: &[u64],
) -> StorageResult<BTreeSet<u64>> {
    let mut erased = BTreeSet::new();
    for batch in batches.iter().filter(|batch| batch.row.erased > 0) {
        let (state, range) =
            (rows::queue(view, space, queue)?, batch.base_offset.0..batch.next_offset().0);
        for &offset in offsets.iter().filter(|offset| range.contains(*offset)) {
            let message = match &state {
                Some(state) => rows::message_state(view, space, queue, state, Offset(offset))?,
                None => None,
            };
            if message.is_none() {
                erased.insert(offset);
            }
        }
    }
    Ok(erased)
}

/// Copies as many `wanted` records as fit in `budget` bytes into a new batch, and returns their
/// count and the batch. If `first` is set, the first record is included even if it does not fit.
fn extract_records(
    open: &OpenBatch,
    wanted: &[(u32, usize)],
    budget: u64,
    first: bool,
) -> Result<(usize, Bytes), Error> {
    let mut records = open.records();
    let mut builder = BatchBuilder::new(STORED_LIMITS);
    let (mut taken, mut bytes) = (0, 0);
    for (number, _) in wanted {
        let offset = open.batch.header().base_offset + i64::from(*number);
        records.skip_to(offset);
        let Some(record) = records.next().transpose()?.filter(|it| it.offset == offset) else {
            break;
        };
        let shared = |bytes| open.decompressed.slice_ref(bytes);
        let headers = record.headers.iter().map(|(name, value)| kontiki_records::Header {
            name: shared(name),
            value: value.map(shared),
        });
        let (key, value, headers) = (record.key, record.value, Vec::from_iter(headers));
        bytes += BatchBuilder::record_bytes_max(key, value, &headers) as u64 + MESSAGE_BYTES;
        if bytes > budget && !(first && taken == 0) {
            break;
        }
        builder.push(record.timestamp.max(0), key, value, &headers)?;
        taken += 1;
    }
    if taken == 0 {
        return Ok((0, Bytes::new()));
    }
    let built = builder.finish(kontiki_records::Compression::None, None)?;
    Ok((taken, built.into_bytes()))
}
