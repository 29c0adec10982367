//! Connected consumers through leader changes, node failures and a raised feature level.

use std::sync::Arc;
use std::time::Duration;

use kontiki_state::catalog::{FeatureLevel, FeatureRange};
use kontiki_storage::memory::Disk;
use tokio::time::{Instant, sleep};

use super::cluster::{TestCluster, three_nodes};
use super::consumers::bodies;
use super::node::{TestNode, eventually, node, node_of_release, node_on};
use crate::queues::{Attachment, DeleteIf, Departure, Message, Receive};
use crate::{Code, Error, Options, OwnerState};

const SINGLE: (&str, &str) = ("single_active_consumer", "true");
const AUTO_DELETE: (&str, &str) = ("auto_delete", "true");
const LONG_LEASES: (&str, &str) = ("lease_ms", "3600000");
const NONE: [&str; 0] = [];

/// Repeats a call until `is_final` accepts its result.
pub(super) async fn retry_until<T>(
    call: impl AsyncFn() -> Result<T, Error>,
    is_final: impl Fn(&Result<T, Error>) -> bool,
) -> Result<T, Error> {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let result = Box::pin(call()).await;
        if is_final(&result) {
            return result;
        }
        assert!(Instant::now() < deadline, "last error: {:?}", result.err());
        sleep(Duration::from_millis(20)).await;
    }
}

async fn retry<T>(call: impl AsyncFn() -> Result<T, Error>) -> Result<T, Error> {
    retry_until(call, |result| !result.as_ref().is_err_and(Error::is_retryable)).await
}

impl TestNode {
    /// Attaches a connected consumer to the queue `q`.
    pub(super) async fn connect(
        &self,
        id: &str,
        exclusive: bool,
    ) -> Result<Arc<Attachment>, Error> {
        let consumer = Attachment::new("q", id, 0, exclusive);
        retry(async || self.session.attach(&consumer).await).await?;
        Ok(consumer)
    }

    pub(super) async fn receive_as(
        &self,
        consumer: &Arc<Attachment>,
        max: u32,
        wait_ms: u32,
    ) -> Result<Vec<Message>, Error> {
        let (queue, attachment) = (consumer.queue.clone(), Some(Arc::clone(consumer)));
        let (consumer, others) = (consumer.id.clone(), Receive::default());
        Box::pin(self.session.receive(Receive {
            queue,
            consumer,
            attachment,
            max,
            wait_ms,
            ..others
        }))
        .await
    }

    async fn next_messages(&self, consumer: &Arc<Attachment>, max: u32) -> Vec<Message> {
        let receive = async || self.receive_as(consumer, max, 1_000).await;
        retry_until(receive, |it| it.as_ref().is_ok_and(|it| !it.is_empty())).await.unwrap()
    }

    async fn fill_q(&self) {
        for body in ["0", "1", "2", "3"] {
            self.send_text("q", body).await;
        }
    }
}

/// Returns a cluster with the queue `q`, its leader, and the two other nodes.
pub(super) async fn cluster_with(settings: &[(&str, &str)]) -> (TestCluster, [u32; 3]) {
    let cluster = three_nodes(Options::default()).await;
    cluster.nodes[&1].declare("q", settings).await;
    for node in cluster.nodes.values() {
        eventually("the node knows the queue", || !node.is_deleted("q")).await;
    }
    let leader = cluster.leader("q");
    (cluster, [leader, leader % 3 + 1, (leader + 1) % 3 + 1])
}

#[tokio::test]
async fn busy_consumers_survive_a_leader_change() {
    let (cluster, [leader, other, _]) = cluster_with(&[SINGLE, AUTO_DELETE, LONG_LEASES]).await;
    let node = &cluster.nodes[&other];
    node.fill_q().await;
    let active = node.connect("active", false).await.unwrap();
    let standby = node.connect("standby", false).await.unwrap();
    assert_eq!(bodies(Ok(node.next_messages(&active, 1).await)), ["0"]);

    cluster.cut(leader);
    assert_eq!(bodies(retry(async || node.receive_as(&standby, 1, 200).await).await), NONE);
    retry(async || node.session.detach(&standby, Departure::CANCELED).await).await.unwrap();
    let queue = retry(async || node.session.describe_queue("q").await).await.unwrap();
    assert_eq!((queue.counts.consumers, queue.active_consumer.as_deref()), (1, Some("active")));
    assert_eq!(node.connect("alone", true).await.unwrap_err().code, Code::QUEUE_EXCLUSIVE);
    let unused = DeleteIf { unused: true, empty: false };
    let deleted = retry(async || node.session.delete_by_id_if(queue.queue_id, unused).await).await;
    assert_eq!(deleted.unwrap_err().code, Code::QUEUE_EXCLUSIVE);
    assert_eq!(bodies(Ok(node.next_messages(&active, 1).await)), ["1"]);
}

