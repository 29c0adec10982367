//! Collects the keys of the rows that change while a partition is copied, so that the pause at the
//! end of a move does not depend on the partition's size.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use kontiki_lock::Mutex;
use kontiki_storage::batch::Op;
use kontiki_storage::engine::KeyRange;
use kontiki_storage::id::{PartitionId, ShardId};
use kontiki_storage::{Family, key};

use crate::Node;

/// Maximum memory for the keys of one partition. More changes cancel the move.
const BYTES_MAX: usize = 32 << 20;
/// Estimated memory for a key, beside its bytes.
const KEY_OVERHEAD_BYTES: usize = 64;

/// The changed rows of a partition.
#[derive(Debug, Default)]
pub struct ChangedKeys {
    /// The deleted ranges. A row that was stored in one afterwards is also in `keys`.
    pub cleared: Vec<KeyRange>,
    /// The stored or deleted rows.
    pub keys: BTreeSet<Bytes>,
    bytes: usize,
}

/// The trackers of this node's replicas. A shard's leader copies one partition at a time.
#[derive(Debug, Default)]
pub(crate) struct ChangeTrackers(Mutex<BTreeMap<ShardId, Arc<ChangeTracker>>>);

/// Observes the writes of one replica.
#[derive(Debug, Default)]
pub(crate) struct ChangeTracker {
    /// Saves the lock while no partition is tracked.
    is_active: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Identifies the latest [`Tracking`].
    generation: u64,
    partition: Option<PartitionId>,
    /// Changes that are applied, but not yet visible in storage.
    unwritten: ChangedKeys,
    written: ChangedKeys,
}

impl ChangeTrackers {
    pub(crate) fn of(&self, shard: ShardId) -> Arc<ChangeTracker> {
        Arc::clone(self.0.lock().entry(shard).or_default())
    }
}

impl ChangedKeys {
    fn insert(&mut self, key: &[u8]) {
        if self.bytes <= BYTES_MAX && !self.keys.contains(key) {
            self.bytes += key.len() + KEY_OVERHEAD_BYTES;
            self.keys.insert(Bytes::copy_from_slice(key));
        }
    }

    fn clear(&mut self, range: &KeyRange) {
        if self.bytes <= BYTES_MAX {
            self.bytes += range.start.len() + range.end.len() + KEY_OVERHEAD_BYTES;
            self.cleared.push(range.clone());
        }
    }
}

impl ChangeTracker {
    /// Records the operations of an applied command.
    pub(crate) fn applied(&self, ops: &[Op]) {
        if !self.is_active.load(Ordering::Acquire) {
            return;
        }
        let mut state = self.state.lock();
        let Some(partition) = state.partition else { return };
        for op in ops {
            match op {
                Op::Put { family: Family::State, key, .. }
                | Op::Delete { family: Family::State, key }
                    if key::is_row_of(key, partition) =>
                {
                    state.unwritten.insert(key)
                }
                Op::DeleteRange { family: Family::State, range }
                    if key::is_row_of(&range.start, partition) =>
                {
                    state.unwritten.clear(range)
                }
                Op::Put { .. } | Op::Delete { .. } | Op::DeleteRange { .. } => {}
            }
        }
    }

    /// Records that all applied commands are visible in storage.
    pub(crate) fn written(&self) {
        if self.is_active.load(Ordering::Acquire) {
            self.state.lock().publish();
        }
    }
}

impl State {
    fn publish(&mut self) {
        let ChangedKeys { cleared, keys, bytes } = std::mem::take(&mut self.unwritten);
        cleared.iter().for_each(|range| self.written.clear(range));
        keys.iter().for_each(|key| self.written.insert(key));
        // An overflow must not get lost.
        self.written.bytes = self.written.bytes.max(bytes);
    }
}

/// Tracks a partition's changes until it is dropped. It sees all commands that are proposed after
/// its creation, as long as the replica leads.
#[derive(Debug)]
pub struct Tracking {
    tracker: Arc<ChangeTracker>,
    generation: u64,
}

impl Node {
    /// Starts tracking the changes of a partition, instead of any other one of its shard.
    #[must_use]
    pub fn track_changes(&self, shard: ShardId, partition: PartitionId) -> Tracking {
        let tracker = self.trackers.of(shard);
        let mut state = tracker.state.lock();
        let generation = state.generation + 1;
        *state = State { generation, partition: Some(partition), ..State::default() };
        tracker.is_active.store(true, Ordering::Release);
        drop(state);
        Tracking { tracker, generation }
    }
}

impl Tracking {
    /// Returns the memory that the collected keys use.
    pub fn bytes(&self) -> usize {
        self.tracker.state.lock().written.bytes
    }

    /// Takes the changes that are visible in storage; `None` if some were not tracked. `is_sealed`
    /// states that all changes are.
    pub fn take(&self, is_sealed: bool) -> Option<ChangedKeys> {
        let mut state = self.tracker.state.lock();
        if is_sealed {
            state.publish();
        }
        let is_complete = state.generation == self.generation && state.written.bytes <= BYTES_MAX;
        is_complete.then(|| std::mem::take(&mut state.written))
    }
}

impl Drop for Tracking {
    fn drop(&mut self) {
        let mut state = self.tracker.state.lock();
        if state.generation == self.generation {
            *state = State { generation: self.generation, ..State::default() };
            self.tracker.is_active.store(false, Ordering::Release);
        }
    }
}
