//! Settings and limits of the management API listeners.

kontiki_storage::settings! {
    /// Settings of the management API listeners. Times are in milliseconds, sizes in bytes.
    pub struct Options;

    /// Maximum size of a request body, such as imported definitions. {min} ..= {max};
    /// default {default}.
    request_bytes_max: usize = 8 << 20, range 64 << 10..=64 << 20;
    /// Time limit for receiving the request headers, and separately the body. Also the timeout of
    /// idle connections. {min} ..= {max}; default {default}.
    read_timeout_ms: u64 = 60_000, range 1_000..=600_000;
    /// Maximum requests processed concurrently; further requests wait. Health checks are exempt.
    /// {min} ..= {max}; default {default}.
    requests_max: usize = 8, range 1..=256;
}
