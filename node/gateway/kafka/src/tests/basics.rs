//! Tests of connections, version negotiation and metadata.

use std::collections::BTreeMap;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, MetadataRequest};
use kafka_protocol::protocol::{Decodable as _, StrBytes};

use kontiki_broker::queues::Create;

use super::node::TestNode;
use crate::Options;

pub(super) fn metadata_request(name: &'static str) -> MetadataRequest {
    let name = StrBytes::from_static_str(name).into();
    let topic = MetadataRequestTopic::default().with_name(Some(name));
    MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(true)
}

#[tokio::test]
async fn api_versions_works_in_every_version() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    for version in 0..=4 {
        let response = client.call(version, &ApiVersionsRequest::default()).await;
        let metadata =
            response.api_keys.iter().find(|api| api.api_key == 3).expect("Metadata is supported");
        assert_eq!((response.error_code, metadata.min_version, metadata.max_version), (0, 0, 13));
    }
}

#[tokio::test]
async fn an_unknown_api_versions_version_gets_a_version_0_response() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    // API key 18, version 99, correlation ID 7, and an undecodable body.
    client.write(&[0, 18, 0, 99, 0, 0, 0, 7, 0xff, 0xff, 0xff]).await;
    let mut response = client.read().await.expect("a response").split_off(4);
    let response = ApiVersionsResponse::decode(&mut response, 0).expect("version 0");
    assert_eq!(response.error_code, 35);
    assert_eq!((response.api_keys[0].api_key, response.api_keys[0].max_version), (18, 4));
    assert_eq!(
        client.call(4, &ApiVersionsRequest::default()).await.error_code,
        0,
        "still connected"
    );
}

#[tokio::test]
async fn metadata_auto_creates_topics() {
    let options = Options { partitions: 3, ..Options::default() };
    let node = TestNode::start(options).await;
    let mut client = node.connect().await;
    let not_yet =
        client.call(12, &metadata_request("orders").with_allow_auto_topic_creation(false)).await;
    assert_eq!(not_yet.topics[0].error_code, 3);
    for version in 0..=13 {
        let response = client.call(version, &metadata_request("orders")).await;
        let topic = &response.topics[0];
        assert_eq!((topic.error_code, topic.partitions.len()), (0, 3), "version {version}");
        assert!(topic.partitions.iter().all(|it| it.error_code == 0 && *it.leader_id == 1));
        let (broker, address) = (&response.brokers[0], node.address);
        assert_eq!((&*broker.host, broker.port), ("127.0.0.1", address.port().into()));
    }
    // Look up by topic ID.
    let id = client.call(12, &metadata_request("orders")).await.topics[0].topic_id;
    let by_id = MetadataRequestTopic::default().with_name(None).with_topic_id(id);
    let other = by_id.clone().with_topic_id(uuid::Uuid::from_u128(5));
    let request = MetadataRequest::default().with_topics(Some(vec![by_id, other]));
    let response = client.call(12, &request).await;
    let results: Vec<_> =
        response.topics.iter().map(|it| (it.name.is_some(), it.error_code)).collect();
    assert_eq!(results, [(true, 0), (false, 100)]);
    // List all topics.
    let response = client.call(12, &MetadataRequest::default().with_topics(None)).await;
    assert_eq!(response.topics.len(), 1);
    assert_eq!(response.cluster_id.expect("the cluster has an ID").len(), 22);
}

#[tokio::test]
async fn a_client_that_checks_its_deletion_is_told_that_the_topic_is_unknown() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    assert_eq!(client.call(1, &metadata_request("orders")).await.topics[0].error_code, 0);
    let names = vec![StrBytes::from_static_str("orders").into()];
    let delete = kafka_protocol::messages::DeleteTopicsRequest::default().with_topic_names(names);
    assert_eq!(client.call(1, &delete).await.responses[0].error_code, 0);
    for expected in [3, 0] {
        let response = client.call(1, &metadata_request("orders")).await;
        assert_eq!(response.topics[0].error_code, expected);
    }
}

#[tokio::test]
async fn queues_are_hidden_from_kafka_clients() {
    let node = TestNode::start(Options::default()).await;
    let (queue, settings) = ("jobs".to_owned(), BTreeMap::new());
    let create = Create { queue, settings, validate_only: false, if_not_exists: false };
    node.session().create_queue(create).await.expect("the queue is created");
    let mut client = node.connect().await;
    assert_eq!(client.call(12, &metadata_request("jobs")).await.topics[0].error_code, 17);
    let all = client.call(12, &MetadataRequest::default().with_topics(None)).await;
    assert!(all.topics.is_empty());
}

#[tokio::test]
async fn invalid_topic_names_are_rejected() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    assert_eq!(client.call(12, &metadata_request("a b")).await.topics[0].error_code, 17);
    assert_eq!(client.call(12, &metadata_request("a.b")).await.topics[0].error_code, 0);
    assert_eq!(
        client.call(12, &metadata_request("a_b")).await.topics[0].error_code,
        17,
        "collides with a.b"
    );
}

#[tokio::test]
async fn a_bad_request_closes_only_its_own_connection() {
    let node = TestNode::start(Options::default()).await;
    let mut good = node.connect().await;
    let metadata = [0, 3, 0, 4, 0, 0, 0, 1, 0xff, 0xff];
    let oversized_array = [&metadata[..], &i32::MAX.to_be_bytes()].concat();
    let truncated = [&metadata[..], &1_i32.to_be_bytes()].concat();
    for bad in
        [&oversized_array[..], &truncated, &[0, 99, 0, 0, 0, 0, 0, 1], &[0, 3, 0, 77, 0, 0, 0, 1]]
    {
        let mut client = node.connect().await;
        client.write(bad).await;
        assert!(client.read().await.is_none(), "{bad:?}");
    }
    // An oversized request is rejected before its body is sent.
    let mut client = node.connect().await;
    let head = [&(17_i32 << 20).to_be_bytes()[..], &metadata].concat();
    tokio::io::AsyncWriteExt::write_all(&mut client.stream, &head)
        .await
        .expect("the write succeeds");
    assert!(client.read().await.is_none());
    assert_eq!(good.call(4, &ApiVersionsRequest::default()).await.error_code, 0);
}

#[tokio::test]
async fn responses_are_in_request_order() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    client.send(12, &metadata_request("slow")).await;
    client.send(3, &ApiVersionsRequest::default()).await;
    assert_eq!(client.receive::<MetadataRequest>(12).await.topics[0].error_code, 0);
    assert_eq!(client.receive::<ApiVersionsRequest>(3).await.error_code, 0);
}

#[tokio::test]
async fn metadata_finds_a_topic_by_id_whatever_its_name_field_is() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    let id = client.call(12, &metadata_request("orders")).await.topics[0].topic_id;
    for name in [None, Some(""), Some("other")] {
        let name = name.map(|name| StrBytes::from_static_str(name).into());
        let topic = MetadataRequestTopic::default().with_name(name).with_topic_id(id);
        let request = MetadataRequest::default().with_topics(Some(vec![topic]));
        let found = client.call(12, &request).await.topics;
        let found: Vec<_> = found.iter().map(|topic| (topic.error_code, topic.topic_id)).collect();
        assert_eq!(found, [(0, id)]);
    }
}

#[tokio::test]
async fn a_topic_without_name_and_id_is_unknown_and_the_brokers_are_still_listed() {
    let node = TestNode::start(Options::default()).await;
    let topic = MetadataRequestTopic::default().with_name(None);
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    let response = node.connect().await.call(12, &request).await;
    assert_eq!((response.topics[0].error_code, response.brokers.len()), (100, 1));
}
