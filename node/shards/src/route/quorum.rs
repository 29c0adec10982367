//! Which shards can do nothing for now, because too few of their nodes can be reached from here.
//!
//! It decides nothing about what is stored: that is Raft's. It is there to tell callers soon, and
//! surely, instead of leaving commands in a log that nobody can commit.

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

/// How often it is looked which nodes can be reached.
const LOOK: Duration = Duration::from_millis(200);
/// For how long a leader elsewhere is taken at its word that it lacks a quorum, before it is asked
/// again.
const TOLD: Duration = Duration::from_secs(5);

/// What is known of the shards that lack a quorum; none, nearly always.
#[derive(Debug, Default)]
pub(super) struct Quorums {
    lacks: watch::Sender<BTreeMap<ShardId, Lack>>,
    /// There are some.
    any: AtomicBool,
    /// Leaders elsewhere that have said so, and when.
    told: Mutex<BTreeMap<ShardId, (NodeId, Instant)>>,
}

/// A shard without a quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Lack {
    since: Instant,
    missing: Missing,
}

/// Which of a shard's nodes can be reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Missing {
    shard: ShardId,
    there: Vec<NodeId>,
    away: Vec<NodeId>,
}

impl Missing {
    /// Of a shard whose voters are on these nodes; `None`: enough of them can be reached.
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
            "shard {shard} has no quorum: {} of its {all} nodes can be reached, {needed} are \
             needed; no answer from node {}",
            there.len(),
            away.join(" and node ")
        )
    }
}

/// The shards that lack a quorum where these nodes can't be reached.
fn missing(catalog: &Catalog, away: &BTreeSet<NodeId>) -> Vec<Missing> {
    let founded = catalog.placements().filter(|placement| placement.founded);
    founded.filter_map(|of| Missing::of(of.shard, &of.voters, away)).collect()
}

impl Router {
    /// Looks which nodes can be reached. Ends never.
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
        // Of a shard that another node leads, that node knows: it may reach those that this one
        // can't.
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

    /// Whether another node leads a shard, can be asked, and has not said that it lacks a quorum.
    fn is_led_elsewhere(&self, shard: ShardId, now: Instant) -> bool {
        let leader = self.leader(shard).filter(|leader| *leader != self.0.node);
        let Some(leader) = leader.filter(|leader| self.0.raft.reachable(*leader)) else {
            return false;
        };
        let mut told = self.0.quorums.told.lock().expect("nothing panics under this lock");
        told.retain(|_, (_, at)| now.saturating_duration_since(*at) < TOLD);
        told.get(&shard).is_none_or(|(by, _)| *by != leader)
    }

    /// A leader elsewhere has said that it lacks a quorum.
    pub(super) fn lacks_quorum(&self, shard: ShardId, leader: NodeId) {
        let told = (leader, Instant::now());
        let mut all = self.0.quorums.told.lock().expect("nothing panics under this lock");
        all.insert(shard, told);
    }

    /// What a shard lacks for a quorum at this moment, if anything.
    pub fn missing(&self, shard: ShardId) -> Option<Missing> {
        let quorums = &self.0.quorums;
        if !quorums.any.load(Ordering::Relaxed) {
            return None;
        }
        quorums.lacks.borrow().get(&shard).map(|lack| lack.missing.clone())
    }

    /// Resolves when a shard has lacked a quorum for `broker.route.quorum_wait_ms`, but not before
    /// `from`: for whoever hasn't said that they wait longer than that.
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
                // The router has the sender.
                _ = lacks.changed() => {}
                () = time => {
                    if let Some(lack) = lack {
                        return lack.missing;
                    }
                }
            }
        }
    }

    /// Nothing was done, for want of a leader.
    pub fn no_leader(&self, shard: ShardId) -> Error {
        match self.missing(shard) {
            Some(missing) => Error::no_quorum(&missing),
            None => Error::not_done_in_time(&format!("shard {shard}")),
        }
    }

    /// Something may have been done.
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
        let expected = "shard 3 has no quorum: 1 of its 3 nodes can be reached, 2 are needed; no \
                        answer from node 1 and node 2";
        assert_eq!(said, expected);
    }
}
