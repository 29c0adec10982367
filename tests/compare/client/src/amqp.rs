//! A quorum queue, with lapin. The publisher and the consumer have their own connections to the
//! first node, which declares the queue and therefore leads it.

use anyhow::{Context as _, Result, ensure};
use futures_util::StreamExt as _;
use lapin::options::QueueDeclareOptions;
use lapin::types::{AMQPValue, FieldTable, ShortString};
use lapin::{BasicProperties, Channel, Connection, ConnectionProperties};

use crate::queue::Queue;

const PERSISTENT: u8 = 2;
const REPLY_SUCCESS: u16 = 200;

pub struct Amqp {
    publishing: Connection,
    consuming: Connection,
    channel: Channel,
    name: ShortString,
}

impl Amqp {
    /// Connects, and declares the queue.
    pub async fn open(addresses: &str, name: &str) -> Result<Self> {
        let uri = format!("amqp://{}/%2f", addresses.split(',').next().unwrap_or_default());
        let connect = || Connection::connect(&uri, ConnectionProperties::default());
        let (publishing, consuming) = (connect().await?, connect().await?);
        let channel = publishing.create_channel().await?;
        channel.confirm_select(Default::default()).await?;
        let queue = Self { publishing, consuming, channel, name: name.into() };
        queue.depth().await?;
        Ok(queue)
    }
}

impl Queue for Amqp {
    type Consumer = (Channel, lapin::Consumer);

    async fn publish(&self, body: Vec<u8>) -> Result<()> {
        let properties = BasicProperties::default().with_delivery_mode(PERSISTENT);
        let (key, options) = (self.name.clone(), Default::default());
        let confirm =
            self.channel.basic_publish("".into(), key, options, &body, properties).await?;
        ensure!(confirm.await?.is_ack(), "the broker rejected a message");
        Ok(())
    }

    async fn subscribe(&self, prefetch: usize) -> Result<Self::Consumer> {
        let channel = self.consuming.create_channel().await?;
        channel.basic_qos(prefetch.try_into()?, Default::default()).await?;
        let (name, options) = (self.name.clone(), Default::default());
        let consumer = channel.basic_consume(name, "".into(), options, Default::default()).await?;
        Ok((channel, consumer))
    }

    async fn receive(
        (_, consumer): &mut Self::Consumer,
        read: impl FnOnce(&[u8]) -> Result<()>,
    ) -> Result<()> {
        let delivery = consumer.next().await.context("the consumer was cancelled")??;
        read(&delivery.data)?;
        delivery.ack(Default::default()).await?;
        Ok(())
    }

    async fn unsubscribe((channel, _consumer): Self::Consumer) -> Result<()> {
        Ok(channel.close(REPLY_SUCCESS, "".into()).await?)
    }

    async fn depth(&self) -> Result<usize> {
        // A quorum queue has three replicas by default.
        let mut arguments = FieldTable::default();
        arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
        let options = QueueDeclareOptions::durable();
        let queue = self.channel.queue_declare(self.name.clone(), options, arguments).await?;
        Ok(queue.message_count() as usize)
    }

    async fn delete(self) -> Result<()> {
        self.channel.queue_delete(self.name, Default::default()).await?;
        self.consuming.close(REPLY_SUCCESS, "".into()).await?;
        Ok(self.publishing.close(REPLY_SUCCESS, "".into()).await?)
    }
}
