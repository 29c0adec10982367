//! Derives the cluster time from the wall clocks of all nodes.
//!
//! Every second, each node polls the clocks of its peers over the Raft connections. A running node
//! advances the cluster time with its monotonic clock. A quorum of agreeing wall clocks can adjust
//! it gradually; a single clock has no effect, and it never jumps. Shard leaders use it to
//! timestamp commands: see [`ShardClock`](crate::shard::ShardClock).
//!
//! If most wall clocks jump (for example, after a laptop resumes), the cluster time needs hours to
//! catch up. Meanwhile, timestamps sent to or received from clients are adjusted by
//! [`Clocks::skew_ms`].
//!
//! `agreement` computes the time; `report` logs which clocks are wrong.

mod agreement;
#[cfg(test)]
pub(crate) mod fixture;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_lock::Mutex;
use kontiki_proto::node::ClockReading;
use kontiki_storage::id::NodeId;
use tokio::time::Instant;

pub(crate) use self::agreement::SLEW;
use self::agreement::{ClockSamples, Reading, corrected_time, quorum_lower_bound, quorum_reading};
use self::report::{ClockEvent, ClockReporter};
use crate::host::Clock;
use crate::metrics::Metrics;

/// The interval at which peer clocks are polled and the cluster time is corrected.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Peer clock readings older than this are ignored.
const STALE_MS: i64 = 10_000;
/// Maximum age of the peer clock readings that are used to detect a clock jump. An older reading
/// may come from a clock that has since been corrected, and could create a false majority.
const FRESH_MS: i64 = 2_500;
/// Clocks are assumed to drift apart by at most 1 ms in this many milliseconds.
const DRIFT_DIVISOR: i64 = 1_000;
/// Sentinel for a time offset that has no value yet.
const UNKNOWN: i64 = i64::MIN;

/// The offset of a node's wall clock from the cluster time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockOffset {
    /// The node that the clock belongs to.
    pub node: NodeId,
    /// Milliseconds by which the node's clock is ahead of the cluster time; negative if it is
    /// behind.
    pub offset_ms: i64,
    /// Measurement uncertainty in either direction, caused by network latency.
    pub uncertainty_ms: i64,
}

/// Tracks the clocks of all nodes and maintains this node's estimate of the cluster time.
pub(crate) struct Clocks {
    own: NodeId,
    wall: Clock,
    apart_ms_max: i64,
    metrics: Metrics,
    /// The zero point of the monotonic clock.
    origin: Instant,
    /// Add this to the local monotonic clock to get the time that the cluster agrees on. Initially
    /// [`UNKNOWN`].
    ahead_ms: AtomicI64,
    /// Set after the nodes' wall clocks have jumped: add it to the monotonic clock to get their new
    /// time. Otherwise [`UNKNOWN`].
    stepped_ms: AtomicI64,
    /// Whether this node is the only member, in which case its own clock is the majority.
    is_single_node: AtomicBool,
    state: Mutex<ClockState>,
}

#[derive(Default)]
struct ClockState {
    /// All known nodes of the cluster.
    members: BTreeSet<NodeId>,
    peers: BTreeMap<NodeId, PeerClocks>,
    /// When the cluster's agreed time was last adjusted, on this node's monotonic clock.
    corrected_ms: i64,
    reporter: ClockReporter,
}

/// A peer's clock readings, as offsets from this node's monotonic clock.
#[derive(Clone, Copy)]
struct PeerClocks {
    wall: Reading,
    time: Option<Reading>,
    received_ms: i64,
}

impl Clocks {
    pub(crate) fn new(
        own: NodeId,
        wall: Clock,
        options: &crate::Options,
        metrics: Metrics,
    ) -> Arc<Self> {
        Arc::new(Self {
            own,
            wall,
            apart_ms_max: i64::try_from(options.clocks_apart_ms_max).unwrap_or(i64::MAX),
            metrics,
            origin: Instant::now(),
            ahead_ms: AtomicI64::new(UNKNOWN),
            stepped_ms: AtomicI64::new(UNKNOWN),
            is_single_node: AtomicBool::new(false),
            state: Mutex::default(),
        })
    }

    /// Converts an instant to milliseconds on the monotonic clock.
    fn monotonic_ms(&self, at: Instant) -> i64 {
        let since = at.saturating_duration_since(self.origin);
        i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
    }

    /// Returns this node's uncorrected wall clock time.
    pub(crate) fn wall_ms(&self) -> i64 {
        (self.wall)()
    }

    /// Returns the latest time that a quorum of recently read wall clocks has reached or, with
    /// fewer readings, the earliest one. A minority cannot move this time into the future.
    pub(crate) fn quorum_wall_ms(&self) -> i64 {
        let now = self.monotonic_ms(Instant::now());
        let ClockSamples { walls, quorum, .. } =
            self.collect_samples(&self.state.lock(), now, STALE_MS);
        let earliest = || walls.iter().map(|wall| wall.at_ms).fold(self.wall_ms(), i64::min);
        quorum_lower_bound(&walls, quorum).unwrap_or_else(earliest)
    }

