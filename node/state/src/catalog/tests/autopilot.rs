//! The autopilot's rules, on a catalog whose moves complete when a test says so.

mod convergence;

use std::collections::BTreeMap;

use kontiki_storage::id::{NodeId, ShardId};

use super::any_order::settle;
use super::{Shard, spec};
use crate::catalog::plan::{
    self, Blocker, DiskUsage, Liveness, NodeObservation, Observations, ShardObservation,
};
use crate::catalog::{
    AutopilotMode, Catalog, Command, FeatureLevel, InitCluster, Limits, MoveReason, Outage,
};
use crate::fixtures::Scripted as _;

/// One percent of each disk.
const GB: u64 = 1_000_000_000;

/// Returns the observations of empty shards, and of nodes that are up unless they are `down`.
pub(super) fn observe(catalog: &Catalog, down: &[u32]) -> Observations {
    let node = |id: NodeId| {
        let liveness = if down.contains(&id.0) { Liveness::Down } else { Liveness::Up };
        (id, NodeObservation { liveness, ..NodeObservation::default() })
    };
    let shard = ShardObservation { bytes: Some(0), ..ShardObservation::default() };
    Observations {
        nodes: catalog.nodes().map(|it| node(it.spec.node)).collect(),
        shards: catalog.placements().map(|it| (it.shard, shard.clone())).collect(),
        has_mixed_releases: false,
    }
}

struct Fixture {
    state: Shard,
    observed: Observations,
}

impl Fixture {
    /// Each character is a node's rack, or `-` for none. The `joined` nodes are empty.
    fn new(initial: &str, joined: &str, shards: u32) -> Self {
        Self::at_level(FeatureLevel::NEWEST, initial, joined, shards)
    }

    fn at_level(level: FeatureLevel, initial: &str, joined: &str, shards: u32) -> Self {
        let racks = initial.chars().chain(joined.chars());
        let racks = racks.map(|rack| (rack != '-').then(|| rack.to_string()));
        let mut nodes = Vec::from_iter((1..).zip(racks).map(|(id, it)| spec(id, 1, it.as_deref())));
        let joined = nodes.split_off(initial.len());
        let init = InitCluster {
            cluster_id: "kontiki".to_owned(),
            shard_count: shards,
            replication_factor: 3,
            catalog_nodes: nodes.iter().take(5).map(|it| it.node).collect(),
            nodes,
            limits: Limits { nodes_max: 300, ..Limits::default() },
            feature_level: level,
        };
        let mut state = Shard::new();
        state.apply(&Command::InitCluster(init)).unwrap();
        for node in joined {
            state.apply(&Command::JoinNode(node)).unwrap();
        }
        settle(&mut state);
        Self { observed: observe(&state.catalog, &[]), state }
    }

    fn with_mode(mut self, mode: AutopilotMode) -> Self {
        self.state.apply(&Command::SetAutopilot(mode)).unwrap();
        self.state.reload();
        self
    }

    fn node(&mut self, node: u32) -> &mut NodeObservation {
        self.observed.nodes.get_mut(&NodeId(node)).unwrap()
    }

    fn shard(&mut self, shard: u32) -> &mut ShardObservation {
        self.observed.shards.get_mut(&ShardId(shard)).unwrap()
    }

    fn set(&mut self, node: u32, liveness: Liveness) {
        self.node(node).liveness = liveness;
        let down = self.observed.nodes.iter().filter(|(_, it)| it.liveness > Liveness::RecentlyUp);
        let down = BTreeMap::from_iter(down.map(|(node, it)| (*node, it.liveness)));
        self.observed.shards.values_mut().for_each(|it| it.down.clone_from(&down));
    }

    /// Sets the usage of the first disks and the size of the first data shards, in percent.
    fn fill(&mut self, disks: &[u64], shards: &[u64]) {
        for (node, used) in (1..).zip(disks) {
            self.node(node).disk = Some(DiskUsage { used_bytes: used * GB, total_bytes: 100 * GB });
        }
        (1..).zip(shards).for_each(|(shard, size)| self.shard(shard).bytes = Some(size * GB));
    }

