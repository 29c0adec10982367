//! Compares the SQS protocol with gRPC on the same queue. The gRPC client finds the queue's leader.
//! SQS clients cannot, so SQS is measured both at the leader and at a node that forwards to it.

mod client;
mod idle;
mod rounds;

use anyhow::Context as _;
use clap::Args;
use serde_json::json;

use self::client::SqsClient;
use super::BenchArgs;
use super::cluster::Cluster;
use super::report::Report;
use super::security::SecurityMode;

const QUEUE: &str = "bench";

/// Options of `bench sqs`.
#[derive(Debug, Clone, Args)]
pub struct SqsArgs {
    /// Number of send, receive and delete rounds per protocol and batch size; 0 skips this test.
    #[arg(long)]
    rounds: Option<u64>,
    /// Number of idle long polls on the empty queue, each on its own connection; 0 skips this test.
    #[arg(long, default_value_t = 10_000)]
    polls: u32,
}

pub async fn run(args: &BenchArgs, params: &SqsArgs) -> anyhow::Result<Vec<Report>> {
    anyhow::ensure!(
        args.connections == SecurityMode::Plain,
        "bench sqs does not support --tls or --users"
    );
    let cluster = args.cluster().await?;
    let mut sqs = SqsClient::connect(&cluster.sqs_addresses(1)[0]).await?;
    sqs.call("CreateQueue", json!({"QueueName": QUEUE})).await?;
    let mut reports = Vec::new();
    let rounds = args.records(params.rounds, 1_000, 5_000);
    if rounds > 0 {
        for batch in [1, 10] {
            reports.extend(rounds::run(args, &cluster, rounds, batch).await?);
        }
    }
    if params.polls > 0 {
        reports.extend(idle::run(args, &cluster, params.polls).await?);
    }
    Ok(reports)
}

/// Returns the SQS addresses of the nodes, with the queue's leader first.
async fn addresses(cluster: &Cluster) -> anyhow::Result<Vec<String>> {
    let metadata = cluster.client()?.metadata(&[QUEUE]).await?;
    let partition = metadata.topics.first().and_then(|queue| queue.partitions.first());
    Ok(cluster.sqs_addresses(partition.context("queue has no leader")?.leader))
}
