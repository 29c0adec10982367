//! Measures the cost of consumers that repeat 20-second long polls on an empty queue.

use std::time::Duration;

use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::client::SqsClient;
use super::{QUEUE, addresses};
use crate::BenchArgs;
use crate::cluster::Cluster;
use crate::report::Report;

/// The maximum wait time of an SQS long poll.
const WAIT: Duration = Duration::from_secs(20);

pub async fn run(args: &BenchArgs, cluster: &Cluster, polls: u32) -> anyhow::Result<[Report; 2]> {
    kontiki_platform::raise_open_files();
    let watch = async |name: String, time: Duration| {
        let before = cluster.cost();
        sleep(time).await;
        let share = cluster.cost().since(before).cpu_s / time.as_secs_f64();
        Report { cluster_cpu_share: Some(share), ..Report::new(name, args.nodes, 0) }
    };
    let without = watch("SQS: no long poll".to_owned(), WAIT / 4).await;
    let rss_before = cluster.cost().rss_bytes;
    let leader = addresses(cluster).await?.remove(0);
    // Stagger the polls like independent consumers. Polls that time out together are cheaper to
    // serve, which would understate the cost.
    let begin = |number| poll(leader.clone(), WAIT * number / polls);
    let mut consumers: JoinSet<_> = (0..polls).map(begin).collect();
    sleep(WAIT).await;
    let mut with = watch(format!("SQS: {polls} idle long polls"), WAIT).await;
    if let Some(ended) = consumers.try_join_next() {
        ended??;
    }
    let grown = cluster.cost().rss_bytes.saturating_sub(rss_before);
    with.kib_each = Some(grown as f64 / 1_024.0 / f64::from(polls));
    Ok([without, with])
}

/// Polls forever, starting after the delay `after`. Returns only on error.
async fn poll(address: String, after: Duration) -> anyhow::Result<()> {
    sleep(after).await;
    let mut sqs = SqsClient::connect(&address).await?;
    loop {
        let parameters = json!({"QueueUrl": QUEUE, "WaitTimeSeconds": WAIT.as_secs()});
        sqs.call("ReceiveMessage", parameters).await?;
    }
}
