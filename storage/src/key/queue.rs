//! Keys of a queue's rows, other than its record batches. Each key has the row type followed by the
//! queue's partition id, so a queue's rows of one type form one key range.
//!
//! ```text
//! 32 queue        []                                counters and positions
//! 33 held         [offset u64]                      up to 16 leased or returned messages
//! 34 mark         [offset u64]                      per-message state of an unleased message
//! 35 due          [time u64][offset u64]            scheduled for this time; copy of its mark
//! 36 expiry       [time u64][offset u64]            expires at this time
//! 37 ready        [class u8][offset u64]            available out of order; copy of its mark
//! 38 group        [group u64][offset u64]           pending messages of a FIFO group
//! 39 free_group   [offset u64]                      an unblocked FIFO group, by its next message
//! 40 settled      [base offset u64]                 number of settled messages in a batch
//! 41 seen         [id 16 bytes]                     a deduplication id
//! 42 seen_until   [time u64][id 16 bytes]           expiry of a deduplication id
//! 43 outbox       [sequence u64]                    awaiting transfer to another queue
//! 44 origin       [partition u64]                   progress of transfers from a source queue
//! 45 history      [offset u64]                      failed deliveries of a message
//! 46 redrive      [number u64]                      a task that moves messages to other queues
//! 47 parked       [target u64][number u64]          a transfer that its target does not accept
//! 48 renumbered   [partition u64]                   like origin, for messages that were parked for
//!                                                   another queue before
//! 49 track        [bucket u64][page u64]            steps of the tracked messages in a bucket
//! 50 alias        [alias 16 bytes][offset u64]      another id of a tracked message
//! 51 removal      [time u64][bucket u64]            tracked messages left the queue by this time
//! 62 consumer     [key u64]                         an attached consumer
//! ```

use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};

use super::{KeyRange, Space, state_key};
use crate::id::{Offset, PartitionId};

pub(super) const QUEUE: u8 = 32;
const HELD: u8 = 33;
const MARK: u8 = 34;
const DUE: u8 = 35;
const EXPIRY: u8 = 36;
const READY: u8 = 37;
const GROUP: u8 = 38;
const FREE_GROUP: u8 = 39;
const SETTLED: u8 = 40;
const SEEN: u8 = 41;
const SEEN_UNTIL: u8 = 42;
const OUTBOX: u8 = 43;
const ORIGIN: u8 = 44;
const HISTORY: u8 = 45;
const REDRIVE: u8 = 46;
const PARKED: u8 = 47;
const RENUMBERED: u8 = 48;
const TRACK: u8 = 49;
const ALIAS: u8 = 50;
pub(super) const REMOVAL: u8 = 51;
pub(super) const CONSUMER: u8 = 62;

/// Length in bytes of the part that all these keys start with, which ends with the queue's
/// partition id.
const PREFIX_BYTES: usize = 17;

fn queue_prefix(space: Space, kind: u8, queue: PartitionId, suffix_bytes: usize) -> BytesMut {
    let mut key = state_key(space, kind, 8 + suffix_bytes);
    key.put_u64(queue.0);
    key
}

fn with_u64(space: Space, kind: u8, queue: PartitionId, number: u64) -> Bytes {
    let mut key = queue_prefix(space, kind, queue, 8);
    key.put_u64(number);
    key.freeze()
}

fn with_time(space: Space, kind: u8, queue: PartitionId, time_ms: i64, offset: Offset) -> Bytes {
    let mut key = queue_prefix(space, kind, queue, 16);
    key.put_u64(u64::try_from(time_ms).unwrap_or(0));
    key.put_u64(offset.0);
    key.freeze()
}

fn u64_at(key: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_be_bytes(key.get(at..at + 8)?.try_into().ok()?))
}

/// Key of a queue's main row, which holds its message counts and how far delivery has progressed.
pub fn queue(space: Space, queue: PartitionId) -> Bytes {
    queue_prefix(space, QUEUE, queue, 0).freeze()
}

/// Key range of the main rows (one per queue) of all queues in a shard.
pub fn queues(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, QUEUE, 0))
}

/// Key of a message that is leased or awaiting redelivery, or of the page that begins with it.
pub fn delivery(space: Space, queue: PartitionId, offset: Offset) -> Bytes {
    with_u64(space, HELD, queue, offset.0)
}

/// Key range of the messages that are leased or awaiting redelivery, for all queues of a shard.
pub fn all_deliveries(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, HELD, 0))
}

