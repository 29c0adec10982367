//! Disks that corrupt or lose synced data. These faults begin only while the cluster is healthy,
//! and leave an intact copy of everything. Only payloads are damaged on several nodes at once.

use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use kontiki_raft::mutant::{self, Mutant};
use kontiki_storage::Family;
use kontiki_storage::memory::ReadError;

use super::{DEFAULTS, Fault, FaultKind, pick_victim};
use crate::cluster::{Cluster, StopMode, host};

/// Bits flip on a disk.
pub const BIT_FLIP: FaultKind = FaultKind {
    name: "bit-flip",
    description: "a stored payload or row on a node is corrupted",
    loses_data: true,
    disk: true,
    duration_ms: (3_000, 8_000),
    create: |rng| Box::new(Corruption { rng, read_error: None }),
    ..DEFAULTS
};

/// A disk sector becomes unreadable.
pub const READ_ERROR: FaultKind = FaultKind {
    name: "read-error",
    description: "reads of a stored payload or row on a node fail with an I/O error",
    create: |rng| Box::new(Corruption { rng, read_error: Some(read_error()) }),
    ..BIT_FLIP
};

/// Returns the error with which the simulated stores report a bad sector.
pub(super) fn read_error() -> ReadError {
    if mutant::is(Mutant::IgnoreReadErrors) { ReadError::Io } else { ReadError::Unreadable }
}

struct Corruption {
    rng: SmallRng,
    /// The I/O error that reads of the damaged data return. With `None`, bits are flipped instead,
    /// so that checksums fail.
    read_error: Option<ReadError>,
}

impl Corruption {
    /// Damages up to `count` payloads on a node, and returns their description.
    fn damage_payloads(
        &mut self,
        cluster: &mut Cluster,
        node: u32,
        count: usize,
    ) -> Result<String, String> {
        let faults = cluster.nodes[&node].disk().faults();
        let mut locations = faults.payload_locations();
        // A payload is damaged on one node only, so that it survives the loss of another disk.
        locations.retain(|it| it.length > 0 && !cluster.damaged_payloads.contains(&it.crc));
        let chosen: Vec<_> = locations.choose_multiple(&mut self.rng, count).copied().collect();
        if chosen.is_empty() {
            return Err("no intact payload is stored".to_owned());
        }
        for location in &chosen {
            match self.read_error {
                Some(error) => faults.fail_payload_reads(*location, error),
                None => faults.corrupt_payload(*location),
            };
            cluster.damaged_payloads.insert(location.crc);
        }
        Ok(format!("{}, payloads {chosen:?}", host(node)))
    }

    fn damage_row(&mut self, cluster: &mut Cluster) -> Result<String, String> {
        // Always corrupt the same node: earlier damage may still be undetected, and the other
        // replicas must stay intact.
        let node = match cluster.corrupted.first() {
            Some(node) => *node,
            None => pick_victim(cluster, &mut self.rng)?,
        };
        if !cluster.is_up(node) {
            return Err("the node chosen for corruption is not running".to_owned());
        }
        let faults = cluster.nodes[&node].disk().faults();
        let family = if self.rng.random_bool(0.5) { Family::Log } else { Family::State };
        let mut keys = faults.row_keys(family);
        // Corrupt only rows of a shard's replica. The node's own rows could not be recovered from
        // other nodes.
        keys.retain(|key| kontiki_raft::inspect::is_replica_row(key));
        let key = keys.choose(&mut self.rng).ok_or("no row is stored")?;
        match self.read_error {
            Some(error) => faults.fail_row_reads(family, key, error),
            None => faults.corrupt_row(family, key),
        }
        cluster.corrupted.insert(node);
        Ok(format!("{}, {family:?} row {}", host(node), key.escape_ascii()))
    }
}

impl Fault for Corruption {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        require_healthy(cluster)?;
        if self.rng.random_bool(0.5) {
            return self.damage_row(cluster);
        }
        let node = pick_victim(cluster, &mut self.rng)?;
        self.damage_payloads(cluster, node, 1)
    }
}

/// Different payloads are damaged on two nodes.
pub const DAMAGED_BATCHES: FaultKind = FaultKind {
    name: "damaged-batches",
    description: "several payloads are corrupted on one node, and different ones on another",
    create: |rng| Box::new(DamagedBatches(Corruption { rng, read_error: None })),
    ..BIT_FLIP
};

struct DamagedBatches(Corruption);

impl Fault for DamagedBatches {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        require_healthy(cluster)?;
        let (rng, mut others) = (&mut self.0.rng, cluster.running_nodes().collect::<Vec<_>>());
        let first = pick_victim(cluster, rng)?;
        others.retain(|node| *node != first);
        let second = *others.choose(rng).ok_or("no other node is running")?;
        let count = rng.random_range(1..=8);
        let one = self.0.damage_payloads(cluster, first, count)?;
        let other = self.0.damage_payloads(cluster, second, count).unwrap_or_else(|reason| reason);
        Ok(format!("{one}; {other}"))
    }
}

/// A disk is replaced by an empty one.
pub const LOST_DISK: FaultKind = FaultKind {
    name: "lost-disk",
    description: "a node loses power and restarts with an empty disk",
    loses_data: true,
    disk: true,
    duration_ms: (500, 4_000),
    create: |rng| Box::new(LostDisk { rng, fixed_node: None, node: 0 }),
    ..DEFAULTS
};

/// A fault: the node that created the cluster restarts with an empty disk, and is still configured
/// to create a new cluster.
pub const BOOTSTRAP_DISK_LOST: FaultKind = FaultKind {
    name: "founder-disk-lost",
    description: "the node that bootstrapped the cluster restarts with an empty disk",
    loses_data: true,
    dedicated: true,
    duration_ms: (500, 4_000),
    create: |rng| Box::new(LostDisk { rng, fixed_node: Some(1), node: 0 }),
    ..DEFAULTS
};

struct LostDisk {
    rng: SmallRng,
    /// The node whose disk is hit; `None` picks one at random.
    fixed_node: Option<u32>,
    node: u32,
}

impl Fault for LostDisk {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        require_healthy(cluster)?;
        let node = self.fixed_node.map_or_else(|| pick_victim(cluster, &mut self.rng), Ok)?;
        if cluster.corrupted.iter().any(|corrupted| *corrupted != node) {
            return Err("another node may have corrupt data".to_owned());
        }
        self.node = node;
        cluster.impair(node, number);
        cluster.rebuilding.insert(node);
        cluster.stop(node, StopMode::DiskLost);
        cluster.corrupted.remove(&node);
        Ok(host(node))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        cluster.start(self.node);
    }
}

pub(super) fn require_healthy(cluster: &Cluster) -> Result<(), String> {
    if !cluster.rebuilding.is_empty() {
        return Err("a node is being rebuilt".to_owned());
    }
    match cluster.health_problems(0).into_iter().next() {
        Some(problem) => Err(problem),
        None => Ok(()),
    }
}
