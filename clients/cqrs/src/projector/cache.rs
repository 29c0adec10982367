//! A projector's bounded cache of its read model.

use std::collections::BTreeMap;

use bytes::Bytes;

/// Approximate memory of an entry, excluding its key and value.
const ENTRY_OVERHEAD_BYTES: usize = 128;

/// Values by key, and their total size. `None` is a key that is known to have no value.
#[derive(Debug, Default)]
pub(super) struct Values {
    pub(super) entries: BTreeMap<String, Option<Bytes>>,
    pub(super) bytes: usize,
}

impl Values {
    pub(super) fn insert(&mut self, key: String, value: Option<Bytes>) {
        let key_bytes = ENTRY_OVERHEAD_BYTES + key.len();
        self.bytes += key_bytes + value.as_ref().map_or(0, Bytes::len);
        if let Some(replaced) = self.entries.insert(key, value) {
            self.bytes -= key_bytes + replaced.map_or(0, |value| value.len());
        }
    }

    pub(super) fn extend(&mut self, newer: Self) {
        for (key, value) in newer.entries {
            self.insert(key, value);
        }
    }
}

/// The committed values, in two generations. The older one is evicted as a whole, so a lookup needs
/// no bookkeeping.
#[derive(Debug)]
pub(super) struct Cache {
    young: Values,
    old: Values,
    bytes_max: usize,
    /// Whether every key of the model is cached, so that any other key has no value.
    is_complete: bool,
}

impl Cache {
    pub(super) fn new(bytes_max: usize, is_model_empty: bool) -> Self {
        let (young, old) = (Values::default(), Values::default());
        Self { young, old, bytes_max, is_complete: is_model_empty }
    }

    /// Returns the value of a key, or `None` if it must be fetched.
    pub(super) fn get(&self, key: &str) -> Option<&Option<Bytes>> {
        let cached = self.young.entries.get(key).or_else(|| self.old.entries.get(key));
        cached.or(self.is_complete.then_some(&None))
    }

    /// Adds a fetched value. It evicts nothing, so that a batch finds all keys that it fetched.
    pub(super) fn insert(&mut self, key: String, value: Option<Bytes>) {
        self.young.insert(key, value);
    }

    /// Adds the writes of a committed batch, and enforces the size limit.
    pub(super) fn commit(&mut self, writes: Values) {
        self.young.extend(writes);
        if self.young.bytes > self.bytes_max / 2 {
            self.is_complete &= self.old.entries.is_empty();
            self.old = std::mem::take(&mut self.young);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(cache: &mut Cache, key: &str, value: &'static str) {
        let mut writes = Values::default();
        writes.insert(key.to_owned(), Some(value.into()));
        cache.commit(writes);
    }

    #[test]
    fn an_evicted_key_is_unknown_rather_than_absent() {
        let mut cache = Cache::new(2, true);
        write(&mut cache, "a", "1");
        assert_eq!(cache.get("a"), Some(&Some("1".into())));
        assert_eq!(cache.get("b"), Some(&None));
        write(&mut cache, "b", "2");
        assert_eq!(cache.get("a"), None);
        assert_eq!(cache.get("b"), Some(&Some("2".into())));
    }

    #[test]
    fn rewriting_a_key_does_not_fill_the_cache() {
        let mut cache = Cache::new(4 * ENTRY_OVERHEAD_BYTES, true);
        for _ in 0..100 {
            write(&mut cache, "a", "1");
        }
        assert_eq!(cache.get("b"), Some(&None));
    }
}
