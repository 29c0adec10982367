//! The default of `--bootstrap`: port 9640, plus the other nodes of a running `kontiki dev`.
//!
//! `kontiki dev` listens on an abstract Unix socket whose name contains its base port and number of
//! nodes. The socket disappears with the process, so it is never stale. Commands do not probe
//! ports, because another service or cluster there would receive their credentials and requests.

use std::io;

use tokio::net::{UnixListener, UnixStream};

/// Default client port of a node, and of the first node of `kontiki dev`.
pub const BASE_PORT: u16 = 9640;
/// Distance between the client ports of consecutive nodes of `kontiki dev`.
pub const BLOCK: u16 = 10;
/// Maximum number of nodes of `kontiki dev`.
pub const NODES_MAX: u16 = 9;

fn socket_name(base_port: u16, nodes: u16) -> String {
    format!("\0kontiki-dev-{base_port}-{nodes}")
}

/// Announces a development cluster to commands until the Tokio runtime shuts down.
///
/// # Errors
/// The socket cannot be bound.
pub fn announce(base_port: u16, nodes: u16) -> io::Result<()> {
    let listener = UnixListener::bind(socket_name(base_port, nodes))?;
    // Accepting keeps the backlog from filling up. No data is exchanged.
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    Ok(())
}

/// Returns the client addresses of this user's development cluster at `base_port`, or only the
/// address of `base_port` if there is no such cluster.
pub(super) async fn addresses(base_port: u16) -> Vec<String> {
    let uid = rustix::process::geteuid().as_raw();
    let mut nodes = 1;
    for count in 2..=NODES_MAX {
        let stream = UnixStream::connect(socket_name(base_port, count)).await;
        // Abstract sockets have no permissions: any user can bind the name.
        if stream.and_then(|stream| stream.peer_cred()).is_ok_and(|peer| peer.uid() == uid) {
            nodes = count;
            break;
        }
    }
    (0..nodes).map(|index| format!("127.0.0.1:{}", base_port + index * BLOCK)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn further_addresses_are_used_only_if_a_cluster_is_announced() {
        // Socket names are global, so each test process needs a port of its own.
        let port = u16::try_from(std::process::id() % 1_000).unwrap() + 1;
        let address = |offset: u16| format!("127.0.0.1:{}", port + offset);
        assert_eq!(addresses(port).await, [address(0)]);
        announce(port, 5).unwrap();
        assert_eq!(addresses(port).await, [0, 10, 20, 30, 40].map(address));
    }
}
