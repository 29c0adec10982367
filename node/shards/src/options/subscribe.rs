//! Limits on subscriptions.

use documented::DocumentedFields;
use serde::{Deserialize, Serialize};

/// Limits on subscriptions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct SubscribeOptions {
    /// Maximum number of open subscriptions on this node; further ones are throttled. At least 1;
    /// default 10,000.
    pub open_max: usize,
    /// Maximum number of partitions in one subscription, over all its topics; a subscription that
    /// exceeds it ends with an error. At least 1; default 10,000.
    pub partitions_max: usize,
    /// Bytes of record batches that one subscription prefetches for its client. A batch counts with
    /// its compressed size until its delivery begins, and then with its decoded size. At least 64
    /// KiB; default 4 MiB.
    pub buffer_bytes: u32,
    /// Maximum bytes of record batches that a leader scans for one subscription request, and of the
    /// matching records that it returns. A single batch or record may exceed the limit. 4 KiB ..=
    /// 64 MiB; default 1 MiB.
    pub examined_bytes: u32,
    /// Maximum number of records on which a leader evaluates a filter for one request. At least 1;
    /// default 5,000.
    pub examined_records: usize,
    /// Maximum number of compiled filters that a node caches while they are in use; evicted ones
    /// are recompiled when needed. At least 2; default 1,024.
    pub filters_cached_max: usize,
    /// Interval at which a durable subscription's positions are committed while it has a consumer.
    /// 10 ..= 60,000; default 500.
    pub commit_ms: u64,
    /// Time after which an unresponsive consumer loses its exclusive use of a durable subscription.
    /// A new catalog leader also waits this long for the current consumers to report to it. 100 ..=
    /// 60,000; default 5,000.
    pub attach_ms: u64,
    /// Maximum number of durable subscriptions that get their own series in `/metrics`.
    /// Subscriptions with a consumer are preferred, then those that committed most recently. 0 ..=
    /// 10,000; default 100.
    pub gauges_max: usize,
}

impl Default for SubscribeOptions {
    fn default() -> Self {
        Self {
            open_max: 10_000,
            partitions_max: 10_000,
            buffer_bytes: 4 << 20,
            examined_bytes: 1 << 20,
            examined_records: 5_000,
            filters_cached_max: 1_024,
            commit_ms: 500,
            attach_ms: 5_000,
            gauges_max: 100,
        }
    }
}

impl SubscribeOptions {
    /// Returns the name, value, minimum and maximum of each setting.
    pub(super) fn ranges(&self) -> [(&'static str, u64, u64, u64); 9] {
        const ANY: u64 = u64::MAX;
        [
            ("subscribe.open_max", self.open_max as u64, 1, ANY),
            ("subscribe.partitions_max", self.partitions_max as u64, 1, ANY),
            ("subscribe.buffer_bytes", self.buffer_bytes.into(), 64 << 10, ANY),
            ("subscribe.examined_bytes", self.examined_bytes.into(), 4 << 10, 64 << 20),
            ("subscribe.examined_records", self.examined_records as u64, 1, ANY),
            ("subscribe.filters_cached_max", self.filters_cached_max as u64, 2, ANY),
            ("subscribe.commit_ms", self.commit_ms, 10, 60_000),
            ("subscribe.attach_ms", self.attach_ms, 100, 60_000),
            ("subscribe.gauges_max", self.gauges_max as u64, 0, 10_000),
        ]
    }
}
