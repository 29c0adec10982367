//! Feature levels, which let two releases run in one cluster.

use std::fmt;

use minicbor::{Decode, Encode};

use crate::rejection::Rejection;

/// A cluster-wide version number that determines which commands and fields may be used. An operator
/// raises it once every node supports the new level. It never decreases.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct FeatureLevel(#[n(0)] pub u32);

impl FeatureLevel {
    /// The oldest level that this release supports.
    pub const OLDEST: Self = Self(1);
    /// The feature level that introduces filters on bindings between exchanges. Older nodes would
    /// ignore such filters.
    pub const EXCHANGE_FILTERS: Self = Self(2);
    /// The feature level from which dead-lettered or redriven messages are kept for a later retry
    /// if their target queue does not accept them, instead of blocking later messages.
    pub const PARKING: Self = Self(3);
    /// The feature level from which a change of queue settings also applies to messages that are
    /// already stored, and new queues get a default backoff.
    pub const QUEUE_SETTINGS: Self = Self(3);
    /// The feature level that introduces users, roles and access rules.
    pub const ACCESS: Self = Self(4);
    /// The feature level that introduces restoring backups.
    pub const RESTORE: Self = Self(4);
    /// The feature level from which each backup restore starts a new range of ids (an
    /// [era](crate::era)), so that new ids cannot collide with those issued before.
    pub const RESTORE_ERAS: Self = Self(8);
    /// The feature level from which the catalog stores the time of the last complete backup.
    pub const LAST_BACKUP: Self = Self(8);
    /// The feature level that introduces consumer groups.
    pub const GROUPS: Self = Self(5);
    /// The feature level that introduces the queue and exchange features needed by SQS and AMQP
    /// clients.
    pub const SQS_AMQP: Self = Self(6);
    /// The feature level that introduces the queue setting `priority_min`.
    pub const PRIORITY_MIN: Self = Self(7);
    /// The feature level that introduces the queue setting `deduplication_header`.
    pub const DEDUPLICATION_HEADER: Self = Self(7);
    /// The feature level that allows changing one limit of a user's quota without replacing the
    /// others.
    pub const QUOTA_CHANGES: Self = Self(8);
    /// The feature level that introduces Kafka's ACLs, SCRAM credentials and client quotas, and
    /// stores the topic configs of Kafka clients as they were given.
    pub const KAFKA_ADMIN: Self = Self(8);
    /// The feature level from which the names of users and roles can contain colons.
    pub const NAMES_WITH_COLONS: Self = Self(8);
    /// The feature level from which an append command can carry the wall-clock time.
    pub const WALL_TIME: Self = Self(8);
    /// The feature level from which a Kafka producer can continue with any sequence in a partition
    /// that has no state for it.
    pub const RESUMING_PRODUCERS: Self = Self(8);
    /// The feature level from which queue limits count each message by its own size, not by its
    /// batch. It also introduces the queue setting `limit_scope`.
    pub const MESSAGE_LIMITS: Self = Self(8);
    /// The feature level from which nodes may sync small writes to a journal file instead of
    /// RocksDB's WAL. Older releases would ignore that file.
    pub const JOURNAL: Self = Self(7);
    /// The feature level from which a node needs a lease from the catalog's leader to treat its own
    /// copy of the catalog as up to date.
    pub const CATALOG_LEASES: Self = Self(8);
    /// The feature level from which shards promptly remove leftover rows: those that mark
    /// partitions as deleted, and those that deduplicate messages from deleted queues.
    pub const DELETED_CLEANUP: Self = Self(8);
    /// The feature level from which a deleted queue finishes moving its dead-lettered and redriven
    /// messages to other queues.
    pub const DRAINING: Self = Self(8);
    /// The feature level from which AMQP messages keep their BCC keys, and new AMQP queues follow
    /// RabbitMQ's rules for dead letters. Older nodes would show the keys and ignore the rules.
    pub const AMQP_DEAD_LETTERS: Self = Self(8);
    /// The feature level from which an SNS subscription survives the deletion of its queue, and
    /// each SNS FIFO topic deduplicates separately.
    pub const SNS_TOPICS: Self = Self(8);
    /// The feature level from which the level is also recorded in the data directory, so that older
    /// releases refuse to open it.
    pub const DIRECTORY_FORMAT: Self = Self(8);
    /// The feature level from which a consumer group member's topic pattern matches only topics
    /// that its user may read.
    pub const PATTERN_READER: Self = Self(8);
    /// The feature level from which a group can have members of both Kafka protocols, and can lose
    /// offsets while it has members.
    pub const MIXED_GROUPS: Self = Self(8);
    /// The feature level from which a record stores its AMQP content type, correlation id and
    /// message id under plain names too.
    pub const PLAIN_PROPERTIES: Self = Self(8);
    /// The feature level that introduces PCRE syntax in the patterns of permissions and policies,
    /// and imported MD5 password hashes.
    pub const RABBITMQ_DEFINITIONS: Self = Self(8);
    /// The feature level that introduces log compaction and its topic settings.
    pub const COMPACTION: Self = Self(8);
    /// The feature level that introduces Kafka transactions and units of work.
    pub const TRANSACTIONS: Self = Self(8);
    /// The feature level that introduces event stores, lookups by key and feeds.
    pub const EVENTS: Self = Self(8);
    /// The feature level that introduces the schema registry and the setting `schema_subject`.
    pub const SCHEMAS: Self = Self(8);
    /// The feature level that introduces the queue setting `track_ms`, and the totals of failed
    /// deliveries and processing times.
    pub const TRACKING: Self = Self(8);
    /// The feature level from which SQS clients receive FIFO messages group by group, dead-letter
    /// only by receiving, and can change a message's visibility with an earlier receipt handle.
    pub const SQS_RECEIVES: Self = Self(8);
    /// The feature level from which a queue's time to live can start after a message's delay.
    pub const TTL_AFTER_DELAY: Self = Self(8);
    /// The feature level that introduces the queue setting `retroactive_delay`.
    pub const RETROACTIVE_DELAY: Self = Self(8);
    /// The feature level that introduces deleting messages by their ids.
    pub const MESSAGE_DELETION: Self = Self(8);
    /// A new queue can prefer the shards that the declaring node leads.
    pub const PREFERRED_SHARDS: Self = Self(8);
    /// The feature level from which shards can be added.
    pub const ADD_SHARDS: Self = Self(8);
    /// A canceled or redirected move keeps a target, and the replicas of its earlier targets, until
    /// the shard's leader confirms its voters.
    pub const CONFIRMED_CANCEL: Self = Self(8);
    /// The feature level from which a queue's consumers are stored in its shard's state, instead of
    /// only in its leader's memory.
    pub const STORED_CONSUMERS: Self = Self(9);
    /// The feature level from which a publish that a node retries is stored once.
    pub const IDEMPOTENT_PUBLISH: Self = Self(9);
    /// The feature level from which a purge also removes dead letters that wait for their target.
    pub const PURGE_DEAD_LETTERS: Self = Self(9);
    /// The feature level from which a redrive waits for room in its target queue.
    pub const REDRIVE_WAITS: Self = Self(9);
    /// The feature level that introduces the topic settings of Kafka 4.4, and delays the automatic
    /// creation of a topic whose settings were refused.
    pub const KAFKA_TOPIC_SETTINGS: Self = Self(9);
    /// The feature level from which a batch without an intact copy can be skipped, and its queue
    /// messages are postponed.
    pub const LOST_BATCHES: Self = Self(9);
    /// The feature level from which deleted records are erased in a batch that still has live ones.
    pub const ERASED_RECORDS: Self = Self(9);
    /// The feature level from which a backup can be the base of an incremental one.
    pub const INCREMENTAL_BACKUPS: Self = Self(9);
    /// The feature level from which a replica catches up by range copy.
    pub const RANGE_COPY: Self = Self(9);
    /// The feature level from which an event store records the events that its cleanup removes.
    pub const REMOVED_EVENTS: Self = Self(9);
    /// The feature level from which a lookup searches all partitions of its topic.
    pub const LOOKUPS_IN_ANY_PARTITION: Self = Self(9);
    /// The feature level from which idle transactional ids make room for new ones, and the current
    /// expiry applies to all of them.
    pub const ID_EVICTION: Self = Self(9);
    /// The feature level from which an SNS FIFO topic deduplicates by its own scope, whatever the
    /// scope of a subscribed queue. Older nodes would not recognize a retry.
    pub const SNS_TOPIC_SCOPE: Self = Self(9);
    /// The feature level that introduces the consumer strategy `PinnedByCorrelation`.
    pub const PINNED_BY_CORRELATION: Self = Self(9);
    /// The feature level from which a store's leader tells whether copied events are still visible.
    pub const EVENT_VISIBILITY: Self = Self(9);
    /// The feature level from which the outputs of a unit of work follow those of the units that it
    /// depends on.
    pub const UNIT_ORDER: Self = Self(9);
    /// The feature level from which `$acl` in a stream's metadata restricts who may write.
    pub const STREAM_RULES: Self = Self(9);
    /// The feature level from which retention stops at the last stable offset.
    pub const STABLE_RETENTION: Self = Self(9);
    /// The feature level from which a redelivery does not overtake a higher priority at
    /// `in_flight_max`.
    pub const PRIORITY_AT_LIMIT: Self = Self(9);
    /// The feature level that introduces the configs of groups and brokers for Kafka clients.
    pub const KAFKA_CONFIGS: Self = Self(9);
    /// The feature level from which `min.insync.replicas` can exceed a majority.
    pub const IN_SYNC_REPLICAS: Self = Self(9);
    /// The feature level from which a Kafka reassignment stores the order of the replicas.
    pub const REPLICA_ORDER: Self = Self(9);
    /// The feature level from which a consumer group's name can exceed 255 bytes.
    pub const LONG_GROUP_NAMES: Self = Self(9);
    /// The feature level from which a queue or topic policy may have any IAM condition.
    pub const POLICY_KEYS: Self = Self(9);
    /// The feature level that introduces the settings for data contracts in the schema registry.
    pub const DATA_CONTRACTS: Self = Self(9);
    /// The feature level from which the registry stores JSON schemas that older nodes cannot parse.
    pub const ANY_JSON_SCHEMA: Self = Self(9);
    /// The feature level from which a subject's name can select a context of the schema registry.
    pub const SCHEMA_CONTEXTS: Self = Self(9);
    /// The feature level from which a queue stores its in-flight messages in pages.
    pub const DELIVERY_PAGES: Self = Self(9);
    /// The feature level that introduces the autopilot, and stores the reasons for replica moves.
    pub const AUTOPILOT: Self = Self(9);
    /// The feature level from which partitions can move between shards.
    pub const PARTITION_MOVES: Self = Self(9);
    /// The feature level that introduces mirrors of Kafka topics.
    pub const MIRRORS: Self = Self(9);
    /// The feature level from which a cluster can be, or have, a standby.
    pub const STANDBY: Self = Self(9);
    /// Access rules can grant the permission `browse`.
    pub const BROWSING: Self = Self(9);
    /// The feature level from which the filters of queues decode values and can search for text.
    pub const DECODING_FILTERS: Self = Self(9);
    /// The feature level at which a policy keeps the overrides in an AMQP stream's declaration.
    pub const STREAM_OVERRIDES: Self = Self(9);
    /// The feature level from which `apply` checks the order of a connection's writes.
    pub const CHECKED_ORDER: Self = Self(10);
    /// The feature level from which a partition's move continues after a leader change.
    pub const RESUMABLE_MOVES: Self = Self(10);
    /// The feature level from which the catalog stores since when a replica has been unhealthy.
    pub const STORED_OUTAGES: Self = Self(10);
    /// The feature level from which a payload may be durable only as a copy in the rows.
    pub const JOURNALED_PAYLOADS: Self = Self(10);
    /// The feature level from which a Kafka request takes one commit on its coordinator's shard.
    pub const MERGED_STEPS: Self = Self(10);
    /// The feature level from which a receive can only read ahead.
    pub const PIPELINED_LEASES: Self = Self(10);
    /// A planned switch fences the primary, and its standby accepts or refuses the switch.
    pub const PLANNED_SWITCH: Self = Self(10);
    /// The feature level from which the catalog stores the offsets at which a mirror was promoted.
    pub const CUTOVERS: Self = Self(10);
    /// The feature level from which restored or promoted data has a [grace period](crate::grace).
    pub const GRACE: Self = Self(10);
    /// The feature level from which a used cluster without user data can be restored into.
    pub const RESTORE_AFTER_USE: Self = Self(10);
    /// The feature level from which partitions store what retention has deleted, and queues why
    /// they have dropped messages.
    pub const COUNTED_DISCARDS: Self = Self(10);
    /// Files of definitions own objects, a feed's filter can change, and AMQP adopts queues.
    pub const OWNED_DEFINITIONS: Self = Self(10);
    /// The feature level from which Kafka's share groups exist.
    pub const SHARE_GROUPS: Self = Self(10);
    /// AMQP streams may have any name, and topic permissions and the form of users are stored.
    pub const RABBITMQ_RESOURCES: Self = Self(11);
    /// The feature level from which the catalog stores whether a user is local.
    pub const LOCAL_USERS: Self = Self(11);
    /// The feature level from which a restore or switch uses up no attempt of a message in flight.
    pub const RESTORED_LEASES: Self = Self(11);
    /// The feature level from which the policy of an adopted queue or stream spares its contents.
    pub const SPARED_MESSAGES: Self = Self(11);
    /// The feature level from which the webhook ids of new messages identify their cluster.
    pub const QUALIFIED_IDS: Self = Self(11);
    /// The feature level from which only records that a reader still awaited count as missed.
    pub const AWAITED_RECORDS: Self = Self(11);
    /// The feature level from which the loss of a consumer's node uses up no attempt.
    pub const INTERRUPTED_CONSUMERS: Self = Self(11);
    /// The feature level from which connected consumers hold credit instead of polling.
    pub const STANDING_CREDIT: Self = Self(11);
    /// The feature level from which a consumer's node can ask which of its leases have ended.
    pub const LEASE_CHECKS: Self = Self(11);
    /// The feature level from which share consumers signal their demand to other nodes.
    pub const SHARE_DEMAND: Self = Self(11);
    /// The feature level from which an abandoned receive leaves its leases to its retry.
    pub const REACQUIRED_LEASES: Self = Self(11);
    /// A restored user whose backup omits the password gets one that nothing matches, so that no
    /// certificate reaches the user.
    pub const LOST_PASSWORDS: Self = Self(12);
    /// The feature level from which a backoff's delay is never below its base.
    pub const BACKOFF_FLOOR: Self = Self(12);
    /// The feature level from which a redrive also selects scheduled, leased and held messages.
    pub const COMPLETE_REDRIVES: Self = Self(12);
    /// The feature level from which a feed's owner can change, also through a restore.
    pub const FEED_OWNERS: Self = Self(12);
    /// The feature level from which the positions of events jump after a restore.
    pub const POSITION_JUMPS: Self = Self(12);
    /// The feature level from which an idempotency key stores its unit's user and destinations.
    pub const KEY_SCOPES: Self = Self(12);
    /// The feature level from which a topic behind an exchange honors deduplication ids.
    pub const TOPIC_DEDUPLICATION: Self = Self(12);
    /// The feature level from which retention by age spares every recently appended batch.
    pub const RECENT_APPENDS: Self = Self(12);
    /// The feature level from which a queue keeps the dead letters that have no target, and its
    /// limits apply to those that wait for one.
    pub const KEPT_MESSAGES: Self = Self(12);
    /// The newest level that this release supports.
    pub const NEWEST: Self = Self(12);

