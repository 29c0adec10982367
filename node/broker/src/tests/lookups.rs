//! Lookups by key: `Get`, `List`, the lifetime of the index, and waiting for a projector.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_records::partition_for_key;
use kontiki_state::group::Expected;
use kontiki_state::partition::{self, lookups};
use kontiki_state::settings::{CleanupPolicy, Overrides};
use kontiki_state::transaction::Decision::{Abort, Commit};
use kontiki_storage::engine::ScanLimit;
use kontiki_storage::key::index::IndexKeys;
use kontiki_storage::memory::Disk;
use tokio::time::{Instant, sleep};

use super::cluster::three_nodes;
use super::isolation::writer::Writer;
use super::node::{BEGIN_MS, TestNode, eventually};
use super::routes::ann;
use crate::groups::coordinator::Committer;
use crate::groups::offsets::Offset;
use crate::lookups::{After, Get, KeyedRecord, List};
use crate::produce::Record;
use crate::records::DeleteTarget;
use crate::transactions::unit::{Unit, UnitWrite};
use crate::{Code, Kind, Options, testing};

mod model;
mod partitions;

/// Returns settings with which every record is soon compacted, and every tombstone removed.
fn settings(lookups: bool) -> Overrides {
    Overrides {
        cleanup_policy: Some(CleanupPolicy::Compact),
        compaction_lag_ms_max: Some(0),
        delete_retention_ms: Some(0),
        lookups: Some(lookups),
        ..Overrides::default()
    }
}

