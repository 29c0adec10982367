//! The kinds of faults that each profile injects.

use rand::Rng as _;
use rand::rngs::SmallRng;

use super::{Profile, consumers};
use crate::faults::{KINDS, SCENARIO};

pub(super) fn kinds(profile: Profile, rng: &mut SmallRng) -> Vec<&'static str> {
    let all = KINDS.iter().filter(|kind| !kind.dedicated).map(|kind| kind.name);
    match profile {
        // The first two have no faults. The fault of the others is chosen later.
        Profile::Calm | Profile::Overload | Profile::Identity | Profile::Order => Vec::new(),
        Profile::Conservation => vec![
            "partition",
            "split",
            "one-way-partition",
            "crash",
            "power-loss",
            "slow-disk",
            "remove-node",
            "transfer-leadership",
        ],
        Profile::Consumers => consumers::KINDS.to_vec(),
        Profile::Liveness => vec![SCENARIO.name],
        Profile::Restore => vec!["partition", "restart", "power-loss"],
        Profile::Default
        | Profile::Amqp
        | Profile::Transactions
        | Profile::KafkaTransactions
        | Profile::Events
        | Profile::Schemas
        | Profile::Growth
        | Profile::Moves => all.collect(),
        Profile::Compaction => all.filter(|name| suits_compaction(name)).collect(),
        Profile::Nemesis | Profile::Groups => KINDS
            .iter()
            .filter(|kind| !kind.loses_data && !kind.dedicated)
            .map(|k| k.name)
            .collect(),
        Profile::Disk => {
            let extra = ["crash", "power-loss", "cluster-power-loss", "partition"];
            let is_disk_fault =
                |kind: &&crate::faults::FaultKind| kind.disk || extra.contains(&kind.name);
            KINDS.iter().filter(is_disk_fault).map(|kind| kind.name).collect()
        }
        Profile::Membership => {
            let extra = ["crash", "power-loss", "partition", "one-way-partition", "lost-disk"];
            let is_membership_fault =
                |kind: &&crate::faults::FaultKind| kind.membership || extra.contains(&kind.name);
            KINDS.iter().filter(is_membership_fault).map(|kind| kind.name).collect()
        }
        Profile::Leases => {
            let extra = [
                "restart",
                "partition",
                "one-way-partition",
                "transfer-leadership",
                "connection-blackhole",
            ];
            let is_lease_fault =
                |kind: &&crate::faults::FaultKind| kind.leases || extra.contains(&kind.name);
            KINDS.iter().filter(is_lease_fault).map(|kind| kind.name).collect()
        }
        Profile::Swarm => {
            let fraction = rng.random_range(0.2..0.8);
            let chosen: Vec<_> = all.filter(|_| rng.random_bool(fraction)).collect();
            if chosen.is_empty() { vec!["power-loss"] } else { chosen }
        }
    }
}

/// Whether a kind of fault may be combined with the clients of compacted topics. A wrong clock
/// could expire a tombstone during a short read.
pub(super) fn suits_compaction(kind: &str) -> bool {
    !kind.starts_with("clock-")
}
