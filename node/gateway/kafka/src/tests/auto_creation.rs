//! Tests of automatic topic creation after a refused creation.

use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;

use super::admin::{config, create, new_topic};
use super::basics::metadata_request;
use super::logins::{log_in_as, start_with_auth};
use super::node::{Client, TestNode};
use crate::Options;

fn orders(name: &str, value: &str) -> CreatableTopic {
    new_topic("orders").with_configs(vec![config(name, value)])
}

async fn auto_create(client: &mut Client) -> i16 {
    client.call(12, &metadata_request("orders")).await.topics[0].error_code
}

#[tokio::test]
async fn a_refused_topic_is_created_only_explicitly() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    for refused in [
        orders("min.insync.replicas", "3"),
        orders("kontiki.schema_subject", "missing"),
        orders("retention.ms", "-1").with_replication_factor(2),
        orders("retention.ms", "-1").with_num_partitions(1_000_000),
    ] {
        assert_ne!(create(&mut client, 7, vec![refused.clone()]).await[0].error_code, 0);
        assert_eq!(auto_create(&mut client).await, 3, "{refused:?}");
        assert_eq!(create(&mut client, 7, vec![new_topic("orders")]).await[0].error_code, 0);
        node.session().delete_topic("orders").await.unwrap();
    }
    assert_eq!(auto_create(&mut client).await, 0);
}

#[tokio::test]
async fn a_validation_or_an_unauthorized_request_delays_nothing() {
    let (node, _directory) = start_with_auth().await;
    node.create_user("ann", "correct horse", &[]).await;
    let (mut ann, mut root) = (log_in_as(&node, "ann").await, log_in_as(&node, "root").await);
    let request = CreateTopicsRequest::default().with_topics(vec![orders("unknown", "1")]);
    assert_eq!(ann.call(7, &request).await.topics[0].error_code, 29);
    assert_eq!(root.call(7, &request.with_validate_only(true)).await.topics[0].error_code, 40);
    assert_eq!(auto_create(&mut root).await, 0);
}

#[tokio::test]
async fn internal_topics_are_never_created() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    for name in ["__consumer_offsets", "__transaction_state"] {
        let request = metadata_request(name);
        assert_eq!(client.call(12, &request).await.topics[0].error_code, 17);
        assert_eq!(create(&mut client, 7, vec![new_topic(name)]).await[0].error_code, 17);
        let request = request.with_allow_auto_topic_creation(false);
        assert_eq!(client.call(12, &request).await.topics[0].error_code, 3);
    }
}

#[tokio::test]
async fn two_in_sync_replicas_are_accepted_on_a_single_node() {
    let node = TestNode::start(Options::default()).await;
    let topics = vec![orders("min.insync.replicas", "2")];
    assert_eq!(create(&mut node.connect().await, 7, topics).await[0].error_code, 0);
}
