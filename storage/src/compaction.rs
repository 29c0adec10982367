//! Moves live payloads out of mostly dead segments, and removes segments without live payloads.
//!
//! The order matters: a copy is durable before a row refers to it, and the row is durable before
//! the original is deleted.

mod erase;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kontiki_lock::Mutex;

pub use self::erase::SegmentPass;
use crate::accounting::{Accounting, Relocation, current_space};
use crate::batch::WriteBatch;
use crate::engine::{Engine, Family, Order, ScanLimit};
use crate::error::Error;
use crate::id::{SegmentId, ShardId};
use crate::key::{self, Space};
use crate::payload::{PayloadLocation, PayloadRef, Payloads, SegmentInfo};
use crate::row::BatchRow;

/// Number of payload references read per scan.
const REFERENCES_PER_SCAN: usize = 1_024;

/// Maximum number of rows that compaction updates before it releases a shard's lock.
const ROWS_PER_LOCK: usize = 256;

const FORWARD: Order = Order::Forward;

crate::settings! {
    /// Threshold and rate limit for the compaction of payload segments.
    pub struct Options;

    /// A full segment file is compacted when the fraction of its bytes that is still in use falls
    /// below this value. 0 to 1.
    live_share_min: f64 = 0.5;
    /// Maximum number of payload bytes moved in one compaction step.
    bytes_per_step: u64 = 8 << 20;
}

/// Result of one compaction step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Number of payload bytes that compaction copied to a newer segment file.
    pub moved_bytes: u64,
    /// Number of segments removed.
    pub removed_segments: u64,
    /// Shards with corrupt or unreadable data, other than [`Error::DamagedPayload`].
    pub corrupt_shards: Vec<ShardId>,
}

/// Compacts and removes payload segments.
///
/// A segment is removed only once two consecutive compaction steps have found it unused, and no
/// reader has pinned it. The delay lets readers finish that still know a payload's old location.
pub struct Compactor {
    engine: Arc<dyn Engine>,
    payloads: Arc<dyn Payloads>,
    accounting: Arc<Accounting>,
    options: Options,
    /// Segment files that held no payload in use at the end of the last compaction step.
    dead: Mutex<BTreeSet<SegmentId>>,
    /// Segments that a read error keeps from being erased in place. They are compacted instead.
    unreadable: Mutex<BTreeSet<SegmentId>>,
}

/// A payload that is still in use, in a segment that is being compacted.
struct LivePayload {
    space: Space,
    owner: Bytes,
    from: PayloadLocation,
    payload: Bytes,
}

/// The payloads that one compaction step will move.
#[derive(Default)]
struct StepPlan {
    live: Vec<LivePayload>,
    bytes: u64,
    /// Shards in which corrupt data was found. Compaction skips their remaining payloads.
    corrupt_shards: BTreeSet<ShardId>,
}

impl Compactor {
    /// Creates a compactor for one node's storage.
    pub fn new(
        engine: Arc<dyn Engine>,
        payloads: Arc<dyn Payloads>,
        accounting: Arc<Accounting>,
        options: Options,
    ) -> Self {
        let (dead, unreadable) = (Mutex::default(), Mutex::default());
        Self { engine, payloads, accounting, options, dead, unreadable }
    }

    /// Does a bounded amount of compaction on those `candidates` that are closed for appends. Calls
    /// must not run concurrently. After the next engine sync, no Raft log may refer to any of the
    /// candidates.
    ///
    /// `with_shard_lock` must call the function passed to it while no one else writes to the
    /// shard's state. If it skips the call, that shard's payloads stay where they are.
    ///
    /// # Errors
    /// Storage errors. A shard's corrupt rows and payloads are reported in the result instead.
    pub async fn step(
        &self,
        candidates: &BTreeSet<SegmentId>,
        with_shard_lock: &(dyn Fn(ShardId, &mut dyn FnMut()) + Send + Sync),
    ) -> Result<Progress, Error> {
        let mut sealed = self.payloads.segments();
        sealed.retain(|segment| segment.sealed && candidates.contains(&segment.id));
        let removed_segments = self.remove_dead(&sealed).await?;
        // Record the unused segments before copying, so that the next step can remove them even if
        // the copy fails on a full disk.
        self.record_dead(&sealed);
        let sparse = self.sparse_segments(&sealed);
        let work = if sparse.is_empty() {
            StepPlan::default()
        } else {
            crate::blocking::run(|| self.plan_step(sparse))?
        };
        let mut progress = Progress {
            removed_segments,
            corrupt_shards: work.corrupt_shards.iter().copied().collect(),
            ..Progress::default()
        };
        if !work.live.is_empty() {
            let copied = self.copy(&work.live)?;
            // Sync the copied payloads before any row refers to them.
            self.payloads.sync().await?;
            progress.moved_bytes = self.update_rows(copied, with_shard_lock)?;
        }
        self.record_dead(&sealed);
        Ok(progress)
    }

