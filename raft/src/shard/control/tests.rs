//! Membership tests on three in-memory nodes with real connections.

use futures_util::FutureExt as _;
use kontiki_storage::id::{NodeId, ShardId};
use kontiki_storage::memory::Disk;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use super::*;
use crate::node::RaftNode;
use crate::tests;
use crate::tests::pipes::{self, UNLIMITED};

const SHARD: ShardId = ShardId(1);
const ONE: ReplicaId = ReplicaId(1 << 32 | 1);
const TWO: ReplicaId = ReplicaId(2 << 32 | 1);
const THREE: ReplicaId = ReplicaId(3 << 32 | 1);

/// Starts a node with an empty replica.
async fn start_node(
    replica: ReplicaId,
    listener: TcpListener,
    peers: &BTreeMap<NodeId, String>,
) -> (RaftNode, Shard) {
    let node = tests::serve(tests::config(replica.node(), &Disk::new()), listener, peers);
    let shard = node.create_replica(SHARD, replica).await.unwrap();
    (node, shard)
}

/// Retries a membership change while an earlier one is in progress.
async fn retry_change(
    change: impl AsyncFn() -> Result<(), ControlError>,
) -> Result<(), ControlError> {
    loop {
        let changed = change().await;
        if !matches!(changed, Err(ControlError::Rejected(_))) {
            return changed;
        }
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
}

fn assert_ok_or_not_leader(changed: Result<(), ControlError>) {
    assert!(matches!(changed, Ok(()) | Err(ControlError::NotLeader { .. })), "{changed:?}");
}

#[tokio::test(start_paused = true)]
async fn outgoing_leader_accepts_a_new_change_during_joint_consensus() {
    let nodes = pipes::cluster(3).await;
    let (shard, successor) = (&nodes[0].shard, &nodes[2].shard);
    shard.change_voters([ONE].into(), true).await.unwrap();
    // Start a change and abandon it before the second step of joint consensus.
    assert!(shard.change_voters([TWO].into(), false).now_or_never().is_none());
    // This change removes the leader from the voters, so it may lose leadership before or after it
    // responds.
    assert_ok_or_not_leader(
        retry_change(async || shard.change_voters([THREE].into(), false).await).await,
    );
    let mut role = successor.watch();
    timeout(Duration::from_secs(30), role.wait_for(|role| role.ready)).await.unwrap().unwrap();
    assert_eq!((successor.status().voters, successor.status().learners), (vec![THREE], vec![]));
    let rejected = retry_change(async || shard.add_learner(ONE).await).await;
    assert!(matches!(rejected, Err(ControlError::NotLeader { .. })), "{rejected:?}");
}

/// Two leaders could otherwise end one joint configuration in different ways, and then each find a
/// quorum without the other's commits.
#[tokio::test(start_paused = true)]
async fn a_leader_changes_no_membership_before_it_has_committed_in_its_term() {
    const WAIT: Duration = Duration::from_secs(30);
    let nodes = pipes::cluster(4).await;
    let [a, b, c, d] = &nodes[..] else { unreachable!() };
    let voters = |nodes: &[pipes::TestNode]| nodes.iter().map(|it| it.shard.replica()).collect();
    a.shard.change_voters(voters(&nodes[..3]), true).await.unwrap();
    // A move from ABC to BCD stops in the joint configuration.
    assert!(a.shard.change_voters(voters(&nodes[1..]), true).now_or_never().is_none());
    sleep(Duration::from_secs(1)).await;
    assert_eq!(b.shard.status().voters.len(), 4);

    // A cancels the move, but cannot replicate that. B gets C's vote, but cannot send it entries.
    nodes.iter().for_each(|node| node.set_rates(0, 0));
    b.set_rates_to(c, UNLIMITED, 0);
    b.set_rates_to(d, UNLIMITED, UNLIMITED);
    assert!(a.shard.change_voters(voters(&nodes[..3]), true).now_or_never().is_none());
    timeout(WAIT, b.shard.watch().wait_for(|role| role.leads)).await.unwrap().unwrap();
    sleep(Duration::from_millis(100)).await;
    // Any change would also complete the move, after which B and D are a quorum.
    let added = timeout(WAIT, b.shard.add_learner(ReplicaId::new(NodeId(5), 1))).await.unwrap();
    let acknowledged = timeout(Duration::from_secs(1), b.write()).await.ok();

    b.set_rates(0, 0);
    a.set_rates_to(c, UNLIMITED, UNLIMITED);
    let later = timeout(WAIT, a.write()).await.expect("A and C are a quorum of ABC");
    assert!(acknowledged.is_none_or(|it| it.index < later.index), "B's write was lost");
    assert!(matches!(added, Err(ControlError::Rejected(_))), "{added:?}");
}

#[tokio::test(start_paused = true)]
async fn only_a_change_of_several_voters_uses_joint_consensus() {
    let nodes = pipes::cluster(4).await;
    let leader = &nodes[0];
    for (voters, entries) in [(&[0, 1, 2][..], 1), (&[0, 1, 3], 2), (&[0, 1, 2, 3], 1)] {
        let before = leader.shard.applied().0;
        let voters = voters.iter().map(|index| nodes[*index].shard.replica()).collect();
        leader.shard.change_voters(voters, true).await.unwrap();
        assert_eq!(leader.shard.applied().0 - before, entries);
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_of_a_deposed_leader_returns_an_index_that_exists() {
    const WAIT: Duration = Duration::from_secs(30);
    let nodes = pipes::cluster(3).await;
    let [a, b, c] = &nodes[..] else { unreachable!() };
    for follower in [b, c] {
        follower.shard.0.raft.runtime_config().elect(false);
    }
    // A's entries reach nobody, so its transfer fails, and it leads again without being ready.
    let term = a.shard.role().term;
    a.set_rates(UNLIMITED, 0);
    for _ in 0..3 {
        drop(a.submit());
        sleep(Duration::from_millis(20)).await;
    }
    a.shard.transfer_leader(b.shard.replica()).await.unwrap();
    let mut role = a.shard.watch();
    timeout(WAIT, role.wait_for(|role| role.leads && role.term > term)).await.unwrap().unwrap();
    let shard = a.shard.clone();
    let read = tokio::spawn(async move { shard.read_index().await });
    sleep(Duration::from_millis(200)).await;
    let awaited = a.shard.status().last;

    // B replaces those entries by fewer.
    a.set_rates(0, 0);
    sleep(Duration::from_millis(500)).await;
    b.shard.0.raft.trigger().elect(false).await.unwrap();
    let index = timeout(WAIT, read).await.unwrap().unwrap().unwrap();
    assert!(index < awaited);
    assert_eq!(index, b.shard.applied());
}

#[tokio::test]
async fn no_replica_outlives_the_shutdown_of_its_node() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (node, _) = start_node(ONE, listener, &BTreeMap::new()).await;
    let create = |shard| node.create_replica(ShardId(shard), ONE);
    let (created, (), late) = tokio::join!(create(2), node.shutdown(), create(3));
    let initialized = created.unwrap().0.raft.is_initialized().await;
    assert!(matches!(initialized, Err(openraft::errors::Fatal::Stopped)), "{initialized:?}");
    assert!(matches!(late, Err(ControlError::Stopped)));
    assert!(node.open_replicas().await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_replica_is_erased_only_after_its_state_machine_has_ended() {
    let node = tests::start(tests::config(ONE.node(), &Disk::new()));
    let shard = node.create_replica(SHARD, ONE).await.unwrap();
    let (done, mut finished) = tokio::sync::oneshot::channel();
    let work = async move {
        tokio::time::sleep(std::time::Duration::from_secs(60)).await;
        let _ = done.send(());
    };
    shard.0.raft.external_state_machine_request(move |_| Box::pin(work)).await.unwrap();
    node.drop_replica(SHARD, ONE).await.unwrap();
    assert_eq!(finished.try_recv(), Ok(()));
}

#[tokio::test]
async fn a_canceled_quarantine_still_stops_the_replica() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (node, shard) = start_node(ONE, listener, &BTreeMap::new()).await;
    node.initialize(SHARD, &[ONE]).await.unwrap();
    shard.watch().wait_for(|role| role.ready).await.unwrap();
    assert!(shard.quarantine("a corrupt row").now_or_never().is_none());
    // Later calls must fail instead of panicking.
    while shard.0.raft.trigger().heartbeat().await.is_ok() {
        tokio::task::yield_now().await;
    }
    shard.watch().wait_for(|role| !role.ready).await.unwrap();
}

/// A leader sends entries before they are synced. In its old term, it could replace those that it
/// has lost with different ones of the same log id.
#[tokio::test(start_paused = true)]
async fn a_restarted_leader_leads_only_in_a_new_term() {
    let disk = Disk::new();
    let node = tests::start(tests::config(ONE.node(), &disk));
    let term = tests::lead(&node, SHARD).await.role().term;

    let restarted = tests::start(tests::config(ONE.node(), &disk.copy()));
    restarted.open_replicas().await.unwrap();
    let shard = restarted.shard(SHARD).unwrap();
    shard.watch().wait_for(|role| role.ready).await.unwrap();
    assert!(shard.role().term > term);
}
