//! Tests moving messages to target queues that are full or missing. Such messages must not block
//! those for other targets, and must arrive in order once their target accepts them.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::exchanges::{bind, exchange, publication, publish};
use super::node::{TestNode, eventually, node};
use crate::exchanges::ExchangeKind;
use crate::queues::{Action, Message, NewMessage, Redrive, Settle};

fn message(body: &str) -> NewMessage {
    NewMessage { body: Bytes::copy_from_slice(body.as_bytes()), ..NewMessage::default() }
}

fn bodies(messages: &[Message]) -> Vec<&str> {
    messages.iter().map(|one| std::str::from_utf8(&one.body).expect("UTF-8")).collect()
}

impl TestNode {
    /// Sends messages and has a consumer reject them.
    async fn reject_sent(&self, queue: &str, sent: &[&str]) {
        for body in sent {
            self.send(queue, vec![message(body)]).await;
            let receipt = self.receive_one(queue).await.receipt;
            self.reject(queue, receipt, "no").await;
        }
    }

    /// Receives a message and acknowledges it.
    pub(super) async fn take_one(&self, queue: &str) -> String {
        let Message { receipt, body, .. } = self.receive_one(queue).await;
        let settle = Settle { receipt, action: Action::Acknowledge, cause: None };
        self.session.settle(queue, vec![settle]).await.expect("a valid call");
        String::from_utf8(body.to_vec()).expect("UTF-8")
    }

