//! The faults of a scenario file. They ignore the fault budget, and may overlap on a node.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::{Fault, FaultState, ScheduledFault};
use crate::cluster::{Cluster, StopMode, host};
use crate::entropy::derive_seed;
use crate::history::Ms;
use crate::profile::SeedParams;
use crate::report::PlannedFault;
use crate::scenario::{Effect, FaultEntry};

/// Plans the faults of a schedule that begins at `from`.
pub(super) fn plan(params: &SeedParams, from: Ms) -> Vec<ScheduledFault> {
    let Some(file) = &params.file else { return Vec::new() };
    let disk_faults = DiskFaults::default();
    let faults = file.faults.iter().enumerate().map(|(number, entry)| {
        let (at, name) = (from + entry.at_ms, <&str>::from(entry.kind).to_owned());
        let until = at + file.fault_ms(entry);
        ScheduledFault {
            planned: PlannedFault { number, at, until, name, detail: String::new() },
            fault: Box::new(FileFault {
                entry: entry.clone(),
                targets: file.targets(entry),
                until,
                disk_faults: Rc::clone(&disk_faults),
            }),
            is_exclusive: false,
            state: FaultState::Pending,
        }
    });
    faults.collect()
}

/// The `sync_ms` of each active disk fault, by its node and number; `None` for a stall.
type DiskFaults = Rc<RefCell<BTreeMap<(u32, usize), Option<u64>>>>;

struct FileFault {
    entry: FaultEntry,
    /// A group of nodes for each target.
    targets: Vec<Vec<u32>>,
    until: Ms,
    disk_faults: DiskFaults,
}

impl FileFault {
    /// Gives a node's disk the combined effect of its active faults.
    fn update_disk(&self, cluster: &Cluster, node: u32) {
        let faults = self.disk_faults.borrow();
        let active = || faults.range((node, 0)..=(node, usize::MAX)).map(|(_, sync_ms)| *sync_ms);
        cluster.nodes[&node].set_stalled(active().any(|sync_ms| sync_ms.is_none()));
        cluster.nodes[&node].set_sync_ms(active().flatten().fold(cluster.params.sync_ms, u64::max));
    }
}

impl Fault for FileFault {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        if let Some(shard) = self.entry.leader_of_shard {
            self.targets = vec![vec![cluster.leader(shard).ok_or("the shard has no leader")?]];
        }
        let (kind, nodes) = (self.entry.kind, self.targets.concat());
        for &node in &nodes {
            let seed = derive_seed(cluster.params.seed, &format!("fault {number} node {node}"));
            let is_apart = |other: &u32| {
                let is_grouped = |group: &Vec<u32>| group.contains(&node) && group.contains(other);
                let is_cut_link = kind == Effect::CutLink && !self.targets.iter().any(is_grouped);
                if nodes.contains(other) { is_cut_link } else { kind == Effect::Partition }
            };
            for other in (1..=cluster.params.nodes).filter(is_apart) {
                cluster.cut(&host(node), &host(other), number);
                cluster.cut(&host(other), &host(node), number);
            }
            if matches!(kind, Effect::DiskStall | Effect::SlowDisk) {
                self.disk_faults.borrow_mut().insert((node, number), self.entry.sync_ms);
                self.update_disk(cluster, node);
            }
            match kind {
                Effect::Crash => cluster.stop(node, StopMode::Killed),
                Effect::PowerLoss => cluster.stop(node, StopMode::PowerLoss { seed }),
                Effect::Pause | Effect::DiskStall => cluster.impair(node, number),
                Effect::Partition | Effect::CutLink | Effect::SlowDisk => {}
            }
        }
        Ok(Vec::from_iter(nodes.into_iter().map(host)).join(", "))
    }

    /// Renews the effect, which the end of an overlapping fault may have undone.
    fn tick(&mut self, cluster: &mut Cluster, number: usize) {
        for &node in self.targets.iter().flatten() {
            let remaining_ms = self.until - cluster.now();
            match self.entry.kind {
                Effect::Crash | Effect::PowerLoss => cluster.start_at(node, Ms::MAX),
                // It fails for a node that is stopped or paused already.
                Effect::Pause => drop(cluster.pause(node, remaining_ms, number)),
                Effect::Partition | Effect::CutLink | Effect::DiskStall | Effect::SlowDisk => {}
            }
        }
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        for &node in self.targets.iter().flatten() {
            // One step later than possible, so that an overlapping fault can prevent the start.
            let start = cluster.now() + 2;
            match self.entry.kind {
                Effect::Crash | Effect::PowerLoss => cluster.start_at(node, start),
                Effect::Pause => cluster.resume(number),
                Effect::Partition | Effect::CutLink => cluster.heal_links(number),
                Effect::DiskStall | Effect::SlowDisk => {
                    self.disk_faults.borrow_mut().remove(&(node, number));
                    self.update_disk(cluster, node);
                }
            }
        }
    }
}
