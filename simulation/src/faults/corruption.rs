//! Disks that corrupt or lose synced data. These faults hit one node at a time, and only while the
//! others are healthy: no cluster can recover data that two of three replicas have lost.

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

impl Fault for Corruption {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        require_healthy(cluster)?;
        // Always corrupt the same node: earlier damage may still be undetected, and the other
        // replicas must stay intact.
        let node = match cluster.corrupted.first() {
            Some(node) => *node,
            None => pick_victim(cluster, &mut self.rng)?,
        };
        if !cluster.running_nodes().any(|up| up == node) {
            return Err("the node chosen for corruption is not running".to_owned());
        }
        let faults = cluster.nodes[&node].disk().faults();
        let target = if self.rng.random_bool(0.5) {
            let locations = faults.payload_locations();
            let Some(location) = locations.choose(&mut self.rng) else {
                return Err("no payload is stored".to_owned());
            };
            let is_corrupted = match self.read_error {
                Some(error) => faults.fail_payload_reads(*location, error),
                None => faults.corrupt_payload(*location),
            };
            if !is_corrupted {
                return Err("the chosen payload is empty".to_owned());
            }
            format!("payload {location:?}")
        } else {
            let family = if self.rng.random_bool(0.5) { Family::Log } else { Family::State };
            let mut keys = faults.row_keys(family);
            // Corrupt only rows of a shard's replica. The node's own rows could not be recovered
            // from other nodes.
            keys.retain(|key| kontiki_raft::inspect::is_replica_row(key));
            let Some(key) = keys.choose(&mut self.rng) else {
                return Err("no row is stored".to_owned());
            };
            match self.read_error {
                Some(error) => faults.fail_row_reads(family, key, error),
                None => faults.corrupt_row(family, key),
            }
            format!("{family:?} row {}", key.escape_ascii())
        };
        cluster.corrupted.insert(node);
        Ok(format!("{}, {target}", host(node)))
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
