//! The rows that services read: transactions, transactional ids, idempotency keys and counters.

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::ProducerId;
use kontiki_storage::key::Space;
use minicbor::{Decode, Encode};

use crate::codec;
use crate::group::TopicPartition;
use crate::transaction::{Decision, Participant, ProducerIdentity, TransactionId};

const VERSION: u8 = 1;

/// Returns the bytes of a row.
pub(crate) fn encode(row: &impl Encode<()>) -> Bytes {
    codec::encode(VERSION, row)
}

/// Decodes the output of [`encode`].
pub(crate) fn decode<T: for<'b> Decode<'b, ()>>(space: Space, row: &[u8]) -> Result<T, Error> {
    codec::decode(VERSION, row).map_err(|error| corrupt(space, &error.to_string()))
}

/// Returns the error for a corrupt row.
pub(crate) fn corrupt(space: Space, problem: &str) -> Error {
    Error::corrupt_row(space.shard, "transaction", problem.to_owned())
}

/// Returns the bucket that lists an unfinished transaction: the first random byte of its id. With
/// one index row for each id, every scan would cross the tombstones of all recent transactions.
pub(crate) fn bucket_of(id: TransactionId) -> u8 {
    id.0[4]
}

/// The counters of a shard.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct Totals {
    /// Number of transactions that this shard coordinates and that are not complete.
    #[n(0)]
    pub unfinished: u64,
    /// Number of those that are prepared.
    #[n(1)]
    pub prepared: u64,
    /// Number of idempotency keys, including expired ones that are not removed yet.
    #[n(2)]
    pub keys: u64,
    /// Number of transactional ids.
    #[n(3)]
    pub transactional_ids: u64,
    /// Total size of the staged batches.
    #[n(4)]
    pub staged_bytes: u64,
    /// The slot of the next staged batch.
    #[n(5)]
    pub(crate) next_slot: u64,
    /// The time of the first entry of the expiry index. Scans start there, after the tombstones of
    /// the removed entries.
    #[n(6)]
    pub(crate) next_expiry_ms: Option<i64>,
    /// Number of times that these rows were restored from a backup.
    #[n(7)]
    pub(crate) restores: u32,
    /// The time in the expiry index from which `ExpireIds` continues; `None` means its start.
    #[n(8)]
    pub(crate) next_id_ms: Option<i64>,
}

/// The coordinator's row of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Transaction {
    /// The transaction's id.
    #[n(0)]
    pub id: TransactionId,
    /// The kind of transaction, and its name.
    #[n(1)]
    pub origin: Origin,
    /// The transaction's progress.
    #[n(2)]
    pub state: State,
    /// The time at which the transaction began, in milliseconds since 1970.
    #[n(3)]
    pub started_ms: i64,
    /// The time at which the state last changed.
    #[n(4)]
    pub changed_ms: i64,
    /// The original deadline. It no longer applies once the transaction is prepared or decided.
    #[n(5)]
    pub deadline_ms: i64,
    /// The shards that may have a part, in ascending order.
    #[n(6)]
    pub participants: Vec<Participant>,
    /// For a unit of work that was prepared, how long its outcome is kept.
    #[n(7)]
    pub retention_ms: Option<i64>,
}

impl Transaction {
    /// Whether only the coordinator's shard has a part.
    pub fn is_local(&self) -> bool {
        self.participants.iter().all(|it| it.shard == self.id.coordinator())
    }

    /// Whether this is the first Kafka transaction of its producer's epoch.
    pub fn is_new_epoch(&self) -> bool {
        matches!(self.origin, Origin::Kafka { reuses_epoch: false, .. })
    }

    /// Whether the transaction is open although its deadline has passed.
    pub fn is_overdue(&self, now_ms: i64) -> bool {
        self.state == State::Open && now_ms >= self.deadline_ms
    }
}

/// A unit of work in one of the lists that order outputs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct UnitRef {
    /// The unit's id.
    #[n(0)]
    pub id: TransactionId,
    /// The unit's original deadline, until which the stubs of its parts are kept.
    #[n(1)]
    pub deadline_ms: i64,
}

