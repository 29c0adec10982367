//! An in-memory test node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kontiki_records::Compression;
use kontiki_state::catalog::{CreateTopic, DiskId, FeatureRange, NodeSpec};
use kontiki_state::settings::Overrides;
use kontiki_state::{catalog, partition};
use kontiki_storage::id::NodeId;
use kontiki_storage::memory::Disk;
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;

use crate::fetch::{self, FetchPartition, FetchedRecords};
use crate::produce::{self, Acks, Data, PartitionRecords, ProduceAck, Record, RecordSet};
use crate::subscriptions::{self, PatternSyntax};
use crate::{Broker, BrokerConfig, Error, Options, Routing, Session, testing};

pub(super) struct TestNode {
    base: testing::TestNode,
    pub(super) broker: Broker,
    pub(super) session: Session,
    pub(super) disk: Disk,
    pub(super) time_ms: Arc<AtomicI64>,
}

pub(super) const BEGIN_MS: i64 = 1_700_000_000_000;

/// Starts a node with short timer intervals, and waits until it is ready.
pub(super) async fn node() -> TestNode {
    node_with(Options::default()).await
}

pub(super) async fn node_with(options: Options) -> TestNode {
    let node = node_on(Disk::new(), options).await;
    node.base.wait_until_ready().await;
    node
}

/// Starts a node on a new or used disk, without waiting until it is ready.
pub(super) async fn node_on(disk: Disk, options: Options) -> TestNode {
    node_of_release(FeatureRange::THIS_RELEASE, disk, options).await
}

/// Like [`node_on`], for a release that supports the feature levels `features`.
pub(super) async fn node_of_release(
    features: FeatureRange,
    disk: Disk,
    options: Options,
) -> TestNode {
    spawn_node(features, disk, options, kontiki_raft::Options::default(), BEGIN_MS).await
}

/// Starts a node whose wall clock is at `time_ms`, and waits until it is ready.
pub(super) async fn node_at(disk: Disk, time_ms: i64) -> TestNode {
    let (features, raft) = (FeatureRange::THIS_RELEASE, kontiki_raft::Options::default());
    let node = spawn_node(features, disk, Options::default(), raft, time_ms).await;
    node.base.wait_until_ready().await;
    node
}

/// Starts a node with these Raft options, and waits until it is ready.
pub(super) async fn node_with_raft(raft: kontiki_raft::Options) -> TestNode {
    let (features, disk) = (FeatureRange::THIS_RELEASE, Disk::new());
    let node = spawn_node(features, disk, Options::default(), raft, BEGIN_MS).await;
    node.base.wait_until_ready().await;
    node
}

async fn spawn_node(
    features: FeatureRange,
    disk: Disk,
    options: Options,
    raft: kontiki_raft::Options,
    begin_ms: i64,
) -> TestNode {
    let node = prepare_node(features, disk, options, raft, begin_ms).await;
    node.base.spawn();
    node
}

/// Returns a node that has not joined a cluster yet.
pub(super) async fn unjoined_node() -> TestNode {
    let (features, raft) = (FeatureRange::THIS_RELEASE, kontiki_raft::Options::default());
    prepare_node(features, Disk::new(), Options::default(), raft, BEGIN_MS).await
}

async fn prepare_node(
    features: FeatureRange,
    disk: Disk,
    mut options: Options,
    raft: kontiki_raft::Options,
    begin_ms: i64,
) -> TestNode {
    options.timers.retention_check_ms = 20;
    options.timers.expiry_check_ms = 20;
    options.timers.topics_check_ms = 20;
    options.timers.refused_again_ms = 20;
    options.timers.refused_again_ms_max = 100;
    options.route.timeout_ms = 5_000;
    let time_ms = Arc::new(AtomicI64::new(begin_ms));
    let clock = Arc::clone(&time_ms);
    let clock = Arc::new(move || clock.load(Ordering::SeqCst));
    let mut start = BrokerConfig { clock, options, raft, ..testing::start(&disk, begin_ms) };
    start.spec.features = features;
    TestNode::new(testing::TestNode::prepare(start).await, disk, time_ms)
}

pub(super) fn spec(node: u32, address: &str, features: FeatureRange) -> NodeSpec {
    NodeSpec {
        node: NodeId(node),
        disk: DiskId([0; 16]),
        peer_address: address.to_owned(),
        client_address: format!("127.0.0.1:{}", node + 1),
        listeners: BTreeMap::new(),
        rack: None,
        labels: BTreeMap::new(),
        features,
    }
}

/// Polls until a condition holds; panics after a minute.
pub(super) async fn eventually(description: &str, condition: impl Fn() -> bool) {
    let polling = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), polling).await.expect(description);
}

pub(super) fn record(value: &[u8]) -> Record {
    Record { value: Some(Bytes::copy_from_slice(value)), ..Record::default() }
}

