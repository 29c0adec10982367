//! Range copy: makes the rows of one replica equal to those of another, in place, and keeps the
//! rows and payloads that are equal already.
//!
//! The source divides its rows into ranges and sends their [digests](range_digests). For each range
//! that differs, it sends the [digest of each row](row_digests). The target [removes](prune) its
//! other rows, and then [inserts](insert) the missing ones.
//!
//! Incremental backups compare ranges with [the same hash](backup_digest).
//!
//! Keys in this module omit their [`Space`], which differs between replicas. Digests cover the
//! length and checksum of a payload, so they neither read it nor reveal that it is damaged.

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use crate::engine::{Engine, KeyRange, Order, Row, ScanLimit};
use crate::key::{self, Space};
use crate::payload::{PayloadLocation, PayloadRef};
use crate::row::BatchRow;
use crate::{Accounting, Error, Family, View, WriteBatch};

/// The size of one range, not counting payloads in segments.
const RANGE_LIMIT: ScanLimit = ScanLimit { rows: 256, bytes: 64 << 10 };

/// The rows that one call of [`prune`] examines.
const PRUNE_LIMIT: ScanLimit = ScanLimit { rows: 1_024, bytes: 1 << 20 };

/// The version of the hashed encoding. Replicas with different versions find that all rows differ.
const DIGEST_VERSION: u8 = 1;

/// The length of a digest: the first half of a SHA-256 hash.
const DIGEST_BYTES: usize = 16;

/// A summary of consecutive rows, or of one row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    /// The exclusive end of the range, or the key of the row.
    pub key: Bytes,
    /// The hash of the keys and values.
    pub digest: Bytes,
    /// The number of rows.
    pub rows: u64,
    /// The size of the rows and their payloads.
    pub bytes: u64,
}

struct Summarizer {
    hash: Sha256,
    rows: u64,
    bytes: u64,
}

impl Summarizer {
    fn new() -> Self {
        Self { hash: Sha256::new_with_prefix([DIGEST_VERSION]), rows: 0, bytes: 0 }
    }

    fn add(&mut self, (row_key, value): &Row) {
        self.rows += 1;
        self.add_field(key::strip_space(row_key));
        // A batch row that fails to decode is hashed as it is, so it differs from an intact one.
        let batch = key::owns_payload(row_key).then(|| BatchRow::decode(value).ok()).flatten();
        let Some(mut batch) = batch else { return self.add_field(value) };
        // Replicas store the same payload at different locations, or inline.
        let payload = std::mem::replace(&mut batch.payload, PayloadRef::Inline(Bytes::new()));
        self.add_field(&batch.encode());
        self.hash.update((payload.len() as u64).to_be_bytes());
        self.hash.update(payload.crc().to_be_bytes());
        self.bytes += payload.len() as u64;
    }

    fn add_field(&mut self, field: &[u8]) {
        self.hash.update((field.len() as u64).to_be_bytes());
        self.hash.update(field);
        self.bytes += field.len() as u64;
    }

    fn finish(self, key: Bytes) -> Summary {
        let digest = Bytes::copy_from_slice(&self.hash.finalize()[..DIGEST_BYTES]);
        Summary { key, digest, rows: self.rows, bytes: self.bytes }
    }
}

fn row_digest(row: &Row) -> Summary {
    let mut summarizer = Summarizer::new();
    summarizer.add(row);
    summarizer.finish(Bytes::copy_from_slice(key::strip_space(&row.0)))
}

/// Returns the first rows of `range` with their full keys, and removes them from the range.
pub fn take_rows(
    view: &dyn View,
    space: Space,
    range: &mut KeyRange,
    limit: ScanLimit,
) -> Result<Vec<Row>, Error> {
    if range.is_empty() {
        return Ok(Vec::new());
    }
    let full =
        KeyRange::new(key::with_space(space, &range.start), key::with_space(space, &range.end));
    let rows = view.scan(Family::State, full, Order::Forward, limit)?;
    range.start = match rows.last() {
        Some((last, _)) => range.after(key::strip_space(last)).start,
        None => range.end.clone(),
    };
    Ok(rows)
}

/// Divides the start of `range` into ranges without gaps, and summarizes each. Stops after about
/// `page_bytes` of rows; otherwise the last range ends where `range` does.
pub fn range_digests(
    view: &dyn View,
    space: Space,
    mut range: KeyRange,
    page_bytes: usize,
) -> Result<Vec<Summary>, Error> {
    let (mut summaries, mut bytes) = (Vec::new(), 0);
    while !range.is_empty() && bytes < page_bytes {
        let mut summarizer = Summarizer::new();
        for row in take_rows(view, space, &mut range, RANGE_LIMIT)? {
            summarizer.add(&row);
            // The digests of these rows must fit into a page too.
            bytes += row.0.len() + row.1.len() + 2 * DIGEST_BYTES;
        }
        summaries.push(summarizer.finish(range.start.clone()));
    }
    Ok(summaries)
}

