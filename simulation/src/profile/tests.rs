//! Tests of the parameters that seeds and profiles select.

use super::*;

#[test]
fn every_fault_profile_adds_the_newer_suites_to_two_seeds_in_twenty() {
    for profile in FAULT_PROFILES {
        for suite in Suite::ADDED {
            let has_suite = |seed: &u64| {
                let clients = SeedParams::new(*seed, profile, None, None).clients;
                suite.clients().iter().all(|kind| clients.contains(kind))
            };
            let seeds: Vec<u64> = (0..20).filter(has_suite).collect();
            assert_eq!(seeds, [10, 18], "{suite:?} in {profile:?}");
        }
    }
}

fn has_restartable_clients(seed: u64, profile: Profile) -> bool {
    SeedParams::new(seed, profile, None, None).clients.iter().any(|kind| kind.is_restartable())
}

#[test]
fn restore_and_every_scenario_add_the_restartable_suites_to_a_quarter_of_the_seeds() {
    for profile in [Profile::Restore, Profile::Liveness] {
        let seeds = (0..20).filter(|seed| has_restartable_clients(*seed, profile));
        assert_eq!(seeds.collect::<Vec<_>>(), [10, 12, 14, 16, 18], "{profile:?}");
        let clients = SeedParams::new(10, profile, None, None).clients;
        assert_eq!(crate::workload::Topics::of(&clients).suites, Suite::RESTARTABLE);
    }
    let seeds = (0..180).filter(|seed| has_restartable_clients(*seed, Profile::Liveness));
    let names: std::collections::BTreeSet<_> =
        seeds.map(|seed| Scenario::for_seed(seed).name()).collect();
    assert_eq!(names, (0..180).map(|seed| Scenario::for_seed(seed).name()).collect());
}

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
fn schemas_runs_under_every_fault_profile_and_in_no_other() {
    for (seed, profile) in (0..).zip(FAULT_PROFILES) {
        let params = SeedParams::new(seed, Profile::Schemas, None, None);
        assert_eq!(params.profile, profile, "seed {seed}");
        assert_eq!(params.clients, [Workload::Schemas], "seed {seed}");
    }
    for profile in Profile::ALL.into_iter().filter(|it| *it != Profile::Schemas) {
        for seed in 0..20 {
            let clients = SeedParams::new(seed, profile, None, None).clients;
            assert!(!clients.contains(&Workload::Schemas), "seed {seed} of {profile:?}");
        }
    }
}

#[test]
fn growth_runs_under_every_fault_profile_and_in_no_other() {
    for (seed, profile) in (0..).zip(FAULT_PROFILES) {
        let params = SeedParams::new(seed, Profile::Growth, None, None);
        assert_eq!(params.profile, profile, "seed {seed}");
        let suites = crate::workload::Topics::of(&params.clients).suites;
        assert_eq!(suites, [Suite::Groups, Suite::Units, Suite::KafkaTransactions, Suite::Growth]);
    }
    for profile in Profile::ALL.into_iter().filter(|it| *it != Profile::Growth) {
        for seed in 0..20 {
            let params = SeedParams::new(seed, profile, None, None);
            let grows = params.joining_nodes > 0 || params.clients.contains(&Workload::ShardAdder);
            assert!(!grows, "seed {seed} of {profile:?}");
        }
    }
}

#[test]
fn swarm_reaches_every_scenario() {
    let all_params = (0..100).map(|seed| SeedParams::new(seed, Profile::Swarm, None, None));
    let names: std::collections::BTreeSet<_> =
        all_params.filter_map(|params| params.scenario).map(Scenario::name).collect();
    assert_eq!(names, (0..100).map(|seed| Scenario::for_seed(seed).name()).collect());
}

#[test]
fn every_scenario_is_one_fault_with_valid_settings() {
    for seed in 0..18 {
        let params = SeedParams::new(seed, Profile::Liveness, None, None);
        assert_eq!(params.raft.validate(), Ok(()), "seed {seed}");
        assert_eq!(crate::faults::Nemesis::new(&params, 0, &[]).plan().len(), 1, "seed {seed}");
    }
}

#[test]
fn swarm_covers_exactly_the_known_fault_kinds() {
    let all_params = (0..400).map(|seed| SeedParams::new(seed, Profile::Swarm, None, None));
    let names: std::collections::BTreeSet<_> = all_params.flat_map(|params| params.kinds).collect();
    assert_eq!(names, KINDS.iter().map(|kind| kind.name).collect());
}
