//! The identity and outcome of a transaction, shared by all state machines that take part in one.

use std::fmt;
use std::str::FromStr;

use kontiki_storage::id::{ProducerId, ShardId};
use minicbor::{Decode, Encode};

use crate::header::ProducerEpoch;

/// Identifies a transaction: its coordinator's shard, then 96 random bits. A counter would turn a
/// repeated request into a second transaction, and would reuse ids after a restore.
///
/// The text form is 32 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct TransactionId(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 16]);

impl TransactionId {
    /// Returns the id of a transaction that `coordinator` decides.
    pub fn new(coordinator: ShardId, random: [u8; 12]) -> Self {
        let mut bytes = [0; 16];
        bytes[..4].copy_from_slice(&coordinator.0.to_be_bytes());
        bytes[4..].copy_from_slice(&random);
        Self(bytes)
    }

    /// Returns the shard that stores the transaction's row and decides its outcome.
    pub fn coordinator(self) -> ShardId {
        let [a, b, c, d, ..] = self.0;
        ShardId(u32::from_be_bytes([a, b, c, d]))
    }
}

impl fmt::Display for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// A text is not a [`TransactionId`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a transaction id has 32 hexadecimal digits")]
pub struct InvalidTransactionId;

impl FromStr for TransactionId {
    type Err = InvalidTransactionId;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_valid = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let number = u128::from_str_radix(text, 16).ok().filter(|_| is_valid);
        number.map(|number| Self(number.to_be_bytes())).ok_or(InvalidTransactionId)
    }
}

/// The outcome of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Decision {
    /// All writes take effect.
    #[n(0)]
    Commit,
    /// No write takes effect.
    #[n(1)]
    Abort,
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Commit => "committed",
            Self::Abort => "aborted",
        })
    }
}

/// The producer id and epoch of a Kafka producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct ProducerIdentity {
    /// The producer id.
    #[cbor(n(0), with = "crate::codec::id")]
    pub id: ProducerId,
    /// The producer epoch.
    #[n(1)]
    pub epoch: ProducerEpoch,
}

impl fmt::Display for ProducerIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "producer {} with epoch {}", self.id, self.epoch)
    }
}
