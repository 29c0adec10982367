//! Deduplication ids: which ones were sent within the queue's window.
//!
//! A row says when an id was sent, so the window that the queue has now decides. Rows of earlier
//! releases say until when it counts instead.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kontiki_storage::id::Offset;
use kontiki_storage::key::queue as keys;
use kontiki_storage::{Error, Family};

use super::Parts;
use super::tick::corrupt_key;

/// Ids are forgotten in steps of this, so that forgetting them takes few commands.
const FORGOTTEN_IN_MS: i64 = 10_000;

/// What is known of an id.
struct Seen {
    /// Of the first message with it.
    offset: Offset,
    /// Until when it counts.
    until_ms: i64,
    /// When it is forgotten.
    forgotten_ms: i64,
}

/// When an id is forgotten that counts until `until_ms`.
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
        _ => Err(parts.work.corrupt("deduplication id", "its length")),
    }
}

fn read(parts: &mut Parts<'_>, id: [u8; 16]) -> Result<Option<Seen>, Error> {
    let row = parts.work.get(&keys::seen(parts.work.space, parts.work.id, id))?;
    row.map(|row| decode(parts, &row)).transpose()
}

/// The message that was sent with an id within the window.
pub(super) fn known(parts: &mut Parts<'_>, id: [u8; 16]) -> Result<Option<Offset>, Error> {
    let seen = read(parts, id)?;
    let seen = seen.filter(|seen| seen.offset.0 >= parts.queue.state.seen_from);
    let counts = seen.filter(|seen| seen.until_ms > parts.work.stamp.time_ms);
    Ok(counts.map(|seen| seen.offset))
}

/// A message is stored with an id that doesn't count any more, or never did.
pub(super) fn note(parts: &mut Parts<'_>, offset: Offset, id: [u8; 16]) -> Result<(), Error> {
    let (space, queue) = (parts.work.space, parts.work.id);
    if let Some(former) = read(parts, id)? {
        // Its window is over, and it isn't forgotten yet.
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

/// Forgets ids whose time has come; where the window has become longer since, that is later.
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
