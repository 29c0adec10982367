//! TCP proxies in front of the nodes, which inject the network faults without privileges.
//!
//! The proxies take over the public client ports. Each node also dials each peer through a separate
//! proxy, because a connection's source address does not tell which node opened it.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use anyhow::Context as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::dev::node::Node;
use crate::dev::ports::Ports;

/// Interval between attempts to reach a node's closed port.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// Buffer size of each direction of a connection.
const BUFFER_BYTES: usize = 16 << 10;

/// The current network faults. Blocked bytes are delayed, as by TCP's retransmissions.
#[derive(Debug, Default)]
pub struct Network {
    /// Ids of the nodes whose traffic with other nodes is blocked.
    pub isolated: Vec<u16>,
    /// Whether the traffic from nodes to clients is blocked.
    pub blocks_responses: bool,
    /// Each increase closes all client connections.
    disconnects: u64,
}

impl Network {
    /// Ends the faults. Blocked responses are lost with their connections.
    pub fn heal(&mut self) {
        *self = Self {
            disconnects: self.disconnects + u64::from(self.blocks_responses),
            ..Self::default()
        };
    }
}

/// The connections of one proxy.
struct Route {
    listen: SocketAddrV4,
    target: SocketAddrV4,
    /// Ids of the two nodes; `None` for the connections of clients.
    peers: Option<[u16; 2]>,
}

/// Starts the proxies, and adds their addresses to the arguments of the nodes.
pub async fn insert(nodes: &mut [Node], ports: &Ports) -> anyhow::Result<watch::Sender<Network>> {
    let local = |port| SocketAddrV4::new(Ipv4Addr::LOCALHOST, port);
    let private = || -> anyhow::Result<SocketAddrV4> {
        loop {
            let address = kontiki_bench::harness::ports::free()?;
            if !ports.claimed.contains(&address.port()) {
                return Ok(address);
            }
        }
    };
    let mut routes = Vec::new();
    for (index, node) in nodes.iter_mut().enumerate() {
        let gateways = ports.gateways.iter().map(|(gateway, ports)| (gateway.name, ports));
        for (name, public) in gateways.chain([("client", &ports.clients)]) {
            let Some(listen) = public.get(index).copied().map(local) else { continue };
            let (flag, target) = (format!("--{name}-listen="), private()?);
            node.arguments.retain(|argument| !argument.starts_with(&flag));
            node.arguments.push(format!("{flag}{target}"));
            if matches!(name, "client" | "kafka" | "kurrentdb") {
                node.arguments.push(format!("--{name}-advertise={listen}"));
            }
            routes.push(Route { listen, target, peers: None });
        }
        let id = node.id;
        for (peer, port) in (1_u16..).zip(&ports.clients).filter(|(peer, _)| *peer != id) {
            let (listen, target) = (private()?, local(port + 1));
            node.arguments.push(format!("--dev-peer-proxy={target}={listen}"));
            routes.push(Route { listen, target, peers: Some([id, peer]) });
        }
    }
    let (network, receiver) = watch::channel(Network::default());
    for route in routes {
        let listener = TcpListener::bind(route.listen).await;
        let listener = listener.with_context(|| format!("cannot listen on {}", route.listen))?;
        tokio::spawn(serve(listener, route, receiver.clone()));
    }
    Ok(network)
}

async fn serve(mut listener: TcpListener, route: Route, network: watch::Receiver<Network>) {
    loop {
        if let Ok((client, _)) = listener.accept().await
            && let Ok(node) = TcpStream::connect(route.target).await
        {
            tokio::spawn(relay(client, node, route.peers, network.clone()));
            continue;
        }
        // Refuse connections while the node does: only then do clients know that nothing was sent.
        drop(listener);
        listener = loop {
            tokio::time::sleep(RETRY_INTERVAL).await;
            if TcpStream::connect(route.target).await.is_ok()
                && let Ok(reopened) = TcpListener::bind(route.listen).await
            {
                break reopened;
            }
        };
    }
}

