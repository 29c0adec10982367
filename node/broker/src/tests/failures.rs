//! Tests of messages whose processing fails: the headers that describe the failure, and
//! dead-lettering.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::exchanges::{bound, exchange};
use super::node::{TestNode, node, node_with_raft};
use crate::exchanges::{
    Argument, BindingSpec, BindingTarget, CreateExchange, ExchangeKind, PatternSyntax,
};
use crate::queues::{
    Action, Create, Description, FailureReason, Message, NewMessage, Receive, Send, Settle,
};

impl TestNode {
    async fn queue(&self, name: &str, settings: &[(&str, &str)]) {
        let settings =
            settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let create = Create {
            queue: name.to_owned(),
            settings: settings.collect(),
            validate_only: false,
            if_not_exists: false,
        };
        self.session.create_queue(create).await.expect("create succeeds");
    }

    pub(super) async fn send_one(&self, queue: &str, body: Vec<u8>) {
        let messages = vec![NewMessage { body: Bytes::from(body), ..NewMessage::default() }];
        let timeout = Duration::from_secs(30);
        let send = Send { queue: queue.to_owned(), messages, timeout };
        self.session.send(send).await.expect("send succeeds");
    }

    pub(super) async fn receive_one(&self, queue: &str) -> Message {
        let (queue, consumer) = (queue.to_owned(), String::new());
        let (max, lease_ms, wait_ms, priority) = (1, None, 30_000, 0);
        let receive =
            Receive { queue, max, lease_ms, wait_ms, consumer, priority, ..Receive::default() };
        self.session.receive(receive).await.expect("receive succeeds").pop().expect("a message")
    }

    async fn settle(
        &self,
        queue: &str,
        receipt: String,
        action: Action,
        (class, error): (&str, &str),
    ) {
        let failure = FailureReason { class: class.to_owned(), error: error.to_owned() };
        let settle = Settle { receipt, action, cause: Some(Arc::new(failure)) };
        let settled = self.session.settle(queue, vec![settle]).await.expect("the request is valid");
        settled[0].as_ref().expect("settle succeeds");
    }

    pub(super) async fn reject(&self, queue: &str, receipt: String, error: &str) {
        self.settle(queue, receipt, Action::Reject, ("http.500", error)).await;
    }

