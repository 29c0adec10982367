//! AMQP consumers that stay attached for seconds, often with an exhausted prefetch limit, and the
//! clients that fill, count and delete their queues.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use amq_protocol::protocol::basic::{self, AMQPMethod as Basic};
use amq_protocol::protocol::queue::{self, AMQPMethod as Queue};
use amq_protocol::protocol::{AMQPClass, channel};
use amq_protocol::types::{AMQPValue, FieldTable};
use kontiki_client::v1;
use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use tokio::time::sleep;

use super::channel::Channel;
use crate::history::{Call, ConsumerCall, OpRejection, OpResponse, Outcome, RecordName};
use crate::profile::MessageSizes;
use crate::workload::direct::REQUEST_TIMEOUT;
use crate::workload::{
    AMQP_SILENCE_MS, AUTO_DELETE, Context, DETACHED_WITHIN_MS, EXCLUSIVE, IF_UNUSED, SINGLE_ACTIVE,
    record,
};

const QUEUES: [&str; 4] = [SINGLE_ACTIVE, EXCLUSIVE, AUTO_DELETE, IF_UNUSED];
const TAG: &str = "consumer";
/// The pause after each round trip of a consumer.
const STEP: Duration = Duration::from_millis(200);
/// Number of steps without a delivery after which the last consumer leaves.
const DRAIN_IDLE_STEPS: u32 = 20;
const ACCESS_REFUSED: u16 = 403;
const NOT_FOUND: u16 = 404;
const PRECONDITION_FAILED: u16 = 406;

/// Sends one message at a time, so that their numbers are in the order of the queue.
pub(in crate::workload) async fn feed(mut context: Context) {
    let mut message = RecordName { client: context.id.0, number: 0 };
    while !context.stopped() {
        message.number += 1;
        let queue = *QUEUES.choose(&mut context.rng).expect("the list is not empty");
        let queue = if context.rng.random_bool(0.3) { SINGLE_ACTIVE } else { queue };
        let body = record::value(message, context.sizes.min(MessageSizes::Mixed), &mut context.rng);
        let messages = vec![v1::OutgoingMessage { body, ..Default::default() }];
        let request = v1::SendRequest { queue: queue.to_owned(), messages, ..Default::default() };
        let work = async { context.client.admin().send(request).await.map(|_| OpResponse::Done) };
        context.op(Call::Consumer(ConsumerCall::Send(queue.to_owned(), message)), work).await;
        context.pause().await;
    }
}

/// Counts consumers and deletes an unused queue, also after all consumers must be gone. Then
/// drains the queue with a single active consumer.
pub(in crate::workload) async fn count(mut context: Context) -> Result<(), String> {
    while !context.stopped() {
        // Reconnect regardless of why the connection ended.
        let _ = count_and_delete(&mut context).await;
        context.pause().await;
    }
    sleep(Duration::from_millis(AMQP_SILENCE_MS + DETACHED_WITHIN_MS + 1_000)).await;
    let _ = count_and_delete(&mut context).await;
    drain(&mut context).await.map_err(|error| format!("failed to drain {SINGLE_ACTIVE}: {error}"))
}

async fn count_and_delete(context: &mut Context) -> io::Result<()> {
    let mut channel = Channel::connect(context).await?;
    for name in QUEUES {
        let op = context.invoke(Call::Consumer(ConsumerCall::Count(name.to_owned())));
        let declare = queue::Declare { queue: name.into(), passive: true, ..Default::default() };
        let result = channel.call(AMQPClass::Queue(Queue::Declare(declare))).await;
        let counted = |count| Outcome::Ok(OpResponse::Consumers(count));
        let outcome = match &result {
            Ok(AMQPClass::Queue(Queue::DeclareOk(ok))) => counted(ok.consumer_count),
            Ok(method) => panic!("expected declare-ok, got {method:?}"),
            Err(_) if channel.close_code == Some(NOT_FOUND) => counted(0),
            Err(error) => Outcome::Unknown(error.to_string()),
        };
        context.complete(op, outcome);
        if result.is_err() {
            channel = Channel::connect(context).await?;
        }
    }
    let op = context.invoke(Call::Consumer(ConsumerCall::DeleteUnused(IF_UNUSED.to_owned())));
    let delete = queue::Delete { queue: IF_UNUSED.into(), if_unused: true, ..Default::default() };
    let result = channel.call(AMQPClass::Queue(Queue::Delete(delete))).await.map(drop);
    context.complete(op, outcome(&result, channel.close_code == Some(PRECONDITION_FAILED)));
    result
}

async fn drain(context: &mut Context) -> io::Result<()> {
    let mut consumer = Consumer::connect(context, SINGLE_ACTIVE, 50).await?;
    consumer.attach(context, false).await?;
    let mut idle_steps = 0;
    while idle_steps < DRAIN_IDLE_STEPS {
        consumer.step(context).await?;
        idle_steps = if consumer.unacked.is_empty() { idle_steps + 1 } else { 0 };
        consumer.ack(context, usize::MAX).await?;
    }
    Ok(())
}

/// Attaches one consumer after another to `queue`.
pub(in crate::workload) async fn consume(mut context: Context, queue: &'static str) {
    while !context.stopped() {
        let prefetch = context.rng.random_range(1..4);
        if let Ok(mut consumer) = Consumer::connect(&mut context, queue, prefetch).await {
            if consumer.work(&mut context).await.is_ok() && context.rng.random_bool(0.7) {
                let close = AMQPClass::Channel(channel::AMQPMethod::Close(Default::default()));
                // The history has the outcome.
                let _ = consumer.call(&context, ConsumerCall::Close, close).await;
            } else {
                let op = context.invoke(Call::Consumer(ConsumerCall::Close));
                context.complete(op, Outcome::Unknown("the connection was dropped".to_owned()));
            }
        }
        context.pause().await;
    }
}

