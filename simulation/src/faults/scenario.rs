//! Scripted fault scenarios for the `liveness` simulation profile. Each injects one fault under
//! load while a healthy majority stays connected. The `liveness_during_faults` check verifies the
//! results.
//!
//! A scenario injects its fault, keeps it for a while, ends it, and waits until the cluster is
//! healthy. Slow links stay slow until the end of the run.

mod fitness;
mod moves;

use std::time::Duration;

use kontiki_raft::{Status, inspect};
use kontiki_storage::id::ShardId;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom as _;

use super::corruption::read_error;
use super::partition::cut_all_but;
use super::{DEFAULTS, Fault, FaultKind};
use crate::check::{ReplicaEvent, ScenarioRecord};
use crate::cluster::{AdminCommand, Blackhole, Cluster, Direction, LAG_MAX, Scope, StopMode};
use crate::history::Ms;
use crate::workload::{BALLAST_RECORDS, Suite, Topics, Workload};

/// The only data shard in these scenarios.
const SHARD: u32 = 1;
/// Maximum time without an acknowledged write. Covers detecting a stall, several elections, and a
/// write that times out meanwhile.
const WRITE_BOUND_MS: Ms = 12_000;
/// Minimum time for which a scenario monitors writes. It exceeds `WRITE_BOUND_MS`, so that a longer
/// write outage can be detected.
const INTERVAL_MS_MIN: Ms = WRITE_BOUND_MS + 2_000;
/// Maximum time for the cluster to recover: about four times as long as sending the largest
/// snapshot takes.
const RECOVERY_BOUND_MS: Ms = 40_000;
/// Interval between inspections of the cluster.
const POLL_MS: Ms = 100;

/// Runs the scenario that the seed selects.
pub const SCENARIO: FaultKind = FaultKind {
    name: "scenario",
    description: "one scripted fault under load, while a healthy majority stays connected",
    dedicated: true,
    // The maximum duration. A scenario ends earlier once the cluster has recovered.
    duration_ms: (90_000, 90_000),
    create: |rng| Box::new(ScenarioFault { rng, blocked_reason: String::new(), running: None }),
    ..DEFAULTS
};

/// A scripted fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scenario {
    /// Round trips between all nodes take 200 ms.
    DistantNodes,
    /// The leader's syncs hang.
    LeaderStall,
    /// A follower's syncs hang.
    FollowerStall,
    /// A follower's disk hangs while it stores a Raft vote, for hundreds of heartbeats.
    LongStall,
    /// All payloads on the leader's disk become unreadable.
    UnreadableLeader,
    /// A stopped follower's address resolves to another follower.
    WrongPeer,
    /// Two nodes restart with each other's address.
    SwappedAddresses,
    /// One of five replicas is down, and the leader reaches only one of the other three.
    MinorityLeader,
    /// A follower loses its disk, and the snapshot transfer takes longer than the log is retained.
    SlowRebuild,
    /// During a move, the leader reaches only a learner.
    LeaderWithLearner,
    /// A voter's node stays down until the autopilot has replaced its replicas, and then returns.
    LostNode,
    /// The leader's heartbeats pass, but no byte of its entries does.
    BlockedData,
    /// The leader's entries pass, but no byte of its heartbeats and votes does.
    BlockedControl,
    /// The link between the leader and one follower delivers nothing.
    CutLink,
    /// That link delivers nothing in one direction.
    OneWayLink,
    /// The leader loses all peers, and keeps its clients.
    IsolatedLeader,
    /// The leader's syncs take 400 ms.
    SlowLeader,
    /// Many of the leader's messages are retransmitted.
    LossyLeader,
    /// The syncs of all nodes take 150 ms.
    SlowDisks,
}

impl Scenario {
    pub(crate) const ALL: [Self; 19] = [
        Self::DistantNodes,
        Self::LeaderStall,
        Self::FollowerStall,
        Self::LongStall,
        Self::UnreadableLeader,
        Self::WrongPeer,
        Self::SwappedAddresses,
        Self::MinorityLeader,
        Self::SlowRebuild,
        Self::LeaderWithLearner,
        Self::LostNode,
        Self::BlockedData,
        Self::BlockedControl,
        Self::CutLink,
        Self::OneWayLink,
        Self::IsolatedLeader,
        Self::SlowLeader,
        Self::LossyLeader,
        Self::SlowDisks,
    ];

