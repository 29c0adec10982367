//! The cache of cluster metadata: nodes, topics and partition leaders. It may be stale; a node that
//! is no longer the leader responds with NOT_LEADER.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use kontiki_proto::v1;
use tokio::time::Instant;

use crate::Options;

/// Time for which a node that failed to respond is tried last.
const AVOID_DURATION: Duration = Duration::from_secs(10);

/// The leader of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Leader {
    /// Node id of the leader; 0 if the partition has none.
    pub(crate) node_id: u32,
    pub(crate) epoch: u64,
}

#[derive(Debug, Clone)]
struct Topic {
    topic_id: u64,
    leaders: Vec<Leader>,
    fetched_at: Instant,
}

#[derive(Debug, Default)]
struct State {
    cluster_id: String,
    nodes: HashMap<u32, Arc<str>>,
    topics: HashMap<Arc<str>, Topic>,
    version: u64,
    /// The node that responded most recently. It is tried first.
    preferred: Option<Arc<str>>,
    /// Nodes that failed to respond, each with the time until which it is tried last.
    avoided: HashMap<Arc<str>, Instant>,
}

/// The metadata cache, shared by all tasks of a client.
#[derive(Debug)]
pub(crate) struct MetadataCache {
    bootstrap: Vec<Arc<str>>,
    max_age: Duration,
    topics_max: usize,
    state: RwLock<State>,
}

impl MetadataCache {
    pub(crate) fn new(options: &Options) -> Self {
        Self {
            bootstrap: options.bootstrap.iter().map(|address| Arc::from(&address[..])).collect(),
            max_age: Duration::from_millis(options.metadata_max_age_ms),
            topics_max: options.topics_max,
            state: RwLock::default(),
        }
    }

    /// Returns the addresses to try, without duplicates: the node that last responded, the known
    /// nodes, then the bootstrap addresses. Nodes that recently failed to respond come last.
    pub(crate) fn candidates(&self) -> Vec<Arc<str>> {
        let state = self.state.read().unwrap_or_else(PoisonError::into_inner);
        let mut all: Vec<Arc<str>> = state.preferred.iter().cloned().collect();
        let mut nodes: Vec<_> = state.nodes.iter().collect();
        nodes.sort_unstable_by_key(|(id, _)| **id);
        for address in nodes.into_iter().map(|(_, address)| address).chain(&self.bootstrap) {
            if !all.contains(address) {
                all.push(address.clone());
            }
        }
        if !state.avoided.is_empty() {
            let now = Instant::now();
            all.sort_by_key(|address| state.avoided.get(address).is_some_and(|end| *end > now));
        }
        all
    }

    /// Returns the node addresses to try, like [`Self::candidates`]. If `topic` has one partition
    /// and its leader is known and responsive, that leader comes first.
    pub(crate) fn candidates_near(&self, topic: Option<&str>) -> Vec<Arc<str>> {
        let mut all = self.candidates();
        if let Some(leader) = topic.and_then(|topic| self.usable_leader(topic)) {
            all.retain(|address| *address != leader);
            all.insert(0, leader);
        }
        all
    }

    /// Returns the leader of a single-partition topic, unless it is unknown or recently failed to
    /// respond.
    pub(crate) fn usable_leader(&self, topic: &str) -> Option<Arc<str>> {
        let leader = self.leader(topic, 0)?;
        let now = Instant::now();
        let avoided =
            self.read(|state| state.avoided.get(&leader).is_some_and(|until| *until > now));
        (!avoided).then_some(leader)
    }

    /// Records that a node has responded, so that it is tried first from now on.
    pub(crate) fn prefer(&self, address: &Arc<str>) {
        let known = self.read(|state| {
            state.preferred.as_ref() == Some(address) && !state.avoided.contains_key(address)
        });
        if !known {
            self.write(|state| {
                state.avoided.remove(address);
                state.preferred = Some(address.clone());
            });
        }
    }

    /// Rotates the node that is tried first to the next one by id. Skips nodes that recently failed
    /// to respond.
    pub(crate) fn prefer_next(&self) {
        self.write(|state| {
            let now = Instant::now();
            let mut nodes: Vec<_> = state.nodes.iter().collect();
            nodes.retain(|(_, address)| state.avoided.get(*address).is_none_or(|end| *end <= now));
            nodes.sort_unstable_by_key(|(id, _)| **id);
            let current = nodes
                .iter()
                .position(|(_, node_address)| state.preferred.as_ref() == Some(*node_address));
            let next = current.and_then(|index| nodes.get(index + 1)).or(nodes.first());
            if let Some(address) = next.map(|(_, address)| Arc::clone(address)) {
                state.preferred = Some(address);
            }
        });
    }

    /// Records that a node failed to respond, so that it is tried last for a while.
    pub(crate) fn avoid(&self, address: &Arc<str>) {
        self.write(|state| {
            let now = Instant::now();
            state.avoided.retain(|_, end| *end > now);
            state.avoided.insert(address.clone(), now + AVOID_DURATION);
            if state.preferred.as_ref() == Some(address) {
                state.preferred = None;
            }
        });
    }

