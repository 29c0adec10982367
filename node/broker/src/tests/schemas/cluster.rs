//! Concurrent changes, failovers and backups.

use futures_util::future::{join, join_all};
use kontiki_storage::id::ShardId;
use kontiki_storage::memory::Disk;

use super::{code, converter, level, order, record, register};
use crate::schemas::{Compatibility, SchemaKey, Selector};
use crate::testing::eventually;
use crate::tests::backups::back_up;
use crate::tests::cluster::three_nodes;
use crate::tests::node::{BEGIN_MS, node, node_at};
use crate::{Code, Options};

#[tokio::test(start_paused = true)]
async fn of_two_concurrent_registrations_that_conflict_one_fails() {
    let node = node().await;
    let session = &node.session;
    register(session, "s", order(&["a:int"])).await.unwrap();
    let (one, other) = join(
        register(session, "s", order(&["a:int", "b:int=0"])),
        register(session, "s", order(&["a:int", "b:boolean=true"])),
    )
    .await;
    let failures: Vec<Code> = [code(one), code(other)].into_iter().flatten().collect();
    assert_eq!(failures, [Code::INCOMPATIBLE_SCHEMA]);
    assert_eq!(session.list_schema_versions("s", true).await.unwrap().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn concurrent_changes_that_do_not_conflict_all_succeed() {
    let node = node().await;
    let session = &node.session;
    let schemas = (0..8).map(|number| order(&[format!("f{}:int=0", number / 2).as_str()]));
    let registered = join_all(schemas.map(|schema| register(session, "s", schema))).await;
    let mut ids: Vec<u32> = registered.into_iter().map(|one| one.unwrap().id).collect();
    ids.dedup();
    ids.sort_unstable();
    assert_eq!(ids, [1, 2, 3, 4]);
    let latest = || session.delete_schemas("s", Some(Selector::Latest), false);
    let (one, other) = join(latest(), latest()).await;
    let mut deleted = [one.unwrap(), other.unwrap()].concat();
    deleted.sort_unstable();
    assert_eq!(deleted, [3, 4]);
}

#[tokio::test]
async fn ids_stay_unique_across_a_failover() {
    let cluster = three_nodes(Options::default()).await;
    let leader = cluster.nodes[&1].broker.node().router.leader(ShardId::CATALOG).unwrap().0;
    let (old, survivor) = (&cluster.nodes[&leader], &cluster.nodes[&(leader % 3 + 1)]);
    let first = register(&old.session, "a", record("A", &[])).await.unwrap();
    cluster.cut(leader);
    // The isolated leader may append this to its log, but cannot commit it.
    let lost = register(&old.session, "b", record("B", &[]));
    let kept = async {
        loop {
            match register(&survivor.session, "c", record("C", &[])).await {
                Ok(version) => break version,
                Err(error) => assert!(error.is_retryable(), "{error}"),
            }
        }
    };
    let heal = async {
        let version = Box::pin(kept).await;
        cluster.heal(leader);
        version
    };
    let (_, second) = join(Box::pin(lost), Box::pin(heal)).await;
    let retry = async || register(&old.session, "b", record("B", &[])).await;
    eventually("the old leader is back", async || retry().await.is_ok()).await;
    let third = retry().await.unwrap();
    let mut ids = [first.id, second.id, third.id];
    ids.sort_unstable();
    assert_eq!((ids, third.version), ([1, 2, 3], 1));
    for node in cluster.nodes.values() {
        for version in [&first, &second, &third] {
            let found = node.session.get_schema(SchemaKey::Id(version.id)).await.unwrap();
            assert_eq!(found.definition, version.definition);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_recovers_the_registry_and_reuses_no_later_id() {
    let old = node().await;
    let kept = register(&old.session, "s", order(&["a:int"])).await.unwrap();
    old.session.alter_schema_config("", level(Compatibility::Full)).await.unwrap();
    old.session.set_converter("s", converter("[]")).await.unwrap();
    let backup = back_up(&old.session).await;
    let mut lost = vec![register(&old.session, "t", record("T", &[])).await.unwrap().id];
    for minutes in [1, 2] {
        let new = node_at(Disk::new(), BEGIN_MS + minutes * 60_000).await;
        backup.restore(&new.session).await;
        let session = &new.session;
        assert_eq!(session.list_schema_versions("s", true).await, Ok(vec![kept.clone()]));
        assert_eq!(session.list_converters("s").await, Ok(vec![converter("[]")]));
        assert_eq!(session.schema_config("s").await.unwrap().compatibility, Compatibility::Full);
        let id = register(session, "u", record("U", &[])).await.unwrap().id;
        assert!(i32::try_from(id).is_ok());
        for earlier in &lost {
            let found = session.get_schema(SchemaKey::Id(*earlier)).await;
            assert_eq!(code(found), Some(Code::SCHEMA_NOT_FOUND));
        }
        lost.push(id);
    }
}
