//! Requests that need a feature level, on a node that does not know the level yet.

use super::node::unjoined_node;
use super::routes::rule;
use crate::Error;
use crate::topics::NewTopic;

#[tokio::test(start_paused = true)]
async fn a_node_without_a_catalog_does_not_report_a_low_feature_level() {
    let node = unjoined_node().await;
    let create = NewTopic {
        topic: "t".to_owned(),
        partitions: 1,
        settings: [("cleanup_policy".to_owned(), "compact".to_owned())].into(),
        validate_only: false,
        if_not_exists: false,
        queue: None,
    };
    let created = node.session.create_topic(create).await;
    assert_eq!(created.map(drop), Err(Error::not_ready()));
    let added = node.session.add_rule(rule("allow write transaction app")).await;
    assert_eq!(added.map(drop), Err(Error::not_ready()));
}
