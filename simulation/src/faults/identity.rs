//! Nodes that restart with an older or empty disk.

use kontiki_storage::memory::Disk;
use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom as _;

use super::corruption::require_healthy;
use super::{DEFAULTS, Fault, FaultKind, pick_victim};
use crate::check::Observation;
use crate::cluster::{Cluster, StopMode, host};
use crate::history::Ms;

const IDENTITY: FaultKind = FaultKind { loses_data: true, dedicated: true, ..DEFAULTS };

/// A replica loses the tail of its log.
pub const OLDER_DISK: FaultKind = FaultKind {
    name: "older-disk",
    description: "a node restarts with an older copy of its disk",
    duration_ms: (5_000, 8_000),
    create: |rng| Box::new(OlderDisk { rng, node: 0, copy: None, stop_at: 0 }),
    ..IDENTITY
};

struct OlderDisk {
    rng: SmallRng,
    node: u32,
    copy: Option<Disk>,
    stop_at: Ms,
}

/// Time to wait after stopping a node, so that none of its messages is still in flight.
const SETTLE_MS: Ms = 200;

impl Fault for OlderDisk {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let mut node = pick_victim(cluster, &mut self.rng)?;
        if cluster.params.is_scripted {
            // Choose a follower: a new leader would not know what the node had acknowledged.
            node = node % cluster.params.nodes + 1;
        }
        require_no_other_fault(cluster)?;
        cluster.impair(node, number);
        self.node = node;
        self.copy = Some(cluster.nodes[&node].disk().copy());
        self.stop_at = cluster.now() + self.rng.random_range(200..2_000);
        Ok(host(node))
    }

    fn tick(&mut self, cluster: &mut Cluster, number: usize) {
        if self.copy.is_none() || cluster.now() < self.stop_at {
            return;
        }
        if cluster.is_up(self.node) {
            self.stop_at = cluster.now();
            cluster.stop(self.node, StopMode::Killed);
        }
        // Restart the node with its older disk only once the other nodes have all entries.
        // Otherwise it could vote for a leader that lacks the entries that it lost, which Raft
        // cannot prevent.
        if cluster.now() >= self.stop_at + SETTLE_MS
            && cluster.is_replicated_without(self.node)
            && let Some(copy) = self.copy.take()
        {
            cluster.record_event(Some(number), "log tail lost", &host(self.node));
            cluster.nodes[&self.node].set_disk(copy);
            cluster.rebuilding.insert(self.node);
            cluster.start(self.node);
        }
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        cluster.start(self.node);
    }
}

/// Two of three nodes restart with empty disks. They get their original disks back when the fault
/// ends, because nothing else can restore the quorum.
pub const EMPTY_DISKS: FaultKind = FaultKind {
    name: "empty-disks",
    description: "all three nodes restart, two of them with empty disks",
    duration_ms: (3_000, 6_000),
    create: |rng| Box::new(EmptyDisks { rng, disks: Vec::new() }),
    ..IDENTITY
};

struct EmptyDisks {
    rng: SmallRng,
    /// The nodes that run on empty disks, each with its original disk.
    disks: Vec<(u32, Disk)>,
}

impl Fault for EmptyDisks {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let mut nodes: Vec<u32> = cluster.members().collect();
        if nodes.len() != 3 {
            return Err("the cluster does not have three nodes".to_owned());
        }
        require_no_other_fault(cluster)?;
        nodes.shuffle(&mut self.rng);
        let now = cluster.now();
        for node in &nodes {
            cluster.impair(*node, number);
            cluster.stop(*node, StopMode::Killed);
            cluster.start_at(*node, now + self.rng.random_range(100..400));
        }
        cluster.nodes[&nodes[2]].delay_next_opening(self.rng.random_range(0..2_000));
        for node in &nodes[..2] {
            self.disks.push((*node, cluster.nodes[node].disk()));
            cluster.nodes[node].replace_disk();
        }
        Ok(format!("{:?}", &nodes[..2]))
    }

    fn tick(&mut self, cluster: &mut Cluster, _: usize) {
        for shard in 0..=cluster.shards {
            if let Some(node) = cluster.leader(shard) {
                cluster.observe(Observation::LeaderWithoutQuorum { node, shard });
            }
        }
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        // Restart all nodes, even the one that kept its disk. It still holds the join requests of
        // the two empty nodes, and would grant both at once when the quorum returns.
        let nodes: Vec<u32> = cluster.members().collect();
        for node in &nodes {
            cluster.stop(*node, StopMode::Killed);
        }
        for (node, disk) in self.disks.drain(..) {
            cluster.nodes[&node].set_disk(disk);
        }
        let now = cluster.now();
        for node in nodes {
            cluster.start_at(node, now + SETTLE_MS);
        }
    }
}

/// Succeeds if no other fault is active and every replica has caught up.
fn require_no_other_fault(cluster: &Cluster) -> Result<(), String> {
    // No node has ID 0, so this checks all nodes.
    if !cluster.others_are_healthy(0) {
        return Err("another fault is active".to_owned());
    }
    require_healthy(cluster)
}