    async fn set(&self, queue: &str, name: &str, value: &str) {
        let set = BTreeMap::from([(name.to_owned(), value.to_owned())]);
        self.session.alter_queue(queue, set, Vec::new(), false).await.expect("alter succeeds");
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_blocks_no_other_redrive_target_and_gets_its_messages_in_order() {
    let node = node().await;
    node.create_queue("dead", &[]).await;
    node.create_queue("a", &[("dead_letter", "dead"), ("length_max", "1")]).await;
    node.create_queue("b", &[("dead_letter", "dead")]).await;
    for number in 0..3 {
        node.reject_sent("a", &[&format!("a{number}")]).await;
        node.reject_sent("b", &[&format!("b{number}")]).await;
    }
    node.until("dead", |dead| dead.counts.available == 6).await;
    node.send("a", vec![message("occupied")]).await;
    let back = Redrive { queue: "dead".to_owned(), ..Redrive::default() };
    node.session.start_redrive(back).await.expect("the redrive starts");
    node.until("b", |free| free.counts.available == 3).await;
    assert_eq!(bodies(&node.receive("b", 9, 10_000).await), ["b0", "b1", "b2"]);
    node.until("dead", |dead| dead.counts.moving == 3 && dead.totals.moved == 3).await;
    for expected in ["occupied", "a0", "a1", "a2"] {
        assert_eq!(node.take_one("a").await, expected);
    }
    node.until("dead", |dead| dead.counts.moving == 0 && dead.totals.moved == 6).await;
    node.until("a", |full| full.counts.available == 0 && full.totals.sent == 7).await;
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_exchange_delivers_to_free_queues_while_another_is_full() {
    let node = node().await;
    node.create_queue("full", &[("length_max", "1")]).await;
    node.create_queue("free", &[]).await;
    node.send("full", vec![message("occupied")]).await;
    for name in ["dead", "work"] {
        exchange(&node, name, ExchangeKind::Topic).await;
    }
    for (source, queue, key) in
        [("dead", "full", "both"), ("dead", "free", "#"), ("work", "jobs", "#")]
    {
        if queue == "jobs" {
            node.create_queue(queue, &[("dead_letter_exchange", "dead")]).await;
        }
        bind(&node, source, queue, key).await;
    }
    let keys = ["both", "one", "both"];
    let messages = (1..).zip(keys).map(|(number, key)| publication(key, &format!("{number}")));
    publish(&node, "work", messages.collect()).await;
    for _ in keys {
        let receipt = node.receive_one("jobs").await.receipt;
        node.reject("jobs", receipt, "no").await;
    }
    node.until("free", |free| free.counts.available == 3).await;
    assert_eq!(bodies(&node.receive("free", 9, 10_000).await), ["1", "2", "3"]);
    node.until("jobs", |jobs| jobs.counts.moving == 2 && jobs.totals.moved == 1).await;
    for expected in ["occupied", "1", "3"] {
        assert_eq!(node.take_one("full").await, expected);
    }
    node.until("jobs", |jobs| jobs.counts.moving == 0 && jobs.totals.moved == 3).await;
    node.until("free", |free| free.totals.sent == 3).await;
}

#[tokio::test(start_paused = true)]
async fn dead_letters_for_a_missing_queue_are_parked_and_block_no_others() {
    let node = node().await;
    node.create_queue("jobs", &[("dead_letter", "later")]).await;
    node.create_queue("other", &[]).await;
    node.reject_sent("jobs", &["1", "2"]).await;
    node.send("jobs", vec![message("moved")]).await;
    let (queue, target) = ("jobs".to_owned(), "other".to_owned());
    let redrive = Redrive { queue, target, ..Redrive::default() };
    let mut running = node.session.redrive(redrive).await.expect("the redrive starts");
    let error = loop {
        match running.step().await {
            Ok((_, is_done)) => assert!(!is_done, "the parked messages are still in the queue"),
            Err(error) => break error,
        }
    };
    assert!(error.detail.contains("2 of the selected messages could not be moved"), "{error}");
    assert_eq!(bodies(&[node.receive_one("other").await]), ["moved"]);
    node.reject_sent("jobs", &["3"]).await;
    node.until("jobs", |jobs| jobs.counts.moving == 3).await;
    node.create_queue("later", &[]).await;
    node.until("later", |later| later.counts.available == 3).await;
    assert_eq!(bodies(&node.receive("later", 9, 10_000).await), ["1", "2", "3"]);
    node.until("jobs", |jobs| jobs.counts.moving == 0).await;
}

#[tokio::test(start_paused = true)]
async fn parked_dead_letters_follow_a_changed_dead_letter_setting() {
    let node = node().await;
    node.create_queue("full", &[("length_max", "1")]).await;
    node.create_queue("free", &[]).await;
    node.send("full", vec![message("occupied")]).await;
    node.create_queue("jobs", &[("dead_letter", "full")]).await;
    node.reject_sent("jobs", &["1", "2"]).await;
    node.until("jobs", |jobs| jobs.counts.moving == 2).await;
    node.set("jobs", "dead_letter", "free").await;
    node.reject_sent("jobs", &["3"]).await;
    node.until("free", |free| free.counts.available == 3).await;
    node.reject_sent("jobs", &["4"]).await;
    node.until("free", |free| free.counts.available == 4).await;
    node.until("jobs", |jobs| jobs.counts.moving == 0 && jobs.totals.moved == 4).await;
    assert_eq!(bodies(&node.receive("full", 9, 0).await), ["occupied"]);
    // A message that waits for room in the dead-letter queue is kept when `dead_letter` is
    // unset.
    node.set("jobs", "dead_letter", "full").await;
    node.reject_sent("jobs", &["5"]).await;
    node.until("jobs", |jobs| jobs.counts.moving == 1).await;
    let reset = vec!["dead_letter".to_owned()];
    node.session.alter_queue("jobs", BTreeMap::new(), reset, false).await.expect("alter succeeds");
    node.until("jobs", |jobs| jobs.counts.moving == 0 && jobs.counts.kept == 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_purge_removes_the_dead_letters_of_a_missing_or_full_target() {
    for target in
        [("dead_letter", "later"), ("dead_letter_exchange", "none"), ("dead_letter", "full")]
    {
        let node = node().await;
        node.create_queue("full", &[("length_max", "1")]).await;
        node.send("full", vec![message("occupied")]).await;
        node.create_queue("jobs", &[target, ("overflow", "dead-letter-head")]).await;
        for _ in 0..5 {
            publish(&node, "", vec![publication("jobs", "old"); 1_000]).await;
        }
        // With the limit from the start, the waiting dead letters would refuse further messages.
        node.set("jobs", "length_max", "1").await;
        node.until("jobs", |it| it.counts.moving == 4_999).await;
        assert_eq!(node.session.purge_queue("jobs").await, Ok(5_000), "{target:?}");
        node.until("jobs", |it| (it.counts.moving, it.bytes, it.totals.purged) == (0, 0, 5_000))
            .await;
        node.reject_sent("jobs", &["new"]).await;
        eventually("parked", || node.metric(r#"broker_queue_parked{queue="jobs"}"#) == 1).await;
        assert_eq!(node.metric(r#"broker_queue_moving{queue="jobs"}"#), 1);
        if target.1 == "full" {
            assert_eq!(
                [node.take_one("full").await, node.take_one("full").await],
                ["occupied", "new"]
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_purge_removes_the_dead_letters_of_a_target_that_was_just_deleted() {
    let node = node().await;
    node.create_queue("dead", &[("length_max", "0")]).await;
    node.create_queue("jobs", &[("dead_letter", "dead")]).await;
    node.reject_sent("jobs", &["1", "2", "3"]).await;
    eventually("parked", || node.metric(r#"broker_queue_parked{queue="jobs"}"#) == 3).await;
    node.session.delete_queue("dead").await.unwrap();
    assert_eq!(node.session.purge_queue("jobs").await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn a_purge_keeps_parked_dead_letters_whose_target_now_accepts_them() {
    for exists in [false, true] {
        let node = node().await;
        if exists {
            node.create_queue("dead", &[("length_max", "0")]).await;
        }
        node.create_queue("jobs", &[("dead_letter", "dead")]).await;
        node.reject_sent("jobs", &["1", "2", "3"]).await;
        eventually("parked", || node.metric(r#"broker_queue_parked{queue="jobs"}"#) == 3).await;
        match exists {
            true => node.set("dead", "length_max", "9").await,
            false => node.create_queue("dead", &[]).await,
        }
        assert_eq!(node.session.purge_queue("jobs").await, Ok(0));
        node.until("dead", |dead| dead.counts.available == 3).await;
        assert_eq!(bodies(&node.receive("dead", 9, 0).await), ["1", "2", "3"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_purge_keeps_redriven_messages_among_dead_letters() {
    let node = node().await;
    node.create_queue("full", &[("length_max", "1")]).await;
    node.send("full", vec![message("occupied")]).await;
    node.create_queue("jobs", &[("dead_letter", "full")]).await;
    node.reject_sent("jobs", &["1"]).await;
    node.send("jobs", vec![message("moved")]).await;
    let (queue, target) = ("jobs".to_owned(), "full".to_owned());
    node.session.redrive(Redrive { queue, target, ..Redrive::default() }).await.unwrap();
    node.until("jobs", |jobs| jobs.counts.moving == 2).await;
    node.reject_sent("jobs", &["2"]).await;
    assert_eq!(node.session.purge_queue("jobs").await, Ok(2));
    assert_eq!([node.take_one("full").await, node.take_one("full").await], ["occupied", "moved"]);
}
