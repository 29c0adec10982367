//! Tests the migration from plain text to TLS and a peer secret in three rolling restarts (rounds).
//! Each node must interoperate with nodes that are one round ahead or behind.

use std::path::Path;

use kontiki_gateway::accept::{AcceptOptions, Acceptor};
use kontiki_gateway::connections::ConnectionMetrics;
use kontiki_gateway::tls::{ListenerKind, PlainText, TlsOptions};
use kontiki_raft::Dialer as _;
use tonic::client::GrpcService as _;
use tonic::service::Routes;
use tonic::transport::Server;

use crate::authority;
use crate::config::Config;
use crate::net::TransportSecurity;
use crate::net::dial::{DialOptions, PeerDialer};

/// Returns a node's transport security before the migration and after each of the three rounds.
fn security_by_round(dir: &Path) -> [TransportSecurity; 4] {
    std::fs::write(dir.join("secret"), "correct horse battery").expect("the directory is writable");
    let issued = authority::issue(dir).expect("the directory is writable");
    [None, Some(PlainText::Preferred), Some(PlainText::Accepted), Some(PlainText::Refused)].map(
        |round| {
            let mut config = Config::default();
            if let Some(plain_text) = round {
                config.tls = TlsOptions { plain_text, ..issued.clone() };
                config.access.peer_secret_file = Some(dir.join("secret"));
            }
            TransportSecurity::load(&config).expect("the files are valid")
        },
    )
}

async fn can_connect(dialer: &TransportSecurity, listener: &TransportSecurity) -> bool {
    let options = AcceptOptions::new(8, 60_000);
    let acceptor =
        Acceptor::bind("test", "127.0.0.1:0", options, ConnectionMetrics::default()).await;
    let acceptor = acceptor
        .expect("a port is free")
        .with_security(listener.default_guard(ListenerKind::Nodes));
    let address = acceptor.address().expect("the listener is bound").to_string();
    let server = Server::builder().add_routes(Routes::default());
    let serving = tokio::spawn(server.serve_with_incoming(acceptor.into_stream()));
    let peers = PeerDialer::new(DialOptions::default(), dialer.default_guard(ListenerKind::Nodes));
    let mut channel = peers.dial(&address);
    let ready = std::future::poll_fn(|context| channel.poll_ready(context)).await;
    let connected = ready.is_ok() && channel.call(http::Request::default()).await.is_ok();
    serving.abort();
    connected
}

#[tokio::test]
async fn nodes_in_adjacent_rounds_can_connect() {
    let dir = tempfile::tempdir().expect("temp dir is created");
    let rounds = security_by_round(dir.path());
    for (dialer_round, dialer) in rounds.iter().enumerate() {
        for (listener_round, listener) in rounds.iter().enumerate() {
            let connected = can_connect(dialer, listener).await;
            match dialer_round.abs_diff(listener_round) {
                0 | 1 => assert!(
                    connected,
                    "round {dialer_round} cannot connect to round {listener_round}"
                ),
                3 => assert!(
                    !connected,
                    "round {dialer_round} can connect to round {listener_round}"
                ),
                _ => {}
            }
        }
    }
}
