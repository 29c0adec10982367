//! The cluster that a backup is restored into: before the restore, and while it is unfinished.

use std::time::Duration;

use kontiki_cluster::backup::Standby;
use kontiki_records::{Compression, Producer};
use kontiki_state::catalog::{FeatureLevel, FeatureRange};
use kontiki_state::era::Era;
use kontiki_state::restore::{BackupId, NewEra, RestoreCommand};
use kontiki_state::settings::Overrides;
use kontiki_storage::id::ShardId;
use kontiki_storage::memory::Disk;

use super::backups::back_up;
use super::node::{BEGIN_MS, TestNode, eventually, node, node_at, node_of_release, record};
use crate::groups::coordinator::Committer;
use crate::groups::offsets::Offset;
use crate::metadata::TopicSelector;
use crate::produce::{Acks, Data, PartitionRecords, RecordSet, Request};
use crate::queues::{Action, Settle};
use crate::{Code, Error, Kind, Options, Routing};

async fn old_and_new() -> (TestNode, TestNode) {
    let old = node().await;
    old.create("letters", 1, Overrides::default()).await;
    (old, node_at(Disk::new(), BEGIN_MS + 60_000).await)
}

/// Writes a producer's first record, and returns its offset.
async fn write_first(node: &TestNode, id: u64) -> Option<u64> {
    let producer = Some(Producer { id: id.try_into().unwrap(), epoch: 0, base_sequence: 0 });
    let set = RecordSet { records: vec![record(b"x")], compression: Compression::None, producer };
    let (topic, data) = ("letters".to_owned(), Data::Records(set));
    let partitions = vec![PartitionRecords { topic, partition: 0, data }];
    let (acks, timeout) = (Acks::Quorum, Duration::from_secs(30));
    let request = Request { acks, timeout, routing: Routing::Forward, partitions };
    node.session.produce(request).unwrap().await.remove(0).unwrap().base_offset
}

async fn assert_refuses_clients(node: &TestNode, problem: &str, advice: &str) {
    let session = &node.session;
    let mut named = session.metadata(TopicSelector::ByName(vec!["letters".to_owned()])).unwrap();
    let results: [Result<(), Error>; 7] = [
        named.topics.remove(0).outcome.map(drop),
        session.metadata(TopicSelector::All).map(drop),
        session.list_topics("", "", 10).map(drop),
        session.list_groups("", 10).await.map(drop),
        session.describe_queue("jobs").await.map(drop),
        session.has_host("sales").map(drop),
        session.begin_backup().await.map(drop),
    ];
    for error in results.map(Result::unwrap_err) {
        assert!(error.kind == Kind::Unavailable && error.detail.contains(advice), "{error}");
    }
    let is_reported = || node.broker.overview().problems.iter().any(|it| it.kind.name() == problem);
    eventually("health reports the state", is_reported).await;
    assert_eq!(node.broker.is_ready(), Ok(()));
    session.list_users("", 10).unwrap();
}

#[tokio::test(start_paused = true)]
async fn neither_an_unfinished_restore_nor_a_standby_passes_for_an_empty_cluster() {
    let ((old, new), standby) = (old_and_new().await, node().await);
    let stored = back_up(&old.session).await;
    let contents = stored.contents();
    new.session.begin_restore(contents).await.unwrap();
    assert_refuses_clients(&new, "restoring", "run the same restore again").await;
    assert!(new.broker.warning().is_some());
    stored.restore(&new.session).await;
    eventually("the problem ends", || new.broker.warning().is_none()).await;

    let next = Standby {
        primary: "primary".to_owned(),
        time_ms: BEGIN_MS,
        shard_count: contents.shard_count,
        base: None,
        behind_ms_max: 0,
        complete_ms: None,
    };
    standby.session.init_producer(None).await.unwrap();
    standby.session.follow_backup(contents.backup, next, contents.feature_level).await.unwrap();
    assert_refuses_clients(&standby, "standby", "link promote").await;
    assert_eq!(standby.broker.warning(), None);
}

