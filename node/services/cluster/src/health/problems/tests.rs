//! Tests of the problems that are reported for unhealthy clusters.

use kontiki_proto::node::fitness::{Link, Slowness};
use kontiki_proto::node::{Fitness, StatusResponse};
use kontiki_shards::Isolation;

use super::*;
use crate::describe::{DiskSpace, ReplicaDescription};
use crate::fitness::tests::model::{Graph, Random, has_quorum};
use crate::health::{Reports, fitness};

fn node(node: u32) -> NodeDescription {
    NodeDescription {
        node: NodeId(node),
        client_address: format!("n{node}:9640"),
        peer_address: format!("n{node}:9641"),
        state: NodeState::Active,
        replicas: 2,
        leaders: 0,
        reachable: true,
        unreachable_since_ms: None,
        clock_offset_ms: None,
        version: String::new(),
        disk: None,
        disk_stalled: false,
        encryption: Default::default(),
    }
}

#[test]
fn a_node_without_a_key_is_reported_if_it_has_a_key_file_or_another_node_has_a_key() {
    let mut nodes = [1, 2, 3].map(node);
    let reported = |nodes: &[NodeDescription]| {
        Vec::from_iter(unencrypted_nodes(nodes).iter().flat_map(|it| &it.nodes).map(|it| it.0))
    };
    assert!(reported(&nodes).is_empty());
    nodes[0].encryption.has_key_file = true;
    assert_eq!(reported(&nodes), [1]);
    nodes[0].encryption.key_id = Some("id".to_owned());
    assert_eq!(reported(&nodes), [2, 3]);
    (nodes[1].encryption.has_encrypted_volume, nodes[2].state) = (true, NodeState::Removed);
    assert!(reported(&nodes).is_empty());
}

fn shard(shard: u32) -> ShardDescription {
    let nodes = [1, 2, 3].map(NodeId);
    let replica = |node| ReplicaDescription { node, state: ReplicaState::CaughtUp };
    ShardDescription {
        shard: ShardId(shard),
        leader: Some(NodeId(1)),
        term: 1,
        voters: nodes.to_vec(),
        moving: Vec::new(),
        partitions: 0,
        replicas: nodes.map(replica).to_vec(),
        copies: Vec::new(),
        size_bytes: None,
        is_moved_automatically: false,
        is_pinned: false,
        replicas_wanted: 3,
        has_quorum: true,
        at_risk: false,
        under_replicated: false,
    }
}

fn cluster() -> ClusterDescription {
    let nodes = [1, 2, 3].map(node).to_vec();
    let shards = [0, 1].map(shard).to_vec();
    ClusterDescription { nodes, shards, feature_level: 3, ..ClusterDescription::unknown(NodeId(1)) }
}

fn texts(description: &ClusterDescription) -> Vec<String> {
    find_problems(description, 3, &[], &[]).into_iter().map(|problem| problem.text).collect()
}

#[test]
fn a_healthy_cluster_has_no_problems() {
    assert!(cluster().is_healthy());
    assert_eq!(texts(&cluster()), [""; 0]);
}

#[test]
fn losing_two_of_three_nodes_reports_no_quorum_with_advice() {
    let mut description = cluster();
    for node in &mut description.nodes[1..] {
        node.reachable = false;
    }
    for shard in &mut description.shards {
        shard.replicas[1].state = ReplicaState::Unreachable;
        shard.replicas[2].state = ReplicaState::Unreachable;
        (shard.has_quorum, shard.leader, shard.under_replicated) = (false, None, true);
    }
    let expected = [
        "shards 0 and 1 have no quorum: too many nodes are unreachable",
        "node 2 (n2:9641) is unreachable",
        "node 3 (n3:9641) is unreachable",
    ];
    assert_eq!(texts(&description), expected);
    assert!(!description.is_healthy());
    let problems = find_problems(&description, 3, &[], &[]);
    assert!(problems[0].advice.starts_with("restart nodes 2 and 3,"), "{problems:?}");
    assert!(problems[0].advice.contains("`kontiki recover`"), "{problems:?}");
    assert!(problems.iter().all(|it| !it.advice.contains("remove-node")), "{problems:?}");
    assert_eq!(problems[0].nodes, [NodeId(2), NodeId(3)]);
    assert_eq!(problems[0].kind.severity(), Severity::Critical);
}

