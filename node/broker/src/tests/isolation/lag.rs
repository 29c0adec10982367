//! Lag and positions that count records, not markers, aborted records or gaps.

use std::time::Duration;

use kontiki_state::transaction::Decision::{Abort, Commit};
use tokio::time::{sleep, timeout};

use super::writer::Writer;
use super::{LONG, node_with_topic, one, write_mixed};
use crate::Routing;
use crate::fetch::Isolation::{self, Filtered, Uncommitted};
use crate::groups::offsets::Offset;
use crate::offsets::{FoundOffset, OffsetSpec, Query};
use crate::tests::node::{TestNode, eventually, record};

async fn find(node: &TestNode, at: OffsetSpec) -> FoundOffset {
    let query = Query { topic: "t".to_owned(), partition: 0, at };
    let found = node.session.list_offsets(vec![query], Routing::Forward).await;
    found.expect("the query is valid").remove(0).expect("the lookup succeeds")
}

/// Returns the number of records from an offset on.
pub(in crate::tests) async fn count(node: &TestNode, from: u64) -> u64 {
    find(node, OffsetSpec::Count { from, to: u64::MAX }).await.backlog.records
}

/// Returns the offset from which a reader gets the last `records` records.
pub(in crate::tests) async fn last(node: &TestNode, records: u64, isolation: Isolation) -> u64 {
    let at = OffsetSpec::Before { offset: u64::MAX, records, isolation };
    find(node, at).await.offset.expect("an offset").0
}

/// Commits an offset, and waits until all figures of the group show a lag of `records`.
async fn assert_group_lag(node: &TestNode, offset: u64, records: u64) {
    let (topic, metadata) = ("t".to_owned(), String::new());
    let offsets = vec![Offset { topic, partition: 0, offset, leader_epoch: None, metadata }];
    node.session.reset_offsets("g", offsets).await.expect("the group is empty");
    let (lags, _) = node.session.group_lag("g", None).await.expect("the group exists");
    assert_eq!((lags[0].records(), lags[0].oldest_ms.is_some()), (Some(records), records > 0));
    let exported = || node.try_metric("broker_group_behind_records{group=\"g\"}");
    eventually("the metric has the lag", || exported() == Some(records)).await;
    let sampled = async {
        loop {
            let activity = node.session.activity().await.expect("the session is permitted");
            if activity.groups().any(|group| group.lag == Some(records)) {
                return;
            }
            sleep(Duration::from_millis(500)).await;
        }
    };
    timeout(LONG, sampled).await.expect("the console has the lag");
}

#[tokio::test(start_paused = true)]
async fn markers_and_aborted_records_are_not_a_groups_lag() {
    let node = node_with_topic(1).await;
    let mut open = Box::pin(write_mixed(&node)).await;
    Box::pin(assert_group_lag(&node, 0, 5)).await;
    open.end(Abort).await;
    Box::pin(assert_group_lag(&node, 3, 2)).await;
    Box::pin(assert_group_lag(&node, 10, 0)).await;
    assert_eq!(node.metric("broker_group_behind_seconds{group=\"g\"}"), 0);
}

#[tokio::test(start_paused = true)]
async fn the_last_records_are_those_that_the_reader_gets() {
    let node = node_with_topic(1).await;
    let mut open = Box::pin(write_mixed(&node)).await;
    for (records, isolation, expected) in
        [(1, Filtered, 4), (2, Filtered, 2), (3, Filtered, 0), (4, Uncommitted, 5)]
    {
        assert_eq!(last(&node, records, isolation).await, expected, "{records} {isolation:?}");
    }
    open.write(vec![record(b"v"); 3]).await;
    open.end(Commit).await;
    assert_eq!((last(&node, 2, Filtered).await, count(&node, 12).await), (12, 2));
}

#[tokio::test(start_paused = true)]
async fn counts_are_exact_over_several_pages_and_follow_an_abort() {
    let node = node_with_topic(1).await;
    let mut writer = Writer::new(&node, 1);
    for _ in 0..130 {
        writer.write(one()).await;
        writer.end(Commit).await;
    }
    for _ in 0..260 {
        writer.write(one()).await;
    }
    assert_eq!(count(&node, 2).await, 129 + 260);
    writer.end(Abort).await;
    // These counts start before, at and within the cached pages.
    for (from, expected) in [(0, 130), (2, 129), (3, 128), (259, 0), (0, 130)] {
        assert_eq!(count(&node, from).await, expected, "from {from}");
    }
    assert_eq!(last(&node, 2, Filtered).await, 256);
}
