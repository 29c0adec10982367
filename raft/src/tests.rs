//! Test fixtures: nodes with in-memory storage and real connections.

pub(crate) mod cluster;
mod costs;
mod overload;
pub(crate) mod pipes;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::stream;
use kontiki_storage::Accounting;
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use kontiki_storage::memory::{Disk, MemoryEngine};
use tokio::net::TcpListener;
use tonic::transport::{Channel, Endpoint, Server};

use crate::conformance::{NO_COMMANDS, Stateless};
use crate::host::Dialer;
use crate::machine::{Machine, MachineFactory};
use crate::node::{RaftNode, RaftNodeConfig};
use crate::{Metrics, NoProbe, Options, Shard};

struct PlaintextDialer;

impl Dialer for PlaintextDialer {
    fn dial(&self, address: &str) -> Channel {
        Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy()
    }
}

impl MachineFactory for Stateless {
    fn create(&self, _: ShardId) -> Box<dyn Machine> {
        Box::new(*self)
    }
}

/// Returns the dependencies of a test node whose state machines accept no commands.
pub(crate) fn config(node: NodeId, disk: &Disk) -> RaftNodeConfig {
    let engine = MemoryEngine::open(disk);
    RaftNodeConfig {
        node,
        options: Options::default(),
        accounting: Arc::new(Accounting::open(engine.as_ref()).unwrap()),
        engine,
        payloads: disk.open_payloads(),
        dialer: Arc::new(PlaintextDialer),
        machines: Arc::new(NO_COMMANDS),
        clock: Arc::new(|| 0),
        fatal: Arc::new(|error| panic!("{error:?}")),
        probe: Arc::new(NoProbe),
        metrics: Metrics::default(),
    }
}

/// Starts a node and its background task that writes the Raft logs. Does not open its replicas.
pub(crate) fn start(config: RaftNodeConfig) -> RaftNode {
    let (node, committer) = RaftNode::start(config).unwrap();
    tokio::spawn(committer.run());
    node
}

/// Starts a node as a member of a cluster. The caller serves its incoming connections.
pub(crate) fn start_with_peers(
    config: RaftNodeConfig,
    peers: &BTreeMap<NodeId, String>,
) -> RaftNode {
    let node = start(config);
    node.set_cluster("test");
    node.set_peers(peers);
    node
}

/// Creates a shard with its only replica on `node`, and waits until that replica is the leader.
pub(crate) async fn lead(node: &RaftNode, id: ShardId) -> Shard {
    let replica = ReplicaId::new(node.node(), 1);
    let shard = node.create_replica(id, replica).await.unwrap();
    node.initialize(id, &[replica]).await.unwrap();
    shard.watch().wait_for(|role| role.ready).await.unwrap();
    shard
}

/// Starts a node that serves Raft on `listener`, without opening its replicas.
pub(crate) fn serve(
    config: RaftNodeConfig,
    listener: TcpListener,
    peers: &BTreeMap<NodeId, String>,
) -> RaftNode {
    let node = start_with_peers(config, peers);
    let incoming = stream::unfold(listener, |listener| async move {
        let accepted = listener.accept().await.map(|(connection, _)| connection);
        Some((accepted.inspect(|it| it.set_nodelay(true).unwrap()), listener))
    });
    tokio::spawn(Server::builder().add_service(node.service()).serve_with_incoming(incoming));
    node
}
