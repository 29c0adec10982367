//! Nodes with one shard on in-memory connections, for tests with a paused clock.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use hyper_util::rt::TokioIo;
use kontiki_storage::id::{NodeId, ReplicaId};
use kontiki_storage::memory::{Device, Disk};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex, split};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint, Server, Uri};

use super::cluster::SHARD;
use crate::conformance::Stateless;
use crate::{Dialer, RaftNode, RaftNodeConfig, Shard, TaskGroup, tests};

pub(crate) const UNLIMITED: u32 = u32::MAX;
/// The longest delay of one read, at any rate above 0.
const DELAY_MAX: Duration = Duration::from_millis(400);

const ECHO: Stateless = Stateless(|command| Ok(command.clone()));

/// The dialer of one node.
struct Pipes {
    /// For each address, a channel that hands new connections to its node.
    listeners: BTreeMap<String, mpsc::Sender<DuplexStream>>,
    /// For each address, the rates of the control and the data connections.
    rates: BTreeMap<String, [watch::Sender<u32>; 2]>,
}

impl Pipes {
    fn channel(&self, address: &str, rate: watch::Receiver<u32>) -> Channel {
        let listener = self.listeners[address].clone();
        let connect = tower::service_fn(move |_: Uri| {
            let ((client, near), (far, server)) = (duplex(1 << 20), duplex(1 << 20));
            tokio::spawn(relay(near, far, rate.clone()));
            let sent = listener.try_send(server).map_err(|_| io::Error::other("no listener"));
            std::future::ready(sent.map(|()| TokioIo::new(client)))
        });
        Endpoint::from_static("http://pipe")
            .executor(TaskGroup::default())
            .connect_with_connector_lazy(connect)
    }
}

impl Dialer for Pipes {
    fn dial(&self, address: &str) -> Channel {
        self.channel(address, self.rates[address][0].subscribe())
    }

    fn dial_dedicated(&self, address: &str) -> Channel {
        self.channel(address, self.rates[address][1].subscribe())
    }
}

/// Forwards requests at `rate`, and responses at once.
async fn relay(near: DuplexStream, far: DuplexStream, mut rate: watch::Receiver<u32>) {
    let ((mut requests, mut client), (mut responses, mut server)) = (split(near), split(far));
    let forward = async {
        let mut buffer = vec![0; 16 << 10];
        while let count @ 1.. = requests.read(&mut buffer).await.ok()? {
            let rate = *rate.wait_for(|rate| *rate > 0).await.ok()?;
            if rate != UNLIMITED {
                sleep((Duration::from_secs(count as u64) / rate).min(DELAY_MAX)).await;
            }
            server.write_all(&buffer[..count]).await.ok()?;
        }
        Some(())
    };
    tokio::select! {
        biased;
        _ = forward => {}
        _ = tokio::io::copy(&mut responses, &mut client) => {}
    }
}

pub(crate) struct TestNode {
    pub(crate) raft: RaftNode,
    pub(crate) shard: Shard,
    pub(crate) disk: Disk,
    pipes: Arc<Pipes>,
}

impl TestNode {
    /// Limits each connection that this node has opened, in bytes per second. 0 blocks it.
    pub(crate) fn set_rates(&self, control: u32, data: u32) {
        for [control_rate, data_rate] in self.pipes.rates.values() {
            control_rate.send_replace(control);
            data_rate.send_replace(data);
        }
    }

    /// Like [`set_rates`](Self::set_rates), for the connections to one node.
    pub(crate) fn set_rates_to(&self, peer: &Self, control: u32, data: u32) {
        let [control_rate, data_rate] = &self.pipes.rates[&peer.raft.node().0.to_string()];
        control_rate.send_replace(control);
        data_rate.send_replace(data);
    }

    pub(crate) fn delay_syncs(&self, delay: Duration) {
        self.disk.faults().set_sync_delay(Device::Rows, delay);
    }

    pub(crate) fn submit(&self) -> crate::Pending {
        self.shard.submit(Bytes::from_static(b"x"), Vec::new())
    }

    /// Writes one command, retrying until it is applied. A leader may reject writes until it has
    /// its lease.
    pub(crate) async fn write(&self) -> crate::Applied {
        loop {
            match self.submit().await {
                Ok(applied) => return applied,
                Err(_) => sleep(Duration::from_millis(50)).await,
            }
        }
    }
}

/// Starts nodes with one shard, whose leader is the first node.
pub(crate) async fn cluster(count: u32) -> Vec<TestNode> {
    let peers: BTreeMap<NodeId, String> = (1..=count).map(|n| (NodeId(n), n.to_string())).collect();
    let (senders, listeners): (Vec<_>, Vec<_>) = (0..count).map(|_| mpsc::channel(16)).unzip();
    let mut nodes = Vec::new();
    for (id, mut listener) in peers.keys().copied().zip(listeners) {
        let rates = |address: &String| (address.clone(), [UNLIMITED; 2].map(watch::Sender::new));
        let pipes = Arc::new(Pipes {
            listeners: peers.values().cloned().zip(senders.clone()).collect(),
            rates: peers.values().map(rates).collect(),
        });
        let disk = Disk::new();
        let config = tests::config(id, &disk);
        let config = RaftNodeConfig { dialer: pipes.clone(), machines: Arc::new(ECHO), ..config };
        let raft = tests::start_with_peers(config, &peers);
        let incoming = stream::poll_fn(move |context| {
            listener.poll_recv(context).map(|pipe| pipe.map(Ok::<_, std::io::Error>))
        });
        tokio::spawn(Server::builder().add_service(raft.service()).serve_with_incoming(incoming));
        let shard = raft.create_replica(SHARD, ReplicaId::new(id, 1)).await.unwrap();
        nodes.push(TestNode { raft, shard, disk, pipes });
    }
    sleep(Duration::from_secs(2)).await;
    let voters: Vec<ReplicaId> = nodes.iter().map(|node| node.shard.replica()).collect();
    nodes[0].raft.initialize(SHARD, &voters).await.unwrap();
    timeout(Duration::from_secs(10), nodes[0].write()).await.expect("the first node leads");
    sleep(Duration::from_secs(1)).await;
    nodes
}
