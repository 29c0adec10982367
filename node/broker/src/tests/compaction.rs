//! Log compaction: which records a sweep removes, when it runs, and how clients read the result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_records::{Batch, Compression, Limits, Producer};
use kontiki_storage::memory::{Device, Disk};

use super::browse;
use super::node::{BEGIN_MS, TestNode, eventually, record, records};
use crate::browse::Origin;
use crate::options::CompactionOptions;
use crate::produce::{self, Acks, Data, PartitionRecords, ProduceAck, Record, RecordSet};
use crate::subscriptions::{PartitionPosition, SubscribeParams, SubscriptionOutput};
use crate::topics::NewTopic;
use crate::{BrokerConfig, Kind, Routing, testing};

mod recent;
mod transactions;

/// The setting with which any dirty batch starts a sweep.
const EAGER: (&str, &str) = ("compaction_lag_ms_max", "1000");

/// Starts a node whose wall clock follows tokio's, with the compacted topic `t`.
async fn node(settings: &[(&str, &str)]) -> TestNode {
    node_with(CompactionOptions::default(), settings).await
}

async fn node_with(options: CompactionOptions, settings: &[(&str, &str)]) -> TestNode {
    node_from(|config| config.options.compaction = options, settings).await
}

async fn node_from(change: impl FnOnce(&mut BrokerConfig), settings: &[(&str, &str)]) -> TestNode {
    let disk = Disk::new();
    let mut config = testing::start(&disk, BEGIN_MS);
    change(&mut config);
    config.options.timers.topics_check_ms = 200;
    let node = TestNode::new(testing::TestNode::start(config).await, disk, Arc::default());
    let mut all = setting_map(&[("cleanup_policy", "compact")]);
    all.extend(setting_map(settings));
    let create = NewTopic {
        topic: "t".to_owned(),
        partitions: 1,
        settings: all,
        validate_only: false,
        if_not_exists: false,
        queue: None,
    };
    node.session.create_topic(create).await.expect("the settings are valid");
    node.wait_live("t", 0).await;
    node
}

