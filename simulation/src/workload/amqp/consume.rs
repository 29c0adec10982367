//! An AMQP consumer with a prefetch count that acknowledges, requeues, and disconnects with
//! unacknowledged messages.

use std::io;
use std::time::Duration;

use amq_protocol::protocol::basic::{self, AMQPMethod as Basic};
use amq_protocol::protocol::{AMQPClass, channel};
use kontiki_client::v1;
use rand::Rng as _;

use super::channel::{Channel, QUEUE};
use crate::history::{AmqpCall, Call, OpResponse, Outcome, RecordName};
use crate::workload::{Context, record};

/// Time without a delivery after which the consumer reconnects.
const IDLE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// A pause longer than the node's heartbeat timeout.
const HEARTBEAT_GAP: Duration = Duration::from_secs(8);
/// Maximum number of connections used to consume the queue's remaining messages.
const DRAIN_CONNECTIONS_MAX: u32 = 100;

pub(in crate::workload) async fn consume(mut context: Context) {
    while !context.stopped() {
        // Reconnect regardless of why the connection ended.
        let _ = consume_randomly(&mut context).await;
        context.pause().await;
    }
}

/// Acknowledges all remaining messages.
pub(in crate::workload) async fn drain(context: &mut Context) -> Result<(), String> {
    let mut remaining = String::new();
    for _ in 0..DRAIN_CONNECTIONS_MAX {
        let result = acknowledge_all(context).await;
        let request = v1::DescribeQueueRequest { queue: QUEUE.to_owned() };
        let described = context.client.admin().describe_queue(request).await;
        match described.map(|info| [info.available, info.leased, info.scheduled]) {
            Ok([0, 0, 0]) => return Ok(()),
            counts => remaining = format!("{counts:?} after {result:?}"),
        }
    }
    Err(format!("failed to drain queue {QUEUE}: {remaining}"))
}

async fn acknowledge_all(context: &mut Context) -> io::Result<()> {
    let mut consumer = Consumer::open(context, 50).await?;
    loop {
        consumer.next_delivery(context).await?;
        consumer.ack(context, true).await?;
    }
}

async fn consume_randomly(context: &mut Context) -> io::Result<()> {
    let prefetch = context.rng.random_range(1..8);
    let mut consumer = Consumer::open(context, prefetch).await?;
    while !context.stopped() {
        consumer.next_delivery(context).await?;
        match context.rng.random_range(0..200) {
            0..4 => break,
            4..8 => {
                let close = channel::AMQPMethod::Close(channel::Close::default());
                consumer.channel.send(AMQPClass::Channel(close)).await?;
                context.pause().await;
                break;
            }
            8 => tokio::time::sleep(HEARTBEAT_GAP).await,
            9..25 => consumer.requeue(false).await?,
            25..40 => consumer.requeue(true).await?,
            40..80 if consumer.unacked.len() < prefetch.into() => {}
            roll => consumer.ack(context, roll % 2 == 0).await?,
        }
    }
    Ok(())
}

struct Consumer {
    channel: Channel,
    prefetch: u16,
    /// Delivery tag of the last delivery.
    tag: u64,
    /// Unacknowledged deliveries, oldest first.
    unacked: Vec<Option<RecordName>>,
}

pub(super) fn record_call(context: &Context, call: AmqpCall) {
    context.complete(context.invoke(Call::Amqp(call)), Outcome::Ok(OpResponse::Done));
}

impl Consumer {
    async fn open(context: &mut Context, prefetch: u16) -> io::Result<Self> {
        let mut channel = Channel::open(context).await?;
        let qos = basic::Qos { prefetch_count: prefetch, global: context.rng.random() };
        channel.call(AMQPClass::Basic(Basic::Qos(qos))).await?;
        let consume = basic::Consume { queue: QUEUE.into(), ..Default::default() };
        channel.call(AMQPClass::Basic(Basic::Consume(consume))).await?;
        Ok(Self { channel, prefetch, tag: 0, unacked: Vec::new() })
    }

    async fn next_delivery(&mut self, context: &Context) -> io::Result<()> {
        let method = self.channel.method(IDLE_TIMEOUT).await?;
        let AMQPClass::Basic(Basic::Deliver(deliver)) = method else {
            panic!("expected a delivery, got {method:?}");
        };
        let message = record::name(Some(&self.channel.content().await?));
        record_call(context, AmqpCall::Deliver { message, redelivered: deliver.redelivered });
        self.tag += 1;
        self.unacked.push(message);
        assert_eq!(deliver.delivery_tag, self.tag, "delivery tags must be consecutive");
        assert!(
            self.unacked.len() <= self.prefetch.into(),
            "more deliveries than the prefetch count"
        );
        Ok(())
    }

    /// Removes and returns the last unacknowledged delivery, or all of them if `multiple` is set.
    fn take_unacked(&mut self, multiple: bool) -> Vec<Option<RecordName>> {
        self.unacked.split_off(if multiple { 0 } else { self.unacked.len() - 1 })
    }

    async fn ack(&mut self, context: &Context, multiple: bool) -> io::Result<()> {
        for message in self.take_unacked(multiple).into_iter().flatten() {
            record_call(context, AmqpCall::Ack(message));
        }
        let ack = basic::Ack { delivery_tag: self.tag, multiple };
        self.channel.send(AMQPClass::Basic(Basic::Ack(ack))).await
    }

    async fn requeue(&mut self, multiple: bool) -> io::Result<()> {
        self.take_unacked(multiple);
        let (delivery_tag, requeue) = (self.tag, true);
        let method = if multiple {
            Basic::Nack(basic::Nack { delivery_tag, multiple, requeue })
        } else {
            Basic::Reject(basic::Reject { delivery_tag, requeue })
        };
        self.channel.send(AMQPClass::Basic(method)).await
    }
}
