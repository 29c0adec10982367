//! Tests with a follower that restarts without entries that it has acknowledged.

use std::time::Duration;

use kontiki_storage::id::NodeId;
use kontiki_storage::memory::Disk;
use tokio::net::TcpListener;

use super::*;
use crate::types::log_id;
use crate::{RaftNode, tests};

const SHARD: ShardId = ShardId(1);

fn replica(node: u32, incarnation: u32) -> ReplicaId {
    ReplicaId::new(NodeId(node), incarnation)
}

async fn eventually(condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), wait).await.unwrap();
}

/// Starts a node at a new address, and sets that address on the leader.
async fn start(node: u32, disk: &Disk, leader: Option<&RaftNode>) -> RaftNode {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peers = BTreeMap::from([(NodeId(node), listener.local_addr().unwrap().to_string())]);
    if let Some(leader) = leader {
        leader.set_peers(&peers);
    }
    let node = tests::serve(tests::config(NodeId(node), disk), listener, &peers);
    node.open_replicas().await.unwrap();
    node
}

/// Tests a follower that loses acknowledged entries. With `by_append`, the leader finds out from an
/// append instead of a heartbeat.
async fn lose_entries(by_append: bool) {
    let (old, new) = (replica(2, 1), replica(2, 2));
    let one = start(1, &Disk::new(), None).await;
    let leader = one.create_replica(SHARD, replica(1, 1)).await.unwrap();
    one.initialize(SHARD, &[leader.replica()]).await.unwrap();
    eventually(|| leader.role().ready).await;
    let has_all = |follower| {
        let status = leader.status();
        status.matched.contains(&(follower, status.last))
    };
    let two = start(2, &Disk::new(), Some(&one)).await;
    two.create_replica(SHARD, old).await.unwrap();
    leader.add_learner(old).await.unwrap();
    eventually(|| has_all(old)).await;
    two.shutdown().await;
    let term = leader.role().term;

    if by_append {
        leader.0.raft.runtime_config().heartbeat(false);
        leader.add_learner(replica(3, 1)).await.unwrap();
    }
    let older = Disk::new();
    let two = start(2, &older, Some(&one)).await;
    two.create_replica(SHARD, old).await.unwrap();
    eventually(|| check(&older.view(), SHARD, old).is_err()).await;
    assert_eq!(two.failed(), [(SHARD, old)]);
    two.shutdown().await;

    let two = start(2, &older, Some(&one)).await;
    assert!(two.shard(SHARD).is_none(), "the replica stays closed after a restart");
    assert_eq!(two.failed(), [(SHARD, old)]);
    two.drop_replica(SHARD, old).await.unwrap();
    two.create_replica(SHARD, new).await.unwrap();
    leader.add_learner(new).await.unwrap();
    eventually(|| has_all(new)).await;
    assert!(leader.role().ready && leader.role().term == term);
}

#[tokio::test]
async fn heartbeat_quarantines_the_follower_and_the_leader_continues() {
    lose_entries(false).await;
}

#[tokio::test]
async fn append_quarantines_the_follower_and_the_leader_continues() {
    lose_entries(true).await;
}

#[tokio::test]
async fn replica_halts_for_good_if_the_leader_lacks_its_committed_entries() {
    let (disk, other) = (Disk::new(), ShardId(2));
    let one = start(1, &Disk::new(), None).await;
    let leader = tests::lead(&one, SHARD).await;
    let two = start(2, &disk, Some(&one)).await;
    let follower = two.create_replica(SHARD, replica(2, 1)).await.unwrap();
    tests::lead(&two, other).await;
    for node in 2..8 {
        leader.add_learner(replica(node, 1)).await.unwrap();
    }
    let applied = leader.applied();
    eventually(|| follower.applied() == applied).await;
    one.shutdown().await;
    two.shutdown().await;

    // The leader returns from an older disk, and wins a later term.
    let older = Disk::new();
    let one = start(1, &older, None).await;
    tests::lead(&one, SHARD).await;
    one.shutdown().await;
    let one = start(1, &older, None).await;
    let leader = one.shard(SHARD).unwrap();
    eventually(|| leader.role().ready).await;
    leader.add_learner(replica(2, 1)).await.unwrap();

    // After the second start, the leader does not reach the replica.
    for leader in [Some(&one), None] {
        let two = start(2, &disk, leader).await;
        let follower = two.shard(SHARD).unwrap();
        eventually(|| follower.halted_at().is_some()).await;
        eventually(|| check(&disk.view(), SHARD, replica(2, 1)).unwrap() == Some(applied)).await;
        eventually(|| two.shard(other).unwrap().role().ready).await;
        assert_eq!((follower.applied(), follower.status().last), (applied, applied));
        assert!(follower.has_failed() && two.failed().is_empty(), "it must not be rebuilt");
        two.shutdown().await;
    }
}

#[test]
fn only_a_log_whose_terms_would_decrease_excludes_an_entry() {
    let excluded = |term| [9, 10, 11].map(|index| excludes(log_id(term, index), log_id(5, 10)));
    assert_eq!(excluded(4), [false, true, true]);
    assert_eq!(excluded(5), [false, false, false]);
    assert_eq!(excluded(6), [true, true, false]);
}

#[test]
fn acknowledgments_count_only_in_their_term_and_while_the_follower_is_a_member() {
    let (followers, vote) = (Followers::default(), |term| Vote::new_committed(term, 1));
    let acknowledged = followers.get(replica(2, 1));
    acknowledged.record(vote(3), Some(log_id(3, 10)));
    acknowledged.record(vote(3), None);
    assert!(followers.get(replica(2, 1)).includes(vote(3), log_id(3, 10)));
    assert!(!acknowledged.includes(vote(3), log_id(3, 11)));
    assert!(!acknowledged.includes(vote(5), log_id(3, 10)));
    drop(acknowledged);
    assert!(!followers.get(replica(2, 1)).includes(vote(3), log_id(3, 10)));
}