    /// Returns the scenario for a seed. Consecutive seeds cycle through all scenarios.
    pub fn for_seed(seed: u64) -> Self {
        Self::ALL[usize::try_from(seed % Self::ALL.len() as u64)
            .expect("the remainder is a valid index")]
    }

    /// Returns the scenario's name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::DistantNodes => "distant-nodes",
            Self::LeaderStall => "leader-stall",
            Self::FollowerStall => "follower-stall",
            Self::LongStall => "long-stall",
            Self::UnreadableLeader => "unreadable-leader",
            Self::WrongPeer => "wrong-peer",
            Self::SwappedAddresses => "swapped-addresses",
            Self::MinorityLeader => "minority-leader",
            Self::SlowRebuild => "slow-rebuild",
            Self::LeaderWithLearner => "leader-with-learner",
            Self::LostNode => "lost-node",
            Self::BlockedData => "blocked-data",
            Self::BlockedControl => "blocked-control",
            Self::CutLink => "cut-link",
            Self::OneWayLink => "one-way-link",
            Self::IsolatedLeader => "isolated-leader",
            Self::SlowLeader => "slow-leader",
            Self::LossyLeader => "lossy-leader",
            Self::SlowDisks => "slow-disks",
        }
    }

    /// Returns the size of the smallest cluster in which the fault is possible.
    pub(crate) fn nodes_min(self) -> u32 {
        let needs_five = [Self::MinorityLeader, Self::LeaderWithLearner, Self::LostNode];
        if needs_five.contains(&self) { 5 } else { 3 }
    }

    /// Whether the victims must keep serving their clients too.
    fn keeps_victims_serving(self) -> bool {
        matches!(self, Self::CutLink | Self::OneWayLink | Self::SlowLeader | Self::LossyLeader)
    }

    /// Returns how long the fault is kept in place.
    fn hold_ms(self) -> Ms {
        match self {
            Self::UnreadableLeader => 0,
            Self::SwappedAddresses | Self::SlowRebuild => 500,
            Self::WrongPeer => 6_000,
            Self::DistantNodes
            | Self::MinorityLeader
            | Self::BlockedData
            | Self::BlockedControl
            | Self::IsolatedLeader
            | Self::SlowLeader
            | Self::SlowDisks => INTERVAL_MS_MIN,
            // Long enough for a leadership to return, if the link were taken for repaired.
            Self::CutLink | Self::OneWayLink => 20_000,
            Self::LeaderStall | Self::FollowerStall | Self::LongStall => 20_000,
            Self::LeaderWithLearner | Self::LostNode | Self::LossyLeader => 25_000,
        }
    }
}

struct ScenarioFault {
    rng: SmallRng,
    /// The reason why the scenario could not begin when the cluster was last checked.
    blocked_reason: String,
    running: Option<ActiveScenario>,
}

struct ActiveScenario {
    scenario: Scenario,
    /// The nodes that the fault hits; the first is the main victim.
    victims: Vec<u32>,
    record: ScenarioRecord,
    is_held: bool,
    is_done: bool,
    /// Whether the leader has been cut off together with a learner.
    is_isolated: bool,
    /// The expected reactions to the fault, such as a new leader, that did not happen in time.
    misses: Vec<String>,
}

