//! The metric with the time of the last complete backup.

use kontiki_storage::memory::{CrashRetention, Disk};

use super::backups::back_up;
use super::node::{BEGIN_MS, eventually, node, node_at};

const METRIC: &str = "backup_last_seconds";
const BEGIN_SECONDS: u64 = BEGIN_MS.unsigned_abs() / 1_000;

#[tokio::test(start_paused = true)]
async fn the_newest_time_survives_a_power_loss_and_is_not_restored() {
    let old = Box::pin(node()).await;
    Box::pin(back_up(&old.session)).await;
    assert_eq!(old.metric(METRIC), 0, "only the client knows whether the backup was stored");
    old.session.record_backup(BEGIN_MS - 5_000).await.unwrap();
    old.session.record_backup(BEGIN_MS - 9_000).await.unwrap();
    assert_eq!(old.metric(METRIC), BEGIN_SECONDS - 5);
    let backup = Box::pin(back_up(&old.session)).await;
    old.disk.faults().crash(CrashRetention::SYNCED);
    let restarted = Box::pin(node_at(old.disk.clone(), BEGIN_MS)).await;
    eventually("the time is loaded", || restarted.metric(METRIC) == BEGIN_SECONDS - 5).await;
    let restored = Box::pin(node_at(Disk::new(), BEGIN_MS + 60_000)).await;
    Box::pin(backup.restore(&restored.session)).await;
    assert_eq!(restored.metric(METRIC), 0);
}

#[tokio::test(start_paused = true)]
async fn a_time_in_the_future_counts_as_now() {
    let node = Box::pin(node()).await;
    node.session.record_backup(0).await.unwrap_err();
    node.session.record_backup(i64::MAX).await.unwrap();
    assert!((BEGIN_SECONDS..BEGIN_SECONDS + 3_600).contains(&node.metric(METRIC)));
}
