//! Compares the latency of units of work with that of one send. One call is in flight at a time,
//! and the kinds of call alternate, so that a temporary slowdown of the machine affects all.

use std::time::Instant;

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use kontiki_client::transactions::Unit;
use kontiki_client::{Client, v1};

use super::ROUNDS;
use crate::BenchArgs;
use crate::cluster::Cluster;
use crate::comparison::Row;
use crate::produce::random_bytes;
use crate::queue_calls::{create_queue, receive, send};
use crate::stats::Latencies;

/// Maximum number of queues to create while looking for the required placement.
const QUEUES_MAX: u32 = 1_000;
/// The lease of the messages that units acknowledge. It must outlast a round.
const LEASE_MS: u64 = 600_000;

/// The contents of a unit. Each sends one message to the output queue.
#[derive(Debug, Clone, Copy)]
enum Shape {
    Send,
    LocalAcknowledge,
    RemoteSend,
    RemoteAcknowledge,
    RemoteAcknowledgeWithKey,
}

impl Shape {
    const ALL: [Self; 5] = [
        Self::Send,
        Self::LocalAcknowledge,
        Self::RemoteSend,
        Self::RemoteAcknowledge,
        Self::RemoteAcknowledgeWithKey,
    ];

    /// Returns the name in the report, and the highest desired ratio to one send.
    fn name_and_target(self) -> (&'static str, f64) {
        match self {
            Self::Send => ("one shard, send", 1.3),
            Self::LocalAcknowledge => ("one shard, send and acknowledge", 1.3),
            Self::RemoteSend => ("two shards, two sends", 6.0),
            Self::RemoteAcknowledge => ("two shards, send and acknowledge", 6.0),
            Self::RemoteAcknowledgeWithKey => ("two shards, send and acknowledge, key", 6.0),
        }
    }
}

/// The latencies of one round.
#[derive(Default)]
struct Round {
    plain: Latencies,
    /// In the order of [`Shape::ALL`].
    units: [Latencies; Shape::ALL.len()],
}

/// A queue with leased messages for units to acknowledge.
struct Input {
    queue: String,
    receipts: Vec<String>,
}

impl Input {
    fn new(queue: String) -> Self {
        Self { queue, receipts: Vec::new() }
    }

    /// Sends and leases messages until `count` are leased.
    async fn fill(&mut self, client: &Client, count: u32) -> anyhow::Result<()> {
        let admin = client.admin();
        send(&admin, &self.queue, count, &Bytes::from_static(b"input")).await?;
        while self.receipts.len() < count as usize {
            self.receipts.extend(receive(&admin, &self.queue, count, LEASE_MS).await?);
        }
        Ok(())
    }

    fn acknowledge_in(&mut self, unit: &mut Unit) -> anyhow::Result<()> {
        let receipt = self.receipts.pop().context("no leased message is left")?;
        unit.acknowledge(&self.queue, &receipt);
        Ok(())
    }
}

struct Workload {
    client: Client,
    body: Bytes,
    output: String,
    /// On the shard of `output`.
    local: Input,
    /// On another shard, as is `remote_output`.
    remote: Input,
    remote_output: String,
    keys_used: u64,
}

pub(super) async fn measure(args: &BenchArgs, cluster: &Cluster) -> anyhow::Result<Vec<Row>> {
    let mut workload = Workload::create(cluster.client()?, args.record_bytes).await?;
    let calls = if args.short { 20 } else { 200 };
    // Open the connections, and fill the client's cache of leaders.
    workload.round(calls / 10).await?;
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        rounds.push(workload.round(calls).await?);
    }
    let mut rows = Vec::new();
    for (index, shape) in Shape::ALL.into_iter().enumerate() {
        let (name, target) = shape.name_and_target();
        for (label, quantile) in [("p50", 0.5), ("p99", 0.99)] {
            let ms = |latencies: &Latencies| latencies.quantile_ms(quantile).unwrap_or(f64::NAN);
            let pair = |round: &Round| [ms(&round.plain), ms(&round.units[index])];
            let pairs: Vec<[f64; 2]> = rounds.iter().map(pair).collect();
            rows.push(Row::measured(format!("{name}: {label} ms"), 2, &pairs).with_target(target));
        }
    }
    Ok(rows)
}

impl Workload {
    /// Creates queues until two are on the shard of the first one, and two are elsewhere.
    async fn create(client: Client, record_bytes: usize) -> anyhow::Result<Self> {
        let (mut local, mut remote, mut first_shard) = (Vec::new(), Vec::new(), None);
        for number in 0..QUEUES_MAX {
            let queue = format!("bench-{number}");
            create_queue(&client.admin(), &queue).await?;
            let metadata = client.metadata(&[&queue]).await?;
            let partition = metadata.topics.first().and_then(|topic| topic.partitions.first());
            let shard = partition.with_context(|| format!("queue {queue} has no shard"))?.shard;
            let is_local = *first_shard.get_or_insert(shard) == shard;
            let group = if is_local { &mut local } else { &mut remote };
            group.push(queue);
            if let ([output, input, ..], [remote_output, remote_input, ..]) =
                (local.as_slice(), remote.as_slice())
            {
                return Ok(Self {
                    client,
                    body: random_bytes(record_bytes).into(),
                    output: String::clone(output),
                    local: Input::new(String::clone(input)),
                    remote: Input::new(String::clone(remote_input)),
                    remote_output: String::clone(remote_output),
                    keys_used: 0,
                });
            }
        }
        bail!("{QUEUES_MAX} queues are not spread over two shards: set cluster.shards to 2 or more")
    }

    /// Measures `calls` plain sends and as many units of each shape.
    async fn round(&mut self, calls: u32) -> anyhow::Result<Round> {
        self.local.fill(&self.client, calls).await?;
        self.remote.fill(&self.client, 2 * calls).await?;
        let (admin, mut round) = (self.client.admin(), Round::default());
        for _ in 0..calls {
            // A unit's last step continues after its response. So every measured call follows an
            // unmeasured send, which shares that step's entry on the coordinator's shard.
            send(&admin, &self.output, 1, &self.body).await?;
            let started = Instant::now();
            send(&admin, &self.output, 1, &self.body).await?;
            round.plain.record(started.elapsed());
            for (shape, latencies) in Shape::ALL.into_iter().zip(&mut round.units) {
                send(&admin, &self.output, 1, &self.body).await?;
                let started = Instant::now();
                let unit = self.unit(shape)?;
                let outcome = Box::pin(unit.commit()).await.context("failed to commit a unit")?;
                latencies.record(started.elapsed());
                ensure!(outcome.duplicate.is_none(), "unit {} is a duplicate", outcome.id);
            }
        }
        Ok(round)
    }

    fn unit(&mut self, shape: Shape) -> anyhow::Result<Unit> {
        let message = || v1::OutgoingMessage { body: self.body.clone(), ..Default::default() };
        let mut unit = self.client.unit();
        unit.send(&self.output, message());
        match shape {
            Shape::Send => {}
            Shape::LocalAcknowledge => self.local.acknowledge_in(&mut unit)?,
            Shape::RemoteSend => {
                unit.send(&self.remote_output, message());
            }
            Shape::RemoteAcknowledge => self.remote.acknowledge_in(&mut unit)?,
            Shape::RemoteAcknowledgeWithKey => {
                self.remote.acknowledge_in(&mut unit)?;
                self.keys_used += 1;
                unit.key(format!("bench-{}", self.keys_used));
            }
        }
        Ok(unit)
    }
}
