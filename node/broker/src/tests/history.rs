//! The recorded history of a cluster.

use super::cluster::three_nodes;
use super::node::TestNode;
use crate::Options;
use crate::activity::history::{BYTES_MIN, Kind};
use crate::testing::eventually;

async fn peak(node: &TestNode, kind: Kind, name: &str, metric: &str) -> Option<f32> {
    let history = node.session.history(kind, name, 3_600_000).await.unwrap()?;
    let (_, values) = history.metrics.into_iter().find(|(name, _)| *name == metric)?;
    values.into_iter().flatten().reduce(f32::max)
}

#[tokio::test]
async fn a_node_that_starts_later_copies_the_history_of_the_others() {
    let cluster = three_nodes(Options::default()).await;
    let (first, second) = (&cluster.nodes[&1], &cluster.nodes[&2]);
    first.create_queue("jobs", &[]).await;
    first.send_one("jobs", vec![7; 10]).await;
    tokio::spawn(first.broker.record_history(BYTES_MIN));
    let has_peak =
        async |node: &TestNode| peak(node, Kind::Queue, "jobs", "available").await == Some(1.0);
    eventually("the depth is recorded", async || has_peak(first).await).await;

    // The second node never samples this queue.
    first.session.delete_queue("jobs").await.unwrap();
    let is_gone =
        |node: &TestNode| node.broker.node().catalog.read(|it| it.topic_named("jobs").is_none());
    eventually("the queue is deleted", async || is_gone(second)).await;
    assert_eq!(second.session.history(Kind::Queue, "jobs", 0).await.unwrap(), None);
    tokio::spawn(second.broker.record_history(BYTES_MIN));
    eventually("the history is copied", async || has_peak(second).await).await;

    cluster.cut(3);
    let is_reported = async || peak(first, Kind::Cluster, "", "unreachable").await == Some(1.0);
    eventually("the unreachable node is recorded", is_reported).await;
}
