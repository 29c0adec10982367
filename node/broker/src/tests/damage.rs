//! Moves and queues while a batch is damaged and cannot be repaired yet.

use std::time::Duration;

use kontiki_state::settings::Overrides;
use kontiki_storage::memory::{Device, ReadError};
use kontiki_storage::payload::PayloadLocation;

use super::cluster::TestCluster;
use super::exchanges::reject;
use super::health::three_nodes_with_stable_leaders;
use super::node::{TestNode, eventually, node, node_with, record};
use crate::Options;
use crate::queues::Redrive;

/// A body that is stored in a segment.
const LARGE: [u8; 5_000] = [7; 5_000];

impl TestNode {
    fn last_payload(&self) -> Option<PayloadLocation> {
        self.disk.faults().payload_locations().pop()
    }

    /// Corrupts the newest payload, and tries to repair it.
    async fn corrupt_beyond_repair(&self) -> PayloadLocation {
        let location = self.last_payload().unwrap();
        assert!(self.disk.faults().corrupt_payload(location));
        self.broker.raft().repair(location).await.unwrap_err();
        location
    }
}

async fn wait_replicated(cluster: &TestCluster) {
    let is_stored = || cluster.nodes.values().all(|node| node.last_payload().is_some());
    eventually("all nodes store the batch", is_stored).await;
}

/// Leaves the only intact copy of the newest batch on a follower of `name`, and disconnects that
/// node. Returns its id.
async fn isolate_intact_copy(cluster: &TestCluster, name: &str) -> u32 {
    wait_replicated(cluster).await;
    let (leader, absent) = (cluster.leader(name), cluster.follower(name).session.node().0);
    cluster.cut(absent);
    let other = &cluster.nodes[&(1..=3).find(|id| ![leader, absent].contains(id)).unwrap()];
    assert!(other.disk.faults().corrupt_payload(other.last_payload().unwrap()));
    cluster.nodes[&leader].corrupt_beyond_repair().await;
    absent
}

#[tokio::test]
async fn a_replica_with_the_only_intact_copy_of_a_batch_stays_until_the_repair() {
    let cluster = three_nodes_with_stable_leaders().await;
    cluster.nodes[&1].create("orders", 1, Overrides::default()).await;
    let node = &cluster.nodes[&cluster.leader("orders")];
    node.produce("orders", 0, vec![record(&LARGE)]).await.unwrap();
    let absent = isolate_intact_copy(&cluster, "orders").await;
    let (raft, damaged) = (node.broker.raft(), node.last_payload().unwrap());

    let shard = node.broker.node().catalog.locate("orders", 0).unwrap().shard;
    node.session.move_shard(shard, vec![node.session.node()]).await.unwrap();
    let voters = || raft.shard(shard).unwrap().status().voters.len();
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(voters(), 3);
    cluster.heal(absent);
    eventually("the move ends", || voters() == 1).await;
    raft.payloads().read(damaged).unwrap();
}

#[tokio::test]
async fn a_move_waits_for_a_repair_of_which_only_a_follower_knows() {
    let cluster = three_nodes_with_stable_leaders().await;
    cluster.nodes[&1].create("orders", 1, Overrides::default()).await;
    let (leader, follower) =
        (&cluster.nodes[&cluster.leader("orders")], cluster.follower("orders"));
    leader.produce("orders", 0, vec![record(&LARGE)]).await.unwrap();
    let is_applied = || follower.state("orders", 0).is_some_and(|it| it.log_end_offset.0 == 1);
    eventually("the follower applies the batch", is_applied).await;
    follower.disk.faults().set_full(Device::Payloads, true);
    let damaged = follower.corrupt_beyond_repair().await;

    let shard = leader.broker.node().catalog.locate("orders", 0).unwrap().shard;
    leader.session.move_shard(shard, vec![follower.session.node()]).await.unwrap();
    let raft = follower.broker.raft();
    let voters = || raft.shard(shard).unwrap().status().voters.len();
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(voters(), 3);
    follower.disk.faults().set_full(Device::Payloads, false);
    eventually("the move ends", || voters() == 1).await;
    raft.payloads().read(damaged).unwrap();
}

#[tokio::test]
async fn a_queue_continues_while_the_only_intact_copy_of_a_batch_is_unreachable() {
    let cluster = three_nodes_with_stable_leaders().await;
    cluster.nodes[&1].create_queue("jobs", &[]).await;
    let node = &cluster.nodes[&cluster.leader("jobs")];
    node.send_one("jobs", LARGE.to_vec()).await;
    node.send_one("jobs", b"behind".to_vec()).await;
    let absent = isolate_intact_copy(&cluster, "jobs").await;
    assert_eq!(node.receive_one("jobs").await.body, "behind");
    let damaged = node.last_payload().unwrap();
    cluster.heal(absent);
    eventually("the repair", || node.broker.raft().payloads().read(damaged).is_ok()).await;
    assert_eq!(node.receive_one("jobs").await.body, LARGE[..]);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_queue_outlasts_its_timeout_for_missing_targets_behind_an_unreadable_batch() {
    let mut options = Options::default();
    options.timers.drain_missing_ms = 3_000;
    let node = node_with(options).await;
    node.create_queue("jobs", &[("dead_letter", "later")]).await;
    node.send_one("jobs", LARGE.to_vec()).await;
    let receipt = node.receive_one("jobs").await.receipt;
    node.session.settle("jobs", vec![reject(receipt)]).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    let location = node.last_payload().unwrap();
    assert!(node.disk.faults().fail_payload_reads(location, ReadError::Unreadable));
    node.session.delete_queue("jobs").await.unwrap();
    node.create_queue("later", &[]).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(node.broker.raft().damaged_batches().len(), 1);
    assert_eq!(node.metric("broker_drain_discarded_messages_total"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_redrive_that_waits_for_its_target_names_no_unrelated_lost_batch() {
    let node = node().await;
    node.create_queue("full", &[("length_max", "1")]).await;
    node.send_one("full", b"occupant".to_vec()).await;
    node.create_queue("dead", &[]).await;
    node.send_one("dead", LARGE.to_vec()).await;
    // A redrive skips leased messages.
    node.receive_one("dead").await;
    node.send_one("dead", b"intact".to_vec()).await;
    let redrive = Redrive { queue: "dead".into(), target: "full".into(), ..Redrive::default() };
    node.session.start_redrive(redrive).await.unwrap();
    node.until("dead", |source| source.counts.moving == 1).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    node.corrupt_beyond_repair().await;
    let failure = node.session.redrives("dead").await.unwrap().remove(0).failure.unwrap();
    assert!(failure.starts_with("waiting for room"), "{failure}");
}
