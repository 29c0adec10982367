//! The pipelined writes of one stream keep their order, without an idempotent producer.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_it::api::Api;
use kontiki_it::slow_disk::SlowDisk;
use kontiki_it::{Cluster, LaunchConfig};
use kontiki_proto::v1;
use kontiki_records::{BatchBuilder, Compression, Limits};
use rustix::process::Signal;
use tokio::time::sleep;
use tokio_stream::StreamExt as _;

const TOPIC: &str = "ordered";
const CONFIG: &str = "[cluster]\nleader_keep_ms = 600000\n";

async fn start(name: &str, config: &str) -> (Cluster, u32) {
    let config = Some(format!("{CONFIG}{config}"));
    let launch = LaunchConfig { config, ..LaunchConfig::default() };
    let mut cluster = Cluster::launch(name, 3, launch).await;
    cluster.create_topic(TOPIC, 1).await;
    cluster.wait_until_stable(3).await;
    let (shard, _) = cluster.leader(TOPIC, 0).await;
    cluster.transfer_leadership(shard, 1).await;
    (cluster, shard)
}

/// Sends `count` batches, one every 10 ms, and returns their offsets or errors in that order.
async fn write(node: Api, routing: v1::Routing, count: u64) -> Vec<Result<u64, v1::Error>> {
    // Unlike records, a batch is never coalesced with others.
    let mut builder = BatchBuilder::new(Limits::default());
    builder.push(1_700_000_000_000, None, Some(b"x"), &[]).unwrap();
    let batch = builder.finish(Compression::None, None).unwrap().into_bytes();
    let data = Some(v1::partition_records::Data::Batch(batch));
    let records = v1::PartitionRecords { topic: TOPIC.to_owned(), partition: 0, data };
    let requests = tokio_stream::iter(0..count).then(move |correlation_id| {
        let (partitions, routing) = (vec![records.clone()], routing.into());
        async move {
            sleep(Duration::from_millis(10)).await;
            v1::ProduceRequest { correlation_id, routing, partitions, ..Default::default() }
        }
    });
    let mut responses = node.log().produce_stream(requests).await.unwrap().into_inner();
    let mut results = BTreeMap::new();
    while let Some(mut response) = responses.message().await.unwrap() {
        let result = response.results.remove(0);
        results.insert(response.correlation_id, result.error.map_or(Ok(result.base_offset), Err));
    }
    results.into_values().collect()
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub async fn late_followers_delay_writes_without_refusing_them() {
    let config = "[raft]\nleader_patience_ms = 10000\n";
    let (mut cluster, _) = start("late-followers", config).await;
    let writes = tokio::spawn(write(cluster.api(1), v1::Routing::LeaderOnly, 200));
    while !writes.is_finished() {
        for (signal, ms) in [(Signal::STOP, 600), (Signal::CONT, 300)] {
            [2, 3].into_iter().for_each(|node| cluster.node(node).signal(signal));
            sleep(Duration::from_millis(ms)).await;
        }
    }
    assert_eq!(writes.await.unwrap(), Vec::from_iter((0..200).map(Ok)));
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
#[expect(clippy::disallowed_methods, reason = "each disk call has its own thread")]
pub async fn a_slow_leader_hands_over_without_reordering_writes(disk: &SlowDisk) {
    let (mut cluster, shard) = start("handover-order", "").await;
    let slow = cluster.node(1).spec.data.clone();
    disk.suspend(move |call| {
        if !call.is_read && call.path.starts_with(&slow) {
            std::thread::sleep(Duration::from_millis(700));
        }
    });
    let writes =
        [1, 2, 3].map(|node| tokio::spawn(write(cluster.api(node), v1::Routing::default(), 900)));
    sleep(Duration::from_secs(2)).await;
    cluster.transfer_leadership(shard, 2).await;
    for results in writes {
        let results = results.await.unwrap();
        let mut errors = results.iter().filter_map(|result| result.as_ref().err());
        assert_eq!(errors.find(|error| error.kind() != v1::ErrorKind::Unknown), None);
        let offsets = Vec::from_iter(results.into_iter().flatten());
        assert!(!offsets.is_empty() && offsets.is_sorted(), "{offsets:?}");
    }
}