    /// Returns the cluster time in milliseconds since the Unix epoch. `None` until a running peer
    /// has reported it or a quorum of wall clocks agrees.
    pub(crate) fn time_ms(&self) -> Option<i64> {
        let ahead = self.ahead_ms.load(Ordering::Acquire);
        (ahead != UNKNOWN).then(|| ahead.saturating_add(self.monotonic_ms(Instant::now())))
    }

    /// Returns how far the wall clocks of a majority of nodes are ahead of the cluster time;
    /// negative if behind. A difference within the tolerance is reported as 0.
    pub(crate) fn skew_ms(&self) -> i64 {
        if self.is_single_node.load(Ordering::Acquire) {
            let skew_ms = self.time_ms().map_or(0, |time| self.wall_ms().saturating_sub(time));
            return if skew_ms.saturating_abs() > self.apart_ms_max { skew_ms } else { 0 };
        }
        match self.stepped_ms.load(Ordering::Acquire) {
            UNKNOWN => 0,
            stepped_ms => stepped_ms.saturating_sub(self.ahead_ms.load(Ordering::Acquire)),
        }
    }

    /// Converts a wall clock time to the cluster's agreed time. The two differ after the nodes'
    /// clocks have jumped.
    pub(crate) fn time_at_wall_ms(&self, wall_ms: i64) -> i64 {
        let skew_ms = self.skew_ms();
        let at_ms = wall_ms.saturating_sub(skew_ms);
        let wait_ms = self.time_ms().map_or(0, |time| at_ms.saturating_sub(time).max(0));
        // The cluster time slowly approaches the wall clocks, so subtract only the skew that will
        // remain at `wall_ms`.
        at_ms.saturating_add(skew_ms.clamp(-wait_ms / SLEW, wait_ms / SLEW))
    }

    /// Detects whether most nodes' wall clocks have jumped away from the cluster's agreed time.
    /// Keeps the previous result if the clocks disagree.
    fn detect_step(&self, state: &ClockState) {
        let is_single_node = state.members.len() == 1 && state.members.contains(&self.own);
        self.is_single_node.store(is_single_node, Ordering::Release);
        let Some(time_ms) = self.time_ms() else { return };
        let now = self.monotonic_ms(Instant::now());
        let samples = self.collect_samples(state, now, FRESH_MS);
        let Some(wall) = quorum_reading(&samples.walls, samples.quorum, self.apart_ms_max) else {
            return;
        };
        let apart_ms = wall.at_ms.saturating_sub(time_ms).saturating_abs();
        let has_stepped = apart_ms.saturating_sub(wall.uncertainty_ms) > self.apart_ms_max;
        let stepped_ms = if has_stepped { wall.at_ms.saturating_sub(now) } else { UNKNOWN };
        self.stepped_ms.store(stepped_ms, Ordering::Release);
    }

    /// Adds nodes whose clocks count toward the majority. Never removes any: the list may come from
    /// a stale catalog, and too few members would make the quorum too small.
    pub(crate) fn add_members(&self, members: impl Iterator<Item = NodeId>) {
        let mut state = self.state.lock();
        state.members.extend(members);
        self.refresh(&mut state);
    }

    /// Replaces the member list with the complete set of cluster nodes.
    pub(crate) fn set_members(&self, members: impl Iterator<Item = NodeId>) {
        let mut state = self.state.lock();
        state.members = members.collect();
        let ClockState { members, peers, .. } = &mut *state;
        peers.retain(|peer, _| members.contains(peer));
        self.refresh(&mut state);
    }

    /// Returns the local clock reading to send to a peer.
    pub(crate) fn reading(&self) -> ClockReading {
        ClockReading { wall_ms: self.wall_ms(), time_ms: self.time_ms() }
    }

    /// Records a peer's response to a clock request that was sent at `sent`.
    pub(crate) fn record_reading(&self, peer: NodeId, sent: Instant, response: ClockReading) {
        let (sent, now) = (self.monotonic_ms(sent), self.monotonic_ms(Instant::now()));
        // The peer read its clock at some point in the round trip; 1 ms is added for rounding.
        let uncertainty_ms = (now - sent) / 2 + 1;
        let read = |ms: i64| Reading { at_ms: ms, uncertainty_ms }.shifted(-(sent + now) / 2);
        let new = PeerClocks {
            wall: read(response.wall_ms),
            time: response.time_ms.map(read),
            received_ms: now,
        };
        let mut state = self.state.lock();
        if !state.members.contains(&peer) {
            return;
        }
        let kept = state.peers.get(&peer).and_then(|old| old.aged_if_better(new));
        state.peers.insert(peer, kept.unwrap_or(new));
        self.refresh(&mut state);
    }

