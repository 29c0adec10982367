//! The scripts for mutants of all services other than queues.

use super::{Profile, Script, SeedParams};
use crate::profile::moves;
use crate::workload::{Suite, Workload};

pub(super) const SCRIPTS: &[Script] = &[
    Script {
        name: "script-pipelines",
        mutants: &["order-unchecked"],
        configure: |it| it.with_pipelines("returning-leader"),
    },
    Script {
        name: "script-default-topic",
        mutants: &["topic-expires-by-default"],
        configure: |it| it.with_clients(&[Workload::IdempotentProducer]),
    },
    Script {
        name: "script-subscription",
        mutants: &["subscription-skips"],
        configure: |it| {
            it.with_clients(&[Workload::IdempotentProducer])
                .with_clients(&[Workload::IdempotentProducer])
                .with_clients(Suite::Subscription.clients())
        },
    },
    Script {
        name: "script-groups",
        mutants: &[
            "group-grants-early",
            "group-keeps-silent",
            "group-loses-commit",
            "group-commits-ahead",
        ],
        configure: |it| {
            it.with_clients(Suite::Groups.clients())
                .with_clients(&[Workload::GroupMember; 2])
                .with_work_ms(20_000)
        },
    },
    Script {
        name: "script-group-failover",
        mutants: &["group-forgets-members"],
        configure: |it| {
            it.with_clients(Suite::Groups.clients()).with_fault("crash").with_work_ms(10_000)
        },
    },
    Script {
        name: "script-growth",
        mutants: &["growth-rehashes-groups"],
        configure: |it| {
            it.with_clients(Suite::Groups.clients())
                .with_clients(Suite::Growth.clients())
                .with_work_ms(20_000)
        },
    },
    Script {
        name: "script-founder-disk-lost",
        mutants: &["empty-disk-founds-again"],
        configure: |it| {
            SeedParams { bootstrap_nodes: 1, ..it }
                .with_clients(&[Workload::IdempotentProducer])
                .with_fault("founder-disk-lost")
                .with_work_ms(15_000)
        },
    },
    Script {
        name: "script-rolling-restart",
        mutants: &["health-ignores-replicas"],
        configure: |it| {
            it.with_clients(&[Workload::IdempotentProducer])
                .with_fault("rolling-restart")
                .with_work_ms(45_000)
        },
    },
    Script {
        name: "script-restore",
        mutants: &["restore-reuses-ids", "fence-only-in-catalog", "restore-skips-grace"],
        configure: |it| {
            SeedParams { profile: Profile::Restore, ..it }.with_clients(&[Workload::Restorer])
        },
    },
    Script {
        name: "script-moves",
        mutants: &["move-skips-last-pass", "move-reorders-writes"],
        configure: |it| {
            it.with_clients(&moves::CLIENTS).with_clients(&[Workload::PipelinedProducer; 2])
        },
    },
    Script {
        name: "script-moves-in-transactions",
        mutants: &["move-ignores-transactions"],
        configure: |it| {
            it.with_clients(&[Workload::PartitionMover]).with_clients(Suite::Units.clients())
        },
    },
    Script {
        name: "script-mirror",
        mutants: &["mirror-closes-gaps"],
        configure: |it| it.with_clients(&[Workload::MirrorLinks]),
    },
    Script {
        name: "script-compaction",
        mutants: &["compaction-drops-latest", "compaction-tombstone-goes-first"],
        configure: |it| it.with_clients(&[Workload::KeyedWriter; 3]).with_work_ms(15_000),
    },
    Script {
        name: "script-units",
        mutants: &[
            "transaction-commit-drops-write",
            "transaction-abort-performs-writes",
            "transaction-pinned-lease-expires",
            "transaction-key-ignored",
        ],
        configure: |it| it.with_clients(Suite::Units.clients()).with_shards(2).with_work_ms(15_000),
    },
    Script {
        name: "script-kafka-transactions",
        mutants: &[
            "transaction-aborted-range-missing",
            "transaction-stable-offset-ignores-open",
            "transaction-pending-offsets-ignored",
            "transaction-timeout-never-aborts",
        ],
        configure: |it| {
            it.with_clients(Suite::KafkaTransactions.clients())
                .with_shards(3)
                .with_sync_ms(20)
                .with_work_ms(15_000)
        },
    },
    Script {
        name: "script-events",
        mutants: &[
            "events-pending-streams-ignored",
            "events-pending-tags-ignored",
            "events-ids-ignored",
            "events-subscription-skips",
        ],
        configure: |it| it.with_clients(Suite::Events.clients()).with_sync_ms(20),
    },
    Script {
        name: "script-schemas",
        mutants: &[
            "schemas-registration-unconditional",
            "schemas-ids-reused",
            "schemas-failure-untracked",
        ],
        configure: |it| it.with_clients(Suite::Schemas.clients()).with_work_ms(15_000),
    },
];
