//! Tests that the gateway's retries neither duplicate nor reorder messages.

use std::sync::Arc;
use std::time::Duration;

use amq_protocol::protocol::BasicProperties;
use amq_protocol::types::AMQPValue;
use futures_util::future::join_all;
use kontiki_broker::exchanges::{Publication, Publish};
use kontiki_broker::queues::Create;
use kontiki_broker::testing::{self, Device, Disk};

use super::client::{table, text};
use super::node::TestNode;
use super::publishing::{confirms, connect_with_confirms};
use crate::Options;

#[tokio::test(start_paused = true)]
async fn a_throttled_queue_causes_no_duplicate_in_the_other_destinations() {
    for has_confirms in [false, true] {
        let node = TestNode::start().await;
        let settings = [("send_rate_max".to_owned(), "1".to_owned())].into();
        let create = Create {
            queue: "slow".to_owned(),
            settings,
            validate_only: false,
            if_not_exists: false,
        };
        node.session().create_queue(create).await.unwrap();
        let mut client =
            if has_confirms { connect_with_confirms(&node).await } else { node.connect().await };
        client.declare("stream", &[("x-queue-type", text("stream"))]).await;
        let cc = table(&[("CC", AMQPValue::FieldArray(vec![text("slow"), text("stream")].into()))]);
        let mut reader = node.connect().await;
        reader.consume("slow", &[]).await;
        // Late in the rate's second, the retry is too short for `connection.blocked`.
        for body in ["1", "2", "3"] {
            client
                .publish_with("q", BasicProperties::default().with_headers(cc.clone()), body)
                .await;
            reader.expect(&[body]).await;
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        if has_confirms {
            assert_eq!(confirms(&mut client, 3).await, "+++");
        }
        assert_eq!(client.declare("q", &[]).await, 3);
        assert_eq!(client.declare("stream", &[("x-queue-type", text("stream"))]).await, 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_does_not_overtake_those_that_must_be_retried() {
    let mut start = testing::start(&Disk::new(), 1_800_000_000_000);
    start.options.queues.waiting_max = 1_000;
    let node = TestNode::run(start, Options::default()).await;
    let mut client = node.connect().await;
    let attempt = Arc::default();
    let publisher = node.session().publisher().for_attempt(attempt);
    // The first call is proposed and the second buffered. The third exceeds the buffer, in which
    // the fourth would still fit.
    let calls = [0..1, 1..601, 601..1_201, 1_201..1_202].map(|numbers| {
        let message =
            |number| Publication { routing_key: "q".to_owned(), number, ..Publication::default() };
        let (messages, timeout) = (numbers.map(message).collect(), Duration::from_secs(30));
        publisher.publish(Publish { exchange: String::new(), messages, timeout })
    });
    let results = tokio::task::unconstrained(join_all(calls)).await;
    let stored: Vec<_> = results.into_iter().map(|call| call.unwrap()[0].is_ok()).collect();
    assert_eq!(stored, [true, true, false, false]);
    assert_eq!(client.declare("q", &[]).await, 601);
}

#[tokio::test(start_paused = true)]
async fn batches_in_flight_are_retried_once_and_in_order() {
    let disk = Disk::new();
    let node = TestNode::run(testing::start(&disk, 1_800_000_000_000), Options::default()).await;
    let (queue, settings) = ("slow".to_owned(), [("send_rate_max".into(), "2".into())].into());
    let create = Create { queue, settings, validate_only: false, if_not_exists: false };
    node.session().create_queue(create).await.unwrap();
    let mut client = node.connect().await;
    let cc = table(&[("CC", AMQPValue::FieldArray(vec![text("slow")].into()))]);
    let bodies = ["1", "2", "3", "4", "5", "6", "7", "8", "9"];
    // The rate limit admits messages again while a batch that it has refused is still in flight.
    disk.faults().set_sync_delay(Device::Rows, Duration::from_millis(400));
    for body in bodies {
        client.publish_with("q", BasicProperties::default().with_headers(cc.clone()), body).await;
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    disk.faults().set_sync_delay(Device::Rows, Duration::ZERO);
    tokio::time::sleep(Duration::from_secs(10)).await;
    for queue in ["q", "slow"] {
        let mut reader = node.connect().await;
        reader.consume(queue, &[]).await;
        reader.expect(&bodies).await;
        reader.expect_no_frame().await;
    }
}
