//! Tests that leasing ahead and batching acknowledgements keep the semantics of a prefetch limit.

use std::ops::Range;
use std::time::Duration;

use amq_protocol::types::AMQPValue;
use kontiki_broker::access;
use kontiki_storage::memory::{Disk, ReadLatency};
use tokio::time::{Instant, sleep};

use super::client::{Client, Entries, recv, send};
use super::node::TestNode;
use crate::Options;

const SLOW_SYNC: Duration = Duration::from_millis(20);

/// Fills the queue `r`, and connects a consumer with prefetch 1 and an observer.
async fn start(node: &TestNode, backlog: u32, arguments: Entries<'_>) -> (Client, Client) {
    let (mut worker, mut observer) = (node.connect().await, node.connect().await);
    observer.declare("r", arguments).await;
    for number in 0..backlog {
        observer.publish("r", &[&number.to_string()]).await;
    }
    assert_eq!(observer.declare("r", arguments).await, backlog);
    worker.qos(1, false).await;
    worker.consume("r", &[]).await;
    (worker, observer)
}

/// Acknowledges one message per millisecond, and checks that they are first deliveries in order.
/// Then receives the next one, and returns its tag.
async fn work(worker: &mut Client, numbers: Range<u32>) -> u64 {
    let mut held = None;
    for number in numbers.start..=numbers.end {
        if let Some(tag) = held {
            sleep(Duration::from_millis(1)).await;
            send!(worker, Basic, basic::Ack, delivery_tag = tag);
        }
        let (deliver, _, body) = worker.delivery().await;
        assert_eq!((body, deliver.redelivered), (number.to_string(), false));
        held = Some(deliver.delivery_tag);
    }
    held.unwrap()
}