    fn plan(&self) -> plan::Plan {
        plan::next(&self.state.catalog, &self.observed)
    }

    fn propose(&mut self, moves: Vec<plan::Move>) -> Vec<String> {
        let propose = |planned: plan::Move| {
            let nodes = Vec::from_iter(planned.nodes.iter().map(|node| node.0));
            let text = format!("{} {nodes:?} {}", planned.shard, planned.reason.name());
            self.state.apply(&planned.command(&self.state.catalog)).unwrap();
            text
        };
        moves.into_iter().map(propose).collect()
    }

    /// Starts the next moves, and returns them.
    fn start(&mut self) -> Vec<String> {
        self.propose(self.plan().moves)
    }

    /// Completes the running moves, and updates the usage of their disks.
    fn complete(&mut self) {
        for placement in self.state.catalog.placements() {
            let bytes = self.observed.shards.get(&placement.shard).and_then(|it| it.bytes);
            let bytes = i64::try_from(bytes.unwrap_or(0)).unwrap();
            let joining = placement.joining_nodes().map(|node| (node, bytes));
            for (node, change) in joining.chain(placement.leaving_nodes().map(|it| (it, -bytes))) {
                if let Some(disk) = &mut self.observed.nodes.get_mut(&node).unwrap().disk {
                    disk.used_bytes = disk.used_bytes.saturating_add_signed(change);
                }
            }
        }
        settle(&mut self.state);
    }

    /// Completes moves until none is planned, and returns their number.
    fn converge(&mut self) -> usize {
        let mut total = 0;
        for _ in 0..500 {
            self.complete();
            match self.start().len() {
                0 => return total,
                count => total += count,
            }
        }
        panic!("planning does not terminate: {:?}", self.plan());
    }

    fn pin(&mut self, shard: u32, nodes: &[u32]) {
        let (shard, nodes) = (ShardId(shard), nodes.iter().copied().map(NodeId).collect());
        let version = self.state.catalog.placement(shard).unwrap().version;
        self.propose(vec![plan::Move { shard, version, nodes, reason: MoveReason::Manual }]);
        self.state.reload();
    }

    fn voters(&self, shard: u32) -> Vec<u32> {
        let placement = self.state.catalog.placement(ShardId(shard)).unwrap();
        placement.voters.iter().map(|voter| voter.node().0).collect()
    }

    /// Returns the number of data replicas on each node.
    fn counts(&self) -> Vec<usize> {
        let mut counts = vec![0; self.observed.nodes.len()];
        let voters = self.state.catalog.placements().skip(1).flat_map(|it| &it.voters);
        voters.for_each(|voter| counts[voter.node().0 as usize - 1] += 1);
        counts
    }

    #[track_caller]
    fn assert_waits(&self, blocker: Blocker) {
        let plan = self.plan();
        assert_eq!(plan.moves, []);
        assert_eq!(plan.waiting.first().map(|waiting| waiting.blocker), Some(blocker));
    }
}

#[test]
fn new_nodes_receive_one_replica_at_a_time() {
    let mut cluster = Fixture::new("---", "--", 5);
    cluster.set(5, Liveness::RecentlyUp);
    cluster.assert_waits(Blocker::UnstableNode(NodeId(5)));
    cluster.set(5, Liveness::Up);
    assert_eq!(cluster.start(), ["1 [1, 2, 4] uneven_replicas", "2 [1, 3, 5] uneven_replicas"]);
    cluster.assert_waits(Blocker::Receiving(NodeId(4)));
    assert_eq!((cluster.converge(), cluster.counts()), (4, vec![3; 5]));
    assert_eq!(cluster.plan(), plan::Plan::default());
    assert_eq!(plan::plan_rebalance(&cluster.state.catalog, &cluster.observed), []);
}

