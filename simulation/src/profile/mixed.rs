//! Mixed runs: in half of the seeds of a general profile, the clients are drawn from all features,
//! so that every pair of features meets under every kind of fault.

use super::{Profile, SeedParams, consumers, moves, overload, settings, suits_compaction};
use crate::entropy::derive_seed;
use crate::faults::Scenario;
use crate::workload::{Suite, Workload};

/// The share of a general profile's seeds that are mixed. The others are longer and have few
/// clients, which some faults need in order to take effect.
const MIXED_PERCENT: u64 = 50;
/// A run's cost grows with its clients and its duration, so a mixed run is short.
const WORK_MS: u64 = 12_000;
/// The clients need time before the backup, after it, and after the restore.
const RESTORE_WORK_MS: u64 = 20_000;
/// Keeps the number of faults in a short run close to that in a long one.
const FAULT_INTERVAL_MS_MAX: u64 = 2_000;

const TOPIC_CLIENTS: [Workload; 7] = [
    Workload::PlainProducer,
    Workload::TailingConsumer,
    Workload::RewindingConsumer,
    Workload::OffsetProber,
    Workload::TopicChurn,
    Workload::Retention,
    Workload::RecordDeleter,
];
const QUEUE_CLIENTS: [Workload; 3] =
    [Workload::QueueSender, Workload::QueueWorker, Workload::QueueWorker];

/// Clients that a mixed run has together or not at all.
struct Feature {
    /// Also names the feature's random stream, so that a new feature changes no other draw.
    name: &'static str,
    /// The share of mixed runs that have the feature.
    percent: u64,
    clients: &'static [Workload],
}

/// Returns all features. Those that change how records are stored are the most frequent, and those
/// that cost the most time or exclude many faults are the least frequent.
fn features() -> impl Iterator<Item = Feature> {
    let table: [(&'static str, u64, &'static [Workload]); 21] = [
        ("compaction", 75, Suite::Compaction.clients()),
        ("compression", 75, &[Workload::CodecChanger]),
        ("units", 75, Suite::Units.clients()),
        ("kafka-transactions", 75, Suite::KafkaTransactions.clients()),
        ("events", 75, Suite::Events.clients()),
        ("schemas", 40, Suite::Schemas.clients()),
        ("topics", 40, &TOPIC_CLIENTS),
        ("queues", 40, &QUEUE_CLIENTS),
        ("exchanges", 40, Suite::Exchanges.clients()),
        ("redrives", 40, Suite::Redrives.clients()),
        ("consumers", 40, Suite::Consumers.clients()),
        ("subscription", 40, Suite::Subscription.clients()),
        ("streams", 40, Suite::Streams.clients()),
        ("groups", 40, Suite::Groups.clients()),
        ("amqp", 40, Suite::Amqp.clients()),
        ("mirrors", 40, &[Workload::MirrorLinks]),
        ("pipelines", 40, &overload::PIPELINED_CLIENTS),
        ("ledgers", 40, &super::LEDGER_CLIENTS),
        ("connected-consumers", 30, &consumers::CLIENTS),
        ("growth", 30, Suite::Growth.clients()),
        ("moves", 75, &moves::CLIENTS),
    ];
    table.into_iter().map(|(name, percent, clients)| Feature { name, percent, clients })
}

impl Feature {
    /// Whether the feature's checks hold under a kind of fault.
    fn suits_fault(&self, kind: &str) -> bool {
        if self.clients.contains(&Workload::KeyedWriter) {
            return suits_compaction(kind);
        }
        // These checks excuse a lost or lingering consumer only after a crash or a cut link. A node
        // that is slow, full, removed or without its data can also lose one, or detach it late.
        !self.clients.contains(&Workload::ConsumerCounter) || consumers::KINDS.contains(&kind)
    }

