//! Consumer options and their valid ranges.

use serde::{Deserialize, Serialize};

use crate::Error;
use crate::options::in_range;

/// The position at which to start reading a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Position {
    /// The oldest retained record.
    Earliest,
    /// The end of the partition: only records written from now on are read. With
    /// [`Isolation::ReadCommitted`](crate::Isolation), this is the last stable offset, so that no
    /// record of an open transaction is missed.
    Latest,
    /// The given offset.
    Offset(u64),
    /// The first record with this timestamp or a later one, in milliseconds since the Unix epoch.
    /// If there is no such record, the end of the partition.
    Timestamp(i64),
}

/// The action to take when the offset to read is below the log start or beyond the end of the
/// partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OutOfRange {
    /// [`crate::Consumer::next`] returns NOT_FOUND, and the partition is unassigned.
    #[default]
    Error,
    /// Continue from the oldest retained record.
    Earliest,
    /// Continue from the end of the partition.
    Latest,
}

/// Options for a [`Consumer`](crate::Consumer).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ConsumerOptions {
    /// Prefetch window per node, in bytes of records as stored. 1 KiB ..= 64 MiB; default 8 MiB.
    pub credit_bytes: u32,
    /// Maximum size of one fetch from a partition, in bytes as stored. A fetch always returns at
    /// least one batch. 1 KiB ..= 64 MiB; default 1 MiB.
    pub partition_bytes_max: u32,
    /// Maximum number of fetch results buffered for [`crate::Consumer::next`]. 1 ..= 100,000;
    /// default 64.
    pub queue_max: usize,
    /// Maximum decompressed size of a batch, in bytes. 1 KiB ..= 2 GiB - 1; default 64 MiB.
    pub decompressed_bytes_max: u32,
    /// Action to take when an offset is out of range. Default `error`.
    pub on_out_of_range: OutOfRange,
    /// Maximum number of assigned partitions. 1 ..= 1,000,000; default 20,000.
    pub partitions_max: usize,
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        Self {
            credit_bytes: 8 << 20,
            partition_bytes_max: 1 << 20,
            queue_max: 64,
            decompressed_bytes_max: 64 << 20,
            on_out_of_range: OutOfRange::Error,
            partitions_max: 20_000,
        }
    }
}

impl ConsumerOptions {
    /// Checks every field against its range.
    ///
    /// # Errors
    /// Returns INVALID, naming the first field that is out of range.
    pub fn validate(&self) -> Result<(), Error> {
        in_range("credit_bytes", self.credit_bytes.into(), 1_024, 64 << 20)?;
        in_range("partition_bytes_max", self.partition_bytes_max.into(), 1_024, 64 << 20)?;
        in_range("queue_max", self.queue_max as u64, 1, 100_000)?;
        let expanded = u64::from(self.decompressed_bytes_max);
        in_range("decompressed_bytes_max", expanded, 1_024, i32::MAX as u64)?;
        in_range("partitions_max", self.partitions_max as u64, 1, 1_000_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_the_api_limit_is_enforced() {
        assert!(ConsumerOptions::default().validate().is_ok());
        let too_large = ConsumerOptions { credit_bytes: 65 << 20, ..ConsumerOptions::default() };
        let message =
            too_large.validate().expect_err("exceeds the credit limit of a stream").message;
        assert_eq!(message, "credit_bytes is 68157440, expected 1024 to 67108864");
    }
}
