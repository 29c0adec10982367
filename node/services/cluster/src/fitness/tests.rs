//! Checks the judgments of whole clusters, on chosen and on generated graphs.

pub(crate) mod model;

use kontiki_shards::Isolation;

use self::model::{Graph, Model, Random, STEP_MS, has_quorum};

const SERVING: Isolation = Isolation::None;
const SEEDS: u64 = 150;
/// The time after a fault in which relays, ports and leaders may change.
const SETTLE_MS: u64 = 15_000;
const ALL_FIVE: &[u32] = &[1, 2, 3, 4, 5];

/// Returns the nodes on the side of a connected majority with the catalog's quorum, and that
/// majority: the nodes that are connected to all of their side, directly or through one relay.
fn majority_side(graph: &Graph) -> Option<(Vec<u32>, Vec<u32>)> {
    let connected = |node: u32| {
        Vec::from_iter(graph.nodes.iter().copied().filter(|it| graph.is_connected(node, *it)))
    };
    graph.nodes.iter().find_map(|node| {
        let side = connected(*node);
        let is_closed = side.iter().all(|it| connected(*it).iter().all(|far| side.contains(far)));
        let majority = Vec::from_iter(side.iter().copied().filter(|it| connected(*it) == side));
        let contains = |voters: &[u32]| has_quorum(voters, |voter| majority.contains(&voter));
        let is_found = is_closed && contains(&graph.nodes) && contains(&graph.shards[0]);
        is_found.then_some((side, majority))
    })
}

/// Checks that the majority's side serves its shards, and that all other nodes send their clients
/// there, except for what only they can serve. Returns whether the graph has such a side.
fn check_service(model: &Model, seed: u64) -> bool {
    let graph = &model.graph;
    let Some((side, majority)) = majority_side(graph) else { return false };
    for (node, isolation) in graph.nodes.iter().copied().zip(model.isolations()) {
        let expected = if side.contains(&node) {
            SERVING
        } else if !graph.has_logins && model.leaders[1..].contains(&Some(node)) {
            Isolation::Partial
        } else {
            Isolation::Full
        };
        assert_eq!(isolation, expected, "seed {seed}, node {node}: {graph:?}");
    }
    for (voters, leader) in graph.shards.iter().zip(&model.leaders) {
        if has_quorum(voters, |voter| majority.contains(&voter)) {
            let is_served = leader.is_some_and(|it| side.iter().all(|node| model.works(*node, it)));
            assert!(is_served, "seed {seed}, leader {leader:?} of {voters:?}: {graph:?}");
        }
    }
    true
}

/// Runs the model until it must have settled, and checks that nothing changes afterwards. Even
/// before, no node may close its ports and open them again.
fn check_stability(model: &mut Model, seed: u64) {
    let mut has_closed = vec![false; model.graph.nodes.len()];
    for _ in 0..SETTLE_MS / STEP_MS {
        let before = model.isolations();
        model.run(STEP_MS);
        for (at, (before, after)) in before.into_iter().zip(model.isolations()).enumerate() {
            has_closed[at] |= before == SERVING && after != SERVING;
            assert!(!has_closed[at] || after != SERVING, "seed {seed}: {:?}", model.graph);
        }
    }
    let state = |model: &Model| {
        let nodes = &model.graph.nodes;
        let relays = |from: &u32| Vec::from_iter(nodes.iter().map(|to| model.relay(*from, *to)));
        (model.leaders.clone(), model.isolations(), Vec::from_iter(nodes.iter().map(relays)))
    };
    let settled = state(model);
    for _ in 0..8 {
        model.run(STEP_MS);
        assert_eq!(state(model), settled, "seed {seed}: {:?}", model.graph);
    }
}

