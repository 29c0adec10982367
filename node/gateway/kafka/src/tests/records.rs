//! Tests of produce, fetch and offset lookup across protocol versions.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{
    FetchRequest, InitProducerIdRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest,
    ProduceRequest, TopicName,
};
use kafka_protocol::protocol::{Encodable as _, StrBytes};
use kontiki_broker::topics::NewTopic;
use kontiki_records::{
    Batch, BatchBuilder, Compression, Header, Limits, Producer, Record, TimestampType,
};
use uuid::Uuid;

use super::node::{Client, TestNode};
use crate::Options;

mod compression;
mod epochs;
mod isolation;
mod limits;
mod order;
mod sessions;
mod shares;
mod unknown_producers;
mod validation;

const TOPIC: &str = "orders";

fn topic() -> TopicName {
    StrBytes::from_static_str(TOPIC).into()
}

/// Starts a node with the test topic, and connects a client.
async fn setup() -> (TestNode, Client) {
    let node = TestNode::start(Options::default()).await;
    create_topic(&node).await;
    let client = node.connect().await;
    (node, client)
}

async fn create_topic(node: &TestNode) {
    let create = NewTopic {
        topic: TOPIC.to_owned(),
        partitions: 1,
        settings: Default::default(),
        validate_only: false,
        if_not_exists: false,
        queue: None,
    };
    node.session().create_topic(create).await.expect("the topic is created");
}

fn batch(values: &[&str], compression: Compression, producer: Option<Producer>) -> Bytes {
    let limits = Limits { batch_bytes_max: 8 << 20, ..Limits::default() };
    let mut builder = BatchBuilder::new(limits);
    let headers = [Header::new("color", "red")];
    for (at, value) in (0..).zip(values) {
        let time = 1_700_000_000_000 + at;
        builder
            .push(time, Some(b"key"), Some(value.as_bytes()), &headers)
            .expect("the record fits");
    }
    builder.finish(compression, producer).expect("a batch").into_bytes()
}

fn produce(batch: Bytes) -> ProduceRequest {
    let data = PartitionProduceData::default().with_records(Some(batch));
    let topic = TopicProduceData::default().with_name(topic()).with_partition_data(vec![data]);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic])
}

async fn produce_batch(
    client: &mut Client,
    version: i16,
    batch: Bytes,
) -> PartitionProduceResponse {
    let mut response = client.call(version, &produce(batch)).await;
    response.responses.remove(0).partition_responses.remove(0)
}

fn fetch(offset: i64) -> FetchRequest {
    let partition =
        FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(topic()).with_partitions(vec![partition]);
    FetchRequest::default().with_max_bytes(50 << 20).with_min_bytes(1).with_topics(vec![topic])
}

async fn read(client: &mut Client, version: i16, request: &FetchRequest) -> PartitionData {
    let mut response = client.call(version, request).await;
    assert_eq!(response.error_code, 0);
    response.responses.remove(0).partitions.remove(0)
}

fn records(found: &PartitionData) -> Vec<Record> {
    let mut bytes = found.records.clone().expect("records are not null");
    let mut all = Vec::new();
    while !bytes.is_empty() {
        let batch = Batch::split_first(&mut bytes, &Limits::default()).expect("a valid batch");
        assert_eq!(batch.header().timestamp_type, TimestampType::Create);
        all.extend(batch.records(&Limits::default()).expect("records").map(Result::unwrap));
    }
    all
}

fn values(found: &PartitionData) -> Vec<(i64, Bytes)> {
    records(found).into_iter().map(|it| (it.offset, it.value.expect("a value"))).collect()
}

