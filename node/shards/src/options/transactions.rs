//! Settings for transactions.

use documented::DocumentedFields;
use serde::{Deserialize, Serialize};

const DAY_MS: u64 = 24 * 3_600_000;
/// The longest retention of keys and transactional ids that can be configured.
const RETENTION_MS_MAX: u64 = 3_650 * DAY_MS;

/// Limits and timeouts of Kafka transactions and units of work. The node that receives a request
/// applies its own values, so set the same ones on all nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct TransactionOptions {
    /// Maximum number of unfinished transactions that one shard coordinates, including prepared
    /// ones; further ones are throttled. 1 ..= 1,000,000; default 10,000.
    pub open_max: u64,
    /// Maximum number of prepared units of work that one shard coordinates. They never time out. 0
    /// ..= 1,000,000; default 1,000.
    pub prepared_max: u64,
    /// Maximum number of idempotency keys in one shard. Units of work with new keys are throttled
    /// until others expire. Keys use disk space, not memory. At least 1; default 10,000,000.
    pub keys_max: u64,
    /// Number of Kafka transactional ids that one shard keeps. Above it, the least recently used
    /// ones are deleted early, but none within its transaction timeout. Ids use disk space, not
    /// memory. At least 1; default 1,000,000.
    pub ids_max: u64,
    /// Maximum size of the records and messages that unfinished units of work, including prepared
    /// ones, have staged in one shard; further ones are throttled. At least 67,108,864 (64 MiB),
    /// which holds the largest unit; default 1,073,741,824 (1 GiB).
    pub staged_bytes_max: u64,
    /// Longest timeout that a Kafka producer or a unit of work may request. 1,000 ..= 604,800,000;
    /// default 900,000 (15 minutes).
    pub timeout_ms_max: u64,
    /// Time for which a committed idempotency key is kept, unless its unit of work sets another.
    /// 1,000 ..= `key_retention_ms_max`; default 86,400,000 (24 hours).
    pub key_retention_ms: u64,
    /// Longest retention that a unit of work may request for its idempotency key. 1,000 ..=
    /// 315,360,000,000; default 2,592,000,000 (30 days).
    pub key_retention_ms_max: u64,
    /// Time after which an unused Kafka transactional id is deleted. A change also applies to
    /// existing ids. 1,000 ..= 315,360,000,000; default 604,800,000 (7 days).
    pub id_expiry_ms: u64,
    /// Interval between checks for overdue and abandoned transactions, and for expired keys and
    /// transactional ids. 10 ..= 60,000; default 1,000.
    pub check_ms: u64,
}

impl Default for TransactionOptions {
    fn default() -> Self {
        Self {
            open_max: 10_000,
            prepared_max: 1_000,
            keys_max: 10_000_000,
            ids_max: 1_000_000,
            staged_bytes_max: 1 << 30,
            timeout_ms_max: 900_000,
            key_retention_ms: DAY_MS,
            key_retention_ms_max: 30 * DAY_MS,
            id_expiry_ms: 7 * DAY_MS,
            check_ms: 1_000,
        }
    }
}

impl TransactionOptions {
    /// Returns the name, value, minimum and maximum of each setting.
    pub(super) fn ranges(&self) -> [(&'static str, u64, u64, u64); 10] {
        let retention_max = self.key_retention_ms_max;
        [
            ("transactions.open_max", self.open_max, 1, 1_000_000),
            ("transactions.prepared_max", self.prepared_max, 0, 1_000_000),
            ("transactions.keys_max", self.keys_max, 1, u64::MAX),
            ("transactions.ids_max", self.ids_max, 1, u64::MAX),
            ("transactions.staged_bytes_max", self.staged_bytes_max, 64 << 20, u64::MAX),
            ("transactions.timeout_ms_max", self.timeout_ms_max, 1_000, 7 * DAY_MS),
            ("transactions.key_retention_ms_max", retention_max, 1_000, RETENTION_MS_MAX),
            ("transactions.key_retention_ms", self.key_retention_ms, 1_000, retention_max),
            ("transactions.id_expiry_ms", self.id_expiry_ms, 1_000, RETENTION_MS_MAX),
            ("transactions.check_ms", self.check_ms, 10, 60_000),
        ]
    }
}

#[cfg(test)]
mod tests {
    use crate::Options;

    #[test]
    fn the_default_key_retention_may_not_exceed_the_longest() {
        let mut options = Options::default();
        options.transactions.key_retention_ms_max = 60_000;
        let error = options.validate().expect_err("the default is 24 hours");
        assert_eq!((error.field, error.high), ("transactions.key_retention_ms", 60_000));
    }
}