    pub(super) async fn until(&self, queue: &str, condition: impl Fn(&Description) -> bool) {
        for _ in 0..2_000 {
            if condition(&self.session.describe_queue(queue).await.expect("the queue exists")) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("{:?}", self.session.describe_queue(queue).await);
    }
}

pub(super) fn headers(message: &Message) -> BTreeMap<String, String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let headers = message.headers.iter();
    let pair = |header: &kontiki_records::Header| {
        (text(&header.name), text(header.value.as_deref().unwrap_or_default()))
    };
    headers.map(pair).collect()
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_has_headers_that_describe_its_failure() {
    let node = node().await;
    node.queue("dead", &[]).await;
    node.queue("jobs", &[("dead_letter", "dead")]).await;
    node.send_one("jobs", b"poison".to_vec()).await;
    let message = node.receive_one("jobs").await;
    node.reject("jobs", message.receipt, "no answer from billing").await;
    let dead = headers(&node.receive_one("dead").await);
    assert_eq!(dead["kontiki.dlq.error"], "no answer from billing");
    assert_eq!(dead["kontiki.dlq.reason"], "rejected");
    let attempts = &dead["kontiki.dlq.attempts"];
    assert!(attempts.starts_with("[{\"at_ms\":17"), "{attempts}");
    assert!(attempts.ends_with(",\"how\":\"rejected\",\"class\":\"http.500\"}]"), "{attempts}");
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_exchange_delivers_the_same_failure_headers_to_every_queue() {
    let node = node().await;
    let graveyard = CreateExchange::new("graveyard", ExchangeKind::Fanout);
    node.session.create_exchange(graveyard).await.expect("create succeeds");
    for name in ["dead", "audit"] {
        node.queue(name, &[]).await;
        let bound = BindingSpec {
            source: "graveyard".to_owned(),
            to: BindingTarget::Queue(name.to_owned()),
            key: String::new(),
            syntax: PatternSyntax::Amqp,
            arguments: Vec::new(),
            filter: None,
            labels: Default::default(),
        };
        node.session.bind(bound).await.expect("bind succeeds");
    }
    node.queue("jobs", &[("dead_letter_exchange", "graveyard"), ("attempts_max", "2")]).await;
    node.send_one("jobs", b"poison".to_vec()).await;
    let released = node.receive_one("jobs").await;
    let release = Action::Release { delay_ms: None, failed: true };
    node.settle("jobs", released.receipt, release, ("http.503", "it was busy")).await;
    let message = node.receive_one("jobs").await;
    let failure = ("http.500", "no answer from billing");
    node.settle("jobs", message.receipt, Action::Reject, failure).await;
    for queue in ["dead", "audit"] {
        let dead = headers(&node.receive_one(queue).await);
        assert_eq!(dead["kontiki.dlq.error"], "no answer from billing", "{queue}");
        assert_eq!(dead["kontiki.dlq.reason"], "rejected", "{queue}");
        let attempts = &dead["kontiki.dlq.attempts"];
        assert_eq!(attempts.matches("\"at_ms\":").count(), 2, "{attempts}");
        for (how, class) in [("released", "http.503"), ("rejected", "http.500")] {
            let attempt = format!("\"how\":\"{how}\",\"class\":\"{class}\"");
            assert!(attempts.contains(&attempt), "{attempts}");
        }
    }
}

/// Headers that describe the failure are added to a dead letter. They are omitted if they would
/// make it too large to send between nodes.
#[tokio::test(start_paused = true)]
async fn an_oversized_dead_letter_is_moved_without_its_failure_headers() {
    let raft = kontiki_raft::Options { link_message_bytes_max: 4 << 20, ..Default::default() };
    let node = node_with_raft(raft).await;
    node.queue("dead", &[]).await;
    node.queue("jobs", &[("dead_letter", "dead"), ("message_bytes_max", "4194304")]).await;
    // Stay just below 3 MiB, the largest command that `link_message_bytes_max` above allows.
    let bytes = (3 << 20) - 300;
    node.send_one("jobs", vec![b'x'; bytes]).await;
    let message = node.receive_one("jobs").await;
    node.reject("jobs", message.receipt, &"y".repeat(1_000)).await;
    let message = node.receive_one("dead").await;
    assert_eq!((message.body.len(), message.headers.len()), (bytes, 0));
    node.until("jobs", |jobs| jobs.counts.moving == 0 && jobs.totals.moved == 1).await;
}

#[tokio::test(start_paused = true)]
async fn an_oversized_dead_letter_is_routed_by_the_headers_that_it_loses() {
    let raft = kontiki_raft::Options { link_message_bytes_max: 4 << 20, ..Default::default() };
    let node = node_with_raft(raft).await;
    node.queue("dead", &[]).await;
    node.queue("jobs", &[("dead_letter_exchange", "x"), ("message_bytes_max", "4194304")]).await;
    exchange(&node, "x", ExchangeKind::Headers).await;
    let reason = "kontiki.dlq.reason";
    let arguments = vec![Argument { name: reason.to_owned(), value: Some(b"rejected".to_vec()) }];
    node.session.bind(BindingSpec { arguments, ..bound("x", "dead", "") }).await.unwrap();
    node.send_one("jobs", vec![b'x'; (3 << 20) - 800]).await;
    let message = node.receive_one("jobs").await;
    node.reject("jobs", message.receipt, &"y".repeat(1_000)).await;
    let dead = headers(&node.receive_one("dead").await);
    assert!(!dead.contains_key(reason), "{dead:?}");
    assert_eq!(dead["kontiki.exchange"], "x");
}

#[tokio::test(start_paused = true)]
async fn pending_dead_letters_are_kept_when_the_dead_letter_setting_is_removed() {
    let node = node().await;
    node.queue("jobs", &[("dead_letter", "nowhere")]).await;
    for _ in 0..3 {
        node.send_one("jobs", b"poison".to_vec()).await;
        let message = node.receive_one("jobs").await;
        node.reject("jobs", message.receipt, "").await;
    }
    node.until("jobs", |jobs| jobs.counts.moving == 3).await;
    let reset = vec!["dead_letter".to_owned()];
    node.session.alter_queue("jobs", BTreeMap::new(), reset, false).await.expect("alter succeeds");
    node.until("jobs", |jobs| jobs.counts.moving == 0 && jobs.counts.kept == 3).await;
}
