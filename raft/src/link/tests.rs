//! Link tests between real nodes: stale DNS names, partial network partitions and snapshots.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream;
use kontiki_proto::node::SnapshotPart;
use kontiki_proto::node::raft_client::RaftClient;
use kontiki_proto::node::snapshot_part::Head;
use kontiki_storage::id::{NodeId, Offset, PartitionId, ReplicaId, ShardId};
use kontiki_storage::memory::Disk;
use kontiki_storage::{Family, WriteBatch, key};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tonic::transport::{Channel, Endpoint};

use super::is_misdirected;
use crate::types::{SnapshotMeta, Vote};
use crate::{Dialer, RaftNode, RaftNodeConfig, codec, tests};

/// A test dialer with a fake DNS table. Like the real dialer, it resolves a host name only once per
/// gRPC channel.
#[derive(Default)]
struct Resolver {
    names: Mutex<BTreeMap<String, String>>,
    channels: Mutex<BTreeMap<String, Channel>>,
}

impl Resolver {
    fn set_address(&self, name: &str, address: &str) {
        self.names.lock().insert(name.to_owned(), format!("http://{address}"));
    }
}

impl Dialer for Resolver {
    fn dial(&self, name: &str) -> Channel {
        let uri = self.names.lock()[name].clone();
        let connect = || Endpoint::from_shared(uri).unwrap().connect_lazy();
        self.channels.lock().entry(name.to_owned()).or_insert_with(connect).clone()
    }

    fn evict(&self, name: &str) {
        self.channels.lock().remove(name);
    }
}

async fn eventually(condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), wait).await.unwrap();
}

fn config(node: u32) -> RaftNodeConfig {
    tests::config(NodeId(node), &Disk::new())
}

/// Starts a node without peers and returns it with its address.
async fn start(config: RaftNodeConfig) -> (RaftNode, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let node = tests::serve(config, listener, &BTreeMap::new());
    node.open_replicas().await.unwrap();
    (node, address)
}

#[tokio::test]
async fn link_to_the_wrong_node_is_redialed() {
    let resolver = Arc::new(Resolver::default());
    let (one, _) = start(RaftNodeConfig { dialer: resolver.clone(), ..config(1) }).await;
    let ((_two, right), (_three, wrong)) = (start(config(2)).await, start(config(3)).await);
    resolver.set_address("two", &wrong);
    resolver.dial("two");
    resolver.set_address("two", &right);
    one.set_peers(&BTreeMap::from([(NodeId(2), "two".to_owned())]));
    eventually(|| one.reachable(NodeId(2))).await;
}

#[tokio::test]
async fn misdirected_call_is_rejected_and_the_next_call_redials() {
    let resolver = Arc::new(Resolver::default());
    let (one, _) = start(RaftNodeConfig { dialer: resolver.clone(), ..config(1) }).await;
    let ((_two, right), (_three, other_node)) = (start(config(2)).await, start(config(3)).await);
    let (foreign, other_cluster) = start(config(2)).await;
    foreign.set_cluster("other");
    for (address, is_wrong) in [(other_node, true), (other_cluster, true), (right, false)] {
        resolver.set_address("two", &address);
        let mut client = RaftClient::new(one.peer_channel(NodeId(2), "two", resolver.dial("two")));
        let status = client.snapshot(stream::iter([SnapshotPart::default()])).await.unwrap_err();
        assert_eq!(is_misdirected(&status), is_wrong, "{status}");
    }
}

#[tokio::test]
async fn a_replica_too_corrupt_to_receive_a_snapshot_fails_and_can_be_replaced() {
    const SHARD: ShardId = ShardId(1);
    let [old, new] = [1, 2].map(|incarnation| ReplicaId::new(NodeId(2), incarnation));
    let disk = Disk::new();
    let (node, address) = start(tests::config(NodeId(2), &disk)).await;
    node.create_replica(SHARD, old).await.unwrap();
    let (staging, space) = (&node.0.staging, key::Space { shard: SHARD, generation: 5 });
    let at = staging.payloads.append(SHARD, &[vec![1; 100].into()]).unwrap()[0];
    let mut rows = WriteBatch::new();
    rows.put(Family::State, key::generation(SHARD), key::encode_generation(space.generation));
    rows.acquire(at, key::batch(space, PartitionId(1), Offset(0)));
    staging.accounting.write(staging.engine.as_ref(), space, rows).unwrap();
    disk.faults().corrupt_row(Family::State, &key::generation(SHARD));

    let head = Head {
        version: super::VERSION,
        cluster_id: "test".to_owned(),
        shard: SHARD.0,
        from: ReplicaId::new(NodeId(1), 1).0,
        to: old.0,
        vote: codec::encode_vote(&Vote::new_committed(1, 1)),
        meta: codec::encode_meta(&SnapshotMeta::default()),
        ..Head::default()
    };
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    let mut client = RaftClient::new(endpoint.connect_lazy());
    let part = SnapshotPart { head: Some(head), ..SnapshotPart::default() };
    let status = client.snapshot(stream::iter([part])).await.unwrap_err();
    assert!(status.message().contains("corrupt"), "{status}");
    assert_eq!(node.failed(), [(SHARD, old)]);

    node.drop_replica(SHARD, old).await.unwrap();
    node.create_replica(SHARD, new).await.unwrap();
    assert_eq!(staging.accounting.live_bytes(at.segment), 0);
}

#[tokio::test]
async fn a_node_learns_the_address_of_a_peer_that_dials_it() {
    let ((one, first), (two, second)) = (start(config(1)).await, start(config(2)).await);
    // Node 1 has taken over the old address of node 2.
    one.set_peers(&BTreeMap::from([(NodeId(2), first.clone())]));
    two.set_peers(&BTreeMap::from([(NodeId(1), first), (NodeId(2), second.clone())]));
    eventually(|| one.advertised_addresses().get(&NodeId(2)) == Some(&second)).await;
}

#[tokio::test]
async fn three_of_five_replace_a_leader_that_reaches_only_one_of_them() {
    const SHARD: ShardId = ShardId(1);
    let voters = [1, 2, 3, 4, 5].map(|node| ReplicaId::new(NodeId(node), 1));
    let mut nodes = Vec::new();
    for voter in voters {
        let (node, address) = start(config(voter.node().0)).await;
        let shard = node.create_replica(SHARD, voter).await.unwrap();
        nodes.push((node, address, shard));
    }
    let peers = |of: &[usize]| -> BTreeMap<NodeId, String> {
        of.iter().map(|at| (voters[at % 5].node(), nodes[at % 5].1.clone())).collect()
    };
    for (node, ..) in &nodes {
        node.set_peers(&peers(&[0, 1, 2, 3, 4]));
    }
    nodes[0].0.initialize(SHARD, &voters).await.unwrap();
    let leads = |at: usize| nodes[at % 5].2.lease_holds();
    let old = loop {
        eventually(|| (0..5).any(leads)).await;
        if let Some(old) = (0..5).find(|at| leads(*at)) {
            break old;
        }
    };

    let [bridge, third, fourth, isolated] = [1, 2, 3, 4].map(|offset| old + offset);
    let connect = |at: usize, to: &[usize]| nodes[at % 5].0.set_peers(&peers(to));
    connect(old, &[bridge]);
    connect(bridge, &[old, third, fourth]);
    connect(third, &[bridge, fourth]);
    connect(fourth, &[bridge, third]);
    connect(isolated, &[]);
    eventually(|| [bridge, third, fourth].into_iter().any(leads)).await;
}