#[test]
fn all_problems_are_reported_most_severe_first() {
    let mut description = cluster();
    description.nodes[0].disk =
        Some(DiskSpace { free_bytes: 300 << 20, total_bytes: 1 << 40, low: true });
    description.nodes[1].state = NodeState::Draining;
    description.shards[0].leader = None;
    description.shards[0].replicas[1].state = ReplicaState::Rebuilding;
    description.shards[0].replicas[2].state = ReplicaState::Behind(u64::MAX);
    description.shards[1].replicas[1].state = ReplicaState::Behind(7_000);
    description.shards[1].moving = vec![NodeId(4)];
    description.shards[1].at_risk = true;
    description.shards[1].replicas.truncate(2);
    let expected = [
        "shard 0 has no leader",
        "shard 1 loses quorum if one more node fails",
        "low disk space on node 1: 300 MiB free, new records are rejected",
        "node 2 has no data for shard 0 yet",
        "node 2 is lagging on shard 1: up to 7000 entries behind",
        "node 3 is lagging on shard 0",
        "shard 1 has fewer replicas than the replication factor",
        "shard 1 is moving to other nodes",
        "node 2 is being removed: 2 replicas left to move",
    ];
    assert_eq!(texts(&description), expected);
}

#[test]
fn a_level_that_all_nodes_support_can_be_raised() {
    let problems = find_problems(&cluster(), 4, &[], &[]);
    assert_eq!(problems.len(), 1);
    assert!(problems[0].advice.contains("raise-feature-level"), "{problems:?}");
    assert_eq!(find_problems(&cluster(), 2, &[], &[]), []);
}

#[test]
fn long_lists_are_truncated() {
    assert_eq!(format_list("node", &[0_u32; 0]), "no node");
    assert_eq!(format_list("node", &[4]), "node 4");
    assert_eq!(format_list("node", &[4, 5, 6]), "nodes 4, 5 and 6");
    let many: Vec<u32> = (0..20).collect();
    assert_eq!(format_list("shard", &many), "shards 0, 1, 2, 3, 4, 5, 6, 7 and 12 more");
}

#[test]
fn unrepairable_corruption_is_reported() {
    let mut description = cluster();
    description.shards[1].replicas[0].state = ReplicaState::Rebuilding;
    assert_eq!(texts(&description), ["node 1 has no data for shard 1 yet"]);
    description.shards[1].replicas[1].state = ReplicaState::Rebuilding;
    let texts = texts(&description);
    assert_eq!(texts.len(), 2);
    assert!(texts.iter().all(|text| text.contains("too few other replicas")), "{texts:?}");
}

#[test]
fn reachable_nodes_without_data_get_the_advice_to_recover_and_not_to_wait() {
    let mut description = cluster();
    description.shards[1].leader = None;
    let advice = |description: &ClusterDescription| -> Vec<String> {
        find_problems(description, 3, &[], &[]).into_iter().map(|problem| problem.advice).collect()
    };
    assert!(advice(&description)[0].starts_with("wait"));
    description.shards[1].replicas[0].state = ReplicaState::Rebuilding;
    description.shards[1].replicas[1].state = ReplicaState::Rebuilding;
    let advice = advice(&description);
    assert!(advice.iter().all(|text| !text.starts_with("wait")), "{advice:?}");
    assert!(advice[1].contains("`kontiki recover`"), "{advice:?}");
}

#[test]
fn a_round_trip_over_the_limit_names_the_setting() {
    let ms = std::time::Duration::from_millis;
    let found =
        super::slow_links(NodeId(1), &[(NodeId(2), ms(108)), (NodeId(3), ms(200))], ms(108));
    assert_eq!(found.len(), 1);
    assert_eq!(found[0].nodes, [NodeId(3)]);
    assert!(found[0].advice.contains("raft.round_trip_ms_max to 200"), "{}", found[0].advice);
}

#[test]
fn replicas_that_are_being_opened_are_not_reported_as_lost() {
    let mut description = cluster();
    for shard in &mut description.shards {
        shard.replicas[0].state = ReplicaState::Opening;
        shard.replicas[1].state = ReplicaState::Opening;
    }
    description.shards[1].replicas[2].state = ReplicaState::Rebuilding;
    let expected = [
        "node 3 has no data for shard 1 yet",
        "node 1 is opening its replicas of shards 0 and 1",
        "node 2 is opening its replicas of shards 0 and 1",
    ];
    assert_eq!(texts(&description), expected);
}