#[tokio::test]
async fn records_round_trip_across_versions_and_codecs() {
    let (_node, mut client) = setup().await;
    let mut next = 0;
    for version in 3..=12 {
        let compression = Compression::ALL[usize::try_from(version).unwrap() % 5];
        let response =
            produce_batch(&mut client, version, batch(&["a", "b"], compression, None)).await;
        assert_eq!((response.error_code, response.base_offset), (0, next), "version {version}");
        assert_eq!(response.log_append_time_ms, -1);
        next += 2;
    }
    for version in 4..=12 {
        let found = read(&mut client, version, &fetch(3)).await;
        assert_eq!((found.error_code, found.high_watermark), (0, next), "version {version}");
        let records = records(&found);
        // The batch that contains the offset is returned whole.
        assert_eq!(
            records.iter().map(|it| it.offset).collect::<Vec<_>>(),
            (2..20).collect::<Vec<_>>()
        );
        let header = records[0].headers.iter().next().expect("the record has a header");
        assert_eq!((&header.name[..], header.value.as_deref()), (&b"color"[..], Some(&b"red"[..])));
        assert_eq!(records[1].timestamp, 1_700_000_000_001);
    }
}

#[tokio::test]
async fn produce_and_fetch_accept_topic_ids() {
    let (_node, mut client) = setup().await;
    let request = kafka_protocol::messages::MetadataRequest::default().with_topics(None);
    let id = client.call(13, &request).await.topics[0].topic_id;
    let with_id = |id| {
        let mut request = produce(batch(&["a"], Compression::None, None));
        request.topic_data[0].name = TopicName::default();
        request.topic_data[0].topic_id = id;
        request
    };
    let outcome = async |client: &mut Client, id| {
        client.call(13, &with_id(id)).await.responses[0].partition_responses[0].error_code
    };
    assert_eq!(outcome(&mut client, id).await, 0);
    assert_eq!(outcome(&mut client, Uuid::from_u128(9)).await, 100);
    let with_id = |id| {
        let mut request = fetch(0);
        request.topics[0].topic = TopicName::default();
        request.topics[0].topic_id = id;
        request
    };
    let found = read(&mut client, 18, &with_id(id)).await;
    assert_eq!(values(&found), [(0, Bytes::from_static(b"a"))]);
    assert_eq!(read(&mut client, 18, &with_id(Uuid::from_u128(9))).await.error_code, 100);
}

#[tokio::test]
async fn invalid_batches_are_rejected_with_a_reason() {
    let (_node, mut client) = setup().await;
    let valid = batch(&["a"], Compression::None, None);
    let mut corrupt = BytesMut::from(&valid[..]);
    corrupt[70] ^= 1;
    let response = produce_batch(&mut client, 9, corrupt.freeze()).await;
    assert_eq!(response.error_code, 2);
    assert!(response.error_message.expect("the error has a message").contains("crc"));
    let headers = [Header::new("kontiki.dead-letter.reason", "forged")];
    for compression in [Compression::None, Compression::Zstd] {
        let mut builder = BatchBuilder::new(Limits::default());
        builder.push(5, None, None, &headers).expect("the record fits");
        let forged = builder.finish(compression, None).expect("a batch").into_bytes();
        let response = produce_batch(&mut client, 9, forged).await;
        assert_ne!(response.error_code, 0, "{compression}");
        assert!(response.error_message.expect("the error has a message").contains("kontiki."));
    }
    let large = "x".repeat(1 << 20);
    let response =
        produce_batch(&mut client, 9, batch(&[&large, "b"], Compression::None, None)).await;
    assert_eq!(response.error_code, 10);
    for records in [Bytes::new(), Bytes::from(valid.repeat(2))] {
        assert_eq!(produce_batch(&mut client, 9, records).await.error_code, 87, "not one batch");
    }
    let mut negative = produce(valid.clone());
    negative.topic_data[0].partition_data[0].index = -1;
    assert_eq!(client.call(9, &negative).await.responses[0].partition_responses[0].error_code, 3);
    let acks = produce(valid.clone()).with_acks(2);
    let response = client.call(9, &acks).await.responses.remove(0).partition_responses.remove(0);
    assert_eq!(response.error_code, 21);
    assert_eq!(produce_batch(&mut client, 9, valid).await.base_offset, 0, "nothing was stored");
}

