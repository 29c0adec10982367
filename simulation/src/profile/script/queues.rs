//! The scripts for mutants of queues, exchanges and the AMQP gateway.

use super::Script;
use crate::workload::{Suite, Workload};

pub(super) const SCRIPTS: &[Script] = &[
    Script {
        name: "script-queues",
        mutants: &[
            "queue-deliver-early",
            "queue-acknowledged-comes-back",
            "queue-lease-ends-early",
            "queue-forget-deduplication",
            "queue-groups-out-of-order",
            "queue-drop-exhausted",
            "queue-miscount",
        ],
        configure: |it| {
            it.with_clients(&[Workload::QueueSender; 4])
                .with_clients(&[Workload::QueueWorker; 10])
                .with_work_ms(10_000)
        },
    },
    // The consumers, which also count the messages, cannot keep up.
    Script {
        name: "script-backlog",
        mutants: &["queue-ignore-length"],
        configure: |it| {
            it.with_clients(&[Workload::QueueSender; 8])
                .with_clients(&[Workload::QueueWorker; 3])
                .with_work_ms(12_000)
        },
    },
    Script {
        name: "script-overflow",
        mutants: &["queue-limit-drops-too-many"],
        configure: |it| it.with_clients(&[Workload::Overfiller]).with_work_ms(15_000),
    },
    Script {
        name: "script-queue-deletion",
        mutants: &["queue-delete-drops-outbox"],
        configure: |it| it.with_clients(&[Workload::BlockedQueueDeleter]).with_work_ms(2_000),
    },
    Script {
        name: "script-streams",
        mutants: &["queue-return-counts"],
        configure: |it| it.with_clients(Suite::Streams.clients()).with_work_ms(15_000),
    },
    Script {
        name: "script-redrives",
        mutants: &["queue-redrive-drops"],
        configure: |it| {
            it.with_clients(Suite::Redrives.clients())
                .with_clients(&[Workload::SuiteSender(Suite::Redrives); 2])
                .with_work_ms(15_000)
        },
    },
    Script {
        name: "script-single-active",
        mutants: &["queue-many-active"],
        configure: |it| {
            it.with_clients(Suite::Consumers.clients()).with_clients(Suite::Consumers.clients())
        },
    },
    Script {
        name: "script-consumers",
        mutants: &["queue-consumers-forgotten", "queue-detach-keeps-leases"],
        configure: |it| it.with_connected_consumers().with_fault("crash").with_work_ms(20_000),
    },
    Script {
        name: "script-exchanges",
        mutants: &["exchange-publish-to-one", "exchange-keeps-unbound"],
        configure: |it| it.with_clients(Suite::Exchanges.clients()).with_work_ms(15_000),
    },
    Script {
        name: "script-bindings",
        mutants: &["catalog-lease-never-ends"],
        configure: |it| {
            it.with_clients(&[Workload::BindingPublisher])
                .with_fault("partition")
                .with_work_ms(20_000)
        },
    },
    Script {
        name: "script-amqp",
        mutants: &["amqp-requeue-drops", "amqp-requeue-looks-new"],
        configure: |it| it.with_clients(Suite::Amqp.clients()),
    },
    // A move refuses some of the writes in flight, and later ones go to the new shard.
    Script {
        name: "script-amqp-moves",
        mutants: &["amqp-predecessor-ignored"],
        configure: |it| {
            it.with_clients(&[Workload::AmqpPublisher; 4])
                .with_clients(Suite::Amqp.clients())
                .with_clients(&[Workload::PartitionMover])
                .with_sync_ms(40)
        },
    },
    // Slow syncs keep forwarded writes in flight when the leader is killed.
    Script {
        name: "script-amqp-failover",
        mutants: &["amqp-repeat-stored-again"],
        configure: |it| {
            it.with_clients(&[Workload::AmqpPublisher; 4])
                .with_clients(Suite::Amqp.clients())
                .with_fault("restart")
                .with_sync_ms(40)
        },
    },
];
