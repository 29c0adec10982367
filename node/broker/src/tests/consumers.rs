//! Queue consumers, and queues that are deleted automatically. Behavior that depends on long
//! timeouts has unit tests with explicit times.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::node::{TestNode, eventually, node};
use crate::queues::{
    Action, Attachment, BreakerState, Create, Departure, Description, Message, NewMessage, Receive,
    Send, Settle,
};
use crate::transactions::unit::{IdempotencyKey, Unit, UnitWrite};
use crate::{Code, Error, Kind};

impl TestNode {
    pub(super) async fn declare(&self, name: &str, settings: &[(&str, &str)]) -> String {
        let settings: BTreeMap<String, String> =
            settings.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        let queue = name.to_owned();
        let create = Create { queue, settings, validate_only: false, if_not_exists: true };
        self.session.create_queue(create).await.expect("create succeeds").1
    }

    pub(super) async fn send_text(&self, queue: &str, body: &'static str) {
        let message = NewMessage { body: body.into(), ..NewMessage::default() };
        let (queue, timeout) = (queue.to_owned(), Duration::from_secs(5));
        let sent = self.session.send(Send { queue, messages: vec![message], timeout });
        sent.await.expect("send succeeds");
    }

    pub(super) async fn consume(
        &self,
        queue: &str,
        (consumer, priority): (&str, i32),
        wait_ms: u32,
    ) -> Result<Vec<Message>, Error> {
        let (queue, consumer) = (queue.to_owned(), consumer.to_owned());
        let receive = Receive {
            queue,
            max: 1,
            lease_ms: None,
            wait_ms,
            consumer,
            priority,
            ..Receive::default()
        };
        self.session.receive(receive).await
    }

    async fn settle_as(&self, queue: &str, message: &Message, action: Action) {
        let settled = self
            .session
            .settle(queue, vec![Settle { receipt: message.receipt.clone(), action, cause: None }]);
        settled.await.expect("the request is valid").remove(0).expect("settle succeeds");
    }

    pub(super) async fn describe(&self, queue: &str) -> Description {
        self.session.describe_queue(queue).await.expect("the queue exists")
    }

    async fn wait_consumers(&self, queue: &str, consumers: u32) {
        let polling = async {
            while self.describe(queue).await.counts.consumers < consumers {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), polling)
            .await
            .expect("consumers are waiting");
    }

    pub(super) fn is_deleted(&self, queue: &str) -> bool {
        self.broker.services.queues.queue(queue).is_err()
    }
}

pub(super) fn bodies(received: Result<Vec<Message>, Error>) -> Vec<String> {
    let text = |message: Message| String::from_utf8_lossy(&message.body).into_owned();
    received.expect("receive succeeds").into_iter().map(text).collect()
}

const RELEASE: Action = Action::Release { delay_ms: None, failed: false };
const FAIL: Action = Action::Release { delay_ms: Some(0), failed: true };

#[tokio::test(start_paused = true)]
async fn a_receive_registers_its_consumer_as_exclusive() {
    let node = node().await;
    node.declare("jobs", &[]).await;
    let [first, second] = ["first", "second"].map(|id| Attachment::new("jobs", id, 0, true));
    let sole = |consumer| node.receive_as(consumer, 1, 0);
    assert_eq!(sole(&first).await, Ok(Vec::new()));
    assert_eq!(
        node.consume("jobs", ("second", 0), 0).await.unwrap_err().code,
        Code::QUEUE_EXCLUSIVE
    );
    assert_eq!(sole(&second).await.unwrap_err().code, Code::QUEUE_EXCLUSIVE);
    node.session.detach(&first, Departure::CANCELED).await.unwrap();
    assert_eq!(sole(&second).await, Ok(Vec::new()));
}

