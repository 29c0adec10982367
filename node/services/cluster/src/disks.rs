//! Transfers leaderships away from nodes with low disk space, to nodes that have space.
//!
//! At each periodic check, a node that is low on disk space tells the other nodes, and they reply
//! with their own disk state. While all nodes have space, nothing is sent.
//!
//! A node whose disk has stalled also tells the other nodes. Their replies show which of them have
//! working disks and can take over as leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_proto::node::DiskState;
use kontiki_raft::{Shard, Status};
use kontiki_storage::id::{NodeId, ReplicaId};
use tokio::time::Instant;

use super::Cluster;
use super::leader::{CAUGHT_UP_LAG_MAX, lag};

/// A peer's report of its disk state expires after this many disk check intervals.
const VALID_ROUNDS: u32 = 5;

/// The longest interval at which a node tells its peers that its disk is stalled.
const STALL_INTERVAL: Duration = Duration::from_millis(250);

/// The disk states that other nodes have reported.
#[derive(Default)]
pub(super) struct Disks {
    /// The last report of each node, and its time.
    reports: Mutex<BTreeMap<NodeId, (DiskState, Instant)>>,
    /// Whether this node's last report indicated low disk space.
    reported_low: AtomicBool,
}

impl Cluster {
    /// Stores the disk state of another node, and returns this node's.
    pub fn exchange_disk_state(&self, peer_state: &DiskState) -> DiskState {
        self.save_report(peer_state);
        if peer_state.stalled {
            self.0.raft.probe_disk();
        }
        self.own_disk_state()
    }

    fn save_report(&self, state: &DiskState) {
        let mut reports = self.0.disks.reports.lock().expect("nothing panics under this lock");
        reports.insert(NodeId(state.node_id), (*state, Instant::now()));
    }

    fn own_disk_state(&self) -> DiskState {
        let disk = self.0.raft.check_disk();
        DiskState {
            node_id: self.0.node.0,
            free_bytes: disk.free,
            low: disk.low,
            stalled: self.0.raft.is_disk_stalled(),
            responsive: self.0.raft.is_disk_responsive(),
        }
    }

    fn recent_report(&self, node: NodeId) -> Option<DiskState> {
        let valid = self.0.options.check_interval() * VALID_ROUNDS;
        let reports = self.0.disks.reports.lock().expect("nothing panics under this lock");
        reports.get(&node).filter(|(_, at)| at.elapsed() < valid).map(|(state, _)| *state)
    }

    /// Whether a node's disk space is low; `None` without a recent report.
    fn has_low_disk(&self, node: NodeId) -> Option<bool> {
        self.recent_report(node).map(|state| state.low)
    }

    /// Whether a node has reported a stalled disk. No leadership is transferred to such a node.
    pub(super) fn is_known_stalled(&self, node: NodeId) -> bool {
        self.recent_report(node).is_some_and(|state| state.stalled)
    }

    /// Reports a stall of this node's disk, and its end. Never returns.
    pub(super) async fn report_stalls(self) {
        let mut was_stalled = false;
        loop {
            let is_stalled = self.0.raft.is_disk_stalled();
            if is_stalled || was_stalled {
                let responsive = self.report_disk_state(self.own_disk_state()).await;
                // A node with a stalled disk hands its leaderships to these peers. Clear them when
                // the stall ends, because their disks may be stalled too next time.
                let peers = if is_stalled { responsive } else { BTreeSet::new() };
                self.0.raft.set_responsive_peers(peers);
            }
            was_stalled = is_stalled;
            tokio::time::sleep(self.0.options.check_interval().min(STALL_INTERVAL)).await;
        }
    }

    /// Whether a node has reported low disk space.
    pub(super) fn is_known_low(&self, node: NodeId) -> bool {
        self.has_low_disk(node) == Some(true)
    }

    /// Runs one disk space check. If space is low, tells the peers and hands off this node's
    /// leaderships. Also stops writes to shards where too few replicas have space for a quorum.
    pub(super) async fn check_disks(&self) {
        let own = self.own_disk_state();
        if own.low || self.0.disks.reported_low.load(Ordering::Relaxed) {
            self.report_disk_state(own).await;
            self.0.disks.reported_low.store(own.low, Ordering::Relaxed);
        }
        for shard in self.0.raft.shards().iter().filter(|shard| shard.role().leads) {
            if own.low {
                self.transfer_to_space(shard).await;
            }
            shard.set_full_followers(self.blocking_followers(shard));
        }
    }