    fn is_dead(&self, segment: SegmentId) -> bool {
        self.accounting.live_bytes(segment) == 0
    }

    fn record_dead(&self, sealed: &[SegmentInfo]) {
        let dead = sealed.iter().map(|segment| segment.id).filter(|id| self.is_dead(*id));
        *self.dead.lock() = dead.collect();
    }

    /// Removes the segments that had no live payloads at the previous compaction step and still
    /// have none.
    async fn remove_dead(&self, sealed: &[SegmentInfo]) -> Result<u64, Error> {
        let dead = std::mem::take(&mut *self.dead.lock());
        let ids = sealed.iter().map(|segment| segment.id);
        let dead: Vec<_> = ids.filter(|id| dead.contains(id) && self.is_dead(*id)).collect();
        if dead.is_empty() {
            return Ok(0);
        }
        // Sync first, so that a crash can't bring back rows that refer to a removed segment.
        self.engine.sync().await?;
        let mut removed = 0;
        let mut batch = WriteBatch::new();
        for id in dead {
            // Check again that the segment is unused: a snapshot received during the sync may refer
            // to it.
            if self.is_dead(id) && self.try_remove(id) {
                batch.delete_range(Family::State, key::payload_refs(id));
                batch.delete(Family::State, key::segment_erased(id));
                self.unreadable.lock().remove(&id);
                removed += 1;
            }
        }
        if removed > 0 {
            self.engine.write(batch)?;
        }
        Ok(removed)
    }

    /// Returns whether the segment was removed. An error is only logged, so that one file does not
    /// prevent the removal of the others.
    fn try_remove(&self, segment: SegmentId) -> bool {
        self.payloads.remove(segment).unwrap_or_else(|error| {
            tracing::error!(%segment, %error, "failed to remove an unused segment");
            false
        })
    }

    /// Returns the segments that are worth compacting, emptiest first.
    fn sparse_segments(&self, sealed: &[SegmentInfo]) -> Vec<SegmentId> {
        let share = |segment: &SegmentInfo| {
            self.accounting.live_bytes(segment.id) as f64 / segment.bytes.max(1) as f64
        };
        let (unreadable, share_min) = (self.unreadable.lock().clone(), self.options.live_share_min);
        let mut sparse: Vec<_> = sealed
            .iter()
            .map(|segment| (share(segment), segment.id))
            .filter(|(share, id)| *share > 0.0 && (*share < share_min || unreadable.contains(id)))
            .collect();
        sparse.sort_by(|(a, _), (b, _)| a.total_cmp(b));
        sparse.into_iter().map(|(_, id)| id).collect()
    }

    /// Reads the payloads that are still in use from `segments`, up to the byte limit of one
    /// compaction step.
    fn plan_step(&self, segments: Vec<SegmentId>) -> Result<StepPlan, Error> {
        let mut work = StepPlan::default();
        for segment in segments {
            if work.bytes >= self.options.bytes_per_step {
                break;
            }
            match self.plan_segment(segment, &mut work) {
                // References belong to no shard, so no rebuild repairs them. The segment is removed
                // once all its payloads are unused.
                Err(error) if error.is_corrupt() => {
                    tracing::error!(%segment, %error, "cannot compact segment: corrupt references");
                }
                planned => planned?,
            }
        }
        Ok(work)
    }

    fn plan_segment(&self, segment: SegmentId, work: &mut StepPlan) -> Result<(), Error> {
        let mut range = key::payload_refs(segment);
        let (mut references, mut dangling) = (0, Vec::new());
        loop {
            let limit = ScanLimit::rows(REFERENCES_PER_SCAN);
            let rows = self.engine.scan(Family::State, range.clone(), FORWARD, limit)?;
            let Some((last, _)) = rows.last() else { break };
            range = range.after(last);
            references += rows.len();
            for (reference, owner) in rows {
                if work.bytes >= self.options.bytes_per_step {
                    return Ok(());
                }
                let offset = key::payload_ref_of(&reference).map(|(_, offset)| offset);
                let offset = offset.expect("the range contains only reference keys");
                if !self.collect_payload(segment, offset, owner, work)? {
                    dangling.push(offset);
                }
            }
        }
        if references == dangling.len() || !dangling.is_empty() {
            self.accounting.remove_dangling(self.engine.as_ref(), segment, &dangling)?;
        }
        Ok(())
    }

