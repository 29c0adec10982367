//! AMQP clients, used for both RabbitMQ and Kontiki, with quorum queues and publisher confirms.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use lapin::options::{
    BasicAckOptions, BasicConsumeOptions, BasicPublishOptions, BasicQosOptions,
    ConfirmSelectOptions, QueueDeclareOptions, QueueDeleteOptions,
};
use lapin::types::{AMQPValue, FieldTable, ShortString};
use lapin::{BasicProperties, Channel, Connection, ConnectionProperties};

use super::{Kind, Producer, Purpose, RECEIVE_WAIT, Reader, System, Worker, next_batch, timestamp};
use crate::peers::children::Children;

/// Prefetch count of a reader.
const READER_PREFETCH: u16 = 2_000;
/// The AMQP delivery mode of persistent messages.
const PERSISTENT: u8 = 2;

/// A cluster of AMQP nodes, indexed from 0.
pub trait AmqpNodes {
    /// Returns the nodes' processes.
    fn processes(&self) -> &Children;
    /// Returns the AMQP port of each node.
    fn amqp_ports(&self) -> &[u16];
    /// Returns the index of the node that leads `queue`. The queue must have been declared through
    /// node 0.
    async fn leader(&self, queue: &str) -> anyhow::Result<usize>;
    /// Kills a node with SIGKILL.
    fn kill(&mut self, index: usize) -> anyhow::Result<()>;
}

/// A cluster accessed through AMQP.
pub struct Amqp<N> {
    nodes: N,
    /// The channel for declaring and deleting queues. It keeps its connection open.
    admin: Channel,
}

impl<N: AmqpNodes> Amqp<N> {
    /// Connects to nodes that are ready.
    pub async fn new(nodes: N) -> anyhow::Result<Self> {
        let admin = connect(nodes.amqp_ports()[0]).await?.create_channel().await?;
        Ok(Self { nodes, admin })
    }

    /// Connects to the node `offset` places after the queue's leader in the node list; 0 is the
    /// leader itself.
    async fn connection(&self, queue: &str, offset: usize) -> anyhow::Result<Connection> {
        let ports = self.nodes.amqp_ports();
        connect(ports[(self.nodes.leader(queue).await? + offset) % ports.len()]).await
    }

    async fn consume(
        &self,
        connection: &Connection,
        name: &str,
        prefetch: u16,
        no_ack: bool,
    ) -> anyhow::Result<AmqpConsumer> {
        let channel = connection.create_channel().await?;
        channel.basic_qos(prefetch, BasicQosOptions::default()).await?;
        let options = BasicConsumeOptions { no_ack, ..Default::default() };
        let consumer = channel
            .basic_consume(name.into(), ShortString::default(), options, FieldTable::default())
            .await?;
        Ok(AmqpConsumer { channel, consumer, batch: prefetch.into(), last: None })
    }
}

async fn connect(port: u16) -> anyhow::Result<Connection> {
    let address = format!("amqp://127.0.0.1:{port}/%2f");
    Ok(Connection::connect(&address, ConnectionProperties::default()).await?)
}

async fn publisher(connection: &Connection, name: &str) -> anyhow::Result<Publisher> {
    let channel = connection.create_channel().await?;
    channel.confirm_select(ConfirmSelectOptions::default()).await?;
    Ok(Publisher { channel: Arc::new(channel), queue: name.into() })
}

impl<N: AmqpNodes> System for Amqp<N> {
    type Producer = Publisher;
    type Sender = Publisher;
    type Worker = AmqpConsumer;
    type Reader = AmqpConsumer;

    fn children(&self) -> &Children {
        self.nodes.processes()
    }

    async fn create(&mut self, name: &str, _: Kind) -> anyhow::Result<()> {
        let mut arguments = FieldTable::default();
        arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
        let replicas = AMQPValue::LongInt(i32::try_from(self.nodes.amqp_ports().len())?);
        arguments.insert("x-quorum-initial-group-size".into(), replicas);
        self.admin.queue_declare(name.into(), QueueDeclareOptions::durable(), arguments).await?;
        Ok(())
    }

