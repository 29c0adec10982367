//! Damaged payloads: the unit of damage is one record batch, not its replica.
//!
//! All reads of payloads pass through the [`DamageMonitor`], which records those that fail. Each is
//! then [repaired](repair) from another replica, in the background or by a reader that waits for
//! it. The record is kept in memory: after a restart, a reader or the scrub finds the damage again.

mod repair;
mod task;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kontiki_lock::Mutex;
use kontiki_storage::Error;
use kontiki_storage::id::{PartitionId, SegmentId, ShardId};
use kontiki_storage::payload::{
    PayloadLocation, PayloadStats, Payloads, PinBarrier, SegmentInfo, SegmentPin,
};
use tokio::sync::Notify;
use tokio::time::Instant;

pub(crate) use self::task::run;

/// The maximum number of damaged payloads that are recorded, and of repaired ones whose former
/// location stays readable. The segments of further damage are verified again later.
const RECORDS_MAX: usize = 4_096;

/// A record batch whose payload is damaged on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DamagedBatch {
    /// The shard that stores the batch.
    pub shard: ShardId,
    /// The batch's partition; 0 for a batch that a unit of work has staged.
    pub partition: PartitionId,
    /// The offset of the first record.
    pub base_offset: u64,
    /// The offset of the last record.
    pub last_offset: u64,
    /// Whether every other replica has reported that it has no intact copy.
    pub is_lost: bool,
}

/// The reason why a payload was not repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RepairError {
    /// No replica has an intact copy.
    #[error("no replica has an intact copy of the record batch")]
    Lost(DamagedBatch),
    /// A replica that may have an intact copy did not respond, or no row refers to the payload any
    /// longer. Retry the whole read.
    #[error("the record batch is damaged, and no intact copy is available at the moment")]
    Unavailable,
}

#[derive(Clone, Copy, Default)]
struct Damage {
    /// `None` until the payload's row is found.
    batch: Option<DamagedBatch>,
    /// The index that the replica had applied when the row was found.
    applied: u64,
    /// When the peers were last asked for the payload.
    searched_at: Option<Instant>,
    /// Since when a lost payload has had a read error on any replica; `None` if all copies are
    /// readable but wrong.
    unreadable_since: Option<Instant>,
}

impl Damage {
    fn error(&self) -> RepairError {
        self.batch.filter(|batch| batch.is_lost).map_or(RepairError::Unavailable, RepairError::Lost)
    }
}

#[derive(Default)]
struct Records {
    damaged: BTreeMap<PayloadLocation, Damage>,
    /// Segments that may have damaged payloads without a record.
    suspects: BTreeSet<SegmentId>,
    /// The new locations of repaired payloads. Log entries and open snapshots keep the old ones.
    repaired: BTreeMap<PayloadLocation, PayloadLocation>,
}

type Repairer =
    Box<dyn Fn(PayloadLocation) -> BoxFuture<'static, Result<(), RepairError>> + Send + Sync>;

/// A node's payload store, with a record of the payloads that failed to be read.
pub(crate) struct DamageMonitor {
    store: Arc<dyn Payloads>,
    records: Mutex<Records>,
    found: Notify,
    /// Also allows only one repair at a time.
    peers: tokio::sync::Mutex<repair::Peers>,
    /// Set once the node runs.
    repairer: OnceLock<Repairer>,
}

impl DamageMonitor {
    pub(crate) fn new(store: Arc<dyn Payloads>) -> Arc<Self> {
        let (records, peers) = (Mutex::default(), tokio::sync::Mutex::default());
        Arc::new(Self { store, records, found: Notify::new(), peers, repairer: OnceLock::new() })
    }

    fn record(&self, location: PayloadLocation, damage: Damage) {
        let records = &mut *self.records.lock();
        if records.damaged.len() < RECORDS_MAX || records.damaged.contains_key(&location) {
            records.damaged.insert(location, damage);
        } else {
            records.suspects.insert(location.segment);
        }
    }

