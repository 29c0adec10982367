//! Tests of readiness during node startup.

use std::sync::Arc;

use kontiki_proto::node::status_response::{self, shard::Role};
use kontiki_state::catalog::PlacementVersion;

use super::*;
use crate::describe::{ReplicaDescription, ReplicaState};
use crate::health::leaders::leaders;

const OWN: NodeId = NodeId(3);

fn replica(node: u32, incarnation: u32) -> ReplicaId {
    ReplicaId::new(NodeId(node), incarnation)
}

fn placement(shard: u32) -> Placement {
    Placement {
        shard: ShardId(shard),
        version: PlacementVersion(1),
        initialized: true,
        voters: vec![replica(1, 1), replica(2, 1), replica(3, 1)],
        target: None,
        lost: Vec::new(),
        incarnations: BTreeMap::from([(NodeId(1), 1), (NodeId(2), 1), (OWN, 1)]),
        superseded: None,
        order: None,
        reason: None,
        pinned: None,
    }
}

/// The view of node 3 on a cluster in which node 1 leads the catalog and one data shard.
struct Fixture {
    gate: Readiness,
    started: Instant,
    placements: [Placement; 2],
    /// Whether each shard has a leader.
    has_leader: [bool; 2],
    /// For each shard: `[the leader's applied index, this node's applied index]`.
    applied: [[u64; 2]; 2],
    /// This node's replica of the data shard.
    here: ReplicaId,
    /// For each shard: the nodes whose replica has halted.
    halted: [&'static [u32]; 2],
}

impl Fixture {
    fn new() -> Self {
        let started = Instant::now();
        Self {
            gate: Readiness::new(started),
            started,
            placements: [placement(0), placement(1)],
            has_leader: [true; 2],
            applied: [[100, 100], [50, 50]],
            here: replica(3, 1),
            halted: [&[], &[]],
        }
    }

    fn report(&self, node: u32) -> StatusResponse {
        let shard = |number: usize| {
            let own = node == OWN.0;
            let leads = !own && self.has_leader[number];
            status_response::Shard {
                shard: u32::try_from(number).expect("two"),
                replica: if own && number == 1 { self.here.0 } else { replica(node, 1).0 },
                leader: replica(1, 1).0,
                term: 1,
                failed: self.halted[number].contains(&node),
                applied_index: self.applied[number][usize::from(own)],
                role: if leads { Role::Leader } else { Role::Follower }.into(),
                ..Default::default()
            }
        };
        StatusResponse { shards: vec![shard(0), shard(1)], ..Default::default() }
    }

