//! Optional sets of simulated clients, each of which tests one feature. Each set has its own
//! queues, so it does not interfere with other clients.

use kontiki_checks::names::*;

use super::{Queue, Workload};

/// An optional set of simulated clients and queues that exercises one broker feature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Suite {
    /// Exchanges, and the queues that they route to.
    Exchanges,
    /// A queue whose dead letters are redriven.
    Redrives,
    /// A queue with a single active consumer, and a queue that delivers fairly across message
    /// groups.
    Consumers,
    /// A durable subscription.
    Subscription,
    /// A queue with both large and small messages, which are received over streams.
    Streams,
    /// Consumer groups, and the topics that they read.
    Groups,
    /// A queue that AMQP clients declare and use.
    Amqp,
    /// Compacted topics.
    Compaction,
    /// Units of work, and exactly-once pipelines that use them.
    Units,
    /// Kafka transactions, through the Kafka gateway.
    KafkaTransactions,
    /// An event store, with a feed and a read model.
    Events,
    /// The schema registry, and a queue that validates and tracks its messages.
    Schemas,
    /// Added shards, with a topic and queues that are created on them during the run.
    Growth,
}

/// The deduplication window: longer than a run, even with clock faults.
const DEDUPLICATION_WINDOW: (&str, &str) = ("deduplication_window_ms", "86400000");

impl Suite {
    /// All suites, in the order in which their queues are created and drained.
    pub const ALL: [Self; 13] = [
        Self::Exchanges,
        Self::Redrives,
        Self::Consumers,
        Self::Subscription,
        Self::Streams,
        Self::Groups,
        Self::Amqp,
        Self::Compaction,
        Self::Units,
        Self::KafkaTransactions,
        Self::Events,
        Self::Schemas,
        Self::Growth,
    ];

    /// The suites that the base workload includes at random.
    pub const DRAWN: [Self; 7] = [
        Self::Exchanges,
        Self::Redrives,
        Self::Consumers,
        Self::Subscription,
        Self::Streams,
        Self::Groups,
        Self::Amqp,
    ];

    /// The suites that run before and after a restore. It kills their clients and starts new ones,
    /// which must continue with the same topics and queues.
    pub const RESTARTABLE: &[Self] = &[Self::Units, Self::KafkaTransactions, Self::Events];

    /// Returns the [name](crate::history::Call::name) of the operation that must keep succeeding
    /// during a scripted fault.
    pub fn steady_call(self) -> Option<&'static str> {
        [
            (Self::Units, "unit-commit"),
            (Self::KafkaTransactions, "kafka-commit"),
            (Self::Events, "events-append"),
        ]
        .into_iter()
        .find_map(|(suite, name)| (suite == self).then_some(name))
    }

    /// Returns the workloads of the suite's clients.
    pub fn clients(self) -> &'static [Workload] {
        match self {
            Self::Exchanges => &[
                Workload::Publisher,
                Workload::SuiteWorker(Self::Exchanges),
                Workload::DirectPublisher,
                Workload::Binder,
            ],
            Self::Redrives => &[
                Workload::SuiteSender(Self::Redrives),
                Workload::SuiteWorker(Self::Redrives),
                Workload::Redriver,
            ],
            Self::Consumers => &[
                Workload::SuiteSender(Self::Consumers),
                Workload::SuiteWorker(Self::Consumers),
                Workload::SuiteWorker(Self::Consumers),
            ],
            Self::Subscription => &[Workload::Subscriber, Workload::Subscriber],
            Self::Streams => &[
                Workload::BulkSender,
                Workload::StreamWorker,
                Workload::StreamWorker,
                Workload::StreamWorker,
            ],
            Self::Amqp => &[
                Workload::AmqpPublisher,
                Workload::AmqpPublisher,
                Workload::AmqpConsumer,
                Workload::AmqpConsumer,
                Workload::AmqpConsumer,
            ],
            Self::Compaction => &[Workload::KeyedWriter],
            Self::KafkaTransactions => &[Workload::KafkaTransactions],
            Self::Events => &[Workload::Events],
            Self::Schemas => &[Workload::Schemas],
            Self::Growth => &[
                Workload::ShardAdder,
                Workload::GrownProducer,
                Workload::GrownConsumer,
                Workload::SuiteSender(Self::Growth),
                Workload::SuiteWorker(Self::Growth),
            ],
            Self::Units => &[
                Workload::UnitWriter,
                Workload::UnitWriter,
                Workload::UnitPreparer,
                Workload::UnitRecoverer,
                Workload::UnitReader,
                Workload::QueueProcessor,
                Workload::QueueProcessor,
                Workload::TopicProcessor,
                Workload::TopicProcessor,
                Workload::TopicProcessor,
            ],
            Self::Groups => &[
                Workload::GroupFeeder,
                Workload::GroupMember,
                Workload::GroupMember,
                Workload::GroupMember,
                Workload::GroupReader,
            ],
        }
    }

    /// Returns the queues that these clients use. A dead-letter queue is listed after the queue
    /// that feeds it.
    pub fn queues(self) -> Vec<Queue> {
        let queue = |name: &str, settings: &[(&str, &str)], has_senders: bool| {
            let settings = settings.iter().chain([&DEDUPLICATION_WINDOW]);
            let grouped = name == FAIR;
            let settings = settings.map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
            Queue { name: name.to_owned(), settings, grouped, has_senders }
        };
        match self {
            Self::Exchanges => {
                let mut queues: Vec<Queue> =
                    ROUTED.iter().map(|name| queue(name, &[], false)).collect();
                let settings = [("attempts_max", "2"), ("dead_letter_exchange", FAILED_EXCHANGE)];
                queues.push(queue(FAILING, &settings, false));
                queues.extend(FAILED.iter().map(|name| queue(name, &[], false)));
                queues.push(queue(UNROUTED, &[], false));
                queues
            }
            Self::Redrives => vec![
                queue(AGAIN, &[("dead_letter", AGAIN_DEAD)], true),
                queue(AGAIN_DEAD, &[], false),
            ],
            Self::Consumers => {
                let single = [("single_active_consumer", "true"), ("consumer_timeout_ms", "1000")];
                vec![queue(SINGLE, &single, true), queue(FAIR, &[("fair_groups", "true")], true)]
            }
            Self::Subscription
            | Self::Groups
            | Self::Amqp
            | Self::Compaction
            | Self::Units
            | Self::KafkaTransactions
            | Self::Events
            | Self::Schemas => Vec::new(),
            Self::Growth => GROWN_QUEUES.iter().map(|name| queue(name, &[], true)).collect(),
            Self::Streams => {
                let attempts = BULKY_ATTEMPTS_MAX.to_string();
                let settings = [("attempts_max", attempts.as_str()), ("dead_letter", BULKY_DEAD)];
                vec![queue(BULKY, &settings, true), queue(BULKY_DEAD, &[], false)]
            }
        }
    }
}