/// The two forms of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Origin {
    /// A unit of work.
    #[n(0)]
    Unit {
        /// The unit's idempotency key, if it has one.
        #[n(0)]
        key: Option<String>,
    },
    /// A Kafka transaction.
    #[n(1)]
    Kafka {
        /// The transactional id.
        #[n(0)]
        name: String,
        /// The producer that began the transaction.
        #[n(1)]
        producer: ProducerIdentity,
        /// The partitions that the producer has added, in ascending order.
        #[n(2)]
        partitions: Vec<TopicPartition>,
        /// Whether an earlier transaction had the same epoch, so that sequences may continue.
        #[cbor(n(3), with = "crate::codec::flag", has_nil)]
        reuses_epoch: bool,
    },
}

/// The progress of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum State {
    /// Writes can be added. The transaction is aborted at its deadline.
    #[n(0)]
    Open,
    /// All writes are staged, and the unit of work waits for a decision without a deadline.
    #[n(1)]
    Prepared,
    /// The outcome is fixed, but some parts may not be finished.
    #[n(2)]
    Decided(#[n(0)] Decision),
    /// All parts are finished.
    #[n(3)]
    Complete(#[n(0)] Decision),
}

/// The row of a Kafka transactional id.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ProducerRow {
    /// The current producer id and epoch.
    #[n(0)]
    pub producer: ProducerIdentity,
    /// The timeout of the producer's transactions.
    #[n(1)]
    pub timeout_ms: i64,
    /// The producer's latest transaction. Its row may have expired.
    #[n(2)]
    pub transaction: Option<TransactionId>,
    /// The outcome of that transaction; `None` while it is open, and after `InitProducerId`.
    #[n(3)]
    pub outcome: Option<Decision>,
    /// The identity before the epoch was last raised, if its holder may still retry or recover.
    #[n(4)]
    pub(crate) previous: Option<(ProducerIdentity, EpochChange)>,
    /// The spare producer id of the last `Init`, which identifies that request.
    #[cbor(n(5), with = "crate::codec::id")]
    pub(crate) last_init: ProducerId,
    /// The time of the last use.
    #[n(6)]
    pub(crate) used_ms: i64,
    /// How long the row is kept after its last use.
    #[n(7)]
    pub(crate) expiry_ms: i64,
    /// The value of [`Totals::restores`] at the last `Init`. The producer is fenced if it differs.
    #[n(8)]
    pub(crate) restores: u32,
}

/// The reason why a producer's epoch was raised.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub(crate) enum EpochChange {
    /// The producer asked for a new epoch (KIP-360).
    #[n(0)]
    Init,
    /// The producer ended a transaction (KIP-890).
    #[n(1)]
    End,
    /// The producer's transaction timed out (KIP-588).
    #[n(2)]
    Timeout,
}

/// The row of an idempotency key.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct KeyRow {
    /// The unit of work that claimed the key.
    #[n(0)]
    pub transaction: TransactionId,
    /// Whether that unit has committed.
    #[n(1)]
    pub state: KeyState,
    /// The digest of the request; may be empty.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub fingerprint: Vec<u8>,
    /// The value that a repeat gets.
    #[cbor(n(3), with = "minicbor::bytes")]
    pub result: Vec<u8>,
    /// The scope of the unit that claimed the key; `None` if the feature level was too low.
    #[n(4)]
    pub scope: Option<KeyScope>,
}

/// The properties of a unit of work that its retries share, unlike other work with the same key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct KeyScope {
    /// A digest of the names of the unit's destinations.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub destinations: [u8; 16],
    /// A digest of the user's name; `None` without a login.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub user: Option<[u8; 16]>,
}

impl KeyRow {
    /// Whether the key's retention has ended. Such a key counts as absent, although its row exists.
    pub fn is_expired(&self, now_ms: i64) -> bool {
        matches!(self.state, KeyState::Committed { expires_ms } if now_ms >= expires_ms)
    }
}

/// The state of an idempotency key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum KeyState {
    /// An unfinished unit of work holds the key.
    #[n(0)]
    Claimed,
    /// The unit of work has committed.
    #[n(1)]
    Committed {
        /// The time after which the key may be removed, in milliseconds since 1970.
        #[n(0)]
        expires_ms: i64,
    },
}
