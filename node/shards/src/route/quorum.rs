//! Tracks the shards that have no quorum, because too few of their nodes are reachable from this
//! node.
//!
//! This does not affect what is committed; Raft decides that. It only gives callers a fast,
//! definite error, instead of leaving their commands in a log that cannot commit them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kontiki_state::catalog::{Catalog, NodeState};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use tokio::sync::watch;
use tokio::time::Instant;

use super::Router;
use crate::error::Error;

/// The interval between reachability checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The time for which a remote leader's "no quorum" error is trusted before the leader is tried
/// again.
const REPORT_TTL: Duration = Duration::from_secs(5);

/// The shards that lack a quorum; usually none.
#[derive(Debug, Default)]
pub(super) struct Quorums {
    by_shard: watch::Sender<BTreeMap<ShardId, MissingQuorum>>,
    /// Whether any shard lacks a quorum; a fast path that avoids the lock.
    any: AtomicBool,
    /// For each shard, the leader on another node that last reported having no quorum, and when.
    reported: Mutex<BTreeMap<ShardId, (NodeId, Instant)>>,
}

/// A shard without a quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
struct MissingQuorum {
    since: Instant,
    shortfall: QuorumShortfall,
}

/// The reachable and unreachable voters of a shard that has no quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumShortfall {
    shard: ShardId,
    reachable: Vec<NodeId>,
    unreachable: Vec<NodeId>,
}

impl QuorumShortfall {
    /// Splits a shard's voters into reachable and unreachable ones; `None` if a majority is
    /// reachable.
    fn of(shard: ShardId, voters: &[ReplicaId], unreachable: &BTreeSet<NodeId>) -> Option<Self> {
        let nodes = voters.iter().map(|voter| voter.node());
        let (unreachable, reachable): (Vec<_>, Vec<_>) =
            nodes.partition(|node| unreachable.contains(node));
        (reachable.len() <= unreachable.len() && !unreachable.is_empty()).then_some(Self {
            shard,
            reachable,
            unreachable,
        })
    }
}

impl fmt::Display for QuorumShortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { shard, reachable, unreachable } = self;
        let all = reachable.len() + unreachable.len();
        let needed = all / 2 + 1;
        let unreachable: Vec<String> = unreachable.iter().map(ToString::to_string).collect();
        write!(
            f,
            "shard {shard} has no quorum: {} of its {all} nodes reachable, {needed} needed; no \
             response from node {}",
            reachable.len(),
            unreachable.join(" and node ")
        )
    }
}

/// Returns the shards that lack a quorum if the nodes in `unreachable` are unreachable.
fn shortfall(catalog: &Catalog, unreachable: &BTreeSet<NodeId>) -> Vec<QuorumShortfall> {
    let bootstrapped = catalog.placements().filter(|placement| placement.initialized);
    bootstrapped.filter_map(|of| QuorumShortfall::of(of.shard, &of.voters, unreachable)).collect()
}

