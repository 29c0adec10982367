//! Keeps the verified batches of which requests read only a few records at a time.
//!
//! An entry is found through its batch's current row, so a deleted or replaced batch is never
//! returned, and soon expires. Scrubs, repairs and copies read the disk instead.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_lock::Mutex;
use kontiki_records::{Batch, Compression, RecordRefs};
use kontiki_state::partition::read;
use kontiki_storage::id::Offset;
use kontiki_storage::payload::PayloadLocation;

const BYTES_MAX: usize = 32 << 20;
/// The estimated memory of an entry without its records.
const ENTRY_BYTES: usize = 512;
/// An unused entry stays for one to two such periods, which is less than any erasure takes.
const PERIOD: Duration = Duration::from_secs(15);

/// A verified batch with its uncompressed records. Clones share the bytes.
#[derive(Clone)]
pub struct OpenBatch {
    /// The batch as a client receives it.
    pub batch: Batch,
    /// The result of [`Batch::decompressed`].
    pub decompressed: Bytes,
}

impl OpenBatch {
    /// Iterates over the records.
    pub fn records(&self) -> RecordRefs<'_> {
        self.batch.record_refs(&self.decompressed, &STORED_LIMITS)
    }

    fn memory_bytes(&self) -> usize {
        let is_plain = self.batch.header().compression == Compression::None;
        ENTRY_BYTES + self.batch.bytes().len() + if is_plain { 0 } else { self.decompressed.len() }
    }
}

/// A payload, and the fields of its row that a read writes into the batch's header.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key(pub PayloadLocation, Offset, u64, i64);

impl Key {
    /// Returns `None` for a batch that is stored in its row.
    pub(crate) fn of(read::Batch { base_offset, row }: &read::Batch) -> Option<Self> {
        Some(Self(row.payload.location()?, *base_offset, row.leader_epoch, row.append_time))
    }
}

/// A cache that evicts the least recently used batches.
pub(crate) struct BatchCache {
    bytes_max: usize,
    entries: Mutex<Entries>,
}

#[derive(Default)]
struct Entries {
    /// Each batch with the number of its last use.
    batches: BTreeMap<Key, (u64, OpenBatch)>,
    by_use: BTreeMap<u64, Key>,
    uses: u64,
    bytes: usize,
}

impl Entries {
    fn remove(&mut self, key: Key) -> Option<OpenBatch> {
        let (used, batch) = self.batches.remove(&key)?;
        self.by_use.remove(&used);
        self.bytes -= batch.memory_bytes();
        Some(batch)
    }

    fn insert(&mut self, key: Key, batch: OpenBatch) {
        self.uses += 1;
        self.bytes += batch.memory_bytes();
        self.by_use.insert(self.uses, key);
        self.batches.insert(key, (self.uses, batch));
    }

    /// Removes the entries that exceed `bytes_max`, and those whose last use is at most `use_max`.
    fn evict(&mut self, bytes_max: usize, use_max: u64) {
        while let Some((&used, &key)) = self.by_use.first_key_value()
            && (self.bytes > bytes_max || used <= use_max)
        {
            self.remove(key);
        }
    }
}

impl BatchCache {
    /// Sizes the cache for a node with this memory budget for clients.
    pub(crate) fn new(client_bytes_max: usize) -> Self {
        Self { bytes_max: BYTES_MAX.min(client_bytes_max / 8), entries: Mutex::default() }
    }

    /// Returns a batch, which stays cached only if `keep` is set.
    pub(crate) fn get(&self, key: Key, keep: bool) -> Option<OpenBatch> {
        let mut entries = self.entries.lock();
        let batch = entries.remove(key)?;
        if keep {
            entries.insert(key, batch.clone());
        }
        Some(batch)
    }

    pub(crate) fn insert(&self, key: Key, batch: &OpenBatch) {
        if batch.memory_bytes() <= self.bytes_max / 2 {
            let mut entries = self.entries.lock();
            entries.remove(key);
            entries.insert(key, batch.clone());
            entries.evict(self.bytes_max, 0);
        }
    }

    /// Removes unused entries. Never returns.
    pub(crate) async fn expire(&self) {
        loop {
            let uses = self.entries.lock().uses;
            tokio::time::sleep(PERIOD).await;
            self.entries.lock().evict(self.bytes_max, uses);
        }
    }
}

#[cfg(test)]
mod tests {
    use kontiki_records::{BatchBuilder, Decompressor};
    use kontiki_storage::id::SegmentId;

    use super::*;

    fn key(offset: u32) -> Key {
        Key(PayloadLocation { segment: SegmentId(1), offset, length: 0, crc: 0 }, Offset(0), 0, 0)
    }

    fn compressed(bytes: usize) -> OpenBatch {
        let mut builder = BatchBuilder::new(STORED_LIMITS);
        builder.push(0, None, Some(&vec![0; bytes]), &[]).unwrap();
        let batch = builder.finish(Compression::Zstd, None).unwrap();
        let decompressed =
            batch.decompressed(&STORED_LIMITS, &mut Decompressor::default()).unwrap();
        OpenBatch { batch, decompressed }
    }

    #[test]
    fn the_most_recently_used_batches_that_fit_uncompressed_stay() {
        let cache = BatchCache::new(8 * 100_000);
        for offset in [0, 1, 2, 2] {
            cache.insert(key(offset), &compressed(30_000));
        }
        assert!(cache.get(key(0), true).is_some());
        cache.insert(key(3), &compressed(30_000));
        cache.insert(key(4), &compressed(60_000));
        let kept = Vec::from_iter((0..5).filter(|it| cache.get(key(*it), false).is_some()));
        assert_eq!((kept, cache.entries.lock().bytes), (vec![0, 2, 3], 0));
    }
}
