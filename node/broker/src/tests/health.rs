//! Health reports of a cluster in which nodes are unreachable, lagging, starting or damaged.

use std::time::Duration;

use kontiki_state::settings::Overrides;
use kontiki_storage::memory::Device;

use super::cluster::{TestCluster, three_nodes, three_nodes_with};
use super::node::{BEGIN_MS, eventually, node, record};
use crate::cluster::{ClusterDescription, Problem, ProblemKind, ReplicaState, Resource};
use crate::{Broker, FeatureLevel, Options, testing};

impl TestCluster {
    fn broker(&self, node: u32) -> &Broker {
        &self.nodes[&node].broker
    }
}

/// Returns a cluster in which a busy machine causes no election.
pub(super) async fn three_nodes_with_stable_leaders() -> TestCluster {
    let raft = kontiki_raft::Options {
        election_timeout_ms_min: 3_000,
        election_timeout_ms_max: 3_200,
        ..kontiki_raft::Options::default()
    };
    three_nodes_with(FeatureLevel::NEWEST, Options::default(), &raft).await
}

/// Returns the kinds of the problems, except for shortages, which a busy machine causes.
fn kinds(health: &ClusterDescription) -> Vec<ProblemKind> {
    let kinds = health.problems.iter().map(|problem| problem.kind);
    kinds.filter(|kind| !matches!(kind, ProblemKind::Overloaded(_))).collect()
}

/// An isolated node must report the lost quorum, even though it still believes that the shards have
/// leaders.
#[tokio::test]
async fn an_isolated_node_reports_that_no_shard_has_a_quorum() {
    let cluster = three_nodes(Options::default()).await;
    for isolated in 1..=3 {
        let others = (1..=3).filter(|node| *node != isolated);
        others.clone().for_each(|node| cluster.cut(node));
        let broker = cluster.broker(isolated);
        let all = "shards 0, 1, 2 and 3 have no quorum";
        let is_reported = || broker.is_ready().is_err_and(|reason| reason.contains(all));
        eventually("the node reports the missing quorum", is_reported).await;
        let reason = broker.is_ready().expect_err("checked above");
        let health = broker.overview();
        assert!(health.shards.iter().all(|shard| !shard.has_quorum && shard.leader.is_none()));
        for other in others.clone() {
            assert!(reason.contains(&format!("node {other} (")), "{reason}");
            let node = health.nodes.iter().find(|node| node.node.0 == other).expect("a member");
            assert!(!node.reachable && node.unreachable_since_ms.is_some(), "{node:?}");
        }
        let node = &cluster.nodes[&isolated];
        assert_eq!(node.metric("cluster_shards_without_quorum"), 4);
        assert_eq!(node.metric("cluster_nodes_unreachable"), 2);
        assert_eq!(node.metric("node_ready"), 0);
        assert_eq!(
            kinds(&node.session.describe_cluster().await.expect("the session is permitted")),
            kinds(&health)
        );
        others.for_each(|node| cluster.heal(node));
        let all_ready = || (1..=3).all(|node| cluster.broker(node).is_ready().is_ok());
        eventually("all nodes are ready again", all_ready).await;
        eventually("the cluster is healthy", || broker.overview().is_healthy()).await;
    }
}

#[tokio::test]
async fn two_nodes_stay_ready_without_the_third() {
    let cluster = three_nodes(Options::default()).await;
    cluster.cut(1);
    for node in [2, 3] {
        let broker = cluster.broker(node);
        let is_reported = || {
            let health = broker.overview();
            let served = health.shards.iter().all(|shard| shard.leader.is_some());
            served && kinds(&health) == [ProblemKind::NodeUnreachable, ProblemKind::AtRisk]
        };
        eventually("the other nodes take over", is_reported).await;
        assert_eq!(broker.is_ready(), Ok(()), "node {node}");
        let health = broker.overview();
        assert!(!health.is_healthy());
        let offline = health.shards[1].replicas.iter().find(|replica| replica.node.0 == 1);
        assert_eq!(offline.expect("a voter").state, ReplicaState::Unreachable);
        assert!(broker.warning().is_some_and(|text| text.contains("node 1")));
    }
}

#[tokio::test]
async fn a_node_with_a_stalled_disk_is_reported_and_leads_nothing() {
    let cluster = three_nodes(Options::default()).await;
    let stalled = cluster.broker(1);
    cluster.nodes[&1].disk.faults().set_sync_delay(Device::Rows, Duration::from_secs(3_600));
    stalled.node().raft.probe_disk();
    for node in 1..=3 {
        let is_reported = || {
            let health = cluster.broker(node).overview();
            let led_by_others =
                health.shards.iter().all(|it| it.leader.is_some_and(|id| id.0 != 1));
            led_by_others
                && !health.is_healthy()
                && kinds(&health).contains(&ProblemKind::DiskStalled)
        };
        eventually("the other nodes take over", is_reported).await;
    }
    let reports_stall = || stalled.is_ready().is_err_and(|reason| reason.contains("stalled"));
    eventually("the node reports its stalled disk", reports_stall).await;
}