impl Fault for ScenarioFault {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let scenario = cluster.params.scenario.ok_or("the profile has no scenario")?;
        let mut clients = cluster.params.clients.iter();
        let writer =
            clients.position(|it| matches!(it, Workload::SteadyWriter | Workload::BusyWriter));
        let writer = writer.ok_or("no client writes continuously")?;
        let now = cluster.now();
        // Reading the leader's log every millisecond would cost more than the rest of the run.
        if !now.is_multiple_of(POLL_MS) {
            return Err(self.blocked_reason.clone());
        }
        let leader = ready_leader(cluster, scenario)
            .inspect_err(|reason| self.blocked_reason.clone_from(reason))?;
        let mut followers: Vec<u32> = cluster.members().filter(|node| *node != leader).collect();
        followers.shuffle(&mut self.rng);
        let voters = moves::voters(cluster, leader);
        followers.sort_by_key(|node| !voters.contains(node));
        let victims = inject(cluster, scenario, leader, &followers, number);
        let suites = Topics::of(&cluster.params.clients).suites.into_iter();
        let is_sound = |node: &u32| !victims.contains(node) || scenario.keeps_victims_serving();
        let record = ScenarioRecord {
            name: scenario.name().to_owned(),
            writer: u32::try_from(writer).expect("the client count fits in u32") + 1,
            steady_calls: suites.filter_map(Suite::steady_call).map(str::to_owned).collect(),
            sound_nodes: cluster.members().filter(is_sound).collect(),
            from: now,
            write_bound_ms: WRITE_BOUND_MS,
            recovery_from: now + scenario.hold_ms(),
            recovery_bound_ms: RECOVERY_BOUND_MS,
            ..ScenarioRecord::default()
        };
        let detail = format!("{}: leader n{leader}, victims {victims:?}", scenario.name());
        cluster.record_event(None, scenario.name(), "");
        self.running = Some(ActiveScenario {
            scenario,
            victims,
            record,
            is_held: true,
            is_done: false,
            is_isolated: false,
            misses: Vec::new(),
        });
        Ok(detail)
    }

    fn tick(&mut self, cluster: &mut Cluster, number: usize) {
        let Some(running) = &mut self.running else { return };
        let now = cluster.now();
        if running.is_held && now >= running.record.recovery_from {
            running.release(cluster, number);
        }
        let elapsed = now - running.record.from;
        let awaits_learner =
            running.scenario == Scenario::LeaderWithLearner && !running.is_isolated;
        if awaits_learner && running.is_held && elapsed.is_multiple_of(POLL_MS) {
            running.isolate_with_learner(cluster, number);
        }
        if running.is_held && elapsed.is_multiple_of(POLL_MS) {
            running.poll_fitness(cluster, &mut self.rng);
        }
        if running.is_held || elapsed < INTERVAL_MS_MIN || !elapsed.is_multiple_of(POLL_MS) {
            return;
        }
        let problems = running.health_problems(cluster);
        running.is_done =
            problems.is_empty() || now >= running.record.recovery_from + RECOVERY_BOUND_MS;
        (running.record.until, running.record.not_whole) = (now, problems);
    }

    fn is_done(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.is_done)
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        let Some(mut running) = self.running.take() else { return };
        for node in cluster.members().collect::<Vec<_>>() {
            set_latency(cluster, node, None);
        }
        let missing = running.missing_effect(cluster).map(str::to_owned);
        running.record.not_exercised = running.record.not_exercised.take().or(missing);
        cluster.scenario = Some(running.record);
    }
}

impl ActiveScenario {
    /// Ends the fault, so that the cluster can recover.
    fn release(&mut self, cluster: &mut Cluster, number: usize) {
        self.is_held = false;
        cluster.record_event(Some(number), "recovery begins", self.scenario.name());
        self.release_fitness(cluster);
        cluster.heal_links(number);
        if self.scenario == Scenario::LostNode {
            self.misses.extend(moves::unreplaced(cluster, self.victims[0]));
        }
        if self.scenario == Scenario::BlockedData {
            self.misses.extend(self.late_election(cluster));
        }
        let is_stall = matches!(
            self.scenario,
            Scenario::LeaderStall | Scenario::FollowerStall | Scenario::LongStall
        );
        for &node in &self.victims {
            if is_stall && cluster.nodes[&node].disk().faults().unsynced().writes == 0 {
                self.record.not_exercised = Some("no write waited for a sync".to_owned());
            }
            cluster.nodes[&node].set_stalled(false);
            cluster.addresses.restore(node);
            cluster.start(node);
        }
    }

