//! Limits on memory.

use documented::DocumentedFields;
use serde::{Deserialize, Serialize};

/// Settings of the node-wide memory budget for clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct MemoryOptions {
    /// Total memory for in-flight requests, fetched records, unsent responses, and client streams
    /// and connections. Connections and streams may use three quarters of it, and reads all of it.
    /// Producers may use half of it, and at most three quarters of the part that connections leave.
    /// 0 ..= 2^63; default 0, which means a quarter of the memory available to the process (its
    /// cgroup limit, or the machine's memory).
    pub client_bytes_max: usize,
    /// Time that a request with records waits for memory before it is throttled. 0 ..= 60,000;
    /// default 1,000.
    pub wait_ms: u64,
    /// Retry delay suggested to a throttled client. 1 ..= 60,000; default 100.
    pub retry_after_ms: u32,
    /// When memory is low, a call is aborted if its client has read nothing of the response for
    /// this long. 100 ..= 3,600,000; default 10,000.
    pub unread_ms: u64,
}

impl Default for MemoryOptions {
    fn default() -> Self {
        Self { client_bytes_max: 0, wait_ms: 1_000, retry_after_ms: 100, unread_ms: 10_000 }
    }
}

impl MemoryOptions {
    /// Returns the name, value, minimum and maximum of each setting.
    pub(super) fn ranges(&self) -> [(&'static str, u64, u64, u64); 4] {
        [
            ("memory.client_bytes_max", self.client_bytes_max as u64, 0, 1 << 63),
            ("memory.wait_ms", self.wait_ms, 0, 60_000),
            ("memory.retry_after_ms", self.retry_after_ms.into(), 1, 60_000),
            ("memory.unread_ms", self.unread_ms, 100, 3_600_000),
        ]
    }
}
