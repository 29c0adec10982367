//! Schedules erasure, which removes deleted data from the disk within `raft.erasure_deadline_ms`.
//!
//! A pass covers everything that was deleted before it started. It waits until the Raft logs no
//! longer hold their entries of that time, and then has the storage erase its files. Segments and
//! rows have separate passes, because their costs differ widely.

use std::collections::BTreeMap;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use kontiki_storage::compaction::{Compactor, SegmentPass};
use kontiki_storage::engine::Sequence;
use kontiki_storage::erasure::{Outcome, RowsRequest};
use kontiki_storage::id::{ReplicaId, ShardId};
use kontiki_storage::{Error, Family, WriteBatch, key};

use crate::node::RaftNode;
use crate::shard::Shard;

/// Limits the average cost of the passes that the deadline does not require, for each target.
const COST_BYTES_PER_SECOND: u64 = 256 << 10;

/// Minimum time between the starts of two such passes.
const INTERVAL_MS_MIN: u64 = 20_000;

/// The files that a pass erases. The numbers are part of stored keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    Segments = 0,
    Rows = 1,
}

/// The stored schedule of one target:
/// `[erased_ms i64][started_ms i64][interval_ms u64][upto u64][is_running u8]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Schedule {
    /// All data that was deleted before this cluster time has been erased.
    erased_ms: i64,
    /// The cluster time at which the latest pass started.
    started_ms: i64,
    /// The time from that start to the next one, unless the deadline requires an earlier pass.
    interval_ms: u64,
    /// The last write that the running pass over rows covers; 0 while it waits for the logs.
    upto: u64,
    is_running: bool,
}

impl Schedule {
    /// Creates the schedule of a node that has none. Earlier deletions count from now.
    fn new(now_ms: i64) -> Self {
        let (erased_ms, started_ms) = (now_ms, now_ms);
        Self { erased_ms, started_ms, interval_ms: INTERVAL_MS_MIN, upto: 0, is_running: false }
    }

    fn decode(mut row: Bytes) -> Option<Self> {
        Some(Self {
            erased_ms: row.try_get_i64().ok()?,
            started_ms: row.try_get_i64().ok()?,
            interval_ms: row.try_get_u64().ok()?,
            upto: row.try_get_u64().ok()?,
            is_running: row.try_get_u8().ok()? == 1,
        })
    }

    fn encode(&self) -> Bytes {
        let mut row = BytesMut::new();
        row.put_i64(self.erased_ms);
        row.put_i64(self.started_ms);
        row.put_u64(self.interval_ms);
        row.put_u64(self.upto);
        row.put_u8(self.is_running.into());
        row.freeze()
    }

    /// Returns the age of the oldest deletion whose data may still be on the disk.
    fn lag_ms(&self, now_ms: i64) -> u64 {
        u64::try_from(now_ms - self.erased_ms).unwrap_or(0)
    }

    /// Whether a pass should start. One that starts within half of the deadline has the other half
    /// to erase the data that its predecessor just missed.
    fn is_due(&self, now_ms: i64, deadline_ms: u64, has_changes: bool) -> bool {
        let elapsed_ms = now_ms.abs_diff(self.started_ms);
        elapsed_ms >= deadline_ms / 2 || (has_changes && elapsed_ms >= self.interval_ms)
    }

    /// Whether the running pass should hurry. A failure can last for months, so after a missed
    /// deadline each retry first leaves the logs to absent followers for a while.
    fn is_urgent(&self, now_ms: i64, deadline_ms: u64, is_retry: bool) -> bool {
        let lag_ms = self.lag_ms(now_ms);
        if is_retry && lag_ms > deadline_ms {
            return now_ms.abs_diff(self.started_ms) >= deadline_ms / 4;
        }
        lag_ms >= deadline_ms / 4 * 3
    }

    fn finish(&mut self, outcome: &Outcome, deadline_ms: u64) {
        self.interval_ms = INTERVAL_MS_MIN.max(outcome.cost_bytes / COST_BYTES_PER_SECOND * 1_000);
        match outcome.failure {
            None => self.erased_ms = self.started_ms,
            // Leave time for several attempts before the deadline.
            Some(_) => self.interval_ms = self.interval_ms.min(deadline_ms / 16),
        }
        (self.upto, self.is_running) = (0, false);
    }
}

