//! Compaction of logs with open, aborted and committed Kafka transactions.

use kontiki_state::partition::read;
use kontiki_state::transaction::Decision::{Abort, Commit};
use kontiki_storage::id::Offset;

use super::{EAGER, node, parse, pass_seconds, wait_clean, write};
use crate::fetch::Isolation;
use crate::tests::isolation::lag::{count, last};
use crate::tests::isolation::writer::Writer;
use crate::tests::isolation::{fetch, offsets};
use crate::tests::node::TestNode;

const RETENTION: (&str, &str) = ("delete_retention_ms", "30000");

/// Returns the offsets of all stored records and markers.
async fn stored(node: &TestNode) -> Vec<i64> {
    offsets(&fetch(node, 0, Isolation::Uncommitted).await).0
}

/// Returns the marker offsets of all stored aborted ranges.
fn aborted_ranges(node: &TestNode) -> Vec<u64> {
    let core = node.broker.node();
    let location = core.catalog.locate("t", 0).expect("t exists");
    let (view, space) = core.raft.shard(location.shard).expect("a local replica").view();
    let all = read::aborted(view.as_ref(), space, location.partition, Offset(0), Offset(1_000));
    all.expect("valid rows").iter().map(|range| range.marker_offset.0).collect()
}

async fn assert_no_further_sweep(node: &TestNode) {
    let sweeps = node.metric("broker_compaction_sweeps_total");
    pass_seconds(100).await;
    assert_eq!(node.metric("broker_compaction_sweeps_total"), sweeps);
    assert_eq!(node.metric("broker_compaction_failures_total"), 0);
}

#[tokio::test(start_paused = true)]
async fn gaps_count_neither_as_lag_nor_among_the_last_records() {
    let node = node(&[EAGER]).await;
    write(&node, &["a=1 b=1 c=1 b=2 d=1", "e=1", "e=2"]).await;
    wait_clean(&node).await;
    assert_eq!(stored(&node).await, [0, 2, 3, 4, 6]);
    assert_eq!((count(&node, 0).await, count(&node, 5).await), (5, 1));
    for (records, expected) in [(1, 6), (2, 4), (4, 2), (5, 0), (6, 0)] {
        assert_eq!(last(&node, records, Isolation::Filtered).await, expected, "{records}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_open_or_aborted_write_never_displaces_a_committed_value() {
    let node = node(&[EAGER]).await;
    write(&node, &["a=1", "a=2 b=1", "c=1"]).await;
    let mut writer = Writer::new(&node, 1);
    writer.write(parse("a=3 b")).await;
    write(&node, &["c=2"]).await;
    pass_seconds(10).await;
    assert_eq!(stored(&node).await, [1, 2, 3, 4, 5, 6], "the sweep stops at the transaction");
    assert_no_further_sweep(&node).await;
    writer.end(Abort).await;
    wait_clean(&node).await;
    assert_eq!(stored(&node).await, [1, 2, 6, 7]);
    writer.write(parse("a=4")).await;
    writer.end(Commit).await;
    wait_clean(&node).await;
    assert_eq!(offsets(&fetch(&node, 0, Isolation::Filtered).await), (vec![2, 6, 8], 10));
}

#[tokio::test(start_paused = true)]
async fn a_marker_stays_while_its_transaction_has_a_batch_and_until_it_expires() {
    let node = node(&[EAGER, RETENTION]).await;
    let mut writer = Writer::new(&node, 1);
    for (text, decision) in [("a=1", Commit), ("b=1", Commit), ("c=1", Abort), ("a=2", Commit)] {
        writer.write(parse(text)).await;
        writer.end(decision).await;
    }
    wait_clean(&node).await;
    pass_seconds(25).await;
    assert_eq!(stored(&node).await, [1, 2, 3, 5, 6, 7], "markers are not compacted by key");
    assert_eq!(aborted_ranges(&node), [5]);
    pass_seconds(15).await;
    assert_eq!(stored(&node).await, [2, 3, 6, 7]);
    assert_eq!(aborted_ranges(&node), [0; 0]);
    assert_eq!(fetch(&node, 0, Isolation::Committed).await.aborted, []);
    assert_no_further_sweep(&node).await;
    write(&node, &["b=2"]).await;
    wait_clean(&node).await;
    assert_eq!(stored(&node).await, [6, 7, 8], "an expired marker goes with its last batch");
}

#[tokio::test(start_paused = true)]
async fn an_abort_marker_at_the_end_of_the_stable_log_stays_with_its_range() {
    let node = node(&[EAGER, RETENTION]).await;
    let mut writer = Writer::new(&node, 1);
    writer.write(parse("a=1")).await;
    writer.end(Abort).await;
    wait_clean(&node).await;
    assert_no_further_sweep(&node).await;
    assert_eq!((stored(&node).await, aborted_ranges(&node)), (vec![1], vec![1]));
    writer.write(parse("a=2")).await;
    assert_no_further_sweep(&node).await;
    assert_eq!(offsets(&fetch(&node, 0, Isolation::Committed).await), (vec![1], 2));
    writer.end(Commit).await;
    wait_clean(&node).await;
    assert_eq!((stored(&node).await, aborted_ranges(&node)), (vec![2, 3], vec![]));
}

#[tokio::test(start_paused = true)]
async fn an_aborted_batch_before_an_open_transaction_stays_hidden_until_it_is_removed() {
    let node = node(&[EAGER]).await;
    write(&node, &["a=1"]).await;
    let [mut aborted, mut open] = [1, 2].map(|id| Writer::new(&node, id));
    aborted.write(parse("a=2")).await;
    open.write(parse("b=1")).await;
    aborted.end(Abort).await;
    pass_seconds(10).await;
    let committed = fetch(&node, 0, Isolation::Committed).await;
    assert_eq!((offsets(&committed), committed.aborted), ((vec![0, 1], 2), vec![(1, 1)]));
    assert_eq!(offsets(&fetch(&node, 0, Isolation::Filtered).await), (vec![0], 2));
    open.end(Commit).await;
    wait_clean(&node).await;
    assert_eq!(stored(&node).await, [0, 2, 3, 4]);
}

#[tokio::test(start_paused = true)]
async fn the_bytes_of_an_open_transaction_do_not_reach_the_dirty_ratio() {
    let node = node(&[]).await;
    write(&node, &[format!("a={}", "x".repeat(2_000)).as_str()]).await;
    wait_clean(&node).await;
    write(&node, &["b=1"]).await;
    let mut writer = Writer::new(&node, 1);
    writer.write(parse(&format!("c={} ", "y".repeat(100)).repeat(50))).await;
    assert_no_further_sweep(&node).await;
    writer.end(Commit).await;
    wait_clean(&node).await;
    assert_eq!(stored(&node).await, [0, 1, 51, 52]);
}
