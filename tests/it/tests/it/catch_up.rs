//! Replicas that return after the log was purged, or with an empty disk.

use kontiki_it::fixture::{Fixture, TOPIC};
use kontiki_it::{Cluster, LaunchConfig, http, wait};
use kontiki_proto::v1;

/// Purges the log within seconds, also while a node is down.
const SHORT_LOG: &str = "[raft]\nlog_keep_ms = 0\nlog_absent_keep_ms = 0\n";

const BULK: &str = "bulk";
const RECORD_BYTES: usize = 500_000;

async fn write_bulk(cluster: &Cluster, count: u8) {
    for number in 0..count {
        let value = Some(vec![number; RECORD_BYTES].into());
        let records = vec![v1::Record { value, ..Default::default() }];
        let data = Some(v1::partition_records::Data::Records(v1::RecordSet {
            records,
            ..Default::default()
        }));
        let records = v1::PartitionRecords { topic: BULK.to_owned(), partition: 0, data };
        let produce = |api: kontiki_it::Api| {
            let records = records.clone();
            async move { api.produce(records).await }
        };
        cluster.any_node().retry("a write", produce).await;
    }
}

/// Returns the bytes that the copies of the nodes 1 and 2 have sent.
async fn sent_bytes(cluster: &Cluster) -> f64 {
    let mut total = 0.0;
    for node in &cluster.nodes[..2] {
        let (_, metrics) = http::get(node.spec.http, "/metrics").await.unwrap();
        total += http::metric(&metrics, "kontiki_raft_copy_sent_bytes_total").unwrap();
    }
    total
}

/// Makes node 3 serve both topics, and checks all their records.
async fn verify_at_node_three(mut fixture: Fixture, bulk_records: u8) {
    fixture.cluster.wait_until_stable(3).await;
    for topic in [TOPIC, BULK] {
        let (shard, _) = fixture.cluster.leader(topic, 0).await;
        fixture.cluster.transfer_leadership(shard, 3).await;
    }
    let any = fixture.cluster.any_node();
    for offset in 0..u64::from(bulk_records) {
        let fetch = |api: kontiki_it::Api| async move { api.fetch(BULK, 0, offset, 0).await };
        let value = any.retry("a fetch", fetch).await.records.remove(0).value;
        assert_eq!(value.unwrap().len(), RECORD_BYTES);
    }
    fixture.stop_and_verify("a range copy").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_returning_node_fetches_only_what_it_missed() {
    let launch = LaunchConfig { config: Some(SHORT_LOG.to_owned()), ..LaunchConfig::default() };
    let mut cluster = Cluster::launch("returning", 3, launch).await;
    cluster.create_topic(BULK, 1).await;
    write_bulk(&cluster, 60).await;
    cluster.wait_until_stable(3).await;
    // No command reports a purge, so repeat the absence until the node needs a copy.
    let before = sent_bytes(&cluster).await;
    let mut absences = 0;
    while sent_bytes(&cluster).await < before + RECORD_BYTES as f64 {
        absences += 1;
        assert!(absences < 10, "the log is not purged");
        cluster.node(3).terminate().await;
        write_bulk(&cluster, 1).await;
        tokio::time::sleep(std::time::Duration::from_secs(8)).await;
        cluster.node(3).start();
        cluster.node(3).wait_ready().await;
        cluster.wait_until_stable(3).await;
    }
    let sent = sent_bytes(&cluster).await - before;
    assert!(sent < 6.0 * RECORD_BYTES as f64, "{sent} bytes were sent");
    verify_at_node_three(Fixture::with_cluster(cluster).await, 61).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rebuild_under_load_continues_after_the_node_is_killed() {
    let config = format!("{SHORT_LOG}copy_bytes_per_second = 8000000\n");
    let launch = LaunchConfig { config: Some(config), ..LaunchConfig::default() };
    let cluster = Cluster::launch("rebuild-killed", 3, launch).await;
    cluster.create_topic(BULK, 1).await;
    write_bulk(&cluster, 100).await;
    let mut fixture = Fixture::with_cluster(cluster).await;
    fixture.cluster.node(3).kill();
    fixture.cluster.node(3).wipe();
    tokio::time::sleep(std::time::Duration::from_secs(8)).await;
    fixture.cluster.node(3).start();
    wait::until("half of the copy", || async {
        let sent = sent_bytes(&fixture.cluster).await;
        if sent > 50.0 * RECORD_BYTES as f64 { Ok(()) } else { Err(sent) }
    })
    .await;
    fixture.cluster.node(3).kill();
    fixture.cluster.node(3).start();
    fixture.cluster.node(3).wait_ready().await;
    verify_at_node_three(fixture, 100).await;
}
