//! Tests of the last backup, the roles of clusters, and the grace period with its held messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_broker::backup::{BackupContents, BackupId, Standby, Switch, SwitchStep};
use kontiki_broker::testing::{self, Disk};
use kontiki_broker::topics::grace::GraceRequest;
use kontiki_broker::{BrokerConfig, FeatureLevel};
use serde_json::{Value, json};

use super::node::{ANN, NOW_MS, ROOT, TestNode, eventually, node_from};
use crate::{Mode, Options};

const HOUR_MS: i64 = 3_600_000;

/// Starts a node with the user `ann`, who has no permissions. Backups are due every two hours.
async fn start(now_ms: i64) -> (TestNode, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let (access, clock) = (testing::root_access(dir.path()), Arc::new(move || now_ms));
    let mut config = BrokerConfig { access, clock, ..testing::start(&Disk::new(), 0) };
    config.cluster.backup_age_ms_max = 2 * HOUR_MS.unsigned_abs();
    config.options.timers.expiry_check_ms = 100;
    let node = node_from(config, Options { mode: Mode::Read, ..Options::default() }).await;
    node.create_user("ann", "correct horse", &[]).await;
    (node, dir)
}

/// Waits until the health badge has this text, and returns the session view.
async fn await_health(node: &TestNode, text: &str) -> Value {
    let view = async || node.view("/api/session", ROOT).await;
    eventually(text, async || view().await["health"]["text"] == text).await;
    view().await
}

async fn begin_backup(node: &TestNode) -> BackupId {
    node.session().begin_backup().await.unwrap().backup
}

async fn restore(old: &TestNode, new: &TestNode) {
    let (from, to) = (old.session(), new.session());
    let begun = from.begin_backup().await.unwrap();
    let (backup, feature_level) = (begun.backup, begun.feature_level.0);
    to.begin_restore(BackupContents { backup, shard_count: 2, feature_level }).await.unwrap();

    let session = await_health(new, "Restore unfinished").await;
    assert_eq!(session["role"]["kind"], "restoring", "{session}");
    assert_eq!(new.view("/api/overview", ROOT).await["has_data"], false);

    let mut counts = BTreeMap::new();
    for (shard, node) in begun.shards {
        let mut parts = from.read_backup(backup, (shard, node), Bytes::new()).await.unwrap();
        let count = counts.entry(shard).or_insert(0);
        while let Some(part) = parts.recv().await.map(Result::unwrap).filter(|it| !it.last) {
            to.restore_part(backup, (shard, *count), part.rows, part.crc).await.unwrap();
            *count += 1;
        }
    }
    to.finish_restore(backup, counts).await.unwrap();
}

#[tokio::test]
async fn the_last_backup_has_an_age_and_is_overdue_above_the_limit() {
    let (node, _dir) = start(NOW_MS).await;
    let backups = async || node.view("/api/overview", ROOT).await["backups"].clone();
    let none = backups().await;
    assert_eq!(json!([none["last"], none["is_overdue"]]), json!([null, true]));
    for (hours, is_overdue) in [(3, true), (1, false)] {
        let time_ms = NOW_MS - hours * HOUR_MS;
        node.session().record_backup(time_ms).await.unwrap();
        let view = backups().await;
        assert_eq!(view["last"], json!({ "time_ms": time_ms, "age_s": hours * 3_600 }));
        assert_eq!(view["is_overdue"], is_overdue);
    }
    assert_eq!(node.view("/api/overview", ANN).await["backups"], Value::Null);
}

