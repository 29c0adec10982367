//! Tests that a restarted follower keeps its promise to the leader not to vote for another
//! candidate for a fixed time.

use kontiki_storage::engine::Engine as _;
use kontiki_storage::id::{NodeId, ShardId};
use kontiki_storage::memory::{CrashRetention, Device, Disk, MemoryEngine};
use tonic::transport::{Channel, Endpoint};

use super::*;
use crate::clocks::Clocks;
use crate::host::Dialer;
use crate::node::{RaftNode, RaftNodeConfig};
use crate::types::LeaderId;
use crate::{Metrics, Options, codec, tests};

const SHARD: ShardId = ShardId(1);
const OWN: ReplicaId = ReplicaId(1 << 32 | 1);
const LEADER: ReplicaId = ReplicaId(2 << 32 | 1);
const OTHER: ReplicaId = ReplicaId(3 << 32 | 1);

struct UnreachableDialer;

impl Dialer for UnreachableDialer {
    fn dial(&self, _: &str) -> Channel {
        Endpoint::from_static("http://[::1]:1").connect_lazy()
    }
}

/// Creates a disk that holds one replica with the given stored vote.
fn disk(vote: Vote) -> Disk {
    let disk = Disk::new();
    let mut rows = WriteBatch::new();
    let replica = Bytes::copy_from_slice(&OWN.0.to_be_bytes());
    rows.put(Family::State, key::replica(SHARD), replica);
    rows.put(Family::Log, key::raft_vote(SHARD), codec::encode_vote(&vote));
    MemoryEngine::open(&disk).write(rows).unwrap();
    disk
}

fn vote(term: u64, of: ReplicaId, committed: bool) -> Vote {
    Vote { leader_id: LeaderId { term, voted_for: of.0 }, committed }
}

/// Simulates a crash and starts the node again.
async fn start(disk: &Disk, promise_ms: u64) -> RaftNode {
    disk.faults().crash(CrashRetention::ALL);
    let options = Options {
        election_timeout_ms_min: promise_ms,
        election_timeout_ms_max: promise_ms + 40,
        ..Options::default()
    };
    let parts = tests::config(NodeId(1), disk);
    let node =
        tests::start(RaftNodeConfig { options, dialer: Arc::new(UnreachableDialer), ..parts });
    node.open_replicas().await.unwrap();
    node
}

/// Starts a node and requests its vote for `candidate`. Returns the milliseconds until the vote is
/// granted.
async fn granted_after(disk: &Disk, promise_ms: u64, candidate: ReplicaId, transfer: bool) -> u128 {
    let started = Instant::now();
    let node = start(disk, promise_ms).await;
    let mut request = VoteRequest::new(vote(9, candidate, false), None);
    request.leadership_transfer_from = transfer.then(|| vote(5, LEADER, true));
    let shard = node.shard(SHARD).unwrap();
    // openraft denies a vote request that arrives at the very instant it starts, so wait briefly.
    tokio::time::sleep(Duration::from_millis(1)).await;
    let response = shard.vote(request, false).await.unwrap();
    assert!(response.vote_granted);
    let after = started.elapsed().as_millis();
    node.shutdown().await;
    after
}

#[tokio::test(start_paused = true)]
async fn restarted_follower_withholds_its_vote_until_the_promise_expires() {
    let followed = || disk(vote(5, LEADER, true));
    let after = granted_after(&followed(), 1_000, OTHER, false).await;
    assert!((1_000..1_100).contains(&after), "{after} ms");
    let free = [
        ("the former leader is the candidate", followed(), LEADER, false),
        ("leadership transfer", followed(), OTHER, true),
        ("the stored vote was never committed", disk(vote(5, LEADER, false)), OTHER, false),
    ];
    for (case, disk, candidate, transfer) in free {
        let after = granted_after(&disk, 1_000, candidate, transfer).await;
        assert!(after < 100, "{case}: {after} ms");
    }
    let led = vote(5, OWN, true);
    assert_eq!(VotePromise::from_vote(Some(&led), OWN, Instant::now()), None);
}

/// A refusal would cost the candidate an election timeout.
#[tokio::test(start_paused = true)]
async fn restarted_follower_delays_pre_votes_instead_of_refusing_them() {
    for candidate in [LEADER, OTHER] {
        let node = start(&disk(vote(5, LEADER, true)), 300).await;
        let request = VoteRequest::new(vote(6, candidate, false), None);
        assert!(node.shard(SHARD).unwrap().vote(request, true).await.unwrap().vote_granted);
    }
}

#[tokio::test(start_paused = true)]
async fn restarted_follower_campaigns_only_after_its_promise_even_on_a_slow_disk() {
    for sync_ms in [0, 1_000] {
        let disk = disk(vote(5, LEADER, true));
        let node = start(&disk, 5_000).await;
        disk.faults().set_sync_delay(Device::Rows, Duration::from_millis(sync_ms));
        node.probe_disk();
        let raft = &node.shard(SHARD).unwrap().0.raft.clone();
        tokio::time::sleep(Duration::from_secs(4)).await;
        assert!(!raft.runtime_config().is_elect_enabled(), "{sync_ms}");
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert!(raft.runtime_config().is_elect_enabled(), "{sync_ms}");
    }
}

#[tokio::test(start_paused = true)]
async fn promise_keeps_its_duration_after_the_setting_is_lowered() {
    let disk = disk(vote(5, LEADER, true));
    start(&disk, 3_000).await.shutdown().await;
    // After a restart, a follower withholds its vote for as long as it had promised the leader.
    // Lowering that time from 3 s to 300 ms must not shorten the earlier promise, even across two
    // restarts.
    start(&disk, 300).await.shutdown().await;
    let node = start(&disk, 300).await;
    let started_at = Instant::now();
    let shard = node.shard(SHARD).unwrap();
    let request = VoteRequest::new(vote(9, OTHER, false), None);
    assert!(shard.vote(request.clone(), true).await.unwrap().vote_granted);
    assert!(started_at.elapsed() >= Duration::from_millis(2_900));
    // The 3 s in which the node had promised not to vote are over. The next restart uses the new
    // setting of 300 ms.
    tokio::time::sleep(Duration::from_millis(100)).await;
    node.shutdown().await;
    let after = granted_after(&disk, 300, OTHER, false).await;
    assert!((300..400).contains(&after), "{after} ms");
}

#[tokio::test(start_paused = true)]
async fn leader_lease_uses_the_shortest_promise() {
    let options = Options { election_timeout_ms_min: 2_000, ..Options::default() };
    let clocks = Clocks::new(NodeId(1), Arc::new(|| 0), &options, Metrics::default());
    let intake = crate::shard::Admission::new(NodeId(1), &options);
    let supervisor = crate::supervisor::Supervisor::new(Arc::new(|it| panic!("{it}")), intake);
    let links = crate::link::Links::new(
        NodeId(1),
        Arc::new(UnreachableDialer),
        clocks,
        supervisor,
        &options,
    );
    let peers = [2, 3].map(|node| (NodeId(node), format!("n{node}:1")));
    links.set_peers(&peers.into());
    let promised = |node, promise_ms| {
        links.set_peer_promise(&links.get(NodeId(node)).unwrap(), promise_ms);
        links.lease().as_millis()
    };
    assert_eq!(links.lease().as_millis(), 1_800);
    assert_eq!(promised(2, 1_000), 900);
    assert_eq!(promised(3, 3_000), 900);
    assert_eq!(promised(2, 5_000), 1_800);
}
