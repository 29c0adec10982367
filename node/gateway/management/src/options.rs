//! Settings and limits of the management API listeners.

use documented::DocumentedFields;
use kontiki_gateway::options::{InvalidOption, check_ranges};
use serde::{Deserialize, Serialize};

/// Settings of the management API listeners. Times are in milliseconds, sizes in bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// Maximum size of a request body, such as imported definitions. 64 KiB ..= 64 MiB; default 8
    /// MiB.
    pub request_bytes_max: usize,
    /// Time limit for receiving the request headers, and separately the body. Also the timeout of
    /// idle connections. 1,000 ..= 600,000; default 60,000.
    pub read_timeout_ms: u64,
    /// Maximum requests processed concurrently; further requests wait. Health checks are exempt. 1
    /// ..= 256; default 8.
    pub requests_max: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self { request_bytes_max: 8 << 20, read_timeout_ms: 60_000, requests_max: 8 }
    }
}

impl Options {
    /// Checks every setting against its documented range.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        let rows = [
            ("requests_max", self.requests_max as u64, 1, 256),
            ("request_bytes_max", self.request_bytes_max as u64, 64 << 10, 64 << 20),
            ("read_timeout_ms", self.read_timeout_ms, 1_000, 600_000),
        ];
        check_ranges("management", &rows)
    }
}