impl Workload {
    /// Whether a restore kills and restarts the client.
    pub fn is_restartable(self) -> bool {
        matches!(self, Self::CodecChanger | Self::PartitionMover)
            || Suite::RESTARTABLE.iter().any(|suite| suite.clients().contains(&self))
    }

    /// Whether the client starts only once a restore is complete. Its checks cannot tell the writes
    /// that a restore undoes from lost ones, because it does not continue an earlier history.
    pub fn starts_after_restore(self) -> bool {
        !self.is_restartable() && !matches!(self, Self::Restorer | Self::OutlivingProducer)
    }

    /// Returns the minimum and maximum pause between two operations of this workload. `base_max_ms`
    /// is the maximum for the basic workloads; the many optional ones mostly pause longer.
    pub fn pace_ms(self, base_max_ms: u64) -> (u64, u64) {
        match self {
            Self::Publisher
            | Self::DirectPublisher
            | Self::AmqpPublisher
            | Self::AmqpConsumer
            | Self::ConsumerCounter
            | Self::BulkSender
            | Self::UnitWriter
            | Self::UnitPreparer
            | Self::UnitReader
            | Self::SuiteSender(_)
            | Self::SuiteWorker(_) => (100, 100 + 2 * base_max_ms),
            Self::Binder
            | Self::ConnectedConsumer(_)
            | Self::Overfiller
            | Self::QueueDeleter
            | Self::BlockedQueueDeleter
            | Self::BindingPublisher
            | Self::LeaderOnlyProducer
            | Self::ShardAdder
            | Self::Restorer => (300, 1_200),
            Self::SteadyWriter | Self::BallastWriter => (40, 160),
            Self::ShardWriter(_) => (100, 200),
            Self::BusyWriter | Self::BulkProducer => (2, 20),
            Self::Redriver | Self::UnitRecoverer => (500, 3_000),
            Self::IdempotentProducer
            | Self::PlainProducer
            | Self::TailingConsumer
            | Self::RewindingConsumer
            | Self::TopicChurn
            | Self::Retention
            | Self::RecordDeleter
            | Self::CodecChanger
            | Self::PartitionMover
            | Self::PipelinedProducer
            | Self::ExpiringProducer
            | Self::PipelinedKafkaProducer
            | Self::MirrorLinks
            | Self::OffsetProber
            | Self::QueueSender
            | Self::QueueWorker
            | Self::StreamWorker
            | Self::Subscriber
            | Self::ConsumerFeeder
            | Self::GroupFeeder
            | Self::GroupMember
            | Self::GroupReader
            | Self::KeyedWriter
            | Self::KafkaTransactions
            | Self::OutlivingProducer
            | Self::Events
            | Self::Schemas
            | Self::GrownProducer
            | Self::GrownConsumer
            | Self::QueueProcessor
            | Self::TopicProcessor
            | Self::AllNodesWriter
            | Self::AllNodesReader => (20, base_max_ms),
        }
    }
}
