//! A JetStream work queue, with async-nats. The publisher and the consumer have their own
//! connections to the stream's leader.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use async_nats::jetstream::consumer::{PullConsumer, pull};
use async_nats::jetstream::{self, stream};
use async_nats::{ConnectOptions, Subject};
use futures_util::StreamExt as _;

use crate::load::TIMEOUT;
use crate::queue::Queue;

/// A new cluster ignores requests until it has a leader, so the first attempts time out early.
const CREATE_TIMEOUT: Duration = Duration::from_millis(500);

pub struct Nats {
    context: jetstream::Context,
    stream: stream::Stream,
    consumer: PullConsumer,
    subject: Subject,
}

impl Nats {
    /// Creates the stream and its consumer. Each server's name must be its client port.
    pub async fn open(addresses: &str, name: &str) -> Result<Self> {
        let address = addresses.split(',').next().unwrap_or_default();
        let (host, _) = address.split_once(':').context("an address must be HOST:PORT")?;
        let first = connect(address).await?;
        let started = Instant::now();
        let leader = loop {
            match tokio::time::timeout(CREATE_TIMEOUT, create(&first, name)).await {
                Ok(Ok(port)) => break format!("{host}:{port}"),
                failed => ensure!(started.elapsed() < TIMEOUT, "cannot create {name}: {failed:?}"),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        };
        let stream = connect(&leader).await?.get_stream(name).await?;
        // The prefetch count is the size of a pull. The limit of unacknowledged messages keeps its
        // default of 1,000, which is more than an AMQP consumer gets.
        let durable_name = Some("workers".to_owned());
        let config = pull::Config { durable_name, ..Default::default() };
        let consumer = stream.create_consumer(config).await?;
        Ok(Self { context: connect(&leader).await?, stream, consumer, subject: name.into() })
    }
}

async fn connect(address: &str) -> Result<jetstream::Context> {
    let client = ConnectOptions::new().ignore_discovered_servers().connect(address).await?;
    Ok(jetstream::ContextBuilder::new().timeout(TIMEOUT).build(client))
}

/// Creates the stream, and returns its leader if both followers are up to date.
async fn create(context: &jetstream::Context, name: &str) -> Result<String> {
    let config = stream::Config {
        name: name.to_owned(),
        retention: stream::RetentionPolicy::WorkQueue,
        storage: stream::StorageType::File,
        num_replicas: 3,
        ..Default::default()
    };
    let mut stream = context.create_stream(config).await?;
    let cluster = stream.info().await?.cluster.clone().context("the stream is not replicated")?;
    let current = cluster.replicas.iter().filter(|replica| replica.current).count();
    cluster.leader.filter(|_| current == 2).context("the stream's replicas are not ready")
}

impl Queue for Nats {
    type Consumer = pull::Stream;

    async fn publish(&self, body: Vec<u8>) -> Result<()> {
        self.context.publish(self.subject.clone(), body.into()).await?.await?;
        Ok(())
    }

    async fn subscribe(&self, prefetch: usize) -> Result<pull::Stream> {
        Ok(self.consumer.stream().max_messages_per_batch(prefetch).messages().await?)
    }

    async fn receive(
        consumer: &mut pull::Stream,
        read: impl FnOnce(&[u8]) -> Result<()>,
    ) -> Result<()> {
        let message = consumer.next().await.context("the consumer was closed")??;
        read(&message.payload)?;
        message.ack().await.map_err(|error| anyhow!("failed to acknowledge: {error}"))
    }

    async fn unsubscribe(_: pull::Stream) -> Result<()> {
        Ok(())
    }

    async fn depth(&self) -> Result<usize> {
        Ok(self.stream.get_info().await?.state.messages.try_into()?)
    }

    async fn delete(self) -> Result<()> {
        self.context.delete_stream(self.subject.as_str()).await?;
        Ok(())
    }
}