#[test]
fn an_upgraded_cluster_is_off_and_each_mode_adds_rules() {
    let mut cluster = Fixture::at_level(FeatureLevel(8), "---", "--", 2);
    cluster.pin(1, &[1, 2, 3]);
    assert!(!cluster.state.catalog.placement(ShardId(1)).unwrap().is_pinned());
    cluster.state.apply(&Command::SetFeatureLevel { level: FeatureLevel::NEWEST }).unwrap();
    cluster.set(3, Liveness::Down);
    assert_eq!(cluster.plan(), plan::Plan::default());
    let mut cluster = cluster.with_mode(AutopilotMode::Repair);
    assert_eq!(cluster.converge(), 3);
    cluster.set(3, Liveness::Up);
    assert_eq!((cluster.converge(), cluster.counts()[2]), (0, 0));
    let mut cluster = cluster.with_mode(AutopilotMode::Balance);
    assert_eq!((cluster.converge(), cluster.counts()[2]), (1, 1));
}

#[test]
fn a_rolling_upgrade_moves_nothing_even_in_an_uneven_cluster() {
    let mut cluster = Fixture::new("---", "--", 4);
    for node in 1..=5 {
        for liveness in [Liveness::RecentlyDown, Liveness::Suspect, Liveness::RecentlyUp] {
            cluster.set(node, liveness);
            assert_eq!(cluster.plan().moves, [], "node {node} is {liveness:?}");
        }
        cluster.set(node, Liveness::Up);
    }
    cluster.observed.has_mixed_releases = true;
    cluster.assert_waits(Blocker::MixedReleases);
}

#[test]
fn a_replacement_needs_a_leader_that_cannot_reach_the_node_either() {
    let mut cluster = Fixture::new("---", "-", 2).with_mode(AutopilotMode::Repair);
    cluster.set(3, Liveness::Down);
    cluster.shard(0).down.clear();
    cluster.observed.shards.remove(&ShardId(1));
    let blockers = Vec::from_iter(cluster.plan().waiting.iter().map(|it| it.blocker));
    assert_eq!(blockers, [Blocker::StillConnected(NodeId(3)), Blocker::NoLeader]);
    assert_eq!(cluster.start(), ["2 [1, 2, 4] node_down"]);
}

#[test]
fn a_replica_that_is_down_on_a_running_node_is_replaced_and_is_no_fallback() {
    let mut cluster = Fixture::new("---", "--", 2).with_mode(AutopilotMode::Repair);
    cluster.shard(2).down.insert(NodeId(3), Liveness::Suspect);
    cluster.assert_waits(Blocker::RecentlyDown(NodeId(3)));
    cluster.shard(2).down.insert(NodeId(3), Liveness::Down);
    assert_eq!(cluster.start(), ["2 [1, 2, 4] node_down"]);
    cluster.shard(2).down.insert(NodeId(4), Liveness::Suspect);
    assert_eq!(cluster.start(), ["2 [1, 2, 5] node_down"]);
}

#[test]
fn a_node_whose_replica_was_given_up_is_the_last_choice_for_its_shard() {
    let mut cluster = Fixture::new("---", "--", 3);
    (0..=3).for_each(|shard| cluster.shard(shard).abandoned.push(NodeId(4)));
    cluster.converge();
    assert_eq!(cluster.counts()[3], 0);
    cluster.set(3, Liveness::Down);
    cluster.converge();
    assert_eq!(cluster.counts(), [3, 3, 0, 0, 3]);
}

#[test]
fn outages_are_stored_and_leave_nothing_behind() {
    let mut state = Fixture::new("---", "", 1).state;
    let before = state.catalog.cluster().cloned();
    let outage = Outage { shard: ShardId(1), node: NodeId(3), duration_ms: 7 };
    let command = Command::RecordOutages(vec![outage]);
    assert_eq!(minicbor::to_vec(&command).unwrap(), [0x82, 0x18, 73, 0x81, 0x81, 0x83, 1, 3, 7]);
    state.apply(&command).unwrap();
    state.reload();
    assert_eq!(state.catalog.outages(), [outage]);
    state.apply(&Command::RecordOutages(Vec::new())).unwrap();
    assert_eq!(state.catalog.cluster(), before.as_ref());
}

