//! Fault injection, with one file for each family of faults.
//!
//! The seed determines the kind and start time of each fault. A fault picks its target when it
//! begins, from its own random stream, so that dropping one fault does not change the others. A
//! fault that would impair more nodes than the profile allows is skipped, and the trace records
//! that.

mod addresses;
mod clocks;
mod crash;
mod damage;
mod delay;
mod disks;
mod flap;
mod identity;
mod leases;
mod members;
mod partition;
mod scenario;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};

pub use self::scenario::{SCENARIO, Scenario};
use crate::cluster::Cluster;
use crate::entropy::fork;
use crate::history::Ms;
use crate::profile::Shape;
use crate::report::PlannedFault;

/// The lifecycle of one injected fault.
pub trait Fault {
    /// Injects the fault and returns a description of its effect. After an error, the call is
    /// retried until the fault's planned end.
    ///
    /// # Errors
    /// Returns the reason why the fault cannot begin now.
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String>;

    /// Called once per simulated millisecond while the fault is active.
    fn tick(&mut self, _: &mut Cluster, _: usize) {}

    /// Whether the fault has finished before its planned end.
    fn is_done(&self) -> bool {
        false
    }

    /// Ends the fault.
    fn end(&mut self, _: &mut Cluster, _: usize) {}
}

/// A kind of fault.
pub struct Kind {
    /// The name in `kontiki sim list`, traces and reports.
    pub name: &'static str,
    /// A one-line description.
    pub about: &'static str,
    /// Whether a replica loses data that it has synced.
    pub damages: bool,
    /// Whether this is a disk fault.
    pub disk: bool,
    /// Whether the fault changes membership, replica placement or leadership.
    pub membership: bool,
    /// Whether the fault targets leader leases.
    pub leases: bool,
    /// Whether only profiles that name this kind use it, because it cannot be combined with all
    /// others.
    pub dedicated: bool,
    /// Minimum and maximum duration in milliseconds.
    pub lasts: (u64, u64),
    /// Creates a fault of this kind with its own random number generator.
    pub make: fn(SmallRng) -> Box<dyn Fault>,
}

/// All fault kinds.
pub const KINDS: &[Kind] = &[
    partition::ISOLATE,
    partition::SPLIT,
    partition::ONE_WAY,
    flap::FLAP,
    delay::LATENCY,
    delay::REORDER,
    delay::LOSS,
    delay::SLOW_NODE,
    crash::CRASH,
    crash::POWER_LOSS,
    crash::TORN_WRITE,
    crash::CRASH_IN_SNAPSHOT,
    crash::CLUSTER_POWER_LOSS,
    disks::FULL,
    disks::SLOW_DISK,
    disks::SYNC_ERROR,
    damage::BIT_FLIP,
    damage::LOST_DISK,
    clocks::JUMP,
    clocks::AHEAD,
    clocks::DRIFT,
    members::ADD_NODE,
    members::REMOVE_NODE,
    members::MOVE_SHARD,
    members::TRANSFER,
    crash::RESTART,
    leases::RESTART_IN_LEASE,
    leases::UNHEARD_TRANSFER,
    leases::LEADER_REMOVED,
    identity::OLDER_DISK,
    identity::EMPTY_DISKS,
    damage::FOUNDER_DISK_LOST,
    disks::STALL,
    damage::READ_ERROR,
    addresses::STALE_ADDRESS,
    partition::PARTIAL,
    SCENARIO,
];

/// Default field values for the definitions of fault kinds.
const PLAIN: Kind = Kind {
    name: "",
    about: "",
    damages: false,
    disk: false,
    membership: false,
    leases: false,
    dedicated: false,
    lasts: (500, 6_000),
    make: |_| unreachable!("every fault kind overrides the constructor"),
};

struct Scheduled {
    planned: PlannedFault,
    fault: Box<dyn Fault>,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Waits,
    Lasts,
    Over,
}

/// The fault scheduler: begins and ends each fault at its planned time.
pub struct Nemesis {
    scheduled: Vec<Scheduled>,
}

impl Nemesis {
    /// Plans the seed's faults for the work phase that starts at `from`, except those whose numbers
    /// are in `dropped`.
    #[must_use]
    pub fn new(shape: &Shape, from: Ms, dropped: &[usize]) -> Self {
        let mut rng = SmallRng::seed_from_u64(fork(shape.seed, "nemesis"));
        let mut scheduled = Vec::new();
        let kinds: Vec<&Kind> =
            KINDS.iter().filter(|kind| shape.kinds.contains(&kind.name)).collect();
        let mut at = from;
        let end = from + shape.work_ms;
        let mut number = 0;
        while let Some(kind) = kinds.choose(&mut rng) {
            at += rng.random_range(shape.fault_every_ms / 4..shape.fault_every_ms * 7 / 4);
            if at >= end {
                break;
            }
            let until = (at + rng.random_range(kind.lasts.0..=kind.lasts.1)).min(end);
            if !dropped.contains(&number) {
                let own = fork(shape.seed, &format!("fault {number}"));
                let (name, detail) = (kind.name.to_owned(), kind.about.to_owned());
                scheduled.push(Scheduled {
                    planned: PlannedFault { number, at, until, name, detail },
                    fault: (kind.make)(SmallRng::seed_from_u64(own)),
                    state: State::Waits,
                });
            }
            if shape.scenario.is_some() {
                break;
            }
            number += 1;
        }
        Self { scheduled }
    }

    /// Returns the planned faults. Those that have begun include the description of their effect.
    #[must_use]
    pub fn plan(&self) -> Vec<PlannedFault> {
        self.scheduled.iter().map(|scheduled| scheduled.planned.clone()).collect()
    }

    /// Begins, advances and ends faults according to the current simulated time.
    pub fn tick(&mut self, cluster: &mut Cluster) {
        let now = cluster.now();
        for scheduled in &mut self.scheduled {
            let planned = &mut scheduled.planned;
            let number = planned.number;
            if scheduled.state == State::Waits && now >= planned.at {
                match scheduled.fault.begin(cluster, number) {
                    Ok(detail) => {
                        cluster.note(Some(number), &planned.name, &detail);
                        planned.detail = detail;
                        scheduled.state = State::Lasts;
                    }
                    Err(why) if now >= planned.until => {
                        let name = format!("{} left out", planned.name);
                        cluster.note(Some(number), &name, &why);
                        planned.detail = format!("left out: {why}");
                        scheduled.state = State::Over;
                    }
                    Err(_) => {}
                }
            }
            if scheduled.state == State::Lasts {
                if now >= planned.until || scheduled.fault.is_done() {
                    scheduled.fault.end(cluster, number);
                    cluster.recover(number);
                    cluster.note(Some(number), &format!("{} over", planned.name), "");
                    scheduled.state = State::Over;
                } else {
                    scheduled.fault.tick(cluster, number);
                }
            }
        }
    }

    /// Whether all faults have ended or were skipped.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.scheduled.iter().all(|scheduled| scheduled.state == State::Over)
    }
}

/// Picks a running node that the fault budget allows impairing.
fn victim(cluster: &Cluster, rng: &mut SmallRng) -> Result<u32, String> {
    let up: Vec<u32> = cluster.up().collect();
    let node = *up.choose(rng).ok_or("no node is running")?;
    // Pick a shard leader half of the time, because its failure exposes more bugs.
    let shard = rng.random_range(0..=cluster.shape.cluster.shards);
    let node = if rng.random_bool(0.5) { cluster.leader(shard).unwrap_or(node) } else { node };
    if cluster.may_impair(node) {
        Ok(node)
    } else {
        Err("too many nodes would be impaired".to_owned())
    }
}
