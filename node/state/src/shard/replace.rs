//! Empties a key range of a standby's data shard, before it gets the rows of a newer backup.

use kontiki_storage::engine::{KeyRange, Row};
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Error, Family, View, WriteBatch};

use crate::overlay;
use crate::rejection::Rejection;
use crate::restore::{RestoredRow, invalid_row};

/// A command stops deleting once it has read this many rows, or bytes of rows.
const ROWS_MAX: usize = 16_384;
const BYTES_MAX: usize = 16 << 20;

/// Returns the keys after `after`, up to and including `last`. An empty key is no bound.
///
/// # Errors
/// The rows are not in that range, or not in key order. A payload could then lose its owner.
pub(super) fn range(
    space: Space,
    after: &[u8],
    last: &[u8],
    rows: &[RestoredRow],
) -> Result<KeyRange, Rejection> {
    let all = key::space_rows(space);
    let next = |stripped| all.after(&key::with_space(space, stripped)).start;
    let end = if last.is_empty() { all.end.clone() } else { next(last) };
    let keys = [after].into_iter().chain(rows.iter().map(|row| &row.key[..]));
    let greatest = rows.last().map_or(after, |row| &row.key);
    if keys.is_sorted_by(|a, b| a < b) && (last.is_empty() || (after < last && greatest <= last)) {
        return Ok(KeyRange { start: next(after), end });
    }
    Err(invalid_row("out of order, or outside its range"))
}

/// Deletes the first rows of a range that backups contain. Returns whether none is left.
pub(super) fn clear(
    view: &dyn View,
    batch: &mut WriteBatch,
    space: Space,
    range: &KeyRange,
) -> Result<bool, Error> {
    let (mut rows, mut bytes, mut rest) = (Vec::<Row>::new(), 0, range.clone());
    let is_all = loop {
        if rows.len() >= ROWS_MAX || bytes >= BYTES_MAX {
            break false;
        }
        let page = overlay::scan(view, batch, rest.clone(), ROWS_MAX - rows.len())?;
        let Some((last, _)) = page.last() else { break true };
        rest = rest.after(last);
        bytes += page.iter().map(|(_, value)| value.len()).sum::<usize>();
        rows.extend(page.into_iter().filter(|(it, _)| key::is_backed_up(key::strip_space(it))));
    };
    let kind = |(row_key, _): &Row| key::strip_space(row_key).first().copied();
    // The next command scans the range again, and would cross a tombstone for every deleted row.
    let span = rows.first().zip(rows.last()).filter(|(a, b)| !is_all && kind(a) == kind(b));
    let span = span.map(|(first, last)| KeyRange::new(first.0.clone(), range.after(&last.0).start));
    for (row_key, value) in rows {
        if key::owns_payload(&row_key) {
            let row = BatchRow::decode(&value)
                .map_err(|error| Error::corrupt_row(space.shard, "batch", error.to_string()))?;
            if let PayloadRef::Stored(location) = row.payload {
                batch.release(location);
            }
        }
        if span.is_none() {
            batch.delete(Family::State, row_key);
        }
    }
    span.into_iter().for_each(|span| batch.delete_range(Family::State, span));
    Ok(is_all)
}
