//! Configures the servers behind the listeners: gRPC for clients and peers, and HTTP.

use std::time::Duration;

use tonic::transport::Server;

use crate::config::{ClientOptions, PageOptions, PeerOptions};
use crate::telemetry;

/// The largest HTTP/2 frame that a peer may send. Each frame costs a write and two reads, so the
/// default of 16 KiB needs eight times the system calls for large entries.
const PEER_FRAME_BYTES_MAX: u32 = 128 << 10;

/// Returns the limits of the HTTP server.
pub fn http_limits(options: &PageOptions) -> kontiki_console::Limits {
    let header_timeout = Duration::from_millis(options.header_timeout_ms);
    kontiki_console::Limits { header_timeout, header_bytes_max: options.header_bytes_max }
}

/// Builds the gRPC server for clients.
pub fn client_server(options: &ClientOptions, grpc: &kontiki_grpc::Options) -> Server {
    let server = kontiki_grpc::configure(Server::builder(), grpc);
    server
        .http2_max_pending_accept_reset_streams(Some(options.resets_max))
        .trace_fn(telemetry::request_span)
}

/// Builds the gRPC server for other nodes.
pub fn peer_server(options: &PeerOptions) -> Server {
    Server::builder()
        .max_concurrent_streams(options.streams_max)
        .max_frame_size(PEER_FRAME_BYTES_MAX)
        .initial_stream_window_size(options.stream_window_bytes)
        .initial_connection_window_size(options.connection_window_bytes)
        .http2_max_header_list_size(options.header_bytes_max)
        .http2_max_pending_accept_reset_streams(Some(options.resets_max))
        .http2_keepalive_interval(Some(Duration::from_millis(options.keepalive_ms)))
        .http2_keepalive_timeout(Some(Duration::from_millis(options.keepalive_timeout_ms)))
}