    fn check(&mut self, after_s: u64) -> Result<(), String> {
        let reports = [1, 3].map(|node| (NodeId(node), Arc::new(self.report(node))));
        let view =
            ClusterView { observer: OWN, reports: reports.into(), unreachable: BTreeMap::new() };
        let leaders = leaders(&view.reports);
        let voter = |number: usize, node: u32| {
            let has_halted = self.halted[number].contains(&node);
            let state = if has_halted { ReplicaState::Halted } else { ReplicaState::CaughtUp };
            ReplicaDescription { node: NodeId(node), state }
        };
        let shard = |number: usize| ShardDescription {
            shard: self.placements[number].shard,
            leader: self.has_leader[number].then_some(NodeId(1)),
            term: 1,
            voters: vec![NodeId(1), NodeId(2), OWN],
            moving: Vec::new(),
            partitions: 0,
            replicas: [1, 2, 3].map(|node| voter(number, node)).to_vec(),
            copies: Vec::new(),
            size_bytes: None,
            is_moved_automatically: false,
            is_pinned: false,
            replicas_wanted: 3,
            has_quorum: true,
            at_risk: false,
            under_replicated: false,
        };
        let shards = vec![shard(0), shard(1)];
        let description = ClusterDescription { shards, ..ClusterDescription::unknown(OWN) };
        let served = Availability { description: &description, reason: "it is broken".to_owned() };
        let placements: Vec<&Placement> = self.placements.iter().collect();
        let now = self.started + Duration::from_secs(after_s);
        self.gate.check(&placements, &served, &view, &leaders, now)
    }
}

#[test]
fn replicas_must_reach_the_index_of_the_first_check() {
    let mut fixture = Fixture::new();
    fixture.applied = [[100, 40], [50, 20]];
    let catalog = Err("this node's copy of the catalog has not caught up yet".to_owned());
    assert_eq!(fixture.check(0), catalog);
    // The leader has applied more entries since. This node needs to reach only the index that the
    // leader had at the first readiness check.
    fixture.applied = [[200, 100], [50, 20]];
    let data = Err("1 of 2 replicas on this node have not caught up yet: shard 1".to_owned());
    assert_eq!(fixture.check(1), data);
    fixture.applied = [[300, 299], [90, 50]];
    assert_eq!(fixture.check(2), Ok(()));
    // Once the node is ready, it stays ready even if a replica falls behind.
    fixture.applied[1] = [9_000, 60];
    assert_eq!(fixture.check(3), Ok(()));
}

#[test]
fn a_lost_replica_counts_once_its_replacement_votes() {
    let mut fixture = Fixture::new();
    fixture.placements[1].lost = vec![replica(3, 1)];
    assert!(fixture.check(0).is_err(), "no replacement is planned yet");
    let new = replica(3, 2);
    fixture.placements[1].target = Some(vec![replica(1, 1), replica(2, 1), new]);
    fixture.here = new;
    assert!(fixture.check(20).is_err(), "the new replica is still catching up");
    fixture.placements[1].lost.clear();
    fixture.placements[1].voters = fixture.placements[1].target.take().expect("set above");
    assert_eq!(fixture.check(21), Ok(()));
}

#[test]
fn a_ready_node_stays_ready_briefly_without_leaders() {
    let mut fixture = Fixture::new();
    fixture.has_leader = [false; 2];
    assert_eq!(fixture.check(0), Err("it is broken".to_owned()), "the node was never ready");
    fixture.has_leader = [true; 2];
    assert_eq!(fixture.check(1), Ok(()));
    fixture.has_leader = [false; 2];
    assert_eq!(fixture.check(2), Ok(()));
    assert_eq!(fixture.check(4), Err("it is broken".to_owned()));
    fixture.has_leader = [true; 2];
    assert_eq!(fixture.check(5), Ok(()));
}

#[test]
fn waiting_for_a_shard_without_quorum_times_out() {
    let mut fixture = Fixture::new();
    let mut third = placement(2);
    third.voters = vec![replica(3, 1), replica(4, 1), replica(5, 1)];
    fixture.placements[0].shard = ShardId::CATALOG;
    // No node reports a status for shard 2, so the readiness check waits until its timeout.
    fixture.placements[1] = third;
    fixture.has_leader = [true, true];
    assert!(fixture.check(1).is_err());
    assert_eq!(fixture.check(11), Ok(()));
}

#[test]
fn a_halted_shard_does_not_block_a_rolling_update() {
    for number in [0, 1] {
        let mut fixture = Fixture::new();
        fixture.has_leader[number] = false;
        assert!(fixture.check(0).is_err());
        fixture.halted[number] = &[1, 2];
        assert_eq!(fixture.check(1), Ok(()));
        assert_eq!(fixture.check(60), Ok(()));
    }
}

#[test]
fn a_starting_node_is_not_ready_if_only_its_own_replica_halts() {
    let mut fixture = Fixture::new();
    fixture.halted[1] = &[3];
    assert!(fixture.check(60).is_err());
}

#[test]
fn a_superseded_replica_does_not_delay_readiness() {
    for number in [0, 1] {
        let mut fixture = Fixture::new();
        let placement = &mut fixture.placements[number];
        placement.voters = vec![replica(1, 1), replica(2, 1), replica(4, 1)];
        placement.target = Some(vec![replica(1, 1), replica(2, 1), replica(5, 1)]);
        placement.superseded = Some(vec![replica(3, 1)]);
        assert_eq!(fixture.check(0), Ok(()), "shard {number}");
    }
}

#[test]
fn a_lost_superseded_catalog_replica_does_not_delay_readiness() {
    let mut fixture = Fixture::new();
    let placement = &mut fixture.placements[0];
    placement.voters = vec![replica(1, 1), replica(2, 1), replica(4, 1)];
    placement.target = Some(vec![replica(1, 1), replica(2, 1), replica(5, 1)]);
    placement.superseded = Some(vec![replica(3, 1)]);
    placement.lost = vec![replica(3, 1)];
    assert_eq!(fixture.check(0), Ok(()));
}