    /// Updates the cache from a metadata response, keeping cached data that is newer.
    pub(crate) fn update(&self, response: &v1::MetadataResponse) {
        let now = Instant::now();
        self.write(|state| {
            if state.cluster_id != response.cluster_id {
                // Another cluster responded, so clear the cache. One restored from a backup has the
                // same topic ids, but its leader epochs start over.
                state.cluster_id.clone_from(&response.cluster_id);
                state.topics.clear();
                state.version = 0;
            }
            let outdated = response.version < state.version;
            if !outdated {
                state.version = response.version;
                let nodes = response.nodes.iter().filter(|node| !node.address.is_empty());
                state.nodes =
                    nodes.map(|node| (node.node_id, Arc::from(&node.address[..]))).collect();
            }
            for topic in &response.topics {
                let cached = state.topics.get(&topic.topic[..]);
                let expired = |cached: &Topic| now.duration_since(cached.fetched_at) > self.max_age;
                if outdated && cached.is_some_and(|cached| !expired(cached)) {
                    continue;
                }
                if topic.error.is_some() {
                    state.topics.remove(&topic.topic[..]);
                    continue;
                }
                let merged = merge(cached, topic, now);
                if state.topics.len() >= self.topics_max {
                    // The cache is full. Evict all topics; they are fetched again on demand.
                    state.topics.clear();
                }
                state.topics.insert(Arc::from(&topic.topic[..]), merged);
            }
        });
    }

    /// Updates a partition's leader from the hint in a NOT_LEADER error.
    pub(crate) fn update_leader(&self, topic: &str, partition: u32, hint: &v1::LeaderHint) {
        if hint.node_id == 0 || hint.address.is_empty() {
            return;
        }
        self.write(|state| {
            state.nodes.insert(hint.node_id, Arc::from(&hint.address[..]));
            let leaders = state.topics.get_mut(topic).map(|topic| &mut topic.leaders);
            if let Some(leader) = leaders.and_then(|all| all.get_mut(partition as usize)) {
                leader.node_id = hint.node_id;
            }
        });
    }

    /// Clears a partition's cached leader if it is the failed node at `address`.
    pub(crate) fn invalidate_leader(&self, topic: &str, partition: u32, address: &str) {
        self.write(|state| {
            let leaders = state.topics.get_mut(topic).map(|topic| &mut topic.leaders);
            if let Some(leader) = leaders.and_then(|all| all.get_mut(partition as usize)) {
                let node_address = state.nodes.get(&leader.node_id);
                if node_address.is_some_and(|node_address| &**node_address == address) {
                    leader.node_id = 0;
                }
            }
        });
    }

    /// Returns a topic's number of partitions and the time at which it was fetched.
    pub(crate) fn partitions(&self, topic: &str) -> Option<(u32, Instant)> {
        self.read(|state| {
            let topic = state.topics.get(topic)?;
            Some((u32::try_from(topic.leaders.len()).unwrap_or(u32::MAX), topic.fetched_at))
        })
    }

    /// Returns the address of a partition's leader, if known.
    pub(crate) fn leader(&self, topic: &str, partition: u32) -> Option<Arc<str>> {
        self.read(|state| {
            let leader = state.topics.get(topic)?.leaders.get(partition as usize)?;
            state.nodes.get(&leader.node_id).cloned()
        })
    }

    /// Whether a topic's metadata is missing or older than `age`.
    pub(crate) fn is_older(&self, topic: &str, age: Duration) -> bool {
        self.partitions(topic).is_none_or(|(_, fetched_at)| fetched_at.elapsed() > age)
    }

    /// Whether a topic's metadata is missing or older than `metadata_max_age_ms`.
    pub(crate) fn is_stale(&self, topic: &str) -> bool {
        self.is_older(topic, self.max_age)
    }

    fn read<T>(&self, inspect: impl FnOnce(&State) -> T) -> T {
        inspect(&self.state.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn write<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        change(&mut self.state.write().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Builds a topic's cache entry from a response, keeping cached leaders that have a newer epoch.
fn merge(cached: Option<&Topic>, response: &v1::TopicMetadata, now: Instant) -> Topic {
    let cached = cached.filter(|cached| cached.topic_id == response.topic_id);
    let mut leaders = vec![Leader::default(); response.partitions.len()];
    for info in &response.partitions {
        let Some(slot) = leaders.get_mut(info.partition as usize) else { continue };
        *slot = Leader { node_id: info.leader, epoch: info.leader_epoch };
        let known = cached.and_then(|cached| cached.leaders.get(info.partition as usize));
        if let Some(known) = known.filter(|known| known.epoch > slot.epoch) {
            *slot = *known;
        }
    }
    Topic { topic_id: response.topic_id, leaders, fetched_at: now }
}

#[cfg(test)]
mod tests;
