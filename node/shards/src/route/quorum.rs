//! Tracks the shards that have no quorum, because too few of their nodes are reachable from this
//! node, or because their replicas have halted after a panic.
//!
//! This does not affect what is committed; Raft decides that. It only gives callers a fast,
//! definite error, instead of leaving their commands in a log that cannot commit them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kontiki_base::{Error, QuorumShortfall};
use kontiki_lock::Mutex;
use kontiki_state::catalog::{NodeState, Placement};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use tokio::sync::watch;
use tokio::time::Instant;

use super::Router;

/// The interval between reachability checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The time for which a remote leader's "no quorum" error is trusted before the leader is tried
/// again.
const REPORT_TTL: Duration = Duration::from_secs(5);

/// The halted replicas of the cluster, with their shards.
type Halted = BTreeSet<(ShardId, ReplicaId)>;

/// The shards that lack a quorum; usually none.
#[derive(Debug, Default)]
pub(super) struct Quorums {
    by_shard: watch::Sender<BTreeMap<ShardId, MissingQuorum>>,
    /// Whether any shard lacks a quorum; a fast path that avoids the lock.
    any: AtomicBool,
    /// For each shard, the leader on another node that last reported having no quorum, and when.
    reported: Mutex<BTreeMap<ShardId, (NodeId, Instant)>>,
    halted: Mutex<Halted>,
    /// Whether this node is isolated, fully or partly.
    is_isolated: AtomicBool,
}

/// A shard without a quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
struct MissingQuorum {
    since: Instant,
    /// Whether requests fail at once, because the shard has halted or this node is isolated.
    is_refused: bool,
    shortfall: QuorumShortfall,
}

