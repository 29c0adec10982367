//! Replaces a range deletion that covers few rows with point deletions.
//!
//! RocksDB re-sorts all range tombstones of a write buffer after each new one, and they slow down
//! every read. A point tombstone affects only reads of its own key, and an empty range needs no
//! tombstone at all.

use std::collections::BTreeSet;

use bytes::Bytes;
use kontiki_storage::Family;
use kontiki_storage::batch::Op;
use kontiki_storage::cold::ColdReads;
use kontiki_storage::engine::KeyRange;
use rocksdb::{ColumnFamily, DB, ReadOptions};

use crate::cached::cache_first;

/// A range that exceeds one of these limits is deleted with a range tombstone instead of key by
/// key.
const ROWS_MAX: usize = 256;
const BYTES_MAX: usize = 256 << 10;
const TOMBSTONES_MAX: u64 = 1_024;

/// Lists the keys that a range deletion covers, so that a small range can be deleted key by key.
#[derive(Default)]
pub struct SmallRanges {
    /// Keys that the write batch has written so far. Updated only when the batch deletes a range.
    puts: BTreeSet<Bytes>,
    /// Number of the write batch's operations that have been scanned for `puts`.
    collected: usize,
}

impl SmallRanges {
    /// Returns the keys in a non-empty `range`, including those put by the batch's `earlier`
    /// operations. Returns `None` if there are too many or the read fails: corrupt rows must remain
    /// deletable.
    pub fn keys(
        &mut self,
        db: &DB,
        state: &ColumnFamily,
        cold: &ColdReads,
        earlier: &[Op],
        range: &KeyRange,
    ) -> Option<Vec<Bytes>> {
        for op in &earlier[self.collected..] {
            if let Op::Put { family: Family::State, key, .. } = op {
                self.puts.insert(key.clone());
            }
        }
        self.collected = earlier.len();
        let read = |read| stored_keys(db, state, range, read);
        let mut keys = cache_first(cold, ReadOptions::default, read).ok()??;
        keys.extend(self.puts.range(range.start.clone()..range.end.clone()).cloned());
        Some(keys)
    }
}

fn stored_keys(
    db: &DB,
    family: &ColumnFamily,
    range: &KeyRange,
    mut read: ReadOptions,
) -> Result<Option<Vec<Bytes>>, rocksdb::Error> {
    read.set_iterate_upper_bound(range.end.as_ref());
    read.set_max_skippable_internal_keys(TOMBSTONES_MAX);
    let mut rows = db.raw_iterator_cf_opt(family, read);
    rows.seek(&range.start);
    let (mut keys, mut bytes) = (Vec::new(), 0);
    while let Some((key, value)) = rows.item() {
        bytes += value.len();
        if keys.len() == ROWS_MAX || bytes > BYTES_MAX {
            return Ok(None);
        }
        keys.push(Bytes::copy_from_slice(key));
        rows.next();
    }
    match rows.status() {
        // The limit on tombstones has the same error kind as a cache miss.
        Err(error) if error.as_ref().contains("Too many internal keys") => Ok(None),
        status => status.map(|()| Some(keys)),
    }
}
