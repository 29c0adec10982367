//! Fault injection, with one file for each family of faults.
//!
//! The seed determines the kind and start time of each fault. Each fault has its own random number
//! generator, so removing one fault from a run does not change the others. A fault is skipped, with
//! a note in the trace, if too many nodes would be impaired at once.

mod addresses;
mod clocks;
mod connections;
mod copies;
mod corruption;
mod crash;
mod delay;
mod disks;
mod flap;
mod identity;
mod leases;
mod members;
mod order;
mod partition;
mod pause;
mod rolling;
mod scenario;
mod schedule;
mod upgrade;
mod zones;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};

pub use self::scenario::{SCENARIO, Scenario};
use crate::cluster::Cluster;
use crate::entropy::derive_seed;
use crate::history::Ms;
use crate::profile::SeedParams;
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
pub struct FaultKind {
    /// The name in `kontiki sim list`, traces and reports.
    pub name: &'static str,
    /// A one-line description.
    pub description: &'static str,
    /// Whether a replica loses data that it has synced.
    pub loses_data: bool,
    /// Whether this is a disk fault.
    pub disk: bool,
    /// Whether the fault changes membership, replica placement or leadership.
    pub membership: bool,
    /// Whether the fault is designed to test Raft leader leases.
    pub leases: bool,
    /// Whether this fault conflicts with other faults, and so is injected only if a simulation
    /// profile names it explicitly.
    pub dedicated: bool,
    /// Whether no other fault may be active at the same time.
    pub exclusive: bool,
    /// The fault is planned only in a cluster that starts with at least this many nodes.
    pub nodes_min: usize,
    /// Minimum and maximum duration in milliseconds.
    pub duration_ms: (u64, u64),
    /// Creates a fault of this kind with its own random number generator.
    pub create: fn(SmallRng) -> Box<dyn Fault>,
}

/// All fault kinds.
pub const KINDS: &[FaultKind] = &[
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
    disks::FILE_SYNC_ERROR,
    corruption::BIT_FLIP,
    corruption::LOST_DISK,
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
    corruption::BOOTSTRAP_DISK_LOST,
    disks::STALL,
    corruption::READ_ERROR,
    addresses::STALE_ADDRESS,
    partition::PARTIAL,
    corruption::DAMAGED_BATCHES,
    copies::INTERRUPTED_COPY,
    rolling::ROLLING_RESTART,
    connections::RESET,
    connections::BLACKHOLE,
    order::LATE_FOLLOWERS,
    order::SLOW_HANDOVER,
    order::RETURNING_LEADER,
    pause::PAUSE,
    zones::LOST,
    zones::CUT_LINK,
    zones::ISOLATED,
    SCENARIO,
];

/// Default field values for the definitions of fault kinds.
const DEFAULTS: FaultKind = FaultKind {
    name: "",
    description: "",
    loses_data: false,
    disk: false,
    membership: false,
    leases: false,
    dedicated: false,
    exclusive: false,
    nodes_min: 1,
    duration_ms: (500, 6_000),
    create: |_| unreachable!("every fault kind overrides the constructor"),
};

struct ScheduledFault {
    planned: PlannedFault,
    fault: Box<dyn Fault>,
    is_exclusive: bool,
    state: FaultState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FaultState {
    Pending,
    Active,
    Finished,
}

/// The fault scheduler: begins and ends each fault at its planned time.
pub struct Nemesis {
    scheduled: Vec<ScheduledFault>,
}

impl Nemesis {
    /// Plans the faults of one simulation run from its seed, starting at time `from`. Leaves out
    /// those whose numbers are in `dropped`.
    pub fn new(params: &SeedParams, from: Ms, dropped: &[usize]) -> Self {
        let mut rng = SmallRng::seed_from_u64(derive_seed(params.seed, "nemesis"));
        let mut scheduled = Vec::new();
        let possible = KINDS.iter().filter(|kind| params.nodes as usize >= kind.nodes_min);
        let kinds = Vec::from_iter(possible.filter(|kind| params.kinds.contains(&kind.name)));
        let (mut at, mut until) = (from, from);
        let end = from + params.work_ms;
        let mut number = 0;
        while let Some(kind) = kinds.choose(&mut rng) {
            let (interval, (shortest, longest)) = (params.fault_interval_ms, kind.duration_ms);
            let duration = if params.is_scripted {
                at = until + interval;
                shortest.midpoint(longest)
            } else {
                at += rng.random_range(interval / 4..interval * 7 / 4);
                rng.random_range(shortest..=longest)
            };
            if at >= end {
                break;
            }
            until = (at + duration).min(end);
            if !dropped.contains(&number) {
                let fault_seed = derive_seed(params.seed, &format!("fault {number}"));
                let (name, detail) = (kind.name.to_owned(), kind.description.to_owned());
                scheduled.push(ScheduledFault {
                    planned: PlannedFault { number, at, until, name, detail },
                    fault: (kind.create)(SmallRng::seed_from_u64(fault_seed)),
                    is_exclusive: kind.exclusive,
                    state: FaultState::Pending,
                });
            }
            number += 1;
            if params.scenario.is_some() {
                break;
            }
        }
        let steps =
            upgrade::plan(params, from, number).into_iter().chain(schedule::plan(params, from));
        scheduled.extend(steps.filter(|step| !dropped.contains(&step.planned.number)));
        Self { scheduled }
    }