fn outcome(result: &io::Result<()>, is_rejected: bool) -> Outcome {
    match result.as_ref().map_err(ToString::to_string) {
        Ok(()) => Outcome::Ok(OpResponse::Done),
        Err(text) if is_rejected => Outcome::Rejected(OpRejection { kind: "IN_USE".into(), text }),
        Err(text) => Outcome::Unknown(text),
    }
}

fn record_call(context: &Context, call: ConsumerCall) {
    context.complete(context.invoke(Call::Consumer(call)), Outcome::Ok(OpResponse::Done));
}

fn qos(prefetch_count: u16) -> AMQPClass {
    AMQPClass::Basic(Basic::Qos(basic::Qos { prefetch_count, global: false }))
}

struct Consumer {
    channel: Channel,
    queue: &'static str,
    prefetch: u16,
    /// Whether the node has sent `basic.cancel`.
    is_canceled: bool,
    /// The tag and message of each unacknowledged delivery, oldest first.
    unacked: VecDeque<(u64, RecordName)>,
}

impl Consumer {
    async fn connect(context: &mut Context, name: &'static str, prefetch: u16) -> io::Result<Self> {
        let mut channel = Channel::connect(context).await?;
        let mut arguments = FieldTable::default();
        if name == SINGLE_ACTIVE {
            arguments.insert("x-single-active-consumer".into(), AMQPValue::Boolean(true));
        }
        let (queue, auto_delete) = (name.into(), name == AUTO_DELETE);
        let declare =
            queue::Declare { queue, durable: true, auto_delete, arguments, ..Default::default() };
        channel.call(AMQPClass::Queue(Queue::Declare(declare))).await?;
        channel.call(qos(prefetch)).await?;
        Ok(Self { channel, queue: name, prefetch, is_canceled: false, unacked: VecDeque::new() })
    }

    async fn attach(&mut self, context: &Context, exclusive: bool) -> io::Result<()> {
        let node = self.channel.node;
        let call = ConsumerCall::Attach { queue: self.queue.to_owned(), node, exclusive };
        let (queue, consumer_tag) = (self.queue.into(), TAG.into());
        let consume = basic::Consume { queue, consumer_tag, exclusive, ..Default::default() };
        self.call(context, call, AMQPClass::Basic(Basic::Consume(consume))).await
    }

    async fn work(&mut self, context: &mut Context) -> io::Result<()> {
        let exclusive = self.queue == EXCLUSIVE && context.rng.random_bool(0.7);
        self.attach(context, exclusive).await?;
        let ack_probability = if context.rng.random_bool(0.5) { 0.03 } else { 0.7 };
        for _ in 0..context.rng.random_range(2..50) {
            if context.stopped() {
                return Ok(());
            }
            if context.rng.random_bool(ack_probability) {
                self.ack(context, 1).await?;
            }
            self.step(context).await?;
        }
        // Without credit, no delivery is in flight, so the checks know which messages are kept.
        if self.unacked.len() == usize::from(self.prefetch) && context.rng.random_bool(0.3) {
            let cancel = Basic::Cancel(basic::Cancel { consumer_tag: TAG.into(), nowait: false });
            self.call(context, ConsumerCall::Cancel, AMQPClass::Basic(cancel)).await?;
            context.pause().await;
            self.ack(context, usize::MAX).await?;
        }
        Ok(())
    }

    /// Reads the deliveries so far and pauses. Repeating `basic.qos` confirms that the channel is
    /// open without contacting the queue's leader.
    async fn step(&mut self, context: &Context) -> io::Result<()> {
        let result = self.call(context, ConsumerCall::Ping, qos(self.prefetch)).await;
        if self.is_canceled || matches!(self.channel.close_code, Some(ACCESS_REFUSED | NOT_FOUND)) {
            record_call(context, ConsumerCall::Evicted);
        }
        result?;
        sleep(STEP).await;
        Ok(())
    }

    /// Acknowledges the oldest `max` messages.
    async fn ack(&mut self, context: &Context, max: usize) -> io::Result<()> {
        for (delivery_tag, message) in self.unacked.drain(..max.min(self.unacked.len())) {
            record_call(context, ConsumerCall::Ack(message));
            let ack = basic::Ack { delivery_tag, multiple: false };
            self.channel.send(AMQPClass::Basic(Basic::Ack(ack))).await?;
        }
        Ok(())
    }

    /// Runs a synchronous method, and records it as `call`.
    async fn call(
        &mut self,
        context: &Context,
        call: ConsumerCall,
        method: AMQPClass,
    ) -> io::Result<()> {
        let op = context.invoke(Call::Consumer(call));
        let result = self.round_trip(context, method).await;
        context.complete(op, outcome(&result, self.channel.close_code == Some(ACCESS_REFUSED)));
        result
    }

    async fn round_trip(&mut self, context: &Context, method: AMQPClass) -> io::Result<()> {
        self.channel.send(method).await?;
        loop {
            let method = self.channel.method(REQUEST_TIMEOUT).await?;
            if let AMQPClass::Basic(Basic::Cancel(_)) = method {
                self.is_canceled = true;
                return Err(io::Error::other("the node canceled the consumer"));
            }
            let AMQPClass::Basic(Basic::Deliver(deliver)) = method else { return Ok(()) };
            let message = record::name(Some(&self.channel.content().await?));
            let message = message.expect("every message of these queues has a name");
            record_call(context, ConsumerCall::Deliver(message));
            self.unacked.push_back((deliver.delivery_tag, message));
        }
    }
}
