//! A cluster of nodes started from a `kontiki` binary, and its gRPC clients.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use kontiki_client::{
    Client, Consumer, ConsumerOptions, Delivery, NewRecord, Options, Position, ProducerOptions,
    SenderOptions, v1,
};

use super::amqp::AmqpNodes;
use super::timestamp;
use super::{Kind, Producer, Purpose, READY_TIMEOUT, RECEIVE_WAIT, Reader, Sender, System, Worker};
use crate::harness::{NodeSpec, initial_members};
use crate::peers::args::RunSettings;
use crate::peers::children::Children;

/// A Kontiki cluster.
pub struct Kontiki {
    children: Children,
    client: Client,
    amqp_ports: Vec<u16>,
}

impl Kontiki {
    /// Starts the nodes and waits until a topic can be created.
    pub async fn start(settings: &RunSettings) -> anyhow::Result<Self> {
        let mut children = Children::new_in(&settings.dir, "kontiki")?;
        let specs = (1..=settings.nodes).map(|id| NodeSpec::new(id, children.directory()));
        let specs = specs.collect::<anyhow::Result<Vec<_>>>()?;
        for spec in &specs {
            children.start(&node(spec.id), &settings.kontiki, |command| {
                command
                    .args(spec.arguments())
                    .args(["--amqp-listen", &spec.amqp.to_string()])
                    .args(["--initial-members", &initial_members(&specs)])
                    .args(["--parent-pid", &std::process::id().to_string()]);
                if let Some(config) = &settings.config {
                    command.arg("--config").arg(config);
                }
            })?;
        }
        let bootstrap = specs.iter().map(|spec| spec.client.to_string()).collect();
        let client = Client::new(Options { bootstrap, ..Default::default() })?;
        let amqp_ports = specs.iter().map(|spec| spec.amqp.port()).collect();
        let create = || create_topic(&client, "ready");
        let ready = children.process(&node(1))?.wait_ready(READY_TIMEOUT, create).await;
        // If another node has exited, its log has the cause.
        children.check().and(ready)?;
        Ok(Self { children, client, amqp_ports })
    }
}

async fn create_topic(client: &Client, name: &str) -> anyhow::Result<()> {
    let request = v1::CreateTopicRequest {
        topic: name.to_owned(),
        partitions: 1,
        if_not_exists: true,
        ..Default::default()
    };
    client.admin().create_topic(request).await?;
    Ok(())
}

fn node(id: u32) -> String {
    format!("node-{id}")
}

impl System for Kontiki {
    type Producer = TopicProducer;
    type Sender = QueueSender;
    type Worker = QueueWorker;
    type Reader = Consumer;

    fn children(&self) -> &Children {
        &self.children
    }

    async fn create(&mut self, name: &str, kind: Kind) -> anyhow::Result<()> {
        match kind {
            Kind::Log => create_topic(&self.client, name).await?,
            Kind::Queue => {
                let queue = name.to_owned();
                let request = v1::CreateQueueRequest { queue, ..Default::default() };
                self.client.admin().create_queue(request).await?;
            }
        }
        Ok(())
    }

    async fn delete(&mut self, name: &str, kind: Kind) -> anyhow::Result<()> {
        match kind {
            Kind::Log => {
                let request = v1::DeleteTopicRequest { topic: name.to_owned() };
                self.client.admin().delete_topic(request).await?;
            }
            Kind::Queue => {
                let request = v1::DeleteQueueRequest { queue: name.to_owned() };
                self.client.admin().delete_queue(request).await?;
            }
        }
        Ok(())
    }

    async fn producer(&self, name: &str, purpose: Purpose) -> anyhow::Result<TopicProducer> {
        let options = match purpose {
            Purpose::Throughput => ProducerOptions::default(),
            Purpose::Latency | Purpose::Failover => {
                ProducerOptions { linger_ms: 0, ..Default::default() }
            }
        };
        Ok(TopicProducer { producer: self.client.producer(options).await?, topic: name.into() })
    }

    async fn senders(&self, name: &str, count: usize) -> anyhow::Result<Vec<QueueSender>> {
        let sender = self.client.sender(name, SenderOptions::default()).await?;
        Ok(vec![QueueSender(sender); count])
    }