    /// Returns the planned faults. Those that have begun include the description of their effect.
    pub fn plan(&self) -> Vec<PlannedFault> {
        self.scheduled.iter().map(|scheduled| scheduled.planned.clone()).collect()
    }

    /// Begins, advances and ends faults according to the current simulated time.
    pub fn tick(&mut self, cluster: &mut Cluster) {
        let now = cluster.now();
        for index in 0..self.scheduled.len() {
            let is_blocked = self.is_blocked(&self.scheduled[index], now);
            let scheduled = &mut self.scheduled[index];
            let planned = &mut scheduled.planned;
            let number = planned.number;
            if scheduled.state == FaultState::Pending && now >= planned.at {
                let begun = if is_blocked {
                    Err("it must not overlap an active fault".to_owned())
                } else {
                    scheduled.fault.begin(cluster, number)
                };
                match begun {
                    Ok(detail) => {
                        cluster.record_event(Some(number), &planned.name, &detail);
                        planned.detail = detail;
                        scheduled.state = FaultState::Active;
                    }
                    Err(reason) if now >= planned.until => {
                        let name = format!("{} left out", planned.name);
                        cluster.record_event(Some(number), &name, &reason);
                        planned.detail = format!("left out: {reason}");
                        scheduled.state = FaultState::Finished;
                    }
                    Err(_) => {}
                }
            }
            if scheduled.state == FaultState::Active {
                if now >= planned.until || scheduled.fault.is_done() {
                    scheduled.fault.end(cluster, number);
                    cluster.recover(number);
                    cluster.record_event(Some(number), &format!("{} over", planned.name), "");
                    scheduled.state = FaultState::Finished;
                } else {
                    scheduled.fault.tick(cluster, number);
                }
            }
        }
    }

    /// Whether a fault is due, but must wait because it or an active fault is exclusive.
    fn is_blocked(&self, fault: &ScheduledFault, now: Ms) -> bool {
        let mut active = self.scheduled.iter().filter(|it| it.state == FaultState::Active);
        fault.state == FaultState::Pending
            && now >= fault.planned.at
            && active.any(|other| other.is_exclusive || fault.is_exclusive)
    }

    /// Whether all faults have ended or were skipped.
    pub fn is_finished(&self) -> bool {
        self.scheduled.iter().all(|scheduled| scheduled.state == FaultState::Finished)
    }
}

/// Picks a running node to impair, without exceeding the limit on nodes impaired at once.
fn pick_victim(cluster: &Cluster, rng: &mut SmallRng) -> Result<u32, String> {
    if cluster.params.is_scripted {
        let leader = cluster.leader(1).filter(|node| cluster.may_impair(*node));
        return leader.ok_or_else(|| "the shard has no leader that may be impaired".to_owned());
    }
    let up: Vec<u32> = cluster.running_nodes().collect();
    let node = *up.choose(rng).ok_or("no node is running")?;
    // Half of the time, pick a shard's leader, because leader failures expose more bugs.
    let shard = rng.random_range(0..=cluster.shards);
    let node = if rng.random_bool(0.5) { cluster.leader(shard).unwrap_or(node) } else { node };
    if cluster.may_impair(node) {
        Ok(node)
    } else {
        Err("too many nodes would be impaired".to_owned())
    }
}
