//! Nodes in memory with real connections, for the tests of this crate.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::stream;
use kontiki_storage::Accounting;
use kontiki_storage::id::{NodeId, ShardId};
use kontiki_storage::memory::{Disk, MemoryEngine, MemoryPayloads};
use tokio::net::TcpListener;
use tonic::transport::{Channel, Endpoint, Server};

use crate::conformance::Nothing;
use crate::host::Dialer;
use crate::machine::{Machine, MachineFactory};
use crate::node::{RaftNode, Start};
use crate::{Metrics, NoProbe, Options};

struct Plain;

impl Dialer for Plain {
    fn dial(&self, address: &str) -> Channel {
        Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy()
    }
}

impl MachineFactory for Plain {
    fn create(&self, _: ShardId) -> Box<dyn Machine> {
        Box::new(Nothing)
    }
}

/// The parts of a node whose state machines take no commands.
pub(crate) fn parts(node: NodeId, disk: &Disk) -> Start {
    let engine = MemoryEngine::open(disk);
    Start {
        node,
        options: Options::default(),
        accounting: Arc::new(Accounting::open(engine.as_ref()).unwrap()),
        engine,
        payloads: MemoryPayloads::open(disk, kontiki_storage::memory::Options::default()),
        dialer: Arc::new(Plain),
        machines: Arc::new(Plain),
        clock: Arc::new(|| 0),
        fatal: Arc::new(|error| panic!("{error:?}")),
        probe: Arc::new(NoProbe),
        metrics: Metrics::default(),
    }
}

/// Starts a node, without opening its replicas.
pub(crate) fn serve(
    parts: Start,
    listener: TcpListener,
    peers: &BTreeMap<NodeId, String>,
) -> RaftNode {
    let (node, committer) = RaftNode::start(parts).unwrap();
    tokio::spawn(committer.run());
    node.set_cluster("test");
    node.set_peers(peers);
    let incoming = stream::unfold(listener, |listener| async move {
        let accepted = listener.accept().await.map(|(connection, _)| connection);
        Some((accepted, listener))
    });
    tokio::spawn(Server::builder().add_service(node.service()).serve_with_incoming(incoming));
    node
}
