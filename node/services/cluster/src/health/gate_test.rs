//! Tests of readiness during node startup.

use std::sync::Arc;

use kontiki_proto::node::status_response::{self, shard::Role};
use kontiki_state::catalog::PlacementVersion;
use kontiki_storage::id::ReplicaId;

use super::*;
use crate::health::leaders::leaders;

const OWN: NodeId = NodeId(3);

fn replica(node: u32, incarnation: u32) -> ReplicaId {
    ReplicaId::new(NodeId(node), incarnation)
}

fn placement(shard: u32) -> Placement {
    Placement {
        shard: ShardId(shard),
        version: PlacementVersion(1),
        founded: true,
        voters: vec![replica(1, 1), replica(2, 1), replica(3, 1)],
        target: None,
        lost: Vec::new(),
        incarnations: BTreeMap::from([(NodeId(1), 1), (NodeId(2), 1), (OWN, 1)]),
    }
}

/// A catalog shard and a data shard, both led by node 1, as seen by node 3.
struct Scene {
    gate: Gate,
    begun: Instant,
    placements: [Placement; 2],
    /// Whether each shard has a leader.
    led: [bool; 2],
    /// For each shard: the applied index of the leader and of this node.
    applied: [[u64; 2]; 2],
    /// This node's replica of the data shard.
    here: ReplicaId,
}

impl Scene {
    fn new() -> Self {
        let begun = Instant::now();
        Self {
            gate: Gate::new(begun),
            begun,
            placements: [placement(0), placement(1)],
            led: [true; 2],
            applied: [[100, 100], [50, 50]],
            here: replica(3, 1),
        }
    }

    fn report(&self, node: u32) -> StatusResponse {
        let shard = |number: usize| {
            let own = node == OWN.0;
            let leads = !own && self.led[number];
            status_response::Shard {
                shard: u32::try_from(number).expect("two"),
                replica: if own && number == 1 { self.here.0 } else { replica(node, 1).0 },
                leader: replica(1, 1).0,
                term: 1,
                applied_index: self.applied[number][usize::from(own)],
                role: if leads { Role::Leader } else { Role::Follower }.into(),
                ..Default::default()
            }
        };
        StatusResponse { shards: vec![shard(0), shard(1)], ..Default::default() }
    }

    fn look(&mut self, after_s: u64) -> Result<(), String> {
        let reports = [1, 3].map(|node| (NodeId(node), Arc::new(self.report(node))));
        let around = Around { by: OWN, reports: reports.into(), away: BTreeMap::new() };
        let leaders = leaders(&around.reports);
        let shard = |number: usize| ShardDescription {
            shard: self.placements[number].shard,
            leader: self.led[number].then_some(NodeId(1)),
            term: 1,
            voters: vec![NodeId(1), NodeId(2), OWN],
            moving: Vec::new(),
            partitions: 0,
            replicas: Vec::new(),
            replicas_wanted: 3,
            has_quorum: true,
            at_risk: false,
            under_replicated: false,
        };
        let shards = vec![shard(0), shard(1)];
        let seen = ClusterDescription { shards, ..ClusterDescription::unknown(OWN) };
        let served = Served { seen: &seen, why: "it is broken".to_owned() };
        let placements: Vec<&Placement> = self.placements.iter().collect();
        let now = self.begun + Duration::from_secs(after_s);
        self.gate.look(&placements, &served, &around, &leaders, now)
    }
}

#[test]
fn its_replicas_catch_up_first_with_where_their_leaders_were() {
    let mut scene = Scene::new();
    scene.applied = [[100, 40], [50, 20]];
    let catalog = Err("this node's copy of the catalog has not caught up yet".to_owned());
    assert_eq!(scene.look(0), catalog);
    // The leader advances; reaching its index from the first check is enough.
    scene.applied = [[200, 100], [50, 20]];
    let data = Err("1 of 2 replicas on this node have not caught up yet: shard 1".to_owned());
    assert_eq!(scene.look(1), data);
    scene.applied = [[300, 299], [90, 50]];
    assert_eq!(scene.look(2), Ok(()));
    // Lag after startup does not affect readiness.
    scene.applied[1] = [9_000, 60];
    assert_eq!(scene.look(3), Ok(()));
}

#[test]
fn a_replica_that_was_lost_counts_when_the_new_one_votes() {
    let mut scene = Scene::new();
    scene.placements[1].lost = vec![replica(3, 1)];
    assert!(scene.look(0).is_err(), "no replacement is planned yet");
    let new = replica(3, 2);
    scene.placements[1].target = Some(vec![replica(1, 1), replica(2, 1), new]);
    scene.here = new;
    assert!(scene.look(20).is_err(), "the new replica is still catching up");
    scene.placements[1].lost.clear();
    scene.placements[1].voters = scene.placements[1].target.take().expect("set above");
    assert_eq!(scene.look(21), Ok(()));
}

#[test]
fn a_node_that_was_ready_is_so_while_leaders_change_but_not_for_long() {
    let mut scene = Scene::new();
    scene.led = [false; 2];
    assert_eq!(scene.look(0), Err("it is broken".to_owned()), "the node was never ready");
    scene.led = [true; 2];
    assert_eq!(scene.look(1), Ok(()));
    scene.led = [false; 2];
    assert_eq!(scene.look(2), Ok(()));
    assert_eq!(scene.look(4), Err("it is broken".to_owned()));
    scene.led = [true; 2];
    assert_eq!(scene.look(5), Ok(()));
}

#[test]
fn a_shard_without_quorum_is_waited_for_but_not_for_ever() {
    let mut scene = Scene::new();
    let mut third = placement(2);
    third.voters = vec![replica(3, 1), replica(4, 1), replica(5, 1)];
    scene.placements[0].shard = ShardId::CATALOG;
    // Shard 1 works, but no node reports on shard 2.
    scene.placements[1] = third;
    scene.led = [true, true];
    assert!(scene.look(1).is_err());
    assert_eq!(scene.look(11), Ok(()));
}
