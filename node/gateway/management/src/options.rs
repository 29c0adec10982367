//! Every limit of the listeners of the management API.

use kontiki_gateway::options::{InvalidOption, check_ranges};
use serde::{Deserialize, Serialize};

/// Settings of the listeners of the management API. Milliseconds and bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// The largest body of a request, such as definitions. 64 KiB ..= 64 MiB; default 8 MiB.
    pub request_bytes_max: usize,
    /// Time to send the headers of a request, and again to send its body. An idle connection is
    /// closed after it. 1,000 ..= 600,000; default 60,000.
    pub read_timeout_ms: u64,
    /// Requests that are worked on at a time; others wait. Health checks never do.
    /// 1 ..= 256; default 8.
    pub requests_max: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self { request_bytes_max: 8 << 20, read_timeout_ms: 60_000, requests_max: 8 }
    }
}

impl Options {
    /// Checks every setting against its documented range.
    ///
    /// # Errors
    /// The first one that is out of it.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        let rows = [
            ("requests_max", self.requests_max as u64, 1, 256),
            ("request_bytes_max", self.request_bytes_max as u64, 64 << 10, 64 << 20),
            ("read_timeout_ms", self.read_timeout_ms, 1_000, 600_000),
        ];
        check_ranges("management", &rows)
    }
}