    async fn workers(
        &self,
        name: &str,
        count: usize,
        batch: u16,
    ) -> anyhow::Result<Vec<QueueWorker>> {
        let worker = || QueueWorker {
            client: self.client.clone(),
            queue: name.to_owned(),
            batch,
            receipts: Vec::new(),
        };
        Ok(std::iter::repeat_with(worker).take(count).collect())
    }

    async fn reader(&self, name: &str) -> anyhow::Result<Consumer> {
        let mut consumer = self.client.consumer(ConsumerOptions::default())?;
        consumer.assign(name, 0, Position::Earliest).await?;
        Ok(consumer)
    }

    async fn kill_leader(&mut self, name: &str) -> anyhow::Result<()> {
        let leader = self.leader(name).await?;
        self.kill(leader)
    }
}

impl AmqpNodes for Kontiki {
    fn processes(&self) -> &Children {
        &self.children
    }

    fn amqp_ports(&self) -> &[u16] {
        &self.amqp_ports
    }

    async fn leader(&self, name: &str) -> anyhow::Result<usize> {
        let metadata = self.client.metadata(&[name]).await?;
        let partition = metadata.topics.first().and_then(|topic| topic.partitions.first());
        let leader = partition.context("topic has no partitions")?.leader;
        (leader as usize).checked_sub(1).context("topic has no leader")
    }

    fn kill(&mut self, index: usize) -> anyhow::Result<()> {
        self.children.kill(&node(u32::try_from(index + 1)?))
    }
}

/// Writes to partition 0 of a topic.
pub struct TopicProducer {
    producer: kontiki_client::Producer,
    topic: Arc<str>,
}

impl Producer for TopicProducer {
    type Confirm = Delivery;
    // The timeout is long because the client library already retries safely by itself.
    const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(120);

    async fn send(&self, body: Bytes) -> anyhow::Result<Delivery> {
        let record = NewRecord::new(Arc::clone(&self.topic), body).partition(0);
        Ok(self.producer.send(record).await?)
    }

    async fn confirmed(confirm: Delivery) -> anyhow::Result<()> {
        confirm.await?;
        Ok(())
    }
}

/// Sends messages to a queue. All clones share one gRPC stream.
#[derive(Clone)]
pub struct QueueSender(kontiki_client::Sender);

impl Sender for QueueSender {
    async fn send_all(&self, bodies: Vec<Bytes>) -> anyhow::Result<()> {
        let message = |body| v1::OutgoingMessage { body, ..Default::default() };
        self.0.send(bodies.into_iter().map(message).collect()).await?.await?;
        Ok(())
    }
}

/// Receives from a queue.
pub struct QueueWorker {
    client: Client,
    queue: String,
    batch: u16,
    receipts: Vec<String>,
}

impl Worker for QueueWorker {
    async fn receive(&mut self) -> anyhow::Result<Vec<Duration>> {
        let request = v1::ReceiveRequest {
            queue: self.queue.clone(),
            max_messages: self.batch.into(),
            lease_ms: 0,
            wait_ms: u32::try_from(RECEIVE_WAIT.as_millis())?,
            ..Default::default()
        };
        let messages = self.client.admin().receive(request).await?.messages;
        let timestamps = messages.iter().map(|message| timestamp(&message.body)).collect();
        self.receipts = messages.into_iter().map(|message| message.receipt).collect();
        Ok(timestamps)
    }

    async fn acknowledge(&mut self) -> anyhow::Result<()> {
        let receipts = std::mem::take(&mut self.receipts);
        let request =
            v1::AcknowledgeRequest { queue: self.queue.clone(), receipts, even_if_ended: false };
        let response = self.client.admin().acknowledge(request).await?;
        match response.results.into_iter().find_map(|result| result.error) {
            Some(error) => anyhow::bail!("failed to acknowledge a message: {}", error.message),
            None => Ok(()),
        }
    }
}

impl Reader for Consumer {
    async fn read(&mut self) -> anyhow::Result<Vec<Duration>> {
        let records = self.next().await?.records;
        Ok(records.iter().map(|record| timestamp(record.value.as_deref().unwrap_or(&[]))).collect())
    }
}
