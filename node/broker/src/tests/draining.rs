//! Dead-lettered and redriven messages reach their targets once, even if their queue is deleted.

use std::time::Duration;

use kontiki_storage::memory::{CrashRetention, Disk};

use super::backups::back_up;
use super::cluster::three_nodes;
use super::exchanges::{bind, exchange, reject};
use super::node::{BEGIN_MS, TestNode, eventually, node, node_at, node_with};
use crate::exchanges::ExchangeKind;
use crate::queues::{Action, NewMessage, Redrive, Settle};
use crate::{Component, Options, Parameter, ParameterKey};

const BODIES: [&str; 3] = ["1", "2", "3"];
const DISCARDED: &str = "broker_drain_discarded_messages_total";

impl TestNode {
    /// Creates a queue with a capacity of one message, and fills it.
    async fn full_queue(&self, queue: &str) {
        self.create_queue(queue, &[("length_max", "1")]).await;
        self.send_one(queue, b"occupied".to_vec()).await;
    }

    async fn send_bodies(&self, queue: &str) {
        let message =
            |body: &'static str| NewMessage { body: body.into(), ..NewMessage::default() };
        self.send(queue, BODIES.map(message).into()).await;
    }

    /// Creates a queue, sends and rejects [`BODIES`], then sends one more message that stays in the
    /// queue.
    async fn rejecting_queue(&self, queue: &str, settings: &[(&str, &str)]) {
        self.create_queue(queue, settings).await;
        self.send_bodies(queue).await;
        let received = self.receive(queue, 3, 10_000).await;
        let rejected = received.into_iter().map(|message| reject(message.receipt)).collect();
        self.session.settle(queue, rejected).await.expect("settle succeeds");
        self.send_one(queue, b"waiting".to_vec()).await;
    }

    fn deleted_queues(&self) -> usize {
        let catalog = &self.broker.node().catalog;
        catalog.read(|catalog| catalog.topics().filter(|topic| !topic.is_active()).count())
    }

    async fn drained(&self) {
        eventually("deleted queues are cleaned up", || self.deleted_queues() == 0).await;
    }

    /// Receives and acknowledges the message that fills a [full queue](Self::full_queue), then
    /// asserts that exactly [`BODIES`] follow.
    async fn expect_bodies(&self, queue: &str) {
        for expected in ["occupied"].into_iter().chain(BODIES) {
            let message = self.receive_one(queue).await;
            assert_eq!(message.body, expected);
            let ack = Settle { receipt: message.receipt, action: Action::Acknowledge, cause: None };
            self.session.settle(queue, vec![ack]).await.expect("the ack succeeds");
        }
        self.drained().await;
        self.until(queue, |queue| queue.totals.sent == 4).await;
    }

    /// Deletes the queue `jobs` while its dead letters wait for space in the dead-letter queue
    /// `dead`.
    async fn delete_with_dead_letters(&self) {
        self.full_queue("dead").await;
        self.rejecting_queue("jobs", &[("dead_letter", "dead")]).await;
        self.session.delete_queue("jobs").await.expect("delete succeeds");
    }
}

#[tokio::test(start_paused = true)]
async fn the_name_is_free_at_once_and_dead_letters_still_arrive_everywhere() {
    let node = node().await;
    node.full_queue("dead").await;
    node.create_queue("free", &[]).await;
    exchange(&node, "out", ExchangeKind::Fanout).await;
    bind(&node, "out", "dead", "").await;
    bind(&node, "out", "free", "").await;
    node.rejecting_queue("jobs", &[("dead_letter_exchange", "out")]).await;
    node.session.delete_queue("jobs").await.expect("delete succeeds");
    node.create_queue("jobs", &[]).await;
    node.expect_bodies("dead").await;
    node.until("free", |free| free.totals.sent == 3).await;
    node.until("jobs", |jobs| jobs.totals.sent == 0).await;
}

#[tokio::test(start_paused = true)]
async fn an_expired_queue_still_transfers_its_dead_letters() {
    let node = node().await;
    node.full_queue("dead").await;
    node.rejecting_queue("jobs", &[("dead_letter", "dead"), ("expires_ms", "1000")]).await;
    eventually("the queue expires", || node.session.queue_info("jobs").is_err()).await;
    node.expect_bodies("dead").await;
}

#[tokio::test(start_paused = true)]
async fn redriven_messages_arrive_unless_their_target_is_deleted_too() {
    let node = node().await;
    for (queue, target) in [("a", "kept"), ("b", "lost")] {
        node.full_queue(target).await;
        node.create_queue(queue, &[]).await;
        node.send_bodies(queue).await;
        let redrive = Redrive { queue: queue.into(), target: target.into(), ..Redrive::default() };
        node.session.start_redrive(redrive).await.expect("the redrive starts");
        node.until(queue, |source| source.counts.moving == 3).await;
        node.session.delete_queue(queue).await.expect("delete succeeds");
    }
    node.session.delete_queue("lost").await.expect("delete succeeds");
    node.expect_bodies("kept").await;
}

