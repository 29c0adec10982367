//! Assigns the partitions to lanes, and keeps their positions. A lane fetches from one broker.
//!
//! A position is only a cache of the mirror's log end, on which each append is conditional. No
//! failure is final: a partition that cannot be copied reports why, and is tried again.

mod lane;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::try_join_all;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::source::{Cluster, Configs, Leader};
use super::{Migration, Offsets, PartitionKey};
use crate::monitor::Monitor;
use crate::{Error, now_ms};

/// Several lanes for each broker let the fetches of one overlap with the appends of another.
const LANES_PER_BROKER: usize = 3;

pub(super) struct Copier {
    link: Arc<Migration>,
    monitor: Arc<Monitor>,
    state: Mutex<State>,
    /// Notified when a leader has probably changed.
    pub needs_metadata: Notify,
}

#[derive(Default)]
struct State {
    partitions: BTreeMap<PartitionKey, Partition>,
    /// The broker's address and the number of each running lane.
    lanes: BTreeSet<(String, usize)>,
    /// Whether every selected topic is being copied.
    is_complete: bool,
}

#[derive(Debug, Clone)]
struct Partition {
    source: Arc<str>,
    /// The time for which the source keeps tombstones, if the topic is compacted.
    tombstone_ms: Option<u64>,
    leader: Option<Leader>,
    lane: usize,
    /// No batch from this offset on is copied, because its schema may be missing.
    ceiling: u64,
    progress: Progress,
}

/// The state that lanes change.
#[derive(Debug, Clone, Copy, Default)]
struct Progress {
    position: Option<Position>,
    /// Unknown until the first fetch.
    high_watermark: Option<u64>,
    stable_end: u64,
    retry_at: Option<Instant>,
}

/// The state of a mirror's partition.
#[derive(Debug, Clone, Copy)]
struct Position {
    log_start: u64,
    end: u64,
    epoch: Option<u32>,
    /// When the mirror was last caught up, or else when its copy began.
    synced_ms: i64,
    /// The same as the mirror has stored it, which is not updated after every fetch.
    stored_ms: i64,
}

fn subject((topic, number): &PartitionKey) -> String {
    format!("partition {topic}/{number}")
}

impl Copier {
    pub(super) fn new(link: Arc<Migration>, monitor: Arc<Monitor>) -> Self {
        Self { link, monitor, state: Mutex::default(), needs_metadata: Notify::new() }
    }

    /// Sets the partitions to copy, and starts the lanes of new brokers.
    pub(super) fn start(
        self: &Arc<Self>,
        cluster: &Cluster,
        ready: &BTreeMap<String, Configs>,
        lanes: &mut JoinSet<()>,
    ) {
        for (address, lane) in self.assign(cluster, ready) {
            lanes.spawn(Arc::clone(self).run_lane(address, lane));
        }
    }

    /// Fetches each partition once at its mirror's end, and reports its problem.
    pub(super) async fn fetch_once(
        &self,
        cluster: &Cluster,
        ready: &BTreeMap<String, Configs>,
    ) -> Result<(), Error> {
        let lanes = self.assign(cluster, ready).into_iter().map(|(address, lane)| async move {
            // The first round reads the positions.
            Box::pin(self.round(&address, self.due(&address, lane))).await?;
            Box::pin(self.round(&address, self.due(&address, lane))).await
        });
        try_join_all(Vec::from_iter(lanes)).await.map(drop)
    }

    /// Sets the partitions to copy, and returns the lanes that are new.
    fn assign(&self, cluster: &Cluster, ready: &BTreeMap<String, Configs>) -> Vec<(String, usize)> {
        let (mut state, mut lanes) = (self.state.lock(), Vec::new());
        let (mut previous, mut counts) = (std::mem::take(&mut state.partitions), BTreeMap::new());
        let ceiling = if self.link.registry.is_some() { 0 } else { u64::MAX };
        for (name, topic) in &cluster.topics {
            let Some(configs) = ready.get(name) else { continue };
            let (source, tombstone_ms) = (Arc::from(topic.source.as_str()), configs.tombstone_ms());
            for (number, leader) in (0..).zip(&topic.leaders) {
                let key = (name.clone(), number);
                let known = previous.remove(&key).filter(|known| known.source == source);
                let (ceiling, progress) =
                    known.map_or((ceiling, Progress::default()), |it| (it.ceiling, it.progress));
                let count: &mut usize =
                    counts.entry(leader.as_ref().map(|it| &it.address)).or_default();
                let (source, lane) = (Arc::clone(&source), *count % LANES_PER_BROKER);
                *count += 1;
                match leader {
                    Some(Leader { address, .. }) if state.lanes.insert((address.clone(), lane)) => {
                        lanes.push((address.clone(), lane));
                    }
                    Some(_) => {}
                    None => {
                        self.monitor.report(&subject(&key), Err::<(), _>("it has no leader"));
                    }
                }
                let leader = leader.clone();
                state.partitions.insert(
                    key,
                    Partition { source, tombstone_ms, leader, lane, ceiling, progress },
                );
            }
        }
        state.is_complete = ready.len() == cluster.topics.len();
        let removed: BTreeSet<String> = previous.keys().map(subject).collect();
        self.monitor.clear(|subject| removed.contains(subject));
        lanes
    }

    pub(super) fn set_ceilings(&self, ends: &Offsets) {
        for (key, partition) in &mut self.state.lock().partitions {
            partition.ceiling = ends.get(key).copied().unwrap_or(partition.ceiling);
        }
    }

    pub(super) fn report_progress(&self) {
        let state = self.state.lock();
        let all = || state.partitions.values().map(|partition| partition.progress);
        let lag = |it: Progress| Some(it.high_watermark?.saturating_sub(it.position?.end));
        self.monitor.set_backlog(all().map(lag).sum::<Option<u64>>().filter(|_| state.is_complete));
        let oldest = all().map(|it| it.position.map(|position| position.synced_ms)).min();
        if let Some(time_ms) = oldest.unwrap_or(Some(now_ms())).filter(|_| state.is_complete) {
            self.monitor.set_caught_up(time_ms);
        }
    }
}