#[tokio::test]
async fn acks_0_gets_no_response() {
    let (_node, mut client) = setup().await;
    client.send(9, &produce(batch(&["a"], Compression::None, None)).with_acks(0)).await;
    let response = produce_batch(&mut client, 9, batch(&["b"], Compression::None, None)).await;
    assert_eq!(response.base_offset, 1);
    // With `acks=0`, a failure closes the connection.
    let mut request = produce(batch(&["c"], Compression::None, None)).with_acks(0);
    request.topic_data[0].partition_data[0].index = 7;
    client.send(9, &request).await;
    assert!(client.read().await.is_none());
}

#[tokio::test]
async fn an_idempotent_producer_stores_each_batch_once() {
    let (_node, mut client) = setup().await;
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let init_response = client.call(4, &request).await;
    assert_eq!((init_response.error_code, init_response.producer_epoch), (0, 0));
    let (id, epoch) = (*init_response.producer_id, init_response.producer_epoch);
    let numbered = |sequence| {
        let producer = Producer { id, epoch, base_sequence: sequence };
        batch(&["a", "b"], Compression::None, Some(producer))
    };
    // Five requests are in flight.
    for sequence in [0, 2, 4, 6, 8] {
        client.send(9, &produce(numbered(sequence))).await;
    }
    for offset in [0, 2, 4, 6, 8] {
        let response = client.receive::<ProduceRequest>(9).await;
        let response = &response.responses[0].partition_responses[0];
        assert_eq!((response.error_code, response.base_offset), (0, offset));
    }
    let again = produce_batch(&mut client, 9, numbered(0)).await;
    assert_eq!(
        (again.error_code, again.base_offset),
        (0, 0),
        "a duplicate gets its original offset"
    );
    assert_eq!(produce_batch(&mut client, 9, numbered(14)).await.error_code, 45, "sequence gap");
    let producer = Producer { id, epoch: 1, base_sequence: 0 };
    let next = batch(&["c"], Compression::None, Some(producer));
    assert_eq!(produce_batch(&mut client, 9, next).await.base_offset, 10);
    assert_eq!(produce_batch(&mut client, 9, numbered(10)).await.error_code, 47, "stale epoch");
}

#[tokio::test]
async fn a_fetch_waits_for_records() {
    let (node, mut client) = setup().await;
    let mut other = node.connect().await;
    let none = read(&mut client, 12, &fetch(0)).await;
    assert_eq!((none.high_watermark, none.records.expect("records are not null").len()), (0, 0));
    client.send(12, &fetch(0).with_max_wait_ms(30_000)).await;
    let early = tokio::time::timeout(Duration::from_millis(50), client.stream.peek(&mut [0])).await;
    assert!(early.is_err(), "the fetch waits for records");
    produce_batch(&mut other, 9, batch(&["a"], Compression::None, None)).await;
    let mut response = client.receive::<FetchRequest>(12).await;
    let found = response.responses.remove(0).partitions.remove(0);
    assert_eq!(values(&found), [(0, Bytes::from_static(b"a"))]);
}

#[tokio::test]
async fn invalid_fetches_get_specific_error_codes() {
    let (_node, mut client) = setup().await;
    produce_batch(&mut client, 9, batch(&["a"], Compression::None, None)).await;
    assert_eq!(read(&mut client, 12, &fetch(9)).await.error_code, 1);
    let at_epoch = |epoch| {
        let mut request = fetch(0);
        request.topics[0].partitions[0].current_leader_epoch = epoch;
        request
    };
    assert_eq!(read(&mut client, 12, &at_epoch(0)).await.error_code, 0);
    assert_eq!(read(&mut client, 12, &at_epoch(99)).await.error_code, 75);
    let mut unknown = fetch(0);
    unknown.topics[0].partitions[0].partition = 5;
    assert_eq!(read(&mut client, 12, &unknown).await.error_code, 3);
    let session = client.call(12, &fetch(0).with_session_id(7).with_session_epoch(1)).await;
    assert_eq!(session.error_code, 70);
    for (id, epoch) in [(-1, -1), (7, -1), (7, 0)] {
        let full = fetch(0).with_session_id(id).with_session_epoch(epoch);
        assert_eq!(values(&read(&mut client, 12, &full).await).len(), 1, "{id} {epoch}");
    }
}