#[test]
fn a_node_with_a_stale_catalog_does_not_report_a_healthy_cluster() {
    let mut description = cluster();
    description.problems.extend(stale_catalog(&description));
    assert!(!description.is_healthy());
    description.shards[0].leader = None;
    assert_eq!(stale_catalog(&description), None, "the missing leader is the problem");
}

#[test]
fn only_an_unhindered_automatic_move_with_full_redundancy_is_healthy() {
    let is_healthy_after = |change: fn(&mut ClusterDescription)| {
        let mut description = cluster();
        description.shards[1].moving = vec![NodeId(3), NodeId(4)];
        description.shards[1].is_moved_automatically = true;
        description.moves.push(crate::MoveDescription {
            shard: ShardId(1),
            from: vec![NodeId(3)],
            to: vec![NodeId(4)],
            reason: "uneven_replicas".to_owned(),
            is_started: true,
            waits_for: None,
            is_blocked: false,
        });
        change(&mut description);
        description.is_healthy()
    };
    assert!(is_healthy_after(|_| {}));
    assert!(!is_healthy_after(|it| it.shards[1].is_moved_automatically = false));
    assert!(!is_healthy_after(|it| it.shards[1].under_replicated = true));
    assert!(!is_healthy_after(|it| it.shards[1].leader = None));
    assert!(!is_healthy_after(|it| it.moves[0].is_blocked = true));
    assert!(!is_healthy_after(|it| it.moves[0].to.clear()));
}

#[test]
fn slow_nodes_are_not_unreachable_and_get_no_advice_for_a_disaster() {
    let mut description = cluster();
    (description.shards[1].has_quorum, description.shards[1].leader) = (false, None);
    let mut late = Vec::new();
    for at in 0..3 {
        let problems = find_problems(&description, 3, &late, &[]);
        assert_eq!((problems[0].kind, problems.len()), (ProblemKind::NoQuorum, 1 + at));
        for problem in problems {
            assert!(problem.text.contains("connected, but"), "{problem:?}");
            assert_eq!(problem.advice, FIND_SHORTAGE);
        }
        description.nodes[at].reachable = false;
        description.shards[1].replicas[at].state = ReplicaState::Unreachable;
        late.push(description.nodes[at].node);
    }
    let mut emptied = description.clone();
    emptied.shards[1].replicas[1].state = ReplicaState::Rebuilding;
    assert!(find_problems(&emptied, 3, &late[..2], &[])[0].advice.contains(RECOVER));
    let problems = find_problems(&description, 3, &late[..1], &[]);
    assert!(problems[0].advice.starts_with("restart nodes 2 and 3,"), "{problems:?}");
}

/// Returns the reports of nodes 1 to 3, of which the first has this fitness.
fn reports_with(fitness: Fitness) -> Reports {
    let report = |fitness| StatusResponse { fitness, ..StatusResponse::default() }.into();
    [1, 2, 3].map(NodeId).into_iter().zip([Some(fitness), None, None].map(report)).collect()
}

#[test]
fn health_fails_while_no_quorum_responds_within_the_lease() {
    let problem = |round_trips_ms: [Option<u64>; 2]| {
        let link = |(node, round_trip_ms)| Link { node, round_trip_ms, ..Link::default() };
        let links = (2..).zip(round_trips_ms).map(link).collect();
        let reports = reports_with(Fitness { links, ..Fitness::default() });
        fitness::lease_too_short(&cluster(), &reports, Duration::from_millis(340))
    };
    for round_trips_ms in [[Some(400), Some(250)], [Some(400), None], [None, None]] {
        assert_eq!(problem(round_trips_ms), None, "{round_trips_ms:?}");
    }
    let problem = problem([Some(500), Some(400)]).unwrap();
    assert!(problem.text.starts_with("shards 0 and 1 cannot commit writes"), "{problem:?}");
    assert!(problem.advice.contains("set raft.round_trip_ms_max to 400"), "{problem:?}");
    assert!(!ClusterDescription { problems: vec![problem], ..cluster() }.is_healthy());
}

