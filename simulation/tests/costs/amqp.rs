//! AMQP publishers and consumers.

use std::io::ErrorKind;
use std::time::Duration;

use amq_protocol::protocol::basic::{self, AMQPMethod as Basic};
use amq_protocol::protocol::{AMQPClass, confirm, queue};
use kontiki_simulation::cluster::AMQP_PORT;
use kontiki_simulation::workload::{AMQP_QUEUE, AmqpChannel};
use tokio::time::Instant;

use crate::setup::{LEADER, Load, body, connect};

const TIMEOUT: Duration = Duration::from_secs(10);

async fn open(node: u32) -> AmqpChannel {
    let mut channel = AmqpChannel::log_in(connect(node, AMQP_PORT).await, node).await.unwrap();
    channel.declare(AMQP_QUEUE).await.unwrap();
    channel
}

/// A channel with confirms.
pub struct Publisher {
    pub channel: AmqpChannel,
    /// The number of messages of earlier loads.
    published: usize,
}

impl Publisher {
    pub async fn connect(node: u32) -> Self {
        let mut channel = Box::pin(open(node)).await;
        let select = confirm::AMQPMethod::Select(confirm::Select { nowait: false });
        channel.call(AMQPClass::Confirm(select)).await.unwrap();
        Self { channel, published: 0 }
    }

    /// Returns the latency of each confirm.
    pub async fn write(&mut self, load: Load) -> Vec<Duration> {
        let (start, body) = (Instant::now(), body(load.bytes));
        let (mut sent, mut took) = (0, vec![None; load.count]);
        while took.contains(&None) {
            let has_unsent = sent < load.count;
            let wait = if has_unsent { load.due(start, sent) - Instant::now() } else { TIMEOUT };
            if wait.is_zero() {
                self.channel.publish("", &body).await.unwrap();
                sent += 1;
                continue;
            }
            match self.channel.method(wait).await {
                Ok(AMQPClass::Basic(Basic::Ack(ack))) => {
                    let last = ack.delivery_tag as usize - self.published - 1;
                    let first = if ack.multiple { 0 } else { last };
                    for (number, latency) in (first..).zip(&mut took[first..=last]) {
                        latency.get_or_insert_with(|| load.due(start, number).elapsed());
                    }
                }
                Err(error) if has_unsent && error.kind() == ErrorKind::TimedOut => {}
                other => panic!("expected a confirm, got {other:?}"),
            }
        }
        self.published += load.count;
        took.into_iter().flatten().collect()
    }
}

pub struct Consumer(AmqpChannel);

impl Consumer {
    pub async fn connect(prefetch_count: u16) -> Self {
        Self::of(LEADER, AMQP_QUEUE, prefetch_count).await
    }

    /// Declares a queue that is bound to `amq.direct`, and consumes it through a node.
    pub async fn of(node: u32, queue: &str, prefetch_count: u16) -> Self {
        Self::of_all(node, &[queue.to_owned()], prefetch_count).await
    }

    /// Like [`Self::of`], for several queues on one channel.
    pub async fn of_all(node: u32, queues: &[String], prefetch_count: u16) -> Self {
        let mut channel = Box::pin(open(node)).await;
        let qos = basic::Qos { prefetch_count, global: false };
        channel.call(AMQPClass::Basic(Basic::Qos(qos))).await.unwrap();
        for queue in queues {
            channel.declare(queue).await.unwrap();
            let consume = basic::Consume { queue: queue.as_str().into(), ..Default::default() };
            channel.call(AMQPClass::Basic(Basic::Consume(consume))).await.unwrap();
        }
        Self(channel)
    }

    /// Takes deliveries without acknowledging them.
    pub async fn hold(&mut self, count: usize) {
        for _ in 0..count {
            self.next_delivery().await;
        }
    }

    /// Rejects all held messages with one method.
    pub async fn reject_all(&mut self) {
        let nack = basic::Nack { delivery_tag: 0, multiple: true, requeue: false };
        self.0.send(AMQPClass::Basic(Basic::Nack(nack))).await.unwrap();
    }

    /// Returns the time that a method takes, which waits for the earlier acknowledgements.
    pub async fn synchronize(&mut self) -> Duration {
        let (start, queue) = (Instant::now(), AMQP_QUEUE.into());
        let declare = queue::Declare { queue, passive: true, ..Default::default() };
        self.0.call(AMQPClass::Queue(queue::AMQPMethod::Declare(declare))).await.unwrap();
        start.elapsed()
    }

    /// Acknowledges each message at once, and returns the times of the deliveries.
    pub async fn receive(&mut self, count: usize) -> Vec<Instant> {
        let mut times = Vec::new();
        for _ in 0..count {
            let ack = basic::Ack { delivery_tag: self.next_delivery().await, multiple: false };
            times.push(Instant::now());
            self.0.send(AMQPClass::Basic(Basic::Ack(ack))).await.unwrap();
        }
        times
    }

    /// Returns the tag of the next delivery.
    async fn next_delivery(&mut self) -> u64 {
        let method = self.0.method(TIMEOUT).await.unwrap();
        let AMQPClass::Basic(Basic::Deliver(deliver)) = method else {
            panic!("expected a delivery, got {method:?}");
        };
        assert!(!deliver.redelivered);
        self.0.content().await.unwrap();
        deliver.delivery_tag
    }
}
