//! Whether this node is a member of its cluster: one that has been removed stays out, until it is
//! invited, or started again where `cluster.rejoin` says so.
//!
//! It joins as a node without data. Nothing is lost by that: a node is removed when it has no
//! replica any more, and all that it had is on others. What is left on its disk is old, and
//! replicas that came back with it would vote with a memory that the cluster has gone past.

use std::sync::MutexGuard;

use kontiki_state::catalog::NodeState;
use kontiki_storage::id::ShardId;

use super::{Cluster, Identity};
use kontiki_shards::Error;

/// What the node is to its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    /// Its process has just started: the catalog on its disk may be old.
    Unknown,
    /// The catalog's leader counts it in.
    Member,
    /// It was removed, and stays out.
    Removed,
    /// It was removed, and is wanted again.
    Invited,
}

/// By no version of the catalog may a node act that begins to join anew: also after a crash, what
/// it has is of the past.
const ENDED: u64 = u64::MAX;

/// What is said of a node that stays out.
pub(crate) const REMOVED: &str = "this node has been removed from the cluster: stop it, or let it \
    join again, without its data, with `kontiki cluster add-node`";

impl Cluster {
    pub(crate) fn standing(&self) -> MutexGuard<'_, Standing> {
        self.0.standing.lock().expect("nothing panics under this lock")
    }

    /// Whether this node has been removed from its cluster, and is not invited again.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        *self.standing() == Standing::Removed
    }

    /// Looks whether the node is a member. Returns whether it has to join anew.
    pub(super) fn check_standing(&self) -> bool {
        let membership = self.identity().membership;
        if membership.is_some_and(|membership| membership.acted_at == ENDED) {
            return true;
        }
        let disk = self.disk();
        let knows = self.with_catalog(|catalog| {
            let own = catalog.node(self.0.node);
            own.is_some_and(|own| own.state == NodeState::Removed && own.spec.disk == disk)
        });
        let removed = knows || self.was_told_to_leave();
        let mut standing = self.standing();
        match (*standing, removed) {
            (Standing::Invited, _) => return true,
            (Standing::Unknown, true) if self.0.options.rejoin => return true,
            (Standing::Unknown, false) if self.is_counted_in() => *standing = Standing::Member,
            (Standing::Unknown | Standing::Member, true) => {
                tracing::warn!("{REMOVED}");
                *standing = Standing::Removed;
            }
            (Standing::Unknown | Standing::Member, false) | (Standing::Removed, _) => {}
        }
        false
    }

    /// Whether the leader of the catalog has this node's replica among its members.
    fn is_counted_in(&self) -> bool {
        let Some(here) = self.0.raft.shard(ShardId::CATALOG) else { return false };
        let replica = here.replica().0;
        self.word_of_catalog_leader(|leader| {
            leader.voters.contains(&replica) || leader.learners.contains(&replica)
        })
    }

    /// Lets go of all that the node has, and of its place in the cluster, in an order that survives
    /// a crash.
    pub(super) async fn leave_behind(&self) -> Result<(), Error> {
        let internal = |error: &dyn std::fmt::Display| Error::internal(error.to_string());
        tracing::warn!(
            "this node was removed from the cluster: it joins again, without the data \
            that it had"
        );
        if let Some(mut membership) = self.identity().membership {
            membership.acted_at = ENDED;
            self.remember(membership).await.map_err(|error| internal(&error))?;
        }
        let raft = &self.0.raft;
        let mut replicas: Vec<_> =
            raft.shards().iter().map(|shard| (shard.id(), shard.replica())).collect();
        replicas.extend(raft.failed());
        for (shard, replica) in replicas {
            raft.drop_replica(shard, replica).await.map_err(|error| internal(&error))?;
        }
        self.0.shards.catalog.forget();
        self.0.health.begin_anew();
        raft.set_peers(&std::collections::BTreeMap::new());
        let known = self.identity().membership.map(|membership| membership.members);
        let others = known.into_iter().flatten().filter(|(node, _)| *node != self.0.node.0);
        let others = others.map(|(_, address)| address);
        self.0.join.lock().expect("nothing panics under this lock").extend(others);
        let identity = Identity::new(self.0.node, (self.0.random)());
        identity.store(self.0.engine.as_ref()).await.map_err(|error| internal(&error))?;
        *self.0.identity.lock().expect("nothing panics under this lock") = identity;
        *self.standing() = Standing::Unknown;
        Ok(())
    }
}
