//! Tests the migration from plain text to TLS and a peer secret in three rolling restarts (rounds).
//! Each node must interoperate with nodes that are one round ahead or behind.

use std::path::Path;

use kontiki_gateway::accept::{AcceptOptions, Acceptor};
use kontiki_gateway::connections::Connections;
use kontiki_gateway::tls::{PlainText, Purpose, TlsOptions};
use kontiki_raft::Dialer as _;
use tonic::client::GrpcService as _;
use tonic::service::Routes;
use tonic::transport::Server;

use super::{DialOptions, Peers};
use crate::authority;
use crate::config::Config;
use crate::net::Guards;

/// Returns a node's transport security before the migration and after each of the three rounds.
fn guards(folder: &Path) -> [Guards; 4] {
    std::fs::write(folder.join("secret"), "correct horse battery")
        .expect("the directory is writable");
    let issued = authority::issue(folder).expect("the directory is writable");
    [None, Some(PlainText::Preferred), Some(PlainText::Accepted), Some(PlainText::Refused)].map(
        |round| {
            let mut config = Config::default();
            if let Some(plain_text) = round {
                config.tls = TlsOptions { plain_text, ..issued.clone() };
                config.access.peer_secret_file = Some(folder.join("secret"));
            }
            Guards::load(&config).expect("the files are valid")
        },
    )
}

async fn reaches(dialer: &Guards, listener: &Guards) -> bool {
    let options = AcceptOptions::new(8, 60_000);
    let acceptor = Acceptor::bind("test", "127.0.0.1:0", options, Connections::default()).await;
    let acceptor = acceptor.expect("a port is free").guarded(listener.own(Purpose::Nodes));
    let address = acceptor.address().expect("the listener is bound").to_string();
    let server = Server::builder().add_routes(Routes::default());
    let serving = tokio::spawn(server.serve_with_incoming(acceptor.into_stream()));
    let peers = Peers::new(DialOptions::default(), dialer.own(Purpose::Nodes));
    let mut channel = peers.dial(&address);
    let ready = std::future::poll_fn(|context| channel.poll_ready(context)).await;
    let answered = ready.is_ok() && channel.call(http::Request::default()).await.is_ok();
    serving.abort();
    answered
}

#[tokio::test]
async fn nodes_of_neighbouring_rounds_talk_to_each_other() {
    let folder = tempfile::tempdir().expect("temp dir is created");
    let rounds = guards(folder.path());
    for (here, dialer) in rounds.iter().enumerate() {
        for (there, listener) in rounds.iter().enumerate() {
            let answered = reaches(dialer, listener).await;
            match here.abs_diff(there) {
                0 | 1 => assert!(answered, "round {here} cannot connect to round {there}"),
                3 => assert!(!answered, "round {here} can connect to round {there}"),
                _ => {}
            }
        }
    }
}
