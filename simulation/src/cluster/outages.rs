//! Records when a node is down or cut off, which is the only reason to lose its consumers.

use super::Cluster;
use crate::check::Outage;
use crate::history::Ms;

/// Interval between two observations. It is shorter than any cut of a link.
const OBSERVE_MS: Ms = 20;

impl Cluster {
    pub(super) fn observe_outages(&mut self) {
        if !self.now().is_multiple_of(OBSERVE_MS) {
            return;
        }
        for node in self.nodes.keys().copied().collect::<Vec<_>>() {
            if !self.is_up(node) {
                self.record_outage(node, true);
            } else if self.is_cut_off(node) {
                self.record_outage(node, false);
            }
        }
    }

    pub(super) fn record_outage(&mut self, node: u32, is_down: bool) {
        let now = self.now();
        match self.outages.iter_mut().rfind(|it| (it.node, it.is_down) == (node, is_down)) {
            Some(last) if now <= last.until + OBSERVE_MS => last.until = now,
            Some(_) | None => self.outages.push(Outage { node, is_down, from: now, until: now }),
        }
    }

    /// Whether a node has no reliable link to any other, or none to the leader of a data shard. An
    /// isolated leader does not count, because it cannot commit a detach.
    fn is_cut_off(&self, node: u32) -> bool {
        let peers = |of: u32| self.running_nodes().filter(move |peer| *peer != of);
        let unreliable: Vec<u32> =
            peers(node).filter(|peer| self.links.is_unreliable(node, *peer)).collect();
        if unreliable.is_empty() {
            return false;
        }
        let is_isolated = |leader| peers(leader).all(|peer| self.links.is_cut(leader, peer));
        let mut leaders = (1..=self.shards).filter_map(|shard| self.leader(shard));
        unreliable.len() == peers(node).count()
            || leaders.any(|leader| unreliable.contains(&leader) && !is_isolated(leader))
    }
}
