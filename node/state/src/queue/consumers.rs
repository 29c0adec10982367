//! The stored consumers of a queue, and the commands that change them.
//!
//! A *connected* consumer is a stream or an AMQP consumer, and belongs to the process that serves
//! its connection. A *polling* consumer only sends receive requests with its id. Each has a key
//! that is unique in its queue, and that its leases record. The key 0 means "no consumer".

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, ShardId};
use minicbor::{Decode, Encode};

use crate::codec;
use crate::queue::Action;

const VERSION: u8 = 1;

/// The row of an attached consumer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct ConsumerRow {
    /// The consumer id. Several streams can have the same one.
    #[n(0)]
    pub id: String,
    /// Consumers of a higher priority become active first.
    #[n(1)]
    pub priority: i32,
    /// Whether the consumer excludes all others.
    #[n(2)]
    pub is_exclusive: bool,
    /// The random id of the process that serves the consumer's connection, if it has one.
    #[n(3)]
    pub gateway: Option<u64>,
    /// Fences the consumer's earlier receives; see [`ConsumerChange::Resume`].
    #[n(4)]
    pub epoch: u32,
    /// The position in the order of attachment. Assigned by `apply`.
    #[n(5)]
    pub sequence: u64,
    /// Whether the row only reserves an `exclusive` queue for an owner whose connection has ended.
    #[n(6)]
    pub is_disconnected: bool,
}

impl ConsumerRow {
    /// Whether a receive that was sent in `epoch` may lease messages.
    pub fn accepts(&self, epoch: u32) -> bool {
        self.epoch == epoch && !self.is_disconnected
    }

    pub(crate) fn rank(&self, key: u64) -> Rank {
        (Reverse(self.priority), self.sequence, key)
    }

    pub(crate) fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    pub(crate) fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, row)
            .map_err(|error| Error::corrupt_row(shard, "consumer", error.to_string()))
    }
}

/// The part of a queue's state that concerns its consumers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct ConsumerSummary {
    /// Whether the consumers have rows. False for a queue from an earlier feature level until
    /// [`ConsumerChange::Adopt`].
    #[n(0)]
    pub is_stored: bool,
    /// The number of consumers.
    #[n(1)]
    pub count: u32,
    /// The number of consumers that have ever attached.
    #[n(2)]
    pub attached: u64,
    /// Increases whenever pending receives may have become invalid.
    #[n(3)]
    pub revision: u64,
    /// The key of the single active consumer.
    #[n(4)]
    pub active: Option<u64>,
    /// Set once a consumer was lost with its node. The queue is not deleted automatically before
    /// this time, so that the consumer can reconnect.
    #[n(5)]
    pub reconnect_until_ms: Option<i64>,
    /// Whether the queue's deletion is decided. It then accepts no consumer and no message, and its
    /// leader removes it from the catalog.
    #[cbor(n(6), with = "crate::codec::unset", has_nil)]
    pub is_closed: bool,
    /// The key of the former active consumer while it still holds leases, and the time until which
    /// its successor waits for them to end.
    #[n(7)]
    pub handover: Option<(u64, i64)>,
    /// Messages below this offset found no consumer when they were stored. Those with a time to
    /// live of 0 are not delivered.
    #[cbor(n(8), with = "crate::codec::unset", has_nil)]
    pub unattended_to: u64,
    /// The end of the last batch with a time to live of 0 that was stored while no consumer had a
    /// row. Only the leader knows whether a receive without a row is waiting for it.
    #[cbor(n(9), with = "crate::codec::unset", has_nil)]
    pub offered_to: u64,
}

