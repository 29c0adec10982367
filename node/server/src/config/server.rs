//! `[server]`: worker threads, connection limits and the shutdown timeout.

use documented::DocumentedFields;
use kontiki_gateway::accept::AcceptOptions;
use serde::{Deserialize, Serialize};

/// Worker threads, connection limits and shutdown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct ServerOptions {
    /// Number of worker threads that serve requests. 0 ..= 1,024; default 0, which starts one per
    /// core.
    pub worker_threads: usize,
    /// Timeout for a graceful shutdown (transferring leaderships, stopping replicas), after which
    /// the process exits anyway. 1,000 ..= 600,000; default 30,000.
    pub stop_timeout_ms: u64,
    /// Incoming connections from clients.
    pub client: ClientOptions,
    /// Incoming connections from other nodes.
    pub peer: PeerOptions,
    /// Incoming connections to the HTTP port (console, metrics, health checks).
    pub http: PageOptions,
    /// Outgoing connections to other nodes.
    pub dial: DialOptions,
}

impl Default for ServerOptions {
    fn default() -> Self {
        Self {
            worker_threads: 0,
            stop_timeout_ms: 30_000,
            client: ClientOptions::default(),
            peer: PeerOptions::default(),
            http: PageOptions::default(),
            dial: DialOptions::default(),
        }
    }
}

/// Limits of each client listener. The limits per connection are in `[grpc]`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct ClientOptions {
    /// Maximum concurrent connections; additional ones are closed immediately. At least 1; default
    /// 16,384. Each uses a file descriptor.
    pub connections_max: usize,
    /// Time within which a new connection must send its first byte, or it is closed. At least 100;
    /// default 10,000.
    pub first_byte_ms: u64,
    /// Maximum HTTP/2 streams that a client has reset before the server accepted them. Above this
    /// limit the connection is closed. At least 1; default 64.
    pub resets_max: usize,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self { connections_max: 16_384, first_byte_ms: 10_000, resets_max: 64 }
    }
}

/// Limits of the peer listener, which serves other nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct PeerOptions {
    /// Maximum concurrent connections; additional ones are closed immediately. At least 1; default
    /// 1,024.
    pub connections_max: usize,
    /// Time within which a new connection must send its first byte, or it is closed. At least 100;
    /// default 10,000.
    pub first_byte_ms: u64,
    /// Maximum HTTP/2 streams that a peer has reset before this node accepted them. Above this
    /// limit the connection is closed. At least 1; default 1,024.
    pub resets_max: usize,
    /// Maximum concurrent HTTP/2 streams per connection; the peer queues additional requests. At
    /// least 1; default 1,024.
    pub streams_max: u32,
    /// HTTP/2 flow-control window per stream: unread bytes that a peer may send. 65,535 ..= 2^31 -
    /// 1; default 16 MiB.
    pub stream_window_bytes: u32,
    /// HTTP/2 flow-control window per connection: unread bytes that a peer may send. 65,535 ..=
    /// 2^31 - 1; default 32 MiB.
    pub connection_window_bytes: u32,
    /// Maximum size of a request's headers, in bytes. At least 1,024; default 16 KiB.
    pub header_bytes_max: u32,
    /// Interval between keepalive pings on an idle connection. At least 100; default 2,000.
    pub keepalive_ms: u64,
    /// Time to wait for the response to a keepalive ping before closing the connection. A ping may
    /// wait behind data. At least 100; default 15,000.
    pub keepalive_timeout_ms: u64,
}

impl Default for PeerOptions {
    fn default() -> Self {
        Self {
            connections_max: 1_024,
            first_byte_ms: 10_000,
            resets_max: 1_024,
            streams_max: 1_024,
            stream_window_bytes: kontiki_raft::PEER_WINDOW_BYTES,
            connection_window_bytes: 2 * kontiki_raft::PEER_WINDOW_BYTES,
            header_bytes_max: 16 << 10,
            keepalive_ms: 2_000,
            keepalive_timeout_ms: 15_000,
        }
    }
}

/// Limits of the HTTP port (console, metrics, health checks).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct PageOptions {
    /// Maximum concurrent connections; additional ones are closed immediately. At least 1; default
    /// 128.
    pub connections_max: usize,
    /// Timeout for receiving the headers of a request. Also limits the idle time between requests
    /// on a connection. At least 10; default 10,000.
    pub header_timeout_ms: u64,
    /// Maximum size of a request's headers, in bytes. The cookies of single sign-on take up to 25
    /// KiB. At least 8,192; default 32 KiB.
    pub header_bytes_max: usize,
    /// Maximum number of shards with per-shard series on `/metrics`, lowest ids first. Totals
    /// include all shards. Default 256.
    pub shards_max: usize,
}

impl Default for PageOptions {
    fn default() -> Self {
        Self {
            connections_max: 128,
            header_timeout_ms: 10_000,
            header_bytes_max: 32 << 10,
            shards_max: 256,
        }
    }
}