/// Key of the row with the state of an unleased message, such as its delay. A message in the
/// default state has no such row.
pub fn message(space: Space, queue: PartitionId, offset: Offset) -> Bytes {
    with_u64(space, MARK, queue, offset.0)
}

/// Key range of the state rows of a queue's unleased messages with offsets in `from..to`.
pub fn messages(space: Space, queue: PartitionId, from: Offset, to: Offset) -> KeyRange {
    KeyRange { start: message(space, queue, from), end: message(space, queue, to) }
}

/// Returns the offset at the end of a per-message key.
pub fn offset_of(key: &[u8]) -> Option<Offset> {
    u64_at(key, key.len().checked_sub(8)?).map(Offset)
}

/// Key of a message that is scheduled for `time_ms`. Negative times are stored as 0.
pub fn due(space: Space, queue: PartitionId, time_ms: i64, offset: Offset) -> Bytes {
    with_time(space, DUE, queue, time_ms, offset)
}

/// Key range of a queue's messages that are scheduled for delivery between `from` (a time and an
/// offset) and `through_ms`, inclusive.
pub fn due_range(
    space: Space,
    queue: PartitionId,
    from: (i64, Offset),
    through_ms: i64,
) -> KeyRange {
    let end = due(space, queue, through_ms.saturating_add(1), Offset(0));
    KeyRange { start: due(space, queue, from.0, from.1), end }
}

/// Key of a message that expires at `time_ms`.
pub fn expiry(space: Space, queue: PartitionId, time_ms: i64, offset: Offset) -> Bytes {
    with_time(space, EXPIRY, queue, time_ms, offset)
}

/// Key range of a queue's messages that expire between `from` (a time and an offset) and
/// `through_ms`, inclusive.
pub fn expiries(
    space: Space,
    queue: PartitionId,
    from: (i64, Offset),
    through_ms: i64,
) -> KeyRange {
    let end = expiry(space, queue, through_ms.saturating_add(1), Offset(0));
    KeyRange { start: expiry(space, queue, from.0, from.1), end }
}

/// Returns the time and offset in a [`due`], [`expiry`] or [`track_removal`] key.
pub fn time_of(key: &[u8]) -> Option<(i64, Offset)> {
    let time = i64::try_from(u64_at(key, PREFIX_BYTES)?).ok()?;
    Some((time, Offset(u64_at(key, PREFIX_BYTES + 8)?)))
}

/// Key of a message that is ready for delivery, but not simply in offset order. `class` encodes its
/// priority; 0 is delivered first.
pub fn available(space: Space, queue: PartitionId, class: u8, offset: Offset) -> Bytes {
    let mut key = queue_prefix(space, READY, queue, 9);
    key.put_u8(class);
    key.put_u64(offset.0);
    key.freeze()
}

/// Key range of a queue's [`available`] messages that have one priority, starting at offset `from`.
pub fn available_class(space: Space, queue: PartitionId, class: u8, from: Offset) -> KeyRange {
    let end = available(space, queue, class, Offset(u64::MAX));
    KeyRange { start: available(space, queue, class, from), end }
}

/// Key of the row that lists a waiting message under its message group in a FIFO queue.
pub fn group(space: Space, queue: PartitionId, group: u64, offset: Offset) -> Bytes {
    let mut key = queue_prefix(space, GROUP, queue, 16);
    key.put_u64(group);
    key.put_u64(offset.0);
    key.freeze()
}

/// Key range of a FIFO group's pending messages within `offsets`.
pub fn in_group(space: Space, queue: PartitionId, id: u64, offsets: Range<Offset>) -> KeyRange {
    let Range { start, end } = offsets;
    KeyRange { start: group(space, queue, id, start), end: group(space, queue, id, end) }
}

/// Key of the row that marks a FIFO message group as ready for delivery. `offset` is that of the
/// group's next message, and the row's value identifies the group.
pub fn resume_point(space: Space, queue: PartitionId, offset: Offset) -> Bytes {
    with_u64(space, FREE_GROUP, queue, offset.0)
}

/// Key range of the rows that mark FIFO message groups as ready for delivery, for all queues of a
/// shard.
pub fn all_resume_points(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, FREE_GROUP, 0))
}

/// Key of the row that counts how many messages of a record batch are settled, while some are not.
pub fn settled(space: Space, queue: PartitionId, base_offset: Offset) -> Bytes {
    with_u64(space, SETTLED, queue, base_offset.0)
}

