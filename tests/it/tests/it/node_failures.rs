//! Tests killing, pausing and restarting nodes while idempotent producers write.

use std::time::Duration;

use rustix::process::Signal;

use kontiki_it::fixture::{Fixture, TOPIC};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_survive_leader_kills() {
    let mut fixture = Fixture::start("leader-killed").await;
    for _ in 0..3 {
        let leader = fixture.leader().await;
        fixture.cluster.node(leader).kill();
        fixture.wait_for_progress().await;
        fixture.cluster.node(leader).start();
        fixture.cluster.node(leader).wait_ready().await;
        fixture.wait_for_progress().await;
    }
    fixture.stop_and_verify("leader killed three times").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_survive_follower_kills() {
    let mut fixture = Fixture::start("follower-killed").await;
    for _ in 0..3 {
        let leader = fixture.leader().await;
        let follower = leader % 3 + 1;
        fixture.cluster.node(follower).kill();
        fixture.wait_for_progress().await;
        fixture.cluster.node(follower).start();
        fixture.cluster.node(follower).wait_ready().await;
        fixture.wait_for_progress().await;
    }
    fixture.stop_and_verify("a follower killed three times").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_survive_killing_all_nodes_at_once() {
    let mut fixture = Fixture::start("all-killed").await;
    for _ in 0..3 {
        // Signal all nodes first, so that none of them observes another's failure.
        for node in &fixture.cluster.nodes {
            node.signal(Signal::KILL);
        }
        for node in &mut fixture.cluster.nodes {
            node.kill();
            node.start();
        }
        fixture.cluster.wait_ready().await;
        fixture.wait_for_progress().await;
    }
    fixture.stop_and_verify("all killed at once three times").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_survive_paused_leader() {
    let mut fixture = Fixture::start("leader-stopped").await;
    let (shard, leader) = fixture.cluster.leader(TOPIC, 0).await;
    fixture.cluster.node(leader).signal(Signal::STOP);
    let stopped = tokio::time::Instant::now();
    // The other nodes continue without the paused leader.
    fixture.wait_for_progress().await;
    tokio::time::sleep_until(stopped + Duration::from_secs(10)).await;
    fixture.cluster.node(leader).signal(Signal::CONT);
    fixture.wait_for_progress().await;
    fixture.cluster.node(leader).wait_ready().await;
    // Make the resumed node the leader again: it must have the records written while it was paused.
    fixture.cluster.transfer_leadership(shard, leader).await;
    fixture.wait_for_progress().await;
    fixture.stop_and_verify("leader paused for 10 s").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_survive_twenty_restarts() {
    let mut fixture = Fixture::start("restarts").await;
    for round in 0..20_u32 {
        let id = round % 3 + 1;
        // Alternate between a graceful shutdown and a crash.
        if round % 2 == 0 {
            let status = fixture.cluster.node(id).terminate().await;
            assert!(status.success(), "node {id} exited with {status} after SIGTERM");
        } else {
            fixture.cluster.node(id).kill();
        }
        fixture.cluster.node(id).start();
        fixture.cluster.node(id).wait_ready().await;
    }
    fixture.wait_for_progress().await;
    fixture.stop_and_verify("twenty restarts in a row").await;
}
