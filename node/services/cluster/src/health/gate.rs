//! When a node is ready: for whoever sends clients to it, and for whoever restarts one node after
//! the other and waits for this one.
//!
//! After its start, its own replicas must have caught up with their leaders. From then on it is
//! ready as long as the catalog and some of its shards work: if every node said that it isn't ready
//! because of one shard, clients could reach none of the others.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_proto::node::StatusResponse;
use kontiki_state::catalog::Placement;
use kontiki_storage::id::{NodeId, ShardId};
use tokio::time::Instant;

use super::leaders::{Leaders, Led};
use super::survey::Around;
use crate::describe::{ClusterDescription, ShardDescription};

/// A node that was ready stays so for this long while nothing works: a leader that fails is
/// replaced sooner.
const PATIENCE: Duration = Duration::from_secs(2);

/// After this time, a node that starts doesn't wait any longer for shards that lack a quorum: their
/// other nodes may be gone for good.
const MISSED: Duration = Duration::from_secs(10);

/// See the module.
pub(super) struct Gate {
    begun: Instant,
    /// Up to which index the leader had applied its log when this node asked first, for the replica
    /// that is here.
    goals: BTreeMap<ShardId, (u64, u64)>,
    /// Its replicas have caught up.
    open: bool,
    /// When it served last.
    served: Instant,
}

/// What is there for clients.
pub(super) struct Served<'a> {
    pub(super) seen: &'a ClusterDescription,
    /// What is wrong with it.
    pub(super) why: String,
}

impl Gate {
    pub(super) fn new(now: Instant) -> Self {
        Self { begun: now, goals: BTreeMap::new(), open: false, served: now }
    }

    /// Whether the node is ready, or why not.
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
                // What it says about the others may be old.
                return Err("this node's copy of the catalog hasn't caught up yet".to_owned());
            }
            if led.leader.is_some() || !is_late {
                left.push(placement.shard);
            }
        }
        if left.is_empty() {
            return Ok(());
        }
        let shards = super::problems::listed("shard", &left);
        Err(format!("{} of the {all} replicas here haven't caught up yet: {shards}", left.len()))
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
            // A new one counts when it votes: before, the shard has one voter less.
            Some(wanted) => here.replica == wanted.0 && placement.voters.contains(&wanted),
            // Every node follows the catalog.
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
    /// Whether the catalog works, and some shard: of those that this node has, if it has any.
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
            return Err("this node doesn't know the cluster's catalog yet".to_owned());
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
