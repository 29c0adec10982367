//! Tests that dead letters are routed as in RabbitMQ. `tests/differential` compares more cases.

use std::collections::BTreeMap;
use std::time::Duration;

use amq_protocol::frame::{AMQPContentHeader, AMQPFrame};
use amq_protocol::protocol::BasicProperties;
use amq_protocol::types::AMQPValue;
use kontiki_broker::testing::eventually;
use tokio::time::sleep;

use super::client::{Client, recv, send, table, text};
use super::node::TestNode;

const EXCHANGE: &str = "x-dead-letter-exchange";
const KEY: &str = "x-dead-letter-routing-key";

fn keys(keys: &[&str]) -> AMQPValue {
    AMQPValue::FieldArray(keys.iter().copied().map(text).collect::<Vec<_>>().into())
}

impl Client {
    async fn declare_bound(&mut self, queue: &str, exchange: &str, key: &str) {
        self.declare(queue, &[]).await;
        let (queue, exchange, key) = (queue.into(), exchange.into(), key.into());
        send!(self, Queue, queue::Bind, queue = queue, exchange = exchange, routing_key = key);
        recv!(self, Queue, queue::BindOk);
    }

    /// Rejects the next message of a queue, and returns its headers.
    async fn reject_next(&mut self, queue: &str, requeue: bool) -> BTreeMap<String, AMQPValue> {
        sleep(Duration::from_secs(5)).await;
        send!(self, Basic, basic::Get, queue = queue.into());
        let tag = recv!(self, Basic, basic::GetOk).delivery_tag;
        let headers = self.content().await.0.headers().clone().unwrap_or_default();
        send!(self, Basic, basic::Reject, delivery_tag = tag, requeue = requeue);
        headers.inner().iter().map(|(name, value)| (name.to_string(), value.clone())).collect()
    }
}

/// Returns the number of ready messages of a queue, once all dead letters have moved.
async fn settled_length(node: &TestNode, queue: &str) -> u64 {
    sleep(Duration::from_secs(60)).await;
    node.session().describe_queue(queue).await.unwrap().counts.available
}

#[tokio::test(start_paused = true)]
async fn a_queue_key_replaces_all_keys_of_a_message_even_if_it_is_empty() {
    for (key, expected) in [(None, [0, 1, 1, 1]), (Some(""), [1, 0, 0, 0])] {
        let node = TestNode::start().await;
        let mut client = node.connect().await;
        let all = ["", "work", "cc", "bcc"];
        for key in all {
            client.declare_bound(&format!("by-{key}"), "amq.direct", key).await;
        }
        let mut arguments = vec![(EXCHANGE, text("amq.direct"))];
        arguments.extend(key.map(|key| (KEY, text(key))));
        client.declare("work", &arguments).await;
        let headers = table(&[("CC", keys(&["cc"])), ("BCC", keys(&["bcc"]))]);
        client.publish_with("work", BasicProperties::default().with_headers(headers), "").await;
        client.reject_next("work", false).await;
        for (bound, expected) in all.into_iter().zip(expected) {
            let length = settled_length(&node, &format!("by-{bound}")).await;
            assert_eq!(length, expected, "binding {bound:?}, key {key:?}");
        }
        let headers = client.reject_next(if key.is_some() { "by-" } else { "by-bcc" }, false).await;
        assert_eq!((headers.get("CC"), headers.get("BCC")), (Some(&keys(&["cc"])), None));
        let death = headers["x-death"].as_array().unwrap().as_slice()[0].as_field_table().unwrap();
        assert_eq!(death.inner()["routing-keys"], keys(&["work", "cc"]));
    }
}

#[tokio::test(start_paused = true)]
async fn dead_letters_wait_for_their_exchange_outside_the_queue_limits() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    let limits = [("x-max-length", 1.into()), ("x-max-length-bytes", 1.into())];
    let others = [("x-overflow", text("reject-publish")), (EXCHANGE, text("late"))];
    client.declare("work", &[limits, others].concat()).await;
    for _ in 0..3 {
        client.publish("work", &["m"]).await;
        client.reject_next("work", false).await;
        assert_eq!(settled_length(&node, "work").await, 0);
    }
    send!(client, Exchange, exchange::Declare, exchange = "late".into(), kind = "fanout".into());
    recv!(client, Exchange, exchange::DeclareOk);
    client.declare_bound("dead", "late", "").await;
    assert_eq!(settled_length(&node, "dead").await, 3);
}

