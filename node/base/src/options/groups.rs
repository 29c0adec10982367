//! Settings of consumer groups.

kontiki_storage::settings! {
    /// Limits and timeouts of consumer groups. Times are in milliseconds, sizes in bytes.
    pub struct GroupOptions;

    /// Maximum number of members in one group; further ones are rejected. {min} ..= {max};
    /// default {default}.
    members_max: usize = 1_000, range 1..=100_000;
    /// Maximum total size of the member metadata in one group. {min} ..= {max}; default {default}.
    members_bytes_max: usize = 4 << 20, range 64 << 10..=32 << 20;
    /// Shortest session timeout that a member may request. At least {min}; default {default}.
    session_min_ms: u32 = 1_000, range 100..=u64::MAX;
    /// Longest session timeout that a member may request. At least {min}; default {default}.
    session_max_ms: u32 = 1_800_000, range 1_000..=u64::MAX;
    /// Session timeout for members that do not request one: a member is removed after this long
    /// without a heartbeat. At least {min}; default {default}.
    session_ms: u32 = 45_000, range 1_000..=u64::MAX;
    /// Maximum number of group members connected to this node that use long polling to reach a
    /// coordinator on another node. These see group changes at once; any others poll every 0.5 to 5
    /// s. {min} ..= {max}; default {default}.
    held_max: usize = 512, range 0..=10_000;
    /// Time that the first members of a group wait for more members before partitions are assigned.
    /// Below 300, a kafka-python leader may assign before it has the topics' metadata.
    /// {min} ..= {max}; default {default}.
    first_wait_ms: u32 = 300, range 0..=60_000;
    /// Time after its last commit at which a group without members is deleted, with its offsets, if
    /// Kafka clients have committed all of them. Other groups are permanent. At least {min};
    /// default {default} (7 days).
    retention_ms: i64 = 7 * 24 * 3_600_000, range 1_000..=u64::MAX;
    /// Maximum number of permanent groups in one shard: those with an offset from a gRPC client, a
    /// reset or a link. Further groups cannot store such offsets. {min} ..= {max};
    /// default {default}.
    permanent_max: u32 = 25_000, range 1..=1_000_000;
    /// Maximum number of consumer groups for which this node exports per-group metrics. Groups with
    /// members are preferred, then the most recently used. {min} ..= {max}; default {default}.
    gauges_max: usize = 100, range 0..=10_000;
}