#[test]
fn starting_lagging_leaderless_and_unmeasured_shards_are_not_balanced() {
    let mut cluster = Fixture::new("---", "", 3);
    cluster.state.apply(&Command::AddShards { total: 4, unavailable: None }).unwrap();
    cluster.state.apply(&Command::JoinNode(spec(4, 1, None))).unwrap();
    cluster.observed = observe(&cluster.state.catalog, &[]);
    cluster.shard(1).lagging.push(NodeId(2));
    cluster.observed.shards.remove(&ShardId(2));
    cluster.shard(3).bytes = None;
    assert_eq!(cluster.plan().moves, []);
    cluster.shard(3).bytes = Some(0);
    assert_eq!(cluster.start(), ["3 [1, 2, 4] uneven_replicas"]);
}

#[test]
fn a_lost_zone_is_awaited_but_a_lost_node_is_replaced_in_its_zone() {
    let mut cluster = Fixture::new("abc", "abc", 1).with_mode(AutopilotMode::Repair);
    cluster.set(3, Liveness::Down);
    cluster.set(6, Liveness::Down);
    cluster.assert_waits(Blocker::Unavailable(NodeId(6)));
    cluster.set(6, Liveness::RecentlyUp);
    assert_eq!((cluster.converge(), cluster.voters(1)), (2, vec![1, 2, 6]));

    let mut cluster = Fixture::new("abc", "ab", 1);
    cluster.set(3, Liveness::Down);
    cluster.assert_waits(Blocker::SharedRack);
}

#[test]
fn a_new_zone_takes_the_replicas_that_shared_one() {
    let mut cluster = Fixture::new("aab", "c", 2);
    assert_eq!(cluster.start(), ["0 [2, 3, 4] shared_rack"]);
    cluster.converge();
    assert_eq!(cluster.counts(), [1, 1, 2, 2]);
}

#[test]
fn the_catalog_loses_and_regains_its_fifth_voter() {
    let mut cluster = Fixture::new("-----", "", 1);
    cluster.set(5, Liveness::Down);
    assert_eq!((cluster.converge(), cluster.voters(0)), (1, vec![1, 2, 3, 4]));
    assert_eq!(cluster.plan().waiting, []);
    cluster.set(5, Liveness::Up);
    assert_eq!((cluster.converge(), cluster.voters(0).len()), (1, 5));
}

#[test]
fn a_lost_zone_does_not_reduce_the_catalog_to_a_majority_in_one_zone() {
    let mut cluster = Fixture::new("aabbc", "", 1).with_mode(AutopilotMode::Repair);
    for (liveness, voters) in [(Liveness::Down, 4), (Liveness::Up, 5)] {
        (1..=2).for_each(|node| cluster.set(node, liveness));
        cluster.converge();
        assert_eq!(cluster.voters(0).len(), voters);
    }
}

#[test]
fn a_replaced_node_delays_no_removal_and_gets_no_added_shard() {
    let mut cluster = Fixture::new("-----", "", 2);
    cluster.set(4, Liveness::Down);
    cluster.converge();
    cluster.state.apply(&Command::DrainNode { node: NodeId(5) }).unwrap();
    cluster.converge();
    let unavailable = Some(vec![NodeId(4)]);
    cluster.state.apply(&Command::AddShards { total: 3, unavailable }).unwrap();
    assert!((0..=3).all(|shard| cluster.voters(shard) == [1, 2, 3]));
    let released = minicbor::to_vec(Command::AddShards { total: 3, unavailable: None });
    assert_eq!(released.unwrap(), [0x82, 0x18, 60, 0x81, 3]);
}

#[test]
fn a_stuck_copy_delays_no_repair_and_leaves_a_node_that_cannot_write() {
    let mut cluster = Fixture::new("---", "--", 3).with_mode(AutopilotMode::Repair);
    (1..=3).for_each(|shard| cluster.pin(shard, &[1, 2, 5]));
    cluster.complete();
    cluster.pin(1, &[1, 2, 4]);
    cluster.set(3, Liveness::Down);
    assert_eq!(cluster.start(), ["0 [1, 2, 5] node_down"]);
    cluster.node(4).rejects_writes = true;
    cluster.shard(1).down.insert(NodeId(4), Liveness::Suspect);
    assert_eq!(cluster.start(), ["1 [1, 2, 5] node_down"]);
}

