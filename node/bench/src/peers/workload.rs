//! The workloads, which use the same code for every system. Each creates its own log or queue and
//! deletes it afterwards.

mod backlog;
mod e2e;
mod failover;
mod produce;
mod queue;

use std::time::Duration;

use anyhow::Context as _;
use bytes::{BufMut as _, Bytes, BytesMut};
use tokio::time::Instant;

use crate::peers::args::{PeerWorkload, PeersArgs, RunSettings};
use crate::peers::memory::PeakMemory;
use crate::peers::metrics::{Metric, Metrics, cost_metrics};
use crate::peers::system::{Kind, System};
use crate::produce::random_bytes;
use crate::stats::ResourceUsage;

/// One measurement: a workload with its parameters.
#[derive(Debug, Clone, Copy)]
pub enum Task {
    /// Memory use of the idle cluster.
    Idle,
    /// Memory use with a backlog of messages in a queue.
    Backlog,
    /// Producing with at most this many unacknowledged records.
    Produce(usize),
    /// A work queue without a rate limit.
    Queue,
    /// A work queue at a constant rate.
    RateLimitedQueue,
    Drain,
    E2e,
    Failover,
}

impl Task {
    /// Returns the selected tasks in table order. Failover is last, because it kills a node.
    pub fn all(args: &PeersArgs) -> Vec<Self> {
        let mut workloads = args.workloads.clone();
        workloads.sort_unstable();
        workloads.dedup();
        let of = |workload| match workload {
            PeerWorkload::Memory => vec![Self::Idle, Self::Backlog],
            PeerWorkload::Produce => args.in_flight.iter().copied().map(Self::Produce).collect(),
            PeerWorkload::Queue => vec![Self::Queue, Self::RateLimitedQueue],
            PeerWorkload::Drain => vec![Self::Drain],
            PeerWorkload::E2e => vec![Self::E2e],
            PeerWorkload::Failover => vec![Self::Failover],
        };
        workloads.into_iter().flat_map(of).collect()
    }

    /// Returns the task's name in the table.
    pub fn name(self, args: &PeersArgs) -> String {
        match self {
            Self::Idle => "memory, idle".to_owned(),
            Self::Backlog => "memory, with a backlog".to_owned(),
            Self::Produce(window) => format!("produce, {window} in flight"),
            Self::Queue => {
                format!("queue, {} producers, {} consumers", args.producers, args.consumers)
            }
            Self::RateLimitedQueue => format!("queue, {}/s", args.queue_rate),
            Self::Drain => "drain".to_owned(),
            Self::E2e => format!("end to end, {}/s", args.rate),
            Self::Failover => format!("failover, {} in flight", failover::IN_FLIGHT),
        }
    }

    /// Runs the task on a system and returns its metrics.
    pub async fn run<S: System>(
        self,
        system: &mut S,
        settings: &RunSettings,
        args: &PeersArgs,
    ) -> anyhow::Result<Metrics> {
        let kind = match self {
            Self::Idle | Self::Backlog | Self::Queue | Self::RateLimitedQueue => Kind::Queue,
            Self::Produce(_) | Self::Drain | Self::E2e | Self::Failover => Kind::Log,
        };
        let name = match self {
            Self::Idle => "idle".to_owned(),
            Self::Backlog => "waiting".to_owned(),
            Self::Produce(window) => format!("produce-{window}"),
            Self::Queue => "queue".to_owned(),
            Self::RateLimitedQueue => "paced-queue".to_owned(),
            Self::Drain => "drain".to_owned(),
            Self::E2e => "e2e".to_owned(),
            Self::Failover => "failover".to_owned(),
        };
        system.create(&name, kind).await.with_context(|| format!("failed to create {name}"))?;
        let metrics = match self {
            Self::Idle => backlog::memory(system).await,
            Self::Backlog => backlog::memory_with_backlog(system, &name, settings, args).await?,
            Self::Produce(window) => produce::run(system, &name, settings, window).await?,
            Self::Queue => queue::run(system, &name, settings, args, 0).await?,
            Self::RateLimitedQueue => {
                queue::run(system, &name, settings, args, args.queue_rate.max(1)).await?
            }
            Self::Drain => backlog::drain(system, &name, settings).await?,
            Self::E2e => e2e::run(system, &name, settings, args.rate).await?,
            // Return without deleting the test topic or queue, because this workload leaves a node
            // dead.
            Self::Failover => return failover::run(system, &name, settings).await,
        };
        system.delete(&name, kind).await.with_context(|| format!("failed to delete {name}"))?;
        Ok(metrics)
    }
}

/// Measures elapsed time and resource usage from its creation.
struct Meter {
    roots: Vec<u32>,
    cluster: ResourceUsage,
    client: ResourceUsage,
    memory: PeakMemory,
    started: Instant,
}

impl Meter {
    fn start(system: &impl System) -> Self {
        let roots = system.children().pids();
        Self {
            memory: PeakMemory::watch(roots.clone()),
            cluster: ResourceUsage::of_trees(&roots),
            client: ResourceUsage::of_this_process(),
            roots,
            started: Instant::now(),
        }
    }

    /// Stops measuring and returns the metrics for `records` records.
    fn stop(self, records: u64, record_bytes: usize) -> Metrics {
        let elapsed = self.started.elapsed().as_secs_f64();
        let mut cluster = ResourceUsage::of_trees(&self.roots).since(self.cluster);
        cluster.rss_bytes = cluster.rss_bytes.max(self.memory.bytes());
        let client = ResourceUsage::of_this_process().since(self.client);
        let mut metrics = cost_metrics(records, record_bytes, cluster, client);
        metrics.insert(Metric::RecordsPerS, records as f64 / elapsed);
        metrics
    }
}

/// Generates message bodies: an 8-byte timestamp followed by incompressible bytes.
struct Bodies(Bytes);

impl Bodies {
    fn new(record_bytes: usize) -> Self {
        Self(random_bytes(record_bytes).into())
    }

    fn with_timestamp(&self, due: Duration) -> Bytes {
        let mut body = BytesMut::with_capacity(self.0.len().max(8));
        body.put_u64(u64::try_from(due.as_nanos()).unwrap_or(u64::MAX));
        body.extend_from_slice(self.0.get(8..).unwrap_or_default());
        body.freeze()
    }
}
