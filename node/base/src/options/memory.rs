//! Limits on memory.

kontiki_storage::settings! {
    /// Settings of the node-wide memory budget for clients.
    pub struct MemoryOptions;

    /// Total memory for in-flight requests, fetched records, unsent responses, and client streams
    /// and connections. Connections and streams may use three quarters of it, and reads all of it.
    /// Producers may use half of it, and at most three quarters of the part that connections leave.
    /// {min} ..= 2^63; default {default}, which means a quarter of the memory available to the
    /// process (its cgroup limit, or the machine's memory).
    client_bytes_max: usize = 0, range 0..=1 << 63;
    /// Time that a request with records waits for memory before it is throttled. {min} ..= {max};
    /// default {default}.
    wait_ms: u64 = 1_000, range 0..=60_000;
    /// Retry delay suggested to a throttled client. {min} ..= {max}; default {default}.
    retry_after_ms: u32 = 100, range 1..=60_000;
    /// When memory is low, a call is aborted if its client has read nothing of the response for
    /// this long. {min} ..= {max}; default {default}.
    unread_ms: u64 = 10_000, range 100..=3_600_000;
}
