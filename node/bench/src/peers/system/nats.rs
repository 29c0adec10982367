//! NATS JetStream: streams with a replica on each node, acknowledged publishes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use async_nats::jetstream::consumer::{AckPolicy, PullConsumer, pull};
use async_nats::jetstream::context::{ContextBuilder, PublishAckFuture};
use async_nats::jetstream::{self, stream};
use async_nats::{Client, ConnectOptions, Subject};
use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::Instant;

use super::{Kind, Producer, Purpose, READY_TIMEOUT, RECEIVE_WAIT, Reader, System, Worker};
use super::{next_batch, timestamp};
use crate::harness::ports::free_ports;
use crate::peers::args::RunSettings;
use crate::peers::children::Children;
use crate::peers::config::{self, Ports};

/// Name of the durable consumer that a queue's workers share.
const WORKERS: &str = "workers";
/// Maximum number of unacknowledged publishes. Larger than any measured `--in-flight` value.
const UNACKNOWLEDGED_MAX: usize = 100_000;
/// Maximum number of unacknowledged messages across all workers. The NATS default of 1,000 would
/// throttle them.
const ACK_PENDING_MAX: i64 = 100_000;
/// Number of records that a reader prefetches.
const READER_PREFETCH: usize = 2_000;

/// A NATS cluster.
pub struct Nats {
    children: Children,
    ports: Vec<Ports>,
    admin: jetstream::Context,
    /// Index of the node that leads the most recently created stream.
    leader: usize,
}

impl Nats {
    /// Starts the nodes and waits until a stream can be created.
    pub async fn start(
        settings: &RunSettings,
        server: &Path,
        sync_always: bool,
    ) -> anyhow::Result<Self> {
        let mut children = Children::new_in(&settings.dir, "nats")?;
        let numbers = free_ports(2 * settings.nodes as usize)?;
        let ports: Vec<Ports> =
            numbers.chunks(2).map(|two| Ports { client: two[0], peer: two[1] }).collect();
        for index in 0..ports.len() {
            let name = name(index);
            let directory = children.directory().join(&name);
            let file = children.directory().join(format!("{name}.conf"));
            fs::write(&file, config::nats(&directory, &ports, index, sync_always))?;
            children.start(&name, server, |command| {
                command.arg("--config").arg(file);
            })?;
        }
        let started = Instant::now();
        let first = children.process(&name(0))?;
        let ready = first.wait_ready(READY_TIMEOUT, || connect(ports[0])).await;
        let admin = context(children.check().and(ready)?);
        let mut nats = Self { children, ports, admin, leader: 0 };
        while let Err(error) = nats.create("ready", Kind::Log).await {
            nats.children.check()?;
            anyhow::ensure!(
                started.elapsed() < READY_TIMEOUT,
                "NATS cluster is not ready: {error}"
            );
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        nats.delete("ready", Kind::Log).await?;
        Ok(nats)
    }

    /// Returns the leader of a stream, and whether all its replicas are up to date.
    async fn leader(&self, name: &str) -> anyhow::Result<Option<(usize, bool)>> {
        let mut stream = self.admin.get_stream(name).await?;
        let cluster = stream.info().await?.cluster.as_ref().context("stream is not clustered")?;
        let current = cluster.replicas.iter().filter(|replica| replica.current).count();
        let is_in_sync = current + 1 == self.ports.len();
        let leader = (0..self.ports.len()).find(|index| cluster.leader == Some(self::name(*index)));
        Ok(leader.map(|leader| (leader, is_in_sync)))
    }
}

fn name(index: usize) -> String {
    format!("n{}", index + 1)
}

async fn connect(ports: Ports) -> anyhow::Result<Client> {
    // Keep the client on the given node.
    let options = ConnectOptions::new().ignore_discovered_servers();
    Ok(options.connect(format!("nats://127.0.0.1:{}", ports.client)).await?)
}

fn context(client: Client) -> jetstream::Context {
    ContextBuilder::new()
        .timeout(Duration::from_secs(60))
        .max_ack_inflight(UNACKNOWLEDGED_MAX)
        .build(client)
}

impl System for Nats {
    type Producer = Publisher;
    type Sender = Publisher;
    type Worker = PullReceiver;
    type Reader = PullReceiver;

    fn children(&self) -> &Children {
        &self.children
    }

