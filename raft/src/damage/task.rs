//! Schedules repairs: for a reader that waits, and in the background.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::id::{SegmentId, ShardId};
use kontiki_storage::payload::{PayloadLocation, Payloads};
use kontiki_storage::{Error, Family, View, blocking, key};

use super::repair::{self, Outcome};
use super::{Damage, DamageMonitor, DamagedBatch, RECORDS_MAX, RepairError};
use crate::node::{NodeInner, RaftNode};
use crate::snapshot::stored_payload;

/// The result of a failed repair is reused for this long, so that readers cannot flood the peers.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Interval at which failed repairs are repeated in the background.
const BACKGROUND_INTERVAL: Duration = Duration::from_secs(2);

/// Interval at which the peers are asked again for a lost batch that nobody reads. Their errors may
/// have been transient.
const LOST_INTERVAL: Duration = Duration::from_secs(60);

/// A read error is considered transient for this long.
const UNREADABLE_TIMEOUT: Duration = Duration::from_secs(3_600);

impl Damage {
    /// Returns the batch if it is lost, unless a read error may still be transient.
    fn permanent_loss(&self) -> Option<DamagedBatch> {
        let is_final = self.unreadable_since.is_none_or(|at| at.elapsed() >= UNREADABLE_TIMEOUT);
        self.batch.filter(|batch| batch.is_lost && is_final)
    }
}

impl DamageMonitor {
    /// Returns a segment to verify, unless too many records are waiting for their repair.
    fn next_suspect(&self) -> Option<SegmentId> {
        let mut records = self.records.lock();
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
}

impl RaftNode {
    /// Returns the node's payload store. A failed read returns [`Error::DamagedPayload`], and the
    /// payload is then repaired in the background.
    pub fn payloads(&self) -> Arc<dyn Payloads> {
        Arc::clone(&self.0.staging.payloads)
    }

    /// Replaces a damaged payload with an intact copy from another replica. Afterwards, `location`
    /// can be read again. Cancel safe.
    ///
    /// # Errors
    /// No intact copy exists, or none is available now.
    pub async fn repair(&self, location: PayloadLocation) -> Result<(), RepairError> {
        // Erase the type: every read awaits it, and compiles more slowly with a deeply nested one.
        let attempt: BoxFuture<'_, _> = Box::pin(self.try_repair(location, RETRY_INTERVAL));
        attempt.await
    }

    /// Tries a repair. For a lost batch, the peers are asked at most once per `lost_interval`.
    pub(super) async fn try_repair(
        &self,
        location: PayloadLocation,
        lost_interval: Duration,
    ) -> Result<(), RepairError> {
        let monitor = &self.0.damage;
        let mut peers = monitor.peers.lock().await;
        let mut damage = monitor.records.lock().damaged.get(&location).copied().unwrap_or_default();
        let is_lost = damage.batch.is_some_and(|batch| batch.is_lost);
        let interval = if is_lost { lost_interval } else { RETRY_INTERVAL };
        let may_search = damage.searched_at.is_none_or(|at| at.elapsed() >= interval);
        let peers = may_search.then_some(&mut *peers);
        let outcome = Box::pin(repair::attempt(self, location, &mut damage, peers)).await;
        if outcome == Outcome::Damaged {
            monitor.record(location, damage);
            return Err(damage.error());
        }
        monitor.records.lock().damaged.remove(&location);
        if outcome == Outcome::Readable { Ok(()) } else { Err(RepairError::Unavailable) }
    }

    /// Returns the batches that are known to be damaged on this node.
    pub fn damaged_batches(&self) -> Vec<DamagedBatch> {
        self.0.damage.records.lock().damaged.values().filter_map(|damage| damage.batch).collect()
    }

    /// Returns the lost batches, except those whose read error may still be transient.
    pub fn permanently_lost_batches(&self) -> Vec<DamagedBatch> {
        self.0.damage.records.lock().damaged.values().filter_map(Damage::permanent_loss).collect()
    }

    /// Whether this node may have a damaged batch of `shard` that another replica can still repair.
    pub fn awaits_repair(&self, shard: ShardId) -> bool {
        self.0.damage.records.lock().damaged.values().any(|damage| {
            damage.batch.is_none_or(|it| it.shard == shard) && damage.permanent_loss().is_none()
        })
    }
}

/// Lets `monitor` repair payloads of `node`, and returns the task that does so in the background.
pub(crate) fn run(
    monitor: Arc<DamageMonitor>,
    node: Weak<NodeInner>,
) -> impl Future<Output = ()> + use<> {
    let weak = node.clone();
    monitor.repairer.get_or_init(|| {
        Box::new(move |location| {
            let node = weak.upgrade().map(RaftNode);
            Box::pin(async move { node.ok_or(RepairError::Unavailable)?.repair(location).await })
        })
    });
    async move {
        loop {
            // The timeout is the normal way to continue.
            let _ = tokio::time::timeout(BACKGROUND_INTERVAL, monitor.found.notified()).await;
            let damaged: Vec<PayloadLocation> =
                monitor.records.lock().damaged.keys().copied().collect();
            for location in damaged {
                let Some(node) = node.upgrade().map(RaftNode) else { return };
                // The outcome is logged and recorded.
                let _ = node.try_repair(location, LOST_INTERVAL).await;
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
