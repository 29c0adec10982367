//! Disks that lose what was promised to be on them. One node at a time, and only while the others
//! are whole: what two of three replicas have lost, no cluster brings back.

use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use kontiki_raft::mutant::{self, Mutant};
use kontiki_storage::Family;
use kontiki_storage::memory::ReadError;

use super::{Fault, Kind, PLAIN, victim};
use crate::cluster::{Cluster, Ending, host};

/// Bits change on a disk.
pub const BIT_FLIP: Kind = Kind {
    name: "bit-flip",
    about: "stored records or rows of a node are damaged",
    damages: true,
    disk: true,
    lasts: (3_000, 8_000),
    make: |rng| Box::new(Damage { rng, read_error: None }),
    ..PLAIN
};

/// A sector of a disk goes bad.
pub const READ_ERROR: Kind = Kind {
    name: "read-error",
    about: "reads of a stored record or row of a node fail with an I/O error",
    make: |rng| Box::new(Damage { rng, read_error: Some(read_error()) }),
    ..BIT_FLIP
};

/// The error with which the simulated stores report a bad sector.
pub(super) fn read_error() -> ReadError {
    if mutant::is(Mutant::IgnoreReadErrors) { ReadError::Io } else { ReadError::Unreadable }
}

struct Damage {
    rng: SmallRng,
    /// `None`: bits flip, and reads fail their checksum.
    read_error: Option<ReadError>,
}

impl Fault for Damage {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        whole(cluster)?;
        // Damage may lie there unnoticed: always the same node, so that others have it all.
        let node = match cluster.flipped.first() {
            Some(node) => *node,
            None => victim(cluster, &mut self.rng)?,
        };
        if !cluster.up().any(|up| up == node) {
            return Err("the node whose bits flip is not up".to_owned());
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
                return Err("an empty payload".to_owned());
            }
            format!("payload {location:?}")
        } else {
            let family = if self.rng.random_bool(0.5) { Family::Log } else { Family::State };
            let mut keys = faults.row_keys(family);
            // What belongs to the node and not to a shard can't be rebuilt by the others.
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

/// A disk is gone.
pub const LOST_DISK: Kind = Kind {
    name: "lost-disk",
    about: "a node loses power, and comes back with an empty disk",
    damages: true,
    disk: true,
    lasts: (500, 4_000),
    make: |rng| Box::new(LostDisk { rng, only: None, node: 0 }),
    ..PLAIN
};

/// The disk of the only founder is gone: its settings tell it to found a cluster alone.
pub const FOUNDER_DISK_LOST: Kind = Kind {
    name: "founder-disk-lost",
    about: "the node from which the cluster has grown comes back with an empty disk",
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
            return Err("another node may be damaged".to_owned());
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