/// Works until the consumer has messages in its buffer. Returns the number and tag of the message
/// that it holds.
async fn work_until_ahead(worker: &mut Client, observer: &mut Client, backlog: u32) -> (u32, u64) {
    let (mut number, mut tag) = (100, work(worker, 0..100).await);
    while observer.declare("r", &[]).await == backlog - number - 1 {
        assert!(number < 120, "nothing is read ahead");
        send!(worker, Basic, basic::Ack, delivery_tag = tag);
        number += 1;
        tag = work(worker, number..number).await;
    }
    (number, tag)
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_slows_down_returns_its_buffer_unmarked() {
    let node = TestNode::start().await;
    let (mut worker, mut observer) = start(&node, 1_000, &[]).await;
    let (number, _) = work_until_ahead(&mut worker, &mut observer, 1_000).await;
    sleep(Duration::from_millis(100)).await;
    assert_eq!(observer.declare("r", &[]).await, 999 - number);
    worker.expect_no_frame().await;
    observer.qos(1, false).await;
    observer.consume("r", &[]).await;
    work(&mut observer, number + 1..300).await;
}

#[tokio::test(start_paused = true)]
async fn a_method_sees_the_queue_without_the_buffer() {
    let node = TestNode::start().await;
    let (mut worker, mut observer) = start(&node, 1_000, &[]).await;
    let (number, _) = work_until_ahead(&mut worker, &mut observer, 1_000).await;
    assert_eq!(worker.declare("r", &[]).await, 999 - number);
}

#[tokio::test(start_paused = true)]
async fn a_purge_on_another_connection_removes_the_buffer() {
    let node = TestNode::start().await;
    let (mut worker, mut observer) = start(&node, 1_000, &[]).await;
    let (number, tag) = work_until_ahead(&mut worker, &mut observer, 1_000).await;
    send!(observer, Queue, queue::Purge, queue = "r".into());
    assert_eq!(recv!(observer, Queue, queue::PurgeOk).message_count, 999 - number);
    send!(worker, Basic, basic::Ack, delivery_tag = tag);
    worker.expect_no_frame().await;
}

#[tokio::test(start_paused = true)]
async fn a_single_consumer_reads_ahead_from_a_small_backlog() {
    let node = TestNode::start().await;
    let (mut worker, mut observer) = start(&node, 190, &[]).await;
    let (number, _) = work_until_ahead(&mut worker, &mut observer, 190).await;
    send!(observer, Queue, queue::Purge, queue = "r".into());
    assert_eq!(recv!(observer, Queue, queue::PurgeOk).message_count, 189 - number);
}

#[tokio::test(start_paused = true)]
async fn a_requeued_message_precedes_the_buffer() {
    let node = TestNode::start().await;
    let (mut worker, mut observer) = start(&node, 1_000, &[]).await;
    let (number, tag) = work_until_ahead(&mut worker, &mut observer, 1_000).await;
    send!(worker, Basic, basic::Nack, delivery_tag = tag, requeue = true);
    let (deliver, _, body) = worker.delivery().await;
    assert_eq!((body, deliver.redelivered), (number.to_string(), true));
    send!(worker, Basic, basic::Ack, delivery_tag = deliver.delivery_tag);
    work(&mut worker, number + 1..300).await;
}

#[tokio::test(start_paused = true)]
async fn a_requeued_message_precedes_what_a_slow_response_reads_ahead() {
    // The consumer's first request that reads ahead follows one of these messages.
    for (last, prefetch) in (1..10).flat_map(|last| [(last, 1), (last + 9, 10)]) {
        let disk = Disk::new();
        let node = TestNode::on_disk(&disk, Options::default(), access::Options::default()).await;
        let mut worker = node.connect().await;
        for number in 0..200 {
            // Separate batches are read separately.
            worker.publish("q", &[&format!("{number:5000}")]).await;
            worker.declare("q", &[]).await;
        }
        send!(worker, Basic, basic::Get, queue = "q".into());
        let held = recv!(worker, Basic, basic::GetOk).delivery_tag;
        worker.content().await;
        let latency = ReadLatency { delay: SLOW_SYNC, miss_percent: 100, seed: 0 };
        disk.faults().set_read_latency(latency);
        worker.qos(prefetch, false).await;
        worker.consume("q", &[]).await;
        let mut received = Vec::new();
        for count in 1..=last + 3 {
            let (deliver, _, body) = worker.delivery().await;
            received.push((body.trim().parse::<u32>().unwrap(), deliver.redelivered));
            if count < prefetch.into() {
                continue;
            }
            sleep(Duration::from_millis(1)).await;
            send!(worker, Basic, basic::Ack, delivery_tag = deliver.delivery_tag);
            if count == last {
                sleep(SLOW_SYNC / 4).await;
                send!(worker, Basic, basic::Nack, delivery_tag = held, requeue = true);
                // The rest of the credit returns before the response arrives.
                for tag in (held + 1..).take(usize::from(prefetch) - 1) {
                    send!(worker, Basic, basic::Ack, delivery_tag = tag);
                }
            }
        }
        // As without read-ahead, the message for the returned credit may precede it.
        received.retain(|it| *it != (0, true));
        assert_eq!(received, Vec::from_iter((1..=last + 2).map(|number| (number, false))));
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_read_ahead_from_a_short_limited_or_ordered_queue() {
    let (limited, prioritized) = ([("x-max-length", 5_000.into())], [("x-max-priority", 5.into())]);
    let single = [("x-single-active-consumer", AMQPValue::Boolean(true))];
    for (backlog, arguments) in
        [(160, &[][..]), (1_000, &limited), (1_000, &prioritized), (1_000, &single)]
    {
        let node = TestNode::start().await;
        let (mut worker, mut observer) = start(&node, backlog, arguments).await;
        let mut tag = work(&mut worker, 0..100).await;
        for number in 101..120 {
            send!(worker, Basic, basic::Ack, delivery_tag = tag);
            tag = work(&mut worker, number..number).await;
            assert_eq!(observer.declare("r", arguments).await, backlog - number - 1);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgement_waits_at_most_the_interval_in_all() {
    let (total, interval_ms) = (48, Options::default().ack_interval_ms);
    for (count, gap_ms) in [(1, 1), (1, 7), (1, 11), (1, 25), (4, 1), (12, 0), (12, 1), (12, 3)] {
        let node = TestNode::start().await;
        let (mut publisher, mut workers) = (node.connect().await, Vec::new());
        for _ in 0..count {
            let mut worker = node.connect().await;
            worker.qos((total / count) as u16, false).await;
            worker.consume("q", &[]).await;
            workers.push(worker);
        }
        for _ in 0..total {
            publisher.publish("q", &["message"]).await;
        }
        let mut held = Vec::new();
        for at in (0..count as usize).cycle().take(total as usize) {
            held.push((at, workers[at].delivery().await.0.delivery_tag));
        }
        let (session, mut acks) = (node.session(), Vec::new());
        for (number, (at, tag)) in (1..).zip(held) {
            send!(workers[at], Basic, basic::Ack, delivery_tag = tag);
            let session = session.clone();
            acks.push(tokio::spawn(async move {
                // Timers and the commit take up to two more ticks.
                sleep(Duration::from_millis(interval_ms + 2)).await;
                (number, total - session.describe_queue("q").await.unwrap().counts.leased)
            }));
            sleep(Duration::from_millis(gap_ms)).await;
        }
        for ack in acks {
            let (number, stored) = ack.await.unwrap();
            assert!(stored >= number, "{count} workers, {gap_ms} ms: {stored} of {number} stored");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgement_is_not_deferred_with_an_interval_of_zero() {
    for (ack_interval_ms, leased) in [(0, 0), (10, 1)] {
        let options = Options { ack_interval_ms, ..Options::default() };
        let node = TestNode::with(options, access::Options::default()).await;
        let (mut worker, _observer) = start(&node, 1, &[]).await;
        let tag = work(&mut worker, 0..0).await;
        send!(worker, Basic, basic::Ack, delivery_tag = tag);
        sleep(Duration::from_millis(3)).await;
        assert_eq!(node.session().describe_queue("r").await.unwrap().counts.leased, leased);
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumer_whose_credit_returns_steadily_reads_ahead_on_a_slow_disk() {
    let node = TestNode::with_sync_time(SLOW_SYNC).await;
    let mut worker = node.connect().await;
    for number in 0..1_000 {
        worker.publish("q", &[&number.to_string()]).await;
    }
    assert_eq!(worker.declare("q", &[]).await, 1_000);
    worker.qos(10, false).await;
    worker.consume("q", &[]).await;
    let (mut tag, mut waits) = (work(&mut worker, 0..200).await, 0);
    for number in 201..700 {
        sleep(Duration::from_millis(1)).await;
        let acked_at = Instant::now();
        send!(worker, Basic, basic::Ack, delivery_tag = tag);
        tag = work(&mut worker, number..number).await;
        waits += u32::from(acked_at.elapsed() > Duration::from_millis(1));
    }
    assert_eq!(waits, 0);
}

#[tokio::test(start_paused = true)]
async fn a_fast_consumer_waits_for_no_commit_on_a_slow_disk() {
    let node = TestNode::with_sync_time(SLOW_SYNC).await;
    let (mut worker, _observer) = start(&node, 1_000, &[]).await;
    let (mut tag, mut waits) = (work(&mut worker, 0..100).await, 0);
    for number in 101..700 {
        sleep(Duration::from_millis(1)).await;
        let acked_at = Instant::now();
        send!(worker, Basic, basic::Ack, delivery_tag = tag);
        tag = work(&mut worker, number..number).await;
        waits += u32::from(acked_at.elapsed() >= SLOW_SYNC);
    }
    assert_eq!(waits, 0);
}

#[tokio::test(start_paused = true)]
async fn a_stall_or_requeue_keeps_the_order_at_every_stage_of_a_refill() {
    for (last, requeues) in (100..180).step_by(11).flat_map(|it| [(it, false), (it, true)]) {
        let node = TestNode::with_sync_time(SLOW_SYNC).await;
        let (mut worker, mut other) = start(&node, 500, &[]).await;
        let tag = work(&mut worker, 0..last).await;
        if requeues {
            send!(worker, Basic, basic::Nack, delivery_tag = tag, requeue = true);
            let (deliver, _, body) = worker.delivery().await;
            assert_eq!((body, deliver.redelivered), (last.to_string(), true));
        }
        sleep(SLOW_SYNC * 8).await;
        assert_eq!(other.declare("r", &[]).await, 499 - last);
        other.consume("r", &[]).await;
        work(&mut other, last + 1..499).await;
    }
}