#[tokio::test]
async fn an_exclusive_consumer_waits_while_the_one_before_it_is_in_doubt() {
    let (cluster, [leader, failing, other]) = cluster_with(&[]).await;
    let _old = cluster.nodes[&failing].connect("old", true).await.unwrap();
    let refused = cluster.nodes[&leader].connect("second", true).await.unwrap_err();
    assert_eq!(refused.code, Code::QUEUE_EXCLUSIVE);
    cluster.cut(failing);
    cluster.nodes[&other].connect("new", true).await.unwrap();
}

#[tokio::test]
async fn an_owner_is_gone_only_if_its_own_node_says_so() {
    let cluster = three_nodes(Options::default()).await;
    let (here, there) = (&cluster.nodes[&1].session, &cluster.nodes[&2].session);
    let owner = there.register_owner();
    let id = owner.id().to_owned();
    let becomes = async |expected| {
        let is_reported = async || here.owner_state(2, &id).await == expected;
        crate::testing::eventually("the owner has its state", is_reported).await;
    };
    becomes(OwnerState::Open).await;
    owner.begin_closing();
    becomes(OwnerState::Closing).await;
    drop(owner);
    becomes(OwnerState::Gone).await;
    cluster.cut(2);
    assert_eq!(here.owner_state(2, &id).await, OwnerState::Unknown);
}

#[tokio::test]
async fn the_consumer_of_a_stalled_node_is_replaced_and_fenced() {
    let (cluster, [leader, slow, _]) = cluster_with(&[SINGLE, LONG_LEASES]).await;
    let (node, slow_node) = (&cluster.nodes[&leader], &cluster.nodes[&slow]);
    let active = slow_node.connect("active", false).await.unwrap();
    let standby = node.connect("standby", false).await.unwrap();
    let is_final = |result: &Result<Vec<Message>, Error>| match result {
        Ok(messages) => !messages.is_empty(),
        Err(error) => error.code == Code::CONSUMER_DETACHED,
    };
    let stale = retry_until(async || slow_node.receive_as(&active, 1, 60_000).await, is_final);
    let takeover = async {
        let partition = node.broker.services.queues.queue("q").unwrap().0.partition;
        let waits = |it: &TestNode| it.broker.services.queues.has_receivers(partition);
        eventually("the receive waits", || cluster.nodes.values().any(waits)).await;
        // The response with the first message arrives only after the takeover.
        cluster.stall(slow);
        node.fill_q().await;
        let messages = node.next_messages(&standby, 4).await;
        cluster.heal(slow);
        messages
    };
    let (stale, messages) = tokio::join!(stale, takeover);
    assert_eq!(stale.unwrap_err().code, Code::CONSUMER_DETACHED);
    assert_eq!(messages[0].failed, 0);
    assert_eq!(bodies(Ok(messages)), ["0", "1", "2", "3"]);
}

#[tokio::test]
async fn a_deposed_leader_neither_deletes_a_queue_nor_rejects_its_new_consumer() {
    let (cluster, [leader, other, _]) = cluster_with(&[AUTO_DELETE]).await;
    let (deposed, node) = (&cluster.nodes[&leader], &cluster.nodes[&other]);
    let exclusive = deposed.connect("a", true).await.unwrap();
    cluster.cut(leader);
    let _successor = retry_until(async || node.connect("b", false).await, Result::is_ok).await;
    let (_, attached, received, ()) = tokio::join!(
        deposed.session.detach(&exclusive, Departure::CANCELED),
        deposed.connect("c", false),
        retry(async || deposed.consume("q", ("d", 0), 0).await),
        async { cluster.heal(leader) }
    );
    assert_eq!((attached.as_ref().err(), received.err()), (None, None));
    assert_eq!(
        retry(async || node.session.describe_queue("q").await).await.unwrap().counts.consumers,
        3
    );
}