/// Key range of the [`settled`] rows of a queue's batches with base offsets in `from..to`.
pub fn settled_range(space: Space, queue: PartitionId, from: Offset, to: Offset) -> KeyRange {
    KeyRange { start: settled(space, queue, from), end: settled(space, queue, to) }
}

/// Key of a stored deduplication id.
pub fn deduplication(space: Space, queue: PartitionId, id: [u8; 16]) -> Bytes {
    let mut key = queue_prefix(space, SEEN, queue, 16);
    key.put_slice(&id);
    key.freeze()
}

/// Key of a deduplication id in the index by expiry time.
pub fn deduplication_expiry(space: Space, queue: PartitionId, time_ms: i64, id: [u8; 16]) -> Bytes {
    let mut key = queue_prefix(space, SEEN_UNTIL, queue, 24);
    key.put_u64(u64::try_from(time_ms).unwrap_or(0));
    key.put_slice(&id);
    key.freeze()
}

/// Key range of the deduplication ids that expire in `from_ms..=through_ms`.
pub fn deduplication_expiries(
    space: Space,
    queue: PartitionId,
    from_ms: i64,
    through_ms: i64,
) -> KeyRange {
    KeyRange {
        start: deduplication_expiry(space, queue, from_ms, [0; 16]),
        end: deduplication_expiry(space, queue, through_ms.saturating_add(1), [0; 16]),
    }
}

/// Returns the time and id in a [`deduplication_expiry`] key.
pub fn deduplication_expiry_of(key: &[u8]) -> Option<(i64, [u8; 16])> {
    let time = i64::try_from(u64_at(key, PREFIX_BYTES)?).ok()?;
    Some((time, key.get(PREFIX_BYTES + 8..PREFIX_BYTES + 24)?.try_into().ok()?))
}

/// Key of a message that is waiting to be moved to another queue, for example as a dead letter.
pub fn outbox(space: Space, queue: PartitionId, sequence: u64) -> Bytes {
    with_u64(space, OUTBOX, queue, sequence)
}

/// Key range of the messages that wait to be moved from `queue` to other queues, with sequence
/// numbers in `from..to`.
pub fn outbox_range(space: Space, queue: PartitionId, from: u64, to: u64) -> KeyRange {
    KeyRange { start: outbox(space, queue, from), end: outbox(space, queue, to) }
}

/// Key of the row that records which messages were already moved from the queue `source` into
/// `queue`.
pub fn origin(space: Space, queue: PartitionId, source: PartitionId) -> Bytes {
    with_u64(space, ORIGIN, queue, source.0)
}

/// Like [`origin`], but for messages that `source` had put on hold after a target rejected them.
/// Those are numbered separately.
pub fn renumbered(space: Space, queue: PartitionId, source: PartitionId) -> Bytes {
    with_u64(space, RENUMBERED, queue, source.0)
}

/// Key range of a shard's rows that record which messages were already moved between queues: the
/// [`renumbered`] rows if that flag is set, otherwise the [`origin`] rows.
pub fn all_origins(space: Space, renumbered: bool) -> KeyRange {
    KeyRange::prefix(&state_key(space, if renumbered { RENUMBERED } else { ORIGIN }, 0))
}

/// Key of a parked message: one that is set aside until its target queue accepts it.
pub fn parked(space: Space, queue: PartitionId, target: PartitionId, number: u64) -> Bytes {
    let mut key = queue_prefix(space, PARKED, queue, 16);
    key.put_u64(target.0);
    key.put_u64(number);
    key.freeze()
}

/// Key range of the messages that wait to be moved because the queue `target` rejected them, with
/// sequence numbers in `numbers`.
pub fn parked_for(
    space: Space,
    queue: PartitionId,
    target: PartitionId,
    numbers: Range<u64>,
) -> KeyRange {
    let Range { start, end } = numbers;
    KeyRange { start: parked(space, queue, target, start), end: parked(space, queue, target, end) }
}

/// Key range of all messages of a queue that are set aside until their target queue accepts them.
pub fn all_parked(space: Space, queue: PartitionId) -> KeyRange {
    KeyRange::prefix(&queue_prefix(space, PARKED, queue, 0))
}

/// Key range of the messages that wait to be moved because their target queue rejected them, for
/// target ids above `target`.
pub fn parked_after(space: Space, queue: PartitionId, target: PartitionId) -> KeyRange {
    let all = all_parked(space, queue);
    KeyRange { start: parked(space, queue, PartitionId(target.0.saturating_add(1)), 0), ..all }
}

