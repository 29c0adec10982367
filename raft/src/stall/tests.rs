//! Nodes with hanging or slow disks, on in-memory connections and a paused clock.

use tokio::time::{sleep, timeout};

use super::*;
use crate::tests::pipes::{TestNode, cluster};
use crate::{ProposeError, RaftNode, ReadError};

/// How long the disk hangs in these tests.
const HANG: Duration = Duration::from_secs(300);
const SOON: Duration = Duration::from_secs(10);

/// Spawns a task that tells each node with a stalled disk which nodes have a working disk, as the
/// cluster service does.
fn exchange_disk_states(nodes: &[TestNode]) {
    let all: Vec<RaftNode> = nodes.iter().map(|node| node.raft.clone()).collect();
    tokio::spawn(async move {
        loop {
            for stalled in all.iter().filter(|node| node.is_disk_stalled()) {
                all.iter().for_each(RaftNode::probe_disk);
                let responsive = all.iter().filter(|node| node.is_disk_responsive());
                stalled.set_responsive_peers(responsive.map(RaftNode::node).collect());
            }
            sleep(CHECK_INTERVAL).await;
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_stalled_leader_is_replaced_and_returns_as_a_follower() {
    let nodes = cluster(3).await;
    exchange_disk_states(&nodes);
    let stalled = &nodes[0];
    stalled.delay_syncs(Duration::from_secs(40));
    let outcome = timeout(SOON, stalled.submit()).await.expect("the command fails promptly");
    assert_eq!(outcome, Err(ProposeError::Unknown));
    sleep(Duration::from_secs(3)).await;
    let leader =
        nodes.iter().find(|node| node.shard.role().ready).expect("a new leader was elected");
    let (hint, term) = (Some(leader.shard.replica()), leader.shard.role().term);
    assert_ne!(hint, Some(stalled.shard.replica()));
    // Run long enough for several slow syncs to complete.
    for _ in 0..15 {
        timeout(SOON, leader.write()).await.expect("the other nodes accept writes");
        assert_eq!(stalled.submit().await, Err(ProposeError::NotLeader { leader: hint }));
        assert_eq!(stalled.shard.read_barrier().await, Err(ReadError::NotLeader { leader: hint }));
        sleep(SOON).await;
    }
    stalled.delay_syncs(Duration::ZERO);
    let caught_up = stalled.shard.wait_applied(leader.write().await.index);
    timeout(Duration::from_secs(60), caught_up).await.expect("the replica catches up");
    assert!(!stalled.raft.is_disk_stalled() && !stalled.shard.is_withdrawn());
    assert_eq!(leader.shard.role().term, term);
}

#[tokio::test(start_paused = true)]
async fn stalled_replica_elected_after_rejoining_steps_down_unless_needed() {
    for is_needed in [false, true] {
        let nodes = cluster(3).await;
        let (elected, options) = (&nodes[1], Options::default());
        let syncs = Arc::new(SyncMonitor::new(&options));
        syncs.start_commit(Instant::now());
        syncs.set_responsive_peers([NodeId(1), NodeId(3)].into());
        let guard = StallGuard::new(elected.shard.clone(), syncs, &options);
        let mut replaceable_since = Some(Instant::now());
        sleep(guard.election_wait + SOON).await;
        assert!(!guard.update_withdrawal(&mut replaceable_since), "the replica has rejoined");
        if is_needed {
            nodes[2].shard.quarantine("a test").await;
        }
        nodes[0].shard.transfer_leader(elected.shard.replica()).await.unwrap();
        timeout(SOON, elected.write()).await.expect("the replica is elected");
        sleep(SOON).await;
        assert_eq!(guard.update_withdrawal(&mut replaceable_since), !is_needed);
        assert_eq!(elected.shard.role().leads, is_needed);
    }
}

#[tokio::test(start_paused = true)]
async fn withdrawn_replica_does_not_campaign_after_losing_its_leader() {
    let nodes = cluster(3).await;
    let (other, withdrawn) = (&nodes[1].shard, &nodes[2].shard);
    for shard in [other, withdrawn] {
        shard.0.raft.runtime_config().elect(false);
    }
    withdrawn.0.progress.set_withdrawn(true);
    let term = withdrawn.role().term;
    nodes[0].shard.0.raft.shutdown().await.unwrap();
    sleep(SOON).await;
    withdrawn.campaign().await;
    sleep(SOON).await;
    assert_eq!(withdrawn.role().term, term);
}

#[tokio::test(start_paused = true)]
async fn follower_recovers_after_its_vote_sync_hangs_for_minutes() {
    let nodes = cluster(3).await;
    let (leader, stalled) = (&nodes[1], &nodes[2]);
    stalled.delay_syncs(HANG);
    nodes[0].shard.transfer_leader(leader.shard.replica()).await.unwrap();
    timeout(SOON, leader.write()).await.expect("the other nodes accept writes");
    sleep(SOON).await;
    assert!(stalled.shard.0.progress.is_rejecting());
    assert_eq!(stalled.shard.role().leader, Some(leader.shard.replica()));
    stalled.delay_syncs(Duration::ZERO);
    sleep(HANG).await;
    let caught_up = stalled.shard.wait_applied(leader.write().await.index);
    timeout(SOON, caught_up).await.expect("the replica catches up");
}

#[tokio::test(start_paused = true)]
async fn follower_with_a_hanging_append_sync_rejects_requests() {
    let nodes = cluster(3).await;
    let (leader, stalled) = (&nodes[0], &nodes[2]);
    stalled.delay_syncs(HANG);
    let term = leader.write().await.term;
    sleep(PENDING_MAX + SOON).await;
    assert!(stalled.shard.0.progress.is_rejecting());
    stalled.delay_syncs(Duration::ZERO);
    sleep(HANG).await;
    let last = leader.write().await;
    timeout(SOON, stalled.shard.wait_applied(last.index)).await.expect("the replica catches up");
    assert_eq!(last.term, term);
}

#[tokio::test(start_paused = true)]
async fn a_leader_stays_when_all_disks_are_slow() {
    for count in [1, 3] {
        let nodes = cluster(count).await;
        exchange_disk_states(&nodes);
        let term = nodes[0].shard.role().term;
        for node in &nodes {
            node.delay_syncs(Duration::from_secs(4));
        }
        for _ in 0..10 {
            let applied = timeout(SOON * 2, nodes[0].write()).await.expect("the write completes");
            assert_eq!(applied.term, term, "{count} nodes");
        }
        assert!(nodes[0].raft.is_disk_stalled() && !nodes[0].shard.is_withdrawn());
    }
}

/// Stops the first node. With `closes_connections`, its peers notice at once.
async fn stop_first(nodes: &[TestNode], closes_connections: bool) {
    nodes[0].shard.0.raft.shutdown().await.unwrap();
    let others = nodes[1..].iter().map(|node| node.raft.node());
    let others = others.map(|node| (node, node.0.to_string())).collect();
    for node in nodes[1..].iter().filter(|_| closes_connections) {
        node.raft.set_peers(&others);
        nodes[0].raft.set_peers(&[].into());
    }
}

async fn ready_leader(nodes: &[TestNode]) -> &TestNode {
    loop {
        if let Some(leader) = nodes.iter().find(|node| node.shard.role().ready) {
            return leader;
        }
        sleep(Duration::from_millis(5)).await;
    }
}

/// Keeps the node's log writer busy, as other shards do.
fn keep_syncing(node: &TestNode) {
    let raft = node.raft.clone();
    tokio::spawn(async move {
        loop {
            raft.probe_disk();
            sleep(Duration::from_millis(50)).await;
        }
    });
}

#[tokio::test(start_paused = true)]
async fn elections_finish_on_slow_disks_and_the_leader_stays() {
    let rows: [&[u64]; 7] = [
        // The sync times of the remaining nodes, in milliseconds.
        &[310, 310],
        &[1_000, 1_000],
        &[2_000, 2_000],
        &[1, 2_000],
        &[2_000, 1],
        &[2_000, 2_000, 2_000, 2_000],
        &[1, 400, 1_000, 2_000],
    ];
    let variants = [(false, false), (true, false), (true, true)];
    for (delays, (is_noticed, is_busy)) in rows.iter().flat_map(|row| variants.map(|it| (row, it)))
    {
        let case = format!("{delays:?}, noticed: {is_noticed}, busy: {is_busy}");
        let nodes = cluster(u32::try_from(delays.len()).unwrap() + 1).await;
        for (node, ms) in nodes[1..].iter().zip(*delays) {
            node.delay_syncs(Duration::from_millis(*ms));
            is_busy.then(|| keep_syncing(node));
        }
        stop_first(&nodes, is_noticed).await;
        let leader = timeout(SOON * 4, ready_leader(&nodes[1..])).await.expect(&case);
        let term = leader.shard.role().term;
        for _ in 0..5 {
            assert_eq!(timeout(SOON, leader.write()).await.expect(&case).term, term, "{case}");
        }
        for node in &nodes {
            node.raft.shutdown().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn simultaneous_pre_votes_do_not_split_the_vote() {
    let nodes = cluster(3).await;
    let term = nodes[0].shard.role().term;
    for node in &nodes[1..] {
        node.shard.0.raft.runtime_config().elect(false);
        node.delay_syncs(Duration::from_secs(2));
    }
    stop_first(&nodes, false).await;
    sleep(SOON).await;
    tokio::join!(nodes[1].shard.campaign(), nodes[2].shard.campaign());
    let leader = timeout(SOON * 2, ready_leader(&nodes[1..])).await.expect("one election suffices");
    assert_eq!(leader.shard.role().term, term + 1);
}

#[tokio::test(start_paused = true)]
async fn leadership_is_transferred_on_slow_disks() {
    let nodes = cluster(3).await;
    let term = nodes[0].shard.role().term;
    nodes.iter().for_each(|node| node.delay_syncs(Duration::from_secs(2)));
    nodes[0].shard.transfer_leader(nodes[1].shard.replica()).await.unwrap();
    let applied = timeout(SOON * 2, nodes[1].write()).await.expect("the target leads");
    assert_eq!(applied.term, term + 1);
}

#[tokio::test(start_paused = true)]
async fn failover_on_fast_disks_takes_little_longer_than_the_lease() {
    let nodes = cluster(3).await;
    nodes.iter().for_each(|node| node.delay_syncs(Duration::from_millis(2)));
    stop_first(&nodes, true).await;
    timeout(Duration::from_millis(400), ready_leader(&nodes[1..])).await.expect("a new leader");
}

#[tokio::test(start_paused = true)]
async fn slow_followers_keep_the_lease_valid_but_confirm_no_unsynced_entry() {
    let nodes = cluster(3).await;
    nodes[1..].iter().for_each(|node| node.delay_syncs(Duration::from_secs(2)));
    let mut pending = nodes[0].submit();
    for _ in 0..19 {
        assert!(timeout(Duration::from_millis(100), &mut pending).await.is_err());
        assert!(nodes[0].shard.lease_holds());
    }
    pending.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn read_index_covers_committed_entries_without_waiting_for_the_leaders_disk() {
    let nodes = cluster(3).await;
    let leader = &nodes[0].shard;
    nodes[0].delay_syncs(Duration::from_millis(2_500));
    let pending = nodes[0].submit();
    sleep(Duration::from_millis(500)).await;
    let index = leader.read_index().await.unwrap();
    assert!(leader.applied() < index);
    assert_eq!(leader.read_barrier().await, Ok(index));
    assert_eq!((leader.applied(), pending.await.unwrap().index), (index, index));
}

#[tokio::test(start_paused = true)]
async fn stalled_followers_do_not_renew_the_lease() {
    let nodes = cluster(3).await;
    nodes[1..].iter().for_each(|node| node.delay_syncs(HANG));
    let _pending = nodes[0].submit();
    sleep(SOON).await;
    assert!(!nodes[0].shard.lease_holds() && !nodes[0].shard.accepts_requests());
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_waits_for_its_disk_starts_no_election() {
    let nodes = cluster(3).await;
    nodes[1].shard.0.raft.runtime_config().elect(false);
    nodes[2].delay_syncs(Duration::from_secs(20));
    nodes[0].write().await;
    sleep(Duration::from_millis(100)).await;
    stop_first(&nodes, false).await;
    let term = || nodes[2].shard.0.raft.with_raft_state(|state| state.vote_ref().leader_id.term);
    let before = term().await;
    sleep(SOON).await;
    assert_eq!(timeout(CHECK_INTERVAL, term()).await, Ok(before), "it stores no vote");
    nodes[2].delay_syncs(Duration::ZERO);
    timeout(SOON * 2, nodes[2].write()).await.expect("it campaigns after the sync");
}

#[tokio::test(start_paused = true)]
async fn a_leader_returns_if_the_target_of_its_transfer_fails() {
    for accepts in [false, true] {
        let nodes = cluster(3).await;
        let term = nodes[0].shard.role().term;
        nodes[2].shard.0.raft.runtime_config().elect(false);
        if accepts {
            nodes[1].delay_syncs(HANG);
        } else {
            nodes[1].shard.quarantine("a test").await;
        }
        nodes[0].shard.transfer_leader(nodes[1].shard.replica()).await.unwrap();
        sleep(Duration::from_millis(100)).await;
        let limit = Duration::from_millis(if accepts { 1_500 } else { 500 });
        let applied = timeout(limit, nodes[0].write()).await;
        assert_eq!(applied.expect("the leader campaigns").term, term + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_does_not_take_its_leadership_back_from_a_slow_target() {
    let nodes = cluster(3).await;
    nodes[1..].iter().for_each(|node| node.delay_syncs(Duration::from_millis(400)));
    nodes[0].shard.transfer_leader(nodes[1].shard.replica()).await.unwrap();
    sleep(SOON).await;
    assert!(nodes[1].shard.role().ready);
}

/// The followers' timers start at the same heartbeat, and only their timeouts differ.
#[tokio::test(start_paused = true)]
async fn a_silent_leader_is_replaced_in_one_election() {
    for _ in 0..5 {
        let nodes = cluster(3).await;
        nodes.iter().for_each(|node| node.delay_syncs(Duration::from_millis(5)));
        let term = nodes[0].shard.role().term;
        nodes[0].set_rates(0, 0);
        for node in &nodes[1..] {
            node.set_rates_to(&nodes[0], 0, 0);
        }
        let heartbeat_at = Instant::now() - nodes[1].shard.0.progress.election.silence().unwrap();
        let leader = timeout(SOON, ready_leader(&nodes[1..])).await.expect("a new leader");
        assert_eq!(leader.shard.role().term, term + 1, "the vote was not split");
        let ms = heartbeat_at.elapsed().as_millis();
        assert!((2_000..2_100).contains(&ms), "it begins as the patience ends: {ms} ms");
        for node in &nodes {
            node.raft.shutdown().await;
        }
    }
}