#[test]
fn a_crash_loop_elsewhere_does_not_delay_the_relief_of_a_disk() {
    let mut cluster = Fixture::new("---", "--", 1);
    cluster.fill(&[85, 30, 30, 0], &[30]);
    cluster.set(5, Liveness::RecentlyDown);
    assert_eq!(cluster.start(), ["1 [2, 3, 4] disk_usage"]);
}

#[test]
fn a_pin_rejects_a_move_that_was_planned_before_it() {
    let mut cluster = Fixture::new("---", "-", 2);
    let planned = cluster.plan().moves.remove(0);
    cluster.pin(planned.shard.0, &[1, 2, 3]);
    assert!(cluster.state.apply(&planned.command(&cluster.state.catalog)).is_err());
}

#[test]
fn a_single_node_is_replicated_only_when_a_majority_can_survive() {
    Fixture::new("-", "-", 1).assert_waits(Blocker::NoNode);
    let mut cluster = Fixture::new("-", "--", 2);
    assert_eq!((cluster.converge(), cluster.counts()), (3, vec![2; 3]));
}

#[test]
fn a_move_to_a_node_that_stays_down_is_redirected() {
    let mut cluster = Fixture::new("---", "---", 2).with_mode(AutopilotMode::Repair);
    cluster.pin(1, &[1, 2, 4]);
    cluster.pin(2, &[1, 4, 5]);
    cluster.set(4, Liveness::RecentlyDown);
    cluster.assert_waits(Blocker::RecentlyDown(NodeId(4)));
    cluster.set(4, Liveness::Suspect);
    assert_eq!(cluster.start(), ["1 [1, 2, 3] node_down", "2 [1, 5, 6] node_down"]);
}

#[test]
fn a_stuck_move_is_abandoned_only_to_replace_a_voter_that_is_down() {
    let mut cluster = Fixture::new("abc", "ac", 1).with_mode(AutopilotMode::Repair);
    cluster.pin(0, &[2, 4, 5]);
    cluster.complete();
    cluster.pin(1, &[1, 2, 5]);
    cluster.state.apply(&Command::DrainNode { node: NodeId(3) }).unwrap();
    cluster.set(5, Liveness::Down);
    cluster.set(1, Liveness::Suspect);
    assert_eq!(cluster.plan().moves, []);
    cluster.set(1, Liveness::Down);
    assert_eq!(cluster.start(), ["1 [2, 3, 4] node_down"]);
    assert_eq!(cluster.plan().moves, []);
}

#[test]
fn a_voter_without_which_a_move_cannot_finish_is_replaced() {
    let mut cluster = Fixture::new("---", "", 1).with_mode(AutopilotMode::Repair);
    cluster.pin(1, &[1, 2]);
    cluster.set(2, Liveness::Suspect);
    assert_eq!(cluster.plan().moves, []);
    cluster.set(2, Liveness::Down);
    assert_eq!(cluster.start(), ["1 [1, 3] node_down"]);
}

#[test]
fn a_reassignment_in_a_small_cluster_does_not_prevent_its_replication() {
    let mut cluster = Fixture::new("-", "", 1);
    cluster.pin(1, &[1]);
    for node in [2, 3] {
        cluster.state.apply(&Command::JoinNode(spec(node, 1, None))).unwrap();
    }
    cluster.observed = observe(&cluster.state.catalog, &[]);
    cluster.converge();
    assert_eq!(cluster.voters(1), [1, 2, 3]);
}

#[test]
fn no_plan_overfills_a_disk_even_with_copies_in_progress() {
    let mut cluster = Fixture::new("---", "-", 3).with_mode(AutopilotMode::Off);
    cluster.fill(&[75, 75, 75, 30], &[25, 25, 25]);
    cluster.node(4).rejects_writes = true;
    assert_eq!(plan::plan_rebalance(&cluster.state.catalog, &cluster.observed), []);
    cluster.node(4).rejects_writes = false;
    cluster.pin(1, &[1, 2, 4]);
    cluster.state.apply(&Command::DrainNode { node: NodeId(3) }).unwrap();
    assert_eq!(cluster.start(), ["0 [1, 2, 4] node_removal", "2 [1, 2, 4] node_removal"]);
    cluster.assert_waits(Blocker::NoSpace(90));
}

