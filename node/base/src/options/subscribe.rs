//! Limits on subscriptions.

kontiki_storage::settings! {
    /// Limits on subscriptions.
    pub struct SubscribeOptions;

    /// Maximum number of open subscriptions on this node; further ones are throttled.
    /// At least {min}; default {default}.
    open_max: usize = 10_000, range 1..=u64::MAX;
    /// Maximum number of partitions in one subscription, over all its topics; a subscription that
    /// exceeds it ends with an error. At least {min}; default {default}.
    partitions_max: usize = 10_000, range 1..=u64::MAX;
    /// Bytes of record batches that one subscription prefetches for its client. A batch counts with
    /// its compressed size until its delivery begins, and then with its decoded size.
    /// At least {min}; default {default}.
    buffer_bytes: u32 = 4 << 20, range 64 << 10..=u64::MAX;
    /// Maximum bytes of record batches that a leader scans for one subscription request, and of the
    /// matching records that it returns. A single batch or record may exceed the limit.
    /// {min} ..= {max}; default {default}.
    examined_bytes: u32 = 1 << 20, range 4 << 10..=64 << 20;
    /// Maximum number of records on which a leader evaluates a filter for one request.
    /// At least {min}; default {default}.
    examined_records: usize = 5_000, range 1..=u64::MAX;
    /// Maximum number of compiled filters that a node caches while they are in use; evicted ones
    /// are recompiled when needed. At least {min}; default {default}.
    filters_cached_max: usize = 1_024, range 2..=u64::MAX;
    /// Interval at which a durable subscription's positions are committed while it has a consumer.
    /// {min} ..= {max}; default {default}.
    commit_ms: u64 = 500, range 10..=60_000;
    /// Time after which an unresponsive consumer loses its exclusive use of a durable subscription.
    /// A new catalog leader also waits this long for the current consumers to report to it.
    /// {min} ..= {max}; default {default}.
    attach_ms: u64 = 5_000, range 100..=60_000;
    /// Maximum number of durable subscriptions that get their own series in `/metrics`.
    /// Subscriptions with a consumer are preferred, then those that committed most recently.
    /// {min} ..= {max}; default {default}.
    gauges_max: usize = 100, range 0..=10_000;
}
