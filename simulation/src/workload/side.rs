//! Optional workload suites. Each has its own queues and clients, so that enabling it does not
//! change the base workload of a run.

use kontiki_checks::names::*;

use super::{Kind, Queue};

/// An optional workload suite: clients and queues that exercise one broker feature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// Exchanges, and the queues that they route to.
    Exchanges,
    /// A queue whose dead letters are redriven.
    Redrives,
    /// A queue with a single active consumer, and one with fair groups.
    Consumers,
    /// A durable subscription.
    Subscription,
    /// A queue with both large and small messages, which are received over streams.
    Streams,
    /// Consumer groups, and the topics that they read.
    Groups,
    /// A queue that AMQP clients declare and use.
    Amqp,
}

/// The deduplication window: longer than a run, even with clock faults.
const WINDOW: (&str, &str) = ("deduplication_window_ms", "86400000");

impl Side {
    /// All suites.
    pub const ALL: [Self; 7] = [
        Self::Exchanges,
        Self::Redrives,
        Self::Consumers,
        Self::Subscription,
        Self::Streams,
        Self::Groups,
        Self::Amqp,
    ];

    /// Returns the workloads of the suite's clients.
    #[must_use]
    pub fn clients(self) -> &'static [Kind] {
        match self {
            Self::Exchanges => &[
                Kind::Publisher,
                Kind::SideWorker(Self::Exchanges),
                Kind::PublisherThrough,
                Kind::Binder,
            ],
            Self::Redrives => &[
                Kind::SideSender(Self::Redrives),
                Kind::SideWorker(Self::Redrives),
                Kind::Redriver,
            ],
            Self::Consumers => &[
                Kind::SideSender(Self::Consumers),
                Kind::SideWorker(Self::Consumers),
                Kind::SideWorker(Self::Consumers),
            ],
            Self::Subscription => &[Kind::Subscriber, Kind::Subscriber],
            Self::Streams => {
                &[Kind::BulkSender, Kind::StreamWorker, Kind::StreamWorker, Kind::StreamWorker]
            }
            Self::Amqp => &[
                Kind::AmqpPublisher,
                Kind::AmqpPublisher,
                Kind::AmqpConsumer,
                Kind::AmqpConsumer,
                Kind::AmqpConsumer,
            ],
            Self::Groups => &[
                Kind::GroupFeeder,
                Kind::GroupMember,
                Kind::GroupMember,
                Kind::GroupMember,
                Kind::GroupReader,
            ],
        }
    }

    /// Returns the suite's queues. Each dead-letter target comes after its source queue.
    #[must_use]
    pub fn queues(self) -> Vec<Queue> {
        let queue = |name: &str, settings: &[(&str, &str)], sent_to: bool| {
            let settings = settings.iter().chain([&WINDOW]);
            let grouped = name == FAIR;
            let settings = settings.map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
            Queue { name: name.to_owned(), settings, grouped, sent_to }
        };
        match self {
            Self::Exchanges => {
                let mut queues: Vec<Queue> =
                    ROUTED.iter().map(|name| queue(name, &[], false)).collect();
                let settings = [("attempts_max", "2"), ("dead_letter_exchange", FAILED_EXCHANGE)];
                queues.push(queue(FAILING, &settings, false));
                queues.extend(FAILED.iter().map(|name| queue(name, &[], false)));
                queues.push(queue(SPARED, &[], false));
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
            Self::Subscription | Self::Groups | Self::Amqp => Vec::new(),
            Self::Streams => {
                let attempts = BULKY_ATTEMPTS_MAX.to_string();
                let settings = [("attempts_max", attempts.as_str()), ("dead_letter", BULKY_DEAD)];
                vec![queue(BULKY, &settings, true), queue(BULKY_DEAD, &[], false)]
            }
        }
    }
}

impl Kind {
    /// Returns the minimum and maximum pause between two operations, given the base workload's
    /// maximum `most`. Clients of optional suites mostly pause longer, because there are many of
    /// them.
    #[must_use]
    pub fn pace_ms(self, most: u64) -> (u64, u64) {
        match self {
            Self::Publisher
            | Self::PublisherThrough
            | Self::AmqpPublisher
            | Self::AmqpConsumer
            | Self::BulkSender
            | Self::SideSender(_)
            | Self::SideWorker(_) => (100, 100 + 2 * most),
            Self::Binder
            | Self::Overfiller
            | Self::QueueDeleter
            | Self::BindingPublisher
            | Self::LeaderOnlyProducer
            | Self::Restorer => (300, 1_200),
            Self::SteadyWriter | Self::BallastWriter => (40, 160),
            Self::BusyWriter => (2, 20),
            Self::Redriver => (500, 3_000),
            Self::IdempotentProducer
            | Self::PlainProducer
            | Self::TailingConsumer
            | Self::RewindingConsumer
            | Self::TopicChurn
            | Self::Retention
            | Self::RecordDeleter
            | Self::Prober
            | Self::QueueSender
            | Self::QueueWorker
            | Self::StreamWorker
            | Self::Subscriber
            | Self::GroupFeeder
            | Self::GroupMember
            | Self::GroupReader
            | Self::WriterEverywhere
            | Self::ReaderEverywhere => (20, most),
        }
    }
}