async fn relay(
    mut client: TcpStream,
    mut node: TcpStream,
    peers: Option<[u16; 2]>,
    mut network: watch::Receiver<Network>,
) {
    let _ = (client.set_nodelay(true), node.set_nodelay(true));
    let ((from_client, to_client), (from_node, to_node)) = (client.split(), node.split());
    let requests = copy(from_client, to_node, peers, false, network.clone());
    let responses = copy(from_node, to_client, peers, peers.is_none(), network.clone());
    let opened = network.borrow().disconnects;
    let is_closed = move |now: &Network| peers.is_none() && now.disconnects != opened;
    tokio::select! {
        // The disconnect must come before the responses that it unblocks.
        biased;
        _ = async { network.wait_for(is_closed).await.is_ok() } => {}
        _ = futures_util::future::try_join(requests, responses) => {}
    }
}

async fn copy(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    peers: Option<[u16; 2]>,
    is_to_client: bool,
    mut network: watch::Receiver<Network>,
) -> io::Result<()> {
    let is_open = move |now: &Network| match peers {
        Some(ids) => !ids.iter().any(|id| now.isolated.contains(id)),
        None => !(is_to_client && now.blocks_responses),
    };
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let count = from.read(&mut buffer).await?;
        if network.wait_for(is_open).await.is_err() || count == 0 {
            return to.shutdown().await;
        }
        to.write_all(&buffer[..count]).await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns both ends of a connection through a new proxy.
    async fn connect(peers: Option<[u16; 2]>, network: &watch::Sender<Network>) -> [TcpStream; 2] {
        let free = || kontiki_bench::harness::ports::free().unwrap();
        let (listen, target) = (free(), free());
        let node = TcpListener::bind(target).await.unwrap();
        let listener = TcpListener::bind(listen).await.unwrap();
        tokio::spawn(serve(listener, Route { listen, target, peers }, network.subscribe()));
        [TcpStream::connect(listen).await.unwrap(), node.accept().await.unwrap().0]
    }

    async fn transfer(from: &mut TcpStream, to: &mut TcpStream) -> io::Result<u8> {
        from.write_u8(7).await?;
        to.read_u8().await
    }

    /// Sends a byte each way, so that the proxies have handled all earlier bytes.
    async fn round_trip([dialer, listener]: &mut [TcpStream; 2]) {
        assert_eq!(transfer(dialer, listener).await.unwrap(), 7);
        assert_eq!(transfer(listener, dialer).await.unwrap(), 7);
    }

    #[tokio::test]
    async fn a_disconnect_delivers_requests_loses_responses_and_spares_peers() {
        let network = watch::Sender::new(Network::default());
        let [mut client, mut node] = connect(None, &network).await;
        let mut link = connect(Some([1, 2]), &network).await;
        network.send_modify(|now| now.blocks_responses = true);
        assert_eq!(transfer(&mut client, &mut node).await.unwrap(), 7);
        node.write_u8(8).await.unwrap();
        round_trip(&mut link).await;
        network.send_modify(Network::heal);
        assert!(client.read_u8().await.is_err());
        round_trip(&mut link).await;
        round_trip(&mut connect(None, &network).await).await;
    }

    #[tokio::test]
    async fn isolation_blocks_both_directions_of_connections_from_and_to_the_node() {
        let network = watch::Sender::new(Network { isolated: vec![1], ..Network::default() });
        let mut ends = Vec::from(connect(Some([1, 2]), &network).await);
        ends.extend(connect(Some([3, 1]), &network).await);
        for end in &mut ends {
            end.write_u8(8).await.unwrap();
        }
        round_trip(&mut connect(Some([2, 3]), &network).await).await;
        round_trip(&mut connect(None, &network).await).await;
        assert!(ends.iter().all(|end| end.try_read(&mut [0]).is_err()));
        network.send_modify(Network::heal);
        for end in &mut ends {
            assert_eq!(end.read_u8().await.unwrap(), 8);
        }
    }
}
