//! Cluster-wide activity statistics.

use kontiki_state::settings::Overrides;

use super::cluster::three_nodes;
use super::node::{TestNode, node, record};
use crate::Options;
use crate::activity::VisibleActivity;

impl TestNode {
    /// Polls the activity statistics until they satisfy a condition.
    async fn wait_activity(
        &self,
        description: &str,
        condition: impl Fn(&VisibleActivity) -> bool,
    ) -> VisibleActivity {
        let polling = async {
            loop {
                let activity = self.session.activity().await.expect("the session is permitted");
                if condition(&activity) {
                    return activity;
                }
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(60), polling).await.expect(description)
    }
}

#[tokio::test]
async fn every_node_reports_the_queues_of_the_whole_cluster() {
    let cluster = three_nodes(Options::default()).await;
    let first = &cluster.nodes[&1];
    for index in 0..6 {
        let dead_letter = if index == 0 { "" } else { "jobs.0" };
        first.create_queue(&format!("jobs.{index}"), &[("dead_letter", dead_letter)]).await;
        first.send_one(&format!("jobs.{index}"), vec![7; 1_000]).await;
    }
    for node in cluster.nodes.values() {
        let all_known = |activity: &VisibleActivity| {
            let known = |queue: &crate::activity::QueueActivity| queue.stats.is_some();
            activity.queues().count() == 6 && activity.queues().all(known)
        };
        let activity = node.wait_activity("all queues are reported", all_known).await;
        for queue in activity.queues() {
            let stats = queue.stats.expect("checked by `all_known`");
            assert_eq!((stats.available, stats.leased), (1, 0), "{queue:?}");
            assert!(stats.bytes > 1_000 && stats.oldest_ms.is_some(), "{queue:?}");
            assert_eq!(queue.is_dead_letter, queue.queue == "jobs.0");
        }
        assert_eq!(activity.unresponsive(), [0; 0]);
    }
    cluster.cut(3);
    first.wait_activity("node 3 is unresponsive", |activity| activity.unresponsive() == [3]).await;
}

#[tokio::test]
async fn throughput_is_reported_only_while_there_is_traffic() {
    let node = node().await;
    node.create("orders", 2, Overrides::default()).await;
    node.create_queue("jobs", &[]).await;
    node.wait_activity("both", |activity| {
        activity.topics().count() == 1 && activity.queues().count() == 1
    })
    .await;
    for _ in 0..5 {
        node.produce("orders", 0, vec![record(b"x"), record(b"y")]).await.expect("write succeeds");
        node.send_one("jobs", b"resize".to_vec()).await;
        node.receive_one("jobs").await;
    }
    let has_traffic = |activity: &VisibleActivity| {
        let topic = activity.topics().next().and_then(|topic| topic.flow);
        let queue = activity.queues().next().and_then(|queue| queue.flow);
        topic.is_some_and(|flow| flow.records_in > 0.0 && flow.bytes_in > flow.records_in)
            && queue.is_some_and(|flow| flow.records_in > 0.0 && flow.bytes_out > 0.0)
    };
    let activity = node.wait_activity("throughput is reported", has_traffic).await;
    assert_eq!(activity.topics().next().and_then(|topic| topic.stored).map(|it| it.0), Some(10));
    let is_idle = |activity: &VisibleActivity| {
        let flow = activity.topics().next().and_then(|topic| topic.flow);
        flow.is_some_and(|flow| flow.records_in == 0.0)
    };
    node.wait_activity("throughput drops to zero", is_idle).await;
}
