//! `[server]`: worker threads, connection limits and the shutdown timeout.

use kontiki_gateway::accept::AcceptOptions;
use kontiki_raft::PEER_WINDOW_BYTES;
use kontiki_storage::settings::{InvalidOption, OutOfRange};

kontiki_storage::settings! {
    /// Worker threads, connection limits and shutdown.
    pub struct ServerOptions;

    /// Number of worker threads that serve requests. {min} ..= {max}; default {default}, which
    /// starts one per core.
    worker_threads: usize = 0, range 0..=1_024;
    /// Timeout for a graceful shutdown (transferring leaderships, stopping replicas), after which
    /// the process exits anyway. {min} ..= {max}; default {default}.
    stop_timeout_ms: u64 = 30_000, range 1_000..=600_000;
    /// Incoming connections from clients.
    client: ClientOptions = ClientOptions::default();
    /// Incoming connections from other nodes.
    peer: PeerOptions = PeerOptions::default();
    /// Incoming connections to the HTTP port (console, metrics, health checks).
    http: PageOptions = PageOptions::default();
    /// Outgoing connections to other nodes.
    dial: DialOptions = DialOptions::default();
}

kontiki_storage::settings! {
    /// Limits of each client listener. The limits per connection are in `[grpc]`.
    pub struct ClientOptions;

    /// Maximum concurrent connections; additional ones are closed immediately. At least {min};
    /// default {default}. Each uses a file descriptor.
    connections_max: usize = 16_384, range 1..=u64::MAX;
    /// Time within which a new connection must send its first byte, or it is closed.
    /// At least {min}; default {default}.
    first_byte_ms: u64 = 10_000, range 100..=u64::MAX;
    /// Maximum HTTP/2 streams that a client has reset before the server accepted them. Above this
    /// limit the connection is closed. At least {min}; default {default}.
    resets_max: usize = 64, range 1..=u64::MAX;
}

kontiki_storage::settings! {
    /// Limits of the peer listener, which serves other nodes.
    pub struct PeerOptions;

    /// Maximum concurrent connections; additional ones are closed immediately. At least {min};
    /// default {default}.
    connections_max: usize = 1_024, range 1..=u64::MAX;
    /// Time within which a new connection must send its first byte, or it is closed.
    /// At least {min}; default {default}.
    first_byte_ms: u64 = 10_000, range 100..=u64::MAX;
    /// Maximum HTTP/2 streams that a peer has reset before this node accepted them. Above this
    /// limit the connection is closed. At least {min}; default {default}.
    resets_max: usize = 1_024, range 1..=u64::MAX;
    /// Maximum concurrent HTTP/2 streams per connection; the peer queues additional requests.
    /// At least {min}; default {default}.
    streams_max: u32 = 1_024, range 1..=u64::MAX;
    /// HTTP/2 flow-control window per stream: unread bytes that a peer may send. {min} ..= {max};
    /// default {default}.
    stream_window_bytes: u32 = PEER_WINDOW_BYTES, range WINDOW_MIN..=WINDOW_MAX;
    /// HTTP/2 flow-control window per connection: unread bytes that a peer may send.
    /// {min} ..= {max}; default {default}.
    connection_window_bytes: u32 = 2 * PEER_WINDOW_BYTES, range WINDOW_MIN..=WINDOW_MAX;
    /// Maximum size of a request's headers, in bytes. At least {min}; default {default}.
    header_bytes_max: u32 = 16 << 10, range 1 << 10..=u64::MAX;
    /// Interval between keepalive pings on an idle connection. At least {min}; default {default}.
    keepalive_ms: u64 = 2_000, range 100..=u64::MAX;
    /// Time to wait for the response to a keepalive ping before closing the connection. A ping may
    /// wait behind data. At least {min}; default {default}.
    keepalive_timeout_ms: u64 = 15_000, range 100..=u64::MAX;
}

kontiki_storage::settings! {
    /// Limits of the HTTP port (console, metrics, health checks).
    pub struct PageOptions;

    /// Maximum concurrent connections; additional ones are closed immediately. At least {min};
    /// default {default}.
    connections_max: usize = 128, range 1..=u64::MAX;
    /// Timeout for receiving the headers of a request. Also limits the idle time between requests
    /// on a connection. At least {min}; default {default}.
    header_timeout_ms: u64 = 10_000, range 10..=u64::MAX;
    /// Maximum size of a request's headers, in bytes. The cookies of single sign-on take up to 25
    /// KiB. At least {min}; default {default}.
    header_bytes_max: usize = 32 << 10, range 8 << 10..=u64::MAX;
    /// Maximum number of shards with per-shard series on `/metrics`, lowest ids first. Totals
    /// include all shards. Default {default}.
    shards_max: usize = 256;
}

