//! The feature levels that the clients and their checks need.

use kontiki_state::catalog::FeatureLevel;

use super::{Suite, Topics, Workload};

impl Suite {
    /// Returns the level that the suite's topics, queues and exchanges need.
    fn set_up_level(self) -> FeatureLevel {
        match self {
            Self::Exchanges => FeatureLevel::SQS_AMQP,
            Self::Units => FeatureLevel::TRANSACTIONS,
            Self::Events => FeatureLevel::EVENTS,
            Self::Schemas => FeatureLevel::SCHEMAS,
            Self::Growth => FeatureLevel::ADD_SHARDS,
            Self::Redrives
            | Self::Consumers
            | Self::Subscription
            | Self::Streams
            | Self::Groups
            | Self::Amqp
            | Self::Compaction
            | Self::KafkaTransactions => FeatureLevel::OLDEST,
        }
    }

    fn level(self) -> FeatureLevel {
        match self {
            Self::Groups => FeatureLevel::GROUPS,
            Self::Amqp => FeatureLevel::SQS_AMQP,
            Self::Compaction => FeatureLevel::COMPACTION,
            Self::KafkaTransactions => FeatureLevel::TRANSACTIONS,
            Self::Units => FeatureLevel::UNIT_ORDER,
            Self::Exchanges
            | Self::Redrives
            | Self::Consumers
            | Self::Subscription
            | Self::Streams
            | Self::Events
            | Self::Schemas
            | Self::Growth => self.set_up_level(),
        }
    }
}

impl Topics {
    /// Returns the level that the setup before the clients' start needs.
    #[must_use]
    pub fn set_up_level(&self) -> FeatureLevel {
        self.suites.iter().map(|it| it.set_up_level()).fold(FeatureLevel::OLDEST, FeatureLevel::max)
    }
}

impl Workload {
    /// Returns the level from which the client's feature exists, with the guarantees that are
    /// checked. The client starts when the cluster has reached it.
    #[must_use]
    pub fn level(self) -> FeatureLevel {
        let is_connected = matches!(
            self,
            Self::ConnectedConsumer(_) | Self::ConsumerFeeder | Self::ConsumerCounter
        );
        if is_connected {
            return FeatureLevel::STORED_CONSUMERS;
        }
        let own = [
            (Self::Overfiller, FeatureLevel::MESSAGE_LIMITS),
            (Self::QueueDeleter, FeatureLevel::DRAINING),
            (Self::BlockedQueueDeleter, FeatureLevel::DRAINING),
            (Self::BindingPublisher, FeatureLevel::CATALOG_LEASES),
            (Self::MirrorLinks, FeatureLevel::MIRRORS),
            (Self::PartitionMover, FeatureLevel::RESUMABLE_MOVES),
            (Self::Restorer, FeatureLevel::PLANNED_SWITCH),
        ];
        let own = own.into_iter().find_map(|(kind, level)| (kind == self).then_some(level));
        let suite = Suite::ALL.into_iter().find(|suite| suite.clients().contains(&self));
        own.or(suite.map(Suite::level)).unwrap_or(FeatureLevel::OLDEST)
    }
}
