//! Bulk writes on slow links between the nodes.

use std::time::{Duration, Instant};

use kontiki_it::cluster::STABLE_LEADERS;
use kontiki_it::slow_link::LinkSpeed;
use kontiki_it::{Cluster, LaunchConfig};
use kontiki_proto::v1;

const BYTES_PER_SECOND: u32 = 150_000;
/// Longer than both the election timeouts and `raft.append_timeout_ms`.
const BATCH_SECONDS: u32 = 6;

async fn terms(cluster: &Cluster) -> Vec<u64> {
    cluster.wait_until_stable(3).await;
    cluster.describe().await.shards.iter().map(|shard| shard.term).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_that_fills_the_links_for_seconds_causes_no_election() {
    let launch = LaunchConfig {
        config: Some(format!("{STABLE_LEADERS}[cluster]\nleader_keep_ms = 600000\n")),
        link: Some(LinkSpeed {
            bytes_per_second: BYTES_PER_SECOND,
            delay: Duration::from_millis(2),
        }),
        ..LaunchConfig::default()
    };
    let mut cluster = Cluster::launch("slow-links", 3, launch).await;
    cluster.create_topic("bulk", 1).await;
    let before = terms(&cluster).await;
    let (_, leader) = cluster.leader("bulk", 0).await;

    let value = Some(vec![7; (BYTES_PER_SECOND * BATCH_SECONDS) as usize].into());
    let records = vec![v1::Record { value, ..Default::default() }];
    let data =
        v1::partition_records::Data::Records(v1::RecordSet { records, ..Default::default() });
    let batch = v1::PartitionRecords { topic: "bulk".to_owned(), partition: 0, data: Some(data) };
    let start = Instant::now();
    let result = cluster.api(leader).produce(batch).await;
    let seconds = start.elapsed().as_secs();

    assert_eq!(terms(&cluster).await, before);
    assert_eq!(result.unwrap().base_offset, 0);
    assert!(seconds >= BATCH_SECONDS.into(), "the links are not limited");
}
