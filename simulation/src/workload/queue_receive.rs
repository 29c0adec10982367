//! Receives messages from queues and settles most of them; drains the queues at the end of a run.

use std::time::Duration;

use kontiki_client::{Admin, Error, v1};
use rand::Rng as _;
use rand::seq::IndexedRandom as _;

use kontiki_checks::names::LEASE_MS;

use super::{AGAIN, AGAIN_DEAD, Context, Queue, SINGLE, Suite, amqp, record};
use crate::history::{Action, Call, Counts, DeadLetter, Delivery, OpResponse};

/// Maximum number of passes over all queues while emptying them at the end of a run.
const DRAIN_PASSES_MAX: u32 = 250;
/// Maximum number of receives from one queue in each pass of emptying the queues at the end of a
/// run.
const DRAIN_RECEIVES_MAX: u32 = 50;

pub(super) async fn run(mut context: Context) {
    let names: Vec<String> = context.topics.queues.iter().map(|queue| queue.name.clone()).collect();
    while !context.stopped() {
        let queue = names.choose(&mut context.rng).expect("the list is not empty").clone();
        let max = context.rng.random_range(1..6);
        let wait_ms = context.rng.random_range(0..1_500);
        let received = receive(&context, &queue, max, wait_ms, 0).await;
        for (delivery, receipt) in received {
            let action = match context.rng.random_range(0..100) {
                // Let the lease expire.
                0..6 => continue,
                6..12 => Action::Extend,
                12..22 => Action::Release,
                22..40 => Action::Fail,
                _ => Action::Acknowledge,
            };
            // Sometimes settle after the lease has expired.
            if context.rng.random_bool(0.05) {
                let delay_ms = LEASE_MS + context.rng.random_range(0..1_000);
                tokio::time::sleep(Duration::from_millis(delay_ms)).await;
            }
            settle(&context, &queue, &delivery, receipt, action).await;
        }
        if context.rng.random_bool(0.3) {
            count(&context, &queue).await;
        }
        context.pause().await;
    }
}

/// Receives and settles messages from the queues that `suite`, an optional set of test scenarios,
/// uses.
pub(super) async fn run_suite(mut context: Context, suite: Suite) {
    // Skip the dead-letter queue: its messages must stay there until they are redriven.
    let names =
        suite.queues().into_iter().map(|queue| queue.name).filter(|name| name != AGAIN_DEAD);
    let names: Vec<String> = names.collect();
    while !context.stopped() {
        let queue = names.choose(&mut context.rng).expect("the list is not empty").clone();
        let max = context.rng.random_range(1..6);
        let wait_ms = context.rng.random_range(0..1_000);
        let priority = context.rng.random_range(0..2);
        let received = receive(&context, &queue, max, wait_ms, priority).await;
        if queue == SINGLE && !received.is_empty() {
            // Hold the messages for a while, which gives the broker a chance to wrongly deliver to
            // a second consumer.
            let ms = context.rng.random_range(50..600);
            tokio::time::sleep(Duration::from_millis(ms)).await;
        }
        for (delivery, receipt) in received {
            let action = match context.rng.random_range(0..100) {
                0..5 => continue,
                5..10 => Action::Extend,
                10..15 => Action::Release,
                15..30 => Action::Fail,
                30..60 if queue == AGAIN => Action::Reject,
                _ => Action::Acknowledge,
            };
            settle(&context, &queue, &delivery, receipt, action).await;
        }
        context.pause().await;
    }
}

async fn receive(
    context: &Context,
    queue: &str,
    max: u32,
    wait_ms: u32,
    priority: i32,
) -> Vec<(Delivery, String)> {
    let admin = context.client.admin();
    let queue = queue.to_owned();
    let is_single = queue == SINGLE;
    let call = Call::Receive { queue: queue.clone(), max };
    let request = v1::ReceiveRequest {
        queue,
        max_messages: max,
        lease_ms: LEASE_MS,
        wait_ms,
        // Only the queue with a single active consumer needs a consumer id.
        consumer: if is_single { format!("c{}", context.id.0) } else { String::new() },
        priority,
        ..Default::default()
    };
    let mut receipts = Vec::new();
    let receipts_out = &mut receipts;
    let work = async move {
        let messages = admin.receive(request).await?.messages;
        let deliveries = messages.into_iter().map(|message| {
            let delivery = delivery(&message);
            receipts_out.push(message.receipt);
            delivery
        });
        Ok(OpResponse::Received(deliveries.collect()))
    };
    match context.op(call, work).await {
        Some(OpResponse::Received(deliveries)) => deliveries.into_iter().zip(receipts).collect(),
        _ => Vec::new(),
    }
}

/// Converts a received message to the form that the simulation's checks use. Assumes a lease of
/// [`LEASE_MS`].
pub(super) fn delivery(message: &v1::IncomingMessage) -> Delivery {
    let lease_ms = i64::try_from(LEASE_MS).expect("the lease duration fits in i64");
    Delivery {
        message_id: message.message_id.clone(),
        message: record::name_in(message.key.as_ref(), Some(&message.body)),
        number: message.deliveries,
        sent_ms: message.sent_ms,
        granted_ms: message.until_ms - lease_ms,
        until_ms: message.until_ms,
        dead: dead_letter(message),
    }
}

