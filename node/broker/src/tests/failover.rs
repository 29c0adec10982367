//! Calls to an unresponsive leader or to a shard without a quorum. They fail as soon as that is
//! detected, and idempotent calls are retried on the next leader.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_records::{Compression, Producer};
use kontiki_state::settings::Overrides;
use kontiki_storage::id::ShardId;

use super::cluster::{TestCluster, three_nodes};
use super::node::{TestNode, eventually, record, records};
use crate::error::{Code, Error, Kind};
use crate::produce::{Acks, Data, PartitionRecords, ProduceAck, RecordSet, Request};
use crate::queues::Receive;
use crate::topics::NewTopic;
use crate::{Options, Routing};

/// Much longer than an election, and much shorter than the timeout of the writes.
const SOON: Duration = Duration::from_secs(60);
/// The timeout of a write.
const LONG: Duration = Duration::from_secs(300);

async fn soon<T>(description: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(SOON, future).await.expect(description)
}

impl TestNode {
    /// Produces one record, idempotently if `sequence` is set. Records are written in call order,
    /// even if the futures are polled later.
    fn write_one(
        &self,
        sequence: Option<i32>,
    ) -> impl Future<Output = Result<ProduceAck, Error>> + use<> {
        let producer = sequence.map(|base_sequence| Producer { id: 7, epoch: 0, base_sequence });
        let value = sequence.map_or("plain".to_owned(), |sequence| sequence.to_string());
        let records = vec![record(value.as_bytes())];
        let data = Data::Records(RecordSet { records, compression: Compression::None, producer });
        let partitions = vec![PartitionRecords { topic: "t".to_owned(), partition: 0, data }];
        let (acks, routing) = (Acks::Quorum, Routing::Forward);
        let written = self.session.produce(Request { acks, timeout: LONG, routing, partitions });
        let written = written.expect("the request is valid");
        async move { written.await.pop().expect("one result") }
    }

    async fn values(&self) -> Vec<String> {
        let read = self.fetch("t", &[(0, 0)], Duration::ZERO).await.remove(0).expect("fetched");
        let text = |value: &[u8]| String::from_utf8_lossy(value).into_owned();
        records(&read.batches).iter().map(|(_, _, value)| text(value)).collect()
    }

    async fn wait_for_message(&self, wait_ms: u32) -> Result<usize, Error> {
        let (queue, consumer) = ("q".to_owned(), String::new());
        let receive = Receive {
            queue,
            max: 1,
            lease_ms: None,
            wait_ms,
            consumer,
            priority: 0,
            ..Receive::default()
        };
        self.session.receive(receive).await.map(|messages| messages.len())
    }
}

impl TestCluster {
    /// Creates the topic `t`, and waits until all nodes have it.
    async fn create(&self) {
        self.nodes[&1].create("t", 1, Overrides::default()).await;
        for node in self.nodes.values() {
            node.wait_live("t", 0).await;
        }
    }
}

/// Starts a cluster with a topic `t`, and writes one record through a follower.
async fn cluster_with_record() -> TestCluster {
    let cluster = three_nodes(Options::default()).await;
    cluster.create().await;
    soon("first write", cluster.follower("t").write_one(Some(0))).await.expect("stored");
    cluster
}

#[tokio::test]
async fn idempotent_writes_to_a_stalled_leader_are_stored_once_and_in_order() {
    let cluster = cluster_with_record().await;
    let node = cluster.follower("t");
    cluster.stall(cluster.leader("t"));
    let writes: Vec<_> = (1..=5).map(|sequence| node.write_one(Some(sequence))).collect();
    let stored = soon("writes fail over", futures_util::future::join_all(writes)).await;
    let offsets = stored.into_iter().map(|stored| stored.expect("stored").base_offset);
    assert_eq!(offsets.collect::<Vec<_>>(), (1..=5).map(Some).collect::<Vec<_>>());
    assert_eq!(node.values().await, ["0", "1", "2", "3", "4", "5"]);
}

