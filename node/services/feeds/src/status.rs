//! The state of a node's copiers that other tasks need. It is kept only in memory: after a leader
//! change, the new copier meets the same obstacle and reports it again.

use std::collections::BTreeMap;

use kontiki_state::partition::PositionKey;
use kontiki_storage::id::{PartitionId, SubscriptionId};
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;

/// Maximum number of copiers on a node. An idle one needs about 1 KiB.
pub(crate) const COPIERS_MAX: usize = 65_536;

/// The copiers that a node runs, in summary.
#[derive(Debug, Default)]
pub(crate) struct Assignment {
    /// The number of copiers of each partition.
    pub(crate) readers: BTreeMap<PartitionId, u32>,
    /// This feed and all newer ones have no copiers, because [`COPIERS_MAX`] is reached.
    pub(crate) omitted_from: Option<SubscriptionId>,
    /// The number of copiers that those feeds need.
    pub(crate) omitted: usize,
}

#[derive(Debug, Default)]
struct State {
    reasons: BTreeMap<PositionKey, String>,
    assignment: Assignment,
}

/// The reasons why feeds are paused on this node.
#[derive(Debug, Default)]
pub(crate) struct Statuses {
    state: Mutex<State>,
    pub(crate) paused: Gauge,
}

impl Statuses {
    fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        change(&mut state);
        let paused = state.reasons.len() + state.assignment.omitted;
        self.paused.set(i64::try_from(paused).unwrap_or(i64::MAX));
    }

    pub(crate) fn assign(&self, assignment: Assignment) {
        self.update(|state| state.assignment = assignment);
    }

    pub(crate) fn pause(&self, key: PositionKey, reason: String) {
        self.update(|state| drop(state.reasons.insert(key, reason)));
    }

    pub(crate) fn resume(&self, key: PositionKey) {
        self.update(|state| drop(state.reasons.remove(&key)));
    }

    /// Returns the reason why a feed is paused in a partition; empty if it is not.
    pub(crate) fn reason(&self, key: PositionKey) -> String {
        let state = self.state.lock();
        if state.assignment.omitted_from.is_some_and(|first| key.subscription >= first) {
            return format!(
                "the partition's leader has reached its limit of {COPIERS_MAX} partitions over all \
                 feeds: delete feeds, or add nodes"
            );
        }
        state.reasons.get(&key).cloned().unwrap_or_default()
    }

    /// Returns the number of feeds that read a partition.
    pub(crate) fn readers(&self, partition: PartitionId) -> u32 {
        self.state.lock().assignment.readers.get(&partition).copied().unwrap_or(1)
    }

    /// Returns the number of copiers that are paused and retry.
    pub(crate) fn retrying(&self) -> u32 {
        u32::try_from(self.state.lock().reasons.len()).unwrap_or(u32::MAX)
    }
}