/// Makes a running pass over rows choose its last write again, because a salvaged store numbers its
/// writes anew.
pub(crate) fn forget_sequence(engine: &dyn kontiki_storage::Engine) -> Result<(), Error> {
    let row_key = key::erasure(Target::Rows as u8);
    let stored = engine.get(Family::State, &row_key)?.and_then(Schedule::decode);
    let Some(schedule) = stored else { return Ok(()) };
    let mut batch = WriteBatch::new();
    batch.put(Family::State, row_key, Schedule { upto: 0, ..schedule }.encode());
    engine.write(batch).map(drop)
}

/// The progress of a replica. No data is deleted unless it changes.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Position {
    replica: ReplicaId,
    applied: u64,
    last: u64,
}

type Positions = BTreeMap<ShardId, Position>;

struct Pass {
    /// `None` in a pass over rows.
    segments: Option<SegmentPass>,
    /// The replicas at the start of the pass, or when it was resumed after a restart.
    positions: Positions,
    is_resumed: bool,
    /// Whether the logs have been purged up to those positions.
    is_purged: bool,
}

/// The passes over one target.
struct Passes {
    target: Target,
    schedule: Schedule,
    running: Option<Pass>,
    /// The replicas at the start of the last pass, if that was complete.
    covered: Option<Positions>,
    is_urgent: bool,
    /// Whether the last pass failed.
    is_retry: bool,
}

/// The erasure of one node.
pub(crate) struct Erasure {
    passes: [Passes; 2],
    is_overdue: bool,
}

impl Erasure {
    pub(crate) fn load(node: &RaftNode) -> Self {
        let passes = [Target::Segments, Target::Rows].map(|target| Passes::load(node, target));
        Self { passes, is_overdue: false }
    }

    /// Returns the index up to which a log must be purged now to meet the deadline, or 0.
    pub(crate) fn purge_target(&self, shard: &Shard) -> u64 {
        let urgent = self.passes.iter().filter(|passes| passes.is_urgent);
        let positions = urgent.filter_map(|it| it.running.as_ref()?.positions.get(&shard.id()));
        positions.filter(|at| at.replica == shard.replica()).map(|at| at.last).max().unwrap_or(0)
    }

    /// Does a bounded amount of erasure. Call this about once a second, between compaction steps.
    pub(crate) async fn step(&mut self, node: &RaftNode, compactor: &Compactor) {
        let deadline_ms = node.0.options.erasure_deadline_ms;
        if deadline_ms > 0 && !node.0.admission.is_stopping() {
            for passes in &mut self.passes {
                // The engine has failed, which another task reports.
                if let Err(error) = passes.step(node, compactor).await {
                    tracing::debug!(%error, "erasure stopped");
                }
            }
        }
        let now_ms = node.time_ms();
        let lag_ms = self.passes.iter().map(|it| it.schedule.lag_ms(now_ms)).fold(0, u64::max);
        node.0.metrics.erasure_lag.set(lag_ms / 1_000);
        node.0.metrics.erasure_deadline.set(deadline_ms / 1_000);
        let is_overdue = deadline_ms > 0 && lag_ms > deadline_ms;
        if is_overdue && !self.is_overdue {
            tracing::warn!(
                lag_ms,
                deadline_ms,
                "deleted data may be on the disk for longer than raft.erasure_deadline_ms; check \
                 for stopped replicas, long backups and low disk space"
            );
        }
        self.is_overdue = is_overdue;
    }
}

impl Passes {
    fn load(node: &RaftNode, target: Target) -> Self {
        let row = node.0.staging.engine.get(Family::State, &key::erasure(target as u8));
        let stored = row.ok().flatten().and_then(Schedule::decode);
        let schedule = stored.unwrap_or_else(|| Schedule::new(node.time_ms()));
        let (is_urgent, is_retry) = (false, false);
        let passes = Self { target, schedule, running: None, covered: None, is_urgent, is_retry };
        if stored.is_none() {
            // A failed write poisons the engine, which another task reports.
            let _ = passes.save(node);
        }
        passes
    }

    fn save(&self, node: &RaftNode) -> Result<(), Error> {
        let mut batch = WriteBatch::new();
        batch.put(Family::State, key::erasure(self.target as u8), self.schedule.encode());
        node.0.staging.engine.write(batch).map(|_| ())
    }