#[tokio::test]
async fn offsets_are_found_by_time_and_by_epoch() {
    let (_node, mut client) = setup().await;
    produce_batch(&mut client, 9, batch(&["a", "b", "c"], Compression::Gzip, None)).await;
    let mut find = async |version, timestamp| {
        let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default().with_name(topic()).with_partitions(vec![partition]);
        let response =
            client.call(version, &ListOffsetsRequest::default().with_topics(vec![topic])).await;
        let found = &response.topics[0].partitions[0];
        assert_eq!(found.error_code, 0);
        (found.offset, found.timestamp)
    };
    for version in 1..=10 {
        assert_eq!(find(version, -1).await, (3, -1), "version {version}");
        assert_eq!(find(version, -2).await, (0, -1));
        assert_eq!(find(version, 1_700_000_000_001).await, (1, 1_700_000_000_001));
        assert_eq!(find(version, 1_800_000_000_000).await, (-1, -1));
    }
    assert_eq!(find(7, -3).await, (2, 1_700_000_000_002));
    assert_eq!(find(9, -5).await, (-1, -1));
    let missing = ListOffsetsPartition::default().with_partition_index(7).with_timestamp(-5);
    let missing = ListOffsetsTopic::default().with_name(topic()).with_partitions(vec![missing]);
    let request = ListOffsetsRequest::default().with_topics(vec![missing]);
    assert_eq!(client.call(9, &request).await.topics[0].partitions[0].error_code, 3);
    let partition = OffsetForLeaderPartition::default().with_leader_epoch(1_000);
    let topic =
        OffsetForLeaderTopic::default().with_topic(topic()).with_partitions(vec![partition]);
    let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
    let response = client.call(4, &request).await;
    let end = &response.topics[0].partitions[0];
    assert_eq!((end.error_code, end.end_offset), (0, 3));
    assert!(end.leader_epoch > 0);
}

#[tokio::test]
async fn no_offset_awaits_an_upload() {
    let (_node, mut client) = setup().await;
    produce_batch(&mut client, 9, batch(&["a"], Compression::None, None)).await;
    let partition = ListOffsetsPartition::default().with_timestamp(-6);
    let topic = ListOffsetsTopic::default().with_name(topic()).with_partitions(vec![partition]);
    // The header of version 11, without a client id. The body is that of version 10.
    let mut frame = BytesMut::from(&b"\0\x02\0\x0b\0\0\0\x07\xff\xff\0"[..]);
    ListOffsetsRequest::default().with_topics(vec![topic]).encode(&mut frame, 10).unwrap();
    client.write(&frame).await;
    let response = client.receive::<ListOffsetsRequest>(10).await;
    let found = &response.topics[0].partitions[0];
    assert_eq!((found.error_code, found.offset), (0, -1));
}

#[tokio::test]
async fn an_empty_partition_does_not_look_truncated() {
    let (_node, mut client) = setup().await;
    let partition = OffsetForLeaderPartition::default().with_leader_epoch(1);
    let topic =
        OffsetForLeaderTopic::default().with_topic(topic()).with_partitions(vec![partition]);
    let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
    let end = &client.call(4, &request).await.topics[0].partitions[0];
    assert_eq!((end.error_code, end.leader_epoch, end.end_offset), (0, 1, 0));
}
