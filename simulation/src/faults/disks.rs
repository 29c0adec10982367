//! Disks that are full, slow, stalled, or fail to sync.

use rand::Rng as _;
use rand::rngs::SmallRng;

use kontiki_storage::memory::Device;

use super::{Fault, Kind, PLAIN, victim};
use crate::cluster::{Cluster, host};

/// A disk runs out of space.
pub const FULL: Kind = Kind {
    name: "disk-full",
    about: "a node's disk is temporarily full",
    disk: true,
    lasts: (500, 15_000),
    make: |rng| Box::new(Full { rng, node: 0, leads_ms: 0 }),
    ..PLAIN
};

/// Interval between checks whether the node with the full disk leads a shard.
const LOOK_MS: u64 = 100;

/// Maximum time that a node with a full disk may remain a leader while all others are healthy.
const LEAVE_MS: u64 = 8_000;

struct Full {
    rng: SmallRng,
    node: u32,
    /// Time for which the node has been a leader although other nodes could take over.
    leads_ms: u64,
}

impl Fault for Full {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        self.node = victim(cluster, &mut self.rng)?;
        cluster.impair(self.node, number);
        set_full(cluster, self.node, true);
        Ok(host(self.node))
    }

    fn tick(&mut self, cluster: &mut Cluster, _: usize) {
        if !cluster.now().is_multiple_of(LOOK_MS) {
            return;
        }
        let led = (0..=cluster.shape.cluster.shards)
            .find(|shard| cluster.leader(*shard) == Some(self.node));
        match led {
            Some(shard) if cluster.others_are_whole(self.node) => {
                self.leads_ms += LOOK_MS;
                if self.leads_ms == LEAVE_MS {
                    let text = format!(
                        "{} has led shards (currently {shard}) for {LEAVE_MS} ms with a full disk, \
                         although all other nodes have free space",
                        host(self.node)
                    );
                    cluster.add_full_disk_incident(self.node, &text);
                }
            }
            Some(_) | None => self.leads_ms = 0,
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
pub const SLOW_DISK: Kind = Kind {
    name: "slow-disk",
    about: "a node's disk syncs take up to 3 seconds",
    disk: true,
    make: |rng| Box::new(SlowDisk { rng, node: 0 }),
    ..PLAIN
};

struct SlowDisk {
    rng: SmallRng,
    node: u32,
}

impl Fault for SlowDisk {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        self.node = victim(cluster, &mut self.rng)?;
        cluster.impair(self.node, number);
        let ms = self.rng.random_range(100..3_000);
        cluster.nodes[&self.node].set_sync_ms(ms);
        Ok(format!("{}, {ms} ms", host(self.node)))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        let ms = cluster.shape.sync_ms;
        cluster.nodes[&self.node].set_sync_ms(ms);
    }
}

/// A disk's syncs hang.
pub const STALL: Kind = Kind {
    name: "disk-stall",
    about: "a node's disk syncs hang for up to 12 seconds",
    disk: true,
    lasts: (2_000, 12_000),
    make: |rng| Box::new(Stall { rng, node: 0 }),
    ..PLAIN
};

struct Stall {
    rng: SmallRng,
    node: u32,
}

impl Fault for Stall {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        self.node = victim(cluster, &mut self.rng)?;
        cluster.impair(self.node, number);
        cluster.nodes[&self.node].set_stalled(true);
        Ok(host(self.node))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        cluster.nodes[&self.node].set_stalled(false);
    }
}

/// A sync fails: the node must exit, and its unsynced writes are lost.
pub const SYNC_ERROR: Kind = Kind {
    name: "sync-error",
    about: "a disk sync fails on a node, and the unsynced writes are lost",
    disk: true,
    lasts: (500, 2_000),
    make: |rng| Box::new(SyncError { rng }),
    ..PLAIN
};

struct SyncError {
    rng: SmallRng,
}

impl Fault for SyncError {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let node = victim(cluster, &mut self.rng)?;
        cluster.impair(node, number);
        let device = if self.rng.random_bool(0.5) { Device::Rows } else { Device::Payloads };
        cluster.nodes[&node].disk().faults().fail_next_sync(device);
        Ok(format!("{}, {device:?}", host(node)))
    }
}