    async fn delete(&mut self, name: &str, _: Kind) -> anyhow::Result<()> {
        self.admin.queue_delete(name.into(), QueueDeleteOptions::default()).await?;
        Ok(())
    }

    async fn producer(&self, name: &str, purpose: Purpose) -> anyhow::Result<Publisher> {
        let offset = match purpose {
            Purpose::Throughput | Purpose::Latency => 0,
            Purpose::Failover => 1,
        };
        publisher(&self.connection(name, offset).await?, name).await
    }

    async fn senders(&self, name: &str, count: usize) -> anyhow::Result<Vec<Publisher>> {
        let connection = self.connection(name, 0).await?;
        let mut senders = Vec::with_capacity(count);
        for _ in 0..count {
            senders.push(publisher(&connection, name).await?);
        }
        Ok(senders)
    }

    async fn workers(
        &self,
        name: &str,
        count: usize,
        batch: u16,
    ) -> anyhow::Result<Vec<AmqpConsumer>> {
        let connection = self.connection(name, 0).await?;
        let mut workers = Vec::with_capacity(count);
        for _ in 0..count {
            workers.push(self.consume(&connection, name, batch, false).await?);
        }
        Ok(workers)
    }

    async fn reader(&self, name: &str) -> anyhow::Result<AmqpConsumer> {
        let connection = self.connection(name, 0).await?;
        self.consume(&connection, name, READER_PREFETCH, true).await
    }

    async fn kill_leader(&mut self, name: &str) -> anyhow::Result<()> {
        let leader = self.nodes.leader(name).await?;
        self.nodes.kill(leader)
    }
}

/// Publishes to a queue on a channel in confirm mode.
pub struct Publisher {
    channel: Arc<Channel>,
    queue: ShortString,
}

impl Producer for Publisher {
    type Confirm = BoxFuture<'static, anyhow::Result<()>>;
    // The broker itself resends unconfirmed messages to a new queue leader, so wait instead of
    // retrying early.
    const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

    async fn send(&self, body: Bytes) -> anyhow::Result<Self::Confirm> {
        let (options, properties) = (BasicPublishOptions::default(), BasicProperties::default());
        let properties = properties.with_delivery_mode(PERSISTENT);
        let exchange = ShortString::default();
        let (channel, queue) = (Arc::clone(&self.channel), self.queue.clone());
        let mut confirm = Box::pin(async move {
            let written = channel.basic_publish(exchange, queue, options, &body, properties);
            anyhow::ensure!(
                written.await?.await?.is_ack(),
                "broker rejected a message (basic.nack)"
            );
            Ok(())
        });
        // Poll once to queue the message, but do not wait until the client library has written it.
        // Waiting would keep far fewer messages in flight than requested.
        Ok(match confirm.as_mut().now_or_never() {
            Some(done) => std::future::ready(done).boxed(),
            None => confirm,
        })
    }

    async fn confirmed(confirm: Self::Confirm) -> anyhow::Result<()> {
        confirm.await
    }
}

/// Consumes from a queue.
pub struct AmqpConsumer {
    channel: Channel,
    consumer: lapin::Consumer,
    batch: usize,
    /// The delivery tag of the last message received. One acknowledgment with this tag covers all
    /// earlier messages too.
    last: Option<u64>,
}

impl Worker for AmqpConsumer {
    async fn receive(&mut self) -> anyhow::Result<Vec<Duration>> {
        let mut timestamps = Vec::new();
        for delivery in next_batch(&mut self.consumer, self.batch, RECEIVE_WAIT).await? {
            let delivery = delivery?;
            timestamps.push(timestamp(&delivery.data));
            self.last = Some(delivery.delivery_tag);
        }
        Ok(timestamps)
    }

    async fn acknowledge(&mut self) -> anyhow::Result<()> {
        let Some(last) = self.last.take() else { return Ok(()) };
        self.channel.basic_ack(last, BasicAckOptions { multiple: true }).await?;
        Ok(())
    }
}

impl Reader for AmqpConsumer {
    async fn read(&mut self) -> anyhow::Result<Vec<Duration>> {
        self.receive().await
    }
}
