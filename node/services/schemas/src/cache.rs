//! A cache with a size limit, which evicts the least recently used entry.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_lock::Mutex;

/// The least size that an entry counts. It bounds the number of entries, which an eviction scans.
const ENTRY_BYTES_MIN: usize = 4 << 10;

pub(crate) struct Cache<K, V> {
    bytes_max: usize,
    state: Mutex<State<K, V>>,
    /// Held while a value is built. Hits do not wait for it.
    loading: parking_lot::Mutex<()>,
}

struct State<K, V> {
    entries: BTreeMap<K, Entry<V>>,
    bytes: usize,
    uses: u64,
}

struct Entry<V> {
    value: Arc<V>,
    bytes: usize,
    last_use: u64,
}

impl<K: Ord + Clone, V> Cache<K, V> {
    pub(crate) fn new(bytes_max: usize) -> Self {
        let state = State { entries: BTreeMap::new(), bytes: 0, uses: 0 };
        Self { bytes_max, state: Mutex::new(state), loading: parking_lot::Mutex::new(()) }
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<Arc<V>>
    where
        K: Borrow<Q>,
    {
        let state = &mut *self.state.lock();
        let entry = state.entries.get_mut(key)?;
        state.uses += 1;
        entry.last_use = state.uses;
        Some(Arc::clone(&entry.value))
    }

    /// Handles a miss: inserts the value and size that `build` returns, unless another caller has
    /// inserted a current value in the meantime. It blocks, because values are built one at a time.
    pub(crate) fn load<E>(
        &self,
        key: K,
        is_current: impl FnOnce(&V) -> bool,
        build: impl FnOnce() -> Result<(V, usize), E>,
    ) -> Result<Arc<V>, E> {
        let _loading = self.loading.lock();
        if let Some(cached) = self.get(&key).filter(|value| is_current(value)) {
            return Ok(cached);
        }
        build().map(|(value, bytes)| self.insert(key, value, bytes))
    }

    /// Inserts or replaces an entry, and returns its value. An entry that exceeds the limit by
    /// itself evicts all others.
    pub(crate) fn insert(&self, key: K, value: V, bytes: usize) -> Arc<V> {
        let (value, bytes) = (Arc::new(value), bytes.max(ENTRY_BYTES_MIN));
        let state = &mut *self.state.lock();
        state.remove(&key);
        while state.bytes + bytes > self.bytes_max {
            let oldest = state.entries.iter().min_by_key(|(_, entry)| entry.last_use);
            let Some(oldest) = oldest.map(|(key, _)| key.clone()) else { break };
            state.remove(&oldest);
        }
        state.uses += 1;
        state.bytes += bytes;
        state.entries.insert(key, Entry { value: Arc::clone(&value), bytes, last_use: state.uses });
        value
    }
}

impl<K: Ord, V> State<K, V> {
    fn remove(&mut self, key: &K) {
        if let Some(entry) = self.entries.remove(key) {
            self.bytes -= entry.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_entries_make_room() {
        let cache: Cache<u8, char> = Cache::new(3 * ENTRY_BYTES_MIN);
        let contents = || -> String {
            cache.state.lock().entries.values().map(|entry| *entry.value).collect()
        };
        for (key, value) in [(1, 'a'), (2, 'b'), (3, 'c'), (3, 'C')] {
            cache.insert(key, value, 1);
        }
        assert_eq!(cache.get(&1_u8).as_deref(), Some(&'a'));
        cache.insert(4, 'd', 1);
        assert_eq!(contents(), "aCd");
        cache.insert(5, 'e', 9 * ENTRY_BYTES_MIN);
        assert_eq!(contents(), "e");
        cache.insert(6, 'f', 1);
        assert_eq!(contents(), "f");
    }

    #[test]
    fn concurrent_misses_build_a_value_once() {
        let cache: Cache<u8, usize> = Cache::new(ENTRY_BYTES_MIN);
        let barrier = std::sync::Barrier::new(8);
        let load = |value: usize| {
            assert_eq!(cache.get(&1_u8), None);
            barrier.wait();
            let build = || {
                assert!(cache.loading.try_lock().is_none() && cache.get(&1_u8).is_none());
                Ok::<_, ()>((value, 1))
            };
            cache.load(1, |_| true, build).unwrap();
        };
        std::thread::scope(|scope| {
            for value in 0..8 {
                scope.spawn(move || load(value));
            }
        });
        assert_eq!(cache.load(1, |_| false, || Err("failed")), Err("failed"));
        assert_eq!(cache.load(1, |_| false, || Ok::<_, ()>((9, 1))), Ok(Arc::new(9)));
    }
}