/// Settings of outgoing connections to other nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct DialOptions {
    /// Timeout of a connection attempt to one IP address, including handshakes but not the DNS
    /// lookup. At least 10; default 2,000.
    pub connect_timeout_ms: u64,
    /// Interval between keepalive pings. At least 100; default 2,000.
    pub keepalive_ms: u64,
    /// Time to wait for the response to a keepalive ping before closing the control connection;
    /// connections that carry data wait longer. At least 100; default 3,000.
    pub keepalive_timeout_ms: u64,
    /// HTTP/2 flow-control window per stream: unread response bytes that a peer may send. 65,535
    /// ..= 2^31 - 1; default 16 MiB.
    pub stream_window_bytes: u32,
    /// HTTP/2 flow-control window per connection: unread response bytes that a peer may send.
    /// 65,535 ..= 2^31 - 1; default 32 MiB.
    pub connection_window_bytes: u32,
    /// Maximum number of peer addresses with a cached connection. At least 1; default 1,024.
    pub addresses_max: usize,
}

impl Default for DialOptions {
    fn default() -> Self {
        Self {
            connect_timeout_ms: 2_000,
            keepalive_ms: 2_000,
            keepalive_timeout_ms: 3_000,
            stream_window_bytes: kontiki_raft::PEER_WINDOW_BYTES,
            connection_window_bytes: 2 * kontiki_raft::PEER_WINDOW_BYTES,
            addresses_max: 1_024,
        }
    }
}

const UNBOUNDED: u64 = u64::MAX;
const WINDOW_MIN: u64 = 65_535;
const WINDOW_MAX: u64 = (1 << 31) - 1;

/// A setting's key, value, minimum and maximum.
type RangeCheck = (&'static str, u64, u64, u64);

impl ServerOptions {
    /// Checks every setting against its documented range.
    ///
    /// # Errors
    /// Returns the key and error message of the first setting that is out of range.
    pub fn validate(&self) -> Result<(), (String, String)> {
        let own: [RangeCheck; 2] = [
            ("worker_threads", self.worker_threads as u64, 0, 1_024),
            ("stop_timeout_ms", self.stop_timeout_ms, 1_000, 600_000),
        ];
        in_range("", &own)?;
        let client = &self.client;
        let clients: [RangeCheck; 3] = [
            ("connections_max", client.connections_max as u64, 1, UNBOUNDED),
            ("first_byte_ms", client.first_byte_ms, 100, UNBOUNDED),
            ("resets_max", client.resets_max as u64, 1, UNBOUNDED),
        ];
        in_range("client.", &clients)?;
        in_range("peer.", &self.peer.range_checks())?;
        let http = &self.http;
        let pages: [RangeCheck; 3] = [
            ("connections_max", http.connections_max as u64, 1, UNBOUNDED),
            ("header_timeout_ms", http.header_timeout_ms, 10, UNBOUNDED),
            ("header_bytes_max", http.header_bytes_max as u64, 8_192, UNBOUNDED),
        ];
        in_range("http.", &pages)?;
        let dial = &self.dial;
        let dials: [RangeCheck; 6] = [
            ("connect_timeout_ms", dial.connect_timeout_ms, 10, UNBOUNDED),
            ("keepalive_ms", dial.keepalive_ms, 100, UNBOUNDED),
            ("keepalive_timeout_ms", dial.keepalive_timeout_ms, 100, UNBOUNDED),
            ("stream_window_bytes", dial.stream_window_bytes.into(), WINDOW_MIN, WINDOW_MAX),
            (
                "connection_window_bytes",
                dial.connection_window_bytes.into(),
                WINDOW_MIN,
                WINDOW_MAX,
            ),
            ("addresses_max", dial.addresses_max as u64, 1, UNBOUNDED),
        ];
        in_range("dial.", &dials)
    }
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

    fn range_checks(&self) -> [RangeCheck; 9] {
        [
            ("connections_max", self.connections_max as u64, 1, UNBOUNDED),
            ("first_byte_ms", self.first_byte_ms, 100, UNBOUNDED),
            ("streams_max", self.streams_max.into(), 1, UNBOUNDED),
            ("stream_window_bytes", self.stream_window_bytes.into(), WINDOW_MIN, WINDOW_MAX),
            (
                "connection_window_bytes",
                self.connection_window_bytes.into(),
                WINDOW_MIN,
                WINDOW_MAX,
            ),
            ("header_bytes_max", self.header_bytes_max.into(), 1_024, UNBOUNDED),
            ("resets_max", self.resets_max as u64, 1, UNBOUNDED),
            ("keepalive_ms", self.keepalive_ms, 100, UNBOUNDED),
            ("keepalive_timeout_ms", self.keepalive_timeout_ms, 100, UNBOUNDED),
        ]
    }
}

/// Fails with the key and error message of the first setting that is out of range.
pub fn in_range(prefix: &str, range_checks: &[RangeCheck]) -> Result<(), (String, String)> {
    let violation = range_checks.iter().find(|(_, value, low, high)| value < low || value > high);
    let Some((key, value, low, high)) = violation else { return Ok(()) };
    let rule =
        if *high == UNBOUNDED { format!("{low} or more") } else { format!("{low} to {high}") };
    Err((format!("{prefix}{key}"), format!("= {value}: must be {rule}")))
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
