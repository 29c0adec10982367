//! Process crashes and power losses, timed to hit unsynced writes or fresh snapshots.

use rand::Rng as _;
use rand::rngs::SmallRng;

use super::{DEFAULTS, Fault, FaultKind, pick_victim};
use crate::check::ReplicaEvent;
use crate::cluster::{Cluster, StopMode, host};

/// A process is killed; all its writes survive.
pub const CRASH: FaultKind = FaultKind {
    name: "crash",
    description: "a node's process is killed and restarted",
    create: |rng| Box::new(Crash { rng, trigger: CrashTrigger::Kill, node: 0, probes_seen: 0 }),
    ..DEFAULTS
};

/// A process is killed and restarts so quickly that its peers may not notice.
pub const RESTART: FaultKind = FaultKind {
    name: "restart",
    description: "a node's process is killed and restarts before a leader lease expires",
    duration_ms: (1, 250),
    create: |rng| Box::new(Crash { rng, trigger: CrashTrigger::Kill, node: 0, probes_seen: 0 }),
    ..DEFAULTS
};

/// A machine loses power while it has unsynced writes.
pub const POWER_LOSS: FaultKind = FaultKind {
    name: "power-loss",
    description: "a node loses power, and some unsynced writes are lost",
    create: |rng| Box::new(Crash { rng, trigger: CrashTrigger::Power, node: 0, probes_seen: 0 }),
    ..DEFAULTS
};

/// A machine loses power in the middle of a write.
pub const TORN_WRITE: FaultKind = FaultKind {
    name: "torn-write",
    description: "a node loses power in the middle of a write",
    create: |rng| Box::new(Crash { rng, trigger: CrashTrigger::Torn, node: 0, probes_seen: 0 }),
    ..DEFAULTS
};

/// A machine loses power right after it has installed a snapshot.
pub const CRASH_IN_SNAPSHOT: FaultKind = FaultKind {
    name: "crash-in-snapshot",
    description: "a node loses power right after installing a snapshot",
    duration_ms: (4_000, 10_000),
    create: |rng| {
        Box::new(Crash { rng, trigger: CrashTrigger::InSnapshot, node: 0, probes_seen: 0 })
    },
    ..DEFAULTS
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum CrashTrigger {
    Kill,
    Power,
    Torn,
    InSnapshot,
}

struct Crash {
    rng: SmallRng,
    trigger: CrashTrigger,
    node: u32,
    probes_seen: usize,
}

impl Crash {
    /// Whether it is time to crash the node. Depending on the fault, that is at once, when it has
    /// unsynced writes, or right after it installed a snapshot.
    fn is_triggered(&mut self, cluster: &Cluster) -> bool {
        match self.trigger {
            CrashTrigger::Kill => true,
            CrashTrigger::Power | CrashTrigger::Torn => {
                let unsynced = cluster.nodes[&self.node].disk().faults().unsynced();
                unsynced.writes + unsynced.appends > 0
            }
            CrashTrigger::InSnapshot => {
                let probes = cluster.probes.lock();
                let new = &probes[self.probes_seen.min(probes.len())..];
                let installed = new.iter().rev().find_map(|probe| match probe.deed {
                    ReplicaEvent::Installed { .. } => Some(probe.node),
                    ReplicaEvent::Leads { .. }
                    | ReplicaEvent::Applied { .. }
                    | ReplicaEvent::Opened { .. } => None,
                });
                self.probes_seen = probes.len();
                if let Some(node) = installed {
                    self.node = node;
                }
                installed.is_some()
            }
        }
    }
}

impl Fault for Crash {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        if self.node == 0 && self.trigger != CrashTrigger::InSnapshot {
            self.node = pick_victim(cluster, &mut self.rng)?;
        }
        if self.trigger == CrashTrigger::InSnapshot && self.probes_seen == 0 {
            self.probes_seen = cluster.probes.lock().len();
        }
        if !self.is_triggered(cluster) {
            return Err("no unsynced write or snapshot installation to interrupt".to_owned());
        }
        let node = self.node;
        if !cluster.running_nodes().any(|up| up == node) || !cluster.may_impair(node) {
            self.node = 0;
            return Err("too many nodes would be impaired".to_owned());
        }
        cluster.impair(node, number);
        let mode = match self.trigger {
            CrashTrigger::Kill => StopMode::Killed,
            CrashTrigger::Torn => StopMode::TornWrite,
            CrashTrigger::Power | CrashTrigger::InSnapshot => {
                StopMode::PowerLoss { seed: self.rng.random() }
            }
        };
        cluster.stop(node, mode);
        Ok(host(node))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        cluster.start(self.node);
    }
}

/// All machines lose power at once.
pub const CLUSTER_POWER_LOSS: FaultKind = FaultKind {
    name: "cluster-power-loss",
    description: "all nodes lose power at once and restart one by one",
    duration_ms: (500, 3_000),
    create: |rng| Box::new(Blackout { rng, nodes: Vec::new() }),
    ..DEFAULTS
};

struct Blackout {
    rng: SmallRng,
    nodes: Vec<u32>,
}

impl Fault for Blackout {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        self.nodes = cluster.running_nodes().collect();
        for node in self.nodes.clone() {
            cluster.stop(node, StopMode::PowerLoss { seed: self.rng.random() });
        }
        Ok(format!("{:?}", self.nodes))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        for node in self.nodes.clone() {
            let at = cluster.now() + self.rng.random_range(0..2_000);
            cluster.start_at(node, at);
        }
    }
}
