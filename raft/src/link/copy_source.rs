//! The storage and the rate limit that all snapshots and range copies of a sending node share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kontiki_lock::Mutex;
use kontiki_storage::id::NodeId;
use prometheus_client::metrics::counter::Counter;
use tokio::time::Instant;

use crate::damage::DamageMonitor;
use crate::load::Load;
use crate::log::transfers::Transfer;
use crate::metrics::Metrics;
use crate::options::Options;
use crate::snapshot::{LiveSnapshot, RowReader, Staging};

/// How often a delayed part checks whether its copy has become urgent, or the rate has changed.
const URGENCY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The limits of the pause after a copy has failed for a reason that lasts.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// The sending side of a node's copies.
pub(crate) struct CopySource {
    pub(crate) staging: Staging,
    pub(crate) damage: Arc<DamageMonitor>,
    load: Arc<Load>,
    part_bytes: usize,
    /// The configured rate limit; 0 if there is none.
    configured_rate: u64,
    /// The rate limit in effect, which a throttle may have lowered.
    bytes_per_second: AtomicU64,
    /// When the rate limit allows the next part.
    next_part_at: Mutex<Instant>,
    /// When copies to each node may start again.
    paused_until: Mutex<BTreeMap<NodeId, Instant>>,
    allows_ranges: AtomicBool,
    sent_bytes: Counter,
}

impl CopySource {
    pub(crate) fn new(
        staging: Staging,
        damage: Arc<DamageMonitor>,
        load: Arc<Load>,
        options: &Options,
        metrics: &Metrics,
    ) -> Self {
        Self {
            staging,
            damage,
            load,
            part_bytes: options.snapshot_part_bytes,
            configured_rate: options.copy_bytes_per_second,
            bytes_per_second: AtomicU64::new(options.copy_bytes_per_second),
            next_part_at: Mutex::new(Instant::now()),
            paused_until: Mutex::default(),
            allows_ranges: AtomicBool::new(false),
            sent_bytes: metrics.copy_sent_bytes.clone(),
        }
    }

    pub(crate) fn allow_ranges(&self) {
        self.allows_ranges.store(true, Ordering::Relaxed);
    }

    pub(crate) fn allows_ranges(&self) -> bool {
        self.allows_ranges.load(Ordering::Relaxed)
    }

    /// Lowers the rate limit to `throttle`, or restores the configured one.
    pub(crate) fn throttle(&self, throttle: Option<u64>) {
        let configured = Some(self.configured_rate).filter(|rate| *rate > 0);
        let rate =
            throttle.map(|rate| rate.max(1)).into_iter().chain(configured).min().unwrap_or(0);
        let mut next = self.next_part_at.lock();
        if self.bytes_per_second.swap(rate, Ordering::Relaxed) != rate {
            *next = Instant::now();
        }
    }

    /// Delays the next copies of all shards to `node`, after one has failed that took `attempt`.
    /// This node can remove segments only while none of its shards has a snapshot open.
    pub(crate) fn pause(&self, node: NodeId, attempt: Duration) {
        let until = Instant::now() + (attempt * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        let mut paused = self.paused_until.lock();
        paused.retain(|_, until| *until > Instant::now());
        paused.entry(node).and_modify(|at| *at = until.max(*at)).or_insert(until);
    }

    /// Returns the end of the [pause](Self::pause) of copies to `node`, if one is in effect.
    pub(crate) fn paused_until(&self, node: NodeId) -> Option<Instant> {
        let paused = self.paused_until.lock();
        paused.get(&node).copied().filter(|until| *until > Instant::now())
    }

    pub(crate) fn reader(&self, live: LiveSnapshot) -> RowReader {
        RowReader::new(live, self.staging.payloads.clone(), self.part_bytes)
    }

    /// Returns the rate limit in effect; 0 if there is none.
    pub(super) fn rate(&self) -> u64 {
        self.bytes_per_second.load(Ordering::Relaxed)
    }

    /// Counts `bytes` against the rate limit, and returns when it allows more; `None` if there is
    /// no limit. Callers first wait for an earlier result, or failing ones would delay all others.
    pub(super) fn reserve(&self, bytes: u64) -> Option<Instant> {
        let rate = Some(self.rate()).filter(|rate| *rate > 0)?;
        let mut next = self.next_part_at.lock();
        *next = (*next).max(Instant::now()) + Duration::from_secs_f64(bytes as f64 / rate as f64);
        Some(*next)
    }

    /// Waits until clients and the rate limit allow a part of `bytes`, and counts it as sent.
    pub(crate) async fn admit(&self, transfer: &Transfer, bytes: u64) {
        if !transfer.is_urgent() {
            self.load.yield_to_clients(bytes).await;
        }
        let rate = self.rate();
        let is_limited = || self.rate() == rate && !transfer.is_urgent();
        if is_limited()
            && let Some(due) = self.reserve(0)
        {
            while Instant::now() < due && is_limited() {
                transfer.advance(0);
                tokio::time::sleep_until(due.min(Instant::now() + URGENCY_CHECK_INTERVAL)).await;
            }
            self.reserve(if is_limited() { bytes } else { 0 });
        }
        transfer.advance(bytes);
        self.sent_bytes.inc_by(bytes);
    }
}