    /// Records a damaged payload unless it is known, and returns whether it is new.
    fn record_new(&self, location: PayloadLocation) -> bool {
        let is_new = !self.records.lock().damaged.contains_key(&location);
        if is_new {
            self.record(location, Damage::default());
            self.found.notify_one();
        }
        is_new
    }

    fn record_repair(&self, from: PayloadLocation, to: PayloadLocation) {
        let repaired = &mut self.records.lock().repaired;
        if repaired.len() >= RECORDS_MAX {
            repaired.pop_first();
        }
        repaired.insert(from, to);
    }

    /// Reads a payload, or its repaired copy, without recording a failure.
    fn try_read(&self, location: PayloadLocation) -> Result<Bytes, Error> {
        self.store.read(location).or_else(|error| {
            let copy = self.records.lock().repaired.get(&location).copied();
            copy.and_then(|copy| self.store.read(copy).ok()).ok_or(error)
        })
    }

    /// Records the damage that a failed read has found, if any, and returns the reader's error.
    fn read_failed(&self, location: PayloadLocation, error: Error) -> Error {
        if !error.is_corrupt() {
            return error;
        }
        // A failed sync can drop payloads that the journal restores at the restart that follows.
        if let Some(reason) = self.store.poison_reason() {
            return Error::Poisoned(reason);
        }
        if self.record_new(location) {
            self.records.lock().suspects.insert(location.segment);
        }
        Error::DamagedPayload { location, source: Box::new(error) }
    }

    /// See [`RaftNode::repair`](crate::RaftNode::repair).
    pub(crate) async fn repair(&self, location: PayloadLocation) -> Result<(), RepairError> {
        self.repairer.get().ok_or(RepairError::Unavailable)?(location).await
    }
}

impl Payloads for DamageMonitor {
    fn append(&self, shard: ShardId, payloads: &[Bytes]) -> Result<Vec<PayloadLocation>, Error> {
        self.store.append(shard, payloads)
    }

    fn sync(&self) -> BoxFuture<'_, Result<(), Error>> {
        self.store.sync()
    }

    fn read(&self, location: PayloadLocation) -> Result<Bytes, Error> {
        self.try_read(location).map_err(|error| self.read_failed(location, error))
    }

    fn read_cached(&self, location: PayloadLocation) -> Option<Bytes> {
        self.store.read_cached(location)
    }

    fn load(&self, locations: Vec<PayloadLocation>) -> BoxFuture<'_, Vec<Result<Bytes, Error>>> {
        Box::pin(async move {
            let mut results = self.store.load(locations.clone()).await;
            for (location, result) in locations.into_iter().zip(&mut results) {
                let Err(error) = result else { continue };
                let copy = self.records.lock().repaired.get(&location).copied();
                let copy = self.store.load(Vec::from_iter(copy)).await.pop().and_then(Result::ok);
                *result = copy.ok_or_else(|| self.read_failed(location, error.clone()));
            }
            results
        })
    }

    fn uncache(&self, locations: &[PayloadLocation]) {
        self.store.uncache(locations);
    }

    fn pin(&self) -> SegmentPin {
        self.store.pin()
    }

    fn pin_barrier(&self) -> PinBarrier {
        self.store.pin_barrier()
    }

    fn erase(&self, segment: SegmentId, end: u64, live: &[PayloadLocation]) -> Result<u64, Error> {
        self.store.erase(segment, end, live)
    }

    fn segments(&self) -> Vec<SegmentInfo> {
        self.store.segments()
    }

    fn remove(&self, segment: SegmentId) -> Result<bool, Error> {
        self.store.remove(segment)
    }

    fn poison_reason(&self) -> Option<String> {
        self.store.poison_reason()
    }

    fn stats(&self) -> PayloadStats {
        self.store.stats()
    }
}
