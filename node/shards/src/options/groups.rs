//! Settings of consumer groups.

use serde::{Deserialize, Serialize};

/// Limits and times of consumer groups. Milliseconds and bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct GroupOptions {
    /// Members of one group; over it, further ones are refused. 1 ..= 100,000; default 1,000.
    pub members_max: usize,
    /// What the members of one group may say of themselves, in all. 64 KiB ..= 32 MiB; default
    /// 4 MiB.
    pub members_bytes_max: usize,
    /// The shortest session that a member may ask for. At least 100; default 1,000.
    pub session_min_ms: u32,
    /// The longest session that a member may ask for. At least 1,000; default 1,800,000.
    pub session_max_ms: u32,
    /// A member that doesn't ask for another session is gone when it was silent for so long.
    /// At least 1,000; default 45,000.
    pub session_ms: u32,
    /// Members with clients on this node whose coordinators, on other nodes, tell them of changes
    /// at once; further ones ask every 0.5 to 5 s. 0 ..= 10,000; default 512.
    pub held_max: usize,
    /// The first members of a group wait so long for others before partitions are shared out.
    /// 0 ..= 60,000; default 100.
    pub first_wait_ms: u32,
    /// A group without members is forgotten, with its offsets, when it has committed nothing for so
    /// long. At least 1,000; default 604,800,000 (7 days).
    pub retention_ms: i64,
    /// Groups that `/metrics` shows one by one: of those that this node coordinates, the ones with
    /// members, then the ones that were used last. 0 ..= 10,000; default 100.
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
            first_wait_ms: 100,
            retention_ms: 7 * 24 * 3_600_000,
            gauges_max: 100,
        }
    }
}

impl GroupOptions {
    /// Name, value, smallest and largest value of each.
    pub(super) fn ranges(&self) -> [(&'static str, u64, u64, u64); 9] {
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
            ("groups.gauges_max", self.gauges_max as u64, 0, 10_000),
        ]
    }
}
