//! A write is acknowledged if and only if it is stored, at every durability level.

use std::time::Duration;

use futures_util::future::join_all;
use kontiki_records::{Compression, Producer};
use kontiki_state::settings::{Durability, Overrides};

use super::node::{BEGIN_MS, TestNode, node, record};
use crate::Routing;
use crate::produce::{Acks, Data, PartitionRecords, Record, RecordSet, Request};

const TOO_FAR_AHEAD_MS: i64 = BEGIN_MS + 7_200_000;

fn at_time(timestamp_ms: i64) -> Vec<Record> {
    vec![Record { timestamp_ms, ..record(b"x") }]
}

async fn is_acknowledged(node: &TestNode, acks: Acks, sequence: Option<i32>, ms: i64) -> bool {
    let producer = sequence.map(|base_sequence| Producer { id: 7, epoch: 0, base_sequence });
    let set = RecordSet { records: at_time(ms), compression: Compression::None, producer };
    let data = Data::Records(set);
    let partitions = vec![PartitionRecords { topic: "t".to_owned(), partition: 0, data }];
    let timeout = Duration::from_secs(30);
    let request = Request { acks, timeout, routing: Routing::Forward, partitions };
    node.session.produce(request).expect("a valid request").await.remove(0).is_ok()
}

#[tokio::test(start_paused = true)]
async fn weaker_durability_levels_report_every_rejection() {
    for (durability, acks) in [
        (Durability::Leader, Acks::Quorum),
        (Durability::QuorumMemory, Acks::Quorum),
        (Durability::QuorumFsync, Acks::Leader),
    ] {
        let node = node().await;
        let overrides = Overrides { durability: Some(durability), ..Overrides::default() };
        node.create("t", 1, overrides).await;
        for (sequence, ms, is_valid) in [
            (Some(0), BEGIN_MS, true),
            (Some(1), TOO_FAR_AHEAD_MS, false),
            (Some(2), BEGIN_MS, false),
            (None, TOO_FAR_AHEAD_MS, false),
            (Some(1), BEGIN_MS, true),
        ] {
            let acknowledged = is_acknowledged(&node, acks, sequence, ms).await;
            assert_eq!(acknowledged, is_valid, "{durability:?}, {acks:?}, {sequence:?}, {ms}");
        }
        assert_eq!(node.state("t", 0).expect("t exists").log_end_offset.0, 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_timestamp_does_not_fail_concurrent_writes() {
    let node = node().await;
    node.create("t", 1, Overrides::default()).await;
    let times = [BEGIN_MS, BEGIN_MS, TOO_FAR_AHEAD_MS, BEGIN_MS];
    let results = join_all(times.map(|ms| node.produce("t", 0, at_time(ms)))).await;
    assert_eq!(results.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, true, false, true]);
}