    /// Whether the feature can run in a profile, and in its scenario if it has one.
    fn suits_profile(&self, profile: Profile, scenario: Option<Scenario>) -> bool {
        if self.clients.contains(&Workload::PartitionMover) {
            // Three scenarios need all data on the shard that they impair. Unlike a real one, the
            // simulated lossy link keeps its bandwidth, so moves would make it a full link.
            use Scenario::{LeaderWithLearner, LossyLeader, SlowRebuild, UnreadableLeader};
            let unsuited = [LeaderWithLearner, SlowRebuild, UnreadableLeader, LossyLeader];
            return scenario.is_none_or(|it| !unsuited.contains(&it));
        }
        // A scenario's time limits assume that no shard is starting. A backup is restored into a
        // cluster with the initial number of shards.
        !self.clients.contains(&Workload::ShardAdder)
            || !matches!(profile, Profile::Liveness | Profile::Restore)
    }
}

impl SeedParams {
    /// Turns some seeds into mixed runs, and leaves the others unchanged.
    pub(super) fn with_drawn_features(mut self, duration_ms: Option<u64>) -> Self {
        if !self.draws("mixed", MIXED_PERCENT) {
            return self;
        }
        self.draw_features(100);
        self.adjust_to_clients();
        if self.profile == Profile::Restore {
            self.work_ms = duration_ms.unwrap_or(RESTORE_WORK_MS);
        } else if self.scenario.is_none() {
            self.work_ms = duration_ms.unwrap_or(WORK_MS);
            self.fault_interval_ms = self.fault_interval_ms.min(FAULT_INTERVAL_MS_MAX);
        }
        self
    }

    /// Adds random features, each with `percent` of its share of mixed runs.
    pub(super) fn draw_features(&mut self, percent: u64) {
        // The features include the base workload. Other profiles need their own clients.
        if self.profile.has_base_workload() {
            self.clients.clear();
        }
        // The subscription, the topic readers and the checks of stored records need records.
        self.add_missing(&[Workload::IdempotentProducer]);
        for feature in features() {
            if self.draws(feature.name, feature.percent * percent / 100) {
                self.add_feature(&feature);
            }
        }
    }

    fn draws(&self, name: &str, percent: u64) -> bool {
        derive_seed(self.seed, &format!("feature {name}")) % 100 < percent
    }

    /// Adds a feature and removes the faults that it excludes, unless that would remove all faults.
    fn add_feature(&mut self, feature: &Feature) {
        let has_faults_left =
            self.kinds.is_empty() || self.kinds.iter().any(|kind| feature.suits_fault(kind));
        if !has_faults_left || !feature.suits_profile(self.profile, self.scenario) {
            return;
        }
        self.kinds.retain(|kind| feature.suits_fault(kind));
        if !feature.suits_fault("disk-full") {
            self.spare_disk_bytes = None;
        }
        self.add_missing(feature.clients);
    }

    /// Adds the workloads that the run lacks. Many use fixed names, and cannot run twice.
    pub(super) fn add_missing(&mut self, clients: &[Workload]) {
        let present = self.clients.clone();
        self.clients.extend(clients.iter().filter(|kind| !present.contains(kind)));
    }

    pub(super) fn adjust_to_clients(&mut self) {
        if self.clients.contains(&Workload::PartitionMover) {
            self.cluster.shards = self.cluster.shards.max(2);
            // Every move writes a partition again, so the logs hold about eight times the data.
            if self.raft.copy_bytes_per_second > 0 {
                self.raft.copy_bytes_per_second = self.message_sizes.volume_bytes();
            }
        }
        if self.clients.contains(&Workload::StreamWorker) {
            self.broker.queues.receive_bytes_max = settings::receive_bytes_max(self.seed);
            // A stream's leases may end early only if its node has an outage. A removed node that
            // keeps running has none, but cannot keep a consumer attached.
            self.keeps_removed_nodes = false;
        }
        if self.clients.contains(&Workload::ConsumerCounter) {
            self.amqp_lease_ms = consumers::lease_ms();
        }
        if self.profile == Profile::Restore && self.clients.contains(&Workload::KafkaTransactions) {
            self.clients.push(Workload::OutlivingProducer);
        }
    }
}

#[cfg(test)]
mod tests;
