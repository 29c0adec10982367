//! Scripts: short runs with only the clients, faults and settings that expose certain mutants.
//!
//! Any code change alters the run of every seed, so a script must work with nearly any seed.

mod files;
mod queues;
mod raft;
mod services;

use std::time::Duration;

use super::{Profile, SeedParams};
use crate::bug::Bug;
use crate::workload::Workload;

/// A fixed choice of clients, faults and settings. The seed chooses the operations and latencies.
#[derive(Debug)]
pub struct Script {
    /// The value of `--profile` that runs the script.
    pub name: &'static str,
    /// The names of the mutants that the script exposes.
    mutants: &'static [&'static str],
    /// Adds clients and faults to three nodes with one data shard.
    configure: fn(SeedParams) -> SeedParams,
}

impl Script {
    /// Returns all scripts.
    pub fn all() -> impl Iterator<Item = &'static Self> {
        [files::SCRIPTS, raft::SCRIPTS, queues::SCRIPTS, services::SCRIPTS].into_iter().flatten()
    }

    /// Returns the script that exposes a mutant.
    pub fn exposing(bug: Bug) -> Option<&'static Self> {
        Self::all().find(|script| script.mutants.contains(&bug.name()))
    }

    /// Returns the parameters of a run of the script.
    pub fn params(&self, seed: u64) -> SeedParams {
        let mut params = SeedParams::common(seed, Profile::Calm, Some(3), Some(8_000));
        params.clients.clear();
        (params.is_scripted, params.fault_interval_ms) = (true, 1_500);
        params.latency_max = Duration::from_millis(4);
        params.cluster.shards = 1;
        // An isolated leader must be able to append entries that no follower has.
        params.raft.entries_in_flight_max = 4;
        // Elections must begin early in a fault.
        params.raft.leader_patience_ms = 0;
        // Only the fault changes leaders.
        params.cluster.leader_keep_ms = 600_000;
        let mut params = (self.configure)(params);
        params.adjust_to_clients();
        params
    }
}

impl SeedParams {
    fn with_clients(mut self, clients: &[Workload]) -> Self {
        self.clients.extend(clients);
        self
    }

    /// Repeats one kind of fault until the work phase ends.
    fn with_fault(self, kind: &'static str) -> Self {
        Self { kinds: vec![kind], ..self }
    }

    fn with_work_ms(self, work_ms: u64) -> Self {
        Self { work_ms, ..self }
    }

    fn with_sync_ms(self, sync_ms: u64) -> Self {
        Self { sync_ms, ..self }
    }

    fn with_shards(mut self, shards: u32) -> Self {
        self.cluster.shards = shards;
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::Nemesis;

    #[test]
    fn every_mutant_has_exactly_one_script() {
        let mut listed: Vec<_> = Script::all().flat_map(|it| it.mutants).copied().collect();
        let mut mutants: Vec<_> = Bug::all().map(Bug::name).collect();
        listed.sort_unstable();
        mutants.sort_unstable();
        assert_eq!(listed, mutants);
    }

    #[test]
    fn every_script_has_its_own_name_valid_settings_and_consecutive_faults() {
        for script in Script::all() {
            let (name, params) = (script.name, script.params(1));
            assert_eq!(Script::all().filter(|it| it.name == name).count(), 1, "{name}");
            assert_eq!(params.raft.validate(), Ok(()), "{name}");
            let plan = Nemesis::new(&params, 0, &[]).plan();
            assert_eq!(plan.is_empty(), params.kinds.is_empty(), "{name}");
            assert!(plan.windows(2).all(|pair| pair[0].until < pair[1].at), "{name}");
        }
    }
}
