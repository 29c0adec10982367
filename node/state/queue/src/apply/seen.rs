//! Tracks the deduplication ids sent within a queue's deduplication window.
//!
//! A row stores the send time of an id, so the queue's current window applies. Rows of earlier
//! releases store the end of the window instead.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kontiki_storage::id::Offset;
use kontiki_storage::key::queue as keys;
use kontiki_storage::{Error, Family};

use super::Parts;
use super::tick::corrupt_key;

/// Ids are removed at multiples of this interval, so that cleanup needs few commands.
const FORGOTTEN_IN_MS: i64 = 10_000;

/// The stored state of a deduplication id.
struct Seen {
    /// Offset of the first message with this id.
    offset: Offset,
    /// End of the id's deduplication window.
    until_ms: i64,
    /// Time at which the row is removed.
    forgotten_ms: i64,
}

/// Returns the cleanup time for an id whose window ends at `until_ms`.
fn forgotten_ms(until_ms: i64) -> i64 {
    (until_ms / FORGOTTEN_IN_MS).saturating_add(1).saturating_mul(FORGOTTEN_IN_MS)
}

fn encode(parts: &Parts<'_>, offset: Offset, sent_ms: i64, forgotten_ms: i64) -> Bytes {
    let mut row = BytesMut::with_capacity(25);
    if parts.work.is_old() {
        row.put_u8(1);
        row.put_u64(offset.0);
        row.put_i64(sent_ms.saturating_add(parts.settings.deduplication_window_ms));
    } else {
        row.put_u8(2);
        row.put_u64(offset.0);
        row.put_i64(sent_ms);
        row.put_i64(forgotten_ms);
    }
    row.freeze()
}

fn decode(parts: &Parts<'_>, mut row: &[u8]) -> Result<Seen, Error> {
    let length = row.len();
    match (row.first(), length) {
        (Some(1), 17) => {
            row.advance(1);
            let (offset, until_ms) = (Offset(row.get_u64()), row.get_i64());
            Ok(Seen { offset, until_ms, forgotten_ms: forgotten_ms(until_ms) })
        }
        (Some(2), 25) => {
            row.advance(1);
            let (offset, sent_ms, forgotten_ms) =
                (Offset(row.get_u64()), row.get_i64(), row.get_i64());
            let until_ms = sent_ms.saturating_add(parts.settings.deduplication_window_ms);
            Ok(Seen { offset, until_ms, forgotten_ms })
        }
        _ => Err(parts.work.corrupt("deduplication id", "invalid length")),
    }
}

fn read(parts: &mut Parts<'_>, id: [u8; 16]) -> Result<Option<Seen>, Error> {
    let row = parts.work.get(&keys::seen(parts.work.space, parts.work.id, id))?;
    row.map(|row| decode(parts, &row)).transpose()
}

/// Returns the offset of the message sent with `id` within the window, if any.
pub(super) fn known(parts: &mut Parts<'_>, id: [u8; 16]) -> Result<Option<Offset>, Error> {
    let seen = read(parts, id)?;
    let seen = seen.filter(|seen| seen.offset.0 >= parts.queue.state.seen_from);
    let counts = seen.filter(|seen| seen.until_ms > parts.work.stamp.time_ms);
    Ok(counts.map(|seen| seen.offset))
}

/// Records the id of a stored message. The id must be new or outside its window.
pub(super) fn note(parts: &mut Parts<'_>, offset: Offset, id: [u8; 16]) -> Result<(), Error> {
    let (space, queue) = (parts.work.space, parts.work.id);
    if let Some(former) = read(parts, id)? {
        // The id's previous window has ended, but its rows have not been removed yet.
        parts.work.delete(keys::seen_until(space, queue, former.forgotten_ms, id));
        parts.queue.state.seen -= 1;
    }
    let now_ms = parts.work.stamp.time_ms;
    let until_ms = now_ms.saturating_add(parts.settings.deduplication_window_ms);
    remember(parts, offset, id, now_ms, forgotten_ms(until_ms));
    parts.queue.state.seen += 1;
    Ok(())
}

fn remember(parts: &mut Parts<'_>, offset: Offset, id: [u8; 16], sent_ms: i64, forgotten_ms: i64) {
    let (space, queue) = (parts.work.space, parts.work.id);
    let row = encode(parts, offset, sent_ms, forgotten_ms);
    parts.work.put(keys::seen(space, queue, id), row);
    parts.work.put(keys::seen_until(space, queue, forgotten_ms, id), Bytes::new());
    parts.queue.begins.seen.put(forgotten_ms);
    parts.queue.state.wake_at(forgotten_ms);
}

/// Removes expired ids. If the window was extended in the meantime, reschedules their removal.
pub(super) fn forget(parts: &mut Parts<'_>, left: &mut u32) -> Result<(), Error> {
    if parts.queue.state.seen == 0 || *left == 0 {
        return Ok(());
    }
    let (space, queue) = (parts.work.space, parts.work.id);
    let (from, now_ms) = (parts.queue.begins.seen.get(), parts.work.stamp.time_ms);
    let range = keys::seen_through(space, queue, from, now_ms);
    for (row_key, _) in parts.work.scan(range, *left as usize)? {
        let (until_ms, id) = keys::seen_until_of(&row_key).ok_or_else(|| corrupt_key(parts))?;
        parts.queue.begins.seen.begin_at(until_ms);
        parts.work.batch.delete(Family::State, row_key);
        *left -= 1;
        if !parts.work.is_old()
            && let Some(seen) = read(parts, id)?.filter(|seen| seen.until_ms > now_ms)
        {
            let window_ms = parts.settings.deduplication_window_ms;
            let sent_ms = seen.until_ms.saturating_sub(window_ms);
            remember(parts, seen.offset, id, sent_ms, forgotten_ms(seen.until_ms));
            continue;
        }
        parts.work.delete(keys::seen(space, queue, id));
        parts.queue.state.seen -= 1;
    }
    Ok(())
}
