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

use crate::peers::args::{Ground, PeersArgs, Work};
use crate::peers::figures::{Figure, Figures, of_costs};
use crate::peers::memory::PeakMemory;
use crate::peers::system::{Kind, System};
use crate::stats::Cost;

/// One measurement: a workload with its parameters.
#[derive(Debug, Clone, Copy)]
pub enum Task {
    /// Memory use of the idle cluster.
    Idle,
    /// Memory use with a backlog of messages in a queue.
    Waiting,
    /// Producing with at most this many unacknowledged records.
    Produce(usize),
    /// A work queue without a rate limit.
    Queue,
    /// A work queue at a constant rate.
    PacedQueue,
    Drain,
    E2e,
    Failover,
}

impl Task {
    /// Returns the selected tasks in table order. Failover is last, because it kills a node.
    pub fn all(args: &PeersArgs) -> Vec<Self> {
        let mut works = args.workloads.clone();
        works.sort_unstable();
        works.dedup();
        let of = |work| match work {
            Work::Memory => vec![Self::Idle, Self::Waiting],
            Work::Produce => args.in_flight.iter().copied().map(Self::Produce).collect(),
            Work::Queue => vec![Self::Queue, Self::PacedQueue],
            Work::Drain => vec![Self::Drain],
            Work::E2e => vec![Self::E2e],
            Work::Failover => vec![Self::Failover],
        };
        works.into_iter().flat_map(of).collect()
    }

    /// Returns the task's name in the table.
    pub fn name(self, args: &PeersArgs) -> String {
        match self {
            Self::Idle => "memory, idle".to_owned(),
            Self::Waiting => "memory, a backlog waits".to_owned(),
            Self::Produce(window) => format!("produce, {window} in flight"),
            Self::Queue => {
                format!("queue, {} producers, {} consumers", args.producers, args.consumers)
            }
            Self::PacedQueue => format!("queue, {}/s", args.queue_rate),
            Self::Drain => "drain".to_owned(),
            Self::E2e => format!("end to end, {}/s", args.rate),
            Self::Failover => format!("failover, {} in flight", failover::IN_FLIGHT),
        }
    }

    /// Runs the task on a system and returns its metrics.
    pub async fn run<S: System>(
        self,
        system: &mut S,
        ground: &Ground,
        args: &PeersArgs,
    ) -> anyhow::Result<Figures> {
        let kind = match self {
            Self::Idle | Self::Waiting | Self::Queue | Self::PacedQueue => Kind::Queue,
            Self::Produce(_) | Self::Drain | Self::E2e | Self::Failover => Kind::Log,
        };
        let name = match self {
            Self::Idle => "idle".to_owned(),
            Self::Waiting => "waiting".to_owned(),
            Self::Produce(window) => format!("produce-{window}"),
            Self::Queue => "queue".to_owned(),
            Self::PacedQueue => "paced-queue".to_owned(),
            Self::Drain => "drain".to_owned(),
            Self::E2e => "e2e".to_owned(),
            Self::Failover => "failover".to_owned(),
        };
        system.create(&name, kind).await.with_context(|| format!("failed to create {name}"))?;
        let figures = match self {
            Self::Idle => backlog::memory(system).await,
            Self::Waiting => backlog::waiting(system, &name, ground, args).await?,
            Self::Produce(window) => produce::run(system, &name, ground, window).await?,
            Self::Queue => queue::run(system, &name, ground, args, 0).await?,
            Self::PacedQueue => {
                queue::run(system, &name, ground, args, args.queue_rate.max(1)).await?
            }
            Self::Drain => backlog::drain(system, &name, ground).await?,
            Self::E2e => e2e::run(system, &name, ground, args.rate).await?,
            // A node is down afterwards, so the log is not deleted; it is removed with the cluster.
            Self::Failover => return failover::run(system, &name, ground).await,
        };
        system.delete(&name, kind).await.with_context(|| format!("failed to delete {name}"))?;
        Ok(figures)
    }
}

/// Measures elapsed time and resource usage from its creation.
struct Meter {
    roots: Vec<u32>,
    cluster: Cost,
    client: Cost,
    memory: PeakMemory,
    begun: Instant,
}

impl Meter {
    fn start(system: &impl System) -> Self {
        let roots = system.children().pids();
        Self {
            memory: PeakMemory::watch(roots.clone()),
            cluster: Cost::of_trees(&roots),
            client: Cost::own(),
            roots,
            begun: Instant::now(),
        }
    }

    /// Stops measuring and returns the metrics for `records` records.
    fn stop(self, records: u64, record_bytes: usize) -> Figures {
        let elapsed = self.begun.elapsed().as_secs_f64();
        let mut cluster = Cost::of_trees(&self.roots).since(self.cluster);
        cluster.rss_bytes = cluster.rss_bytes.max(self.memory.bytes());
        let client = Cost::own().since(self.client);
        let mut figures = of_costs(records, record_bytes, cluster, client);
        figures.insert(Figure::RecordsPerS, records as f64 / elapsed);
        figures
    }
}

/// Generates message bodies: an 8-byte timestamp followed by incompressible bytes.
struct Bodies(Bytes);

impl Bodies {
    fn new(record_bytes: usize) -> Self {
        Self(noise(record_bytes).into())
    }

    fn due(&self, due: Duration) -> Bytes {
        let mut body = BytesMut::with_capacity(self.0.len().max(8));
        body.put_u64(u64::try_from(due.as_nanos()).unwrap_or(u64::MAX));
        body.extend_from_slice(self.0.get(8..).unwrap_or_default());
        body.freeze()
    }
}

/// Returns incompressible bytes (xorshift). Every call returns the same sequence.
fn noise(bytes: usize) -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state
    };
    std::iter::repeat_with(|| (next() >> 56) as u8).take(bytes).collect()
}
