//! Tracks the idempotent producers of a shard's partitions: the last append time of every producer,
//! and a cache of the sequence state of recently active ones.
//!
//! Memory: about 30 bytes for each producer of each partition (limited by `producers_max`), plus
//! about 200 bytes for each of up to [`CACHED_MAX`] cache entries. On a cache miss, the state is
//! read from storage.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_storage::engine::{KeyRange, Order, ScanLimit};
use kontiki_storage::id::{PartitionId, ProducerId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::{Error, Family, View, WriteBatch};

use super::sequence::ProducerState;
use super::state::PartitionState;
use crate::overlay;

/// Maximum number of producer states cached per shard.
const CACHED_MAX: usize = 16_384;
/// Rows per scan while loading a shard.
const LOAD_ROWS: usize = 4_096;

type ProducerKey = (PartitionId, ProducerId);

/// A cache of producer states in two maps. When `recent` is full, it replaces `older`, whose
/// entries are evicted.
#[derive(Debug, Clone, Default)]
struct Cache {
    /// Recently used producer states. `None` caches the fact that the producer has no stored state.
    recent: BTreeMap<ProducerKey, Option<ProducerState>>,
    older: BTreeMap<ProducerKey, Option<ProducerState>>,
}

impl Cache {
    fn get(&self, id: &ProducerKey) -> Option<&Option<ProducerState>> {
        self.recent.get(id).or_else(|| self.older.get(id))
    }

    /// Inserts an entry and returns whether others were evicted.
    fn insert(&mut self, id: ProducerKey, state: Option<ProducerState>, limit: usize) -> bool {
        self.recent.insert(id, state);
        if self.recent.len() < limit.div_ceil(2) {
            return false;
        }
        let older = std::mem::replace(&mut self.older, std::mem::take(&mut self.recent));
        !older.is_empty()
    }
}

/// Tracks the idempotent producers of one shard's partitions, and caches their sequence state.
#[derive(Debug, Clone)]
pub(super) struct Producers {
    space: Space,
    /// The producers of each partition, sorted by the time of their last append. The oldest is
    /// evicted first.
    by_last_append: BTreeMap<PartitionId, BTreeSet<(i64, ProducerId)>>,
    cache: Cache,
    cached_max: usize,
    /// Whether lookups must search the pending write batch, because it may hold producer states
    /// that are neither cached nor stored yet.
    must_check_batch: bool,
}

impl Producers {
    pub(super) fn load(
        view: &dyn View,
        space: Space,
        is_moving: &dyn Fn(PartitionId) -> bool,
    ) -> Result<Self, Error> {
        let mut producers = Self {
            space,
            by_last_append: BTreeMap::new(),
            cache: Cache::default(),
            cached_max: CACHED_MAX,
            must_check_batch: false,
        };
        producers.load_range(view, key::all_producers(space), is_moving)?;
        Ok(producers)
    }

    /// Loads the producers of a partition that a move has opened. `view` includes the pending
    /// write batch.
    pub(super) fn load_partition(
        &mut self,
        view: &dyn View,
        partition: PartitionId,
    ) -> Result<(), Error> {
        self.enable_batch_lookups();
        self.load_range(view, key::producers(self.space, partition), &|_| false)
    }

    /// Forgets the producers of a partition that a move has frozen. Their rows stay.
    pub(super) fn unload(&mut self, partition: PartitionId) {
        self.by_last_append.remove(&partition);
        self.uncache(partition);
    }

    fn load_range(
        &mut self,
        view: &dyn View,
        mut range: KeyRange,
        is_moving: &dyn Fn(PartitionId) -> bool,
    ) -> Result<(), Error> {
        let shard = self.space.shard;
        loop {
            let limit = ScanLimit::rows(LOAD_ROWS);
            let rows = view.scan(Family::State, range.clone(), Order::Forward, limit)?;
            let Some((last, _)) = rows.last() else { return Ok(()) };
            range = range.after(last);
            for (row_key, value) in &rows {
                let short = || Error::corrupt_row(shard, "producer", "its key is too short");
                let (partition, producer) = key::producer_of(row_key).ok_or_else(short)?;
                if !is_moving(partition) {
                    let state = ProducerState::decode(shard, value)?;
                    self.index(partition, (state.last_append_ms(), producer));
                }
            }
        }
    }

    /// Call this before each command. If the pending write batch is empty, lookups of producers
    /// stop searching it.
    pub(super) fn begin(&mut self, batch: &WriteBatch) {
        if batch.is_empty() {
            self.must_check_batch = false;
        }
    }

    /// Makes lookups of producers also search the pending write batch. Call it after loading
    /// producers from rows that are still in that batch.
    pub(super) fn enable_batch_lookups(&mut self) {
        self.must_check_batch = true;
    }

    /// Returns the number of producers in a partition.
    pub(super) fn count_in(&self, partition: PartitionId) -> usize {
        self.by_last_append.get(&partition).map_or(0, BTreeSet::len)
    }

    /// Returns the last append time and id of a partition's least recently active producer. Skips
    /// producers with an open transaction, which would have to abort without their sequences.
    pub(super) fn oldest(
        &self,
        partition: PartitionId,
        state: &PartitionState,
    ) -> Option<(i64, ProducerId)> {
        let mut all = self.by_last_append.get(&partition)?.iter().copied();
        all.find(|(_, producer)| state.open_transaction_of(*producer).is_none())
    }

    /// Returns a producer's state, including unwritten changes.
    pub(super) fn get(
        &mut self,
        view: &dyn View,
        batch: &WriteBatch,
        partition: PartitionId,
        producer: ProducerId,
    ) -> Result<Option<ProducerState>, Error> {
        let id = (partition, producer);
        if let Some(cached) = self.cache.get(&id) {
            return Ok(cached.clone());
        }
        let row_key = key::producer(self.space, partition, producer);
        let row = if self.must_check_batch {
            overlay::get(view, batch, &row_key)?
        } else {
            view.get(Family::State, &row_key)?
        };
        let state = row.map(|row| ProducerState::decode(self.space.shard, &row)).transpose()?;
        self.cache_state(id, state.clone());
        Ok(state)
    }

    /// Stores a producer's state. `previous_append_ms` is its previous last append time, if any.
    pub(super) fn put(
        &mut self,
        batch: &mut WriteBatch,
        id: ProducerKey,
        previous_append_ms: Option<i64>,
        state: ProducerState,
    ) {
        let (partition, producer) = id;
        if let Some(previous_ms) = previous_append_ms {
            self.unindex(partition, (previous_ms, producer));
        }
        self.index(partition, (state.last_append_ms(), producer));
        let row_key = key::producer(self.space, partition, producer);
        batch.put(Family::State, row_key, state.encode());
        self.cache_state(id, Some(state));
    }

    /// Removes a partition's [oldest](Self::oldest) producer. Returns false if there is none.
    pub(super) fn remove_oldest(
        &mut self,
        batch: &mut WriteBatch,
        partition: PartitionId,
        state: &PartitionState,
    ) -> bool {
        let Some(oldest) = self.oldest(partition, state) else { return false };
        self.unindex(partition, oldest);
        batch.delete(Family::State, key::producer(self.space, partition, oldest.1));
        self.cache_state((partition, oldest.1), None);
        true
    }

    /// Frees the cache entries of a deleted partition, which no command reads again.
    pub(super) fn uncache(&mut self, partition: PartitionId) {
        let all = (partition, ProducerId(0))..=(partition, ProducerId(u64::MAX));
        for cache in [&mut self.cache.recent, &mut self.cache.older] {
            while let Some(id) = cache.range(all.clone()).next().map(|(id, _)| *id) {
                cache.remove(&id);
            }
        }
    }

    fn cache_state(&mut self, id: ProducerKey, state: Option<ProducerState>) {
        self.must_check_batch |= self.cache.insert(id, state, self.cached_max);
    }

    fn index(&mut self, partition: PartitionId, age: (i64, ProducerId)) {
        let fresh = self.by_last_append.entry(partition).or_default().insert(age);
        assert!(fresh, "producer {} is indexed twice in partition {partition}", age.1);
    }

    fn unindex(&mut self, partition: PartitionId, age: (i64, ProducerId)) {
        let by_last_append = self.by_last_append.get_mut(&partition);
        let by_last_append =
            by_last_append.expect("every known producer is indexed in its partition");
        assert!(
            by_last_append.remove(&age),
            "producer {} is not indexed in partition {partition}",
            age.1
        );
        if by_last_append.is_empty() {
            self.by_last_append.remove(&partition);
        }
    }

    /// Whether `self` and `other` have the same producers with the same last append times. Their
    /// caches are not compared.
    pub(super) fn same_state(&self, other: &Self) -> bool {
        self.by_last_append == other.by_last_append
    }

    /// Sets the cache capacity, so that tests can exercise eviction.
    pub(super) fn set_cached_max(&mut self, limit: usize) {
        self.cached_max = limit;
    }
}
