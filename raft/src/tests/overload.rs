//! Full and failed connections, and late leaders, with default settings and a paused clock.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep, timeout};

use super::pipes::{TestNode, UNLIMITED, cluster};

const SECOND: Duration = Duration::from_secs(1);

fn terms(nodes: &[TestNode]) -> Vec<u64> {
    nodes.iter().map(|node| node.shard.role().term).collect()
}

async fn store(leader: &TestNode, count: usize, bytes: usize) {
    let payload = Bytes::from(vec![7; bytes]);
    let writes = (0..count).map(|_| leader.shard.submit("x".into(), vec![payload.clone()]));
    timeout(SECOND * 60, try_join_all(writes)).await.unwrap().unwrap();
}

/// Returns the milliseconds until another node than the first is ready to lead.
async fn failover_ms(nodes: &[TestNode]) -> u128 {
    let started = Instant::now();
    while !nodes[1..].iter().any(|node| node.shard.role().ready) {
        assert!(started.elapsed() < SECOND * 60, "the leader was not replaced");
        sleep(Duration::from_millis(10)).await;
    }
    started.elapsed().as_millis()
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_takes_longer_than_every_timeout_is_sent_once_without_an_election() {
    let nodes = cluster(3).await;
    let (before, started) = (terms(&nodes), Instant::now());
    nodes[0].set_rates(UNLIMITED, 500_000);
    store(&nodes[0], 1, 10_000_000).await;
    assert!((20..25).contains(&started.elapsed().as_secs()), "{:?}", started.elapsed());
    assert_eq!(terms(&nodes), before);
    assert!(nodes[0].raft.send_delays().iter().all(|(_, delay)| *delay > SECOND));
}

#[tokio::test(start_paused = true)]
async fn a_transfer_on_a_full_link_takes_one_election_and_no_time_without_a_lease() {
    let nodes = cluster(3).await;
    let term = nodes[0].shard.role().term;
    nodes[0].set_rates(UNLIMITED, 1_000_000);
    let payload = Bytes::from(vec![7; 1_000_000]);
    (0..20).for_each(|_| drop(nodes[0].shard.submit("x".into(), vec![payload.clone()])));
    sleep(SECOND * 2).await;
    nodes[0].shard.transfer_leader(nodes[2].shard.replica()).await.unwrap();
    sleep(SECOND * 2).await;
    assert!(nodes[0].shard.lease_holds());
    assert!(failover_ms(&nodes).await < 4_000);
    assert_eq!((nodes[2].shard.role().leads, nodes[2].shard.role().term), (true, term + 1));
}

#[tokio::test(start_paused = true)]
async fn a_late_leader_loses_its_lease_but_not_its_term() {
    for count in [3, 5] {
        let nodes = cluster(count).await;
        let before = terms(&nodes);
        for _ in 0..5 {
            nodes[0].set_rates(0, 0);
            sleep(Duration::from_millis(270)).await;
            assert!(!nodes[0].shard.lease_holds());
            sleep(Duration::from_millis(1_200)).await;
            nodes[0].set_rates(UNLIMITED, UNLIMITED);
            sleep(SECOND).await;
            assert!(nodes[0].shard.lease_holds());
        }
        assert_eq!(terms(&nodes), before);
    }
}

#[tokio::test(start_paused = true)]
async fn late_responses_keep_the_quorum_but_give_no_lease() {
    let nodes = cluster(3).await;
    let before = terms(&nodes);
    // A heartbeat takes 400 to 800 ms at this rate.
    nodes[0].set_rates(1, UNLIMITED);
    sleep(SECOND).await;
    for _ in 0..1_000 {
        assert!(!nodes[0].shard.lease_holds() && nodes[0].shard.keeps_leading());
        sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(terms(&nodes), before);
}

#[tokio::test(start_paused = true)]
async fn a_silent_leader_is_replaced_after_the_patience() {
    let nodes = cluster(3).await;
    nodes[0].set_rates(0, UNLIMITED);
    let ms = failover_ms(&nodes).await;
    assert!((1_700..3_000).contains(&ms), "{ms} ms");
}

#[tokio::test(start_paused = true)]
async fn followers_have_no_patience_with_a_stopped_node_or_replica() {
    let nodes = cluster(3).await;
    nodes[0].raft.shutdown().await;
    assert!(failover_ms(&nodes).await < 1_100);
    let nodes = cluster(3).await;
    nodes[0].shard.quarantine("test").await;
    assert!(failover_ms(&nodes).await < 1_500);
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_heartbeats_pass_without_its_entries_is_replaced() {
    let nodes = cluster(3).await;
    nodes[0].set_rates(UNLIMITED, 0);
    let _write = nodes[0].submit();
    let ms = failover_ms(&nodes).await;
    assert!((4_000..8_000).contains(&ms), "{ms} ms");
}

#[tokio::test(start_paused = true)]
async fn catching_up_from_the_log_obeys_the_copy_rate_until_the_quorum_needs_it() {
    let nodes = cluster(3).await;
    let connect_to = |peers: &[usize]| {
        let ids = peers.iter().map(|at| nodes[*at].raft.node());
        nodes[0].raft.set_peers(&ids.map(|id| (id, id.0.to_string())).collect());
    };
    nodes[0].raft.0.source.throttle(Some(1_000_000));
    connect_to(&[1]);
    store(&nodes[0], 30, 1_000_000).await;
    connect_to(&[1, 2]);
    sleep(SECOND * 10).await;
    let lag = nodes[0].shard.applied().0 - nodes[2].shard.status().last.0;
    assert!((15..=27).contains(&lag), "{lag} entries behind");
    connect_to(&[2]);
    timeout(SECOND * 2, nodes[0].write()).await.unwrap();
}