    /// Sends this node's disk state to its peers. Returns the peers whose disks are responsive.
    async fn report_disk_state(&self, own: DiskState) -> BTreeSet<NodeId> {
        let nodes = self.known_nodes().into_iter();
        let others = nodes.filter(|(node, _)| *node != self.0.node && self.0.raft.reachable(*node));
        let requests = others.map(|(node, address)| {
            let mut peer = self.member_peer(node, &address);
            async move {
                let response = peer.exchange_disk_state(self.request(own));
                // Use a short timeout, because the periodic disk check waits for this response.
                tokio::time::timeout(self.0.options.check_interval(), response).await.ok()?.ok()
            }
        });
        let mut responsive = BTreeSet::new();
        for response in join_all(requests).await.into_iter().flatten() {
            let state = response.get_ref();
            self.save_report(state);
            if state.responsive {
                responsive.insert(NodeId(state.node_id));
            }
        }
        responsive
    }

    /// Transfers the leadership of a shard to a node that has space, if there is one.
    async fn transfer_to_space(&self, shard: &Shard) {
        let status = shard.status();
        let has_space = |replica: &ReplicaId| {
            let node = replica.node();
            self.has_low_disk(node) == Some(false)
                && !self.is_known_stalled(node)
                && !self.has_halted(&status, *replica)
                && self.0.raft.reachable(node)
                && self.is_caught_up(shard, &status, *replica)
        };
        let Some(to) = transfer_target(&status, has_space) else { return };
        match shard.transfer_leader(to).await {
            Ok(()) => tracing::info!(shard = %shard.id(), to = %to.node(),
                "transferring leadership because of low disk space"),
            Err(error) => {
                tracing::debug!(shard = %shard.id(), %error, "leadership transfer failed")
            }
        }
    }

    /// Returns the number of voters with low disk space if the others are too few for a quorum,
    /// otherwise 0.
    fn blocking_followers(&self, shard: &Shard) -> u32 {
        if self.0.disks.reports.lock().expect("nothing panics under this lock").is_empty() {
            return 0;
        }
        let voters = shard.status().voters;
        let low = voters.iter().filter(|voter| self.is_known_low(voter.node())).count();
        let quorum = voters.len() / 2 + 1;
        if voters.len() - low >= quorum { 0 } else { u32::try_from(low).unwrap_or(u32::MAX) }
    }
}

/// Picks a new leader among the voters that have disk space and are nearly caught up. The choice
/// depends on the shard id, to spread leaderships over the nodes.
fn transfer_target(status: &Status, has_space: impl Fn(&ReplicaId) -> bool) -> Option<ReplicaId> {
    let others = status.voters.iter().copied().filter(|replica| *replica != status.replica);
    let eligible: Vec<ReplicaId> = others
        .filter(|replica| lag(status, *replica) <= CAUGHT_UP_LAG_MAX && has_space(replica))
        .collect();
    let number = usize::try_from(status.shard.0).unwrap_or(0);
    eligible.get(number.checked_rem(eligible.len())?).copied()
}

#[cfg(test)]
mod tests {
    use kontiki_storage::id::{LogIndex, ShardId};

    use super::*;

    fn replica(node: u32) -> ReplicaId {
        ReplicaId::new(NodeId(node), 1)
    }

    /// Returns the Raft status of a shard that node 1 leads and in which node 4 lags far behind.
    fn status(shard: u32) -> Status {
        Status {
            shard: ShardId(shard),
            replica: replica(1),
            leader: Some(replica(1)),
            term: 1,
            ready: true,
            has_quorum: true,
            last: LogIndex(5_000),
            applied: LogIndex(5_000),
            voters: (1..=4).map(replica).collect(),
            learners: Vec::new(),
            matched: vec![
                (replica(2), LogIndex(5_000)),
                (replica(3), LogIndex(4_900)),
                (replica(4), LogIndex(10)),
            ],
            failed: false,
        }
    }

    #[test]
    fn shards_are_spread_over_nodes_that_have_space_and_keep_up() {
        let targets = |has_space: fn(&ReplicaId) -> bool| -> Vec<Option<u32>> {
            let target = |shard| transfer_target(&status(shard), has_space);
            (0..3).map(|shard| target(shard).map(|to| to.node().0)).collect()
        };
        assert_eq!(targets(|_| true), [Some(2), Some(3), Some(2)]);
        assert_eq!(targets(|replica| replica.node().0 != 2), [Some(3); 3]);
        assert_eq!(targets(|_| false), [None; 3], "nothing moves when all disks are full");
    }
}
