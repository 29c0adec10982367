//! Producer options and their valid ranges.

use kontiki_proto::v1;
use kontiki_records::Compression;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::options::in_range;

/// The acknowledgment level: the point at which a write counts as successful.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Acks {
    /// Immediately. Failures are not reported, and offsets are not returned.
    None,
    /// Once at least the leader has the record in its log. Offsets are not returned.
    Leader,
    /// Once a quorum of replicas has the record on disk.
    #[default]
    Quorum,
}

impl Acks {
    pub(crate) fn to_proto(self) -> v1::Acks {
        match self {
            Self::None => v1::Acks::None,
            Self::Leader => v1::Acks::Leader,
            Self::Quorum => v1::Acks::Quorum,
        }
    }
}

/// Batching and retry options of a [`Producer`](crate::Producer). Durations are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ProducerOptions {
    /// The acknowledgment level. Default `quorum`.
    pub acks: Acks,
    /// Whether each record is stored exactly once and in order, even if it is retried. Requires
    /// `acks = quorum`. Default true.
    ///
    /// If false, a batch is retried only if it was certainly not stored, and a retry may reorder
    /// records unless `in_flight_max` is 1.
    pub idempotent: bool,
    /// Maximum time that a batch waits for more records while an earlier batch of the partition is
    /// in flight. 0 ..= 60,000, where 0 never waits; default 5.
    ///
    /// If no batch is in flight, a batch is sent immediately. The exception is right after a
    /// response: the producer may then wait up to 1 ms to collect as many records as were just
    /// acknowledged.
    pub linger_ms: u64,
    /// Uncompressed size in bytes at which a batch is sent without lingering. A larger record gets
    /// its own batch. 1,024 ..= 64 MiB; default 256 KiB.
    pub batch_bytes: usize,
    /// The compression codec for batches. Default `none`.
    pub compression: Compression,
    /// Maximum total size of unacknowledged records, in bytes. `send` waits while the buffer is
    /// full, and rejects a record that is larger than the buffer. 64 KiB ..= 1 GiB; default 64 MiB.
    pub buffer_bytes_max: usize,
    /// Maximum number of in-flight batches per partition. 1 ..= 5, because nodes detect duplicates
    /// only among a producer's last five batches; default 5.
    pub in_flight_max: usize,
    /// Time after which an unacknowledged record fails: with UNAVAILABLE if it was certainly not
    /// stored, otherwise with UNKNOWN. 100 ..= 3,600,000; default 120,000.
    pub delivery_timeout_ms: u64,
    /// Maximum number of partitions that the producer writes to. 1 ..= 1,000,000; default 20,000.
    pub partitions_max: usize,
}

impl Default for ProducerOptions {
    fn default() -> Self {
        Self {
            acks: Acks::Quorum,
            idempotent: true,
            linger_ms: 5,
            batch_bytes: 256 << 10,
            compression: Compression::None,
            buffer_bytes_max: 64 << 20,
            in_flight_max: 5,
            delivery_timeout_ms: 120_000,
            partitions_max: 20_000,
        }
    }
}

impl ProducerOptions {
    /// Checks every field against its range.
    ///
    /// # Errors
    /// Returns INVALID, naming the first field that is out of range.
    pub fn validate(&self) -> Result<(), Error> {
        if self.idempotent && self.acks != Acks::Quorum {
            return Err(Error::invalid(
                "an idempotent producer requires acks = quorum: set acks to quorum or idempotent \
                 to false",
            ));
        }
        in_range("linger_ms", self.linger_ms, 0, 60_000)?;
        in_range("batch_bytes", self.batch_bytes as u64, 1_024, 64 << 20)?;
        in_range("buffer_bytes_max", self.buffer_bytes_max as u64, 64 << 10, 1 << 30)?;
        in_range("in_flight_max", self.in_flight_max as u64, 1, 5)?;
        in_range("delivery_timeout_ms", self.delivery_timeout_ms, 100, 3_600_000)?;
        in_range("partitions_max", self.partitions_max as u64, 1, 1_000_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_idempotence_requires_quorum_acks() {
        assert!(ProducerOptions::default().validate().is_ok());
        let weak = ProducerOptions { acks: Acks::Leader, ..ProducerOptions::default() };
        assert!(
            weak.validate()
                .expect_err("idempotence requires quorum acks")
                .message
                .contains("idempotent")
        );
        assert!(ProducerOptions { idempotent: false, ..weak }.validate().is_ok());
        let wide = ProducerOptions { in_flight_max: 6, ..ProducerOptions::default() };
        let message = wide.validate().expect_err("nodes track only five batches").message;
        assert_eq!(message, "in_flight_max is 6, expected 1 to 5");
    }
}
