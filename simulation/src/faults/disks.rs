//! Disks that are full, slow, stalled, or fail to sync.

use rand::Rng as _;
use rand::rngs::SmallRng;

use kontiki_storage::memory::Device;

use super::{DEFAULTS, Fault, FaultKind, pick_victim};
use crate::cluster::{Cluster, StopMode, host};
use crate::history::Ms;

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
    // Longer than the interval between two syncs of the segment files.
    duration_ms: (1_500, 2_500),
    create: |rng| Box::new(SyncError { rng, node: 0 }),
    ..DEFAULTS
};

struct SyncError {
    rng: SmallRng,
    node: u32,
}

impl SyncError {
    /// Whether a sync of a segment file will follow.
    fn has_appends(&self, cluster: &Cluster) -> bool {
        cluster.nodes[&self.node].disk().faults().unsynced().appends > 0
    }

    fn inject(&self, cluster: &mut Cluster, number: usize, device: Device) -> String {
        cluster.impair(self.node, number);
        cluster.nodes[&self.node].disk().faults().fail_next_sync(device);
        format!("{}, {device:?}", host(self.node))
    }
}

impl Fault for SyncError {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        self.node = pick_victim(cluster, &mut self.rng)?;
        let is_file = self.rng.random_bool(0.5) && self.has_appends(cluster);
        Ok(self.inject(cluster, number, if is_file { Device::Payloads } else { Device::Rows }))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        // The next sync of a file could come long after the fault.
        cluster.nodes[&self.node].disk().faults().cancel_sync_failure(Device::Payloads);
    }
}

/// A sync fails, and a power loss then reveals which pages the kernel has dropped.
pub const FILE_SYNC_ERROR: FaultKind = FaultKind {
    name: "file-sync-error",
    description: "a sync of a segment file fails and drops its pages; the node then loses power",
    duration_ms: (2_000, 4_000),
    create: |rng| {
        let error = SyncError { rng, node: 0 };
        Box::new(FileSyncError { error, power_loss_at: 0, has_stopped: false })
    },
    ..SYNC_ERROR
};

/// Time for the next checkpoint, and for the restart after its failure.
const POWER_LOSS_DELAY_MS: Ms = 1_500;

struct FileSyncError {
    error: SyncError,
    power_loss_at: Ms,
    has_stopped: bool,
}

impl Fault for FileSyncError {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        self.error.node = pick_victim(cluster, &mut self.error.rng)?;
        if !self.error.has_appends(cluster) {
            return Err("no segment file has unsynced writes".to_owned());
        }
        self.power_loss_at = cluster.now() + POWER_LOSS_DELAY_MS;
        Ok(self.error.inject(cluster, number, Device::Payloads))
    }

    fn tick(&mut self, cluster: &mut Cluster, _: usize) {
        let SyncError { rng, node } = &mut self.error;
        if !self.has_stopped && cluster.now() >= self.power_loss_at && cluster.is_up(*node) {
            self.has_stopped = true;
            cluster.stop(*node, StopMode::PowerLoss { seed: rng.random() });
        }
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        self.error.end(cluster, number);
        if self.has_stopped {
            cluster.start(self.error.node);
        }
    }
}
