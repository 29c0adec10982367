//! A redrive waits for room in its target.

use kontiki_state::queue::{Command, Overflow, QueueSettings, RedriveSpec};

use super::*;
use crate::FeatureLevel;
use crate::tests::old_data::OldNode;

/// Starts to redrive `count` messages to a queue that drops its head, and has room for two.
async fn start_into_short_queue(node: &TestNode, count: u32) {
    node.create_queue("jobs", &[("length_max", "3"), ("overflow", "drop-head")]).await;
    node.create_queue("dead", &[]).await;
    node.send("jobs", vec![message("0")]).await;
    node.send("dead", (1..=count).map(|number| message(&number.to_string())).collect()).await;
    node.session.start_redrive(redrive()).await.unwrap();
}

async fn expect_waiting(node: &TestNode) {
    eventually_async("the redrive waits", || async {
        let Ok(task) = node.session.describe_redrive("dead", 1).await else { return false };
        (task.status, task.progress.moved) == (Status::Running, 2)
            && task.failure.is_some_and(|it| it.starts_with("waiting for room in queue \"jobs\""))
    })
    .await;
}

async fn expect_all(node: &TestNode, count: u64) {
    for number in 0..=count {
        assert_eq!(node.take_one("jobs").await, number.to_string());
    }
    let task = node.wait_redrive(1).await;
    assert_eq!((task.status, task.progress.moved, task.failure), (Status::Completed, count, None));
}

#[tokio::test(start_paused = true)]
async fn a_redrive_waits_for_room_across_a_crash() {
    let mut node = node().await;
    start_into_short_queue(&node, 20).await;
    expect_waiting(&node).await;
    let disk = node.disk.clone();
    disk.faults().crash(CrashRetention::SYNCED);
    node = node_on(disk, Options::default()).await;
    eventually("the node is ready", || node.broker.is_ready().is_ok()).await;
    expect_waiting(&node).await;
    expect_all(&node, 20).await;
}

#[tokio::test(start_paused = true)]
async fn a_redrive_from_before_an_upgrade_drops_nothing() {
    // The last level at which a redrive completes while its messages are on their way.
    let old = OldNode::at(FeatureLevel(8)).await;
    let jobs = QueueSettings { length_max: 3, overflow: Overflow::DropHead, ..Default::default() };
    old.create_queue("jobs", jobs, &["0"]).await;
    let bodies = ["1", "2", "3", "4", "5", "6"];
    let dead = old.create_queue("dead", QueueSettings::default(), &bodies).await;
    let spec = RedriveSpec { target: Some("jobs".to_owned()), ..RedriveSpec::default() };
    let start = Command::StartRedrive { queue: dead.partition, spec };
    old.apply(dead.shard, start.into(), Vec::new()).await;

    let node = old.upgrade().await;
    node.until("dead", |dead| dead.counts.moving == 4).await;
    let next = node.run_redrive(redrive()).await;
    assert_eq!((next.status, next.progress.stranded), (Status::Completed, 0), "they will arrive");
    expect_all(&node, 6).await;
}

#[tokio::test(start_paused = true)]
async fn a_canceled_redrive_returns_its_waiting_messages() {
    let node = node().await;
    start_into_short_queue(&node, 900).await;
    expect_waiting(&node).await;
    node.session.cancel_redrive("dead", 1).await.unwrap();
    let task = node.wait_redrive(1).await;
    assert_eq!((task.status, task.progress.moved, task.failure), (Status::Cancelled, 2, None));
    assert_eq!((node.available("jobs").await, node.available("dead").await), (3, 898));
}

#[tokio::test(start_paused = true)]
async fn a_message_that_its_target_would_drop_stays() {
    let node = node().await;
    let settings = [("bytes_max", "1024"), ("overflow", "drop-head"), ("limit_scope", "ready")];
    node.create_queue("jobs", &settings).await;
    node.create_queue("dead", &[]).await;
    node.send("dead", vec![message(&"x".repeat(1_025)), message(&"x".repeat(1_024))]).await;
    let Progress { moved, stranded, .. } = node.run_redrive(redrive()).await.progress;
    assert_eq!((moved, stranded), (1, 1));
    assert_eq!((node.available("jobs").await, node.available("dead").await), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_canceled_redrive_keeps_the_order_of_a_fifo_group() {
    let node = node().await;
    node.create_queue("jobs", &[("fifo", "true"), ("length_max", "2")]).await;
    node.create_queue("dead", &[]).await;
    let grouped = |body| NewMessage { group: "g".to_owned(), ..message(body) };
    node.send("dead", ["0", "1", "2", "3"].map(grouped).to_vec()).await;
    node.session.start_redrive(Redrive { max: 3, ..redrive() }).await.unwrap();
    expect_waiting(&node).await;
    node.session.cancel_redrive("dead", 1).await.unwrap();
    assert_eq!(node.wait_redrive(1).await.status, Status::Cancelled);
    // The target refuses several retries in this time.
    tokio::time::sleep(Duration::from_secs(20)).await;
    for expected in ["0", "1", "2"] {
        assert_eq!(node.take_one("jobs").await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancel_ends_although_its_source_is_full() {
    let node = node().await;
    node.create_queue("jobs", &[("length_max", "2")]).await;
    node.create_queue("dead", &[("length_max", "3"), ("overflow", "drop-head")]).await;
    node.send("dead", ["0", "1", "2"].map(message).to_vec()).await;
    node.session.start_redrive(redrive()).await.unwrap();
    expect_waiting(&node).await;
    node.send("dead", ["3", "4", "5"].map(message).to_vec()).await;
    node.session.cancel_redrive("dead", 1).await.unwrap();
    let task = node.wait_redrive(1).await;
    assert_eq!((task.status, task.progress.moved), (Status::Cancelled, 2));
    for expected in ["3", "4", "5", "2"] {
        assert_eq!(node.take_one("dead").await, expected);
    }
}
