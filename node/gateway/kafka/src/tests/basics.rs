//! Tests of connections, version negotiation and metadata.

use std::collections::BTreeMap;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, MetadataRequest};
use kafka_protocol::protocol::{Decodable as _, StrBytes};

use kontiki_broker::queues::Create;

use super::node::TestNode;
use crate::Options;

pub(super) fn named(name: &'static str) -> MetadataRequest {
    let name = StrBytes::from_static_str(name).into();
    let topic = MetadataRequestTopic::default().with_name(Some(name));
    MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(true)
}

#[tokio::test]
async fn clients_are_told_what_they_may_ask_for_in_every_version() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    for version in 0..=4 {
        let answer = client.ask(version, &ApiVersionsRequest::default()).await;
        let metadata =
            answer.api_keys.iter().find(|api| api.api_key == 3).expect("Metadata is supported");
        assert_eq!((answer.error_code, metadata.min_version, metadata.max_version), (0, 0, 13));
    }
}

#[tokio::test]
async fn a_version_from_the_future_is_answered_in_the_oldest_one() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    // API key 18, version 99, correlation ID 7, and an undecodable body.
    client.write(&[0, 18, 0, 99, 0, 0, 0, 7, 0xff, 0xff, 0xff]).await;
    let mut answer = client.read().await.expect("a response").split_off(4);
    let answer = ApiVersionsResponse::decode(&mut answer, 0).expect("version 0");
    assert_eq!(answer.error_code, 35);
    assert_eq!((answer.api_keys[0].api_key, answer.api_keys[0].max_version), (18, 4));
    assert_eq!(
        client.ask(4, &ApiVersionsRequest::default()).await.error_code,
        0,
        "still connected"
    );
}

#[tokio::test]
async fn a_topic_is_created_when_a_client_asks_for_it() {
    let options = Options { partitions: 3, ..Options::default() };
    let node = TestNode::start(options).await;
    let mut client = node.connect().await;
    let not_yet = client.ask(12, &named("orders").with_allow_auto_topic_creation(false)).await;
    assert_eq!(not_yet.topics[0].error_code, 3);
    for version in 0..=13 {
        let answer = client.ask(version, &named("orders")).await;
        let topic = &answer.topics[0];
        assert_eq!((topic.error_code, topic.partitions.len()), (0, 3), "version {version}");
        assert!(topic.partitions.iter().all(|it| it.error_code == 0 && *it.leader_id == 1));
        let (broker, address) = (&answer.brokers[0], node.address);
        assert_eq!((&*broker.host, broker.port), ("127.0.0.1", address.port().into()));
    }
    // Look up by topic ID.
    let id = client.ask(12, &named("orders")).await.topics[0].topic_id;
    let by_id = MetadataRequestTopic::default().with_name(None).with_topic_id(id);
    let other = by_id.clone().with_topic_id(uuid::Uuid::from_u128(5));
    let request = MetadataRequest::default().with_topics(Some(vec![by_id, other]));
    let answer = client.ask(12, &request).await;
    let told: Vec<_> = answer.topics.iter().map(|it| (it.name.is_some(), it.error_code)).collect();
    assert_eq!(told, [(true, 0), (false, 100)]);
    // List all topics.
    let answer = client.ask(12, &MetadataRequest::default().with_topics(None)).await;
    assert_eq!(answer.topics.len(), 1);
    assert_eq!(answer.cluster_id.expect("the cluster has an ID").len(), 22);
}

#[tokio::test]
async fn a_queue_is_no_topic_for_kafka_clients() {
    let node = TestNode::start(Options::default()).await;
    let (queue, settings) = ("jobs".to_owned(), BTreeMap::new());
    let create = Create { queue, settings, validate_only: false, if_not_exists: false };
    node.session().create_queue(create).await.expect("the queue is created");
    let mut client = node.connect().await;
    assert_eq!(client.ask(12, &named("jobs")).await.topics[0].error_code, 17);
    let all = client.ask(12, &MetadataRequest::default().with_topics(None)).await;
    assert!(all.topics.is_empty());
}

#[tokio::test]
async fn names_that_cannot_be_are_refused() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    assert_eq!(client.ask(12, &named("a b")).await.topics[0].error_code, 17);
    assert_eq!(client.ask(12, &named("a.b")).await.topics[0].error_code, 0);
    assert_eq!(client.ask(12, &named("a_b")).await.topics[0].error_code, 17, "collides with a.b");
}

#[tokio::test]
async fn bad_requests_end_their_own_connection_alone() {
    let node = TestNode::start(Options::default()).await;
    let mut good = node.connect().await;
    let metadata = [0, 3, 0, 4, 0, 0, 0, 1, 0xff, 0xff];
    let claims_much = [&metadata[..], &i32::MAX.to_be_bytes()].concat();
    let cut_off = [&metadata[..], &1_i32.to_be_bytes()].concat();
    for bad in [&claims_much[..], &cut_off, &[0, 99, 0, 0, 0, 0, 0, 1], &[0, 3, 0, 77, 0, 0, 0, 1]]
    {
        let mut client = node.connect().await;
        client.write(bad).await;
        assert!(client.read().await.is_none(), "{bad:?}");
    }
    // An oversized request is rejected before its body is sent.
    let mut client = node.connect().await;
    let head = [&(5_i32 << 20).to_be_bytes()[..], &metadata].concat();
    tokio::io::AsyncWriteExt::write_all(&mut client.stream, &head)
        .await
        .expect("the write succeeds");
    assert!(client.read().await.is_none());
    assert_eq!(good.ask(4, &ApiVersionsRequest::default()).await.error_code, 0);
}

#[tokio::test]
async fn answers_are_in_the_order_of_requests() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    client.send(12, &named("slow")).await;
    client.send(3, &ApiVersionsRequest::default()).await;
    assert_eq!(client.answer::<MetadataRequest>(12).await.topics[0].error_code, 0);
    assert_eq!(client.answer::<ApiVersionsRequest>(3).await.error_code, 0);
}
