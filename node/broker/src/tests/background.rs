//! Background tasks: retention, propagation of settings, and cleanup of deleted topics.

use std::sync::atomic::Ordering;
use std::time::Duration;

use kontiki_shards::LedPartitions;
use kontiki_state::catalog;
use kontiki_state::settings::Overrides;
use kontiki_storage::memory::{CrashRetention, Disk};

use super::cluster::three_nodes;
use super::node::{BEGIN_MS, eventually, node, node_at, record};
use crate::produce::Record;
use crate::{Code, Error};

#[tokio::test(start_paused = true)]
async fn retention_deletes_expired_records() {
    let node = node().await;
    let retention_ms = Some(3_600_000);
    node.create("t", 1, Overrides { retention_ms, ..Overrides::default() }).await;
    let mut old = record(b"old");
    old.timestamp_ms = node.time_ms.load(Ordering::SeqCst) - 3_599_000;
    node.produce("t", 0, vec![old]).await.expect("write succeeds");
    node.produce("t", 0, vec![record(b"new")]).await.expect("write succeeds");
    // The old record expires after a second, but stays for five minutes after its append.
    for seconds in [200, 110] {
        assert_eq!(node.state("t", 0).expect("t exists").batches, 2);
        node.time_ms.fetch_add(seconds * 1_000, Ordering::SeqCst);
        tokio::time::sleep(std::time::Duration::from_secs(seconds.cast_unsigned())).await;
    }
    let is_deleted = || node.state("t", 0).is_some_and(|state| state.log_start_offset.0 == 1);
    eventually("the old record is deleted", is_deleted).await;
    assert_eq!(node.state("t", 0).expect("t exists").batches, 1);
    eventually("counter rises", || node.metric("broker_retained_batches_total") == 1).await;
}

/// A shard's replicated clock can be in the future if an older release ran on a leader with a fast
/// clock. Retention must not delete new records because of that.
#[tokio::test(start_paused = true)]
async fn retention_keeps_new_records_when_the_shard_time_is_ahead() {
    let (hour_ms, ahead_ms) = (3_600_000, 30 * 24 * 3_600_000);
    let before = node_at(Disk::new(), BEGIN_MS + ahead_ms).await;
    let overrides = Overrides { retention_ms: Some(hour_ms), ..Overrides::default() };
    before.create("t", 2, overrides).await;
    let disk = before.disk.clone();
    disk.faults().crash(CrashRetention::ALL);
    let node = node_at(disk, BEGIN_MS).await;
    for (partition, timestamp_ms) in [(0, 0), (0, 0), (1, BEGIN_MS - 2 * hour_ms), (1, 0)] {
        let written = Record { timestamp_ms, ..record(b"x") };
        let produced = node.produce("t", partition, vec![written]).await.expect("write succeeds");
        assert!(produced.append_time_ms >= BEGIN_MS + ahead_ms, "the shard's time went back");
    }
    let is_deleted = || node.state("t", 1).is_some_and(|state| state.log_start_offset.0 == 1);
    eventually("the expired record is deleted", is_deleted).await;
    assert_eq!(node.state("t", 1).expect("t exists").batches, 1);
    assert_eq!(node.state("t", 0).expect("t exists").batches, 2);
}

#[tokio::test(start_paused = true)]
async fn changed_settings_reach_the_partitions() {
    let node = node().await;
    node.create("t", 2, Overrides::default()).await;
    let core = node.broker.node();
    let topic = core.catalog.locate("t", 0).expect("t exists").topic;
    let set = Overrides { retention_bytes: Some(1 << 30), ..Overrides::default() };
    let command = catalog::Command::AlterTopic(catalog::AlterTopic {
        queue: None,
        topic,
        set,
        reset: Vec::new(),
        settings_version: None,
        validate_only: false,
    });
    core.call_catalog(command, core.default_deadline()).await.expect("alter succeeds");
    for number in [0, 1] {
        let is_updated = || {
            let state = node.state("t", number);
            state.is_some_and(|state| state.settings.retention_bytes == 1 << 30)
        };
        eventually("the partition has the new settings", is_updated).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_topic_is_purged_and_removed_from_the_catalog() {
    let node = node().await;
    node.create("t", 3, Overrides::default()).await;
    node.produce("t", 1, vec![record(b"x")]).await.expect("write succeeds");
    let core = node.broker.node();
    let location = core.catalog.locate("t", 1).expect("t exists");
    let command = catalog::Command::DeleteTopic { topic: location.topic };
    core.call_catalog(command, core.default_deadline()).await.expect("delete succeeds");
    let fetched: Result<_, Error> = node.fetch("t", &[(1, 0)], Duration::ZERO).await.remove(0);
    assert_eq!(fetched.expect_err("the topic is deleted").code, Code::UNKNOWN_TOPIC);
    let is_removed = || core.catalog.read(|catalog| catalog.topic(location.topic).is_none());
    eventually("the catalog drops the topic", is_removed).await;
}

#[tokio::test(start_paused = true)]
async fn led_partitions_wait_until_a_selected_topic_exists() {
    let node = node().await;
    node.create("other", 1, Overrides::default()).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    let (core, minute) = (node.broker.node(), Duration::from_secs(60));
    let mut selected = LedPartitions::new(|topic| topic.name == "t");
    let mut waiting = Box::pin(selected.wait(core, Duration::from_secs(1)));
    assert!(tokio::time::timeout(minute, &mut waiting).await.is_err());
    node.create("t", 2, Overrides::default()).await;
    tokio::time::timeout(minute, waiting).await.expect("the new topic ends the wait");
    assert_eq!(selected.list(core).len(), 2);
}

#[tokio::test]
async fn work_on_a_shard_is_canceled_when_its_leadership_moves() {
    let cluster = three_nodes(kontiki_base::Options::default()).await;
    cluster.nodes[&1].create("t", 1, Overrides::default()).await;
    let broker = &cluster.nodes[&cluster.leader("t")].broker;
    eventually("the leader is ready", || !broker.node().led_shards().is_empty()).await;
    let mut work = Box::pin(broker.node().for_each_led_shard(|_| std::future::pending::<()>()));
    assert!(futures_util::FutureExt::now_or_never(&mut work).is_none());
    let both = futures_util::future::join(work, broker.cluster.transfer_leaderships());
    let ended = tokio::time::timeout(Duration::from_secs(60), both).await;
    assert!(ended.expect("the work is canceled").0.is_empty());
}