#[tokio::test(start_paused = true)]
async fn at_least_once_keeps_unroutable_dead_letters_without_delaying_others() {
    for (strategy, kept) in [("at-most-once", 0), ("at-least-once", 1)] {
        let node = TestNode::start().await;
        let mut client = node.connect().await;
        let strategy = ("x-dead-letter-strategy", text(strategy));
        let quorum = ("x-queue-type", text("quorum"));
        client.declare("work", &[quorum, strategy, (EXCHANGE, text("amq.direct"))]).await;
        // The default exchange would route the CC key to a queue of that name.
        client.declare_bound("routed", "amq.direct", "c").await;
        for key in ["a", "b", "c"] {
            let headers = table(&[("CC", keys(&[key]))]);
            client.publish_with("work", BasicProperties::default().with_headers(headers), "").await;
            client.reject_next("work", false).await;
        }
        assert_eq!(settled_length(&node, "routed").await, 1);
        for key in ["b", "a"] {
            client.declare_bound(key, "amq.direct", key).await;
            assert_eq!(settled_length(&node, key).await, kept, "{key}");
        }
        let work = node.session().describe_queue("work").await.unwrap();
        assert_eq!((work.counts.moving, work.totals.dropped), (0, 2 - 2 * kept));
    }
}

#[tokio::test(start_paused = true)]
async fn a_kept_dead_letter_that_waited_for_its_exchange_hides_no_later_one() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    let strategy = ("x-dead-letter-strategy", text("at-least-once"));
    let quorum = ("x-queue-type", text("quorum"));
    client.declare("work", &[quorum, strategy, (EXCHANGE, text("late"))]).await;
    for key in ["a", "b"] {
        let headers = table(&[("CC", keys(&[key]))]);
        client.publish_with("work", BasicProperties::default().with_headers(headers), "").await;
        client.reject_next("work", false).await;
        assert_eq!(settled_length(&node, "work").await, 0);
        let (name, kind) = ("late".into(), "direct".into());
        send!(client, Exchange, exchange::Declare, exchange = name, kind = kind);
        recv!(client, Exchange, exchange::DeclareOk);
        sleep(Duration::from_secs(60)).await;
    }
    client.declare_bound("b", "late", "b").await;
    assert_eq!(settled_length(&node, "b").await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_that_returns_to_its_queue_gets_a_new_time_to_live() {
    let delayed = BasicProperties::default().with_headers(table(&[("x-delay", 1_000.into())]));
    for properties in [delayed, BasicProperties::default().with_expiration("40000".into())] {
        let node = TestNode::start().await;
        let mut client = node.connect().await;
        let (name, kind) = ("later".into(), "x-delayed-message".into());
        let with = table(&[("x-delayed-type", text("fanout"))]);
        send!(client, Exchange, exchange::Declare, exchange = name, kind = kind, arguments = with);
        recv!(client, Exchange, exchange::DeclareOk);
        let ttl = ("x-message-ttl", 72_000.into());
        client.declare("work", &[(EXCHANGE, text("later")), ttl]).await;
        send!(client, Queue, queue::Bind, queue = "work".into(), exchange = "later".into());
        recv!(client, Queue, queue::BindOk);
        send!(client, Basic, basic::Publish, exchange = "later".into());
        let header = AMQPContentHeader { class_id: 60, body_size: 0, properties };
        client.send_frame(AMQPFrame::Header(client.channel, header)).await;
        sleep(Duration::from_secs(20)).await;
        client.reject_next("work", false).await;
        assert_eq!(settled_length(&node, "work").await, 1);
        assert_eq!(settled_length(&node, "work").await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cycle_through_the_delivery_limit_drops_the_message() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    let (by, quorum) = ((EXCHANGE, text("")), ("x-queue-type", text("quorum")));
    let limit = ("x-delivery-limit", 0.into());
    client.declare("work", &[by.clone(), (KEY, text("wait")), quorum, limit]).await;
    client.declare("wait", &[by, (KEY, text("work")), ("x-message-ttl", 50.into())]).await;
    client.publish("work", &["m"]).await;
    client.reject_next("work", true).await;
    let session = node.session();
    let dropped = async || session.describe_queue("wait").await.unwrap().totals.dropped == 1;
    eventually("the message is dropped", dropped).await;
    assert_eq!(settled_length(&node, "work").await, 0);
}

#[tokio::test(start_paused = true)]
async fn x_death_keeps_the_first_route_and_restarts_after_republishing() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client.declare("work", &[(EXCHANGE, text("amq.fanout")), (KEY, text("again"))]).await;
    send!(client, Queue, queue::Bind, queue = "work".into(), exchange = "amq.fanout".into());
    recv!(client, Queue, queue::BindOk);
    let earlier = table(&[("x-first-death-queue", text("elsewhere"))]);
    client.publish_with("work", BasicProperties::default().with_headers(earlier), "").await;
    client.reject_next("work", false).await;
    let once = client.reject_next("work", false).await;
    let twice = client.reject_next("work", false).await;
    assert_eq!(twice["x-first-death-queue"], text("work"));
    assert_eq!(twice["x-first-death-exchange"], text(""));
    assert_eq!(twice["x-last-death-exchange"], text("amq.fanout"));
    let [once, twice] = [&once, &twice].map(|headers| {
        headers["x-death"].as_array().unwrap().as_slice()[0].as_field_table().unwrap().inner()
    });
    assert_eq!(twice["count"], AMQPValue::LongLongInt(2));
    for field in ["time", "exchange", "routing-keys"] {
        assert_eq!(twice[field], once[field], "{field}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_headers_exchange_routes_by_the_history_and_not_by_a_republished_one() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client.declare("work", &[(EXCHANGE, text("amq.headers"))]).await;
    let expires = [("x-message-ttl", 1.into()), (EXCHANGE, text("")), (KEY, text("work"))];
    client.declare("wait", &expires).await;
    let bindings = [
        ("x-first-death-reason", text("expired"), 1),
        ("x-first-death-queue", text("wait"), 1),
        ("x-first-death-exchange", text(""), 1),
        ("x-last-death-reason", text("rejected"), 1),
        ("x-last-death-queue", text("work"), 1),
        ("x-death", AMQPValue::Void, 1),
        ("x-last-death-reason", text("expired"), 0),
        ("x-first-death-queue", text("elsewhere"), 0),
    ];
    for (number, (name, value, _)) in bindings.iter().enumerate() {
        client.declare(&format!("by-{number}"), &[]).await;
        let (queue, exchange) = (format!("by-{number}").into(), "amq.headers".into());
        let rule = table(&[("x-match", text("all-with-x")), (name, value.clone())]);
        send!(client, Queue, queue::Bind, queue = queue, exchange = exchange, arguments = rule);
        recv!(client, Queue, queue::BindOk);
    }
    let earlier = table(&[("x-first-death-queue", text("elsewhere"))]);
    client.publish_with("wait", BasicProperties::default().with_headers(earlier), "").await;
    client.reject_next("work", false).await;
    for (number, (name, _, expected)) in bindings.into_iter().enumerate() {
        assert_eq!(settled_length(&node, &format!("by-{number}")).await, expected, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_purge_removes_dead_letters_without_a_route() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    let strategy = ("x-dead-letter-strategy", text("at-least-once"));
    let quorum = ("x-queue-type", text("quorum"));
    client.declare("work", &[quorum, strategy, (EXCHANGE, text("amq.fanout"))]).await;
    client.publish("work", &["m"]).await;
    client.reject_next("work", false).await;
    send!(client, Queue, queue::Purge, queue = "work".into());
    assert_eq!(recv!(client, Queue, queue::PurgeOk).message_count, 1);
    client.declare_bound("dead", "amq.fanout", "").await;
    assert_eq!(settled_length(&node, "dead").await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_message_with_a_ttl_of_zero_and_no_consumer_is_dead_lettered_at_once() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client.declare("missed", &[]).await;
    let arguments = [(EXCHANGE, text("")), (KEY, text("missed")), ("x-message-ttl", 0.into())];
    client.declare("live", &arguments).await;
    client.publish("live", &["m"]).await;
    sleep(Duration::from_millis(80)).await;
    assert_eq!(client.declare("missed", &[]).await, 1);
}
