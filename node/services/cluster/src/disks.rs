//! Tells the other nodes promptly when this node's disk is low on space or has stalled.
//!
//! At each periodic check, a node that is low on disk space tells the other nodes, and they reply
//! with their own disk state. While all nodes have space, nothing is sent.
//!
//! A node whose disk has stalled also tells the other nodes. Their replies show which of them have
//! working disks and can take over as leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_lock::Mutex;
use kontiki_proto::node::DiskState;
use kontiki_raft::Shard;
use kontiki_storage::id::NodeId;
use tokio::time::Instant;

use super::Cluster;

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
        let mut reports = self.0.disks.reports.lock();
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
        let reports = self.0.disks.reports.lock();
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
            if !was_stalled {
                self.0.raft.wait_disk_delayed().await;
            }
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

    /// Whether a node is low on disk space. While this node is, so is any that has not replied yet,
    /// because disks that hold the same data fill up together.
    pub(super) fn may_be_low(&self, node: NodeId) -> bool {
        self.has_low_disk(node).unwrap_or_else(|| self.0.raft.watch_disk().borrow().low)
    }

    /// Runs one disk space check. If space is low, tells the peers. Also stops writes to shards
    /// where too few replicas have space for a quorum.
    pub(super) async fn check_disks(&self) {
        let own = self.own_disk_state();
        if own.low || self.0.disks.reported_low.load(Ordering::Relaxed) {
            self.report_disk_state(own).await;
            self.0.disks.reported_low.store(own.low, Ordering::Relaxed);
        }
        for shard in self.0.raft.shards().iter().filter(|shard| shard.role().leads) {
            shard.set_full_followers(self.blocking_followers(shard));
        }
    }

    /// Sends this node's disk state to its peers. Returns the peers whose disks are responsive.
    async fn report_disk_state(&self, own: DiskState) -> BTreeSet<NodeId> {
        let requests = self.connected_peers().map(|(node, address)| {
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

    /// Returns the number of voters with low disk space if the others are too few for a quorum,
    /// otherwise 0.
    fn blocking_followers(&self, shard: &Shard) -> u32 {
        if self.0.disks.reports.lock().is_empty() {
            return 0;
        }
        let voters = shard.status().voters;
        let low = voters.iter().filter(|voter| self.is_known_low(voter.node())).count();
        let quorum = voters.len() / 2 + 1;
        if voters.len() - low >= quorum { 0 } else { u32::try_from(low).unwrap_or(u32::MAX) }
    }
}
