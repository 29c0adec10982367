//! Tracks whether this node is still a cluster member. A removed node rejoins only if an operator
//! adds it again, or restarts it with `cluster.rejoin`.
//!
//! A node discards its data when it rejoins, because it would otherwise vote with outdated Raft
//! state. Nothing is lost: its replicas moved to other nodes before it was removed.

use kontiki_state::catalog::NodeState;
use kontiki_storage::id::ShardId;

use super::{Cluster, Identity};
use kontiki_base::Error;

/// The membership state of this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// Membership is not known yet: the process has just started, and its catalog on disk may be
    /// stale.
    Unknown,
    /// The catalog's leader lists this node as a member.
    Member,
    /// The node was removed from the cluster, and has not been added again.
    Removed,
    /// The node was removed from the cluster, and an operator has added it again.
    Invited,
}

/// A marker that a removed node stores as `acted_at`, the newest catalog version it has acted on,
/// when it starts to rejoin. Even after a crash, it then knows that its data is stale.
const REJOINING: u64 = u64::MAX;

/// The message that a removed node logs, and reports as the reason why it is not ready.
pub(crate) const REMOVED: &str = "this node has been removed from the cluster: stop it, or run \
                                  `kontiki cluster add-node` to rejoin it without its data";

impl Cluster {
    pub(crate) fn member_state(&self) -> MemberState {
        *self.0.member_state.borrow()
    }

    /// Whether this node has been removed from its cluster and not invited again.
    pub fn is_removed(&self) -> bool {
        self.member_state() == MemberState::Removed
    }

    /// Waits until [`is_removed`](Self::is_removed) has this value.
    pub async fn await_removed(&self, is_removed: bool) {
        let mut states = self.0.member_state.subscribe();
        // The sender lives as long as `self`.
        let _ = states.wait_for(|state| (*state == MemberState::Removed) == is_removed).await;
    }

    /// Checks whether this node is still a cluster member. Returns whether it must discard its data
    /// and rejoin.
    pub(super) fn check_member_state(&self) -> bool {
        let membership = self.identity().membership;
        if membership.is_some_and(|membership| membership.acted_at == REJOINING) {
            return true;
        }
        let disk = self.disk();
        let listed_as_removed = self.with_catalog(|catalog| {
            let own = catalog.node(self.0.node);
            own.is_some_and(|own| own.state == NodeState::Removed && own.spec.disk == disk)
        });
        let removed = listed_as_removed || self.is_reported_removed();
        // Other tasks change only the state `Removed`, which this never overwrites.
        match (self.member_state(), removed) {
            (MemberState::Invited, _) => return true,
            (MemberState::Unknown, true) if self.0.options.rejoin => return true,
            (MemberState::Unknown, false) if self.is_catalog_member() => {
                self.0.member_state.send_replace(MemberState::Member);
            }
            (MemberState::Unknown | MemberState::Member, true) => {
                tracing::warn!("{REMOVED}");
                self.0.member_state.send_replace(MemberState::Removed);
            }
            (MemberState::Unknown | MemberState::Member, false) | (MemberState::Removed, _) => {}
        }
        false
    }

    /// Whether the catalog's leader lists this node's replica as a voter or learner.
    fn is_catalog_member(&self) -> bool {
        let Some(here) = self.0.raft.shard(ShardId::CATALOG) else { return false };
        let replica = here.replica().0;
        self.catalog_leader_reports(|leader| {
            leader.voters.contains(&replica) || leader.learners.contains(&replica)
        })
    }

    /// Drops all replicas and resets the node's identity, in a crash-safe order.
    pub(super) async fn reset_for_rejoin(&self) -> Result<(), Error> {
        let internal = |error: &dyn std::fmt::Display| Error::internal(error.to_string());
        tracing::warn!("this node was removed from the cluster; deleting its data and rejoining");
        if let Some(mut membership) = self.identity().membership {
            membership.acted_at = REJOINING;
            self.store_membership(membership).await.map_err(|error| internal(&error))?;
        }
        let raft = &self.0.raft;
        let mut replicas: Vec<_> =
            raft.shards().iter().map(|shard| (shard.id(), shard.replica())).collect();
        replicas.extend(raft.failed());
        for (shard, replica) in replicas {
            raft.drop_replica(shard, replica).await.map_err(|error| internal(&error))?;
        }
        self.0.shards.catalog.reset();
        self.0.health.reset();
        raft.set_peers(&std::collections::BTreeMap::new());
        let known = self.identity().membership.map(|membership| membership.members);
        let others = known.into_iter().flatten().filter(|(node, _)| *node != self.0.node.0);
        let others = others.map(|(_, address)| address);
        self.0.join.lock().extend(others);
        let identity = Identity::new(self.0.node, (self.0.random)());
        identity.store(self.0.engine.as_ref()).await.map_err(|error| internal(&error))?;
        *self.0.identity.lock() = identity;
        self.0.member_state.send_replace(MemberState::Unknown);
        Ok(())
    }
}