    async fn step(&mut self, node: &RaftNode, compactor: &Compactor) -> Result<(), Error> {
        let (options, now_ms) = (&node.0.options, node.time_ms());
        if self.running.is_none() {
            self.start_if_due(node, compactor, now_ms)?;
        }
        let is_urgent = self.schedule.is_urgent(now_ms, options.erasure_deadline_ms, self.is_retry);
        self.is_urgent = is_urgent;
        let Some(pass) = &mut self.running else { return Ok(()) };
        if !pass.is_purged {
            if !is_purged(node, &pass.positions) {
                return Ok(());
            }
            // A journaled copy would stay in the rows, and a restart would write it back.
            node.commits().journal.checkpoint().await?;
            pass.is_purged = true;
        }
        let engine = &node.0.staging.engine;
        let outcome = match &mut pass.segments {
            Some(segments) => compactor.erase(segments, is_urgent).await?,
            None => {
                if self.schedule.upto == 0 {
                    self.schedule.upto = engine.sync().await?.0;
                    self.save(node)?;
                }
                let (upto, free_bytes_min) =
                    (Sequence(self.schedule.upto), options.free_bytes_propose_min);
                engine.erase(RowsRequest { upto, is_urgent, free_bytes_min })
            }
        };
        outcome.map_or(Ok(()), |outcome| self.finish(node, &outcome))
    }

    fn start_if_due(
        &mut self,
        node: &RaftNode,
        compactor: &Compactor,
        now_ms: i64,
    ) -> Result<(), Error> {
        let Some(current) = positions(node) else { return Ok(()) };
        let has_changes = self.covered.as_ref() != Some(&current);
        if !has_changes {
            self.schedule.erased_ms = now_ms;
        }
        let (is_resumed, deadline_ms) =
            (self.schedule.is_running, node.0.options.erasure_deadline_ms);
        if !is_resumed && !self.schedule.is_due(now_ms, deadline_ms, has_changes) {
            return Ok(());
        }
        // The rows of an abandoned snapshot may hold data that was deleted since.
        crate::maintenance::discard_stale(node);
        let started_ms = if is_resumed { self.schedule.started_ms } else { now_ms };
        let segments =
            (self.target == Target::Segments).then(|| compactor.begin_erasure(started_ms));
        // Read the logs after the segments, so that no later entry refers to a payload of the pass.
        let Some(positions) = positions(node) else { return Ok(()) };
        let is_purged = self.schedule.upto > 0;
        self.running = Some(Pass { segments, positions, is_resumed, is_purged });
        (self.schedule.started_ms, self.schedule.is_running) = (started_ms, true);
        self.save(node)
    }

    fn finish(&mut self, node: &RaftNode, outcome: &Outcome) -> Result<(), Error> {
        if let Some(error) = &outcome.failure {
            tracing::warn!(files = ?self.target, %error, "failed to erase deleted data; retrying");
        }
        let pass = self.running.take().filter(|it| !it.is_resumed && outcome.failure.is_none());
        self.covered = pass.map(|pass| pass.positions);
        self.is_retry = outcome.failure.is_some();
        self.schedule.finish(outcome, node.0.options.erasure_deadline_ms);
        self.save(node)
    }
}

/// Returns all replicas; `None` if a log could be missed, because it is being created or dropped or
/// has failed to open.
fn replicas(node: &RaftNode) -> Option<Vec<Shard>> {
    let _lifecycle = node.0.lifecycle.try_lock().ok()?;
    (!node.has_unopened_log()).then(|| node.shards())
}

fn positions(node: &RaftNode) -> Option<Positions> {
    let position = |shard: &Shard| {
        let (replica, applied) = (shard.replica(), shard.applied().0);
        (shard.id(), Position { replica, applied, last: shard.0.log.last_stored() })
    };
    Some(replicas(node)?.iter().map(position).collect())
}

/// Whether all entries up to `positions` have been deleted from the engine.
fn is_purged(node: &RaftNode, positions: &Positions) -> bool {
    let has_purged = |shard: &Shard| {
        let position = positions.get(&shard.id()).filter(|at| at.replica == shard.replica());
        position.is_none_or(|at| {
            // A log that was truncated may never reach its former end.
            let (first, end) = shard.0.log.bounds();
            let last = at.last.min(end);
            // A pass can wait for days, so read the row only once the purge has begun.
            last == 0 || (first > last && shard.0.log.first_stored().is_ok_and(|it| it > last))
        })
    };
    replicas(node).is_some_and(|shards| shards.iter().all(has_purged))
}

#[cfg(test)]
mod tests;
