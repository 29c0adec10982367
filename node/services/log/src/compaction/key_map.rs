//! A sweep's map from record keys to their newest offsets.

use std::collections::HashMap;

use kontiki_storage::id::Offset;
use sha2::{Digest as _, Sha256};

/// The first 128 bits of a key's SHA-256 hash. A collision would remove another key's record, so
/// the hash must be cryptographic.
type KeyHash = [u8; 16];

/// The keys are spread over several tables, so that growing one needs little time and extra memory.
const TABLES: usize = 16;
/// Memory per table slot: 25 bytes in the table, and its share of [`KeyMap::sorted_offsets`].
const SLOT_BYTES: usize = 32;

/// The newest offset of each key, within a memory budget.
pub(super) struct KeyMap {
    tables: [HashMap<KeyHash, Offset>; TABLES],
    keys: usize,
    keys_max: usize,
}

impl KeyMap {
    /// Creates an empty map, which allocates memory as keys are inserted.
    pub(super) fn new(bytes_max: usize) -> Self {
        // A table has a power of two of slots, and grows when 7/8 of them are used. The limit of
        // 4/5 leaves room for an uneven spread over the tables.
        let slots = 1_usize << (bytes_max / SLOT_BYTES).max(1).ilog2();
        Self { tables: Default::default(), keys: 0, keys_max: slots * 4 / 5 }
    }

    /// Whether `records` more keys fit. An empty map accepts any number, so that a sweep always
    /// makes progress.
    pub(super) fn has_capacity(&self, records: u32) -> bool {
        self.keys == 0 || self.keys + records as usize <= self.keys_max
    }

    /// Sets the newest offset of a key.
    pub(super) fn insert(&mut self, key: &[u8], offset: Offset) {
        let (table, hash) = locate(key);
        self.keys += usize::from(self.tables[table].insert(hash, offset).is_none());
    }

    /// Whether the key has a record after `offset`.
    pub(super) fn has_newer(&self, key: &[u8], offset: Offset) -> bool {
        let (table, hash) = locate(key);
        self.tables[table].get(&hash).is_some_and(|newest| *newest > offset)
    }

    /// Returns the newest offsets of all keys, in ascending order.
    pub(super) fn sorted_offsets(&self) -> Vec<Offset> {
        let mut offsets = Vec::with_capacity(self.keys);
        offsets.extend(self.tables.iter().flat_map(HashMap::values).copied());
        offsets.sort_unstable();
        offsets
    }
}

/// Returns a key's table and hash.
fn locate(key: &[u8]) -> (usize, KeyHash) {
    let digest: [u8; 32] = Sha256::digest(key).into();
    let hash = *digest.first_chunk().expect("the digest is longer than the hash");
    (usize::from(digest[31]) % TABLES, hash)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_older_record_of_a_mapped_key_is_superseded() {
        let mut map = KeyMap::new(1 << 10);
        for (key, offset) in [("a", 1), ("", 2), ("a", 3)] {
            map.insert(key.as_bytes(), Offset(offset));
        }
        assert!(map.has_newer(b"a", Offset(1)) && map.has_newer(b"", Offset(0)));
        assert!(!map.has_newer(b"a", Offset(3)) && !map.has_newer(b"b", Offset(0)));
        assert_eq!(map.sorted_offsets(), [Offset(2), Offset(3)]);
    }

    #[test]
    fn a_full_map_stays_within_its_budget() {
        let (budget, mut next) = (4 << 20, 0_u64);
        let mut map = KeyMap::new(budget);
        assert!(map.has_capacity(u32::MAX));
        while map.has_capacity(1) {
            map.insert(&next.to_be_bytes(), Offset(next));
            next += 1;
        }
        let slots: usize = map.tables.iter().map(|table| table.capacity() / 7 * 8).sum();
        assert!(next > 100_000 && slots * SLOT_BYTES <= budget, "{next} keys, {slots} slots");
    }
}
