//! The default of `--bootstrap`: port 9640, plus the other nodes of a running `kontiki dev`.
//!
//! `kontiki dev` announces its base port and node count in the name of a Unix socket. Scanning
//! ports instead could send credentials to an unrelated service.

use std::io;

use tokio::net::{UnixListener, UnixStream};

/// Default client port of a node, and of the first node of `kontiki dev`.
pub const BASE_PORT: u16 = 9640;
/// Distance between the client ports of consecutive nodes of `kontiki dev`.
pub const BLOCK: u16 = 10;
/// Maximum number of nodes of `kontiki dev`.
pub const NODES_MAX: u16 = 9;

fn socket_name(base_port: u16, nodes: u16) -> String {
    format!("kontiki-dev-{base_port}-{nodes}")
}

/// Lets other `kontiki` commands discover this `kontiki dev` cluster, for as long as the Tokio
/// runtime runs.
pub fn announce(base_port: u16, nodes: u16) -> io::Result<()> {
    let listener = kontiki_platform::bind_named_socket(&socket_name(base_port, nodes))?;
    listener.set_nonblocking(true)?;
    let listener = UnixListener::from_std(listener)?;
    // Accept and immediately drop connections, so that the listen backlog never fills up.
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    Ok(())
}

/// Returns the client addresses of the `kontiki dev` cluster that the current user runs at
/// `base_port`. If there is none, returns only the local address with that port.
pub(super) async fn addresses(base_port: u16) -> Vec<String> {
    let uid = rustix::process::geteuid().as_raw();
    let mut nodes = 1;
    for count in 2..=NODES_MAX {
        let Ok(address) = kontiki_platform::named_socket(&socket_name(base_port, count)) else {
            break;
        };
        let stream = UnixStream::connect_addr(&address.into()).await;
        // Any user can bind the name, so trust it only if its process belongs to the current user.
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
        // The socket's name contains the port and is visible to the whole machine, so concurrent
        // test processes must use different ports.
        let port = u16::try_from(std::process::id() % 1_000).unwrap() + 1;
        let address = |offset: u16| format!("127.0.0.1:{}", port + offset);
        assert_eq!(addresses(port).await, [address(0)]);
        announce(port, 5).unwrap();
        assert_eq!(addresses(port).await, [0, 10, 20, 30, 40].map(address));
    }
}