impl Router {
    /// Periodically checks which shards have a reachable quorum. Never returns.
    pub async fn watch_quorums(&self) {
        loop {
            self.check_quorums();
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    fn check_quorums(&self) {
        let quorums = &self.0.quorums;
        let mut lacking = self.0.catalog.read(|catalog| {
            let nodes = catalog.nodes().filter(|node| node.state != NodeState::Removed);
            let nodes = nodes.map(|node| node.spec.node);
            let unreachable: BTreeSet<NodeId> =
                nodes.filter(|node| !self.0.raft.reachable(*node)).collect();
            if unreachable.is_empty() { Vec::new() } else { shortfall(catalog, &unreachable) }
        });
        if lacking.is_empty() && !quorums.any.load(Ordering::Relaxed) {
            return;
        }
        let now = Instant::now();
        // Ignore shards that still have a working leader on another node: it may reach voters that
        // this node cannot.
        lacking.retain(|shortfall| !self.is_led_elsewhere(shortfall.shard, now));
        quorums.any.store(!lacking.is_empty(), Ordering::Relaxed);
        quorums.by_shard.send_if_modified(|by_shard| {
            let entry = |shortfall: QuorumShortfall| {
                let since = by_shard.get(&shortfall.shard).map_or(now, |known| known.since);
                (shortfall.shard, MissingQuorum { since, shortfall })
            };
            let all: BTreeMap<ShardId, MissingQuorum> = lacking.into_iter().map(entry).collect();
            let changed = *by_shard != all;
            *by_shard = all;
            changed
        });
    }

    /// Whether the shard has a reachable remote leader that has not reported a missing quorum.
    fn is_led_elsewhere(&self, shard: ShardId, now: Instant) -> bool {
        let leader = self.leader(shard).filter(|leader| *leader != self.0.node);
        let Some(leader) = leader.filter(|leader| self.0.raft.reachable(*leader)) else {
            return false;
        };
        let mut reported = self.0.quorums.reported.lock().expect("nothing panics under this lock");
        reported.retain(|_, (_, at)| now.saturating_duration_since(*at) < REPORT_TTL);
        reported.get(&shard).is_none_or(|(by, _)| *by != leader)
    }

    /// Records that a shard's leader on another node has reported that it has no quorum.
    pub(super) fn record_no_quorum(&self, shard: ShardId, leader: NodeId) {
        let reported = (leader, Instant::now());
        let mut all = self.0.quorums.reported.lock().expect("nothing panics under this lock");
        all.insert(shard, reported);
    }

    /// Returns a shard's reachable and unreachable voters if it currently has no quorum.
    pub fn shortfall(&self, shard: ShardId) -> Option<QuorumShortfall> {
        let quorums = &self.0.quorums;
        if !quorums.any.load(Ordering::Relaxed) {
            return None;
        }
        quorums.by_shard.borrow().get(&shard).map(|entry| entry.shortfall.clone())
    }

    /// Resolves once a shard has had no quorum for `broker.route.quorum_wait_ms`, so that a request
    /// can fail early. Never resolves before `from`.
    pub async fn quorum_timeout(&self, shard: ShardId, from: Instant) -> QuorumShortfall {
        let wait = Duration::from_millis(self.0.options.quorum_wait_ms);
        let mut by_shard = self.0.quorums.by_shard.subscribe();
        loop {
            let entry = by_shard.borrow_and_update().get(&shard).cloned();
            let at = entry.as_ref().map(|entry| from.max(entry.since + wait));
            let time = async {
                match at {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                // `changed` cannot fail, because `self` owns the channel's sender.
                _ = by_shard.changed() => {}
                () = time => {
                    if let Some(entry) = entry {
                        return entry.shortfall;
                    }
                }
            }
        }
    }

    /// Returns the error for a request that was not applied because there was no leader.
    pub fn no_leader(&self, shard: ShardId) -> Error {
        match self.shortfall(shard) {
            Some(shortfall) => Error::no_quorum(&shortfall),
            None => Error::leader_timeout(&format!("shard {shard}")),
        }
    }

    /// Returns the error for a request whose outcome is unknown.
    pub fn outcome_unknown(&self, shard: ShardId) -> Error {
        let leader = format!("the leader of shard {shard}");
        match self.shortfall(shard) {
            Some(shortfall) => Error::outcome_unknown(&format!("{leader} ({shortfall})")),
            None => Error::outcome_unknown(&leader),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shortfall(voters: &[u32], unreachable: &[u32]) -> Option<QuorumShortfall> {
        let voters: Vec<ReplicaId> =
            voters.iter().map(|node| ReplicaId(u64::from(*node) << 32 | 1)).collect();
        let unreachable = unreachable.iter().map(|node| NodeId(*node)).collect();
        QuorumShortfall::of(ShardId(3), &voters, &unreachable)
    }

    #[test]
    fn half_of_the_nodes_are_not_a_quorum() {
        assert_eq!(shortfall(&[1, 2, 3], &[2]), None);
        assert_eq!(shortfall(&[1], &[2]), None);
        assert_eq!(shortfall(&[], &[2]), None);
        assert!(shortfall(&[1, 2, 3], &[1, 2]).is_some());
        assert!(shortfall(&[1, 2, 3, 4], &[1, 2]).is_some());
        assert_eq!(shortfall(&[1, 2, 3, 4, 5], &[1, 2, 6, 7]), None);
    }

    #[test]
    fn the_message_names_the_unreachable_nodes() {
        let message = shortfall(&[1, 2, 3], &[1, 2]).expect("no quorum").to_string();
        let expected = "shard 3 has no quorum: 1 of its 3 nodes reachable, 2 needed; no response \
                        from node 1 and node 2";
        assert_eq!(message, expected);
    }
}
