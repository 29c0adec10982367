//! Adding shards to a running cluster, and restoring the backup of such a cluster.

use std::time::Duration;

use kontiki_state::catalog::plan;
use kontiki_state::settings::Overrides;
use kontiki_storage::id::{NodeId, ShardId};

use super::backups::back_up;
use super::cluster::three_nodes;
use super::groups::offset;
use super::node::{TestNode, eventually, node, record};
use crate::cluster::AddShards;
use crate::groups::coordinator::Committer;
use crate::{Code, Kind, Options, Routing};

/// Enough groups that some would map to another shard if the added ones counted.
const GROUPS: u64 = 12;

async fn commit_offsets(node: &TestNode) {
    for number in 0..GROUPS {
        let (group, offsets) = (format!("group-{number}"), vec![offset(0, number)]);
        let committer = Committer::default();
        node.session.commit_offsets(&group, committer, offsets, Routing::Forward).await.unwrap();
    }
}

async fn check_offsets(node: &TestNode) {
    for number in 0..GROUPS {
        let group = format!("group-{number}");
        let found = node.session.committed_offsets(&group, None, Routing::Forward).await.unwrap();
        let offsets: Vec<_> = found.into_iter().map(|one| Some(one.committed?.offset)).collect();
        assert_eq!(offsets, [Some(number)], "{group}");
    }
    let listed = node.session.list_groups("", 0).await.unwrap();
    assert_eq!(listed.groups.len() as u64, GROUPS);
}

fn shard_of(node: &TestNode, topic: &str, partition: u32) -> u32 {
    node.broker.node().catalog.locate(topic, partition).unwrap().shard.0
}

#[tokio::test(start_paused = true)]
async fn added_shards_take_new_partitions_and_groups_survive_a_restore() {
    let old = node().await;
    old.create("orders", 2, Overrides::default()).await;
    commit_offsets(&old).await;
    assert_eq!(old.session.add_shards(5).await, Ok(5));
    old.create("later", 3, Overrides::default()).await;
    assert_eq!([0, 1, 2].map(|partition| shard_of(&old, "later", partition)), [3, 4, 5]);
    old.produce("later", 2, vec![record(b"first")]).await.unwrap();
    check_offsets(&old).await;
    let stored = back_up(&old.session).await;

    let new = node().await;
    let refused = new.session.begin_restore(stored.contents()).await.unwrap_err();
    assert!(refused.detail.contains("`kontiki cluster add-shards --total 5`"), "{refused}");
    new.session.add_shards(5).await.unwrap();
    new.session.begin_restore(stored.contents()).await.unwrap();
    assert!(new.session.add_shards(6).await.is_err(), "the restore could not finish");
    stored.restore(&new.session).await;
    assert_eq!(new.session.add_shards(7).await, Ok(7));
    check_offsets(&new).await;
    let written = new.produce("later", 2, vec![record(b"second")]).await.unwrap();
    assert_eq!(written.base_offset, Some(1));
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_a_repeat_and_a_decrease_change_nothing() {
    let node = node().await;
    for (per_node, dry_run, expected) in
        [(9, true, (9, 7)), (4, false, (4, 2)), (4, false, (4, 0)), (1, false, (4, 0))]
    {
        let request = AddShards { total: 0, per_node, dry_run };
        let added = node.session.add_shards_with(request).await.unwrap();
        assert_eq!((added.total, added.shards.len()), expected);
    }
    let refused = node.session.add_shards(3).await.unwrap_err();
    assert_eq!((refused.kind, refused.code), (Kind::Invalid, Code::SHARD_COUNT));
    assert_eq!(node.session.describe_cluster().await.unwrap().shards.len(), 1 + 4);
}

#[tokio::test]
async fn a_node_that_missed_the_growth_gets_its_replicas() {
    let cluster = three_nodes(Options::default()).await;
    cluster.nodes[&1].create_queue("jobs", &[]).await;
    let away = cluster.follower("jobs");
    let id = away.session.node().0;
    cluster.cut(id);
    assert_eq!(cluster.nodes[&(id % 3 + 1)].session.add_shards(6).await, Ok(6));
    cluster.heal(id);
    eventually("the node has a working replica of every shard", || {
        let replicas = away.broker.shard_statuses();
        replicas.len() == 1 + 6 && replicas.iter().all(|replica| replica.voters.len() == 3)
    })
    .await;
}

#[tokio::test]
async fn a_repeat_moves_the_leaders_of_added_shards() {
    let cluster = three_nodes(Options::default()).await;
    let (session, node) = (&cluster.nodes[&1].session, cluster.nodes[&1].broker.node());
    session.add_shards(4).await.unwrap();
    let shard = ShardId(4);
    let preferred = node.catalog.read(plan::leader_preferences)[&shard];
    let other = NodeId(preferred.0 % 3 + 1);
    // Transfers are best effort. The attempts end long before leaders move by themselves.
    for to in [other, preferred] {
        let mut attempts = 0..100;
        while node.router.leader(shard) != Some(to) {
            assert!(attempts.next().is_some(), "node {to} does not lead");
            if to == preferred {
                session.add_shards(4).await.unwrap();
            } else {
                let _ = session.transfer_leadership(shard, to).await;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}
