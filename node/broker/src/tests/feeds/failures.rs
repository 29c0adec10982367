//! A feed copies each record once, also when its node fails, or leaves a unit of work unfinished.

use kontiki_state::filter::{FilterText, Language};
use kontiki_state::partition::transaction::AdvancePosition;
use kontiki_state::partition::{Position, PositionKey, read};
use kontiki_state::transaction::{Command, Decider, Participant, Step, Write};
use kontiki_storage::id::ShardId;
use kontiki_storage::memory::{CrashRetention, Disk};

use super::*;
use crate::Options;
use crate::tests::backups::back_up;
use crate::tests::cluster::three_nodes;
use crate::tests::node::{BEGIN_MS, node_at};
use crate::transactions::{Decision, TransactionId};

#[tokio::test(start_paused = true)]
async fn a_feed_pauses_at_a_record_on_which_its_filter_reaches_a_limit() {
    let node = node_with_queue(&[]).await;
    let deep = format!("{}{}", "[".repeat(200), "]".repeat(200));
    let records = ["[1]", deep.as_str(), "[2]"].map(|value| record(value.as_bytes()));
    node.produce("t", 0, records.to_vec()).await.unwrap();
    let mut feed = pattern_feed("t");
    let text = "size(body) == 1".to_owned();
    feed.subscription.filter = Some(FilterText { language: Language::Cel, text });
    node.session.create_feed(feed).await.unwrap();
    let paused = wait_for(&node, |it| it.error.contains("--partition 0 --offset 1")).await;
    assert!(paused.error.contains("resource limit"), "{}", paused.error);
    assert_eq!(take_bodies(&node, 1).await, ["[1]"]);
    assert_nothing_follows(&node).await;
    node.session.skip_feed_record("f", "t", 0, 1).await.unwrap();
    assert_eq!(take_bodies(&node, 1).await, ["[2]"]);
}

fn position_key(node: &TestNode) -> (ShardId, PositionKey) {
    let catalog = &node.broker.node().catalog;
    let location = catalog.locate("t", 0).unwrap();
    let subscription = catalog.read(|catalog| catalog.subscription_named("f").unwrap().id);
    (location.shard, PositionKey { partition: location.partition, subscription })
}

fn stored_position(node: &TestNode, (shard, key): (ShardId, PositionKey)) -> Option<Position> {
    let (view, space) = node.broker.node().raft.shard(shard).unwrap().view();
    read::position(view.as_ref(), space, key.partition, key.subscription).unwrap()
}

/// Starts a feed and copies one record. Then acts as a former leader that stages the position
/// after the next record, decides if `is_committed`, and disappears.
async fn node_with_abandoned_unit(is_committed: bool) -> TestNode {
    let node = node_with_feed(&[]).await;
    produce(&node, "t", 0..1).await;
    assert_eq!(take_bodies(&node, 1).await, ["0"]);
    wait_for(&node, |it| it.offset == 1).await;
    let (core, (shard, key)) = (node.broker.node(), position_key(&node));
    let (id, deadline_ms) = (TransactionId::new(shard, [0xee; 12]), core.time_ms() + 1_000);
    let participants = vec![Participant { shard, has_outputs: false, has_inputs: true }];
    let writes =
        vec![Write::Position(AdvancePosition { key, expected: Some(1), offset: 2, skipped: None })];
    let mut steps = vec![
        Step::Begin { id, deadline_ms, participants, key: None, open_max: 10 },
        Step::Stage { id, deadline_ms, piece: Some(0), writes, staged_bytes_max: None },
    ];
    let decide = Step::Decide { id, decision: Decision::Commit, by: Decider::Proposer };
    steps.extend(is_committed.then_some(decide));
    let deadline = core.default_deadline();
    let reply = core.call_transaction(shard, Command { steps }, Vec::new(), deadline).await;
    assert_eq!(reply.unwrap().refusal, None);
    node
}

#[tokio::test(start_paused = true)]
async fn copying_continues_from_the_outcome_of_an_abandoned_unit() {
    for (is_committed, expected) in [(true, texts(2..4)), (false, texts(1..4))] {
        let node = Box::pin(node_with_abandoned_unit(is_committed)).await;
        produce(&node, "t", 1..4).await;
        assert_eq!(take_bodies(&node, expected.len()).await, expected);
        assert_nothing_follows(&node).await;
    }
}

#[tokio::test(start_paused = true)]
async fn deleting_a_feed_waits_for_its_unfinished_unit_and_ends_the_copying() {
    let node = Box::pin(node_with_abandoned_unit(false)).await;
    let key = position_key(&node);
    assert!(stored_position(&node, key).unwrap().pinned_by.is_some());
    node.session.delete_subscription("f").await.unwrap();
    assert_eq!(stored_position(&node, key), None);
    produce(&node, "t", 1..4).await;
    assert_nothing_follows(&node).await;
}

#[tokio::test(start_paused = true)]
async fn a_paused_feed_continues_after_a_power_loss_and_in_a_restored_cluster() {
    let old = node_with_feed(&[("length_max", "3"), ("overflow", "reject")]).await;
    produce(&old, "t", 0..10).await;
    wait_for(&old, |it| it.offset == 3 && !it.error.is_empty()).await;
    let backup = Box::pin(back_up(&old.session)).await;
    old.disk.faults().crash(CrashRetention::SYNCED);
    let restarted = Box::pin(node_at(old.disk.clone(), BEGIN_MS)).await;
    let restored = Box::pin(node_at(Disk::new(), BEGIN_MS + 60_000)).await;
    Box::pin(backup.restore(&restored.session)).await;
    for node in [restarted, restored] {
        assert_eq!(take_bodies(&node, 10).await, texts(0..10));
        assert_nothing_follows(&node).await;
    }
}

#[tokio::test]
async fn a_new_leader_continues_and_every_node_reports_a_pause() {
    let cluster = Box::pin(three_nodes(Options::default())).await;
    let first = &cluster.nodes[&1];
    first.create("t", 1, Overrides::default()).await;
    first.create_queue("q", &[("length_max", "20"), ("overflow", "reject")]).await;
    first.session.create_topic_feed(topic_feed()).await.unwrap();
    produce(first, "t", 0..60).await;
    for node in cluster.nodes.values() {
        wait_for(node, |it| it.error.contains("is full")).await;
    }
    let (leader, node) = (cluster.leader("t"), cluster.follower("t"));
    cluster.cut(leader);
    wait_for(node, |it| it.offset == 20 && it.error.contains("is full")).await;
    eventually("the queue responds", async || node.session.describe_queue("q").await.is_ok()).await;
    assert_eq!(take_bodies(node, 60).await, texts(0..60));
    wait_for(node, |it| it.offset == 60).await;
    assert!(node.receive("q", 1, 0).await.is_empty());
}