/// Starts a node whose wall clock follows tokio's, with the topic `t`.
async fn node(partitions: u32, lookups: bool) -> TestNode {
    let disk = Disk::new();
    let mut config = testing::start(&disk, BEGIN_MS);
    config.options.timers.topics_check_ms = 200;
    let node = TestNode::new(testing::TestNode::start(config).await, disk, Arc::default());
    node.create("t", partitions, settings(lookups)).await;
    node
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

/// Parses records that are separated by spaces: `key=value`, or `key` for a tombstone.
fn parse(text: &str) -> Vec<Record> {
    let parse_one = |word: &str| {
        let (key, value) = word.split_once('=').map_or((word, None), |(key, it)| (key, Some(it)));
        Record { key: Some(bytes(key)), value: value.map(bytes), ..Record::default() }
    };
    text.split_whitespace().map(parse_one).collect()
}

async fn write(node: &TestNode, partition: u32, text: &str) {
    node.produce("t", partition, parse(text)).await.unwrap();
}

async fn set_lookups(node: &TestNode, is_enabled: bool) {
    let set = [("lookups".to_owned(), is_enabled.to_string())].into();
    node.session.alter_topic("t", set, Vec::new(), false).await.unwrap();
}

async fn delete_records(node: &TestNode, partition: u32, before: u64) {
    let target = DeleteTarget { topic: "t".to_owned(), partition, before: Some(before) };
    node.session.delete_records(vec![target]).await.unwrap().remove(0).unwrap();
}

/// Formats results as `key=value`, or `-` for a missing record.
fn show(found: &[KeyedRecord]) -> String {
    let word = |found: &KeyedRecord| match &found.record {
        Some(record) => format!("{}={}", record.key.escape_ascii(), record.value.escape_ascii()),
        None => "-".to_owned(),
    };
    found.iter().map(word).collect::<Vec<_>>().join(" ")
}

fn get_request(keys: &str) -> Get {
    let keys = keys.split(' ').map(bytes).collect();
    Get { topic: "t".to_owned(), keys, bytes_max: 1 << 20, ..Get::default() }
}

async fn get(node: &TestNode, keys: &str) -> String {
    show(&node.session.get_records(get_request(keys)).await.unwrap())
}

fn list_request() -> List {
    List { topic: "t".to_owned(), bytes_max: 1 << 20, ..List::default() }
}

/// Returns the records of each page.
async fn pages(node: &TestNode, mut list: List) -> Vec<Vec<KeyedRecord>> {
    let mut pages = Vec::new();
    loop {
        let page = node.session.list_records(list.clone()).await.unwrap();
        pages.push(page.records);
        if page.next_page_token.is_empty() {
            return pages;
        }
        list.page_token = page.next_page_token;
    }
}

async fn list(node: &TestNode, list: List) -> Vec<String> {
    pages(node, list).await.iter().map(|page| show(page)).collect()
}

/// Returns the number of stored rows in the index of a partition of `t`.
fn row_count(node: &TestNode, partition: u32) -> usize {
    let core = node.broker.node();
    let at = core.catalog.locate("t", partition).unwrap();
    let (view, space) = core.raft.shard(at.shard).unwrap().view();
    let keys = IndexKeys { space, partition: at.partition };
    lookups::rows(view.as_ref(), keys, keys.lookups(), ScanLimit::rows(100_000)).unwrap().len()
}

#[tokio::test(start_paused = true)]
async fn a_get_sees_every_acknowledged_write_without_waiting_for_a_timer() {
    let node = node(5, true).await;
    for round in 0..50 {
        for key in ["a", "b", "c", "d"] {
            let partition = partition_for_key(key.as_bytes(), 5).unwrap();
            write(&node, partition, &format!("{key}={round}")).await;
        }
        let expected = format!("d={round} - a={round} c={round} a={round} b={round}");
        let started = Instant::now();
        assert_eq!(get(&node, "d x a c a b").await, expected);
        assert!(started.elapsed() < Duration::from_millis(100), "time on the paused clock");
    }
    assert_eq!(node.metric("broker_lookup_keys_total"), 300);
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_deletes_its_key_and_an_empty_key_or_value_does_not() {
    let node = node(1, true).await;
    write(&node, 0, "a=1 b=1 c=1 =1").await;
    write(&node, 0, "a b= c c=2").await;
    assert_eq!(get(&node, "a b c ").await, "- b= c=2 =1");
    assert_eq!(row_count(&node, 0), 3);
    assert_eq!(list(&node, List { limit: 1, ..list_request() }).await, ["=1", "b=", "c=2"]);
}

#[tokio::test(start_paused = true)]
async fn long_keys_with_a_common_prefix_are_distinct() {
    let node = node(1, true).await;
    let prefix = "k".repeat(1_024);
    let all = format!("{prefix}=1 {prefix}a=2 {prefix}b=3");
    write(&node, 0, &all).await;
    let keys = format!("{prefix} {prefix}a {prefix}b {prefix}c");
    assert_eq!(get(&node, &keys).await, all.clone() + " -");
    let mut listed = list(&node, List { prefix: bytes(&prefix), limit: 1, ..list_request() }).await;
    listed.sort();
    assert_eq!(listed.join(" "), all);
}

#[tokio::test(start_paused = true)]
async fn a_list_merges_partitions_in_pages() {
    let node = node(3, true).await;
    for (partition, text) in (0..).zip(["a/2=0 b/1=0", "a/1=1 a/2=1 c=1", "a=2 a/2=2 a/3=2"]) {
        write(&node, partition, text).await;
    }
    let expected = ["a=2 a/1=1 a/2=0", "a/2=1 a/2=2 a/3=2", "b/1=0 c=1"];
    assert_eq!(list(&node, List { limit: 3, ..list_request() }).await, expected);
    let by_prefix = List { prefix: bytes("a/"), limit: 5, ..list_request() };
    assert_eq!(list(&node, by_prefix).await, ["a/1=1 a/2=0 a/2=1 a/2=2 a/3=2"]);
    let by_range = List { start: bytes("a/3"), end: bytes("c"), ..list_request() };
    assert_eq!(list(&node, by_range.clone()).await, ["a/3=2 b/1=0"]);
    assert_eq!(list(&node, List { bytes_max: 1, ..by_range }).await, ["a/3=2", "b/1=0"]);
    assert_eq!(
        list(&node, List { start: bytes("c"), end: bytes("a"), ..list_request() }).await,
        [""]
    );
    let explicit = Get { partition: Some(1), ..get_request("a/2 a") };
    assert_eq!(show(&node.session.get_records(explicit).await.unwrap()), "a/2=1 -");
}

#[tokio::test(start_paused = true)]
async fn only_committed_transactions_are_visible() {
    let node = node(1, true).await;
    write(&node, 0, "a=1 b=1").await;
    let mut writer = Writer::new(&node, 1);
    writer.write(parse("a=2 b")).await;
    write(&node, 0, "c=1").await;
    assert_eq!(get(&node, "a b c").await, "a=1 b=1 -");
    writer.end(Abort).await;
    assert_eq!(get(&node, "a b c").await, "a=1 b=1 c=1");
    writer.write(parse("a=3 b")).await;
    writer.end(Commit).await;
    assert_eq!(get(&node, "a b c").await, "a=3 - c=1");
    assert_eq!(row_count(&node, 0), 2, "markers have keys too");
}

#[tokio::test(start_paused = true)]
async fn the_index_of_an_existing_topic_is_built_in_the_background_and_can_be_removed() {
    let node = node(1, false).await;
    let words: Vec<_> = (0..10_000).map(|key| format!("k{key}={key}")).collect();
    write(&node, 0, &words.join(" ")).await;
    write(&node, 0, "k0 k1=new").await;
    sleep(Duration::from_secs(5)).await;
    let error = node.session.get_records(get_request("k1")).await.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Invalid, Code::LOOKUPS_DISABLED));

    set_lookups(&node, true).await;
    sleep(Duration::from_secs(5)).await;
    assert_eq!((row_count(&node, 0), node.metric("broker_lookup_index_lag")), (9_999, 0));
    assert_eq!(get(&node, "k0 k1 k9999").await, "- k1=new k9999=9999");
    set_lookups(&node, false).await;
    assert_eq!(row_count(&node, 0), 0);
    assert!(node.session.list_records(list_request()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_read_fails_retryably_while_a_partition_has_no_index() {
    let node = node(1, true).await;
    let core = node.broker.node();
    let at = core.catalog.locate("t", 0).unwrap();
    let (partition, settings) = (at.partition, settings(false).effective());
    let update = partition::Command::UpdateSettings {
        partition,
        settings,
        settings_version: 9,
        queue: None,
    };
    core.call_partitions_default(at.shard, update).await.unwrap();
    let error = node.session.get_records(get_request("a")).await.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Unavailable, Code::NOT_READY), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_key_goes_when_the_log_start_passes_it() {
    let node = node(1, true).await;
    write(&node, 0, "a=1 b=1 c=1").await;
    assert_eq!(get(&node, "a b c").await, "a=1 b=1 c=1");
    for (before, expected, rows) in [(1, "- b=1 c=1", 2), (2, "- - c=1", 1)] {
        delete_records(&node, 0, before).await;
        assert_eq!(get(&node, "a b c").await, expected);
        eventually("the row is pruned", || row_count(&node, 0) == rows).await;
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_requests_name_their_field() {
    let node = node(1, true).await;
    let after = Some(After { group: "g".to_owned(), timeout_ms: 60_001, ..After::default() });
    for (get, expected) in [
        (Get { keys: Vec::new(), ..get_request("a") }, "number of keys is 0"),
        (Get { keys: vec![Bytes::new(); 1_001], ..get_request("a") }, "number of keys is 1001"),
        (Get { partition: Some(1), ..get_request("a") }, "has no partition 1"),
        (Get { topic: "missing".to_owned(), ..get_request("a") }, "does not exist"),
        (Get { after, ..get_request("a") }, "after.timeout_ms is 60001"),
    ] {
        let error = node.session.get_records(get).await.unwrap_err();
        assert!(error.detail.contains(expected) && !error.is_retryable(), "{error}");
    }
    for (list, expected) in [
        (List { limit: 1_001, ..list_request() }, "limit is 1001"),
        (List { end: vec![0; 1_025].into(), ..list_request() }, "length of end is 1025"),
        (List { page_token: bytes("x"), ..list_request() }, "page_token is malformed"),
    ] {
        let error = node.session.list_records(list).await.unwrap_err();
        assert!(error.detail.contains(expected) && !error.is_retryable(), "{error}");
    }
}

async fn commit_offset(node: &TestNode, group: &str, offset: u64, expected: Expected) {
    let (topic, metadata) = ("source".to_owned(), String::new());
    let offsets =
        vec![(Offset { topic, partition: 0, offset, leader_epoch: None, metadata }, expected)];
    let (group, by) = (group.to_owned(), Committer::default());
    let unit = Unit { writes: vec![UnitWrite::Offsets { group, by, offsets }], ..Unit::default() };
    node.session.commit_unit(unit).await.unwrap();
}

fn get_after(position: u64) -> Get {
    let (group, store) = ("projector".to_owned(), "source".to_owned());
    Get { after: Some(After { group, store, position, timeout_ms: 0 }), ..get_request("a") }
}

#[tokio::test(start_paused = true)]
async fn a_read_waits_for_the_projector() {
    let node = node(1, true).await;
    node.create("source", 1, Overrides::default()).await;
    commit_offset(&node, "projector", 1, Expected::None).await;
    let project = async {
        sleep(Duration::from_secs(1)).await;
        write(&node, 0, "a=1").await;
        commit_offset(&node, "projector", 2, Expected::Offset(1)).await;
    };
    let (found, ()) = tokio::join!(node.session.get_records(get_after(2)), Box::pin(project));
    assert_eq!(show(&found.unwrap()), "a=1");
    let error = node.session.get_records(get_after(3)).await.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Unavailable, Code::PROJECTOR_BEHIND));
    assert!(error.detail.contains("is at position 2"), "{error}");

    let ann = ann(&node, &["allow all topic *"]).await;
    ann.get_records(get_request("a")).await.unwrap();
    let error = ann.get_records(get_after(2)).await.unwrap_err();
    assert!(error.detail.contains("may not describe group"), "{error}");
}

#[tokio::test]
async fn any_node_serves_reads() {
    let cluster = three_nodes(Options::default()).await;
    cluster.nodes[&1].create("t", 3, settings(true)).await;
    for (partition, text) in (0..).zip(["c=0", "a=1", "b=2"]) {
        write(&cluster.nodes[&1], partition, text).await;
    }
    for node in cluster.nodes.values() {
        eventually("the node knows the topic", || node.state("t", 0).is_some()).await;
        // On a slow machine, a read can give up before the index is complete.
        let is_listed = async || {
            let page = node.session.list_records(list_request()).await;
            page.is_ok_and(|page| show(&page.records) == "a=1 b=2 c=0")
        };
        testing::eventually("all records are listed", is_listed).await;
    }
}
