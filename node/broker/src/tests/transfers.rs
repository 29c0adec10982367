//! Tests of moving messages between queues: a blocked message does not block others, and properties
//! are kept.

use bytes::Bytes;
use kontiki_records::Header;

use super::failures::headers;
use super::node::{TestNode, node};
use crate::queues::{Message, NewMessage, Progress, Redrive, Status};

fn redrive(target: &str) -> Redrive {
    let (queue, target) = ("dead".to_owned(), target.to_owned());
    Redrive { queue, target, ..Redrive::default() }
}

fn message(body: &str, group: &str, priority: u8) -> NewMessage {
    let (body, group) = (Bytes::copy_from_slice(body.as_bytes()), group.to_owned());
    NewMessage { body, group, priority, ..NewMessage::default() }
}

fn bodies(messages: &[Message]) -> Vec<&str> {
    messages.iter().map(|one| std::str::from_utf8(&one.body).expect("UTF-8")).collect()
}

impl TestNode {
    async fn reject_all(&self, queue: &str, messages: Vec<Message>) {
        for message in messages {
            self.reject(queue, message.receipt, "no").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn messages_at_the_limits_can_be_dead_lettered_and_redriven() {
    let node = node().await;
    node.create_queue("dead", &[("message_bytes_max", "1024")]).await;
    node.create_queue("jobs", &[("dead_letter", "dead")]).await;
    // One message of the maximum size, and one with the maximum number of headers.
    let large = message(&"x".repeat(1_048_400), "", 0);
    let header = |number: u32| Header {
        name: Bytes::from(format!("h{number}")),
        value: Some(Bytes::from_static(b"v")),
    };
    let many = NewMessage { headers: (0..1_024).map(header).collect(), ..message("many", "", 0) };
    node.send("jobs", vec![large]).await;
    node.send("jobs", vec![many]).await;
    node.send("jobs", vec![message("last", "", 0)]).await;
    for _ in 0..3 {
        let message = node.receive_one("jobs").await;
        node.reject("jobs", message.receipt, &"y".repeat(1_000)).await;
    }
    node.until("dead", |dead| dead.counts.available == 3).await;
    let dead = node.receive("dead", 3, 10_000).await;
    let error_len = |message: &Message| headers(message)["kontiki.dlq.error"].len();
    assert_eq!(dead.iter().map(error_len).collect::<Vec<_>>(), [1_000; 3]);
    for one in dead {
        let release = crate::queues::Action::Release { delay_ms: None, failed: false };
        let receipt = one.receipt;
        let settle = crate::queues::Settle { receipt, action: release, cause: None };
        node.session.settle("dead", vec![settle]).await.expect("a valid call");
    }
    let progress = Progress { examined: 3, moved: 3, ..Progress::default() };
    assert_eq!(node.run_redrive(redrive("")).await.progress, progress);
    node.until("dead", |dead| dead.counts.moving == 0).await;
    let back = node.receive("jobs", 3, 10_000).await;
    let sizes: Vec<_> = back.iter().map(|one| (one.body.len(), one.headers.len())).collect();
    assert_eq!(sizes.iter().map(|size| size.0).collect::<Vec<_>>(), [1_048_400, 4, 4]);
    assert!(sizes[1].1 > 1_024, "{sizes:?}");
}

#[tokio::test(start_paused = true)]
async fn undeliverable_redriven_messages_return_to_the_source_and_block_nothing() {
    let node = node().await;
    node.create_queue("grave", &[]).await;
    node.create_queue("dead", &[("dead_letter", "grave")]).await;
    node.create_queue("other", &[("length_max", "1")]).await;
    let three = ["1", "2", "3"].map(|body| message(body, "", 0));
    node.send("dead", three.to_vec()).await;
    let number = node.session.start_redrive(redrive("other")).await.expect("the redrive starts");
    // The target queue accepts only one of the three messages, so two keep waiting to be moved.
    node.until("dead", |dead| dead.counts.moving == 2).await;
    node.until("other", |other| other.counts.available == 1).await;
    node.send("dead", vec![message("4", "", 0)]).await;
    let fourth = node.receive_one("dead").await;
    node.reject("dead", fourth.receipt, "").await;
    assert_eq!(bodies(&[node.receive_one("grave").await]), ["4"]);
    node.until("dead", |dead| dead.counts.moving == 2).await;
    node.session.delete_queue("other").await.expect("the queue exists");
    node.until("dead", |dead| dead.counts.moving == 0 && dead.counts.available == 2).await;
    let task = node.wait_redrive(number).await;
    assert_eq!((task.status, task.progress.moved, task.progress.stranded), (Status::Failed, 1, 2));
    assert_eq!(bodies(&node.receive("dead", 9, 1_000).await), ["2", "3"]);
    assert_eq!(node.metric("broker_queue_came_back_total"), 2);
}

#[tokio::test(start_paused = true)]
async fn groups_keep_their_order_through_a_queue_without_groups() {
    let node = node().await;
    node.create_queue("dead", &[]).await;
    node.create_queue("orders", &[("fifo", "true"), ("dead_letter", "dead")]).await;
    let sent = [("a1", "A"), ("b1", "B"), ("a2", "A")].map(|(body, group)| message(body, group, 0));
    node.send("orders", sent.to_vec()).await;
    let mut rejected = 0;
    while rejected < 3 {
        let received = node.receive("orders", 9, 10_000).await;
        rejected += received.len();
        node.reject_all("orders", received).await;
    }
    node.until("dead", |dead| dead.counts.available == 3).await;
    assert_eq!(node.run_redrive(redrive("")).await.progress.moved, 3);
    node.until("orders", |orders| orders.counts.available == 3).await;
    // A new message is ordered after the messages of its group that were moved back from the
    // dead-letter queue.
    node.send("orders", vec![message("a3", "A", 0)]).await;
    let first = node.receive("orders", 1, 10_000).await;
    assert_eq!(bodies(&first), ["a1"]);
    let second = node.receive("orders", 1, 10_000).await;
    assert_eq!(bodies(&second), ["b1"]);
    // Nothing more is delivered, because each message group already has a message in flight.
    assert_eq!(bodies(&node.receive("orders", 9, 50).await), [""; 0]);
    node.reject_all("orders", first).await;
    assert_eq!(bodies(&node.receive("orders", 9, 10_000).await), ["a2", "a3"]);
}

#[tokio::test(start_paused = true)]
async fn priorities_survive_a_queue_without_priorities() {
    let node = node().await;
    node.create_queue("dead", &[]).await;
    node.create_queue("jobs", &[("priority_max", "9"), ("dead_letter", "dead")]).await;
    node.send("jobs", vec![message("later", "", 2)]).await;
    let later = node.receive("jobs", 1, 10_000).await;
    node.reject_all("jobs", later).await;
    node.send("jobs", vec![message("first", "", 9)]).await;
    let first = node.receive("jobs", 1, 10_000).await;
    node.reject_all("jobs", first).await;
    node.until("dead", |dead| dead.counts.available == 2).await;
    assert_eq!(node.run_redrive(redrive("")).await.progress.moved, 2);
    node.until("jobs", |jobs| jobs.counts.available == 2).await;
    let received = node.receive("jobs", 9, 10_000).await;
    assert_eq!(bodies(&received), ["first", "later"]);
}

#[tokio::test(start_paused = true)]
async fn dead_letter_cycles_without_a_rejection_end_in_kept_messages() {
    let node = node().await;
    node.create_queue("a", &[("time_to_live_ms", "20"), ("dead_letter", "b")]).await;
    node.create_queue("b", &[("time_to_live_ms", "20"), ("dead_letter", "a")]).await;
    node.send("a", vec![message("1", "", 0), message("2", "", 0)]).await;
    node.until("b", |b| b.counts.kept == 2).await;
    node.until("a", |a| a.counts.available == 0 && a.counts.moving == 0 && a.totals.sent == 2)
        .await;
    assert_eq!(node.metric("broker_queue_went_round_total"), 0);
    assert_eq!(node.metric("broker_unroutable_dead_letters_total"), 0);
    // A message may go round a dead-letter cycle indefinitely if a consumer rejects it on the way.
    node.create_queue("jobs", &[("dead_letter", "retry")]).await;
    node.create_queue("retry", &[("time_to_live_ms", "20"), ("dead_letter", "jobs")]).await;
    node.send("jobs", vec![message("again", "", 0)]).await;
    for _ in 0..3 {
        let message = node.receive_one("jobs").await;
        node.reject("jobs", message.receipt, "not yet").await;
    }
    let message = node.receive_one("jobs").await;
    assert_eq!(headers(&message)["kontiki.dlq.path"], "retry expired 3, jobs rejected 3");
    assert_eq!(headers(&message)["kontiki.dlq.original-queue"], "jobs");
}

#[tokio::test(start_paused = true)]
async fn large_dead_letters_move_while_another_read_holds_memory() {
    let mut options = crate::Options::default();
    options.fetch.response_bytes_max = 4 << 20;
    let node = super::node::node_with(options).await;
    node.create_queue("dead", &[]).await;
    node.create_queue("jobs", &[("dead_letter", "dead")]).await;
    let mut settlements = Vec::new();
    for _ in 0..8 {
        node.send("jobs", vec![message(&"x".repeat(1_000_000), "", 0)]).await;
        let receipt = node.receive_one("jobs").await.receipt;
        let action = crate::queues::Action::Reject;
        settlements.push(crate::queues::Settle { receipt, action, cause: None });
    }
    // Together, the dead letters exceed the read budget.
    let _other_read = node.broker.node().reads.reserve(1).expect("nothing else is reserved");
    node.session.settle("jobs", settlements).await.expect("a valid call");
    node.until("dead", |dead| dead.counts.available == 8).await;
}