#[tokio::test]
async fn a_follower_that_lacks_a_few_large_entries_is_behind_and_cannot_take_over() {
    let cluster = three_nodes_with_stable_leaders().await;
    cluster.nodes[&1].create("large", 1, Overrides::default()).await;
    let (follower, leader) = (cluster.follower("large"), &cluster.nodes[&cluster.leader("large")]);
    let id = follower.session.node();
    let shard = leader.broker.node().catalog.locate("large", 0).unwrap().shard;
    // The follower stays connected, but stores no further records.
    follower.disk.faults().set_full(Device::Payloads, true);
    for _ in 0..3 {
        leader.produce("large", 0, vec![record(&vec![7; 900_000])]).await.unwrap();
    }
    let is_behind = || {
        let health = leader.broker.overview();
        let mut replicas = health.shards[shard.0 as usize].replicas.iter();
        replicas.any(|it| it.node == id && matches!(it.state, ReplicaState::Behind(1..100)))
    };
    eventually("the follower is reported as lagging", is_behind).await;
    let refused = leader.session.transfer_leadership(shard, id).await.unwrap_err();
    assert!(refused.detail.contains("has not caught up on"), "{refused}");

    follower.disk.faults().set_full(Device::Payloads, false);
    eventually("the cluster is healthy", || leader.broker.overview().is_healthy()).await;
}

#[tokio::test(start_paused = true)]
async fn slow_syncs_are_named_in_health_and_metrics_until_they_end() {
    let node = node().await;
    node.create("slow", 1, Overrides::default()).await;
    for (sync_ms, is_short) in [(400, true), (0, false)] {
        node.disk.faults().set_sync_delay(Device::Rows, Duration::from_millis(sync_ms));
        for _ in 0..30 {
            node.produce("slow", 0, vec![record(b"x")]).await.unwrap();
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        let health = node.broker.overview();
        let expected = is_short.then_some(ProblemKind::Overloaded(Resource::DiskSyncs));
        assert!(health.problems.iter().map(|it| it.kind).eq(expected), "{health:?}");
        assert!(health.is_healthy());
        assert_eq!(node.metric("node_overloaded{resource=\"disk_syncs\"}"), u64::from(is_short));
    }
}

#[tokio::test]
async fn an_idle_cluster_with_a_full_disk_is_at_risk() {
    let cluster = three_nodes(Options::default()).await;
    let broker = cluster.broker(1);
    eventually("the cluster is healthy", || broker.overview().is_healthy()).await;
    cluster.nodes[&2].disk.faults().set_full(Device::Payloads, true);
    let is_reported = || {
        let health = broker.overview();
        !health.is_healthy() && kinds(&health) == [ProblemKind::AtRisk, ProblemKind::LowDisk]
    };
    eventually("the full disk counts as a failure", is_reported).await;
}

#[tokio::test]
async fn a_restarted_node_does_not_report_unopened_replicas_as_corrupt() {
    let first = node().await;
    first.broker.shutdown().await;
    let restarted = testing::TestNode::prepare(testing::start(&first.disk, BEGIN_MS)).await;
    // Replicas are opened one by one. Imitate the moment at which one is still missing.
    let raft = restarted.broker.raft();
    raft.open_replicas().await.unwrap();
    let last = raft.shards().pop().unwrap();
    raft.drop_replica(last.id(), last.replica()).await.unwrap();
    let health = restarted.broker.cluster.describe().await;
    let kinds = kinds(&health);
    assert!(kinds.contains(&ProblemKind::Opening), "{health:?}");
    assert!(!kinds.contains(&ProblemKind::Rebuilding) && !health.is_healthy(), "{health:?}");
}

#[tokio::test]
async fn a_node_that_has_just_fallen_silent_is_not_vouched_for() {
    let cluster = three_nodes(Options::default()).await;
    eventually("the cluster is healthy", || cluster.broker(1).overview().is_healthy()).await;
    cluster.stall(2);
    let health = cluster.nodes[&1].session.describe_cluster().await.unwrap();
    assert!(!health.is_healthy(), "{health:?}");
}

#[tokio::test]
async fn a_lost_batch_is_reported_with_its_offsets_and_the_next_step() {
    let node = node().await;
    node.create("orders", 2, Overrides::default()).await;
    node.produce("orders", 1, vec![record(b"intact")]).await.unwrap();
    node.produce("orders", 1, vec![record(&[7; 5_000]); 3]).await.unwrap();
    let faults = node.disk.faults();
    let location = *faults.payload_locations().last().unwrap();
    assert!(faults.corrupt_payload(location));
    node.broker.raft().payloads().read(location).unwrap_err();
    let is_lost = || kinds(&node.broker.overview()) == [ProblemKind::BatchLost];
    eventually("the batch is reported as lost", is_lost).await;

    let health = node.session.describe_cluster().await.unwrap();
    let Problem { text, advice, .. } = &health.problems[0];
    assert!(text.contains("offsets 1 to 3 of topic orders, partition 1 is lost"), "{text}");
    assert!(advice.contains("skip-damaged orders --partition 1 --offset 1`"), "{advice}");
    assert!(!health.is_healthy());
    assert!(node.broker.warning().is_some_and(|public| !public.contains("orders")));
    assert_eq!(node.broker.is_ready(), Ok(()));
}
