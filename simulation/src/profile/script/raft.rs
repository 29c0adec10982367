//! The scripts for mutants of the Raft layer.

use super::{Script, SeedParams};
use crate::faults::{SCENARIO, Scenario};
use crate::workload::Workload;

pub(super) const SCRIPTS: &[Script] = &[
    // With slow syncs, every disk has unsynced entries at almost any time.
    Script {
        name: "script-blackout",
        mutants: &["ack-before-sync"],
        configure: |it| {
            it.with_clients(&[Workload::SteadyWriter])
                .with_fault("cluster-power-loss")
                .with_sync_ms(60)
                .with_work_ms(20_000)
        },
    },
    Script {
        name: "script-blackout-payloads",
        mutants: &["checkpoint-without-sync"],
        configure: |mut it| {
            it.raft.inline_bytes_max = 32;
            it.with_clients(&[Workload::SteadyWriter])
                .with_fault("cluster-power-loss")
                .with_sync_ms(20)
                .with_work_ms(10_000)
        },
    },
    Script {
        name: "script-snapshot",
        mutants: &["forget-producers-in-snapshot"],
        configure: |mut it| {
            // Some producers must have finished by then. The others write their rows again.
            (it.fault_interval_ms, it.raft.log_entries_keep) = (8_000, 5);
            it.with_clients(&[Workload::IdempotentProducer; 8])
                .with_fault("lost-disk")
                .with_work_ms(9_000)
        },
    },
    Script {
        name: "script-restart",
        mutants: &["apply-twice-after-crash", "wall-clock-in-apply"],
        configure: |it| it.with_clients(&[Workload::IdempotentProducer]).with_fault("restart"),
    },
    Script {
        name: "script-isolated-leader",
        mutants: &["skip-truncation", "serve-on-expired-lease"],
        configure: |mut it| {
            // A snapshot would replace the conflicting entries.
            (it.raft.log_entries_keep, it.raft.log_bytes_keep) = (10_000, 64 << 20);
            it.with_clients(&[Workload::AllNodesWriter, Workload::AllNodesReader])
                .with_fault("partition")
                .with_work_ms(10_000)
        },
    },
    Script {
        name: "script-restart-in-lease",
        mutants: &["vote-after-restart"],
        configure: |it| long_leases(it).with_fault("restart-in-lease").with_work_ms(48_000),
    },
    Script {
        name: "script-unheard-transfer",
        mutants: &["transfer-within-lease"],
        configure: |it| long_leases(it).with_fault("unheard-transfer"),
    },
    Script {
        name: "script-pause",
        mutants: &["extend-lease-by-pause"],
        configure: |it| long_leases(it).with_fault("pause").with_work_ms(13_000),
    },
    Script {
        name: "script-clock-ahead",
        mutants: &["trust-own-clock"],
        configure: |it| {
            it.with_clients(&[Workload::IdempotentProducer])
                .with_clients(&[
                    Workload::QueueSender,
                    Workload::QueueWorker,
                    Workload::OffsetProber,
                ])
                .with_fault("clock-ahead")
                .with_work_ms(13_000)
        },
    },
    Script {
        name: "script-older-disk",
        mutants: &["trust-older-disk"],
        configure: |it| {
            it.with_clients(&[Workload::IdempotentProducer])
                .with_fault("older-disk")
                .with_work_ms(15_000)
        },
    },
    Script {
        name: "script-distant-nodes",
        mutants: &["short-heartbeat-timeout"],
        configure: |it| scenario(it, Scenario::DistantNodes),
    },
    Script {
        name: "script-leader-stall",
        mutants: &["lead-while-stalled"],
        configure: |it| scenario(it, Scenario::LeaderStall),
    },
    Script {
        name: "script-unreadable-leader",
        mutants: &["ignore-read-errors"],
        configure: |it| scenario(it, Scenario::UnreadableLeader),
    },
    Script {
        name: "script-wrong-peer",
        mutants: &["keep-wrong-connection"],
        configure: |it| scenario(it, Scenario::WrongPeer),
    },
    Script {
        name: "script-minority-leader",
        mutants: &["no-quorum-probe"],
        // A relay would give the leader its quorum back, so that it never has to allow an election.
        configure: |it| SeedParams { has_relays: false, ..scenario(it, Scenario::MinorityLeader) },
    },
    Script {
        name: "script-slow-rebuild",
        mutants: &["purge-during-snapshot"],
        configure: |it| scenario(it, Scenario::SlowRebuild),
    },
    Script {
        name: "script-leader-with-learner",
        mutants: &["learner-in-quorum"],
        configure: |mut it| {
            // The links to the voters must time out before a new leader contacts the learner.
            (it.raft.election_timeout_ms_min, it.raft.election_timeout_ms_max) = (1_200, 1_400);
            scenario(it, Scenario::LeaderWithLearner)
        },
    },
    Script {
        name: "script-overload",
        mutants: &["heartbeats-behind-entries", "read-on-runtime", "propose-dropped-write"],
        configure: |it| it.with_overload().with_speeds(&[10], &[2]).with_work_ms(12_000),
    },
    Script {
        name: "script-blocked-data",
        mutants: &["lead-without-replication"],
        configure: |it| scenario(it, Scenario::BlockedData),
    },
    Script {
        name: "script-cut-link",
        mutants: &["lead-while-partly-cut"],
        configure: |it| scenario(it, Scenario::CutLink),
    },
    Script {
        name: "script-slow-leader",
        mutants: &["lead-while-slow"],
        configure: |it| scenario(it, Scenario::SlowLeader),
    },
];

fn scenario(params: SeedParams, scenario: Scenario) -> SeedParams {
    params.with_fault(SCENARIO.name).with_scenario(scenario)
}

/// Makes a lease last long enough for an election, a write and a stale read.
fn long_leases(mut params: SeedParams) -> SeedParams {
    params.raft.election_timeout_ms_min = 1_400;
    params.raft.election_timeout_ms_max = 1_400 + params.raft.heartbeat_ms;
    params.with_clients(&[Workload::AllNodesWriter, Workload::AllNodesReader])
}
