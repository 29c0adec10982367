//! Decides whether this node is ready, for load balancers and rolling restarts.
//!
//! After a start, the node's replicas must first catch up with their leaders. From then on, the
//! node is ready while the catalog and at least one of its shards have a leader. If a single failed
//! shard made every node unready, clients could not reach the healthy shards either.
//!
//! A shard that has halted, even the catalog, does not make a node unready. It continues only once
//! a majority of its nodes run a fixed version, and a rolling update waits for each node's
//! readiness. A node whose own replica halts while the shard continues does not become ready, which
//! stops a rolling update to a faulty version.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_proto::node::StatusResponse;
use kontiki_state::catalog::Placement;
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use tokio::time::Instant;

use super::leaders::{Leaders, Leadership};
use super::survey::ClusterView;
use crate::describe::{ClusterDescription, ShardDescription};

/// How long a node stays ready after its shards become unavailable. Longer than a leader election.
const READY_GRACE: Duration = Duration::from_secs(2);

/// How long a starting node waits for shards without a quorum before it becomes ready anyway. Their
/// other nodes may be gone for good.
const QUORUM_WAIT: Duration = Duration::from_secs(10);

/// The readiness state of this node.
pub(super) struct Readiness {
    started: Instant,
    /// For each shard: the local replica's id, and the log index that it must reach before the node
    /// is ready. That index is the leader's applied index when first checked.
    targets: BTreeMap<ShardId, (u64, u64)>,
    /// Whether this node's replicas have caught up with their leaders since the node started.
    caught_up: bool,
    /// The last time at which the node could serve clients.
    last_available: Instant,
}

/// The cluster state from which this node decides whether it can serve clients.
pub(super) struct Availability<'a> {
    pub(super) description: &'a ClusterDescription,
    /// A summary of the current problems, reported when the node is not ready.
    pub(super) reason: String,
}

impl Readiness {
    pub(super) fn new(now: Instant) -> Self {
        Self { started: now, targets: BTreeMap::new(), caught_up: false, last_available: now }
    }

    /// Checks readiness. The error is the reason why the node is not ready.
    pub(super) fn check(
        &mut self,
        placements: &[&Placement],
        served: &Availability<'_>,
        view: &ClusterView,
        leaders: &Leaders<'_>,
        now: Instant,
    ) -> Result<(), String> {
        let works = served.works(view.observer);
        if self.caught_up {
            if works.is_ok() {
                self.last_available = now;
            }
            let in_grace = now.saturating_duration_since(self.last_available) < READY_GRACE;
            return works.or_else(|reason| if in_grace { Ok(()) } else { Err(reason) });
        }
        works?;
        let is_awaited = |it: &&Placement| !served.description.is_halted(it.shard);
        let awaited: Vec<&Placement> = placements.iter().copied().filter(is_awaited).collect();
        self.wait_for_replicas(&awaited, view, leaders, now)?;
        self.caught_up = true;
        self.last_available = now;
        Ok(())
    }

    fn wait_for_replicas(
        &mut self,
        placements: &[&Placement],
        view: &ClusterView,
        leaders: &Leaders<'_>,
        now: Instant,
    ) -> Result<(), String> {
        let (node, own) = (view.observer, &view.reports[&view.observer]);
        let is_late = now.saturating_duration_since(self.started) >= QUORUM_WAIT;
        let (mut all, mut lagging) = (0, Vec::new());
        for placement in placements {
            let is_assigned = |it: &ReplicaId| it.node() == node && placement.is_assigned(*it);
            let is_here = placement.replicas().iter().any(is_assigned);
            if !is_here && placement.shard != ShardId::CATALOG {
                continue;
            }
            all += 1;
            let leadership = leaders.get(&placement.shard).copied().unwrap_or_default();
            if self.has_caught_up(placement, node, own, leadership) {
                continue;
            }
            if placement.shard == ShardId::CATALOG {
                // The placements of the other shards may be stale until the catalog has caught up.
                return Err("this node's copy of the catalog has not caught up yet".to_owned());
            }
            if leadership.leader.is_some() || !is_late {
                lagging.push(placement.shard);
            }
        }
        if lagging.is_empty() {
            return Ok(());
        }
        let shards = super::problems::format_list("shard", &lagging);
        Err(format!(
            "{} of {all} replicas on this node have not caught up yet: {shards}",
            lagging.len()
        ))
    }

    fn has_caught_up(
        &mut self,
        placement: &Placement,
        node: NodeId,
        own: &StatusResponse,
        leadership: Leadership<'_>,
    ) -> bool {
        let id = placement.shard;
        let here = own.shards.iter().find(|here| here.shard == id.0 && !here.failed);
        let Some(here) = here.filter(|here| !here.incomplete) else { return false };
        let is_wanted = match placement.replica_on(node).filter(|it| placement.is_assigned(*it)) {
            // A new replica counts as caught up only once it is a voter, because until then the
            // shard has one voter too few.
            Some(wanted) => here.replica == wanted.0 && placement.voters.contains(&wanted),
            // Every node replicates the catalog, even if it is not a voter.
            None => id == ShardId::CATALOG,
        };
        let is_assigned = |it: &ReplicaId| it.node() == node && placement.is_assigned(*it);
        if !is_wanted || placement.lost.iter().any(is_assigned) {
            return false;
        }
        if leadership.leader == Some(node) {
            return true;
        }
        let Some(leader) = leadership.status else { return false };
        let target = self.targets.entry(id).or_insert((here.replica, leader.applied_index));
        if target.0 != here.replica {
            *target = (here.replica, leader.applied_index);
        }
        here.applied_index >= target.1
    }
}

impl Availability<'_> {
    /// Checks that the catalog has a leader, and so does at least one of this node's data shards. A
    /// node without data shards checks those of the other nodes.
    fn works(&self, node: NodeId) -> Result<(), String> {
        let (mut catalog, mut own, mut others) = (None, Vec::new(), Vec::new());
        for shard in &self.description.shards {
            match shard.shard {
                ShardId::CATALOG => catalog = Some(shard),
                _ if shard.voters.contains(&node) => own.push(shard),
                _ => others.push(shard),
            }
        }
        let Some(catalog) = catalog else {
            return Err("this node has not received the catalog yet".to_owned());
        };
        let data = if own.is_empty() { others } else { own };
        let works = |shard: &&ShardDescription| shard.leader.is_some() || shard.is_halted();
        if works(&catalog) && data.iter().any(works) {
            return Ok(());
        }
        if self.reason.is_empty() {
            return Err("the cluster's shards have no leaders yet".to_owned());
        }
        Err(self.reason.clone())
    }
}

#[cfg(test)]
mod tests;