    /// The advice in every message about a level that is too low.
    pub const RAISE_ADVICE: &str =
        "upgrade all nodes, then run `kontiki cluster raise-feature-level`";

    /// Checks that a cluster at this level has `feature`, such as "a mirror".
    ///
    /// # Errors
    /// The level is below `needed`.
    pub fn require(self, needed: Self, feature: impl fmt::Display) -> Result<(), LevelTooLow> {
        if self >= needed {
            return Ok(());
        }
        Err(LevelTooLow { feature: feature.to_string(), needed, current: self })
    }
}

/// A request needs a higher feature level. Each protocol reports it with its own error code.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", Rejection::from(self.clone()))]
pub struct LevelTooLow {
    pub(crate) feature: String,
    pub(crate) needed: FeatureLevel,
    pub(crate) current: FeatureLevel,
}

/// The message has the form of an invalid argument, because older nodes must decode the rejection.
impl From<LevelTooLow> for Rejection {
    fn from(LevelTooLow { feature, needed, current }: LevelTooLow) -> Self {
        let expected = format!("at least {needed} for {feature}: {}", FeatureLevel::RAISE_ADVICE);
        Self::invalid("the cluster's feature level", current, &expected)
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The inclusive range of feature levels that a node's release supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct FeatureRange {
    /// The oldest supported level.
    #[n(0)]
    pub oldest: FeatureLevel,
    /// The newest supported level.
    #[n(1)]
    pub newest: FeatureLevel,
}

impl FeatureRange {
    /// The levels that this release supports.
    pub const THIS_RELEASE: Self =
        Self { oldest: FeatureLevel::OLDEST, newest: FeatureLevel::NEWEST };

    /// Whether a node with this range can work in a cluster at `level`.
    pub fn supports(self, level: FeatureLevel) -> bool {
        (self.oldest..=self.newest).contains(&level)
    }
}