#[tokio::test(start_paused = true)]
async fn a_standby_follows_the_oldest_backups_only_if_its_promotion_spares_their_messages() {
    let (floor, newest) = (FeatureLevel::FLOOR, FeatureLevel::NEWEST);
    for (newest, backup_level, follows) in
        [(floor, 0, true), (floor, 2, false), (floor, 3, true), (newest, 2, true)]
    {
        let features = FeatureRange { newest, ..FeatureRange::THIS_RELEASE };
        let standby = Box::pin(node_of_release(features, Disk::new(), Options::default())).await;
        eventually("the node is ready", || standby.broker.is_ready().is_ok()).await;
        let next = Standby {
            primary: "primary".to_owned(),
            time_ms: BEGIN_MS,
            shard_count: standby.broker.with_catalog(|it| it.cluster().unwrap().shard_count),
            base: None,
            behind_ms_max: 0,
            complete_ms: None,
        };
        let followed = standby.session.follow_backup(BackupId([1; 16]), next, backup_level).await;
        assert_eq!(standby.broker.with_catalog(|it| it.standby().is_some()), follows);
        match followed {
            Ok(_) => assert!(follows),
            Err(error) => assert!(error.detail.contains("raise-feature-level"), "{error}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_producer_that_connected_before_the_restore_is_not_taken_for_a_restored_one() {
    let (old, new) = old_and_new().await;
    let (theirs, _) = old.session.init_producer(None).await.unwrap();
    assert_eq!(write_first(&old, theirs).await, Some(0));
    let (ours, _) = new.session.init_producer(None).await.unwrap();
    new.session.create_event_store("").await.unwrap();
    back_up(&old.session).await.restore(&new.session).await;
    assert_eq!(write_first(&new, ours).await, Some(1));
    assert_eq!(write_first(&new, theirs).await, Some(0), "a retry is still recognized");
    assert_eq!(new.session.init_producer(Some((ours, 0))).await, Ok((ours, 1)));
}

#[tokio::test(start_paused = true)]
async fn deleted_objects_do_not_affect_restored_ones_with_the_same_ids() {
    let (old, new) = old_and_new().await;
    new.create("letters", 1, Overrides::default()).await;
    for (node, body) in [(&old, 1), (&new, 2)] {
        node.produce("letters", 0, vec![record(b"x")]).await.unwrap();
        node.create_queue("jobs", &[]).await;
        node.send_one("jobs", vec![body]).await;
    }
    let (topic, metadata) = ("letters".to_owned(), String::new());
    let read = vec![Offset { topic, partition: 0, offset: 1, leader_epoch: None, metadata }];
    new.session.commit_offsets("test", Committer::default(), read, Routing::Forward).await.unwrap();
    let stale = new.receive_one("jobs").await.receipt;
    new.session.delete_topic("letters").await.unwrap();
    new.session.delete_queue("jobs").await.unwrap();
    back_up(&old.session).await.restore(&new.session).await;

    let delete = async |receipt| {
        let settle = Settle { receipt, action: Action::Delete, cause: None };
        let mut settled = new.session.settle("jobs", vec![settle]).await.unwrap();
        settled.remove(0).map(drop).map_err(|error| error.code)
    };
    assert_eq!(delete(stale).await, Err(Code::LEASE_ENDED));
    let group = new.session.describe_group("test", Routing::Forward).await;
    assert_eq!(group.err().map(|error| error.kind), Some(Kind::NotFound));
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert_eq!(write_first(&new, 7).await, Some(1));
    let message = new.receive_one("jobs").await;
    assert_eq!((message.body[0], delete(message.receipt).await), (1, Ok(())));
}

#[tokio::test(start_paused = true)]
async fn shards_finish_a_restore_that_was_interrupted_after_the_catalog() {
    let (old, new) = old_and_new().await;
    let stored = back_up(&old.session).await;
    let backup = stored.contents().backup;
    let early = new.session.finish_restore(backup, [(ShardId(1), 0)].into()).await;
    assert_eq!(early.unwrap_err().code, Code(291), "this must not begin a restore");
    new.session.begin_restore(stored.contents()).await.unwrap();
    for (shard, parts) in &stored.parts {
        for (number, part) in (0..).zip(parts) {
            let (key, rows) = ((*shard, number), part.rows.clone());
            new.session.restore_part(backup, key, rows, part.crc).await.unwrap();
        }
    }
    let (core, parts) = (new.broker.node(), stored.parts[&ShardId::CATALOG].len() as u64);
    let era = NewEra { era: Era::at(core.time_ms()), ..NewEra::default() };
    let finish = RestoreCommand::Finish { backup, parts, era: Some(era) };
    core.call_restore(ShardId::CATALOG, finish, Vec::new(), core.default_deadline()).await.unwrap();
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(write_first(&new, 7).await, Some(0));
    assert!(new.metric("grace_remaining_seconds") > 86_000, "the period begins with the shards");
}
