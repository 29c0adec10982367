//! Tests of the parameters that seeds and profiles select.

use super::*;
use crate::faults::KINDS;

#[test]
fn transactions_runs_only_units_under_every_fault_profile() {
    for (seed, profile) in (0..).zip(FAULT_PROFILES.iter().cycle().take(24)) {
        let params = SeedParams::new(seed, Profile::Transactions, None, None);
        assert_eq!(params.profile, *profile, "seed {seed}");
        assert_eq!(params.clients, Suite::Units.clients(), "seed {seed}");
    }
}

#[test]
fn kafka_transactions_runs_under_every_fault_profile() {
    for (seed, profile) in (0..).zip(FAULT_PROFILES) {
        let params = SeedParams::new(seed, Profile::KafkaTransactions, None, None);
        assert_eq!(params.profile, profile, "seed {seed}");
        assert_eq!(params.clients, [Workload::KafkaTransactions], "seed {seed}");
    }
}

#[test]
fn events_runs_under_every_fault_profile() {
    for (seed, profile) in (0..).zip(FAULT_PROFILES) {
        let params = SeedParams::new(seed, Profile::Events, None, None);
        assert_eq!(params.profile, profile, "seed {seed}");
        assert_eq!(params.clients, [Workload::Events], "seed {seed}");
    }
}

#[test]
fn schemas_runs_under_every_fault_profile() {
    for (seed, profile) in (0..).zip(FAULT_PROFILES) {
        let params = SeedParams::new(seed, Profile::Schemas, None, None);
        assert_eq!(params.profile, profile, "seed {seed}");
        assert_eq!(params.clients, [Workload::Schemas], "seed {seed}");
    }
}

#[test]
fn growth_runs_under_every_fault_profile() {
    for (seed, profile) in (0..).zip(FAULT_PROFILES) {
        let params = SeedParams::new(seed, Profile::Growth, None, None);
        assert_eq!(params.profile, profile, "seed {seed}");
        let suites = crate::workload::Topics::of(&params.clients).suites;
        assert_eq!(suites, [Suite::Groups, Suite::Units, Suite::KafkaTransactions, Suite::Growth]);
    }
}

#[test]
fn swarm_reaches_every_scenario() {
    let seeds = 0..10 * Scenario::ALL.len() as u64;
    let all_params = seeds.map(|seed| SeedParams::new(seed, Profile::Swarm, None, None));
    let names: std::collections::BTreeSet<_> =
        all_params.filter_map(|params| params.scenario).map(Scenario::name).collect();
    assert_eq!(names, (0..100).map(|seed| Scenario::for_seed(seed).name()).collect());
}

#[test]
fn every_scenario_is_one_fault_with_valid_settings() {
    for seed in 0..26 {
        let params = SeedParams::new(seed, Profile::Liveness, None, None);
        assert_eq!(params.raft.validate(), Ok(()), "seed {seed}");
        assert_eq!(crate::faults::Nemesis::new(&params, 0, &[]).plan().len(), 1, "seed {seed}");
    }
}

#[test]
fn every_scenario_runs_with_five_nodes_on_request_and_in_some_seeds() {
    for (first, scenario) in (0..).zip(Scenario::ALL) {
        let nodes = |seed, count| SeedParams::new(seed, Profile::Liveness, count, None).nodes;
        assert_eq!(nodes(first, Some(5)), 5, "{scenario:?}");
        assert_eq!(nodes(first, Some(3)), scenario.nodes_min(), "{scenario:?}");
        let mut seeds = (first..1_000).step_by(Scenario::ALL.len());
        assert!(seeds.any(|seed| nodes(seed, None) == 5), "{scenario:?}");
    }
}

#[test]
fn faults_of_zones_are_planned_with_five_nodes_but_not_with_three() {
    for (nodes, expected) in [(3, 0), (5, 3)] {
        let runs = (0..100).map(|seed| SeedParams::new(seed, Profile::Default, Some(nodes), None));
        let faults = runs.flat_map(|params| crate::faults::Nemesis::new(&params, 0, &[]).plan());
        let names = faults.map(|fault| fault.name).filter(|name| name.contains("zone"));
        assert_eq!(std::collections::BTreeSet::from_iter(names).len(), expected, "{nodes} nodes");
    }
}

#[test]
fn swarm_covers_exactly_the_known_fault_kinds() {
    let all_params = (0..400).map(|seed| SeedParams::new(seed, Profile::Swarm, None, None));
    let names: std::collections::BTreeSet<_> = all_params.flat_map(|params| params.kinds).collect();
    assert_eq!(names, KINDS.iter().map(|kind| kind.name).collect());
}
