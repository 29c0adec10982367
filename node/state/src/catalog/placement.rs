//! The current and target replicas of each shard.
//!
//! The catalog records where replicas belong; the broker moves them and reports the Raft group's
//! voters. A replica that lost its data is rebuilt under a new id, so it cannot vote twice.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use minicbor::{Decode, Encode};

use super::{MoveReason, ReplicaOrder};
use crate::rejection::PlacementVersion;

/// The stored placement of a shard.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Placement {
    /// The shard; [`ShardId::CATALOG`] has a placement as well.
    #[cbor(n(0), with = "crate::codec::id")]
    pub shard: ShardId,
    /// The version of this replica list; increases with every change.
    #[n(1)]
    pub version: PlacementVersion,
    /// Whether the Raft group has been initialized. Until then, `voters` is its initial membership.
    /// Afterwards the group must never be initialized again.
    #[n(2)]
    pub initialized: bool,
    /// The voters of the Raft group as last reported, sorted.
    #[cbor(n(3), with = "crate::codec::id")]
    pub voters: Vec<ReplicaId>,
    /// The voters that the shard will have after its current replica move, sorted; `None` if there
    /// is no move.
    #[cbor(n(4), with = "crate::codec::id")]
    pub target: Option<Vec<ReplicaId>>,
    /// The shard's replicas that lost their data and must be replaced, sorted.
    #[cbor(n(5), with = "crate::codec::id")]
    pub lost: Vec<ReplicaId>,
    /// For each node, the counter from which its replica ids are made; never decreases.
    #[cbor(n(6), with = "crate::codec::id")]
    pub incarnations: BTreeMap<NodeId, u32>,
    /// The replicas of canceled or redirected targets that are neither in `target` nor were voters
    /// at the time, sorted; `None` if there are none. Raft may have made them voters before its
    /// leader could report it, so they belong to the shard until the move is complete.
    #[cbor(n(7), with = "crate::codec::id")]
    pub superseded: Option<Vec<ReplicaId>>,
    /// The order of the replicas, if a Kafka reassignment has set one. It does not affect
    /// `version`.
    #[cbor(n(8), with = "crate::codec::shared", has_nil)]
    pub order: Option<Arc<ReplicaOrder>>,
    /// The reason for the latest move, if the feature level allowed storing it.
    #[n(9)]
    pub reason: Option<MoveReason>,
    /// The result of [`is_pinned`](Self::is_pinned); `None` if it is false. It does not affect
    /// `version`.
    #[n(10)]
    pub pinned: Option<bool>,
}

impl Placement {
    /// Returns the placement of an uninitialized shard with one replica on each of `nodes`.
    pub(crate) fn initial(shard: ShardId, nodes: &[NodeId]) -> Self {
        let mut placement = Self {
            shard,
            version: PlacementVersion(1),
            initialized: false,
            voters: Vec::new(),
            target: None,
            lost: Vec::new(),
            incarnations: BTreeMap::new(),
            superseded: None,
            order: None,
            reason: None,
            pinned: None,
        };
        placement.voters = nodes.iter().map(|node| placement.issue(*node)).collect();
        placement.voters.sort_unstable();
        placement
    }

    /// Allocates a new id for a replica of this shard on `node`.
    pub(crate) fn issue(&mut self, node: NodeId) -> ReplicaId {
        let incarnation = self.incarnations.entry(node).or_insert(0);
        *incarnation += 1;
        ReplicaId::new(node, *incarnation)
    }

    /// Whether this replica id was ever allocated for this shard.
    pub fn was_issued(&self, replica: ReplicaId) -> bool {
        let highest = self.incarnations.get(&replica.node()).copied().unwrap_or(0);
        (1..=highest).contains(&replica.incarnation())
    }

    /// Returns the union of the current voters, the target and the superseded replicas, sorted.
    pub fn replicas(&self) -> Vec<ReplicaId> {
        let mut replicas = self.voters.clone();
        replicas.extend(self.target.iter().chain(&self.superseded).flatten());
        replicas.sort_unstable();
        replicas.dedup();
        replicas
    }

    /// Returns the newest of the shard's replicas on `node`, ignoring lost replicas.
    pub fn replica_on(&self, node: NodeId) -> Option<ReplicaId> {
        let usable = |replica: &ReplicaId| replica.node() == node && !self.lost.contains(replica);
        self.replicas().into_iter().rev().find(usable)
    }

    /// Returns the voters that the shard will have after its current replica move, or its present
    /// voters if there is no move.
    pub fn desired_voters(&self) -> &[ReplicaId] {
        self.target.as_deref().unwrap_or(&self.voters)
    }

    /// Returns the nodes of the [desired voters](Self::desired_voters), sorted.
    pub fn desired_nodes(&self) -> Vec<NodeId> {
        self.desired_voters().iter().map(|replica| replica.node()).collect()
    }

    /// Returns the nodes that get a new replica in the current move.
    pub fn joining_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.desired_voters().iter().filter(|it| !self.voters.contains(it)).map(|it| it.node())
    }

    /// Returns the nodes whose voter the current move removes.
    pub fn leaving_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.voters.iter().filter(|it| !self.desired_voters().contains(it)).map(|it| it.node())
    }

    /// Whether the shard is initialized, is not moving, and has no lost replica.
    pub fn is_settled(&self) -> bool {
        self.initialized && self.target.is_none() && self.lost.is_empty()
    }

    /// Whether an operator has chosen the shard's nodes since the last rebalance. The autopilot
    /// then moves a replica only off a node that is down or nearly full.
    pub fn is_pinned(&self) -> bool {
        self.pinned == Some(true)
    }

    /// Whether `replica` is a current voter or in the target, and not only superseded.
    pub fn is_assigned(&self, replica: ReplicaId) -> bool {
        self.voters.contains(&replica) || self.desired_voters().contains(&replica)
    }

    /// Finishes an update of the shard's replica list: forgets lost replicas that are no longer
    /// listed, and increments the version.
    pub(crate) fn finish_change(&mut self) {
        let replicas = self.replicas();
        self.lost.retain(|replica| replicas.contains(replica));
        self.lost.sort_unstable();
        self.version.0 += 1;
    }

    pub(crate) fn check(&self) {
        assert!(self.voters.is_sorted(), "shard {}: voters are not sorted", self.shard);
        assert!(self.desired_voters().is_sorted(), "shard {}: target is not sorted", self.shard);
        assert!(!self.voters.is_empty(), "shard {}: no voters", self.shard);
        for replica in self.replicas() {
            assert!(
                self.was_issued(replica),
                "shard {}: replica {replica} was never issued",
                self.shard
            );
        }
        let known = |replica: &ReplicaId| self.replicas().contains(replica);
        assert!(
            self.lost.iter().all(known),
            "shard {}: a lost replica is not in the placement",
            self.shard
        );
    }
}