    /// Describes the problem if no other node has replaced the main victim as leader in time.
    fn late_election(&self, cluster: &Cluster) -> Option<String> {
        let (victim, from, raft) = (self.victims[0], self.record.from, &cluster.params.raft);
        // Allow for the lease, an election timeout, and one split vote.
        let bound_ms = 2 * raft.append_timeout_ms + 3 * raft.election_timeout_ms_max;
        let probes = cluster.probes.lock();
        let is_replaced = probes.iter().any(|probe| {
            probe.shard == SHARD
                && probe.node != victim
                && (from..=from + bound_ms).contains(&probe.at)
                && matches!(probe.deed, ReplicaEvent::Leads { .. })
        });
        (!is_replaced).then(|| format!("leader n{victim} was not replaced within {bound_ms} ms"))
    }

    fn health_problems(&self, cluster: &Cluster) -> Vec<String> {
        let mut health_problems = cluster.health_problems(LAG_MAX);
        health_problems.extend_from_slice(&self.misses);
        if self.scenario == Scenario::UnreadableLeader {
            let unreadable = cluster.unreadable_payloads(self.victims[0]);
            let count = unreadable.expect("no scenario corrupts a row").len();
            health_problems.extend((count > 0).then(|| format!("{count} payloads are unreadable")));
        }
        // A second range copy would be small here, but rereads the whole shard.
        if self.scenario == Scenario::SlowRebuild && self.installed_snapshots(cluster) > 1 {
            health_problems.push("the entries after the first snapshot were purged".to_owned());
        }
        health_problems
    }

    /// Returns the number of snapshots that the main victim has installed since the fault began.
    fn installed_snapshots(&self, cluster: &Cluster) -> usize {
        let probes = cluster.probes.lock();
        let installed = probes.iter().filter(|probe| {
            (probe.node, probe.shard) == (self.victims[0], SHARD)
                && probe.at > self.record.from
                && matches!(probe.deed, ReplicaEvent::Installed { .. })
        });
        installed.count()
    }

    /// Returns an explanation if the scenario failed to cause the situation that it is meant to
    /// test.
    fn missing_effect(&self, cluster: &Cluster) -> Option<&'static str> {
        if !self.is_done {
            return Some("the scenario began too late to finish");
        }
        match self.scenario {
            Scenario::WrongPeer | Scenario::SwappedAddresses => {
                let dials = cluster.addresses.redirected_dials();
                (dials == 0).then_some("no node dialed a changed address")
            }
            Scenario::SlowRebuild => {
                let has_installed = self.installed_snapshots(cluster) > 0;
                (!has_installed).then_some("the replica was rebuilt without a snapshot")
            }
            Scenario::LeaderWithLearner => (!self.is_isolated).then_some("no learner caught up"),
            // Verified elsewhere: a disk stall and an unfit or lost node at their end, and
            // unreadable payloads by waiting for their repair.
            Scenario::LostNode
            | Scenario::LeaderStall
            | Scenario::FollowerStall
            | Scenario::LongStall
            | Scenario::UnreadableLeader
            | Scenario::DistantNodes
            | Scenario::BlockedData
            | Scenario::BlockedControl
            | Scenario::CutLink
            | Scenario::OneWayLink
            | Scenario::IsolatedLeader
            | Scenario::SlowLeader
            | Scenario::LossyLeader
            | Scenario::SlowDisks
            | Scenario::MinorityLeader => None,
        }
    }
}

/// Returns the shard's leader if the cluster meets the scenario's preconditions.
fn ready_leader(cluster: &Cluster, scenario: Scenario) -> Result<u32, String> {
    let leader = cluster.leader(SHARD).ok_or("the shard has no leader")?;
    let disk = cluster.nodes[&leader].disk();
    if cluster.params.clients.contains(&Workload::BallastWriter)
        && disk.faults().payload_locations().len() < BALLAST_RECORDS
    {
        return Err("the large records are not stored yet".to_owned());
    }
    if scenario == Scenario::SlowRebuild {
        let log = inspect::log(&disk.view(), ShardId(SHARD)).map_err(|error| error.to_string())?;
        if log.first().is_none_or(|entry| entry.index <= 1) {
            return Err("the log is not purged yet, so a rebuild needs no snapshot".to_owned());
        }
    }
    if moves::voters(cluster, leader).len() != cluster.params.cluster.replication_factor as usize {
        return Err("the shard lacks a voter".to_owned());
    }
    cluster.health_problems(LAG_MAX).into_iter().next().map_or(Ok(leader), Err)
}

