//! A unit of work as a client submits it, and its result.

use std::time::Duration;

use bytes::Bytes;
use kontiki_events::request::{Append, Appended};
use kontiki_groups::coordinator::Committer;
use kontiki_groups::offsets::Offset;
use kontiki_log::produce::Data;
use kontiki_queues::exchanges::{Publication, PublishOutcome};
use kontiki_queues::{NewMessage, SendOutcome, Settle};
use kontiki_state::transaction::TransactionId;

/// Maximum size of a unit of work that is not [buffered](Unit::is_buffered), in bytes. Each copy of
/// a published message counts.
pub const UNIT_BYTES_MAX: usize = 32 << 20;
/// Maximum length of an idempotency key or a transactional id, in bytes.
pub const NAME_BYTES_MAX: usize = 255;
/// Maximum size of an idempotency key's result, in bytes.
pub const RESULT_BYTES_MAX: usize = 4 << 10;
/// Maximum size of an idempotency key's fingerprint, in bytes.
pub const FINGERPRINT_BYTES_MAX: usize = 64;
/// The timeout of a unit of work that sets none.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// Writes that take effect together or not at all.
#[derive(Debug, Clone, Default)]
pub struct Unit {
    /// The writes. Outputs to the same partition or queue are stored in this order.
    pub writes: Vec<UnitWrite>,
    /// If set, a later unit with the same key writes nothing: it is a duplicate, or is refused if
    /// it is other work.
    pub key: Option<IdempotencyKey>,
    /// The time within which the unit must be committed or prepared; `None` for the default.
    pub timeout: Option<Duration>,
    /// Whether a gateway holds the messages in its own bounded buffer, as for an AMQP transaction.
    /// Their copies may then exceed [`UNIT_BYTES_MAX`], up to `staged_bytes_max`.
    pub is_buffered: bool,
}

/// One write of a [`Unit`].
#[derive(Debug, Clone)]
pub enum UnitWrite {
    /// Appends records to a topic's partition.
    Produce {
        /// Topic name.
        topic: String,
        /// Partition number.
        partition: u32,
        /// The records, which must not name a producer.
        data: Data,
    },
    /// Sends messages to a queue.
    Send {
        /// Queue name.
        queue: String,
        /// The messages.
        messages: Vec<NewMessage>,
    },
    /// Publishes messages to an exchange. They are routed before the unit is staged.
    Publish {
        /// Exchange name.
        exchange: String,
        /// The messages.
        messages: Vec<Publication>,
    },
    /// Acknowledges, releases or rejects leased messages.
    Settle {
        /// Queue name.
        queue: String,
        /// The receipts and their actions.
        settlements: Vec<Settle>,
    },
    /// Advances a durable subscription's position. Only feeds use it. The position prevents
    /// repeats, so queues do not deduplicate the unit's messages.
    Position {
        /// The shard that hosts the position's partition.
        shard: kontiki_storage::id::ShardId,
        /// The position, with its expected and new values.
        advance: kontiki_state::partition::transaction::AdvancePosition,
    },
    /// Commits offsets of a consumer group.
    Offsets {
        /// Group name.
        group: String,
        /// The committing member; the default for a client that is not a member.
        by: Committer,
        /// The offsets, each with a condition on the currently committed offset.
        offsets: Vec<(Offset, kontiki_state::group::Expected)>,
    },
    /// Appends events. A unit can have one append, and cannot be prepared then.
    Append {
        /// Store name; empty for the default store.
        store: String,
        /// The events and their conditions.
        append: Append,
    },
}

/// Makes a unit of work safe to repeat.
#[derive(Debug, Clone, Default)]
pub struct IdempotencyKey {
    /// The key: 1 to [`NAME_BYTES_MAX`] bytes.
    pub name: String,
    /// A digest of the request. A repeat with a different one is an error. A repeat with the same
    /// one may come from another user.
    pub fingerprint: Bytes,
    /// The value that a repeat gets.
    pub result: Bytes,
    /// How long the key is kept; `None` for the node's default.
    pub retention: Option<Duration>,
    /// The user who submits the unit; `None` without a login. The session sets it.
    pub user: Option<String>,
}

/// The result of committing or preparing a [`Unit`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnitOutcome {
    /// The unit's id; for a duplicate, the id of the unit that committed the key.
    pub id: TransactionId,
    /// Set if an earlier unit committed the same key, to the result that it stored. Nothing was
    /// written then. Set and empty if the unit's events were already stored.
    pub duplicate: Option<Bytes>,
    /// One entry for each write, in order. Empty for a duplicate and for a prepared unit.
    pub writes: Vec<WriteOutcome>,
}

/// The result of one [`UnitWrite`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriteOutcome {
    /// The offset of the first record.
    Produced(u64),
    /// One entry for each message.
    Sent(Vec<SendOutcome>),
    /// One entry for each message; it has no copies if the message was unroutable.
    Published(Vec<PublishOutcome>),
    /// The place of the events.
    Appended(Appended),
    /// The write has no result: it is a settlement or an offset, or its target was deleted.
    Done,
}
