//! Keeps the backlog of an overloaded shard on the nodes that received it.
//!
//! A pipeline sends only the writes that fit into its [`WriteWindow`](kontiki_base::WriteWindow),
//! and holds the others. They have no envelope yet, so settlements can overtake them, and dropping
//! one leaves no gap in the order. Gateways stop reading writes while the node is congested.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kontiki_base::{Budget, Error, Share};
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use super::{ProposeOptions, Request, Router};

/// Bridges the moments in which a congested shard has room.
const CONGESTION_MS: u64 = 5_000;

/// The treatment of a command while its shard is overloaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// The command overtakes the writes that are held: settlements, commits and cleanup.
    Immediate,
    /// The command is held behind earlier writes, even beyond its deadline.
    Queued,
    /// Like `Queued`, and the write is dropped once it cannot finish before its deadline.
    Expiring,
}

/// The node's held writes.
pub(super) struct Backlog {
    bytes: Arc<Budget>,
    epoch: Instant,
    /// In milliseconds since `epoch`.
    congested_until_ms: AtomicU64,
}

impl Backlog {
    pub(super) fn new(bytes_max: usize) -> Self {
        let (bytes, epoch) = (Budget::new(bytes_max), Instant::now());
        Self { bytes, epoch, congested_until_ms: AtomicU64::new(0) }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.epoch.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    pub(super) fn record_congestion(&self) {
        self.congested_until_ms.store(self.now_ms() + CONGESTION_MS, Ordering::Relaxed);
    }
}

impl Request {
    /// Returns the time for which a leader may keep the command queued, if that is limited. The
    /// rest of the time is for the commit, or for the error to reach the caller.
    pub(super) fn expiry(&self, now: Instant) -> Option<Duration> {
        let ProposeOptions { admission, deadline, .. } = self.options;
        (admission == Admission::Expiring).then(|| deadline.saturating_duration_since(now) * 3 / 4)
    }
}

impl Router {
    /// Whether writes of this node have recently waited for an overloaded shard. A shard without a
    /// quorum does not count, so that it stops no writes to the others.
    pub fn is_congested(&self) -> bool {
        let backlog = &self.0.backlog;
        backlog.now_ms() < backlog.congested_until_ms.load(Ordering::Relaxed)
    }

    /// Whether a further write to the shard would be held.
    pub fn holds_writes(&self, shard: ShardId) -> bool {
        self.is_congested() && self.pipeline(shard).lock().window.is_full()
    }

    /// Returns the time before which a write to the shard is unlikely to finish, if it starts now.
    pub fn earliest_finish(&self, shard: ShardId) -> Instant {
        let time = self.is_congested().then(|| self.pipeline(shard).lock().window.write_time());
        Instant::now() + time.unwrap_or_default()
    }

    /// Returns the error for a command whose deadline has passed before it left this node.
    pub fn unsent_error(&self, shard: ShardId, admission: Admission) -> Error {
        self.pipeline(shard).unsent_error(self, admission)
    }

    /// Reserves memory for a held write, which can outlast its caller's reservation.
    pub(super) fn reserve_held(&self, request: &Request) -> Result<Share, Error> {
        let backlog = &self.0.backlog;
        backlog.record_congestion();
        let full = || self.throttled("broker.produce.in_flight_bytes_max", backlog.bytes.limit());
        backlog.bytes.try_reserve(request.bytes()).ok_or_else(full)
    }
}
