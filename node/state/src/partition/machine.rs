//! The in-memory state of a data shard's partitions.
//!
//! Memory: about 400 bytes per partition and 48 per open transaction, plus the state in
//! [`super::producers`].

use std::collections::{BTreeMap, BTreeSet};

use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::id::{PartitionId, TopicId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::{Error, Family, View, WriteBatch};

use super::producers::Producers;
use super::read;
use super::sequence::ProducerState;
use super::state::{PartitionState, Phase};
use crate::level::FeatureLevel;
use crate::merged::MergedView;
use crate::rejection::Rejection;
use crate::settings::Settings;

/// How long a shard remembers a deleted partition, in milliseconds, so that a delayed create
/// command cannot bring it back. [`super::Command::RemoveMarkers`] can make it forget earlier.
pub const DELETION_MARKER_TTL_MS: i64 = 24 * 3_600_000;

/// Rows per scan while loading a shard.
const LOAD_ROWS: usize = 1_024;

/// Returns a partition that clients may use.
pub(super) fn live(
    rows: &BTreeMap<PartitionId, Box<PartitionState>>,
    partition: PartitionId,
) -> Result<&PartitionState, Rejection> {
    let found = rows.get(&partition).map(AsRef::as_ref);
    found.filter(|state| state.is_live()).ok_or_else(|| absent(found, partition))
}

/// Returns the rejection for a partition that is not live.
fn absent(state: Option<&PartitionState>, partition: PartitionId) -> Rejection {
    if state.is_some_and(PartitionState::is_moving) {
        return Rejection::PartitionMoved { partition };
    }
    Rejection::UnknownPartition { partition }
}

/// The partitions of one shard.
#[derive(Debug, Clone)]
pub struct Partitions {
    pub(crate) space: Space,
    pub(crate) rows: BTreeMap<PartitionId, Box<PartitionState>>,
    /// The partitions whose rows the next [`flush`](Self::flush) writes.
    pub(crate) unflushed: BTreeSet<PartitionId>,
    pub(super) producers: Producers,
    /// The feature level (the replicated version that enables new behavior) at which commands are
    /// applied; see [`super::Command::RaiseLevel`].
    pub(crate) level: FeatureLevel,
    /// No partition with a lower id can be created. See [`super::Command::RemoveMarkers`].
    pub(crate) floor: PartitionId,
}

impl Partitions {
    /// Loads the state from its rows.
    pub fn load(view: &dyn View, space: Space) -> Result<Self, Error> {
        let mut rows = BTreeMap::new();
        let mut range = key::partitions(space);
        loop {
            let limit = ScanLimit::rows(LOAD_ROWS);
            let page = view.scan(Family::State, range.clone(), Order::Forward, limit)?;
            let Some((last, _)) = page.last() else { break };
            range = range.after(last);
            for (row_key, value) in &page {
                let id = key::partition_of(row_key).ok_or_else(|| {
                    Error::corrupt_row(space.shard, "partition", "its key is too short")
                })?;
                rows.insert(id, Box::new(PartitionState::decode(space.shard, value)?));
            }
        }
        let is_moving = |id| rows.get(&id).is_some_and(|state| state.is_moving());
        let producers = Producers::load(view, space, &is_moving)?;
        let level = read::level(view, space)?;
        let floor = read::floor(view, space)?;
        Ok(Self { space, rows, unflushed: BTreeSet::new(), producers, level, floor })
    }

    /// Loads the state, including the changes in `batch` that are not yet written to the engine.
    pub fn load_with(view: &dyn View, batch: &WriteBatch, space: Space) -> Result<Self, Error> {
        let mut loaded = Self::load(&MergedView::new(view, batch), space)?;
        loaded.producers.enable_batch_lookups();
        Ok(loaded)
    }

    /// Checks that a stored producer state, aborted range, feature level or row of an event index
    /// can be decoded. Accepts all other kinds of rows without checking.
    pub fn check_row(space: Space, row_key: &[u8], value: &[u8]) -> Result<(), Error> {
        if key::is_producer_key(row_key) {
            let short = || Error::corrupt_row(space.shard, "producer", "its key is too short");
            key::producer_of(row_key).ok_or_else(short)?;
            ProducerState::decode(space.shard, value).map(drop)
        } else if key::is_aborted_key(row_key) {
            read::AbortedRow::decode(space.shard, row_key, value).map(drop)
        } else if row_key == key::level(space) {
            read::decode_level(space.shard, value).map(drop)
        } else {
            crate::partition::events::check_row(space, row_key, value)
        }
    }

    /// Returns the key prefix under which this shard's state is stored.
    pub fn space(&self) -> Space {
        self.space
    }

    /// Returns a partition's state, even if the partition is deleted or being deleted.
    pub fn get(&self, partition: PartitionId) -> Option<&PartitionState> {
        self.rows.get(&partition).map(AsRef::as_ref)
    }

    /// Returns all partitions in id order, including deleted ones.
    pub fn iter(&self) -> impl Iterator<Item = (PartitionId, &PartitionState)> {
        self.rows.iter().map(|(id, state)| (*id, state.as_ref()))
    }

    /// Returns the feature level that this shard uses when it applies commands.
    pub fn level(&self) -> FeatureLevel {
        self.level
    }

    /// Returns the lowest partition id that can still be created on this shard.
    pub fn floor(&self) -> PartitionId {
        self.floor
    }

    /// Whether an `Expire` command would remove anything at `now_ms`.
    pub fn expiry_due(&self, now_ms: i64) -> bool {
        self.iter().any(|(id, state)| self.has_expired_state(id, state, now_ms))
    }

    /// Whether a partition has something to clean up at `now_ms`: an expired idle producer, or an
    /// old row that marks the partition as deleted.
    pub(super) fn has_expired_state(
        &self,
        id: PartitionId,
        state: &PartitionState,
        now_ms: i64,
    ) -> bool {
        match state.phase {
            Phase::Live => self.producers.oldest(id, state).is_some_and(|(last_ms, _)| {
                last_ms.saturating_add(state.settings.producer_expiry_ms) <= now_ms
            }),
            Phase::Draining { .. } | Phase::Deleting { .. } | Phase::Moving => false,
            Phase::Deleted { since_ms } => {
                since_ms.saturating_add(DELETION_MARKER_TTL_MS) <= now_ms
            }
        }
    }

    /// Returns a partition that clients may use.
    pub fn live(&self, partition: PartitionId) -> Result<&PartitionState, Rejection> {
        live(&self.rows, partition)
    }

    /// Returns a topic's partition that clients may use. Rejects a queue.
    pub(crate) fn live_log(&self, partition: PartitionId) -> Result<&PartitionState, Rejection> {
        let state = self.live(partition)?;
        if state.kind.is_queue() { Err(Rejection::IsAQueue(partition)) } else { Ok(state) }
    }

    /// Returns a partition that is live, or a deleted queue that is still [moving
    /// messages](Phase::Draining) to other queues.
    pub fn live_or_draining(&self, partition: PartitionId) -> Result<&PartitionState, Rejection> {
        let found = self.get(partition);
        let found = found.filter(|state| state.is_live() || state.draining_since_ms().is_some());
        found.ok_or_else(|| absent(self.get(partition), partition))
    }

    /// Whether a move has frozen the partition on this shard, or taken it away.
    pub fn is_moving(&self, partition: PartitionId) -> bool {
        self.get(partition).is_some_and(PartitionState::is_moving)
    }

    /// Refuses a partition that [is moving](Self::is_moving).
    pub(crate) fn check_hosted(&self, partition: PartitionId) -> Result<(), Rejection> {
        if self.is_moving(partition) {
            Err(Rejection::PartitionMoved { partition })
        } else {
            Ok(())
        }
    }

    /// Returns a partition's mutable state. The caller must have checked that the partition exists.
    pub fn row_mut(&mut self, partition: PartitionId) -> &mut PartitionState {
        self.rows.get_mut(&partition).expect("the command checked that the partition exists")
    }

    /// Writes a partition's in-memory state to the batch.
    pub(super) fn put(&self, partition: PartitionId, batch: &mut WriteBatch) {
        let state = self.rows.get(&partition).expect("the command just updated the partition");
        batch.put(Family::State, key::partition(self.space, partition), state.encode());
    }

    /// Like [`put`](Self::put), but once for all commands of a write batch.
    pub(super) fn put_at_flush(&mut self, partition: PartitionId) {
        // Only a panic in a command halts the replica at the entry that caused it.
        self.rows[&partition].assert_consistent();
        self.unflushed.insert(partition);
    }

    /// Writes the rows that commands have deferred, except those that were removed since.
    pub(crate) fn flush(&mut self, batch: &mut WriteBatch) {
        while let Some(partition) = self.unflushed.pop_first() {
            if self.rows.contains_key(&partition) {
                self.put(partition, batch);
            }
        }
    }

    /// Returns a state that marks a partition as deleted, for a delete command that arrives before
    /// the partition's create command.
    pub(super) fn never_created(now_ms: i64) -> PartitionState {
        let state = PartitionState::new(TopicId(0), Settings::default(), 0, now_ms);
        PartitionState { phase: Phase::Deleted { since_ms: now_ms }, ..state }
    }

    /// Whether both state machines hold the same state, ignoring caches.
    pub fn same_state(&self, other: &Self) -> bool {
        self.rows == other.rows
            && self.producers.same_state(&other.producers)
            && self.level == other.level
            && self.floor == other.floor
    }

    /// Sets the capacity of the producer cache, so that tests can exercise eviction.
    pub fn set_producers_cached_max(&mut self, limit: usize) {
        self.producers.set_cached_max(limit);
    }
}