#[tokio::test]
async fn a_non_idempotent_write_that_a_stalled_leader_has_not_committed_is_stored_once() {
    let cluster = cluster_with_record().await;
    let node = cluster.follower("t");
    cluster.stall(cluster.leader("t"));
    soon("failover", node.write_one(None)).await.expect("resent after the fence");
    assert_eq!(node.values().await, ["0", "plain"]);
}

#[tokio::test]
async fn a_long_poll_on_a_stalled_leader_is_served_by_the_new_leader() {
    let cluster = cluster_with_record().await;
    let node = cluster.follower("t");
    let fetched = Box::pin(node.fetch("t", &[(0, 1)], SOON));
    let written = async {
        cluster.stall(cluster.leader("t"));
        soon("failover", node.write_one(Some(1))).await.expect("stored");
    };
    let (mut fetched, ()) = soon("the fetch ends", async { tokio::join!(fetched, written) }).await;
    let fetched = fetched.remove(0).expect("the new leader responds");
    assert_eq!(records(&fetched.batches).len(), 1);
}

#[tokio::test]
async fn a_receive_on_a_stalled_leader_fails_with_an_unknown_outcome() {
    let cluster = three_nodes(Options::default()).await;
    cluster.nodes[&1].create_queue("q", &[]).await;
    let node = cluster.follower("q");
    assert_eq!(soon("the leader responds", node.wait_for_message(0)).await, Ok(0));
    cluster.stall(cluster.leader("q"));
    let error = soon("failover", node.wait_for_message(20_000)).await;
    assert_eq!(error.expect_err("messages may have been leased").kind, Kind::Unknown);
    assert_eq!(soon("the new leader responds", node.wait_for_message(0)).await, Ok(0));
}

#[tokio::test]
async fn without_a_quorum_every_call_fails_with_no_quorum() {
    let mut options = Options::default();
    options.route.quorum_wait_ms = 200;
    let cluster = three_nodes(options).await;
    cluster.create().await;
    cluster.nodes[&1].create_queue("q", &[]).await;
    let node = &cluster.nodes[&3];
    soon("first write", node.write_one(Some(0))).await.expect("stored");
    cluster.cut(1);
    cluster.cut(2);
    let core = node.broker.node();
    let shard_ids =
        ["t", "q"].map(|name| core.catalog.locate(name, 0).expect("created above").shard);
    // A leader without a quorum may still serve reads until its leader lease expires, so wait for
    // that too.
    let leads = |shard| core.raft.shard(shard).is_some_and(|replica| replica.lease_holds());
    let is_detected = || {
        let mut shards = shard_ids.into_iter().chain([ShardId::CATALOG]);
        shards.all(|shard| core.router.shortfall(shard).is_some() && !leads(shard))
    };
    eventually("the loss of quorum is detected", is_detected).await;
    let fetched = async {
        let fetched = node.fetch("t", &[(0, 1)], Duration::from_millis(50)).await.remove(0);
        fetched.map(drop)
    };
    let created = async {
        let create = NewTopic {
            topic: "u".to_owned(),
            partitions: 1,
            settings: BTreeMap::new(),
            validate_only: false,
            if_not_exists: false,
            queue: None,
        };
        node.session.create_topic(create).await.map(drop)
    };
    let calls = async {
        tokio::join!(
            fetched,
            created,
            async { node.wait_for_message(50).await.map(drop) },
            async { node.session.describe_queue("q").await.map(drop) },
            async { node.session.init_producer(None).await.map(drop) },
        )
    };
    let (fetched, created, received, described, producer) =
        soon("calls fail", Box::pin(calls)).await;
    for (call, result) in [
        ("fetch", fetched),
        ("create topic", created),
        ("receive", received),
        ("describe queue", described),
        ("init producer", producer),
    ] {
        let error = result.expect_err(call);
        assert_eq!((error.kind, error.code), (Kind::Unavailable, Code::NO_QUORUM), "{call}");
        assert!(error.detail.contains("1 of its 3 nodes reachable"), "{call}: {error}");
    }
}