#[tokio::test(start_paused = true)]
async fn a_dropped_consumer_is_detached_while_its_node_has_others() {
    let node = node().await;
    node.declare("q", &[SINGLE, LONG_LEASES]).await;
    node.fill_q().await;
    let dropped = node.connect("dropped", false).await.unwrap();
    let standby = node.connect("standby", false).await.unwrap();
    node.next_messages(&dropped, 2).await;
    sleep(Duration::from_secs(120)).await;
    assert_eq!(node.describe("q").await.counts.consumers, 2, "the node's heartbeats keep both");
    drop(dropped);
    assert_eq!(bodies(node.receive_as(&standby, 3, 1_000).await), ["0", "1", "2"]);
}

#[tokio::test(start_paused = true)]
async fn a_closed_queue_is_deleted_although_its_request_was_dropped() {
    let node = node().await;
    node.declare("q", &[]).await;
    let queues = &node.broker.services.queues;
    let topic = queues.queue("q").unwrap().0.topic;
    queues.close_if(topic, DeleteIf { unused: true, empty: true }).await.unwrap();
    assert_eq!(node.connect("late", false).await.unwrap_err().code, Code::UNKNOWN_QUEUE);
    eventually("the queue is deleted", || node.is_deleted("q")).await;
}

#[tokio::test(start_paused = true)]
async fn declaring_a_closed_queue_creates_a_new_one() {
    let node = node().await;
    node.declare("q", &[AUTO_DELETE]).await;
    let queues = &node.broker.services.queues;
    let topic = queues.queue("q").unwrap().0.topic;
    queues.close_if(topic, DeleteIf { unused: true, empty: false }).await.unwrap();
    node.declare("q", &[AUTO_DELETE]).await;
    assert_ne!(node.describe("q").await.queue_id, topic.0);
}

#[tokio::test(start_paused = true)]
async fn the_name_of_a_queue_that_is_reported_as_deleted_is_free() {
    let node = node().await;
    node.declare("q", &[AUTO_DELETE]).await;
    let queues = &node.broker.services.queues;
    let topic = queues.queue("q").unwrap().0.topic;
    queues.close_if(topic, DeleteIf { unused: true, empty: false }).await.unwrap();
    assert_eq!(node.session.describe_queue("q").await.unwrap_err().code, Code::UNKNOWN_QUEUE);
    node.create_queue("q", &[]).await;
    assert_ne!(node.describe("q").await.queue_id, topic.0);
}

#[tokio::test(start_paused = true)]
async fn consumers_keep_their_roles_when_the_feature_level_is_raised() {
    let (disk, old) =
        (Disk::new(), FeatureRange { newest: FeatureLevel::FLOOR, ..FeatureRange::THIS_RELEASE });
    let node = node_of_release(old, disk.clone(), Options::default()).await;
    eventually("the node is ready", || node.broker.is_ready().is_ok()).await;
    node.declare("q", &[SINGLE, AUTO_DELETE, LONG_LEASES]).await;
    node.fill_q().await;
    node.broker.shutdown().await;
    let node = node_on(disk, Options::default()).await;
    eventually("the node is ready", || node.broker.is_ready().is_ok()).await;
    let active = node.connect("active", false).await.unwrap();
    let standby = node.connect("standby", false).await.unwrap();
    node.next_messages(&active, 2).await;

    let raise = async {
        retry_until(async || node.session.raise_feature_level(None).await, Result::is_ok)
            .await
            .unwrap();
        for _ in 0..3 {
            sleep(Duration::from_secs(5)).await;
            node.session.attach(&active).await.unwrap();
            let queue = node.describe("q").await;
            assert_eq!((queue.counts.consumers, queue.counts.leased), (2, 2));
            assert_eq!(queue.active_consumer.as_deref(), Some("active"));
        }
        node.session.detach(&active, Departure::closed(None, true)).await.unwrap();
    };
    let (messages, ()) = tokio::join!(node.next_messages(&standby, 4), raise);
    assert_eq!(bodies(Ok(messages)), ["0", "1", "2", "3"]);
}