#[test]
fn a_full_disk_loses_the_smallest_sufficient_replica_and_does_not_regain_it() {
    let mut cluster = Fixture::new("---", "-", 3);
    cluster.fill(&[85, 55, 55, 60], &[30, 20, 5]);
    (1..=3).for_each(|shard| cluster.pin(shard, &[1, 2, 3]));
    cluster.node(1).is_freeing_space = true;
    assert_eq!(cluster.plan(), plan::Plan::default());
    cluster.node(1).is_freeing_space = false;
    assert_eq!(cluster.plan().moves[0].shard, ShardId(3), "the others do not fit");
    cluster.fill(&[85, 55, 55, 0], &[]);
    assert_eq!(cluster.start(), ["2 [2, 3, 4] disk_usage"]);
    assert_eq!(cluster.plan().moves, []);

    let mut cluster = Fixture::new("---", "-", 3);
    cluster.fill(&[99, 30, 30, 0], &[10, 10, 10]);
    assert_eq!((cluster.converge(), cluster.counts()), (2, vec![1, 3, 3, 2]));
    cluster.assert_waits(Blocker::NoSpace(70));
}

#[test]
fn equally_full_disks_take_small_replicas() {
    let mut cluster = Fixture::new("---", "-", 4);
    cluster.fill(&[50, 50, 50, 85], &[]);
    cluster.assert_waits(Blocker::NoSpace(70));
    cluster.fill(&[85; 4], &[]);
    assert_eq!((cluster.converge(), cluster.counts()), (3, vec![3; 4]));
}

#[test]
fn an_operators_placement_stays_until_a_rebalance() {
    let mut cluster = Fixture::new("aab", "cc", 2);
    cluster.pin(1, &[1, 2, 3]);
    cluster.pin(2, &[1]);
    cluster.converge();
    assert_eq!([cluster.voters(1), cluster.voters(2)], [vec![1, 2, 3], vec![1]]);
    cluster.pin(0, &cluster.voters(0));
    cluster.propose(plan::plan_rebalance(&cluster.state.catalog, &cluster.observed));
    assert!(cluster.state.catalog.placements().all(|placement| !placement.is_pinned()));
    assert_eq!((cluster.converge(), cluster.counts()), (0, vec![1, 1, 2, 1, 1]));
}

#[test]
fn the_encodings_of_modes_and_reasons_are_frozen() {
    use MoveReason as R;
    let modes = [AutopilotMode::Off, AutopilotMode::Repair, AutopilotMode::Balance];
    for (number, mode) in (0..).zip(modes) {
        let bytes = minicbor::to_vec(Command::SetAutopilot(mode)).unwrap();
        assert_eq!(bytes, [0x82, 0x18, 71, 0x81, number]);
    }
    let first = [R::Manual, R::Rebalance, R::ReplicaLost, R::NodeRemoval, R::NodeDown];
    let others = [R::TooFewReplicas, R::SharedRack, R::DiskUsage, R::UnevenReplicas];
    for (number, reason) in (0..).zip(first.into_iter().chain(others)) {
        assert_eq!(minicbor::to_vec(reason).unwrap(), [number]);
    }
}

#[test]
fn a_node_can_leave_although_the_catalog_has_a_replica_on_each_of_five() {
    let fixture = Fixture::new("-----", "", 1);
    let plan = plan::plan_drain(&fixture.state.catalog, NodeId(5), &fixture.observed);
    assert!(plan.blocked.is_empty(), "{plan:?}");
    let catalog = plan.moves.iter().find(|it| it.shard == ShardId::CATALOG).unwrap();
    assert!(catalog.nodes.len() == 4 && !catalog.nodes.contains(&NodeId(5)), "{plan:?}");
}
