//! The wall clock steps while the monotonic one doesn't, as when a laptop sleeps.

use std::sync::atomic::Ordering;
use std::time::Duration;

use kontiki_domain::settings::Overrides;

use super::node::{BEGIN_MS, node, record};
use crate::produce::Record;

const HOUR: i64 = 3_600_000;

fn at(timestamp_ms: i64) -> Vec<Record> {
    vec![Record { timestamp_ms, ..record(b"x") }]
}

#[tokio::test(start_paused = true)]
async fn timestamps_follow_a_step_ahead_and_retention_does_not() {
    let node = node().await;
    node.create("t", 1, Overrides { retention_ms: Some(HOUR), ..Overrides::default() }).await;
    node.create_queue("jobs", &[]).await;
    node.produce("t", 0, at(BEGIN_MS)).await.expect("it is current");
    let now_ms = BEGIN_MS + 2 * HOUR;
    node.time_ms.store(now_ms, Ordering::SeqCst);

    let produced = node.produce("t", 0, at(now_ms)).await.expect("it is current");
    assert_eq!(produced.append_time_ms, now_ms);
    node.produce("t", 0, at(now_ms + 2 * HOUR)).await.expect_err("it is too far ahead");
    node.send_one("jobs", b"x".to_vec()).await;
    assert_eq!(node.receive_one("jobs").await.sent_ms, now_ms);

    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(node.state("t", 0).expect("it exists").records(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_step_back_refuses_no_current_timestamp_and_ages_no_new_record() {
    let node = node().await;
    let limits = Overrides { timestamp_behind_ms_max: Some(HOUR), ..Overrides::default() };
    node.create("t", 1, limits).await;
    let now_ms = BEGIN_MS - 2 * HOUR;
    node.time_ms.store(now_ms, Ordering::SeqCst);

    node.produce("t", 0, at(now_ms)).await.expect("it is current");
    node.produce("t", 0, at(now_ms - 2 * HOUR)).await.expect_err("it is too far behind");
    node.produce("t", 0, at(0)).await.expect("the node assigns a timestamp");
    assert!(node.state("t", 0).expect("it exists").running_max_timestamp >= BEGIN_MS);
}