#[tokio::test(start_paused = true)]
async fn dead_letters_leave_a_deleted_virtual_host_but_do_not_enter_its_successor() {
    let node = node().await;
    let key = ParameterKey::new(Component::Host, "shop", "");
    let host = Parameter { key: key.clone(), value: "{}".to_owned() };
    node.session.set_parameter(host.clone()).await.expect("create succeeds");
    for (queue, dead) in [("vhost:shop:a", "dead"), ("vhost:shop:b", "vhost:shop:dead")] {
        node.full_queue(dead).await;
        node.rejecting_queue(queue, &[("dead_letter", dead)]).await;
    }
    node.session.clear_parameter(key).await.expect("delete succeeds");
    node.session.set_parameter(host).await.expect("create succeeds");
    node.create_queue("vhost:shop:dead", &[]).await;
    eventually("only one queue drains", || node.deleted_queues() <= 1).await;
    node.expect_bodies("dead").await;
    node.until("vhost:shop:dead", |dead| dead.totals.sent == 0).await;
}

#[tokio::test(start_paused = true)]
async fn missing_and_full_targets_are_waited_for_within_their_limits() {
    let mut options = Options::default();
    (options.timers.drain_missing_ms, options.timers.drain_stalled_ms) = (3_000, 10_000);
    let node = node_with(options).await;
    node.delete_with_dead_letters().await;
    for (queue, dead) in [("a", "later"), ("b", "never")] {
        node.rejecting_queue(queue, &[("dead_letter", dead)]).await;
        node.session.delete_queue(queue).await.expect("delete succeeds");
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    node.create_queue("later", &[]).await;
    node.until("later", |later| later.counts.available == 3).await;
    eventually("only one queue drains", || node.deleted_queues() == 1).await;
    assert_eq!(node.metric(DISCARDED), 3);
    node.drained().await;
    assert_eq!(node.metric(DISCARDED), 6);
}

#[tokio::test(start_paused = true)]
async fn too_many_waiting_queues_are_discarded_and_the_newest_is_kept() {
    let mut options = Options::default();
    options.timers.drain_queues_max = 1;
    let node = node_with(options).await;
    let shards = node.broker.node().catalog.read(|it| it.cluster().map(|it| it.shard_count));
    let shards = shards.expect("the cluster is bootstrapped") as usize;
    node.full_queue("full").await;
    for _ in 0..2 * shards {
        node.rejecting_queue("worker", &[("dead_letter", "full")]).await;
        node.session.delete_queue("worker").await.expect("delete succeeds");
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    node.delete_with_dead_letters().await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    eventually("at most one drains per shard", || node.deleted_queues() <= shards).await;
    assert!(node.metric(DISCARDED) >= 3);
    let receipt = node.receive_one("dead").await.receipt;
    let ack = Settle { receipt, action: Action::Acknowledge, cause: None };
    node.session.settle("dead", vec![ack]).await.expect("the ack succeeds");
    assert_eq!(node.receive_one("dead").await.body, BODIES[0]);
}

#[tokio::test(start_paused = true)]
async fn draining_continues_after_a_long_outage_and_in_a_restored_cluster() {
    let before = node().await;
    before.delete_with_dead_letters().await;
    let backup = back_up(&before.session).await;
    let (disk, later_ms) = (before.disk.clone(), BEGIN_MS + 2 * 86_400_000);
    disk.faults().crash(CrashRetention::ALL);
    let (restarted, restored) =
        (node_at(disk, later_ms).await, node_at(Disk::new(), later_ms).await);
    backup.restore(&restored.session).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    restarted.expect_bodies("dead").await;
    restored.expect_bodies("dead").await;
}

#[tokio::test]
async fn a_new_leader_continues_draining() {
    let cluster = three_nodes(Options::default()).await;
    let first = &cluster.nodes[&1];
    first.full_queue("dead").await;
    first.rejecting_queue("jobs", &[("dead_letter", "dead")]).await;
    let (leader, node) = (cluster.leader("jobs"), cluster.follower("jobs"));
    node.session.delete_queue("jobs").await.expect("delete succeeds");
    cluster.cut(leader);
    let others = || cluster.nodes.iter().filter(|(id, _)| **id != leader).map(|(_, node)| node);
    let led = || others().flat_map(|node| node.broker.node().led_shards()).collect::<Vec<_>>();
    eventually("leaders move", || led().iter().filter(|one| one.id().0 > 0).count() == 3).await;
    node.expect_bodies("dead").await;
}

#[tokio::test]
async fn time_without_a_quorum_does_not_count_toward_discarding() {
    const LIMIT: Duration = Duration::from_secs(8);
    let mut options = Options::default();
    options.timers.drain_missing_ms = LIMIT.as_secs() * 1_000;
    // A discard that is proposed during the outage waits for the next leader.
    options.route.quorum_wait_ms = 20_000;
    let cluster = three_nodes(options).await;
    let node = &cluster.nodes[&1];
    node.rejecting_queue("jobs", &[("dead_letter", "missing")]).await;
    node.session.delete_queue("jobs").await.expect("delete succeeds");
    // Let the leader start its timeout.
    tokio::time::sleep(Duration::from_secs(1)).await;
    (1..=3).for_each(|id| cluster.cut(id));
    tokio::time::sleep(LIMIT).await;
    let healed = tokio::time::Instant::now();
    (1..=3).for_each(|id| cluster.heal(id));
    node.drained().await;
    let waited = healed.elapsed();
    assert!(waited >= LIMIT * 3 / 4, "discarded {waited:?} after the outage");
}
