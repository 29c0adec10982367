//! Settings of consumer groups.

use documented::DocumentedFields;
use serde::{Deserialize, Serialize};

/// Limits and timeouts of consumer groups. Times are in milliseconds, sizes in bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct GroupOptions {
    /// Maximum number of members in one group; further ones are rejected. 1 ..= 100,000; default
    /// 1,000.
    pub members_max: usize,
    /// Maximum total size of the member metadata in one group. 64 KiB ..= 32 MiB; default 4 MiB.
    pub members_bytes_max: usize,
    /// Shortest session timeout that a member may request. At least 100; default 1,000.
    pub session_min_ms: u32,
    /// Longest session timeout that a member may request. At least 1,000; default 1,800,000.
    pub session_max_ms: u32,
    /// Session timeout for members that do not request one: a member is removed after this long
    /// without a heartbeat. At least 1,000; default 45,000.
    pub session_ms: u32,
    /// Maximum number of group members connected to this node that use long polling to reach a
    /// coordinator on another node. These see group changes at once; any others poll every 0.5 to 5
    /// s. 0 ..= 10,000; default 512.
    pub held_max: usize,
    /// Time that the first members of a group wait for more members before partitions are assigned.
    /// Below 300, a kafka-python leader may assign before it has the topics' metadata. 0 ..=
    /// 60,000; default 300.
    pub first_wait_ms: u32,
    /// Time after its last commit at which a group without members is deleted, with its offsets, if
    /// Kafka clients have committed all of them. Other groups are permanent. At least 1,000;
    /// default 604,800,000 (7 days).
    pub retention_ms: i64,
    /// Maximum number of permanent groups in one shard: those with an offset from a gRPC client, a
    /// reset or a link. Further groups cannot store such offsets. 1 ..= 1,000,000; default 25,000.
    pub permanent_max: u32,
    /// Maximum number of consumer groups for which this node exports per-group metrics. Groups with
    /// members are preferred, then the most recently used. 0 ..= 10,000; default 100.
    pub gauges_max: usize,
}

impl Default for GroupOptions {
    fn default() -> Self {
        Self {
            members_max: 1_000,
            members_bytes_max: 4 << 20,
            session_min_ms: 1_000,
            session_max_ms: 1_800_000,
            session_ms: 45_000,
            held_max: 512,
            first_wait_ms: 300,
            retention_ms: 7 * 24 * 3_600_000,
            permanent_max: 25_000,
            gauges_max: 100,
        }
    }
}

impl GroupOptions {
    /// Returns the name, value, minimum and maximum of each setting.
    pub(super) fn ranges(&self) -> [(&'static str, u64, u64, u64); 10] {
        const ANY: u64 = u64::MAX;
        let retention_ms = u64::try_from(self.retention_ms).unwrap_or(0);
        [
            ("groups.members_max", self.members_max as u64, 1, 100_000),
            ("groups.members_bytes_max", self.members_bytes_max as u64, 64 << 10, 32 << 20),
            ("groups.session_min_ms", self.session_min_ms.into(), 100, ANY),
            ("groups.session_max_ms", self.session_max_ms.into(), 1_000, ANY),
            ("groups.session_ms", self.session_ms.into(), 1_000, ANY),
            ("groups.held_max", self.held_max as u64, 0, 10_000),
            ("groups.first_wait_ms", self.first_wait_ms.into(), 0, 60_000),
            ("groups.retention_ms", retention_ms, 1_000, ANY),
            ("groups.permanent_max", self.permanent_max.into(), 1, 1_000_000),
            ("groups.gauges_max", self.gauges_max as u64, 0, 10_000),
        ]
    }
}
