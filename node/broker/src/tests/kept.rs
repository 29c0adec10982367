//! Dead letters that stay in their queue, because they have no target or wait for a route.

use std::time::Duration;

use super::exchanges::{bind, exchange, publication, publish};
use super::failures::headers;
use super::node::{TestNode, node};
use crate::exchanges::ExchangeKind;
use crate::inspection::QueueScan;
use crate::queues::{DeliveryState, Redrive};

async fn reject_one(node: &TestNode, body: &str) {
    node.send_one("jobs", body.as_bytes().to_vec()).await;
    let message = node.receive_one("jobs").await;
    node.reject("jobs", message.receipt, "it broke").await;
}

/// Runs a redrive of the queue `jobs`. Returns the numbers of moved and stranded messages.
async fn redrive(node: &TestNode, target: &str, filter: &str) -> (u64, u64) {
    let (queue, target, filter) = ("jobs".to_owned(), target.to_owned(), filter.to_owned());
    let redrive = Redrive { queue, target, filter, ..Redrive::default() };
    let number = node.session.start_redrive(redrive).await.unwrap();
    for _ in 0..600 {
        let task = node.session.describe_redrive("jobs", number).await.unwrap();
        if !task.status.is_active() {
            return (task.progress.moved, task.progress.stranded);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("the redrive does not finish");
}

#[tokio::test(start_paused = true)]
async fn a_kept_message_is_shown_and_redriven_like_a_dead_letter() {
    let node = node().await;
    node.create_queue("jobs", &[]).await;
    node.create_queue("other", &[]).await;
    reject_one(&node, "poison").await;
    node.until("jobs", |it| (it.counts.kept, it.counts.available, it.oldest_ms) == (1, 0, None))
        .await;
    node.send_one("jobs", b"work".to_vec()).await;
    let page = node.session.peek("jobs", 0, 10).await.unwrap().messages;
    assert_eq!([page[0].1, page[1].1], [DeliveryState::Kept, DeliveryState::Available]);
    assert_eq!(headers(&page[0].0)["kontiki.dlq.error"], "it broke");
    assert!(page[1].0.body == "work" && !headers(&page[1].0).contains_key("kontiki.dlq.reason"));

    assert_eq!(redrive(&node, "", "").await, (1, 0), "ordinary work is not stranded");
    assert_eq!(node.receive_one("jobs").await.body, "work");
    let again = node.receive_one("jobs").await;
    assert!(again.body == "poison" && again.acquired == 1, "{again:?}");
    node.reject("jobs", again.receipt, "").await;

    node.send_one("jobs", b"more work".to_vec()).await;
    let scan = QueueScan { queue: "jobs".to_owned(), ..QueueScan::default() };
    let groups = node.session.summarize_queue(scan).await.unwrap().groups;
    let kept = groups.iter().find(|it| it.reason == "rejected").unwrap();
    assert_eq!((kept.origin.as_str(), kept.count), ("jobs", 1));
    assert_eq!(redrive(&node, "other", &kept.filter).await, (1, 0));
    assert_eq!(node.receive_one("other").await.body, "poison");
    node.until("jobs", |it| (it.counts.kept, it.counts.available) == (0, 1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_kept_message_waits_for_room_in_its_own_queue() {
    let node = node().await;
    node.create_queue("jobs", &[("length_max", "1"), ("overflow", "drop-head")]).await;
    reject_one(&node, "poison").await;
    node.send_one("jobs", b"work".to_vec()).await;
    let make_room = async {
        tokio::time::sleep(Duration::from_secs(5)).await;
        let work = node.receive_one("jobs").await;
        node.reject("jobs", work.receipt, "").await;
    };
    assert_eq!(tokio::join!(redrive(&node, "", ""), make_room).0, (1, 0));
    assert_eq!(node.receive_one("jobs").await.body, "poison");
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_waits_for_its_binding_also_behind_many_that_have_none() {
    let node = node().await;
    node.create_queue("jobs", &[("dead_letter_exchange", "failed")]).await;
    node.create_queue("dead", &[]).await;
    exchange(&node, "failed", ExchangeKind::Direct).await;
    exchange(&node, "in", ExchangeKind::Fanout).await;
    bind(&node, "in", "jobs", "").await;
    for key in std::iter::repeat_n("never", 100).chain(["later"]) {
        publish(&node, "in", vec![publication(key, key)]).await;
        let message = node.receive_one("jobs").await;
        node.reject("jobs", message.receipt, "").await;
    }
    tokio::time::sleep(Duration::from_secs(60)).await;
    node.until("jobs", |it| (it.counts.moving, it.totals.dropped) == (101, 0)).await;
    bind(&node, "failed", "dead", "later").await;
    node.until("dead", |it| it.counts.available == 1).await;
    node.until("jobs", |it| it.counts.moving == 100).await;
    assert_eq!(node.session.purge_queue("jobs").await.unwrap(), 100);
}

/// Cancels a redrive of the one kept message of `jobs` while it waits for room.
async fn cancel_waiting_redrive(node: &TestNode, target: &str) {
    let cancel = async {
        tokio::time::sleep(Duration::from_secs(5)).await;
        node.until("jobs", |it| (it.counts.kept, it.counts.moving) == (0, 1)).await;
        node.session.cancel_redrive("jobs", 1).await.unwrap();
    };
    assert_eq!(tokio::join!(redrive(node, target, ""), cancel).0, (0, 0));
    let page = node.session.peek("jobs", 0, 10).await.unwrap().messages;
    assert_eq!(page[0].1, DeliveryState::Kept);
    assert_eq!(headers(&page[0].0)["kontiki.dlq.reason"], "rejected");
    assert_eq!(headers(&page[0].0)["kontiki.dlq.error"], "it broke");
}

#[tokio::test(start_paused = true)]
async fn a_canceled_redrive_to_another_queue_keeps_the_message_again() {
    let node = node().await;
    node.create_queue("jobs", &[]).await;
    node.create_queue("dead", &[("length_max", "1")]).await;
    node.send_one("dead", b"old".to_vec()).await;
    reject_one(&node, "poison").await;
    cancel_waiting_redrive(&node, "dead").await;
    node.until("jobs", |it| (it.counts.kept, it.counts.available, it.counts.moving) == (1, 0, 0))
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_redrive_into_its_own_full_queue_waits_and_can_be_canceled() {
    for overflow in ["reject", "drop-head"] {
        let node = node().await;
        node.create_queue("jobs", &[("length_max", "1"), ("overflow", overflow)]).await;
        reject_one(&node, "poison").await;
        node.send_one("jobs", b"work".to_vec()).await;
        cancel_waiting_redrive(&node, "").await;
        node.until("jobs", |it| {
            (it.counts.kept, it.counts.available, it.counts.moving) == (1, 1, 0)
        })
        .await;
    }
}
