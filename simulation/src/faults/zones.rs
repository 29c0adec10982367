//! Faults of whole zones. Five nodes form the zones {1, 2}, {3} and {4, 5}.
//!
//! The nodes advertise no zone, so a zone can have the quorum of a shard.

use rand::Rng as _;
use rand::rngs::SmallRng;

use super::{DEFAULTS, Fault, FaultKind};
use crate::cluster::{Cluster, StopMode};

/// In a smaller cluster, these faults would equal those of a single node.
const NODES_MIN: usize = 5;
/// Most of these faults outlast the delay before a link is relayed or a node counts as isolated.
const DURATION_MS: (u64, u64) = (3_000, 12_000);

/// All nodes of a zone lose power at once.
pub const LOST: FaultKind = FaultKind {
    name: "lost-zone",
    description: "all nodes of one of three zones lose power",
    nodes_min: NODES_MIN,
    create: |rng| Box::new(LostZone { rng, stopped: Vec::new() }),
    ..DEFAULTS
};

/// Two zones reach each other only through the third.
pub const CUT_LINK: FaultKind = FaultKind {
    name: "cut-zone-link",
    description: "the link between two zones fails, and the third zone reaches both",
    nodes_min: NODES_MIN,
    duration_ms: DURATION_MS,
    create: |rng| Box::new(CutZone { rng, is_isolated: false }),
    ..DEFAULTS
};

/// A zone is isolated from the other two.
pub const ISOLATED: FaultKind = FaultKind {
    name: "isolated-zone",
    description: "a zone of several nodes is isolated from the other two zones",
    nodes_min: NODES_MIN,
    duration_ms: DURATION_MS,
    create: |rng| Box::new(CutZone { rng, is_isolated: true }),
    ..DEFAULTS
};

/// Impairs the first or the last zone. Returns its nodes, those of the middle zone, and the rest.
fn impair_zone(
    cluster: &mut Cluster,
    rng: &mut SmallRng,
    number: usize,
) -> Result<[Vec<u32>; 3], String> {
    let mut zone = Vec::from_iter(cluster.members());
    if zone.len() < NODES_MIN {
        return Err("too many nodes were removed".to_owned());
    }
    if rng.random_bool(0.5) {
        zone.reverse();
    }
    let size = (zone.len() + 1) / 3;
    let far = zone.split_off(zone.len() - size);
    let middle = zone.split_off(size);
    if !zone.iter().all(|node| cluster.may_impair(*node)) {
        return Err("too many nodes would be impaired".to_owned());
    }
    for &node in &zone {
        cluster.impair(node, number);
    }
    Ok([zone, middle, far])
}

struct LostZone {
    rng: SmallRng,
    stopped: Vec<u32>,
}

impl Fault for LostZone {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let [zone, ..] = impair_zone(cluster, &mut self.rng, number)?;
        self.stopped = zone.into_iter().filter(|node| cluster.is_up(*node)).collect();
        for &node in &self.stopped {
            cluster.stop(node, StopMode::PowerLoss { seed: self.rng.random() });
        }
        Ok(format!("{:?}", self.stopped))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        for &node in &self.stopped {
            cluster.start(node);
        }
    }
}

struct CutZone {
    rng: SmallRng,
    /// Whether the zone also loses the middle zone.
    is_isolated: bool,
}

impl Fault for CutZone {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let [zone, middle, mut lost] = impair_zone(cluster, &mut self.rng, number)?;
        if self.is_isolated {
            lost.extend(middle);
        }
        cluster.cut_between(&zone, &lost, number);
        Ok(format!("{zone:?} | {lost:?}"))
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        cluster.heal_links(number);
    }
}