/// Injects the fault and returns the impaired nodes. `followers` begins with the voters.
fn inject(
    cluster: &mut Cluster,
    scenario: Scenario,
    leader: u32,
    followers: &[u32],
    number: usize,
) -> Vec<u32> {
    let (follower, other) = (followers[0], followers[1]);
    match scenario {
        Scenario::DistantNodes => {
            for &node in followers {
                set_latency(cluster, node, Some(Duration::from_millis(100)));
            }
            Vec::new()
        }
        Scenario::LeaderStall | Scenario::FollowerStall => {
            let node = if matches!(scenario, Scenario::LeaderStall) { leader } else { follower };
            cluster.nodes[&node].set_stalled(true);
            vec![node]
        }
        Scenario::LongStall => stall_vote(cluster, leader, follower, other),
        Scenario::UnreadableLeader => {
            let faults = cluster.nodes[&leader].disk().faults();
            for location in faults.payload_locations() {
                faults.fail_payload_reads(location, read_error());
            }
            vec![leader]
        }
        Scenario::WrongPeer => {
            cluster.addresses.redirect(follower, other);
            vec![kill(cluster, follower)]
        }
        Scenario::SwappedAddresses => {
            // Pick the leader or the other follower. The followers are in random order, so this
            // comparison is a coin toss.
            let partner = if follower < other { leader } else { other };
            cluster.stop(follower, StopMode::Killed);
            cluster.stop(partner, StopMode::Killed);
            cluster.addresses.swap(follower, partner);
            vec![follower, partner]
        }
        Scenario::MinorityLeader => {
            // Electing a new leader will require the vote of the only follower that is still
            // connected to the old leader.
            cluster.stop(other, StopMode::Killed);
            cut_all_but(cluster, leader, follower, number);
            vec![leader, other]
        }
        Scenario::SlowRebuild => {
            cluster.rebuilding.insert(follower);
            cluster.stop(follower, StopMode::DiskLost);
            set_latency(cluster, follower, Some(Duration::from_millis(50)));
            vec![follower]
        }
        Scenario::BlockedData if follower < other => block(cluster, leader, Scope::Entries, number),
        Scenario::BlockedData => block(cluster, leader, Scope::Data, number),
        Scenario::BlockedControl => block(cluster, leader, Scope::Control, number),
        Scenario::CutLink
        | Scenario::OneWayLink
        | Scenario::IsolatedLeader
        | Scenario::SlowLeader
        | Scenario::LossyLeader
        | Scenario::SlowDisks => fitness::inject(cluster, scenario, leader, followers, number),
        Scenario::LeaderWithLearner => vec![leader, kill(cluster, followers[2])],
        Scenario::LostNode => vec![kill(cluster, if follower < other { leader } else { follower })],
    }
}

/// Stalls a follower's disk and transfers the leadership, so that the follower must store a vote.
/// That write blocks openraft's core task.
fn stall_vote(cluster: &mut Cluster, leader: u32, follower: u32, to: u32) -> Vec<u32> {
    cluster.nodes[&follower].set_stalled(true);
    cluster.operator.command(AdminCommand::Transfer { shard: SHARD, to, through: Some(leader) });
    vec![follower]
}

fn block(cluster: &mut Cluster, node: u32, scope: Scope, number: usize) -> Vec<u32> {
    cluster.block(Blackhole { node, scope, direction: Direction::Both }, number);
    vec![node]
}

fn kill(cluster: &mut Cluster, node: u32) -> u32 {
    cluster.stop(node, StopMode::Killed);
    node
}

/// Sets the one-way latency between a node and all other nodes.
fn set_latency(cluster: &mut Cluster, node: u32, latency: Option<Duration>) {
    let others: Vec<u32> = cluster.members().filter(|other| *other != node).collect();
    for other in others {
        cluster.set_fixed_latency(node, other, latency);
    }
}

fn status(cluster: &Cluster, node: u32) -> Option<Status> {
    let statuses = cluster.nodes[&node].broker()?.shard_statuses();
    statuses.into_iter().find(|status| status.shard.0 == SHARD)
}
