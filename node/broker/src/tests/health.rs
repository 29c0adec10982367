//! Health reports of a cluster in which some nodes are unreachable.

use std::time::Duration;

use kontiki_storage::memory::Device;

use super::cluster::{TestCluster, three};
use super::node::eventually;
use crate::cluster::{ClusterDescription, ProblemKind, ReplicaState};
use crate::{Broker, Options};

impl TestCluster {
    fn broker(&self, node: u32) -> &Broker {
        &self.nodes[&node].server
    }
}

fn kinds(seen: &ClusterDescription) -> Vec<ProblemKind> {
    seen.problems.iter().map(|problem| problem.kind).collect()
}

/// An isolated follower keeps its last known leader, and an isolated leader its role.
#[tokio::test]
async fn the_last_of_three_nodes_says_that_it_can_do_nothing() {
    let cluster = three(Options::default()).await;
    for alone in 1..=3 {
        let others = (1..=3).filter(|node| *node != alone);
        others.clone().for_each(|node| cluster.cut(node));
        let broker = cluster.broker(alone);
        let all = "shards 0, 1, 2 and 3 have no quorum";
        let knows = || broker.is_ready().is_err_and(|why| why.contains(all));
        eventually("the node reports the missing quorum", knows).await;
        let why = broker.is_ready().expect_err("checked above");
        let seen = broker.overview();
        assert!(seen.shards.iter().all(|shard| !shard.has_quorum && shard.leader.is_none()));
        for other in others.clone() {
            assert!(why.contains(&format!("node {other} (")), "{why}");
            let node = seen.nodes.iter().find(|node| node.node.0 == other).expect("a member");
            assert!(!node.reachable && node.unreachable_since_ms.is_some(), "{node:?}");
        }
        let node = &cluster.nodes[&alone];
        assert_eq!(node.figure("cluster_shards_without_quorum"), 4);
        assert_eq!(node.figure("cluster_nodes_unreachable"), 2);
        assert_eq!(node.figure("node_ready"), 0);
        assert_eq!(
            kinds(&node.broker.describe_cluster().await.expect("the session is permitted")),
            kinds(&seen)
        );
        others.for_each(|node| cluster.reach(node));
        let all_ready = || (1..=3).all(|node| cluster.broker(node).is_ready().is_ok());
        eventually("all nodes are ready again", all_ready).await;
        eventually("the cluster is healthy", || broker.overview().is_whole()).await;
    }
}

#[tokio::test]
async fn two_nodes_stay_ready_without_the_third() {
    let cluster = three(Options::default()).await;
    cluster.cut(1);
    for node in [2, 3] {
        let broker = cluster.broker(node);
        let knows = || {
            let seen = broker.overview();
            let served = seen.shards.iter().all(|shard| shard.leader.is_some());
            served && kinds(&seen) == [ProblemKind::NodeUnreachable, ProblemKind::AtRisk]
        };
        eventually("the other nodes take over", knows).await;
        assert_eq!(broker.is_ready(), Ok(()), "node {node}");
        let seen = broker.overview();
        assert!(!seen.is_whole());
        let away = seen.shards[1].replicas.iter().find(|replica| replica.node.0 == 1);
        assert_eq!(away.expect("a voter").state, ReplicaState::Unreachable);
        assert!(broker.warning().is_some_and(|text| text.contains("node 1")));
    }
}

#[tokio::test]
async fn a_node_with_a_stalled_disk_is_reported_and_leads_nothing() {
    let cluster = three(Options::default()).await;
    let stalled = cluster.broker(1);
    cluster.nodes[&1].disk.faults().set_sync_delay(Device::Rows, Duration::from_secs(3_600));
    stalled.node().raft.probe_disk();
    for node in 1..=3 {
        let knows = || {
            let seen = cluster.broker(node).overview();
            let led_by_others = seen.shards.iter().all(|it| it.leader.is_some_and(|id| id.0 != 1));
            led_by_others && !seen.is_whole() && kinds(&seen).contains(&ProblemKind::DiskStalled)
        };
        eventually("the other nodes take over", knows).await;
    }
    let says_why = || stalled.is_ready().is_err_and(|why| why.contains("stalled"));
    eventually("the node reports its stalled disk", says_why).await;
}
