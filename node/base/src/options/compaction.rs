//! Settings for log compaction.

kontiki_storage::settings! {
    /// Settings for log compaction. A sweep is one compaction pass over a partition. A node runs at
    /// most two at a time: one of a small partition and one of a large partition.
    pub struct CompactionOptions;

    /// Interval between checks for partitions that are due for compaction. {min} ..= {max};
    /// default {default}.
    check_ms: u64 = 1_000, range 10..=600_000;
    /// Memory for the key map of one sweep, allocated as needed; the default holds about 800,000
    /// keys. More keys take several sweeps. The keys of one batch are always mapped, even if they
    /// exceed the limit. At least {min}; default {default}.
    map_bytes_max: usize = 32 << 20, range 1 << 10..=u64::MAX;
    /// Maximum size of a partition that counts as small, and so never waits for the sweep of a
    /// large one. Default {default}.
    small_bytes_max: u64 = 16 << 20;
    /// Maximum time that all sweeps together spend reading and processing records, in percent of
    /// one core. {min} ..= {max}; default {default}.
    busy_percent_max: u32 = 25, range 1..=100;
}