/// Extracts the target queue's id from a key built by [`parked`].
pub fn target_of(key: &[u8]) -> Option<PartitionId> {
    u64_at(key, PREFIX_BYTES).map(PartitionId)
}

/// Key of a message's history of failed deliveries.
pub fn history(space: Space, queue: PartitionId, offset: Offset) -> Bytes {
    with_u64(space, HISTORY, queue, offset.0)
}

/// Key of a redrive, a task that moves messages to other queues.
pub fn redrive(space: Space, queue: PartitionId, number: u64) -> Bytes {
    with_u64(space, REDRIVE, queue, number)
}

/// Key range of all redrives of a queue.
pub fn redrives(space: Space, queue: PartitionId) -> KeyRange {
    KeyRange::prefix(&queue_prefix(space, REDRIVE, queue, 0))
}

/// Key range of the redrives (tasks that move messages to other queues) of all queues in a shard.
pub fn all_redrives(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, REDRIVE, 0))
}

/// Key of an attached consumer.
pub fn consumer(space: Space, queue: PartitionId, key: u64) -> Bytes {
    with_u64(space, CONSUMER, queue, key)
}

/// Key range of the consumers of all queues in a shard.
pub fn all_consumers(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, CONSUMER, 0))
}

/// Key of a row with steps of tracked messages. `bucket` is the first of a fixed number of offsets.
pub fn track_page(space: Space, queue: PartitionId, bucket: Offset, page: u64) -> Bytes {
    let mut key = queue_prefix(space, TRACK, queue, 16);
    key.put_u64(bucket.0);
    key.put_u64(page);
    key.freeze()
}

/// Key range of the [`track_page`] rows of one bucket.
pub fn track_pages(space: Space, queue: PartitionId, bucket: Offset) -> KeyRange {
    KeyRange::prefix(&with_u64(space, TRACK, queue, bucket.0))
}

/// Whether this is the key of a [`track_page`].
pub fn is_track_page(key: &[u8]) -> bool {
    key.get(super::SPACE_BYTES) == Some(&TRACK)
}

/// Key of the row that lists a tracked message under the digest of one of its other ids.
pub fn alias(space: Space, queue: PartitionId, alias: [u8; 16], offset: Offset) -> Bytes {
    let mut key = queue_prefix(space, ALIAS, queue, 24);
    key.put_slice(&alias);
    key.put_u64(offset.0);
    key.freeze()
}

/// Key range of the messages that have one [`alias`].
pub fn alias_offsets(space: Space, queue: PartitionId, id: [u8; 16]) -> KeyRange {
    let end = alias(space, queue, id, Offset(u64::MAX));
    KeyRange { start: alias(space, queue, id, Offset(0)), end }
}

/// Key of the row that records that tracked messages of a bucket left the queue by `time_ms`.
pub fn track_removal(space: Space, queue: PartitionId, time_ms: i64, bucket: Offset) -> Bytes {
    with_time(space, REMOVAL, queue, time_ms, bucket)
}

/// Key range of a queue's [`track_removal`] rows, starting at a time and a bucket.
pub fn track_removals(space: Space, queue: PartitionId, from: (i64, Offset)) -> KeyRange {
    let all = KeyRange::prefix(&queue_prefix(space, REMOVAL, queue, 0));
    KeyRange { start: track_removal(space, queue, from.0, from.1), ..all }
}

/// Key ranges of the rows that only a tracked queue has.
pub fn tracking_rows_of(space: Space, queue: PartitionId) -> impl Iterator<Item = KeyRange> {
    (TRACK..=REMOVAL).map(move |kind| KeyRange::prefix(&queue_prefix(space, kind, queue, 0)))
}

/// Key ranges of the rows that a queue may still have when it has no messages, such as
/// deduplication ids. Its main row is not included.
pub fn lasting_rows_of(space: Space, queue: PartitionId) -> impl Iterator<Item = KeyRange> {
    let kinds = [SEEN, SEEN_UNTIL, ORIGIN, HISTORY, REDRIVE, RENUMBERED];
    kinds.into_iter().map(move |kind| KeyRange::prefix(&queue_prefix(space, kind, queue, 0)))
}

/// Key ranges that cover all rows of a queue except its record batches, its consumers and
/// [`tracking_rows_of`].
pub fn rows_of(space: Space, queue: PartitionId) -> impl Iterator<Item = KeyRange> {
    (QUEUE..=RENUMBERED).map(move |kind| KeyRange::prefix(&queue_prefix(space, kind, queue, 0)))
}
