//! The feature levels up to the floor at which `apply` changes its behavior.

use crate::level::FeatureLevel;

impl FeatureLevel {
    /// The feature level that introduces filters on bindings between exchanges. Older nodes would
    /// ignore such filters.
    pub(crate) const EXCHANGE_FILTERS: Self = Self(2);
    /// The feature level from which a change of queue settings also applies to messages that are
    /// already stored, and new queues get a default backoff.
    pub(crate) const QUEUE_SETTINGS: Self = Self(3);
    /// The feature level that introduces users, roles and access rules.
    pub(crate) const ACCESS: Self = Self(4);
    /// The feature level that introduces the queue and exchange features needed by SQS and AMQP
    /// clients.
    pub(crate) const SQS_AMQP: Self = Self(6);
    /// The feature level that introduces the queue setting `priority_min`.
    pub(crate) const PRIORITY_MIN: Self = Self(7);
    /// The feature level that introduces the queue setting `deduplication_header`.
    pub(crate) const DEDUPLICATION_HEADER: Self = Self(7);
    /// The feature level that introduces Kafka's ACLs, SCRAM credentials and client quotas, and
    /// stores the topic configs of Kafka clients as they were given.
    pub(crate) const KAFKA_ADMIN: Self = Self(8);
    /// The feature level from which the names of users and roles can contain colons.
    pub(crate) const NAMES_WITH_COLONS: Self = Self(8);
    /// The feature level from which queue limits count each message by its own size, not by its
    /// batch. It also introduces the queue setting `limit_scope`.
    pub(crate) const MESSAGE_LIMITS: Self = Self(8);
    /// The feature level from which a deleted queue finishes moving its dead-lettered and redriven
    /// messages to other queues.
    pub(crate) const DRAINING: Self = Self(8);
    /// The feature level from which an SNS subscription survives the deletion of its queue, and
    /// each SNS FIFO topic deduplicates separately.
    pub(crate) const SNS_TOPICS: Self = Self(8);
    /// The feature level from which the level is also recorded in the data directory, so that older
    /// releases refuse to open it.
    pub(crate) const DIRECTORY_FORMAT: Self = Self(8);
    /// The feature level that introduces log compaction and its topic settings.
    pub(crate) const COMPACTION: Self = Self(8);
    /// The feature level that introduces Kafka transactions and units of work.
    pub(crate) const TRANSACTIONS: Self = Self(8);
    /// The feature level that introduces event stores, lookups by key and feeds.
    pub(crate) const EVENTS: Self = Self(8);
    /// The feature level that introduces the schema registry and the setting `schema_subject`.
    pub(crate) const SCHEMAS: Self = Self(8);
    /// The feature level that introduces the queue setting `track_ms`, and the totals of failed
    /// deliveries and processing times.
    pub(crate) const TRACKING: Self = Self(8);
    /// The feature level from which SQS clients receive FIFO messages group by group, dead-letter
    /// only by receiving, and can change a message's visibility with an earlier receipt handle.
    pub(crate) const SQS_RECEIVES: Self = Self(8);
    /// The feature level from which a queue's time to live can start after a message's delay.
    pub(crate) const TTL_AFTER_DELAY: Self = Self(8);
    /// The feature level that introduces the queue setting `retroactive_delay`.
    pub(crate) const RETROACTIVE_DELAY: Self = Self(8);
    /// The feature level from which shards can be added.
    pub(crate) const ADD_SHARDS: Self = Self(8);
    /// A canceled or redirected move keeps a target, and the replicas of its earlier targets, until
    /// the shard's leader confirms its voters.
    pub(crate) const CONFIRMED_CANCEL: Self = Self(8);
    /// The feature level from which a queue's consumers are stored in its shard's state, instead of
    /// only in its leader's memory.
    pub(crate) const STORED_CONSUMERS: Self = Self(9);
    /// The feature level from which a redrive waits for room in its target queue.
    pub(crate) const REDRIVE_WAITS: Self = Self(9);
    /// The feature level that introduces the topic settings of Kafka 4.4, and delays the automatic
    /// creation of a topic whose settings were refused.
    pub(crate) const KAFKA_TOPIC_SETTINGS: Self = Self(9);
    /// The feature level from which deleted records are erased in a batch that still has live ones.
    pub(crate) const ERASED_RECORDS: Self = Self(9);
    /// The feature level from which idle transactional ids make room for new ones, and the current
    /// expiry applies to all of them.
    pub(crate) const ID_EVICTION: Self = Self(9);
    /// The feature level from which the outputs of a unit of work follow those of the units that it
    /// depends on.
    pub(crate) const UNIT_ORDER: Self = Self(9);
    /// The feature level from which retention stops at the last stable offset.
    pub(crate) const STABLE_RETENTION: Self = Self(9);
    /// The feature level from which a redelivery does not overtake a higher priority at
    /// `in_flight_max`.
    pub(crate) const PRIORITY_AT_LIMIT: Self = Self(9);
    /// The feature level that introduces the configs of groups and brokers for Kafka clients.
    pub(crate) const KAFKA_CONFIGS: Self = Self(9);
    /// The feature level from which a Kafka reassignment stores the order of the replicas.
    pub(crate) const REPLICA_ORDER: Self = Self(9);
    /// The feature level from which a consumer group's name can exceed 255 bytes.
    pub(crate) const LONG_GROUP_NAMES: Self = Self(9);
    /// The feature level that introduces the settings for data contracts in the schema registry.
    pub(crate) const DATA_CONTRACTS: Self = Self(9);
    /// The feature level from which a subject's name can select a context of the schema registry.
    pub(crate) const SCHEMA_CONTEXTS: Self = Self(9);
    /// The feature level from which a queue stores its in-flight messages in pages.
    pub(crate) const DELIVERY_PAGES: Self = Self(9);
    /// The feature level that introduces the autopilot, and stores the reasons for replica moves.
    pub(crate) const AUTOPILOT: Self = Self(9);
    /// The feature level from which partitions can move between shards.
    pub(crate) const PARTITION_MOVES: Self = Self(9);
    /// The feature level from which a partition's move continues after a leader change.
    pub(crate) const RESUMABLE_MOVES: Self = Self(10);
    /// The feature level from which the catalog stores the offsets at which a mirror was promoted.
    pub(crate) const CUTOVERS: Self = Self(10);
    /// The feature level from which a used cluster without user data can be restored into.
    pub(crate) const RESTORE_AFTER_USE: Self = Self(10);
    /// The feature level from which partitions store what retention has deleted, and queues why
    /// they have dropped messages.
    pub(crate) const COUNTED_DISCARDS: Self = Self(10);
    /// Files of definitions own objects, a feed's filter can change, and AMQP adopts queues.
    pub(crate) const OWNED_DEFINITIONS: Self = Self(10);
    /// AMQP streams may have any name, and topic permissions and the form of users are stored.
    pub(crate) const RABBITMQ_RESOURCES: Self = Self(11);
    /// The feature level from which the catalog stores whether a user is local.
    pub(crate) const LOCAL_USERS: Self = Self(11);
    /// The feature level from which a restore or switch uses up no attempt of a message in flight.
    pub(crate) const RESTORED_LEASES: Self = Self(11);
    /// The feature level from which the webhook ids of new messages identify their cluster.
    pub(crate) const QUALIFIED_IDS: Self = Self(11);
    /// The feature level from which only records that a reader still awaited count as missed.
    pub(crate) const AWAITED_RECORDS: Self = Self(11);
    /// The feature level from which the loss of a consumer's node uses up no attempt.
    pub(crate) const INTERRUPTED_CONSUMERS: Self = Self(11);
    /// The feature level from which an abandoned receive leaves its leases to its retry.
    pub(crate) const REACQUIRED_LEASES: Self = Self(11);

    /// Whether a data shard at this level can hold messages that its queues' settings would remove
    /// at the floor. Raise it with [`RaiseSparing`](crate::partition::Command::RaiseSparing).
    pub fn needs_sparing(self) -> bool {
        self < Self::QUEUE_SETTINGS
    }

    /// Whether a data directory records this level in its format, so that releases that do not
    /// support the level refuse to open it.
    pub fn is_in_directory_format(self) -> bool {
        self >= Self::DIRECTORY_FORMAT
    }
}
