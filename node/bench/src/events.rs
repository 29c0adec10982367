//! `kontiki bench events`: measures the event store and the projector.
//!
//! * `append`: appends, compared with FIFO queue sends and with `postgres`
//! * `read`: read latency and memory with few and with many streams
//! * `projector`: a projector that follows the appends
//! * `writers`: the load of single-event appends

mod append;
mod postgres;
mod projector;
mod read;
mod writers;

use clap::{Args, ValueEnum};

use crate::comparison::table;
use crate::{BenchArgs, Environment};

/// Number of rounds of each measurement. The median is reported.
const ROUNDS: usize = 5;
/// Number of streams that are appended to, and of the baseline for reads.
const STREAMS: u64 = 10_000;
const IN_FLIGHT: u64 = 1_024;
const EVENT_TYPE: &str = "Changed";

/// Options of `bench events`.
#[derive(Debug, Clone, Args)]
pub struct EventsArgs {
    /// Workloads to run. Default: all.
    parts: Vec<Part>,
    /// Number of streams in the larger store of the read workload. Default: 5 million; with
    /// --short: 100,000.
    #[arg(long, value_parser = clap::value_parser!(u64).range(STREAMS..=1_000_000_000))]
    streams: Option<u64>,
    /// Number of connections to PostgreSQL in the append workload.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u64).range(1..=512))]
    postgres_connections: u64,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Part {
    /// Compare single-event appends with sends to a FIFO queue, and with inserts into a local
    /// PostgreSQL if it is installed.
    Append,
    /// Compare the latency of reading a stream, and the peak memory of one node, with 10,000 and
    /// with many streams. Ignores --nodes and --record-bytes.
    Read,
    /// Compare the rate of a projector with that of the appends that it follows.
    Projector,
}

/// Runs each selected workload on a new cluster, and prints the results.
pub async fn run(
    args: &BenchArgs,
    params: &EventsArgs,
    environment: Environment,
) -> anyhow::Result<()> {
    args.reject_variants("events")?;
    let parts = if params.parts.is_empty() { Part::value_variants() } else { &params.parts };
    let streams = args.records(params.streams, 100_000, 5_000_000);
    let mut rows = Vec::new();
    for part in parts {
        rows.extend(match part {
            Part::Append => Box::pin(append::measure(args, params.postgres_connections)).await?,
            Part::Read => Box::pin(read::measure(args, streams)).await?,
            Part::Projector => Box::pin(projector::measure(args)).await?,
        });
    }
    environment.print_rows(&rows, table)
}