fn setting_map(settings: &[(&str, &str)]) -> BTreeMap<String, String> {
    settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

async fn set_policy(node: &TestNode, policy: &str) {
    let set = setting_map(&[("cleanup_policy", policy)]);
    node.session.alter_topic("t", set, Vec::new(), false).await.expect("the policy is valid");
    pass_seconds(1).await;
}

async fn pass_seconds(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

/// Parses records that are separated by spaces: `key=value`, or `key` for a tombstone.
fn parse(text: &str) -> Vec<Record> {
    let bytes = |text: &str| Some(Bytes::copy_from_slice(text.as_bytes()));
    let parse_one = |word: &str| match word.split_once('=') {
        Some((key, value)) => Record { key: bytes(key), value: bytes(value), ..Record::default() },
        None => Record { key: bytes(word), ..Record::default() },
    };
    text.split_whitespace().map(parse_one).collect()
}

/// Produces one batch for each text; see [`parse`].
async fn write(node: &TestNode, batches: &[&str]) {
    for text in batches {
        node.produce("t", 0, parse(text)).await.expect("write succeeds");
    }
}

async fn write_set(node: &TestNode, set: RecordSet) -> ProduceAck {
    let data = Data::Records(set);
    let request = produce::Request {
        acks: Acks::Quorum,
        timeout: Duration::from_secs(30),
        routing: Routing::Forward,
        partitions: vec![PartitionRecords { topic: "t".to_owned(), partition: 0, data }],
    };
    let mut results = node.session.produce(request).expect("the request is valid").await;
    results.remove(0).expect("write succeeds")
}

/// Fetches the batches from an offset to the end of the log.
async fn fetch_from(node: &TestNode, mut offset: u64) -> Vec<Bytes> {
    let mut batches = Vec::new();
    while offset < node.state("t", 0).expect("t exists").log_end_offset.0 {
        let fetched = node.fetch("t", &[(0, offset)], Duration::ZERO).await.remove(0);
        let fetched = fetched.expect("fetch succeeds");
        assert!(fetched.next_offset > offset, "no progress at offset {offset}");
        offset = fetched.next_offset;
        batches.extend(fetched.batches);
    }
    batches
}

/// Returns all records as `offset:key=value`, or `offset:key` for a tombstone.
async fn log(node: &TestNode) -> String {
    let (limits, mut words) = (Limits::default(), Vec::new());
    let text = |bytes: Bytes| String::from_utf8_lossy(&bytes).into_owned();
    let start = node.state("t", 0).expect("t exists").log_start_offset.0;
    for bytes in fetch_from(node, start).await {
        let batch = Batch::parse(bytes, &limits).expect("a valid batch");
        for record in batch.records(&limits).expect("valid records") {
            let record = record.expect("a valid record");
            let key = record.key.map(text).unwrap_or_default();
            let value = record.value.map(|value| format!("={}", text(value))).unwrap_or_default();
            words.push(format!("{}:{key}{value}", record.offset));
        }
    }
    words.join(" ")
}

/// Waits until the whole log has been swept, and checks that no sweep failed.
async fn wait_clean(node: &TestNode) {
    let is_clean = || node.state("t", 0).is_some_and(|it| it.dirty_from() == it.log_end_offset);
    eventually("the log is clean", is_clean).await;
    assert_eq!(node.state("t", 0).expect("t exists").dirty_bytes(), 0);
    assert_eq!(node.metric("broker_compaction_failures_total"), 0);
}

#[tokio::test(start_paused = true)]
async fn the_last_value_of_each_key_stays() {
    let node = node(&[EAGER]).await;
    write(&node, &["a=1 b=1", "a=2 c=1 b=2", "a=3", "b=3"]).await;
    let started = tokio::time::Instant::now();
    wait_clean(&node).await;
    assert!(started.elapsed() < Duration::from_secs(20));
    assert_eq!(log(&node).await, "3:c=1 5:a=3 6:b=3");
    write(&node, &["c=2 d=1"]).await;
    wait_clean(&node).await;
    assert_eq!(log(&node).await, "5:a=3 6:b=3 7:c=2 8:d=1");
    assert_eq!(node.metric("broker_compacted_records_total"), 5);
    assert!(node.metric("broker_compacted_bytes_total") > 0);
    assert_eq!(node.state("t", 0).expect("t exists").log_start_offset.0, 0);
}

#[tokio::test(start_paused = true)]
async fn a_scan_passes_the_gaps_in_both_directions() {
    let node = node(&[EAGER]).await;
    let (outdated, mostly_outdated) = ("b=1 ".repeat(500), "b=2 ".repeat(500) + "c=1");
    write(&node, &["a=1", &outdated, &mostly_outdated, "b=3"]).await;
    wait_clean(&node).await;
    assert_eq!(log(&node).await, "0:a=1 1001:c=1 1002:b=3");
    for (origin, expected) in [
        (Origin::Oldest, vec![0, 1_001, 1_002]),
        (Origin::Newest, vec![1_002, 1_001, 0]),
        (Origin::Offset(7), vec![1_001, 1_002]),
    ] {
        assert_eq!(browse::offsets(&node, browse::request(origin, 1)).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_is_removed_after_its_retention_and_an_empty_value_stays() {
    let node = node(&[EAGER, ("delete_retention_ms", "30000")]).await;
    write(&node, &["a=1 b=1 c=1", "a b=", "c"]).await;
    wait_clean(&node).await;
    pass_seconds(25).await;
    assert_eq!(log(&node).await, "3:a 4:b= 5:c");
    pass_seconds(15).await;
    assert_eq!(log(&node).await, "4:b= 5:c", "the last record stays");
    write(&node, &["d=1"]).await;
    pass_seconds(40).await;
    assert_eq!(log(&node).await, "4:b= 6:d=1");
}

#[tokio::test(start_paused = true)]
async fn a_record_within_the_minimum_lag_supersedes_nothing() {
    let node = node(&[("compaction_lag_ms_min", "30000"), ("dirty_ratio_min", "0.1")]).await;
    write(&node, &["a=1 a=2"]).await;
    pass_seconds(20).await;
    write(&node, &["a=3"]).await;
    assert_eq!(log(&node).await, "0:a=1 1:a=2 2:a=3");
    assert_eq!(node.metric("broker_compaction_sweeps_total"), 0);
    pass_seconds(20).await;
    assert_eq!(log(&node).await, "1:a=2 2:a=3");
    assert_eq!(node.metric("broker_compaction_sweeps_total"), 1);
    wait_clean(&node).await;
    assert_eq!(log(&node).await, "2:a=3");
}

#[tokio::test(start_paused = true)]
async fn a_sweep_waits_for_the_dirty_ratio() {
    let node = node(&[]).await;
    write(&node, &[format!("a=1 b={}", "x".repeat(1_000)).as_str()]).await;
    wait_clean(&node).await;
    write(&node, &["a=2"]).await;
    pass_seconds(10).await;
    assert!(log(&node).await.starts_with("0:a=1 1:b="));
    write(&node, &[format!("b={}", "y".repeat(1_100)).as_str()]).await;
    wait_clean(&node).await;
    assert!(log(&node).await.starts_with("2:a=2 3:b="));
}

#[tokio::test(start_paused = true)]
async fn more_keys_than_the_map_holds_take_several_sweeps() {
    let options =
        CompactionOptions { map_bytes_max: 1 << 10, small_bytes_max: 0, ..Default::default() };
    let node = node_with(options, &[EAGER]).await;
    // The map holds 25 keys, so the first batch alone exceeds it.
    for (keys, value) in [(0..40, 1), (0..10, 2), (10..20, 2), (20..30, 2), (30..40, 2)] {
        let words: Vec<_> = keys.map(|key| format!("k{key}={value}")).collect();
        write(&node, &[words.join(" ").as_str()]).await;
    }
    wait_clean(&node).await;
    let expected: Vec<_> = (0..40).map(|key| format!("{}:k{key}=2", key + 40)).collect();
    assert_eq!(log(&node).await, expected.join(" "));
    assert!(node.metric("broker_compaction_sweeps_total") >= 3);
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_postpones_only_the_replacement_of_batches() {
    let options = CompactionOptions { map_bytes_max: 1 << 10, ..Default::default() };
    let settings = [("cleanup_policy", "delete"), ("delete_retention_ms", "0"), EAGER];
    let node = node_with(options, &settings).await;
    // The map holds 25 keys, so the records of `b` are beyond the first one.
    let filler = (0..30).map(|key| format!("k{key}=1")).collect::<Vec<_>>().join(" ");
    write(&node, &["cold=1 a=1", "a=2", "a", &filler, "b=1", "b=2"]).await;
    node.disk.faults().set_full(Device::Payloads, true);
    eventually("the node notices the full disk", || node.broker.warning().is_some()).await;
    set_policy(&node, "compact").await;
    eventually("two sweeps fail", || node.metric("broker_compaction_failures_total") >= 2).await;
    let stored = log(&node).await;
    assert!(stored.starts_with("0:cold=1 1:a=1 3:a 4:k0=1"), "the tombstone stays: {stored}");
    assert!(stored.ends_with("33:k29=1 35:b=2"), "{stored}");

    node.disk.faults().set_full(Device::Payloads, false);
    pass_seconds(60).await;
    let stored = log(&node).await;
    assert!(stored.starts_with("0:cold=1 4:k0=1"), "{stored}");
}

#[tokio::test(start_paused = true)]
async fn a_long_log_is_rewritten_in_several_commands() {
    let node = node(&[("cleanup_policy", "delete"), EAGER]).await;
    for number in 0..1_100 {
        write(&node, &[format!("k{number}=1 a={number}").as_str()]).await;
    }
    set_policy(&node, "compact").await;
    wait_clean(&node).await;
    let expected: Vec<_> = (0..1_100).map(|key| format!("{}:k{key}=1", key * 2)).collect();
    assert_eq!(log(&node).await, expected.join(" ") + " 2199:a=1099");
}

#[tokio::test(start_paused = true)]
async fn compressed_batches_are_compacted() {
    let node = node(&[EAGER]).await;
    let codecs = [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];
    for (number, compression) in codecs.into_iter().enumerate() {
        let records = parse(&format!("a={number} k{number}=1"));
        write_set(&node, RecordSet { records, compression, producer: None }).await;
    }
    wait_clean(&node).await;
    assert_eq!(log(&node).await, "1:k0=1 3:k1=1 5:k2=1 6:a=3 7:k3=1");
}

#[tokio::test(start_paused = true)]
async fn an_idempotent_producer_continues_after_its_records_are_removed() {
    let node = node(&[EAGER]).await;
    let set = |text: &str, base_sequence| RecordSet {
        records: parse(text),
        compression: Compression::None,
        producer: Some(Producer { id: 7, epoch: 0, base_sequence }),
    };
    write_set(&node, set("a=1 b=1", 0)).await;
    write(&node, &["a=2 b=2"]).await;
    wait_clean(&node).await;
    assert_eq!(log(&node).await, "2:a=2 3:b=2");
    assert!(write_set(&node, set("a=1 b=1", 0)).await.duplicate);
    assert_eq!(write_set(&node, set("c=1", 2)).await.base_offset, Some(4));
}

#[tokio::test(start_paused = true)]
async fn retention_applies_only_if_the_policy_also_deletes() {
    let node = node(&[EAGER, ("retention_ms", "30000")]).await;
    write(&node, &["a=1 b=1", "a=2"]).await;
    pass_seconds(45).await;
    assert_eq!(log(&node).await, "1:b=1 2:a=2");
    set_policy(&node, "compact,delete").await;
    write(&node, &["c=1", "c=2"]).await;
    pass_seconds(15).await;
    wait_clean(&node).await;
    assert_eq!(log(&node).await, "4:c=2");
}

/// Checks that a fetch and a subscription from each offset return the offsets in `expected`.
async fn assert_readable_from_every_offset(node: &TestNode, expected: &[u64]) {
    for from in 0..=*expected.last().expect("the log is not empty") {
        let expected: Vec<u64> = expected.iter().copied().filter(|it| *it >= from).collect();
        let fetched = records(&fetch_from(node, from).await).into_iter();
        let fetched = fetched.map(|(offset, ..)| offset.cast_unsigned()).filter(|it| *it >= from);
        assert_eq!(fetched.collect::<Vec<_>>(), expected, "fetch from {from}");

        let positions = vec![PartitionPosition { topic: "t".into(), partition: 0, offset: from }];
        let params = SubscribeParams { pattern: "t".to_owned(), positions, ..Default::default() };
        let mut stream = node.session.subscribe(params).await.expect("subscribe succeeds");
        stream.credit(100).expect("the credit is within the limit");
        let mut delivered = Vec::new();
        while delivered.len() < expected.len() {
            let next = tokio::time::timeout(Duration::from_secs(60), stream.next()).await;
            let output = next.expect("in time").expect("no error").expect("the node runs");
            if let SubscriptionOutput::Records { records, .. } = output {
                delivered.extend(records.into_iter().map(|(offset, _)| offset));
            }
        }
        assert_eq!(delivered, expected, "subscription from {from}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_offset_is_readable_also_after_a_switch_back_to_delete() {
    let node = node(&[EAGER]).await;
    write(&node, &["a=1", "a=2 b=1 a=3 c=1 a=4", "a=5", "a=6 a=7"]).await;
    wait_clean(&node).await;
    assert_readable_from_every_offset(&node, &[2, 4, 8]).await;
    set_policy(&node, "delete").await;
    write(&node, &["a=8", "a=9"]).await;
    pass_seconds(10).await;
    assert_readable_from_every_offset(&node, &[2, 4, 8, 9, 10]).await;
}

#[tokio::test(start_paused = true)]
async fn a_compacted_topic_can_be_deleted() {
    let node = node(&[EAGER]).await;
    write(&node, &["a=1", "b=1 a=2", "a=3", "a=4"]).await;
    wait_clean(&node).await;
    let catalog = &node.broker.node().catalog;
    let topic = catalog.locate("t", 0).expect("t exists").topic;
    node.session.delete_topic("t").await.expect("delete succeeds");
    eventually("the topic is purged", || catalog.read(|it| it.topic(topic).is_none())).await;
    pass_seconds(5).await;
    assert_eq!(node.metric("broker_compaction_failures_total"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_record_without_a_key_is_rejected_but_a_stored_one_stays() {
    let node = node(&[("cleanup_policy", "delete"), EAGER]).await;
    node.produce("t", 0, vec![record(b"x")]).await.expect("the topic is not compacted yet");
    write(&node, &["a=1", "a=2"]).await;
    set_policy(&node, "compact").await;
    let error = node.produce("t", 0, vec![record(b"y")]).await.expect_err("a key is required");
    assert_eq!(error.kind, Kind::Invalid);
    wait_clean(&node).await;
    assert_eq!(log(&node).await, "0:=x 2:a=2");
}

#[tokio::test(start_paused = true)]
async fn an_idle_topic_adds_no_log_entries() {
    let node = node(&[EAGER, ("delete_retention_ms", "1000")]).await;
    write(&node, &["a=1 b=1 c=1", "a", "b"]).await;
    pass_seconds(20).await;
    assert_eq!(log(&node).await, "2:c=1 4:b");
    let core = node.broker.node();
    let shard = core.catalog.locate("t", 0).expect("t exists").shard;
    let shard = core.raft.shard(shard).expect("the node hosts all shards");
    let applied = shard.applied();
    pass_seconds(30).await;
    assert_eq!(shard.applied(), applied);
}