    /// Returns what each node's clocks should show at `now`, extrapolated from readings younger
    /// than `age_ms_max`.
    fn collect_samples(&self, state: &ClockState, now: i64, age_ms_max: i64) -> ClockSamples {
        let peers = state.peers.values().filter(|peer| now - peer.received_ms < age_ms_max);
        let (walls, times): (Vec<Reading>, Vec<Option<Reading>>) =
            peers.map(|peer| (peer.wall.shifted(now), peer.time.map(|t| t.shifted(now)))).unzip();
        let own = state.members.contains(&self.own).then(|| Reading::exact(self.wall_ms()));
        ClockSamples {
            quorum: state.members.len() / 2 + 1,
            walls: own.into_iter().chain(walls).collect(),
            times: times.into_iter().flatten().collect(),
            apart_ms_max: self.apart_ms_max,
        }
    }

    /// Computes the cluster's agreed time if it is still unknown, and checks whether the nodes'
    /// wall clocks have jumped.
    fn refresh(&self, state: &mut ClockState) {
        if self.ahead_ms.load(Ordering::Acquire) == UNKNOWN {
            self.correct(state);
        }
        self.detect_step(state);
    }

    fn correct(&self, state: &mut ClockState) {
        let now = self.monotonic_ms(Instant::now());
        let samples = self.collect_samples(state, now, STALE_MS);
        let before = self.ahead_ms.load(Ordering::Acquire);
        let time = (before != UNKNOWN).then(|| before.saturating_add(now));
        let elapsed = now - std::mem::replace(&mut state.corrected_ms, now);
        let wall_ms = self.wall_ms();
        let Some(time_ms) = corrected_time(time, wall_ms, &samples, elapsed) else { return };
        self.ahead_ms.store(time_ms.saturating_sub(now), Ordering::Release);
        if time.is_none() {
            tracing::info!(time_ms, wall_ms, "cluster time established");
        }
    }

    /// Corrects the cluster time and logs clocks that became wrong or recovered.
    pub(crate) fn tick(&self) {
        let mut state = self.state.lock();
        self.correct(&mut state);
        self.detect_step(&state);
        let time = self.time_ms();
        let offsets = self.offsets_from(&state, time.unwrap_or_else(|| self.wall_ms()));
        let own = offsets.iter().find(|offset| offset.node == self.own);
        let own_ms = own.map_or(0, |offset| offset.offset_ms);
        self.metrics.clock_offset.set(own_ms as f64 / 1_000.0);
        let quorum = state.members.len() / 2 + 1;
        let events = state.reporter.check(&offsets, time.is_some(), quorum, self.apart_ms_max);
        drop(state);
        events.iter().for_each(ClockEvent::log);
    }

    /// Returns how far each recently measured node clock is from the time that the cluster agrees
    /// on. Empty until the cluster has agreed.
    pub(crate) fn offsets(&self) -> Vec<ClockOffset> {
        let time = self.time_ms();
        time.map_or_else(Vec::new, |time| self.offsets_from(&self.state.lock(), time))
    }

    fn offsets_from(&self, state: &ClockState, time_ms: i64) -> Vec<ClockOffset> {
        let now = self.monotonic_ms(Instant::now());
        let recent = state.peers.iter().filter(|(_, peer)| now - peer.received_ms < STALE_MS);
        let peers = recent.map(|(node, peer)| (*node, peer.wall.shifted(now)));
        let own = (self.own, Reading::exact(self.wall_ms()));
        let offset = |(node, wall): (NodeId, Reading)| ClockOffset {
            node,
            offset_ms: wall.at_ms.saturating_sub(time_ms),
            uncertainty_ms: wall.uncertainty_ms,
        };
        let mut offsets: Vec<ClockOffset> = peers.chain([own]).map(offset).collect();
        offsets.sort_unstable_by_key(|offset| offset.node);
        offsets
    }
}

impl PeerClocks {
    /// Returns this earlier reading of a peer's clocks if it agrees with `new` and is more precise,
    /// even after allowing for clock drift.
    fn aged_if_better(&self, new: Self) -> Option<Self> {
        let age = new.received_ms - self.received_ms;
        let aged = |reading: Reading| Reading {
            uncertainty_ms: reading.uncertainty_ms + age / DRIFT_DIVISOR + 1,
            ..reading
        };
        let agrees = |old: Reading, new: Reading| {
            old.earliest_ms() <= new.latest_ms() && new.earliest_ms() <= old.latest_ms()
        };
        let (wall, time) = (aged(self.wall), self.time.map(aged));
        let same_time = match (time, new.time) {
            (Some(old), Some(new)) => agrees(old, new),
            (old, new) => old == new,
        };
        let better =
            wall.uncertainty_ms < new.wall.uncertainty_ms && agrees(wall, new.wall) && same_time;
        better.then_some(Self { wall, time, received_ms: new.received_ms })
    }
}

/// Corrects the cluster time every second until the node is dropped.
pub(crate) async fn run(clocks: Weak<Clocks>) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(clocks) = clocks.upgrade() else { return };
        clocks.tick();
    }
}

#[cfg(test)]
mod tests;