fn dead_letter(message: &v1::IncomingMessage) -> Option<DeadLetter> {
    let text = |name: &str| {
        let header = message.headers.iter().find(|header| header.name == name)?;
        std::str::from_utf8(header.value.as_deref()?).ok()
    };
    Some(DeadLetter {
        from: text("kontiki.dlq.source")?.to_owned(),
        deliveries: text("kontiki.dlq.deliveries")?.parse().ok()?,
        failed_ms: text("kontiki.dlq.failed-at")?.parse().ok()?,
    })
}

pub(super) async fn settle(
    context: &Context,
    queue: &str,
    delivery: &Delivery,
    receipt: String,
    action: Action,
) {
    let call = Call::Settle {
        queue: queue.to_owned(),
        message_id: delivery.message_id.clone(),
        delivery: delivery.number,
        action,
    };
    let admin = context.client.admin();
    let queue = queue.to_owned();
    context.op(call, send_settlement(admin, queue, receipt, action)).await;
}

async fn send_settlement(
    admin: Admin,
    queue: String,
    receipt: String,
    action: Action,
) -> Result<OpResponse, Error> {
    let receipts = vec![receipt];
    let response = match action {
        Action::Acknowledge => {
            admin
                .acknowledge(v1::AcknowledgeRequest { queue, receipts, even_if_ended: false })
                .await?
        }
        Action::Release | Action::Fail => {
            let failed = action == Action::Fail;
            let request =
                v1::ReleaseRequest { queue, receipts, failed, ..v1::ReleaseRequest::default() };
            admin.release(request).await?
        }
        Action::Return => unreachable!("only a node returns a message"),
        Action::Reject => {
            let request = v1::RejectRequest { queue, receipts, ..v1::RejectRequest::default() };
            admin.reject(request).await?
        }
        Action::Extend => {
            admin.extend(v1::ExtendRequest { queue, receipts, lease_ms: LEASE_MS }).await?
        }
    };
    let result = response.results.into_iter().next().expect("one result per receipt");
    let until_ms = result.lease_until_ms;
    match result.error {
        None => Ok(OpResponse::Settled { done: true, until_ms }),
        Some(error) if error.kind() == v1::ErrorKind::Conflict => {
            Ok(OpResponse::Settled { done: false, until_ms })
        }
        Some(error) => Err(error.into()),
    }
}

async fn count(context: &Context, queue: &str) -> Option<(Counts, u64)> {
    let admin = context.client.admin();
    let request = v1::DescribeQueueRequest { queue: queue.to_owned() };
    let mut bytes = 0;
    let bytes_out = &mut bytes;
    let work = async move {
        let info = admin.describe_queue(request).await?;
        *bytes_out = info.bytes;
        Ok(OpResponse::Counted(Counts {
            waiting: info.available + info.scheduled,
            leased: info.leased,
            moving: info.moving,
            sent: info.sent_total,
            delivered: info.delivered_total,
            acknowledged: info.acknowledged_total,
            dropped: info.dropped_total,
            moved: info.moved_total,
        }))
    };
    match context.op(Call::Count { queue: queue.to_owned() }, work).await {
        Some(OpResponse::Counted(counts)) => Some((counts, bytes)),
        _ => None,
    }
}

/// Acknowledges all remaining messages until every queue is empty, leasing `batch` at a time.
///
/// # Errors
/// Fails if the queues are still not empty after the last pass.
pub async fn drain(mut context: Context, batch: u32) -> Result<(), String> {
    if context.topics.suites.contains(&Suite::Amqp) {
        amqp::drain(&mut context).await?;
        amqp::read_copies(&context).await?;
    }
    let mut queues: Vec<Queue> = context.topics.queues.clone();
    queues.extend(context.topics.suites.iter().flat_map(|suite| suite.queues()));
    let names: Vec<String> = queues.into_iter().map(|queue| queue.name).collect();
    let mut remaining = String::new();
    for _ in 0..DRAIN_PASSES_MAX {
        remaining.clear();
        for name in &names {
            for _ in 0..DRAIN_RECEIVES_MAX {
                let wait_ms = if name == SINGLE { 100 } else { 0 };
                let received = receive(&context, name, batch, wait_ms, 0).await;
                if received.is_empty() {
                    break;
                }
                for (delivery, receipt) in received {
                    settle(&context, name, &delivery, receipt, Action::Acknowledge).await;
                }
            }
            let Some((counts, bytes)) = count(&context, name).await else {
                remaining += &format!("failed to describe {name}; ");
                continue;
            };
            if counts.waiting + counts.leased + counts.moving > 0 || bytes > 0 {
                remaining += &format!("{name}: {counts:?}, {bytes} bytes; ");
            }
        }
        if remaining.is_empty() {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Err(format!("failed to drain the queues: {remaining}"))
}
