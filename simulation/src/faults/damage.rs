//! Disks that corrupt or lose synced data. These faults hit one node at a time, and only while the
//! others are healthy: no cluster can recover data that two of three replicas have lost.

use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use kontiki_raft::mutant::{self, Mutant};
use kontiki_storage::Family;
use kontiki_storage::memory::ReadError;

use super::{Fault, Kind, PLAIN, victim};
use crate::cluster::{Cluster, Ending, host};

/// Bits flip on a disk.
pub const BIT_FLIP: Kind = Kind {
    name: "bit-flip",
    about: "a stored payload or row on a node is corrupted",
    damages: true,
    disk: true,
    lasts: (3_000, 8_000),
    make: |rng| Box::new(Damage { rng, read_error: None }),
    ..PLAIN
};

/// A disk sector becomes unreadable.
pub const READ_ERROR: Kind = Kind {
    name: "read-error",
    about: "reads of a stored payload or row on a node fail with an I/O error",
    make: |rng| Box::new(Damage { rng, read_error: Some(read_error()) }),
    ..BIT_FLIP
};

/// Returns the error with which the simulated stores report a bad sector.
pub(super) fn read_error() -> ReadError {
    if mutant::is(Mutant::IgnoreReadErrors) { ReadError::Io } else { ReadError::Unreadable }
}

struct Damage {
    rng: SmallRng,
    /// The error that reads return; `None`: bits flip, and reads fail checksum verification.
    read_error: Option<ReadError>,
}

impl Fault for Damage {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        whole(cluster)?;
        // Corruption can stay undetected, so always hit the same node and keep the others intact.
        let node = match cluster.flipped.first() {
            Some(node) => *node,
            None => victim(cluster, &mut self.rng)?,
        };
        if !cluster.up().any(|up| up == node) {
            return Err("the node chosen for corruption is not running".to_owned());
        }
        let faults = cluster.nodes[&node].disk().faults();
        let what = if self.rng.random_bool(0.5) {
            let locations = faults.payload_locations();
            let Some(location) = locations.choose(&mut self.rng) else {
                return Err("no payload is stored".to_owned());
            };
            let is_damaged = match self.read_error {
                Some(error) => faults.fail_payload_reads(*location, error),
                None => faults.corrupt_payload(*location),
            };
            if !is_damaged {
                return Err("the chosen payload is empty".to_owned());
            }
            format!("payload {location:?}")
        } else {
            let family = if self.rng.random_bool(0.5) { Family::Log } else { Family::State };
            let mut keys = faults.row_keys(family);
            // Node-level rows belong to no shard, so they cannot be rebuilt from other replicas.
            keys.retain(|key| kontiki_raft::inspect::is_of_a_replica(key));
            let Some(key) = keys.choose(&mut self.rng) else {
                return Err("no row is stored".to_owned());
            };
            match self.read_error {
                Some(error) => faults.fail_row_reads(family, key, error),
                None => faults.corrupt_row(family, key),
            }
            format!("{family:?} row {}", key.escape_ascii())
        };
        cluster.flipped.insert(node);
        Ok(format!("{}, {what}", host(node)))
    }
}

/// A disk is replaced by an empty one.
pub const LOST_DISK: Kind = Kind {
    name: "lost-disk",
    about: "a node loses power and restarts with an empty disk",
    damages: true,
    disk: true,
    lasts: (500, 4_000),
    make: |rng| Box::new(LostDisk { rng, only: None, node: 0 }),
    ..PLAIN
};

/// The only bootstrap node loses its disk, while its configuration still tells it to bootstrap a
/// single-node cluster.
pub const FOUNDER_DISK_LOST: Kind = Kind {
    name: "founder-disk-lost",
    about: "the node that bootstrapped the cluster restarts with an empty disk",
    damages: true,
    dedicated: true,
    lasts: (500, 4_000),
    make: |rng| Box::new(LostDisk { rng, only: Some(1), node: 0 }),
    ..PLAIN
};

struct LostDisk {
    rng: SmallRng,
    /// The victim, if it is not chosen at random.
    only: Option<u32>,
    node: u32,
}

impl Fault for LostDisk {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        whole(cluster)?;
        let node = self.only.map_or_else(|| victim(cluster, &mut self.rng), Ok)?;
        if cluster.flipped.iter().any(|flipped| *flipped != node) {
            return Err("another node may have corrupt data".to_owned());
        }
        self.node = node;
        cluster.impair(node, number);
        cluster.damaged.insert(node);
        cluster.end(node, Ending::DiskLost);
        cluster.flipped.remove(&node);
        Ok(host(node))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        cluster.start(self.node);
    }
}

pub(super) fn whole(cluster: &Cluster) -> Result<(), String> {
    if !cluster.damaged.is_empty() {
        return Err("a node is being rebuilt".to_owned());
    }
    match cluster.ailments(0).into_iter().next() {
        Some(why) => Err(why),
        None => Ok(()),
    }
}
