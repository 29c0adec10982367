//! Automatic topic creation after another node has refused the topic's settings.

use super::cluster::three_nodes;
use crate::Options;
use crate::topics::NewTopic;

#[tokio::test]
async fn no_node_creates_a_refused_topic_automatically() {
    let cluster = three_nodes(Options::default()).await;
    let plain = NewTopic {
        topic: "orders".to_owned(),
        partitions: 1,
        settings: [].into(),
        validate_only: false,
        if_not_exists: true,
        queue: None,
    };
    let settings = [("retention_ms".to_owned(), "forever".to_owned())].into();
    let refused = cluster.nodes[&1].session.create_topic(NewTopic { settings, ..plain.clone() });
    refused.await.expect_err("the value is invalid");
    for node in cluster.nodes.values().rev() {
        let error = node.session.auto_create_topic(plain.clone()).await.expect_err("delayed");
        assert!(error.detail.contains("not created automatically"), "{error}");
    }
}
