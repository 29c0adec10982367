//! Standing receives whose deliveries go to another node than the queue's leader.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::consumer_failover::{cluster_with, retry_until};
use super::node::{TestNode, eventually};
use crate::queues::{Attachment, Message, NewMessage, Receive};

const LONG_LEASES: (&str, &str) = ("lease_ms", "3600000");
const BYTES: usize = 100_000;

impl TestNode {
    /// Receives `count` messages, with a credit of `credit`.
    pub(super) async fn take(
        &self,
        consumer: &Arc<Attachment>,
        count: usize,
        credit: u32,
    ) -> Vec<Message> {
        let mut all = Vec::new();
        let receive = async |credit| {
            consumer.set_credit(credit);
            let receive = Receive {
                queue: consumer.queue.clone(),
                max: credit,
                wait_ms: 10_000,
                consumer: consumer.id.clone(),
                attachment: Some(Arc::clone(consumer)),
                credit: Some(credit),
                is_standing: true,
                ..Receive::default()
            };
            self.session.receive(receive).await
        };
        while all.len() < count {
            let left = credit - all.len() as u32;
            all.extend(retry_until(async || receive(left).await, Result::is_ok).await.unwrap());
        }
        all
    }

    /// Sends messages whose bodies consist of their number.
    async fn send_large(&self, numbers: std::ops::Range<u8>) {
        for number in numbers {
            let body = vec![number; BYTES].into();
            self.send("q", vec![NewMessage { body, ..NewMessage::default() }]).await;
        }
    }
}

/// Returns the number of each message, and how often it was delivered.
fn deliveries(messages: &[Message]) -> Vec<(u8, u32)> {
    messages.iter().map(|it| (it.body[0], it.acquired)).collect()
}

#[tokio::test]
async fn a_lost_stream_returns_its_unseen_leases_in_order_without_an_attempt() {
    let (cluster, [leader, remote, _]) = cluster_with(&[LONG_LEASES, ("attempts_max", "4")]).await;
    let (node, remote_node) = (&cluster.nodes[&leader], &cluster.nodes[&remote]);
    let consumer = remote_node.connect("c", false).await.unwrap();
    node.send_large(0..1).await;
    remote_node.take(&consumer, 1, 10).await;
    cluster.stall_responses(remote);
    let (received, ()) = tokio::join!(Box::pin(remote_node.take(&consumer, 5, 9)), async {
        node.send_large(1..6).await;
        crate::testing::eventually("all are leased", async || {
            node.describe("q").await.counts.leased == 6
        })
        .await;
        cluster.cut(remote);
        sleep(Duration::from_millis(100)).await;
        cluster.heal(remote);
    });
    assert_eq!(deliveries(&received), [(1, 1), (2, 1), (3, 1), (4, 1), (5, 1)]);
    assert!(received.iter().all(|it| it.failed == 0));
}

#[tokio::test]
async fn the_messages_of_a_stalled_consumer_use_the_memory_budget_until_another_gets_them() {
    let (cluster, [leader, remote, _]) = cluster_with(&[LONG_LEASES]).await;
    let (node, remote_node) = (&cluster.nodes[&leader], &cluster.nodes[&remote]);
    let (stalled, memory) = (remote_node.connect("a", false).await, remote_node.broker.memory());
    let (stalled, other) = (stalled.unwrap(), remote_node.connect("b", false).await.unwrap());
    node.send_large(0..1).await;
    remote_node.take(&stalled, 1, 100).await;
    let buffered = eventually("a message is buffered", || memory.used() >= BYTES);
    tokio::join!(node.send_large(1..6), buffered);
    let mut received = deliveries(&remote_node.take(&other, 5, 5).await);
    received.sort_unstable();
    assert_eq!(received, [(1, 1), (2, 1), (3, 1), (4, 1), (5, 1)]);
    eventually("the memory is free", || memory.used() < BYTES).await;
}