kontiki_storage::settings! {
    /// Settings of outgoing connections to other nodes.
    pub struct DialOptions;

    /// Timeout of a connection attempt to one IP address, including handshakes but not the DNS
    /// lookup. At least {min}; default {default}.
    connect_timeout_ms: u64 = 2_000, range 10..=u64::MAX;
    /// Interval between keepalive pings. At least {min}; default {default}.
    keepalive_ms: u64 = 2_000, range 100..=u64::MAX;
    /// Time to wait for the response to a keepalive ping before closing the control connection;
    /// connections that carry data wait longer. At least {min}; default {default}.
    keepalive_timeout_ms: u64 = 3_000, range 100..=u64::MAX;
    /// HTTP/2 flow-control window per stream: unread response bytes that a peer may send.
    /// {min} ..= {max}; default {default}.
    stream_window_bytes: u32 = PEER_WINDOW_BYTES, range WINDOW_MIN..=WINDOW_MAX;
    /// HTTP/2 flow-control window per connection: unread response bytes that a peer may send.
    /// {min} ..= {max}; default {default}.
    connection_window_bytes: u32 = 2 * PEER_WINDOW_BYTES, range WINDOW_MIN..=WINDOW_MAX;
    /// Maximum number of peer addresses with a cached connection. At least {min};
    /// default {default}.
    addresses_max: usize = 1_024, range 1..=u64::MAX;
}

const WINDOW_MIN: u64 = 65_535;
const WINDOW_MAX: u64 = (1 << 31) - 1;

impl ServerOptions {
    /// Checks every setting against its range.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        self.check_ranges("server").map_err(range_error)?;
        self.client.check_ranges("server.client").map_err(range_error)?;
        self.peer.check_ranges("server.peer").map_err(range_error)?;
        self.http.check_ranges("server.http").map_err(range_error)?;
        self.dial.check_ranges("server.dial").map_err(range_error)
    }
}

fn range_error(error: OutOfRange) -> InvalidOption {
    if error.max < u64::MAX {
        return error.into();
    }
    InvalidOption::new(&error.key, &format!("= {}: must be {} or more", error.value, error.min))
}

/// Enlarges the HTTP/2 windows to allow 64 MB/s per stream and 256 MB/s per connection at the
/// maximum round-trip time.
fn fit_windows(raft: &kontiki_raft::Options, stream: &mut u32, connection: &mut u32) {
    for (window, bytes_per_ms) in [(stream, 64_000), (connection, 256_000)] {
        let bytes = raft.round_trip_ms_max.saturating_mul(bytes_per_ms).min(WINDOW_MAX);
        *window = u32::try_from(bytes).unwrap_or(u32::MAX).max(*window);
    }
}

impl DialOptions {
    /// Returns these options with timeouts and windows raised to suit `raft.round_trip_ms_max`.
    #[must_use]
    pub fn fit_round_trip(&self, raft: &kontiki_raft::Options) -> Self {
        let mut fitted = self.clone();
        fitted.connect_timeout_ms = self.connect_timeout_ms.max(raft.round_trips_ms(10));
        fitted.keepalive_timeout_ms = self.keepalive_timeout_ms.max(raft.round_trips_ms(10));
        fit_windows(raft, &mut fitted.stream_window_bytes, &mut fitted.connection_window_bytes);
        fitted
    }
}

impl PeerOptions {
    /// Returns a copy with timeouts and HTTP/2 windows large enough for the network latency in
    /// `raft.round_trip_ms_max`.
    #[must_use]
    pub fn fit_round_trip(&self, raft: &kontiki_raft::Options) -> Self {
        let mut fitted = self.clone();
        fitted.keepalive_timeout_ms = self.keepalive_timeout_ms.max(raft.round_trips_ms(10));
        fit_windows(raft, &mut fitted.stream_window_bytes, &mut fitted.connection_window_bytes);
        fitted
    }
}

impl From<&ClientOptions> for AcceptOptions {
    fn from(options: &ClientOptions) -> Self {
        Self::new(options.connections_max, options.first_byte_ms)
    }
}

impl From<&PeerOptions> for AcceptOptions {
    fn from(options: &PeerOptions) -> Self {
        Self::new(options.connections_max, options.first_byte_ms)
    }
}

impl From<&PageOptions> for AcceptOptions {
    fn from(options: &PageOptions) -> Self {
        Self::new(options.connections_max, options.header_timeout_ms)
    }
}
