//! The reasons why a command is rejected. A rejection is committed: every replica computes the same
//! one.
//!
//! Local failures are [`kontiki_storage::Error`]s instead, and leadership errors belong to the Raft
//! layer. Each variant has a `u16` number that never changes; it is also the error code that
//! clients see. Each error message names the resource, the limit and the remedy.

mod access;
mod cluster;
mod codes;
mod exchanges;
mod messages;
mod queues;
mod reasons;
mod schemas;
mod transactions;
mod variants;

use bytes::Bytes;

pub use self::access::AccessRejection;
pub use self::cluster::{NodeState, PlacementVersion};
pub use self::exchanges::ExchangeRejection;
pub use self::queues::{QueueBytesExceeded, QueueFull, RedriveUnfinished, TransferOverlap};
pub use self::reasons::{BatchFault, Policy, StoreOperation, TopicNameFault};
pub use self::schemas::SchemaRejection;
pub use self::transactions::{TransactionLimit, TransactionRejection};
pub use self::variants::Rejection;
use crate::codec::{self, Undecodable};

const VERSION: u8 = 1;

/// Maximum length of a value quoted in a rejection, in characters.
const VALUE_CHARS_MAX: usize = 256;

impl Rejection {
    /// Returns an [`InvalidArgument`](Self::InvalidArgument), shown as "`field` is `value`,
    /// expected `expected`". A long value is truncated.
    pub fn invalid(field: &str, value: impl ToString, expected: &str) -> Self {
        let value: String = value.to_string().chars().take(VALUE_CHARS_MAX).collect();
        Self::InvalidArgument { field: field.to_owned(), value, expected: expected.to_owned() }
    }

    /// Encodes the rejection, for error details sent over the network.
    pub fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    /// Decodes the output of [`Rejection::encode`].
    ///
    /// # Errors
    /// [`Undecodable`] if the bytes are corrupt or were written by a newer release.
    pub fn decode(bytes: &[u8]) -> Result<Self, Undecodable> {
        codec::decode(VERSION, bytes)
    }
}

impl From<Undecodable> for Rejection {
    fn from(error: Undecodable) -> Self {
        let Undecodable { version, supported, bytes } = error;
        Self::UnsupportedCommand { version, supported, bytes }
    }
}

#[cfg(test)]
mod tests;