/// Summarizes each row of a range that [`range_digests`] returned for the same view.
pub fn row_digests(
    view: &dyn View,
    space: Space,
    mut range: KeyRange,
) -> Result<Vec<Summary>, Error> {
    Ok(take_rows(view, space, &mut range, RANGE_LIMIT)?.iter().map(row_digest).collect())
}

/// The result of comparing a range with the source's summary of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    /// The range has the same rows as in the source.
    Equal,
    /// The range has no rows, and the source has some.
    Empty,
    /// The range has rows, and they differ from those of the source.
    Different,
}

/// Compares a range with the source's summary. Reads at most one row more than the source has.
pub fn compare(
    view: &dyn View,
    space: Space,
    mut range: KeyRange,
    source: &Summary,
) -> Result<Comparison, Error> {
    let mut summarizer = Summarizer::new();
    while !range.is_empty() && summarizer.rows <= source.rows {
        let rows = usize::try_from(source.rows - summarizer.rows).unwrap_or(usize::MAX);
        let limit = ScanLimit { rows: rows.saturating_add(1), ..PRUNE_LIMIT };
        take_rows(view, space, &mut range, limit)?.iter().for_each(|row| summarizer.add(row));
    }
    let local = summarizer.finish(Bytes::new());
    Ok(match local.rows {
        _ if local.digest == source.digest => Comparison::Equal,
        0 => Comparison::Empty,
        _ => Comparison::Different,
    })
}

/// Returns the digest of a backup's part, `[hash][rows u64]`. The keys omit their [`Space`].
pub fn backup_digest<'a>(
    space: Space,
    rows: impl Iterator<Item = (&'a Bytes, &'a Bytes)>,
) -> Bytes {
    let mut summarizer = Summarizer::new();
    rows.for_each(|(row_key, value)| {
        summarizer.add(&(key::with_space(space, row_key), value.clone()))
    });
    let Summary { digest, rows, .. } = summarizer.finish(Bytes::new());
    [&digest[..], &rows.to_be_bytes()].concat().into()
}

/// Returns the size of the rows to back up in `range`, if they have this [`backup_digest`]. Stops
/// once the range has more rows than the digest.
pub fn unchanged_bytes(
    view: &dyn View,
    space: Space,
    mut range: KeyRange,
    digest: &[u8],
) -> Result<Option<u64>, Error> {
    let Some((hash, rows)) = digest.split_last_chunk() else { return Ok(None) };
    let mut summarizer = Summarizer::new();
    while !range.is_empty() && summarizer.rows <= u64::from_be_bytes(*rows) {
        let page = take_rows(view, space, &mut range, PRUNE_LIMIT)?;
        let backed_up = page.iter().filter(|row| key::is_backed_up(key::strip_space(&row.0)));
        backed_up.for_each(|row| summarizer.add(row));
    }
    let found = summarizer.finish(Bytes::new());
    Ok((range.is_empty() && found.digest == hash).then_some(found.bytes))
}

/// Removes the rows that are not in `source`, which is ordered by key, from the start of `range`,
/// and releases their payloads. Shortens the range by the examined part, and returns the indexes in
/// `source` of the rows that it kept. Must not run concurrently with other writes to `space`.
pub fn prune(
    engine: &dyn Engine,
    accounting: &Accounting,
    space: Space,
    range: &mut KeyRange,
    source: &[Summary],
) -> Result<Vec<usize>, Error> {
    let (mut batch, mut kept) = (WriteBatch::new(), Vec::new());
    for row in take_rows(engine, space, range, PRUNE_LIMIT)? {
        let found = source.binary_search_by(|it| it.key.as_ref().cmp(key::strip_space(&row.0)));
        match found {
            Ok(index) if source[index].digest == row_digest(&row).digest => kept.push(index),
            Ok(_) | Err(_) => accounting.delete_row(engine, row, &mut batch)?,
        }
    }
    if !batch.is_empty() {
        accounting.write(engine, space, batch)?;
    }
    Ok(kept)
}

/// Adds a row of the source, whose key must be unused, to `batch`. `stored` is where this node has
/// appended the row's payload, which must be durable before the batch is written.
///
/// The row keeps the source's checksum. A placeholder of the right length can therefore stand in
/// for a payload that the source could not read: it is damaged here too, until it is repaired.
///
/// # Errors
/// A row with a payload is not a valid batch row.
pub fn insert(
    space: Space,
    (row_key, mut value): Row,
    stored: Option<PayloadLocation>,
    batch: &mut WriteBatch,
) -> Result<(), Error> {
    let full_key = key::with_space(space, &row_key);
    if let Some(stored) = stored {
        let mut row = BatchRow::decode(&value)?;
        let location = PayloadLocation { crc: row.payload.crc(), ..stored };
        row.payload = PayloadRef::Stored(location);
        value = row.encode();
        batch.acquire(location, full_key.clone());
    }
    batch.put(Family::State, full_key, value);
    Ok(())
}

#[cfg(test)]
mod tests;
