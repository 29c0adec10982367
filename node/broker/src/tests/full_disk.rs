//! A node whose disk is full or has failed.

use std::time::Duration;

use kontiki_state::settings::Overrides;
use kontiki_storage::memory::{Device, Disk};

use super::node::{BEGIN_MS, TestNode, eventually, node, node_with_raft, record, records};
use super::transactions::pipeline::keyed;
use crate::queues::{Action, NewMessage, Send, Settle};
use crate::{Code, testing};

impl TestNode {
    fn fill_disk(&self, full: bool) {
        self.disk.faults().set_full(Device::Rows, full);
        self.disk.faults().set_full(Device::Payloads, full);
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_rejects_writes_but_serves_reads() {
    let node = node().await;
    node.create("t", 1, Overrides::default()).await;
    node.produce("t", 0, vec![record(b"before")]).await.expect("write succeeds");
    assert_eq!(node.broker.warning(), None);

    node.fill_disk(true);
    let error = node.produce("t", 0, vec![record(b"refused")]).await.unwrap_err();
    assert_eq!(error.code, Code::DISK_FULL);
    assert!(error.detail.contains("the disk of node 1"), "{error}");
    eventually("a warning appears", || node.broker.warning().is_some()).await;
    assert_eq!(node.broker.is_ready(), Ok(()));
    let fetched = node.fetch("t", &[(0, 0)], Duration::ZERO).await.remove(0).expect("fetched");
    assert_eq!(records(&fetched.batches).len(), 1);

    node.fill_disk(false);
    eventually("the warning clears", || node.broker.warning().is_none()).await;
    node.produce("t", 0, vec![record(b"after")]).await.expect("write succeeds");
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgement_passes_although_a_send_in_its_entry_is_rejected() {
    let node = node().await;
    node.declare("q", &[]).await;
    node.send_text("q", "first").await;
    let receipt = node.receive("q", 1, 0).await.remove(0).receipt;
    node.disk.faults().set_full(Device::Payloads, true);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let (messages, timeout) = (vec![NewMessage::default()], Duration::from_secs(5));
    let settle = Settle { receipt, action: Action::Acknowledge, cause: None };
    let (sent, settled) = tokio::join!(
        node.session.send(Send { queue: "q".to_owned(), messages, timeout }),
        node.session.settle("q", vec![settle])
    );
    assert_eq!(sent.unwrap_err().code, Code::DISK_FULL);
    settled.unwrap().remove(0).expect("acknowledged");
    let queue = node.describe("q").await;
    assert_eq!((queue.counts.available, queue.counts.leased), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn the_warning_does_not_wait_for_the_next_health_check() {
    let disk = Disk::new();
    let mut start = testing::start(&disk, BEGIN_MS);
    start.cluster.check_ms = 5_000;
    let broker = testing::run(start).await;
    for full in [true, false, true] {
        disk.faults().set_full(Device::Payloads, full);
        tokio::time::sleep(Duration::from_millis(300)).await;
        assert_eq!(broker.warning().is_some(), full);
    }
}

#[tokio::test(start_paused = true)]
async fn an_idempotency_key_needs_as_much_free_space_as_a_record() {
    // The threshold for commands without payloads is then 0.
    let raft =
        kontiki_raft::Options { free_bytes_append_min: 1, ..kontiki_raft::Options::default() };
    let node = node_with_raft(raft).await;
    node.create("t", 3, Overrides::default()).await;
    node.session.commit_unit(keyed("old")).await.expect("the key is stored");
    node.fill_disk(true);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let error = node.session.commit_unit(keyed("new")).await.unwrap_err();
    assert_eq!(error.code, Code::DISK_FULL, "{error}");
    let repeat = node.session.commit_unit(keyed("old")).await.expect("a duplicate is only read");
    assert!(repeat.duplicate.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_disk_fails_before_it_has_joined_stops() {
    let disk = Disk::new();
    let mut start = testing::start(&disk, BEGIN_MS);
    start.initial_members.clear();
    start.fatal = std::sync::Arc::new(|_| {});
    let node = testing::TestNode::prepare(start).await;
    let (mut run, minute) = (node.broker.run(), Duration::from_secs(60));
    tokio::time::timeout(minute, &mut run).await.expect_err("the node waits to be added");

    disk.faults().fail_next_sync(Device::Rows);
    tokio::time::timeout(minute, run).await.expect("the node stops").unwrap_err();
}