/// A change of a queue's consumers. Repeating one has no further effect.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum ConsumerChange {
    /// Stores the consumers that the leader has in memory, as polling consumers.
    #[n(0)]
    Adopt {
        /// The consumers, with their keys.
        #[n(0)]
        consumers: Vec<(u64, ConsumerRow)>,
        /// The key of the single active consumer, which then holds all leases.
        #[n(1)]
        active: Option<u64>,
    },
    /// Adds a consumer, or changes its priority.
    #[n(1)]
    Attach {
        /// The consumer's key.
        #[n(0)]
        key: u64,
        /// The consumer.
        #[n(1)]
        row: ConsumerRow,
        /// The key under which it was adopted. It keeps that position, role and leases.
        #[n(2)]
        replaces: Option<u64>,
    },
    /// Returns the messages of a lost response, and fences the receive that may still be pending.
    #[n(2)]
    Resume {
        /// The consumer's key.
        #[n(0)]
        key: u64,
        /// The consumer's new epoch.
        #[n(1)]
        epoch: u32,
        /// The consumer's gateway has received no lease with this number or a higher one.
        #[n(2)]
        unseen_from: u64,
    },
    /// Removes consumers, and ends their leases.
    #[n(3)]
    Detach(#[n(0)] Detach),
    /// Decides the queue's deletion, if the conditions hold.
    #[n(4)]
    Close {
        /// The queue must have no consumer.
        #[n(0)]
        if_unused: bool,
        /// The queue must have no available message.
        #[n(1)]
        if_empty: bool,
        /// If set, [`ConsumerSummary::revision`] must have this value.
        #[n(2)]
        revision: Option<u64>,
    },
}

/// The arguments of [`ConsumerChange::Detach`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Detach {
    /// The consumers' keys. Unknown ones are ignored.
    #[n(0)]
    pub keys: Vec<u64>,
    /// The reason for the removal.
    #[n(1)]
    pub cause: DetachCause,
    /// The action on delivered messages. `None`: they stay leased, as after `basic.cancel`.
    #[n(2)]
    pub release: Option<Action>,
    /// Leases from this number on never reached the gateway, and are returned as undelivered.
    #[n(3)]
    pub unseen_from: u64,
}

impl Detach {
    /// Removes consumers that cannot say which messages they received. All count as delivered, and
    /// none as failed.
    pub fn unresponsive(keys: Vec<u64>, cause: DetachCause) -> Self {
        let release = Some(Action::Release { delay_ms: Some(0), failed: false });
        Self { keys, cause, release, unseen_from: u64::MAX }
    }
}

/// The reason why a consumer is removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum DetachCause {
    /// The client has canceled or disconnected.
    #[n(0)]
    Left,
    /// The consumer's node has stopped or failed, so the client may reconnect.
    #[n(1)]
    Lost,
    /// A polling consumer sent no request in time. It stays if it holds a lease.
    #[n(2)]
    TimedOut,
}

/// The result of a [`ConsumerChange`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum ConsumerOutcome {
    /// The change was applied.
    #[n(0)]
    Done {
        /// The number of delivered messages that were released.
        #[n(0)]
        released: u64,
        /// See [`ConsumerSummary::is_closed`].
        #[n(1)]
        is_closed: bool,
    },
    /// The consumer is not attached.
    #[n(1)]
    NotAttached,
    /// The queue is `exclusive`, and belongs to the consumer with this id.
    #[n(2)]
    OwnedBy(#[n(0)] String),
    /// Another consumer is exclusive.
    #[n(3)]
    HasExclusiveConsumer,
    /// The queue has consumers.
    #[n(4)]
    InUse,
    /// The queue has available messages.
    #[n(5)]
    NotEmpty,
}

/// Orders the candidates for the single active consumer, best first. Ends with the key.
pub(crate) type Rank = (Reverse<i32>, u64, u64);

/// The consumers of one queue in memory: about 150 bytes each, and 25 bytes per lease.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ConsumerTable {
    pub rows: BTreeMap<u64, ConsumerRow>,
    pub connected: BTreeSet<Rank>,
    /// The leased messages, by the key of their consumer.
    pub leases: BTreeSet<(u64, Offset)>,
}

impl ConsumerTable {
    pub(crate) fn insert(&mut self, key: u64, row: ConsumerRow) {
        self.remove(key);
        self.connected.extend(row.gateway.map(|_| row.rank(key)));
        self.rows.insert(key, row);
    }

    pub(crate) fn remove(&mut self, key: u64) -> Option<ConsumerRow> {
        let row = self.rows.remove(&key)?;
        self.connected.remove(&row.rank(key));
        Some(row)
    }

    pub(crate) fn leased_to(&self, key: u64) -> impl Iterator<Item = Offset> {
        self.leases.range((key, Offset(0))..=(key, Offset(u64::MAX))).map(|(_, offset)| *offset)
    }
}
