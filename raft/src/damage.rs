//! Damaged payloads: the unit of damage is one record batch, not its replica.
//!
//! All reads of payloads pass through the [`DamageMonitor`], which records those that fail. Each is
//! then [repaired](repair) from another replica, in the background or by a reader that waits for
//! it. The record is kept in memory: after a restart, a reader or the scrub finds the damage again.

mod repair;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::id::{PartitionId, SegmentId, ShardId};
use kontiki_storage::payload::{PayloadLocation, PayloadStats, Payloads, SegmentInfo, SegmentPin};
use kontiki_storage::{Error, Family, View, blocking, key};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::node::{NodeInner, RaftNode};
use crate::snapshot::stored_payload;

/// The maximum number of damaged payloads that are recorded, and of repaired ones whose former
/// location stays readable. The segments of further damage are verified again later.
const RECORDS_MAX: usize = 4_096;

/// The result of a failed repair is reused for this long, so that readers cannot flood the peers.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Interval at which failed repairs are repeated in the background.
const BACKGROUND_INTERVAL: Duration = Duration::from_secs(2);

/// Interval at which the peers are asked again for a lost batch that nobody reads. Their errors may
/// have been transient.
const LOST_INTERVAL: Duration = Duration::from_secs(60);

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

/// A node's payload store, with a record of the payloads that failed to be read.
pub(crate) struct DamageMonitor {
    store: Arc<dyn Payloads>,
    records: Mutex<Records>,
    found: Notify,
    /// Also allows only one repair at a time.
    peers: tokio::sync::Mutex<repair::Peers>,
    node: OnceLock<Weak<NodeInner>>,
}

impl DamageMonitor {
    pub(crate) fn new(store: Arc<dyn Payloads>) -> Arc<Self> {
        let (records, peers) = (Mutex::default(), tokio::sync::Mutex::default());
        Arc::new(Self { store, records, found: Notify::new(), peers, node: OnceLock::new() })
    }

    fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock().expect("nothing panics under this lock")
    }

    fn record(&self, location: PayloadLocation, damage: Damage) {
        let records = &mut *self.records();
        if records.damaged.len() < RECORDS_MAX || records.damaged.contains_key(&location) {
            records.damaged.insert(location, damage);
        } else {
            records.suspects.insert(location.segment);
        }
    }

    /// Records a damaged payload unless it is known, and returns whether it is new.
    fn record_new(&self, location: PayloadLocation) -> bool {
        let is_new = !self.records().damaged.contains_key(&location);
        if is_new {
            self.record(location, Damage::default());
            self.found.notify_one();
        }
        is_new
    }

    fn record_repair(&self, from: PayloadLocation, to: PayloadLocation) {
        let repaired = &mut self.records().repaired;
        if repaired.len() >= RECORDS_MAX {
            repaired.pop_first();
        }
        repaired.insert(from, to);
    }

    /// Reads a payload, or its repaired copy, without recording a failure.
    fn try_read(&self, location: PayloadLocation) -> Result<Bytes, Error> {
        self.store.read(location).or_else(|error| {
            let copy = self.records().repaired.get(&location).copied();
            copy.and_then(|copy| self.store.read(copy).ok()).ok_or(error)
        })
    }

    /// Returns a segment to verify, unless too many records are waiting for their repair.
    fn next_suspect(&self) -> Option<SegmentId> {
        let mut records = self.records();
        if records.damaged.len() < RECORDS_MAX / 2 { records.suspects.pop_first() } else { None }
    }

    /// Records all damaged payloads of a segment. Damage often affects more than one.
    fn verify(&self, view: &dyn View, segment: SegmentId) -> Result<(), Error> {
        let mut references = key::payload_refs(segment);
        loop {
            let limit = ScanLimit::rows(1_024);
            let rows = view.scan(Family::State, references.clone(), Order::Forward, limit)?;
            let Some((last, _)) = rows.last() else { return Ok(()) };
            references = references.after(last);
            for (_, owner) in rows {
                let Some(value) = view.get(Family::State, &owner)? else { continue };
                let location = stored_payload(&owner, &value)?;
                if let Some(at) = location.filter(|at| self.try_read(*at).is_err()) {
                    self.record_new(at);
                }
            }
        }
    }

    /// See [`RaftNode::repair`].
    pub(crate) async fn repair(&self, location: PayloadLocation) -> Result<(), RepairError> {
        self.attempt(location, RETRY_INTERVAL).await
    }

    /// Tries a repair. For a lost batch, the peers are asked at most once per `lost_interval`.
    async fn attempt(
        &self,
        location: PayloadLocation,
        lost_interval: Duration,
    ) -> Result<(), RepairError> {
        let node = self.node.get().and_then(Weak::upgrade).ok_or(RepairError::Unavailable)?;
        let mut peers = self.peers.lock().await;
        let mut damage = self.records().damaged.get(&location).copied().unwrap_or_default();
        let is_lost = damage.batch.is_some_and(|batch| batch.is_lost);
        let interval = if is_lost { lost_interval } else { RETRY_INTERVAL };
        let may_search = damage.searched_at.is_none_or(|at| at.elapsed() >= interval);
        let (node, peers) = (RaftNode(node), may_search.then_some(&mut *peers));
        let outcome = Box::pin(repair::attempt(&node, location, &mut damage, peers)).await;
        if outcome == repair::Outcome::Damaged {
            self.record(location, damage);
            return Err(damage.error());
        }
        self.records().damaged.remove(&location);
        if outcome == repair::Outcome::Readable { Ok(()) } else { Err(RepairError::Unavailable) }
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
        self.try_read(location).map_err(|error| {
            if !error.is_corrupt() {
                return error;
            }
            if self.record_new(location) {
                self.records().suspects.insert(location.segment);
            }
            Error::DamagedPayload { location, source: Box::new(error) }
        })
    }

    fn pin(&self) -> SegmentPin {
        self.store.pin()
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

impl RaftNode {
    /// Returns the node's payload store. A failed read returns [`Error::DamagedPayload`], and the
    /// payload is then repaired in the background.
    #[must_use]
    pub fn payloads(&self) -> Arc<dyn Payloads> {
        Arc::clone(&self.0.staging.payloads)
    }

    /// Replaces a damaged payload with an intact copy from another replica. Afterwards, `location`
    /// can be read again. Cancel safe.
    ///
    /// # Errors
    /// No intact copy exists, or none is available now.
    pub async fn repair(&self, location: PayloadLocation) -> Result<(), RepairError> {
        self.0.damage.repair(location).await
    }

    /// Returns the batches that are known to be damaged on this node.
    #[must_use]
    pub fn damaged_batches(&self) -> Vec<DamagedBatch> {
        self.0.damage.records().damaged.values().filter_map(|damage| damage.batch).collect()
    }
}

/// Lets `monitor` repair payloads of `node`, and returns the task that does so in the background.
pub(crate) fn run(
    monitor: Arc<DamageMonitor>,
    node: Weak<NodeInner>,
) -> impl Future<Output = ()> + use<> {
    monitor.node.get_or_init(|| node.clone());
    async move {
        loop {
            // The timeout is the normal way to continue.
            let _ = tokio::time::timeout(BACKGROUND_INTERVAL, monitor.found.notified()).await;
            let damaged: Vec<PayloadLocation> = monitor.records().damaged.keys().copied().collect();
            for location in damaged {
                // The outcome is logged and recorded.
                let _ = monitor.attempt(location, LOST_INTERVAL).await;
                tokio::task::yield_now().await;
            }
            let Some(engine) = node.upgrade().map(|it| it.staging.engine.clone()) else { return };
            while let Some(segment) = monitor.next_suspect() {
                if let Err(error) = blocking::run(|| monitor.verify(engine.as_ref(), segment)) {
                    tracing::error!(%segment, %error, "failed to verify a segment");
                }
                tokio::task::yield_now().await;
            }
        }
    }
}
