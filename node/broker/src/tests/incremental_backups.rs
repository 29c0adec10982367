//! Reading only the changes since an earlier backup.

use std::time::Duration;

use bytes::Bytes;
use kontiki_state::settings::{CleanupPolicy, Overrides};
use kontiki_storage::id::ShardId;

use super::node::{TestNode, node_with_raft, record};
use crate::Kind;
use crate::backup::{BackupInfo, BackupPart, KnownRange};
use crate::produce::Record;

async fn read(
    node: &TestNode,
    (begun, shard): (&BackupInfo, ShardId),
    after: Bytes,
    known: Vec<KnownRange>,
) -> Vec<BackupPart> {
    let replica = (shard, begun.shards[&shard]);
    let stream = node.session.read_backup_changes(begun.backup, replica, after, known).await;
    let (mut stream, mut parts) = (stream.unwrap(), Vec::new());
    loop {
        match stream.recv().await.unwrap().unwrap() {
            BackupPart { last: true, .. } => return parts,
            part => parts.push(part),
        }
    }
}

fn last_key(part: &BackupPart) -> Bytes {
    part.rows.last().unwrap().key.clone()
}

fn ranges(parts: &[BackupPart]) -> Vec<KnownRange> {
    let range =
        |part: &BackupPart| KnownRange { last_key: last_key(part), digest: part.digest.clone() };
    let mut ranges = Vec::from_iter(parts.iter().map(range));
    ranges.last_mut().into_iter().for_each(|range| range.last_key = Bytes::new());
    ranges
}

#[tokio::test(start_paused = true)]
async fn known_parts_and_changes_are_the_rows_of_a_full_backup_of_the_same_cut() {
    let raft = kontiki_raft::Options { snapshot_part_bytes: 8_192, ..Default::default() };
    let node = node_with_raft(raft).await;
    node.create("log", 8, Overrides::default()).await;
    node.create("gone", 8, Overrides::default()).await;
    let cleanup_policy = Some(CleanupPolicy::Compact);
    let compacted =
        Overrides { cleanup_policy, compaction_lag_ms_max: Some(1_000), ..Overrides::default() };
    node.create("keys", 8, compacted).await;
    node.create("expiring", 8, Overrides { retention_bytes: Some(20_000), ..Overrides::default() })
        .await;
    node.create_queue("jobs", &[]).await;
    let shard = node.broker.node().catalog.locate("jobs", 0).unwrap().shard;
    let (mut base, mut reused) = (Vec::<BackupPart>::new(), 0);
    for round in 0..30_u8 {
        let body = vec![round; [100, 3_000, 6_000][usize::from(round % 3)]];
        for partition in 0..8 {
            let topic = if round < 5 { "gone" } else { "log" };
            node.produce(topic, partition, vec![record(&body)]).await.unwrap();
            node.produce("expiring", partition, vec![record(&body)]).await.unwrap();
            // Compaction rewrites some of these batches, and removes the others.
            let keyed = |key: u8| Record { key: Some(vec![key].into()), ..record(&body) };
            let keys = [round % 2, if round % 4 == 0 { 2 + round } else { round % 2 }];
            node.produce("keys", partition, keys.map(keyed).into()).await.unwrap();
        }
        node.send_one("jobs", body).await;
        if round % 4 == 3 {
            let receipt = node.receive_one("jobs").await.receipt;
            node.session.settle("jobs", vec![super::exchanges::reject(receipt)]).await.unwrap();
        }
        if round == 20 {
            node.session.delete_topic("gone").await.unwrap();
        }
        tokio::time::sleep(Duration::from_secs(1)).await;

        let begun = node.session.begin_backup().await.unwrap();
        let (of, known) = ((&begun, shard), ranges(&base));
        let changes = read(&node, of, Bytes::new(), known.clone()).await;
        reused += changes.iter().filter(|part| part.unchanged.is_some()).count();
        let resolve =
            |part: BackupPart| part.unchanged.map_or(part, |at| base[at as usize].clone());
        let parts = Vec::from_iter(changes.into_iter().map(resolve));
        let rows =
            |parts: &[BackupPart]| Vec::from_iter(parts.iter().flat_map(|it| it.rows.clone()));
        let full = read(&node, of, Bytes::new(), Vec::new()).await;
        assert!(rows(&parts) == rows(&full), "round {round}");
        assert!(parts.len() <= 2 * full.len() + 2, "round {round}: too many small parts");

        // A stream can resume after any part, also within a known range.
        let (after, rest) = (last_key(&parts[0]), &parts[1..]);
        let is_later = |it: &KnownRange| it.last_key.is_empty() || it.last_key > after;
        let skipped = known.iter().take_while(|it| !is_later(it)).count();
        let resumed = read(&node, of, after, known[skipped..].to_vec()).await;
        let resolve =
            |it: BackupPart| it.unchanged.map_or(it, |at| base[skipped + at as usize].clone());
        assert!(
            rows(&Vec::from_iter(resumed.into_iter().map(resolve))) == rows(rest),
            "round {round}"
        );
        node.session.end_backup(begun.backup, begun.shards.into_values().collect()).await.unwrap();
        base = parts;
    }
    assert!(reused > 100, "only {reused} parts were reused");
    for partition in 0..8 {
        assert!(node.state("keys", partition).unwrap().batches < 15, "nothing was compacted");
        assert!(node.state("expiring", partition).unwrap().batches < 15, "nothing has expired");
    }
}

#[tokio::test(start_paused = true)]
async fn the_catalog_has_no_digests_and_ranges_must_ascend() {
    let node = super::node::node().await;
    let begun = node.session.begin_backup().await.unwrap();
    let catalog = read(&node, (&begun, ShardId::CATALOG), Bytes::new(), Vec::new()).await;
    assert!(!catalog.is_empty() && catalog.iter().all(|part| part.digest.is_empty()));
    for (shard, keys) in [(0, &["a"][..]), (1, &["b", "a"]), (1, &["", "a"]), (1, &["a", "a"])] {
        let range =
            |key: &&'static str| KnownRange { last_key: Bytes::from(*key), digest: Bytes::new() };
        let replica = (ShardId(shard), node.session.node());
        let known = keys.iter().map(range).collect();
        let read = node.session.read_backup_changes(begun.backup, replica, Bytes::new(), known);
        assert_eq!(read.await.unwrap_err().kind, Kind::Invalid, "{keys:?}");
    }
}
