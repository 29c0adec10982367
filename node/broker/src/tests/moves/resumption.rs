//! Moves across leader changes. The rate limit allows each leader of the source one command, so a
//! move finishes only if each continues where the last one stopped. The partitions are so small
//! that the target verifies every row before a commit.

use kontiki_state::catalog::FeatureLevel;
use kontiki_state::partition::moves::{Stage, Step};
use kontiki_state::partition::{self, read};
use kontiki_state::settings::CleanupPolicy;
use kontiki_storage::id::NodeId;

use super::*;
use crate::produce::Record;
use crate::tests::cluster::{TestCluster, three_nodes_with};
use crate::tests::events_read::{STORE, append, append_all, events, sized, stream};

async fn cluster() -> TestCluster {
    let raft = kontiki_raft::Options { copy_bytes_per_second: 1, ..Default::default() };
    Box::pin(three_nodes_with(FeatureLevel::NEWEST, Options::default(), &raft)).await
}

impl Move<'_> {
    /// Waits until an attempt after `previous` has sent a command; `None` if the move is decided.
    async fn next_attempt(&self, previous: u64) -> Option<u64> {
        let attempt = || {
            let (view, space) = self.node.broker.node().raft.shard(self.target).unwrap().view();
            let state = read::partition(view.as_ref(), space, self.partition).unwrap()?;
            let (_, Stage::Incoming(it)) = state.move_stage()? else { return None };
            (it.attempt > previous && it.sequence > 0).then_some(it.attempt)
        };
        let is_decided = || self.record().is_some_and(|it| it.outcome.is_some());
        eventually("the move advances", || is_decided() || attempt().is_some()).await;
        attempt().or((!is_decided()).then_some(previous))
    }

    async fn change_leader(&self, cluster: &TestCluster, shard: ShardId) {
        // The rate limit would also apply to a follower that the next leader finds behind.
        let applied =
            |node: &TestNode| node.broker.node().raft.shard(shard).unwrap().status().applied;
        let is_level = || cluster.nodes.values().all(|it| applied(it) == applied(self.node));
        eventually("all replicas have caught up", is_level).await;
        let replica = self.node.broker.node().raft.shard(shard).unwrap();
        let (term, until) = (replica.role().term, Instant::now() + LONG);
        while replica.role().term == term {
            let leader = self.node.broker.node().router.leader(shard).map_or(0, |it| it.0);
            let transfer = self.node.session.transfer_leadership(shard, NodeId(leader % 3 + 1));
            let result = Box::pin(transfer).await;
            assert!(Instant::now() < until, "{result:?}");
            sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Moves a partition. Runs `change` after two commands; that leader never sends those changes.
async fn move_in_turns(cluster: &TestCluster, name: &str, mut change: impl AsyncFnMut()) {
    let (moved, mut attempt) = (Move::begin(&cluster.nodes[&1], name).await, 0);
    for turn in 0.. {
        let Some(next) = moved.next_attempt(attempt).await else {
            assert!(turn > 1, "the move ended before the change");
            break;
        };
        assert!(turn < 20, "the leaders copy the same rows again");
        if turn == 1 {
            Box::pin(change()).await;
            moved.change_leader(cluster, moved.target).await;
            moved.change_leader(cluster, ShardId::CATALOG).await;
        }
        attempt = next;
        moved.change_leader(cluster, moved.source).await;
    }
    assert_eq!(moved.outcome().await, MoveOutcome::Committed);
}

#[tokio::test]
async fn a_topic_loses_its_head_and_grows() {
    let cluster = &cluster().await;
    let node = &cluster.nodes[&1];
    let mut written = fill(node, 60).await;
    written.push(numbered(60, 8));
    Box::pin(move_in_turns(cluster, "t", async || {
        write(node, &written[60], Acks::Quorum, None).await.unwrap();
        let head = DeleteTarget { topic: "t".to_owned(), partition: 0, before: Some(15) };
        node.session.delete_records(vec![head]).await.unwrap().remove(0).unwrap();
    }))
    .await;
    for (offset, value) in (0..).zip(written).skip(15) {
        let page = node.fetch("t", &[(0, offset)], Duration::ZERO).await.remove(0).unwrap();
        assert_eq!(records(&page.batches)[0].2, value);
    }
}

#[tokio::test]
async fn a_compacted_topic_replaces_a_key() {
    let cluster = &cluster().await;
    let node = &cluster.nodes[&1];
    let (cleanup_policy, lookups) = (Some(CleanupPolicy::Compact), Some(true));
    Box::pin(node.create("t", 1, Overrides { cleanup_policy, lookups, ..Overrides::default() }))
        .await;
    let put = async |key, value: &[u8]| {
        let keyed = Record { key: Some(numbered(key, 2)), ..record(value) };
        node.produce("t", 0, vec![keyed]).await.unwrap();
    };
    for key in 0..9 {
        put(key, &[0; 50_000]).await;
    }
    let value_bytes = async || {
        let (topic, keys) = ("t".to_owned(), vec![numbered(3, 2)]);
        let get = crate::lookups::Get { topic, keys, bytes_max: 1 << 20, ..Default::default() };
        node.session.get_records(get).await.unwrap().remove(0).record.unwrap().value.len()
    };
    assert_eq!(value_bytes().await, 50_000);
    Box::pin(move_in_turns(cluster, "t", async || put(3, b"new").await)).await;
    assert_eq!(value_bytes().await, 3);
}

#[tokio::test]
async fn a_queue_settles_copied_messages() {
    let cluster = &cluster().await;
    let node = &cluster.nodes[&1];
    node.create_queue("q", &[]).await;
    for number in 0..6 {
        let body = numbered(number, 50_000);
        node.send("q", vec![NewMessage { body, ..NewMessage::default() }]).await;
    }
    Box::pin(move_in_turns(cluster, "q", async || {
        let receipt = node.receive("q", 1, 20_000).await.remove(0).receipt;
        let settle = Settle { receipt, action: Action::Acknowledge, cause: None };
        node.session.settle("q", vec![settle]).await.unwrap().remove(0).unwrap();
    }))
    .await;
    for number in 1..6 {
        assert_eq!(node.receive("q", 1, 20_000).await[0].body, numbered(number, 50_000));
    }
}

#[tokio::test]
async fn an_event_store_adds_rows_between_copied_ones() {
    let cluster = &cluster().await;
    let node = &cluster.nodes[&1];
    node.session.create_event_store(STORE).await.unwrap();
    node.wait_live(STORE, 0).await;
    append_all(node, (0..30).map(|number| sized(&format!("s{number}"), 10_000)).collect()).await;
    Box::pin(move_in_turns(cluster, STORE, async || append(node, "s17 s17x").await)).await;
    assert_eq!(events(node, stream("s17")).await.len(), 2);
}

#[tokio::test]
async fn a_new_leader_completes_the_switch_of_a_sealed_partition() {
    let cluster = &cluster().await;
    let node = &cluster.nodes[&1];
    let written = fill(node, 60).await;
    let moved = Move::begin(node, "t").await;
    moved.next_attempt(0).await.unwrap();
    for step in [Step::Quiesce, Step::Seal] {
        let command = partition::Command::Move { partition: moved.partition, number: 1, step };
        Box::pin(node.broker.node().call_partitions_default(moved.source, command)).await.unwrap();
    }
    moved.change_leader(cluster, moved.source).await;
    assert_eq!(moved.outcome().await, MoveOutcome::Committed);
    assert_eq!(values(node).await, written);
}
