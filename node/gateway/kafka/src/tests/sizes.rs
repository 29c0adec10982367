//! Tests of requests that name more topics or partitions than the native API accepts at once.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_topic_partitions_request::TopicRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::{
    DescribeConfigsRequest, DescribeTopicPartitionsRequest, MetadataRequest, OffsetCommitRequest,
    OffsetDeleteRequest, OffsetFetchRequest, TopicName,
};
use tokio::io::AsyncWriteExt as _;

use super::basics::metadata_request;
use super::node::{Client, TestNode};
use crate::Options;
use crate::groups::text;

const MANY: usize = 10_001;

/// Starts a node with the topic `t0`, and connects a client.
async fn setup() -> (TestNode, Client) {
    let node = TestNode::start(Options { partitions: 2, ..Options::default() }).await;
    let mut client = node.connect().await;
    assert_eq!(client.call(12, &metadata_request("t0")).await.topics[0].error_code, 0);
    (node, client)
}

fn name(number: usize) -> TopicName {
    text(format!("t{number}")).into()
}

#[tokio::test]
async fn each_of_many_topics_is_described() {
    let (_node, mut client) = setup().await;
    let topics = (0..MANY).map(|it| MetadataRequestTopic::default().with_name(Some(name(it))));
    let request = MetadataRequest::default().with_topics(Some(topics.collect()));
    let found = client.call(12, &request.with_allow_auto_topic_creation(false)).await.topics;
    assert_eq!((found.len(), found[0].partitions.len(), found[1].error_code), (MANY, 2, 3));

    let topics = (0..MANY).map(|it| TopicRequest::default().with_name(name(it)));
    let request = DescribeTopicPartitionsRequest::default().with_topics(topics.collect());
    let found = client.call(0, &request).await.topics;
    assert_eq!((found.len(), found[0].partitions.len(), found[1].error_code), (MANY, 2, 3));
}

async fn committed(client: &mut Client) -> Vec<i64> {
    let request = OffsetFetchRequest::default().with_group_id(text("g").into()).with_topics(None);
    let topics = client.call(7, &request).await.topics;
    topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.committed_offset).collect()
}

#[tokio::test]
async fn many_offsets_are_committed_and_deleted() {
    let (_node, mut client) = setup().await;
    // Only the last entry names partition 1, and it does not fit into the first write.
    let numbers: Vec<i32> = (1..=MANY).map(|entry| i32::from(entry == MANY)).collect();
    let offsets = numbers.iter().zip(1_i64..).map(|(number, offset)| {
        let partition = OffsetCommitRequestPartition::default().with_partition_index(*number);
        partition.with_committed_offset(offset)
    });
    let topic = OffsetCommitRequestTopic::default().with_name(name(0));
    let request = OffsetCommitRequest::default()
        .with_group_id(text("g").into())
        .with_topics(vec![topic.with_partitions(offsets.collect())]);
    let topics = client.call(9, &request).await.topics;
    assert_eq!(topics[0].partitions.iter().filter(|it| it.error_code == 0).count(), MANY);
    assert_eq!(committed(&mut client).await, [10_000, 10_001]);

    let partitions =
        numbers.iter().map(|it| OffsetDeleteRequestPartition::default().with_partition_index(*it));
    let topic = OffsetDeleteRequestTopic::default().with_name(name(0));
    let request = OffsetDeleteRequest::default()
        .with_group_id(text("g").into())
        .with_topics(vec![topic.with_partitions(partitions.collect())]);
    let response = client.call(0, &request).await;
    assert_eq!((response.error_code, response.topics[0].partitions.len()), (0, MANY));
    assert!(committed(&mut client).await.is_empty());
}

#[tokio::test]
async fn many_configs_are_described_within_the_memory_budget() {
    let (node, mut client) = setup().await;
    let topic =
        DescribeConfigsResource::default().with_resource_type(2).with_resource_name(text("t0"));
    let request = DescribeConfigsRequest::default().with_resources(vec![topic; 200]);
    for version in 1..=4 {
        let results = client.call(version, &request).await.results;
        let described = results.iter().filter(|it| it.error_code == 0 && !it.configs.is_empty());
        assert_eq!(described.count(), 200, "version {version}");
    }
    let memory = node.broker.memory();
    let _full = memory.force_reserve(memory.limit());
    let results = client.call(4, &request).await.results;
    let throttled = ResponseError::ThrottlingQuotaExceeded.code();
    assert_eq!((results[0].error_code, results[199].error_code), (0, throttled));
}

#[tokio::test]
async fn a_produce_request_that_never_fits_the_memory_budget_is_refused_without_throttling() {
    let node = TestNode::start_configured(Options::default(), |config| {
        config.options.memory.client_bytes_max = 8 << 20;
    })
    .await;
    let mut client = node.connect().await;
    // The size of the request, then as much of it as producers may use. 0 is `Produce`.
    let start = [(5_i32 << 20).to_be_bytes().to_vec(), vec![0; 4 << 20]].concat();
    client.stream.write_all(&start).await.unwrap();
    assert_eq!(client.read().await, None);
    assert_eq!(node.broker.memory().shortage(), None);
}