    /// Adds a payload to the compaction plan `work` if it must be moved. Returns whether a row
    /// still refers to it.
    fn collect_payload(
        &self,
        segment: SegmentId,
        offset: u32,
        owner: Bytes,
        work: &mut StepPlan,
    ) -> Result<bool, Error> {
        let Some(space) = key::space_of(&owner) else { return Ok(false) };
        if work.corrupt_shards.contains(&space.shard) {
            return Ok(true);
        }
        match self.read(segment, offset, &owner, space) {
            Ok(PayloadLookup::LivePayload(from, payload)) => {
                work.bytes += u64::from(from.length);
                work.live.push(LivePayload { space, owner, from, payload });
                Ok(true)
            }
            Ok(PayloadLookup::InactiveSpace) => Ok(true),
            // A commit may have passed the payload from a staged row to another row since the scan.
            // Its reference is dangling only if it still names the same row.
            Ok(PayloadLookup::Dangling) => {
                let current = self.engine.get(Family::State, &key::payload_ref(segment, offset))?;
                Ok(current.is_some_and(|current| current != owner))
            }
            // The payload stays in place until it is repaired or deleted.
            Err(Error::DamagedPayload { .. }) => Ok(true),
            Err(error) if error.is_corrupt() => {
                tracing::error!(shard = %space.shard, %error, "cannot compact corrupt payload");
                work.corrupt_shards.insert(space.shard);
                Ok(true)
            }
            Err(error) => Err(error),
        }
    }

    fn read(
        &self,
        segment: SegmentId,
        offset: u32,
        owner: &Bytes,
        space: Space,
    ) -> Result<PayloadLookup, Error> {
        let Some(value) = self.engine.get(Family::State, owner)? else {
            return Ok(PayloadLookup::Dangling);
        };
        let from = match BatchRow::decode(&value)?.payload {
            PayloadRef::Stored(at) if (at.segment, at.offset) == (segment, offset) => at,
            PayloadRef::Stored(_) | PayloadRef::Inline(_) => return Ok(PayloadLookup::Dangling),
        };
        // Skip payloads outside the shard's current state: they belong to a snapshot being
        // installed, or to old state awaiting deletion.
        if current_space(self.engine.as_ref(), space.shard)? != space {
            return Ok(PayloadLookup::InactiveSpace);
        }
        Ok(PayloadLookup::LivePayload(from, self.payloads.read(from)?))
    }

    /// Copies payloads that are still in use to the newest segment file, and returns their new
    /// locations.
    fn copy(&self, live: &[LivePayload]) -> Result<BTreeMap<Space, Vec<Relocation>>, Error> {
        let mut by_space: BTreeMap<Space, Vec<&LivePayload>> = BTreeMap::new();
        for item in live {
            by_space.entry(item.space).or_default().push(item);
        }
        let mut copied = BTreeMap::new();
        for (space, live) in by_space {
            let payloads: Vec<_> = live.iter().map(|item| item.payload.clone()).collect();
            let locations = self.payloads.append(space.shard, &payloads)?;
            assert_eq!(locations.len(), live.len(), "append must return one location per payload");
            let relocation = |(item, to): (&LivePayload, PayloadLocation)| Relocation {
                owner: item.owner.clone(),
                from: item.from,
                to,
            };
            copied.insert(space, live.into_iter().zip(locations).map(relocation).collect());
        }
        Ok(copied)
    }

    /// Points rows at the new copies of their payloads. Skips rows that were changed or deleted in
    /// the meantime.
    fn update_rows(
        &self,
        copied: BTreeMap<Space, Vec<Relocation>>,
        with_shard_lock: &(dyn Fn(ShardId, &mut dyn FnMut()) + Send + Sync),
    ) -> Result<u64, Error> {
        let mut moved = 0;
        for (space, relocations) in copied {
            for chunk in relocations.chunks(ROWS_PER_LOCK) {
                let mut result = Ok(0);
                with_shard_lock(space.shard, &mut || {
                    result = self.accounting.relocate(self.engine.as_ref(), space, chunk);
                });
                moved += result?;
            }
        }
        Ok(moved)
    }
}

/// Whether a payload in a segment file is still in use, and if not, why.
enum PayloadLookup {
    LivePayload(PayloadLocation, Bytes),
    /// The payload is not part of the shard's current state. It belongs to a snapshot being
    /// installed, or to old state awaiting deletion.
    InactiveSpace,
    /// The row that referred to the payload was deleted, or now refers to another payload.
    Dangling,
}

#[cfg(test)]
mod tests;