/// Returns the shards that lack a quorum without the `unreachable` nodes and the `halted` replicas.
fn shortfall<'a>(
    placements: impl Iterator<Item = &'a Placement>,
    unreachable: &BTreeSet<NodeId>,
    halted: &Halted,
) -> Vec<QuorumShortfall> {
    if unreachable.is_empty() && halted.is_empty() {
        return Vec::new();
    }
    // A new shard can halt before its leader has recorded that it is initialized.
    let has_halted = |of: &Placement| halted.iter().any(|(shard, _)| *shard == of.shard);
    placements
        .filter(|of| of.initialized || has_halted(of))
        .filter_map(|of| QuorumShortfall::of(of.shard, &of.voters, unreachable, halted))
        .collect()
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
        let (quorums, halted) = (&self.0.quorums, self.0.quorums.halted.lock().clone());
        let mut lacking = self.0.catalog.read(|catalog| {
            let nodes = catalog.nodes().filter(|node| node.state != NodeState::Removed);
            let nodes = nodes.map(|node| node.spec.node);
            let unreachable: BTreeSet<NodeId> =
                nodes.filter(|node| !self.0.raft.reachable(*node)).collect();
            shortfall(catalog.placements(), &unreachable, &halted)
        });
        if lacking.is_empty() && !quorums.any.load(Ordering::Relaxed) {
            return;
        }
        let now = Instant::now();
        // Ignore shards that still have a working leader on another node: it may reach voters that
        // this node cannot. If it did for an isolated node, it would have become its relay.
        let is_isolated = self.is_isolated();
        lacking.retain(|it| it.is_halted() || is_isolated || !self.is_led_elsewhere(it, now));
        quorums.any.store(!lacking.is_empty(), Ordering::Relaxed);
        quorums.by_shard.send_if_modified(|by_shard| {
            let entry = |shortfall: QuorumShortfall| {
                let since = by_shard.get(&shortfall.shard).map_or(now, |known| known.since);
                let is_refused = shortfall.is_halted() || is_isolated;
                (shortfall.shard, MissingQuorum { since, is_refused, shortfall })
            };
            let all: BTreeMap<ShardId, MissingQuorum> = lacking.into_iter().map(entry).collect();
            let changed = *by_shard != all;
            *by_shard = all;
            changed
        });
    }

    /// Whether the shard has a reachable remote leader that has not reported a missing quorum.
    fn is_led_elsewhere(&self, shortfall: &QuorumShortfall, now: Instant) -> bool {
        let shard = shortfall.shard;
        let leader = self.leader(shard).filter(|leader| *leader != self.0.node);
        let leader = leader.filter(|leader| !shortfall.halted.contains(leader));
        let Some(leader) = leader.filter(|leader| self.0.raft.reachable(*leader)) else {
            return false;
        };
        let mut reported = self.0.quorums.reported.lock();
        reported.retain(|_, (_, at)| now.saturating_duration_since(*at) < REPORT_TTL);
        reported.get(&shard).is_none_or(|(by, _)| *by != leader)
    }

    /// Records that a shard's leader on another node has reported that it has no quorum.
    pub(super) fn record_no_quorum(&self, shard: ShardId, leader: NodeId) {
        let reported = (leader, Instant::now());
        let mut all = self.0.quorums.reported.lock();
        all.insert(shard, reported);
    }

    /// Sets the replicas of the cluster that have halted after a panic.
    pub fn set_halted(&self, replicas: impl Iterator<Item = (ShardId, ReplicaId)>) {
        *self.0.quorums.halted.lock() = replicas.collect();
    }

    /// Whether a replica is known to have halted.
    pub fn has_halted(&self, shard: ShardId, replica: ReplicaId) -> bool {
        self.0.quorums.halted.lock().contains(&(shard, replica))
    }

    pub(crate) fn set_isolated(&self, is_isolated: bool) {
        self.0.quorums.is_isolated.store(is_isolated, Ordering::Relaxed);
    }

    pub(crate) fn is_isolated(&self) -> bool {
        self.0.quorums.is_isolated.load(Ordering::Relaxed)
    }

    /// Returns the error for any request to a shard without a quorum, if waiting cannot help or
    /// another node would serve it sooner.
    pub(super) fn refusal(&self, shard: ShardId) -> Option<Error> {
        let shortfall = self.shortfall(shard).filter(|it| it.is_halted() || self.is_isolated())?;
        Some(Error::no_quorum(&shortfall))
    }

    /// Like [`leader_and_term`](Self::leader_and_term), for clients. Without a quorum, this node
    /// would not learn of a successor, so it names no leader.
    pub fn advertised_leader(&self, shard: ShardId) -> (Option<NodeId>, u64) {
        let (leader, term) = self.leader_and_term(shard);
        (leader.filter(|_| !self.is_cut_off_from(shard)), term)
    }

    /// Whether this node reaches too few of a shard's voters for a quorum.
    pub fn is_cut_off_from(&self, shard: ShardId) -> bool {
        self.shortfall(shard).is_some_and(|it| !it.is_halted())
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
    /// can fail early. Never resolves before `from`, unless the shard has halted or this node is
    /// isolated.
    pub async fn quorum_timeout(&self, shard: ShardId, from: Instant) -> QuorumShortfall {
        let wait = Duration::from_millis(self.0.options.quorum_wait_ms);
        let mut by_shard = self.0.quorums.by_shard.subscribe();
        loop {
            let entry = by_shard.borrow_and_update().get(&shard).cloned();
            let at = entry.as_ref().map(
                |MissingQuorum { since, is_refused, .. }| {
                    if *is_refused { *since } else { from.max(*since + wait) }
                },
            );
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
    use kontiki_base::Code;
    use kontiki_state::catalog::PlacementVersion;

    use super::*;

    fn shortfall(voters: &[u32], unreachable: &[u32]) -> Option<QuorumShortfall> {
        with_halted(voters, unreachable, &[])
    }

    fn with_halted(voters: &[u32], unreachable: &[u32], halted: &[u32]) -> Option<QuorumShortfall> {
        let replica = |node: &u32| ReplicaId::new(NodeId(*node), 1);
        let voters: Vec<ReplicaId> = voters.iter().map(replica).collect();
        let unreachable = unreachable.iter().map(|node| NodeId(*node)).collect();
        let halted = halted.iter().map(|node| (ShardId(3), replica(node))).collect();
        QuorumShortfall::of(ShardId(3), &voters, &unreachable, &halted)
    }

    #[test]
    fn a_shard_has_halted_only_if_its_other_replicas_cannot_form_a_quorum() {
        assert_eq!(with_halted(&[1, 2, 3], &[], &[1, 4]), None);
        let mixed = Error::no_quorum(&with_halted(&[1, 2, 3], &[2], &[1]).expect("no quorum"));
        assert_eq!(mixed.code, Code::NO_QUORUM);
        assert!(mixed.detail.contains("no response from node 2; halted on node 1"), "{mixed}");
        let halted = Error::no_quorum(&with_halted(&[1, 2, 3], &[], &[1, 2]).expect("no quorum"));
        assert_eq!(halted.code, Code::SHARD_HALTED);
        assert!(halted.detail.starts_with("shard 3 has halted on node 1 and node 2"), "{halted}");
    }

    #[test]
    fn a_shard_that_is_not_recorded_as_initialized_lacks_a_quorum_only_if_it_has_halted() {
        let nodes = [1, 2, 3].map(NodeId);
        let new = Placement {
            shard: ShardId(3),
            version: PlacementVersion(1),
            initialized: false,
            voters: nodes.map(|node| ReplicaId::new(node, 1)).into(),
            target: None,
            lost: Vec::new(),
            incarnations: BTreeMap::new(),
            superseded: None,
            order: None,
            reason: None,
            pinned: None,
        };
        assert_eq!(super::shortfall([&new].into_iter(), &nodes.into(), &Halted::new()), []);
        let halted = new.voters.iter().map(|voter| (new.shard, *voter)).collect();
        let found = super::shortfall([&new].into_iter(), &BTreeSet::new(), &halted);
        assert!(matches!(&found[..], [only] if only.is_halted()), "{found:?}");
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