    async fn create(&mut self, name: &str, kind: Kind) -> anyhow::Result<()> {
        let retention = match kind {
            Kind::Log => stream::RetentionPolicy::Limits,
            Kind::Queue => stream::RetentionPolicy::WorkQueue,
        };
        let stream = self
            .admin
            .create_stream(stream::Config {
                name: name.to_owned(),
                subjects: vec![name.to_owned()],
                retention,
                num_replicas: self.ports.len(),
                storage: stream::StorageType::File,
                ..Default::default()
            })
            .await?;
        if kind == Kind::Queue {
            let config = pull::Config {
                durable_name: Some(WORKERS.to_owned()),
                ack_policy: AckPolicy::Explicit,
                max_ack_pending: ACK_PENDING_MAX,
                ..Default::default()
            };
            stream.create_consumer(config).await?;
        }
        let started = Instant::now();
        self.leader = loop {
            if let Some((leader, true)) = self.leader(name).await? {
                break leader;
            }
            anyhow::ensure!(started.elapsed() < READY_TIMEOUT, "stream {name} has no leader");
            tokio::time::sleep(Duration::from_millis(50)).await;
        };
        Ok(())
    }

    async fn delete(&mut self, name: &str, _: Kind) -> anyhow::Result<()> {
        self.admin.delete_stream(name).await?;
        Ok(())
    }

    async fn producer(&self, name: &str, purpose: Purpose) -> anyhow::Result<Publisher> {
        let node = match purpose {
            Purpose::Throughput | Purpose::Latency => self.leader,
            Purpose::Failover => (self.leader + 1) % self.ports.len(),
        };
        let context = context(connect(self.ports[node]).await?);
        Ok(Publisher { context, subject: name.into() })
    }

    async fn senders(&self, name: &str, count: usize) -> anyhow::Result<Vec<Publisher>> {
        let context = context(connect(self.ports[self.leader]).await?);
        let sender = || Publisher { context: context.clone(), subject: name.into() };
        Ok(std::iter::repeat_with(sender).take(count).collect())
    }

    async fn workers(
        &self,
        name: &str,
        count: usize,
        batch: u16,
    ) -> anyhow::Result<Vec<PullReceiver>> {
        let context = context(connect(self.ports[self.leader]).await?);
        let consumer: PullConsumer = context
            .get_stream(name)
            .await?
            .get_consumer(WORKERS)
            .await
            .map_err(|error| anyhow::anyhow!("failed to get the stream's consumer: {error}"))?;
        let mut workers = Vec::with_capacity(count);
        for _ in 0..count {
            workers.push(pull_receiver(&consumer, batch.into()).await?);
        }
        Ok(workers)
    }

    async fn reader(&self, name: &str) -> anyhow::Result<PullReceiver> {
        let context = context(connect(self.ports[self.leader]).await?);
        let config = pull::Config { ack_policy: AckPolicy::None, ..Default::default() };
        let consumer = context.get_stream(name).await?.create_consumer(config).await?;
        pull_receiver(&consumer, READER_PREFETCH).await
    }

    async fn kill_leader(&mut self, log: &str) -> anyhow::Result<()> {
        let (leader, _) = self.leader(log).await?.context("stream has no leader")?;
        self.children.kill(&name(leader))
    }
}

async fn pull_receiver(consumer: &PullConsumer, batch: usize) -> anyhow::Result<PullReceiver> {
    let stream = consumer.stream().max_messages_per_batch(batch).messages().await?;
    Ok(PullReceiver { stream, batch, unacknowledged: Vec::new() })
}

/// Publishes to a stream.
pub struct Publisher {
    context: jetstream::Context,
    subject: Subject,
}

impl Producer for Publisher {
    type Confirm = PublishAckFuture;
    // Retry quickly, because NATS loses messages that are published while there is no leader.
    const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(250);

    async fn send(&self, body: Bytes) -> anyhow::Result<PublishAckFuture> {
        Ok(self.context.publish(self.subject.clone(), body).await?)
    }

    async fn confirmed(confirm: PublishAckFuture) -> anyhow::Result<()> {
        confirm.await?;
        Ok(())
    }
}

/// Reads from a pull consumer, with prefetching.
pub struct PullReceiver {
    stream: pull::Stream,
    batch: usize,
    unacknowledged: Vec<jetstream::Message>,
}

impl Worker for PullReceiver {
    async fn receive(&mut self) -> anyhow::Result<Vec<Duration>> {
        let received = next_batch(&mut self.stream, self.batch, RECEIVE_WAIT).await?;
        self.unacknowledged = received.into_iter().collect::<Result<_, _>>()?;
        Ok(self.unacknowledged.iter().map(|message| timestamp(&message.payload)).collect())
    }

    async fn acknowledge(&mut self) -> anyhow::Result<()> {
        let acknowledged = join_all(self.unacknowledged.iter().map(jetstream::Message::ack)).await;
        self.unacknowledged.clear();
        let failed = acknowledged.into_iter().find_map(Result::err);
        failed.map_or(Ok(()), |error| {
            Err(anyhow::anyhow!("failed to acknowledge a message: {error}"))
        })
    }
}

impl Reader for PullReceiver {
    async fn read(&mut self) -> anyhow::Result<Vec<Duration>> {
        self.receive().await
    }
}
