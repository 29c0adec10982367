//! Tests of the shares and the constraints of mixed runs.

use super::*;
use crate::workload::Topics;

const SEEDS: u64 = 1_000;
const FREQUENT: [&str; 5] = ["compaction", "compression", "units", "kafka-transactions", "events"];
/// The only features that a general profile never has.
const EXCLUDED: [(Profile, &str); 4] = [
    (Profile::Identity, "connected-consumers"),
    (Profile::Liveness, "connected-consumers"),
    (Profile::Liveness, "growth"),
    (Profile::Restore, "growth"),
];

fn general_profiles() -> impl Iterator<Item = Profile> {
    Profile::ALL.into_iter().filter(|profile| profile.is_general())
}

fn runs(profile: Profile, seeds: u64) -> Vec<SeedParams> {
    (0..seeds).map(|seed| SeedParams::new(seed, profile, None, None)).collect()
}

fn has(run: &SeedParams, feature: &Feature) -> bool {
    feature.clients.iter().all(|kind| run.clients.contains(kind))
}

#[test]
fn every_general_profile_has_every_feature_and_every_pair() {
    assert_eq!(general_profiles().count(), 11);
    for profile in general_profiles() {
        let runs = runs(profile, SEEDS);
        let mut columns: Vec<(&str, Vec<bool>)> = Vec::new();
        for feature in features() {
            let column: Vec<bool> = runs.iter().map(|run| has(run, &feature)).collect();
            if EXCLUDED.contains(&(profile, feature.name)) {
                assert!(!column.contains(&true), "{} in {profile:?}", feature.name);
            } else {
                columns.push((feature.name, column));
            }
        }
        for (index, (one, has_one)) in columns.iter().enumerate() {
            for (other, has_other) in &columns[index..] {
                let both = has_one.iter().zip(has_other).filter(|(a, b)| **a && **b).count();
                let percent = both * 100 / runs.len();
                let are_frequent = FREQUENT.contains(one) && FREQUENT.contains(other);
                let percent_min = match (are_frequent, one == other) {
                    (true, true) => 33,
                    (true, false) => 24,
                    (false, true) => 9,
                    (false, false) => 2,
                };
                assert!(percent >= percent_min, "{one} with {other} in {profile:?}: {percent}%");
            }
        }
    }
}

#[test]
fn every_suite_is_a_feature() {
    for suite in Suite::ALL {
        assert!(features().any(|feature| feature.clients == suite.clients()), "{suite:?}");
    }
}

#[test]
fn every_scenario_runs_with_transactions_and_events() {
    let runs = runs(Profile::Liveness, SEEDS);
    for scenario in Scenario::ALL {
        let has_all = |run: &SeedParams| {
            let suites = Topics::of(&run.clients).suites;
            Suite::RESTARTABLE.iter().all(|suite| suites.contains(suite))
        };
        let found = runs.iter().any(|run| run.scenario == Some(scenario) && has_all(run));
        assert!(found, "{scenario:?}");
    }
}

#[test]
fn a_mixed_run_keeps_faults_but_none_that_its_checks_exclude() {
    for profile in general_profiles() {
        for run in runs(profile, 100) {
            let label = format!("seed {} of {profile:?}", run.seed);
            let unmixed = SeedParams::unmixed(run.seed, profile, None, None);
            assert_eq!(run.kinds.is_empty(), unmixed.kinds.is_empty(), "{label}");
            if run.clients.contains(&Workload::KeyedWriter) {
                assert!(!run.kinds.contains(&"clock-jump"), "{label}");
            }
            if run.clients.contains(&Workload::ConsumerCounter) {
                assert!(run.kinds.iter().all(|kind| consumers::KINDS.contains(kind)), "{label}");
                assert_eq!(run.spare_disk_bytes, None, "{label}");
            }
            for kind in [Workload::Overfiller, Workload::GroupFeeder, Workload::Retention] {
                assert!(run.clients.iter().filter(|it| **it == kind).count() <= 1, "{label}");
            }
        }
    }
}

#[test]
fn moves_has_every_feature_and_restores_on_several_shards() {
    let runs = runs(Profile::Moves, 200);
    for feature in features() {
        assert!(runs.iter().any(|run| has(run, &feature)), "{}", feature.name);
    }
    for run in &runs {
        assert!(run.clients.contains(&Workload::PartitionMover), "seed {}", run.seed);
        assert!(run.cluster.shards >= 2, "seed {}", run.seed);
    }
    assert!(runs.iter().any(|run| run.clients.contains(&Workload::Restorer)));
}

#[test]
fn other_profiles_are_never_mixed() {
    for profile in Profile::ALL.into_iter().filter(|profile| !profile.is_general()) {
        for run in runs(profile, 20) {
            let unmixed = SeedParams::unmixed(run.seed, profile, None, None);
            assert_eq!(run.clients, unmixed.clients, "seed {} of {profile:?}", run.seed);
        }
    }
}