#[test]
fn on_generated_graphs_nothing_flaps_and_each_node_serves_or_sends_its_clients_elsewhere() {
    let mut checked = 0;
    for seed in 0..SEEDS {
        let mut random = Random(seed);
        let mut model = Model::new(Graph::generate(&mut random));
        for _ in 0..2 {
            model.graph.add_fault(&mut random);
            check_stability(&mut model, seed);
            checked += u64::from(check_service(&model, seed));
        }
        model.graph.repair();
        model.run(5_000);
        assert!(check_service(&model, seed));
    }
    assert!(checked > SEEDS, "only {checked} faults left a connected majority");
}

#[test]
fn a_cut_between_two_zones_is_relayed_and_closes_no_port() {
    for catalog in [&ALL_FIVE[..3], ALL_FIVE] {
        let mut model = Model::new(Graph::new(5, &[catalog, &[1, 3, 4], &[4, 3, 1]]));
        model.graph.cut(&[1, 2], &[4, 5]);
        for _ in 0..7_000 / STEP_MS {
            model.run(STEP_MS);
            assert_eq!(model.isolations(), [SERVING; 5]);
        }
        for (near, far) in [(1, 4), (1, 5), (2, 4), (2, 5)] {
            assert_eq!([model.relay(near, far), model.relay(far, near)], [Some(3); 2]);
        }
        model.run(SETTLE_MS);
        assert_eq!(model.leaders, [Some(1), Some(1), Some(3)]);
    }
}

/// Returns five nodes, 5.5 s after nodes 1 and 2 were cut off.
fn split(shards: &[&[u32]], has_logins: bool) -> Model {
    let mut model = Model::new(Graph::new(5, shards));
    model.graph.has_logins = has_logins;
    model.graph.cut_off(&[1, 2]);
    model.run(5_500);
    model
}

#[test]
fn a_minority_keeps_only_the_clients_that_it_can_serve() {
    for (voters, has_logins, isolation) in [
        ([1, 2, 3], false, Isolation::Partial),
        ([1, 2, 3], true, Isolation::Full),
        ([1, 3, 4], false, Isolation::Full),
    ] {
        let model = split(&[ALL_FIVE, &voters], has_logins);
        assert_eq!(model.isolations(), [isolation, Isolation::Full, SERVING, SERVING, SERVING]);
    }
}

#[test]
fn a_majority_without_the_catalog_sends_its_clients_to_the_side_that_has_it() {
    let mut model = split(&[&[1, 2, 3], &[3, 4, 5]], false);
    for _ in 0..2 {
        model.run(SETTLE_MS);
        let mut expected = [SERVING, SERVING, Isolation::Full, Isolation::Full, Isolation::Full];
        expected[model.leaders[1].unwrap() as usize - 1] = Isolation::Partial;
        assert_eq!(model.isolations(), expected);
        // It then has no report of its own from the other side.
        model.restart(5);
    }
}

#[test]
fn the_end_of_a_chain_stays_isolated_when_the_catalogs_leader_moves_closer() {
    let mut model = Model::new(Graph::new(5, &[&[1, 4, 3], &[1, 3, 4]]));
    // Only the links 1-3, 3-4, 4-5 and 5-2 remain.
    model.graph.cut(&[1], &[2, 4, 5]);
    model.graph.cut(&[3], &[2, 5]);
    model.graph.cut(&[4], &[2]);
    check_stability(&mut model, 0);
    assert_eq!(model.isolations(), [SERVING, Isolation::Full, SERVING, SERVING, SERVING]);
}

#[test]
fn a_node_in_a_minority_stays_isolated_if_it_restarts_or_loses_its_last_peer() {
    let mut model = split(&[ALL_FIVE, &[1, 3, 4]], false);
    model.restart(2);
    model.run(SETTLE_MS);
    assert_eq!(model.isolations()[..2], [Isolation::Full; 2]);
    model.graph.cut_off(&[2]);
    model.run(SETTLE_MS);
    assert_eq!(model.isolations()[..2], [Isolation::Full; 2]);
}
