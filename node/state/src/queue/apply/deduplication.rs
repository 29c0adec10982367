//! Tracks the deduplication ids sent within a queue's deduplication window.
//!
//! Each id is stored with its send time, so that changing the window also affects existing ids.
//! Earlier releases stored the end of the window instead.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kontiki_storage::id::Offset;
use kontiki_storage::key::queue as keys;
use kontiki_storage::{Error, Family};

use super::QueueUpdate;
use super::tick::corrupt_key;

/// Expired deduplication ids are deleted at multiples of this interval, so that one command deletes
/// many.
const CLEANUP_INTERVAL_MS: i64 = 10_000;

/// The stored state of a message deduplication id.
struct DeduplicationEntry {
    /// Offset of the first message that was sent with this deduplication id.
    offset: Offset,
    /// End of the id's deduplication window.
    until_ms: i64,
    /// Time at which this deduplication id is deleted from storage.
    cleanup_ms: i64,
}

/// Returns when to delete a deduplication id whose window ends at `until_ms`.
fn cleanup_ms(until_ms: i64) -> i64 {
    (until_ms / CLEANUP_INTERVAL_MS).saturating_add(1).saturating_mul(CLEANUP_INTERVAL_MS)
}

fn encode(update: &QueueUpdate<'_>, offset: Offset, sent_ms: i64, cleanup_ms: i64) -> Bytes {
    let mut row = BytesMut::with_capacity(25);
    if update.ctx.is_legacy() {
        row.put_u8(1);
        row.put_u64(offset.0);
        row.put_i64(sent_ms.saturating_add(update.settings.deduplication_window_ms));
    } else {
        row.put_u8(2);
        row.put_u64(offset.0);
        row.put_i64(sent_ms);
        row.put_i64(cleanup_ms);
    }
    row.freeze()
}

fn decode(update: &QueueUpdate<'_>, mut row: &[u8]) -> Result<DeduplicationEntry, Error> {
    let length = row.len();
    match (row.first(), length) {
        (Some(1), 17) => {
            row.advance(1);
            let (offset, until_ms) = (Offset(row.get_u64()), row.get_i64());
            Ok(DeduplicationEntry { offset, until_ms, cleanup_ms: cleanup_ms(until_ms) })
        }
        (Some(2), 25) => {
            row.advance(1);
            let (offset, sent_ms, cleanup_ms) =
                (Offset(row.get_u64()), row.get_i64(), row.get_i64());
            let until_ms = sent_ms.saturating_add(update.settings.deduplication_window_ms);
            Ok(DeduplicationEntry { offset, until_ms, cleanup_ms })
        }
        _ => Err(update.ctx.corrupt("deduplication id", "invalid length")),
    }
}

fn read(update: &mut QueueUpdate<'_>, id: [u8; 16]) -> Result<Option<DeduplicationEntry>, Error> {
    let row = update.ctx.get(&keys::deduplication(update.ctx.space, update.ctx.id, id))?;
    row.map(|row| decode(update, &row)).transpose()
}

/// Returns the offset of the message that was sent with deduplication id `id` within the
/// deduplication window, if any.
pub(super) fn find_original(
    update: &mut QueueUpdate<'_>,
    id: [u8; 16],
) -> Result<Option<Offset>, Error> {
    let entry = read(update, id)?;
    let entry = entry.filter(|entry| entry.offset.0 >= update.queue.state.deduplicate_from);
    let counts = entry.filter(|entry| entry.until_ms > update.ctx.stamp.time_ms);
    Ok(counts.map(|entry| entry.offset))
}

/// Records the deduplication id of a stored message. The id must be new, or its previous
/// deduplication window must have ended.
pub(super) fn record(
    update: &mut QueueUpdate<'_>,
    offset: Offset,
    id: [u8; 16],
) -> Result<(), Error> {
    let (space, queue) = (update.ctx.space, update.ctx.id);
    if let Some(previous) = read(update, id)? {
        // The id is being reused after its window ended. Delete its previous entry in the expiry
        // index.
        update.ctx.delete(keys::deduplication_expiry(space, queue, previous.cleanup_ms, id));
        update.queue.state.deduplication_ids -= 1;
    }
    let now_ms = update.ctx.stamp.time_ms;
    let until_ms = now_ms.saturating_add(update.settings.deduplication_window_ms);
    write_rows(update, offset, id, now_ms, cleanup_ms(until_ms));
    update.queue.state.deduplication_ids += 1;
    Ok(())
}

fn write_rows(
    update: &mut QueueUpdate<'_>,
    offset: Offset,
    id: [u8; 16],
    sent_ms: i64,
    cleanup_ms: i64,
) {
    let (space, queue) = (update.ctx.space, update.ctx.id);
    let row = encode(update, offset, sent_ms, cleanup_ms);
    update.ctx.put(keys::deduplication(space, queue, id), row);
    update.ctx.put(keys::deduplication_expiry(space, queue, cleanup_ms, id), Bytes::new());
    update.queue.bounds.deduplication.put(cleanup_ms);
    update.queue.state.wake_at(cleanup_ms);
}

/// Removes deduplication ids whose window has ended. Keeps those that are still valid because the
/// queue's window was lengthened.
pub(super) fn remove_expired(update: &mut QueueUpdate<'_>, left: &mut u32) -> Result<(), Error> {
    if update.queue.state.deduplication_ids == 0 || *left == 0 {
        return Ok(());
    }
    let (space, queue) = (update.ctx.space, update.ctx.id);
    let (from, now_ms) = (update.queue.bounds.deduplication.get(), update.ctx.stamp.time_ms);
    let range = keys::deduplication_expiries(space, queue, from, now_ms);
    for (row_key, _) in update.ctx.scan(range, *left as usize)? {
        let (until_ms, id) =
            keys::deduplication_expiry_of(&row_key).ok_or_else(|| corrupt_key(update))?;
        update.queue.bounds.deduplication.advance_to(until_ms);
        update.ctx.batch.delete(Family::State, row_key);
        *left -= 1;
        if !update.ctx.is_legacy()
            && let Some(entry) = read(update, id)?.filter(|entry| entry.until_ms > now_ms)
        {
            let window_ms = update.settings.deduplication_window_ms;
            let sent_ms = entry.until_ms.saturating_sub(window_ms);
            write_rows(update, entry.offset, id, sent_ms, cleanup_ms(entry.until_ms));
            continue;
        }
        update.ctx.delete(keys::deduplication(space, queue, id));
        update.queue.state.deduplication_ids -= 1;
    }
    Ok(())
}
