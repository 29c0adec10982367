//! Tests of message IDs across backup and restore.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kontiki_broker::BrokerConfig;
use kontiki_broker::backup::BackupContents;
use kontiki_broker::testing::{self, Disk};
use serde_json::{Value, json};

use super::node::{TestNode, now_ms};
use crate::Options;

/// Restores a backup of `old` into a new cluster with a different ID.
async fn restored(old: &TestNode, seed: u8) -> TestNode {
    let start = testing::start(&Disk::new(), now_ms());
    let counter = Arc::clone(&start.random);
    let random = Arc::new(move || counter().map(|byte| byte ^ seed));
    let new = TestNode::start_from(Options::default(), BrokerConfig { random, ..start }).await;
    let (from, to) = (old.session(), new.session());
    assert_ne!(from.cluster_id(), to.cluster_id());
    let begun = from.begin_backup().await.unwrap();
    let (backup, feature_level) = (begun.backup, begun.feature_level.0);
    to.begin_restore(BackupContents { backup, shard_count: 2, feature_level }).await.unwrap();
    let mut counts = BTreeMap::new();
    for (shard, node) in begun.shards {
        let mut parts = from.read_backup(backup, (shard, node), Bytes::new()).await.unwrap();
        let count = counts.entry(shard).or_insert(0);
        while let Some(part) = parts.recv().await.map(Result::unwrap).filter(|part| !part.last) {
            to.restore_part(backup, (shard, *count), part.rows, part.crc).await.unwrap();
            *count += 1;
        }
    }
    to.finish_restore(backup, counts).await.unwrap();
    new
}

async fn send(node: &TestNode) -> String {
    let sent = node.call("SendMessage", json!({"MessageBody": "job"})).await.json();
    sent["MessageId"].to_string()
}

#[tokio::test]
async fn message_ids_survive_restores_and_are_not_reused() {
    let old = TestNode::start(Options::default()).await;
    let first = send(&old).await;
    let middle = restored(&old, 1).await;
    let (lost, second) = (send(&old).await, send(&middle).await);
    let new = restored(&middle, 2).await;
    let (also_lost, third) = (send(&middle).await, send(&new).await);
    assert_eq!(BTreeSet::from([&first, &lost, &second, &also_lost, &third]).len(), 5);
    for sent in [first, second, third] {
        let received: Value = new.call("ReceiveMessage", r#"{"WaitTimeSeconds":20}"#).await.json();
        assert_eq!(received["Messages"][0]["MessageId"].to_string(), sent);
    }
}