#[tokio::test]
async fn a_standby_is_no_problem_until_it_is_behind() {
    let (primary, _dir) = start(NOW_MS).await;
    let backup = begin_backup(&primary).await;
    for (hours, text, level) in [(1, "Standby", "notice"), (3, "Standby is behind", "warning")] {
        let (node, _dir) = start(NOW_MS).await;
        let standby = Standby {
            primary: "south".to_owned(),
            time_ms: NOW_MS - hours * HOUR_MS,
            shard_count: 2,
            base: None,
            behind_ms_max: 2 * HOUR_MS.unsigned_abs(),
            complete_ms: None,
        };
        node.session().follow_backup(backup, standby, FeatureLevel::NEWEST.0).await.unwrap();
        let session = await_health(&node, text).await;
        assert_eq!(session["health"]["level"], level);
        let role = &session["role"];
        assert_eq!(json!([role["primary"], role["data"]]), json!(["south", null]));
        let overview = node.view("/api/overview", ROOT).await;
        assert_eq!(overview["has_data"], false);
        assert_eq!(overview["backups"]["is_overdue"], false, "a standby takes no backups");
        assert_eq!(overview["cluster"]["problems"][0]["is_role"], true);
        let other = node.view("/api/session", ANN).await;
        assert!(other["refusal"].as_str().unwrap().contains("standby"), "{other}");
        assert!(!other.to_string().contains("south"), "{other}");
    }
}

#[tokio::test]
async fn a_fenced_primary_is_named_so_and_remembers_its_standby() {
    let (node, _dir) = start(NOW_MS).await;
    let primary = node.session().cluster_id().unwrap();
    let switch = Switch { number: 1, primary, standby: "north".to_owned() };
    for (step, health, expected) in [
        (SwitchStep::Fence, "Fenced primary", json!(["fenced", null, false])),
        (SwitchStep::Lift, "Cluster healthy", json!([null, "north", true])),
    ] {
        node.session().switch_primary(step, switch.clone()).await.unwrap();
        let role = &await_health(&node, health).await["role"];
        let backups = &node.view("/api/overview", ROOT).await["backups"];
        assert_eq!(json!([role["kind"], backups["standby"], backups["is_overdue"]]), expected);
        assert!(!node.view("/api/overview", ANN).await.to_string().contains("north"));
    }
}

#[tokio::test]
async fn held_messages_have_their_own_count_during_the_grace_period() {
    let (old, _dir) = start(NOW_MS).await;
    old.create_queue("jobs").await;
    old.create_topic("orders").await;
    let set = [("retention_ms".to_owned(), HOUR_MS.to_string())].into();
    old.session().alter_queue("jobs", set, Vec::new(), false).await.unwrap();
    old.send("jobs", 3).await;
    let (node, _dir) = start(NOW_MS + 2 * HOUR_MS).await;
    Box::pin(restore(&old, &node)).await;
    node.send("jobs", 2).await;

    let view = async |path: &str| node.view(&format!("/api/{path}"), ROOT).await;
    for (path, pointer) in
        [("queue?name=jobs", "/stats"), ("queues?sort=-held", "/rows/0"), ("overview", "/queues")]
    {
        let is_counted = async || {
            let counts = view(path).await.pointer(pointer).cloned().unwrap_or_default();
            json!([counts["available"], counts["scheduled"], counts["held"]]) == json!([2, 0, 3])
        };
        eventually(path, is_counted).await;
    }
    let messages = view("queue/messages?name=jobs").await;
    let held: Vec<_> =
        messages["rows"].as_array().unwrap().iter().map(|it| &it["is_held"]).collect();
    assert_eq!(json!(held), json!([true, true, true, false, false]));
    let expiring = &view("grace").await["rows"][0];
    assert_eq!(expiring["name"], "jobs");
    assert!(expiring["expiring"].as_u64() >= Some(3), "{expiring}");
    assert_eq!(node.view("/api/grace", ANN).await["rows"], json!([]));

    let paths = ["overview", "queue?name=jobs", "topic?name=orders"];
    for path in paths {
        assert!(view(path).await["grace"]["remaining_s"].as_u64() > Some(23 * 3_600), "{path}");
    }
    node.session().change_grace(GraceRequest::EndAll).await.unwrap();
    for path in paths {
        assert_eq!(view(path).await["grace"], Value::Null, "{path}");
    }
}
