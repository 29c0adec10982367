//! Health reports of a cluster in which some nodes are unreachable.

use std::time::Duration;

use kontiki_storage::memory::Device;

use super::cluster::{TestCluster, three_nodes};
use super::node::eventually;
use crate::cluster::{ClusterDescription, ProblemKind, ReplicaState};
use crate::{Broker, Options};

impl TestCluster {
    fn broker(&self, node: u32) -> &Broker {
        &self.nodes[&node].broker
    }
}

fn kinds(health: &ClusterDescription) -> Vec<ProblemKind> {
    health.problems.iter().map(|problem| problem.kind).collect()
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
