//! The failure history of a message, which is attached when the message is dead-lettered.
//!
//! A history is stored only if the message may become a dead letter, and only once a delivery has
//! failed. It is one row of at most about 2.5 KiB, and is not cached in memory.

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::ShardId;
use minicbor::{Decode, Encode};

use super::FailureReport;
use crate::codec;

const VERSION: u8 = 1;
/// Number of most recent failed attempts that a history keeps.
pub const ATTEMPTS_KEPT: usize = 16;
/// Maximum length of an error message, in bytes.
pub const ERROR_BYTES_MAX: usize = 1_024;

/// The failed deliveries of a message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct FailureHistory {
    /// The most recent failed attempts, oldest first; at most [`ATTEMPTS_KEPT`].
    #[n(0)]
    pub attempts: Vec<FailedAttempt>,
    /// The last error message that a consumer reported; empty if there was none.
    #[n(1)]
    pub error: String,
}

/// A failed delivery.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct FailedAttempt {
    /// Time of the failure, in milliseconds since 1970.
    #[n(0)]
    pub at_ms: i64,
    /// The kind of failure.
    #[n(1)]
    pub kind: FailureKind,
    /// The error class; empty if none was reported.
    #[n(2)]
    pub class: String,
}

/// The way in which a delivery failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum FailureKind {
    /// The consumer released the message as failed.
    #[n(0)]
    Released,
    /// The lease expired before the consumer settled the message.
    #[n(1)]
    LeaseExpired,
    /// The consumer rejected the message.
    #[n(2)]
    Rejected,
}

impl FailureHistory {
    pub(super) fn record(&mut self, at_ms: i64, kind: FailureKind, report: Option<&FailureReport>) {
        if self.attempts.len() >= ATTEMPTS_KEPT {
            self.attempts.remove(0);
        }
        let class = report.map(|report| report.class.clone()).unwrap_or_default();
        self.attempts.push(FailedAttempt { at_ms, kind, class });
        if let Some(report) = report.filter(|report| !report.error.is_empty()) {
            self.error.clone_from(&report.error);
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    pub(super) fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, row)
            .map_err(|error| Error::corrupt_row(shard, "failures", error.to_string()))
    }
}