#[tokio::test(start_paused = true)]
async fn the_highest_priority_is_served_first_and_equal_priorities_round_robin() {
    let node = node().await;
    node.declare("q", &[]).await;
    let low = node.consume("q", ("low", -1), 20_000);
    let first = async {
        node.wait_consumers("q", 1).await;
        node.consume("q", ("first", 3), 20_000).await
    };
    let second = async {
        node.wait_consumers("q", 2).await;
        node.consume("q", ("second", 3), 20_000).await
    };
    let sends = async {
        node.wait_consumers("q", 3).await;
        for body in ["1", "2", "3"] {
            node.send_text("q", body).await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let (low, first, second, ()) = tokio::join!(low, first, second, sends);
    assert_eq!((bodies(first), bodies(second)), (vec!["1".into()], vec!["2".into()]));
    assert_eq!(bodies(low), ["3"]);
}

#[tokio::test(start_paused = true)]
async fn a_standby_consumer_takes_over_when_the_active_one_leaves() {
    let node = node().await;
    let settings = [("single_active_consumer", "true"), ("consumer_timeout_ms", "400")];
    node.declare("q", &settings).await;
    let error = node.consume("q", ("", 0), 0).await.expect_err("no consumer id");
    assert!(error.detail.contains("single_active_consumer"), "{error}");
    for body in ["1", "2", "3"] {
        node.send_text("q", body).await;
    }
    let leased = node.consume("q", ("a", 0), 1_000).await.expect("a is the active consumer");
    let active = || async { node.describe("q").await.active_consumer };
    assert_eq!(active().await.as_deref(), Some("a"));
    // A consumer stays active as long as it holds a lease.
    let b = node.connect("b", false).await.expect("the queue exists");
    assert_eq!(bodies(node.receive_as(&b, 1, 1_000).await), [""; 0]);
    node.settle_as("q", &leased[0], Action::Acknowledge).await;
    assert_eq!(bodies(node.receive_as(&b, 1, 5_000).await), ["2"]);
    assert_eq!(active().await.as_deref(), Some("b"));
    // When the active consumer disconnects, a standby consumer takes over immediately.
    let waits = node.consume("q", ("a", 0), 5_000);
    let detach = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        node.session.detach(&b, Departure::CANCELED).await.expect("detach succeeds");
    };
    let started = Instant::now();
    let (received, ()) = tokio::join!(waits, detach);
    assert_eq!(bodies(received), ["3"]);
    assert!(started.elapsed() < Duration::from_secs(5));
}

#[tokio::test(start_paused = true)]
async fn a_pinned_lease_keeps_its_consumer_active_only_until_its_deadline() {
    let node = node().await;
    let settings =
        [("single_active_consumer", "true"), ("consumer_timeout_ms", "400"), ("lease_ms", "3000")];
    let queue = node.declare("q", &settings).await;
    for body in ["1", "2"] {
        node.send_text("q", body).await;
    }
    let leased = node.consume("q", ("a", 0), 1_000).await.expect("a is the active consumer");
    let (receipt, action) = (leased[0].receipt.clone(), Action::Acknowledge);
    let settlements = vec![Settle { receipt, action, cause: None }];
    let key = Some(IdempotencyKey { name: "k".to_owned(), ..IdempotencyKey::default() });
    let unit =
        Unit { writes: vec![UnitWrite::Settle { queue, settlements }], key, ..Unit::default() };
    Box::pin(node.session.prepare_unit(unit)).await.expect("the lease is current");
    assert_eq!(bodies(node.consume("q", ("b", 0), 1_000).await), [""; 0]);
    assert_eq!(bodies(node.consume("q", ("b", 0), 10_000).await), ["2"]);
}

#[tokio::test(start_paused = true)]
async fn an_exclusive_queue_has_one_consumer_and_is_deleted_with_it() {
    let node = node().await;
    node.declare("q", &[("exclusive", "true"), ("consumer_timeout_ms", "500")]).await;
    let owner = node.consume("q", ("mine", 0), 4_000);
    let other = async {
        node.wait_consumers("q", 1).await;
        node.consume("q", ("yours", 0), 0).await.expect_err("the queue is exclusive")
    };
    let (owner, error) = tokio::join!(owner, other);
    assert_eq!(bodies(owner), [""; 0]);
    assert_eq!((error.kind, error.code), (Kind::Conflict, Code::QUEUE_EXCLUSIVE));
    assert!(error.detail.contains("queue q") && error.detail.contains("\"mine\""), "{error}");
    eventually("the queue is deleted", || node.is_deleted("q")).await;
    assert_eq!(node.metric("broker_queues_gone_total"), 1);
}

#[tokio::test(start_paused = true)]
async fn an_auto_delete_queue_is_deleted_with_its_last_consumer() {
    let node = node().await;
    node.declare("q", &[("auto_delete", "true"), ("consumer_timeout_ms", "300")]).await;
    node.send_text("q", "1").await;
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    assert!(!node.is_deleted("q"), "the queue has not had a consumer yet");
    let message = node.consume("q", ("", 0), 0).await.expect("receive succeeds").remove(0);
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    assert!(!node.is_deleted("q"), "a message is still leased");
    node.settle_as("q", &message, RELEASE).await;
    eventually("the queue is deleted", || node.is_deleted("q")).await;
    let error = node.consume("q", ("", 0), 0).await.expect_err("the queue is deleted");
    assert_eq!(error.code, Code::UNKNOWN_QUEUE);
}

#[tokio::test(start_paused = true)]
async fn removing_expires_ms_keeps_a_queue_from_expiring() {
    let node = node().await;
    let started = Instant::now();
    node.declare("q", &[("expires_ms", "3000")]).await;
    node.declare("gone", &[("expires_ms", "1000")]).await;
    let reset = vec!["expires_ms".to_owned()];
    node.session.alter_queue("q", BTreeMap::new(), reset, false).await.expect("alter succeeds");
    eventually("the other queue expires", || node.is_deleted("gone")).await;
    tokio::time::sleep_until(started + Duration::from_secs(5)).await;
    assert!(!node.is_deleted("q"));
}

#[tokio::test(start_paused = true)]
async fn redeclaring_a_queue_keeps_it_from_expiring() {
    let node = node().await;
    let settings = [("expires_ms", "3000")];
    let started = Instant::now();
    node.declare("q", &settings).await;
    while started.elapsed() < Duration::from_secs(5) {
        tokio::time::sleep(Duration::from_millis(300)).await;
        assert!(!node.is_deleted("q"));
        node.declare("q", &settings).await;
    }
    eventually("the queue expires", || node.is_deleted("q")).await;
}

#[tokio::test(start_paused = true)]
async fn a_breaker_opens_and_closes() {
    let node = node().await;
    let settings = [
        ("breaker_failure_rate", "0.5"),
        ("breaker_min_attempts", "2"),
        ("breaker_open_ms", "2500"),
        ("breaker_half_open_probes", "1"),
    ];
    node.declare("q", &settings).await;
    for body in ["1", "2", "3"] {
        node.send_text("q", body).await;
    }
    assert_eq!(node.describe("q").await.breaker, BreakerState::Closed);
    let one = async || node.consume("q", ("", 0), 10_000).await.expect("received").remove(0);
    let first = one().await;
    node.settle_as("q", &first, FAIL).await;
    let second = one().await;
    node.settle_as("q", &second, FAIL).await;
    let started = Instant::now();
    assert_eq!(bodies(node.consume("q", ("", 0), 0).await), [""; 0]);
    assert_eq!(node.describe("q").await.breaker, BreakerState::Open);
    let probe = one().await;
    assert!(started.elapsed() >= Duration::from_secs(2), "{:?}", started.elapsed());
    assert_eq!(node.describe("q").await.breaker, BreakerState::HalfOpen);
    assert_eq!(bodies(node.consume("q", ("", 0), 100).await), [""; 0], "one probe at a time");
    node.settle_as("q", &probe, Action::Acknowledge).await;
    one().await;
    assert_eq!(node.describe("q").await.breaker, BreakerState::Closed);
    let counters = ["delivered", "failed", "acknowledged", "sent"]
        .map(|name| node.metric(&format!("broker_queue_{name}_total")));
    assert_eq!(counters, [4, 2, 1, 3]);
}

#[tokio::test(start_paused = true)]
async fn queue_names_are_generated_and_queue_gauges_are_exported() {
    let node = node().await;
    let names = [node.declare("", &[]).await, node.declare("", &[]).await];
    assert!(names[0] != names[1]);
    assert!(names.iter().all(|name| name.starts_with("kontiki.gen-") && name.len() == 44));
    node.send_text(&names[1], "1").await;
    let mut registry = prometheus_client::registry::Registry::default();
    node.broker.register_metrics(&mut registry);
    let mut page = String::new();
    prometheus_client::encoding::text::encode(&mut page, &registry).expect("encodable");
    for (name, available) in [(&names[0], 0), (&names[1], 1)] {
        let line = format!("broker_queue_available{{queue=\"{name}\"}} {available}");
        assert!(page.lines().any(|one| one == line), "{line} in {page}");
    }
}