impl TestNode {
    /// Advances both the wall clock and Tokio's.
    pub(super) async fn pass(&self, seconds: u32) {
        for _ in 0..seconds {
            self.time_ms.fetch_add(1_000, Ordering::SeqCst);
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    pub(super) fn new(base: testing::TestNode, disk: Disk, time_ms: Arc<AtomicI64>) -> Self {
        Self { broker: base.broker.clone(), session: base.session(), base, disk, time_ms }
    }

    /// Returns the value of a metric; panics if it is not exported.
    pub(super) fn metric(&self, name: &str) -> u64 {
        self.try_metric(name).expect(name)
    }

    /// Returns the value of a metric, if exported. `name` includes any labels, as in `/metrics`.
    pub(super) fn try_metric(&self, name: &str) -> Option<u64> {
        let mut registry = Registry::default();
        self.broker.register_metrics(&mut registry);
        let mut page = String::new();
        text::encode(&mut page, &registry).expect("the metrics are encodable");
        let mut values = page.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        values.next().map(|value| value.trim_end_matches(".0").parse().expect("a number"))
    }

    /// Creates a topic, and waits until its partitions have been created in the background.
    pub(super) async fn create(&self, name: &str, partitions: u32, overrides: Overrides) {
        let command = catalog::Command::CreateTopic(CreateTopic {
            queue: None,
            name: name.to_owned(),
            partitions,
            overrides,
            request: None,
            validate_only: false,
        });
        let core = self.broker.node();
        core.call_catalog(command, core.default_deadline()).await.expect("create succeeds");
        for number in 0..partitions {
            self.wait_live(name, number).await;
        }
    }

    /// Creates a durable subscription that starts at the earliest record.
    pub(super) async fn create_subscription(&self, name: &str, pattern: &str) {
        let create = subscriptions::NewSubscription {
            name: name.to_owned(),
            pattern: pattern.to_owned(),
            syntax: PatternSyntax::Amqp,
            filter: None,
            start: subscriptions::Start::Earliest,
            if_not_exists: false,
        };
        self.session.create_subscription(create).await.expect("the subscription is valid");
    }

    pub(super) async fn wait_live(&self, topic: &str, number: u32) {
        let is_live = || self.state(topic, number).is_some_and(|state| state.is_live());
        eventually("the partition is created", is_live).await;
    }

    pub(super) fn state(&self, topic: &str, number: u32) -> Option<partition::PartitionState> {
        let core = self.broker.node();
        let location = core.catalog.locate(topic, number).ok()?;
        let (view, space) = core.raft.shard(location.shard)?.view();
        partition::read::partition(view.as_ref(), space, location.partition).expect("a valid row")
    }

    pub(super) async fn produce(
        &self,
        topic: &str,
        partition: u32,
        records: Vec<Record>,
    ) -> Result<ProduceAck, Error> {
        let set = RecordSet { records, compression: Compression::None, producer: None };
        let partitions =
            vec![PartitionRecords { topic: topic.to_owned(), partition, data: Data::Records(set) }];
        let request = produce::Request {
            acks: Acks::Quorum,
            timeout: Duration::from_secs(30),
            routing: Routing::Forward,
            partitions,
        };
        let mut results = self.session.produce(request)?.await;
        results.pop().expect("one result")
    }

    pub(super) async fn fetch(
        &self,
        topic: &str,
        wanted: &[(u32, u64)],
        max_wait: Duration,
    ) -> Vec<Result<FetchedRecords, Error>> {
        let request = fetch::Request {
            partitions: wanted.iter().map(|(number, from)| at(topic, *number, *from)).collect(),
            min_bytes: 1,
            max_bytes: 0,
            max_wait,
            isolation: fetch::Isolation::Uncommitted,
            routing: Routing::Forward,
        };
        let response = self.session.fetch(request).await.expect("the request is valid");
        response.into_iter().map(|partition| partition.outcome).collect()
    }
}

pub(super) fn at(topic: &str, partition: u32, offset: u64) -> FetchPartition {
    FetchPartition { topic: topic.to_owned(), partition, offset, max_bytes: 0 }
}

/// Returns the offset, timestamp and value of each record.
pub(super) fn records(batches: &[Bytes]) -> Vec<(i64, i64, Bytes)> {
    let limits = kontiki_records::Limits { batch_bytes_max: 64 << 20, ..Default::default() };
    let mut all = Vec::new();
    for bytes in batches {
        let batch = kontiki_records::Batch::parse(bytes.clone(), &limits).expect("a valid batch");
        for record in batch.records(&limits).expect("valid records") {
            let record = record.expect("a valid record");
            all.push((record.offset, record.timestamp, record.value.unwrap_or_default()));
        }
    }
    all
}
