//! Tests that a node erases deleted payloads in time, but none that a log entry refers to.

use std::sync::Arc;
use std::time::Duration;

use kontiki_storage::id::NodeId;
use kontiki_storage::memory::{CrashRetention, Disk};
use tokio::time::{Instant, sleep};

use super::*;
use crate::conformance::Stateless;
use crate::{Options, RaftNodeConfig, tests};

const SHARD: ShardId = ShardId(1);
const DAY_MS: u64 = 86_400_000;

/// A state machine that keeps no payload, as if each record were deleted immediately.
const DISCARD: Stateless = Stateless(|_| Ok(Bytes::new()));

async fn start(disk: &Disk, origin: Instant, options: Options) -> RaftNode {
    let node = tests::start(RaftNodeConfig {
        options,
        machines: Arc::new(DISCARD),
        clock: Arc::new(move || 1_000_000 + i64::try_from(origin.elapsed().as_millis()).unwrap()),
        // The tests crash the disk under a running node.
        fatal: Arc::new(|_| {}),
        ..tests::config(NodeId(1), disk)
    });
    node.set_members([NodeId(1)].into_iter());
    node.open_replicas().await.unwrap();
    tests::lead(&node, SHARD).await;
    node
}

async fn submit(node: &RaftNode, bytes: usize) {
    let shard = node.shard(SHARD).unwrap();
    shard.submit(Bytes::from_static(b"c"), vec![vec![1; bytes].into()]).await.unwrap();
}

fn stored(disk: &Disk) -> usize {
    disk.faults().payload_locations().len()
}

fn with_long_log() -> Options {
    Options { erasure_deadline_ms: 60_000, log_keep_ms: DAY_MS, ..Options::default() }
}

#[tokio::test(start_paused = true)]
async fn a_small_node_erases_its_active_segment_in_a_minute_with_default_settings() {
    let disk = Disk::new();
    let node = start(&disk, Instant::now(), Options::default()).await;
    submit(&node, 5_000).await;
    for _ in 0..60 {
        submit(&node, 10).await;
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(stored(&disk), 0);

    sleep(Duration::from_secs(90)).await;
    let written = node.0.staging.engine.stats().wal_bytes;
    sleep(Duration::from_secs(90)).await;
    assert_eq!(node.0.staging.engine.stats().wal_bytes, written, "an idle node starts no pass");
    assert_eq!(node.0.metrics.erasure_lag.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_log_keeps_its_payloads_until_the_deadline_is_near() {
    let disk = Disk::new();
    let node = start(&disk, Instant::now(), with_long_log()).await;
    submit(&node, 5_000).await;
    sleep(Duration::from_secs(40)).await;
    assert_eq!(stored(&disk), 1);
    for _ in 0..200 {
        submit(&node, 10).await;
        sleep(Duration::from_secs(1)).await;
        assert!(node.0.metrics.erasure_lag.get() < 60);
    }
    assert_eq!(stored(&disk), 0);
}

#[tokio::test(start_paused = true)]
async fn restarts_do_not_postpone_the_deadline() {
    let (disk, origin) = (Disk::new(), Instant::now());
    for round in 0..5 {
        let node = start(&disk, origin, with_long_log()).await;
        if round == 0 {
            submit(&node, 5_000).await;
        }
        assert_eq!(stored(&disk), 1);
        sleep(Duration::from_secs(11)).await;
        node.shutdown().await;
        disk.faults().crash(CrashRetention::SYNCED);
    }
    assert_eq!(stored(&disk), 0);
}

#[tokio::test(start_paused = true)]
async fn the_lag_exceeds_the_deadline_while_a_reader_delays_erasure() {
    let disk = Disk::new();
    let node = start(&disk, Instant::now(), with_long_log()).await;
    submit(&node, 5_000).await;
    let pin = node.payloads().pin();
    sleep(Duration::from_secs(90)).await;
    let metrics = &node.0.metrics;
    assert!(stored(&disk) == 1 && metrics.erasure_lag.get() > metrics.erasure_deadline.get());
    drop(pin);
    sleep(Duration::from_secs(10)).await;
    assert!(stored(&disk) == 0 && metrics.erasure_lag.get() < metrics.erasure_deadline.get());
}

#[test]
fn an_expensive_pass_is_repeated_only_when_the_deadline_requires_it() {
    let days_until_due = |cost_bytes, failure| {
        let mut schedule = Schedule::new(0);
        schedule.finish(&Outcome { cost_bytes, failure }, 16 * DAY_MS);
        (0..20_i64).find(|day| schedule.is_due(day * DAY_MS as i64, 16 * DAY_MS, true))
    };
    assert_eq!(days_until_due(50 << 30, None), Some(3));
    assert_eq!(days_until_due(1 << 40, None), Some(8));
    assert_eq!(days_until_due(1 << 40, Some("full".to_owned())), Some(1));
}

#[test]
fn a_lasting_failure_does_not_keep_the_logs_purged() {
    let is_urgent = |started_ms, now_ms, is_retry| {
        Schedule { started_ms, ..Schedule::new(0) }.is_urgent(now_ms, 100, is_retry)
    };
    assert!(is_urgent(79, 80, true), "the deadline can still be met");
    assert!(is_urgent(199, 200, false));
    assert!(!is_urgent(199, 200, true));
    assert!(is_urgent(175, 200, true), "the other files must still be erased");
}

#[test]
fn the_encoding_of_the_schedule_is_fixed() {
    let schedule =
        Schedule { erased_ms: 1, started_ms: 2, interval_ms: 3, upto: 4, is_running: true };
    let mut row: Vec<u8> = (1..=4_u64).flat_map(u64::to_be_bytes).collect();
    row.push(1);
    assert_eq!(schedule.encode(), row);
    assert_eq!(Schedule::decode(row.into()), Some(schedule));
}
