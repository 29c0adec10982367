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
const LOOK: Duration = Duration::from_millis(200);
/// The time for which a remote leader's "no quorum" error is trusted before the leader is tried
/// again.
const TOLD: Duration = Duration::from_secs(5);

/// The shards that lack a quorum; usually none.
#[derive(Debug, Default)]
pub(super) struct Quorums {
    lacks: watch::Sender<BTreeMap<ShardId, Lack>>,
    /// Whether any shard lacks a quorum; a fast path that avoids the lock.
    any: AtomicBool,
    /// Remote leaders that have reported a missing quorum, with the time of the report.
    told: Mutex<BTreeMap<ShardId, (NodeId, Instant)>>,
}

/// A shard without a quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Lack {
    since: Instant,
    missing: Missing,
}

/// The reachable and unreachable voters of a shard that has no quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Missing {
    shard: ShardId,
    there: Vec<NodeId>,
    away: Vec<NodeId>,
}

impl Missing {
    /// Returns the shortfall of a shard with these voters; `None` if enough of them are reachable.
    fn of(shard: ShardId, voters: &[ReplicaId], away: &BTreeSet<NodeId>) -> Option<Self> {
        let nodes = voters.iter().map(|voter| voter.node());
        let (away, there): (Vec<_>, Vec<_>) = nodes.partition(|node| away.contains(node));
        (there.len() <= away.len() && !away.is_empty()).then_some(Self { shard, there, away })
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { shard, there, away } = self;
        let all = there.len() + away.len();
        let needed = all / 2 + 1;
        let away: Vec<String> = away.iter().map(ToString::to_string).collect();
        write!(
            f,
            "shard {shard} has no quorum: {} of its {all} nodes reachable, {needed} needed; no \
             response from node {}",
            there.len(),
            away.join(" and node ")
        )
    }
}

/// Returns the shards that lack a quorum if the nodes in `away` are unreachable.
fn missing(catalog: &Catalog, away: &BTreeSet<NodeId>) -> Vec<Missing> {
    let founded = catalog.placements().filter(|placement| placement.founded);
    founded.filter_map(|of| Missing::of(of.shard, &of.voters, away)).collect()
}

impl Router {
    /// Periodically checks which shards have a reachable quorum. Never returns.
    pub async fn watch_quorums(&self) {
        loop {
            self.look_for_quorums();
            tokio::time::sleep(LOOK).await;
        }
    }

    fn look_for_quorums(&self) {
        let quorums = &self.0.quorums;
        let mut lacking = self.0.catalog.look(|catalog| {
            let nodes = catalog.nodes().filter(|node| node.state != NodeState::Removed);
            let nodes = nodes.map(|node| node.spec.node);
            let away: BTreeSet<NodeId> =
                nodes.filter(|node| !self.0.raft.reachable(*node)).collect();
            if away.is_empty() { Vec::new() } else { missing(catalog, &away) }
        });
        if lacking.is_empty() && !quorums.any.load(Ordering::Relaxed) {
            return;
        }
        let now = Instant::now();
        // Trust a remote leader: it may reach nodes that this node cannot.
        lacking.retain(|missing| !self.is_led_elsewhere(missing.shard, now));
        quorums.any.store(!lacking.is_empty(), Ordering::Relaxed);
        quorums.lacks.send_if_modified(|lacks| {
            let lack = |missing: Missing| {
                let since = lacks.get(&missing.shard).map_or(now, |known| known.since);
                (missing.shard, Lack { since, missing })
            };
            let all: BTreeMap<ShardId, Lack> = lacking.into_iter().map(lack).collect();
            let changed = *lacks != all;
            *lacks = all;
            changed
        });
    }

    /// Whether the shard has a reachable remote leader that has not reported a missing quorum.
    fn is_led_elsewhere(&self, shard: ShardId, now: Instant) -> bool {
        let leader = self.leader(shard).filter(|leader| *leader != self.0.node);
        let Some(leader) = leader.filter(|leader| self.0.raft.reachable(*leader)) else {
            return false;
        };
        let mut told = self.0.quorums.told.lock().expect("nothing panics under this lock");
        told.retain(|_, (_, at)| now.saturating_duration_since(*at) < TOLD);
        told.get(&shard).is_none_or(|(by, _)| *by != leader)
    }

    /// Records that a remote leader has reported a missing quorum.
    pub(super) fn lacks_quorum(&self, shard: ShardId, leader: NodeId) {
        let told = (leader, Instant::now());
        let mut all = self.0.quorums.told.lock().expect("nothing panics under this lock");
        all.insert(shard, told);
    }

    /// Returns the details if the shard currently has no quorum.
    pub fn missing(&self, shard: ShardId) -> Option<Missing> {
        let quorums = &self.0.quorums;
        if !quorums.any.load(Ordering::Relaxed) {
            return None;
        }
        quorums.lacks.borrow().get(&shard).map(|lack| lack.missing.clone())
    }

    /// Resolves when a shard has lacked a quorum for `broker.route.quorum_wait_ms`, but not before
    /// `from`. Lets requests without a longer timeout fail early.
    pub async fn given_up(&self, shard: ShardId, from: Instant) -> Missing {
        let wait = Duration::from_millis(self.0.options.quorum_wait_ms);
        let mut lacks = self.0.quorums.lacks.subscribe();
        loop {
            let lack = lacks.borrow_and_update().get(&shard).cloned();
            let at = lack.as_ref().map(|lack| from.max(lack.since + wait));
            let time = async {
                match at {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                // Cannot fail: the router owns the sender.
                _ = lacks.changed() => {}
                () = time => {
                    if let Some(lack) = lack {
                        return lack.missing;
                    }
                }
            }
        }
    }

    /// Returns the error for a request that was not applied because there was no leader.
    pub fn no_leader(&self, shard: ShardId) -> Error {
        match self.missing(shard) {
            Some(missing) => Error::no_quorum(&missing),
            None => Error::not_done_in_time(&format!("shard {shard}")),
        }
    }

    /// Returns the error for a request whose outcome is unknown.
    pub fn unknown(&self, shard: ShardId) -> Error {
        let leader = format!("the leader of shard {shard}");
        match self.missing(shard) {
            Some(missing) => Error::outcome_unknown(&format!("{leader} ({missing})")),
            None => Error::outcome_unknown(&leader),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn missing(voters: &[u32], away: &[u32]) -> Option<Missing> {
        let voters: Vec<ReplicaId> =
            voters.iter().map(|node| ReplicaId(u64::from(*node) << 32 | 1)).collect();
        let away = away.iter().map(|node| NodeId(*node)).collect();
        Missing::of(ShardId(3), &voters, &away)
    }

    #[test]
    fn half_of_the_nodes_are_no_quorum() {
        assert_eq!(missing(&[1, 2, 3], &[2]), None);
        assert_eq!(missing(&[1], &[2]), None);
        assert_eq!(missing(&[], &[2]), None);
        assert!(missing(&[1, 2, 3], &[1, 2]).is_some());
        assert!(missing(&[1, 2, 3, 4], &[1, 2]).is_some());
        assert_eq!(missing(&[1, 2, 3, 4, 5], &[1, 2, 6, 7]), None);
    }

    #[test]
    fn it_says_what_is_missing() {
        let said = missing(&[1, 2, 3], &[1, 2]).expect("no quorum").to_string();
        let expected = "shard 3 has no quorum: 1 of its 3 nodes reachable, 2 needed; no response \
                        from node 1 and node 2";
        assert_eq!(said, expected);
    }
}
