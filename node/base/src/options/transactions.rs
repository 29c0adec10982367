//! Settings for transactions.

use kontiki_storage::settings::{OutOfRange, check_ranges};

const DAY_MS: u64 = 24 * 3_600_000;
/// The longest retention of keys and transactional ids that can be configured.
const RETENTION_MS_MAX: u64 = 3_650 * DAY_MS;

kontiki_storage::settings! {
    /// Limits and timeouts of Kafka transactions and units of work. The node that receives a
    /// request applies its own values, so set the same ones on all nodes.
    pub struct TransactionOptions;

    /// Maximum number of unfinished transactions that one shard coordinates, including prepared
    /// ones; further ones are throttled. {min} ..= {max}; default {default}.
    open_max: u64 = 10_000, range 1..=1_000_000;
    /// Maximum number of prepared units of work that one shard coordinates. They never time out.
    /// {min} ..= {max}; default {default}.
    prepared_max: u64 = 1_000, range 0..=1_000_000;
    /// Maximum number of idempotency keys in one shard. Units of work with new keys are throttled
    /// until others expire. Keys use disk space, not memory. At least {min}; default {default}.
    keys_max: u64 = 10_000_000, range 1..=u64::MAX;
    /// Number of Kafka transactional ids that one shard keeps. Above it, the least recently used
    /// ones are deleted early, but none within its transaction timeout. Ids use disk space, not
    /// memory. At least {min}; default {default}.
    ids_max: u64 = 1_000_000, range 1..=u64::MAX;
    /// Maximum size of the records and messages that unfinished units of work, including prepared
    /// ones, have staged in one shard; further ones are throttled. At least {min}, which holds the
    /// largest unit; default {default}.
    staged_bytes_max: u64 = 1 << 30, range 64 << 20..=u64::MAX;
    /// Longest timeout that a Kafka producer or a unit of work may request. {min} ..= {max};
    /// default {default} (15 minutes).
    timeout_ms_max: u64 = 900_000, range 1_000..=7 * DAY_MS;
    /// Time for which a committed idempotency key is kept, unless its unit of work sets another.
    /// 1,000 ..= `key_retention_ms_max`; default {default} (24 hours).
    key_retention_ms: u64 = DAY_MS;
    /// Longest retention that a unit of work may request for its idempotency key. {min} ..= {max};
    /// default {default} (30 days).
    key_retention_ms_max: u64 = 30 * DAY_MS, range 1_000..=RETENTION_MS_MAX;
    /// Time after which an unused Kafka transactional id is deleted. A change also applies to
    /// existing ids. {min} ..= {max}; default {default} (7 days).
    id_expiry_ms: u64 = 7 * DAY_MS, range 1_000..=RETENTION_MS_MAX;
    /// Interval between checks for overdue and abandoned transactions, and for expired keys and
    /// transactional ids. {min} ..= {max}; default {default}.
    check_ms: u64 = 1_000, range 10..=60_000;
}

impl TransactionOptions {
    pub(super) fn validate(&self) -> Result<(), OutOfRange> {
        let section = "broker.transactions";
        self.check_ranges(section)?;
        let range = 1_000..=self.key_retention_ms_max;
        check_ranges(section, &[("key_retention_ms", self.key_retention_ms, range)])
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
        assert_eq!(error.key, "broker.transactions.key_retention_ms");
        assert!(error.text.ends_with(" to 60000"), "{error}");
    }
}
