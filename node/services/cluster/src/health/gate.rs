//! Decides whether this node is ready, for load balancers and rolling restarts.
//!
//! After a start, the node's replicas must first catch up with their leaders. From then on, the
//! node is ready while the catalog and at least one of its shards have a leader. If a single failed
//! shard made every node unready, clients could not reach the healthy shards either.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_proto::node::StatusResponse;
use kontiki_state::catalog::Placement;
use kontiki_storage::id::{NodeId, ShardId};
use tokio::time::Instant;

use super::leaders::{Leaders, Led};
use super::survey::Around;
use crate::describe::{ClusterDescription, ShardDescription};

/// The time for which a ready node stays ready without working shards. A leader election takes
/// less.
const PATIENCE: Duration = Duration::from_secs(2);

/// The time after which a starting node stops waiting for shards without a quorum: their other
/// nodes may be permanently lost.
const MISSED: Duration = Duration::from_secs(10);

/// The readiness state of this node.
pub(super) struct Gate {
    begun: Instant,
    /// For each shard: the id of the local replica, and the log index that it must reach, which is
    /// the leader's applied index at the first check.
    goals: BTreeMap<ShardId, (u64, u64)>,
    /// Whether the local replicas have caught up since the start.
    open: bool,
    /// The last time at which the node could serve clients.
    served: Instant,
}

/// The availability of the cluster's shards to clients.
pub(super) struct Served<'a> {
    pub(super) seen: &'a ClusterDescription,
    /// A summary of the current problems, reported when the node is not ready.
    pub(super) why: String,
}

impl Gate {
    pub(super) fn new(now: Instant) -> Self {
        Self { begun: now, goals: BTreeMap::new(), open: false, served: now }
    }

    /// Checks readiness. The error is the reason why the node is not ready.
    pub(super) fn look(
        &mut self,
        placements: &[&Placement],
        served: &Served<'_>,
        around: &Around,
        leaders: &Leaders<'_>,
        now: Instant,
    ) -> Result<(), String> {
        let works = served.works(around.by);
        if self.open {
            if works.is_ok() {
                self.served = now;
            }
            let lately = now.saturating_duration_since(self.served) < PATIENCE;
            return works.or_else(|why| if lately { Ok(()) } else { Err(why) });
        }
        works?;
        self.wait_for_replicas(placements, around, leaders, now)?;
        self.open = true;
        self.served = now;
        Ok(())
    }

    fn wait_for_replicas(
        &mut self,
        placements: &[&Placement],
        around: &Around,
        leaders: &Leaders<'_>,
        now: Instant,
    ) -> Result<(), String> {
        let (node, own) = (around.by, &around.reports[&around.by]);
        let is_late = now.saturating_duration_since(self.begun) >= MISSED;
        let (mut all, mut left) = (0, Vec::new());
        for placement in placements {
            let is_here = placement.replicas().iter().any(|replica| replica.node() == node);
            if !is_here && placement.shard != ShardId::CATALOG {
                continue;
            }
            all += 1;
            let led = leaders.get(&placement.shard).copied().unwrap_or_default();
            if self.has_caught_up(placement, node, own, led) {
                continue;
            }
            if placement.shard == ShardId::CATALOG {
                // The placements of the other shards may be stale until the catalog has caught up.
                return Err("this node's copy of the catalog has not caught up yet".to_owned());
            }
            if led.leader.is_some() || !is_late {
                left.push(placement.shard);
            }
        }
        if left.is_empty() {
            return Ok(());
        }
        let shards = super::problems::listed("shard", &left);
        Err(format!(
            "{} of {all} replicas on this node have not caught up yet: {shards}",
            left.len()
        ))
    }

    fn has_caught_up(
        &mut self,
        placement: &Placement,
        node: NodeId,
        own: &StatusResponse,
        led: Led<'_>,
    ) -> bool {
        let id = placement.shard;
        let here = own.shards.iter().find(|here| here.shard == id.0 && !here.failed);
        let Some(here) = here else { return false };
        let is_wanted = match placement.replica_on(node) {
            // A new replica counts only once it is a voter; until then the shard is one voter
            // short.
            Some(wanted) => here.replica == wanted.0 && placement.voters.contains(&wanted),
            // Every node replicates the catalog, even if it is not a voter.
            None => id == ShardId::CATALOG,
        };
        if !is_wanted || placement.lost.iter().any(|replica| replica.node() == node) {
            return false;
        }
        if led.leader == Some(node) {
            return true;
        }
        let Some(leader) = led.word else { return false };
        let goal = self.goals.entry(id).or_insert((here.replica, leader.applied_index));
        if goal.0 != here.replica {
            *goal = (here.replica, leader.applied_index);
        }
        here.applied_index >= goal.1
    }
}

impl Served<'_> {
    /// Checks that the catalog and at least one data shard have a leader. If this node hosts data
    /// shards, only those count.
    fn works(&self, node: NodeId) -> Result<(), String> {
        let (mut catalog, mut own, mut others) = (None, Vec::new(), Vec::new());
        for shard in &self.seen.shards {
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
        let works = |shard: &&ShardDescription| shard.leader.is_some();
        if works(&catalog) && data.iter().any(works) {
            return Ok(());
        }
        if self.why.is_empty() {
            return Err("the cluster's shards have no leaders yet".to_owned());
        }
        Err(self.why.clone())
    }
}

#[cfg(test)]
#[path = "gate_test.rs"]
mod tests;
