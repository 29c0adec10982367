//! Writes to a topic whose `min.insync.replicas` exceeds a majority.

use std::time::Duration;

use kontiki_records::Compression;
use kontiki_state::settings::Overrides;

use super::health::three_nodes_with_stable_leaders;
use super::node::{TestNode, record};
use crate::Routing;
use crate::error::{Code, Error, Kind};
use crate::produce::{Acks, Data, PartitionRecords, RecordSet, Request, Semantics};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Produces one record, and returns its offset.
async fn write(node: &TestNode, acks: Acks) -> Result<u64, Error> {
    let records = vec![record(b"one")];
    let data = Data::Records(RecordSet { records, compression: Compression::None, producer: None });
    let partitions = vec![PartitionRecords { topic: "t".to_owned(), partition: 0, data }];
    let request = Request { acks, timeout: TIMEOUT, routing: Routing::Forward, partitions };
    let written = node.session.produce_with(request, Semantics::Kafka).unwrap();
    written.await.remove(0).map(|ack| ack.base_offset.unwrap())
}

/// Writes with `acks=all` until the outcome has the kind `expected`; `None` is success.
async fn write_until(node: &TestNode, expected: Option<Kind>) {
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    while Box::pin(write(node, Acks::InSync)).await.err().map(|error| error.kind) != expected {
        assert!(tokio::time::Instant::now() < deadline, "no write ends with {expected:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn only_acks_all_needs_the_third_replica() {
    // The node that is stalled below must not have become a leader.
    let cluster = three_nodes_with_stable_leaders().await;
    let kafka_configs = [("min.insync.replicas".to_owned(), Some("3".to_owned()))].into();
    cluster.nodes[&1].create("t", 1, Overrides { kafka_configs, ..Overrides::default() }).await;
    for node in cluster.nodes.values() {
        node.wait_live("t", 0).await;
    }
    let (leader, follower) = (&cluster.nodes[&cluster.leader("t")], cluster.follower("t"));
    write_until(follower, None).await;

    let follower = follower.broker.node().id.0;
    cluster.stall(follower);
    let error = Box::pin(write(leader, Acks::InSync)).await.unwrap_err();
    assert_eq!(error.code, Code::NO_QUORUM, "{error}");

    cluster.cut(follower);
    write_until(leader, Some(Kind::Unavailable)).await;
    let before = Box::pin(write(leader, Acks::Quorum)).await.unwrap();
    write_until(leader, Some(Kind::Unavailable)).await;
    let after = Box::pin(write(leader, Acks::Quorum)).await.unwrap();
    assert_eq!(after, before + 1, "a refused write is not appended");

    cluster.heal(follower);
    write_until(leader, None).await;
}
