//! Disks that are full, slow, stalled, or fail to sync.

use rand::Rng as _;
use rand::rngs::SmallRng;

use kontiki_storage::memory::Device;

use super::{DEFAULTS, Fault, FaultKind, pick_victim};
use crate::cluster::{Cluster, host};

/// A disk runs out of space.
pub const FULL: FaultKind = FaultKind {
    name: "disk-full",
    description: "a node's disk is temporarily full",
    disk: true,
    duration_ms: (500, 15_000),
    create: |rng| Box::new(DiskFull { rng, node: 0, leader_ms: 0 }),
    ..DEFAULTS
};

/// Interval between checks whether the node with the full disk leads a shard.
const POLL_MS: u64 = 100;

/// Maximum time that a node with a full disk may remain a leader while all others are healthy.
const LEADER_MS_MAX: u64 = 8_000;

struct DiskFull {
    rng: SmallRng,
    node: u32,
    /// How long the node with the full disk has remained a shard leader while others could take
    /// over.
    leader_ms: u64,
}

impl Fault for DiskFull {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        self.node = pick_victim(cluster, &mut self.rng)?;
        cluster.impair(self.node, number);
        set_full(cluster, self.node, true);
        Ok(host(self.node))
    }

    fn tick(&mut self, cluster: &mut Cluster, _: usize) {
        if !cluster.now().is_multiple_of(POLL_MS) {
            return;
        }
        // The end of an overlapping fault of this kind has freed the same disk.
        set_full(cluster, self.node, true);
        let led = (0..=cluster.shards).find(|shard| cluster.leader(*shard) == Some(self.node));
        match led {
            Some(shard)
                if cluster.others_are_healthy(self.node) && !cluster.has_low_disk(self.node) =>
            {
                self.leader_ms += POLL_MS;
                if self.leader_ms == LEADER_MS_MAX {
                    let text = format!(
                        "{} has led shards (currently {shard}) for {LEADER_MS_MAX} ms with a full \
                         disk, although all other nodes have free space",
                        host(self.node)
                    );
                    cluster.add_full_disk_incident(self.node, &text);
                }
            }
            Some(_) | None => self.leader_ms = 0,
        }
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        set_full(cluster, self.node, false);
    }
}

fn set_full(cluster: &Cluster, node: u32, full: bool) {
    let faults = cluster.nodes[&node].disk().faults();
    faults.set_full(Device::Rows, full);
    faults.set_full(Device::Payloads, full);
}

/// A disk's syncs are slow.
pub const SLOW_DISK: FaultKind = FaultKind {
    name: "slow-disk",
    description: "a node's disk syncs take up to 3 seconds",
    disk: true,
    create: |rng| Box::new(SlowDisk { rng, node: 0 }),
    ..DEFAULTS
};

struct SlowDisk {
    rng: SmallRng,
    node: u32,
}

impl Fault for SlowDisk {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        self.node = pick_victim(cluster, &mut self.rng)?;
        cluster.impair(self.node, number);
        let ms = self.rng.random_range(100..3_000);
        cluster.nodes[&self.node].set_sync_ms(ms);
        Ok(format!("{}, {ms} ms", host(self.node)))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        let ms = cluster.params.sync_ms;
        cluster.nodes[&self.node].set_sync_ms(ms);
    }
}

/// A disk's syncs hang.
pub const STALL: FaultKind = FaultKind {
    name: "disk-stall",
    description: "a node's disk syncs hang for up to 12 seconds",
    disk: true,
    duration_ms: (2_000, 12_000),
    create: |rng| Box::new(Stall { rng, node: 0 }),
    ..DEFAULTS
};

struct Stall {
    rng: SmallRng,
    node: u32,
}

impl Fault for Stall {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        self.node = pick_victim(cluster, &mut self.rng)?;
        cluster.impair(self.node, number);
        cluster.nodes[&self.node].set_stalled(true);
        Ok(host(self.node))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        cluster.nodes[&self.node].set_stalled(false);
    }
}

/// A sync fails: the node must exit, and its unsynced writes are lost.
pub const SYNC_ERROR: FaultKind = FaultKind {
    name: "sync-error",
    description: "a disk sync fails on a node, and the unsynced writes are lost",
    disk: true,
    duration_ms: (500, 2_000),
    create: |rng| Box::new(SyncError { rng }),
    ..DEFAULTS
};

struct SyncError {
    rng: SmallRng,
}

impl Fault for SyncError {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let node = pick_victim(cluster, &mut self.rng)?;
        cluster.impair(node, number);
        let device = if self.rng.random_bool(0.5) { Device::Rows } else { Device::Payloads };
        cluster.nodes[&node].disk().faults().fail_next_sync(device);
        Ok(format!("{}, {device:?}", host(node)))
    }
}
