//! Machine-readable error codes. Append-only; `docs/reference/errors.md` lists them.

use std::fmt;

/// A stable error code. Codes below 1,000 are state machine rejections, with the numbers that they
/// have in the Raft log. Codes from 1,000 on are the broker's own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Code(pub u32);

impl Code {
    /// Whether the code means that a shard's state machine rejected the command.
    pub fn is_state_machine_code(self) -> bool {
        self < Self::INVALID_FIELD
    }

    /// No outcome of the transaction is stored; this does not mean that it was aborted.
    pub const UNKNOWN_TRANSACTION: Self = Self(300);
    /// The transaction is already committed or aborted.
    pub const TRANSACTION_DECIDED: Self = Self(301);
    /// The transaction's deadline has passed, so it is aborted.
    pub const TRANSACTION_TIMED_OUT: Self = Self(302);
    /// Another unfinished transaction holds a lease, offset, key or partition that is needed.
    pub const TRANSACTION_CONTENDED: Self = Self(303);
    /// A lease that a unit of work settles has ended.
    pub const TRANSACTION_LEASE_ENDED: Self = Self(304);
    /// A group's committed offset is not the expected one.
    pub const OFFSET_CHANGED: Self = Self(305);
    /// A group's members changed while a transaction committed its offsets.
    pub const GROUP_CHANGED: Self = Self(306);
    /// An earlier unit of work committed with the same idempotency key.
    pub const KEY_COMMITTED: Self = Self(307);
    /// The idempotency key was committed with a different fingerprint.
    pub const FINGERPRINT_MISMATCH: Self = Self(308);
    /// A limit on transactions, staged bytes, idempotency keys or transactional ids is reached.
    pub const TRANSACTION_LIMIT: Self = Self(309);
    /// A newer producer uses the transactional id, or the producer's transaction timed out.
    pub const TRANSACTION_FENCED: Self = Self(310);
    /// The transactional id does not exist, or belongs to another producer id.
    pub const PRODUCER_MISMATCH: Self = Self(311);
    /// The request needs an open transaction, or contradicts the last one's outcome.
    pub const TRANSACTION_NOT_OPEN: Self = Self(312);
    /// The batch does not match an open transaction in its partition.
    pub const NOT_IN_TRANSACTION: Self = Self(313);
    /// Only a prepared unit of work can be committed by its id.
    pub const NOT_PREPARED: Self = Self(314);
    /// The producer's previous transaction is still finishing.
    pub const PREVIOUS_UNFINISHED: Self = Self(315);
    /// A shard has not yet adopted the cluster's feature level, which transactions need.
    pub const TRANSACTIONS_NOT_READY: Self = Self(316);
    /// A durable subscription's position is not the one that the unit of work expected.
    pub const POSITION_CHANGED: Self = Self(317);
    /// A request field has an invalid value.
    pub const INVALID_FIELD: Self = Self(1000);
    /// A record batch is malformed or inconsistent.
    pub const INVALID_BATCH: Self = Self(1001);
    /// A record batch fails its checksum: it was corrupted in transit.
    pub const CORRUPT_BATCH: Self = Self(1002);
    /// A record of a Kafka client violates its topic's timestamp limits.
    pub const INVALID_TIMESTAMP: Self = Self(1200);
    /// A record batch is too large, before or after decompression.
    pub const BATCH_TOO_LARGE: Self = Self(1003);
    /// The feature is not supported.
    pub const UNSUPPORTED: Self = Self(1004);
    /// A Kafka ACL would restrict unauthenticated clients, which have all permissions.
    pub const ACCESS_DISABLED: Self = Self(1220);
    /// The topic does not exist.
    pub const UNKNOWN_TOPIC: Self = Self(1010);
    /// The partition does not exist.
    pub const UNKNOWN_PARTITION: Self = Self(1011);
    /// The offset is below the log start or above the high watermark.
    pub const OFFSET_OUT_OF_RANGE: Self = Self(1012);
    /// The shard does not exist, or has no replica on this node.
    pub const UNKNOWN_SHARD: Self = Self(1013);
    /// Removing the node would leave too few nodes for its shards.
    pub const TOO_FEW_NODES: Self = Self(1014);
    /// A change of a Raft group's membership or leadership was rejected.
    pub const CHANGE_REFUSED: Self = Self(1015);
    /// The queue does not exist.
    pub const UNKNOWN_QUEUE: Self = Self(1016);
    /// The request needs a queue, but names a topic.
    pub const NOT_A_QUEUE: Self = Self(1017);
    /// The receipt, which identifies a leased message, is not one that the broker issued.
    pub const INVALID_RECEIPT: Self = Self(1018);
    /// The receipt's lease has ended.
    pub const LEASE_ENDED: Self = Self(1019);
    /// A limit of the node is reached.
    pub const THROTTLED: Self = Self(1020);
    /// The disk is nearly full.
    pub const DISK_FULL: Self = Self(1021);
    /// The queue is exclusive to another consumer.
    pub const QUEUE_EXCLUSIVE: Self = Self(1022);
    /// The consumer was detached, because its node did not reach the queue's leader in time.
    pub const CONSUMER_DETACHED: Self = Self(1360);
    /// A queue was to be deleted only if empty, and has messages.
    pub const QUEUE_NOT_EMPTY: Self = Self(1361);
    /// The redrive does not exist.
    pub const UNKNOWN_REDRIVE: Self = Self(1023);
    /// The redrive (a move of dead letters to other queues) ended before it was complete.
    pub const REDRIVE_ENDED: Self = Self(1024);
    /// A mandatory message could not be routed to any queue.
    pub const RETURNED: Self = Self(1025);
    /// Another consumer is reading the durable subscription, or has taken it over.
    pub const SUBSCRIPTION_ATTACHED: Self = Self(1026);
    /// The exchange is internal: clients may not publish to it.
    pub const INTERNAL_EXCHANGE: Self = Self(1027);
    /// The request needs a topic, but names a queue.
    pub const NOT_A_TOPIC: Self = Self(1028);
    /// The queue was purged less than `purge_interval_ms` ago.
    pub const PURGE_TOO_SOON: Self = Self(1029);
    /// The settings of a queue no longer satisfy the precondition of a change.
    pub const QUEUE_SETTINGS_CHANGED: Self = Self(1280);
    /// Another node is the leader.
    pub const NOT_LEADER: Self = Self(1030);
    /// No leader responded in time.
    pub const NO_LEADER: Self = Self(1031);
    /// The node is shutting down.
    pub const STOPPING: Self = Self(1032);
    /// Another node is unreachable.
    pub const UNREACHABLE: Self = Self(1033);
    /// The cluster is not bootstrapped, or this node's catalog is missing or may be stale.
    pub const NOT_READY: Self = Self(1034);
    /// Too few of a shard's nodes are reachable for writes or reads.
    pub const NO_QUORUM: Self = Self(1035);
    /// The client's permissions have changed: streams and long polls must be restarted.
    pub const PERMISSIONS_CHANGED: Self = Self(1036);
    /// Fewer replicas are in sync than `min.insync.replicas` requires.
    pub const TOO_FEW_IN_SYNC: Self = Self(1037);
    /// A write was dropped, because its shard did not commit earlier ones in time.
    pub const SHARD_STALLED: Self = Self(1038);
    /// The request may or may not have been applied.
    pub const OUTCOME_UNKNOWN: Self = Self(1040);
    /// Request/reply: the request was sent, but no reply arrived in time.
    pub const NO_REPLY: Self = Self(1041);
    /// Request/reply: the requester is no longer waiting for the reply.
    pub const REQUESTER_GONE: Self = Self(1042);
    /// The queue has reached its limit of leased messages.
    pub const IN_FLIGHT_LIMIT: Self = Self(1043);
    /// Other readers fill the link between the leader and the client's node.
    pub const LINK_FULL: Self = Self(1044);
    /// The shard's replica on this node has failed.
    pub const SHARD_FAILED: Self = Self(1050);
    /// The shard has halted, because applying one of its log entries panicked.
    pub const SHARD_HALTED: Self = Self(1350);
    /// Stored data is corrupt.
    pub const CORRUPT: Self = Self(1051);
    /// Storage failed.
    pub const STORAGE: Self = Self(1052);
    /// No replica has an intact copy of a record batch.
    pub const BATCH_LOST: Self = Self(1053);
    /// A record batch is damaged on the leader, and is not repaired yet.
    pub const BATCH_DAMAGED: Self = Self(1054);
    /// The offset to skip is not in a lost batch.
    pub const BATCH_NOT_LOST: Self = Self(1055);
    /// The client is not authenticated.
    pub const NOT_AUTHENTICATED: Self = Self(1070);
    /// No access rule permits the operation.
    pub const NOT_PERMITTED: Self = Self(1071);
    /// A consistent point-in-time copy of the shards could not be taken.
    pub const BACKUP_FAILED: Self = Self(1080);
    /// A node no longer has the shard copies that it made for the backup.
    pub const UNKNOWN_BACKUP: Self = Self(1081);
    /// The client is not a member of the group: its session expired, or it left.
    pub const GROUP_UNKNOWN_MEMBER: Self = Self(1100);
    /// The member's generation is not the group's current one.
    pub const GROUP_OLD_GENERATION: Self = Self(1101);
    /// The group is rebalancing: its members must rejoin.
    pub const GROUP_REBALANCING: Self = Self(1102);
    /// Another client has taken over the member's instance id.
    pub const GROUP_INSTANCE_FENCED: Self = Self(1103);
    /// Another member is using the instance id.
    pub const GROUP_INSTANCE_IN_USE: Self = Self(1104);
    /// The group's members use a different protocol or assignor.
    pub const GROUP_OTHER_PROTOCOL: Self = Self(1105);
    /// The session timeout is too short or too long.
    pub const GROUP_SESSION_TIME: Self = Self(1106);
    /// The group has reached its maximum number of members.
    pub const GROUP_FULL: Self = Self(1107);
    /// The member is fenced because its epoch is out of date.
    pub const GROUP_EPOCH_FENCED: Self = Self(1108);
    /// The request's epoch is older than the member's current one.
    pub const GROUP_EPOCH_STALE: Self = Self(1109);
    /// The partition assignor is unknown.
    pub const GROUP_UNKNOWN_ASSIGNOR: Self = Self(1110);
    /// The topic pattern is invalid.
    pub const GROUP_INVALID_PATTERN: Self = Self(1111);
    /// The group still has members.
    pub const GROUP_NOT_EMPTY: Self = Self(1112);
    /// The group does not exist.
    pub const UNKNOWN_GROUP: Self = Self(1113);
    /// The metadata of a committed offset is too long.
    pub const OFFSET_METADATA: Self = Self(1114);
    /// The partition is not, or no longer, assigned to the member.
    pub const GROUP_NOT_ASSIGNED: Self = Self(1115);
    /// A member of the group subscribes to the topic whose offsets were to be deleted.
    pub const GROUP_SUBSCRIBED: Self = Self(1210);
    /// The requested timeout of a transaction is out of range.
    pub const TRANSACTION_TIMEOUT: Self = Self(1120);
    /// The unit of work is too large.
    pub const UNIT_TOO_LARGE: Self = Self(1121);
    /// A condition of an append of events does not hold.
    pub const APPEND_CONFLICT: Self = Self(1130);
    /// A projector has not reached the position that a read waits for.
    pub const PROJECTOR_BEHIND: Self = Self(1131);
    /// The stream is deleted permanently.
    pub const STREAM_TOMBSTONED: Self = Self(1132);
    /// An event id is already stored, but the append is not a repeat.
    pub const EVENT_ID_REUSED: Self = Self(1133);
    /// The topic is not an event store.
    pub const NOT_AN_EVENT_STORE: Self = Self(1134);
    /// The topic has no index for lookups by key.
    pub const LOOKUPS_DISABLED: Self = Self(1136);
    /// Too many events would have to be checked for a tag condition.
    pub const CONDITION_SCAN_LIMIT: Self = Self(1137);
    /// The events of an append exceed the store's size limit.
    pub const APPEND_TOO_LARGE: Self = Self(1138);
    /// Other clients kept changing the subject until the request timed out.
    pub const SUBJECT_CHANGED: Self = Self(320);
    /// The group's shard has reached its limit of groups that never expire.
    pub const PERMANENT_GROUPS_LIMIT: Self = Self(340);
    /// The schema registry has no such subject.
    pub const SUBJECT_NOT_FOUND: Self = Self(1140);
    /// The subject has no such version.
    pub const SCHEMA_VERSION_NOT_FOUND: Self = Self(1141);
    /// No schema has this id, or the subject does not have this schema.
    pub const SCHEMA_NOT_FOUND: Self = Self(1142);
    /// A schema or converter is invalid, or exceeds a limit.
    pub const INVALID_SCHEMA: Self = Self(1143);
    /// The schema violates the subject's compatibility level.
    pub const INCOMPATIBLE_SCHEMA: Self = Self(1144);
    /// Another schema refers to the version, or a topic or queue requires the subject.
    pub const SCHEMA_IN_USE: Self = Self(1145);
    /// The registry's mode forbids the change, or an imported id or version is taken.
    pub const SCHEMA_NOT_PERMITTED: Self = Self(1146);
    /// A permanent deletion requires a soft deletion first.
    pub const SCHEMA_NOT_SOFT_DELETED: Self = Self(1147);
    /// The subject or version is already soft-deleted.
    pub const SCHEMA_SOFT_DELETED: Self = Self(1148);
    /// The schema registry has reached a limit.
    pub const REGISTRY_FULL: Self = Self(1149);
    /// The subject has no converter between the two versions.
    pub const CONVERTER_NOT_FOUND: Self = Self(1150);
    /// A value does not match the schema that its topic or queue requires.
    pub const SCHEMA_VIOLATION: Self = Self(1151);
    /// The requested number of shards is below the current one, or above the limit.
    pub const SHARD_COUNT: Self = Self(1330);
    /// Too many of the nodes that would host an added shard are unreachable.
    pub const SHARD_NODES_UNREACHABLE: Self = Self(1331);
    /// Added shards do not serve yet.
    pub const SHARDS_STARTING: Self = Self(1332);
    /// The partition is moving to another shard.
    pub const PARTITION_MOVED: Self = Self(113);
    /// The topic is a mirror, which only its link can change.
    pub const IS_A_MIRROR: Self = Self(115);
    /// The topic is not, or no longer, a mirror of the source.
    pub const NOT_A_MIRROR: Self = Self(116);
    /// A move of a partition cannot begin or continue.
    pub const MOVE_CONFLICT: Self = Self(245);
    /// An internal error, which indicates a bug.
    pub const INTERNAL: Self = Self(1060);
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
