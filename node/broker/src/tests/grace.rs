//! The grace period of a backup that is restored after all its data has expired.

use std::sync::Arc;
use std::time::Duration;

use kontiki_state::settings::Overrides;
use kontiki_storage::memory::{Device, Disk};

use super::backups::back_up;
use super::events_read::{STORE, alter, append, delete, found, store_node, stream};
use super::node::{BEGIN_MS, TestNode, record};
use super::permanent_groups::commit_as_kafka;
use crate::events::request::LimitChanges;
use crate::groups::offsets::Offset;
use crate::topics::grace::GraceRequest;
use crate::{Kind, Routing, testing};

fn age(age_ms: u64) -> LimitChanges {
    LimitChanges { age_ms_max: Some(age_ms), ..LimitChanges::default() }
}

/// Lets every background task run more than once.
async fn sweep() {
    tokio::time::sleep(Duration::from_secs(15)).await;
}

async fn restored_late() -> TestNode {
    let old = Box::pin(store_node()).await;
    old.create("t", 1, Overrides::default()).await;
    old.produce("t", 0, vec![record(b"1"), record(b"2")]).await.unwrap();
    let (topic, metadata) = ("t".to_owned(), String::new());
    let read = vec![Offset { topic, partition: 0, offset: 1, leader_epoch: None, metadata }];
    commit_as_kafka(&old, "g", read).await;
    // After the restore, the message moves to `q`, and expires there too.
    old.create_queue("q", &[("time_to_live_ms", "1000")]).await;
    old.create_queue("delay", &[("time_to_live_ms", "60000"), ("dead_letter", "q")]).await;
    old.send_one("delay", vec![1]).await;
    append(&old, "a b c").await;
    for name in ["a", "b", "c"] {
        alter(&old, name, age(60_000)).await;
    }
    old.create_queue("unused", &[("expires_ms", "3000")]).await;
    let backup = Box::pin(back_up(&old.session)).await;
    let disk = Disk::new();
    let mut config = testing::start(&disk, BEGIN_MS + 8 * 86_400_000);
    (config.options.timers.topics_check_ms, config.options.timers.expiry_check_ms) = (200, 1_000);
    let new = TestNode::new(testing::TestNode::start(config).await, disk, Arc::default());
    Box::pin(backup.restore(&new.session)).await;
    sweep().await;
    new
}

/// Returns whether the node has the records, the message, the offsets and the unused queue.
async fn kept(node: &TestNode) -> [bool; 4] {
    [
        node.state("t", 0).unwrap().batches > 0,
        node.session.describe_queue("q").await.unwrap().bytes > 0,
        !node.session.committed_offsets("g", None, Routing::Forward).await.unwrap().is_empty(),
        node.session.describe_queue("unused").await.is_ok(),
    ]
}

#[tokio::test(start_paused = true)]
async fn everything_is_kept_and_reported_until_an_operator_or_low_disk_space_ends_the_period() {
    for is_disk_low in [false, true] {
        let node = Box::pin(restored_late()).await;
        assert_eq!(Box::pin(kept(&node)).await, [true; 4]);
        assert!(node.receive("q", 1, 0).await.is_empty());
        assert!(node.metric("grace_remaining_seconds") > 86_000);
        let queue = node.session.describe_queue("q").await.unwrap();
        assert_eq!(
            (queue.totals.sent, queue.counts.held, queue.counts.available + queue.counts.scheduled),
            (1, 1, 0)
        );
        assert!(node.session.grace_notice().is_some());
        let periods = node.session.describe_grace("").await.unwrap().periods;
        let losses: Vec<_> = periods.iter().map(|it| (&*it.name, it.expiring)).collect();
        assert_eq!(losses, [("delay", 0), ("q", 1), (STORE, 3), ("t", 2), ("unused", 0)]);
        if is_disk_low {
            node.disk.faults().set_full(Device::Payloads, true);
            sweep().await;
            node.disk.faults().set_full(Device::Payloads, false);
        } else {
            node.session.change_grace(GraceRequest::EndAll).await.unwrap();
        }
        sweep().await;
        assert_eq!(Box::pin(kept(&node)).await, [false; 4]);
        assert_eq!(node.session.describe_queue("q").await.unwrap().counts.held, 0);
        alter(&node, "a", age(0)).await;
        assert_eq!(found(&node, stream("a")).await, "");
        assert_eq!(node.metric("grace_remaining_seconds"), 0);
        let problems = node.session.describe_cluster().await.unwrap().problems;
        assert_eq!(problems.iter().any(|it| it.kind.name() == "grace_ended"), is_disk_low);
    }
}

#[tokio::test(start_paused = true)]
async fn an_operator_can_keep_deliver_or_delete_each_part() {
    let node = Box::pin(restored_late()).await;
    for (name, value, is_kept) in [("retention_bytes", "9000", true), ("retention_ms", "9", false)]
    {
        let set = [(name.to_owned(), value.to_owned())].into();
        node.session.alter_topic("t", set, Vec::new(), false).await.unwrap();
        sweep().await;
        assert_eq!(Box::pin(kept(&node)).await, [is_kept, true, true, true]);
    }
    let wrong_kind = node.session.change_grace(GraceRequest::EndTopic("q")).await;
    assert_eq!(wrong_kind.unwrap_err().kind, Kind::NotFound);
    node.session.change_grace(GraceRequest::DeliverExpired("q")).await.unwrap();
    assert_eq!(node.receive_one("q").await.body, [1][..]);

    assert_eq!(found(&node, stream("a")).await, "", "expired events are hidden");
    alter(&node, "b", age(1_000)).await;
    delete(&node, "c", false).await;
    sweep().await;
    for (name, expected) in [("a", "a0"), ("b", ""), ("c", "")] {
        alter(&node, name, LimitChanges { truncate_before: Some(0), ..age(0) }).await;
        assert_eq!(found(&node, stream(name)).await, expected);
    }
}