#[test]
fn a_cut_link_is_named_instead_of_its_far_end_and_a_slow_node_only_warns() {
    let slowness = Some(Slowness { disk: true, delay_ms: 400, usual_ms: 5, since_ms: 0 });
    let reports = reports_with(Fitness { slowness, ..Fitness::default() });
    let mut description = cluster();
    fitness::add_problems(&mut description, &reports, (vec![NodeId(1)], Isolation::None));
    let expected = "node 1 is slow, and gives up its leaderships: its syncs take 400 ms, and those \
                    of most nodes 5 ms";
    assert_eq!(description.problems[0].text, expected);
    assert!(description.is_healthy());

    description.nodes[1].reachable = false;
    description.problems = find_problems(&description, 3, &[], &[]);
    let reports = reports_with(Fitness { cut_nodes: vec![2], ..Fitness::default() });
    fitness::add_problems(&mut description, &reports, (Vec::new(), Isolation::None));
    let texts = Vec::from_iter(description.problems.iter().map(|it| it.text.as_str()));
    assert_eq!(texts, ["the link between nodes 1 and 2 does not work"]);
    assert!(!description.is_healthy());
}

#[test]
fn an_isolated_node_does_not_claim_that_the_others_have_a_quorum() {
    for isolation in [Isolation::Partial, Isolation::Full] {
        let mut description = cluster();
        fitness::add_problems(&mut description, &Reports::new(), (Vec::new(), isolation));
        let problem = &description.problems[0];
        assert_eq!(problem.kind, ProblemKind::Isolated);
        assert_eq!(problem.text.contains("AMQP"), isolation == Isolation::Partial);
        assert!(problem.advice.contains("If the other nodes have a quorum"), "{problem:?}");
    }
}

#[test]
fn a_node_that_has_just_exited_is_not_heard() {
    let links = [2, 3].map(|node| Link { node, ..Link::default() }).to_vec();
    let fitness = Some(Fitness { links, ..Fitness::default() });
    let report = StatusResponse { fitness, unreachable_nodes: vec![3], ..Default::default() };
    assert_eq!(
        fitness::heard_nodes(&Reports::from([(NodeId(1), std::sync::Arc::new(report))])),
        [NodeId(2)]
    );
}

/// Returns the problems that node 1 reports while no link is relayed, which is the worst case.
fn problems_of(graph: &Graph) -> Vec<Problem> {
    let is_reachable = |id: u32| graph.is_direct(1, id);
    let mut reports = Reports::new();
    for from in graph.nodes.iter().copied().filter(|id| is_reachable(*id)) {
        let silence_ms = |to: u32| if graph.is_direct(from, to) { 500 } else { 6_000 };
        let peers = graph.nodes.iter().copied().filter(|to| *to != from);
        let links =
            peers.map(|to| Link { node: to, silence_ms: silence_ms(to), ..Link::default() });
        let fitness = Some(Fitness { links: links.collect(), ..Fitness::default() });
        reports.insert(NodeId(from), StatusResponse { fitness, ..Default::default() }.into());
    }
    let replica = |id: &u32| ReplicaDescription {
        node: NodeId(*id),
        state: if is_reachable(*id) { ReplicaState::CaughtUp } else { ReplicaState::Unreachable },
    };
    let shards = (0..).zip(&graph.shards).map(|(id, voters)| ShardDescription {
        voters: voters.iter().copied().map(NodeId).collect(),
        replicas: voters.iter().map(replica).collect(),
        has_quorum: has_quorum(voters, is_reachable),
        ..shard(id)
    });
    let describe = |id: &u32| NodeDescription { reachable: is_reachable(*id), ..node(*id) };
    let nodes = graph.nodes.iter().map(describe).collect();
    let description = ClusterDescription { nodes, shards: shards.collect(), ..cluster() };
    find_problems(&description, 3, &[], &fitness::heard_nodes(&reports))
}

#[test]
fn on_generated_graphs_a_restart_is_advised_only_for_nodes_that_no_reachable_node_hears() {
    let mut counts = [0, 0];
    for seed in 0..1_000 {
        let mut random = Random(seed);
        let mut graph = Graph::generate(&mut random);
        (0..2).for_each(|_| graph.add_fault(&mut random));
        for problem in problems_of(&graph) {
            let restart = problem.advice.strip_prefix("restart ");
            let named = restart.and_then(|it| it.split_once(", or repair")).map(|(named, _)| named);
            for id in &problem.nodes {
                let is_advised = named
                    .is_some_and(|it| it.starts_with("the node") || it.contains(&id.to_string()));
                if matches!(problem.kind, ProblemKind::NoQuorum | ProblemKind::NodeUnreachable) {
                    assert_eq!(is_advised, !graph.is_connected(1, id.0), "{seed}: {problem:?}");
                    counts[usize::from(is_advised)] += 1;
                }
            }
        }
    }
    assert!(counts.iter().all(|count| *count > 100), "{counts:?}");
}
