//! A Kafka producer without retries, on one connection to the leader.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    ProduceRequest, TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::Request;
use kontiki_records::{BatchBuilder, Compression, Limits, Producer as Stamp};
use kontiki_simulation::clients::kafka::{decode, encode, read_frame, text};
use kontiki_simulation::cluster::{KAFKA_PORT, TracedStream};
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, sleep_until};

use crate::setup::{LEADER, Load, TOPIC, body, connect};

const PRODUCE_VERSION: i16 = 10;
/// A version from before KIP-890, which needs the most requests.
const TRANSACTION_VERSION: i16 = 3;
const TRANSACTIONAL_ID: &str = "pipeline";
const GROUP: &str = "readers";
const TIMEOUT_MS: i32 = 30_000;
const NO_TIMESTAMP: i64 = -1;

pub struct Producer(TracedStream);

impl Producer {
    pub async fn connect() -> Self {
        Self(connect(LEADER, KAFKA_PORT).await)
    }

    /// Sends each record in its own request, and returns the latencies.
    pub async fn write(&mut self, load: Load) -> Vec<Duration> {
        let batch = one_record(load.bytes).finish(Compression::None, None).unwrap();
        let frame = encode(0, PRODUCE_VERSION, &produce_request(batch.into_bytes()));
        let (mut responses, mut requests) = tokio::io::split(&mut self.0);
        let (start, mut took) = (Instant::now(), Vec::new());
        let send = async {
            for number in 0..load.count {
                sleep_until(load.due(start, number)).await;
                requests.write_all(&frame).await.unwrap();
            }
        };
        let receive = async {
            for number in 0..load.count {
                let frame = read_frame(&mut responses).await.unwrap();
                let response = decode::<ProduceRequest>(0, PRODUCE_VERSION, frame);
                assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
                took.push(load.due(start, number).elapsed());
            }
        };
        join(send, receive).await;
        took
    }

    /// Commits transactions with a record and an offset each, and returns their durations.
    pub async fn transactions(&mut self, count: i32) -> Vec<Duration> {
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(TRANSACTIONAL_ID).into()))
            .with_transaction_timeout_ms(TIMEOUT_MS);
        let identity = self.call(TRANSACTION_VERSION, &init).await;
        assert_eq!(identity.error_code, 0);
        let (id, epoch) = (identity.producer_id.0, identity.producer_epoch);
        let end = EndTxnRequest::default()
            .with_transactional_id(text(TRANSACTIONAL_ID).into())
            .with_producer_id(id.into())
            .with_producer_epoch(epoch)
            .with_committed(true);
        let mut took = Vec::new();
        for base_sequence in 0..count {
            let (start, stamp) = (Instant::now(), Stamp { id, epoch, base_sequence });
            self.add_record(stamp).await;
            self.add_offset(stamp).await;
            assert_eq!(self.call(TRANSACTION_VERSION, &end).await.error_code, 0);
            took.push(start.elapsed());
        }
        took
    }

    async fn add_record(&mut self, stamp: Stamp) {
        let topic = AddPartitionsToTxnTopic::default().with_name(text(TOPIC).into());
        let add = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text(TRANSACTIONAL_ID).into())
            .with_v3_and_below_producer_id(stamp.id.into())
            .with_v3_and_below_producer_epoch(stamp.epoch)
            .with_v3_and_below_topics(vec![topic.with_partitions(vec![0])]);
        let added = self.call(TRANSACTION_VERSION, &add).await.results_by_topic_v3_and_below;
        assert_eq!(added[0].results_by_partition[0].partition_error_code, 0);
        let batch = one_record(100).finish_transactional(Compression::None, stamp).unwrap();
        let produce = produce_request(batch.into_bytes())
            .with_transactional_id(Some(text(TRANSACTIONAL_ID).into()));
        let produced = self.call(PRODUCE_VERSION, &produce).await;
        assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
    }

    async fn add_offset(&mut self, stamp: Stamp) {
        let add = AddOffsetsToTxnRequest::default()
            .with_transactional_id(text(TRANSACTIONAL_ID).into())
            .with_producer_id(stamp.id.into())
            .with_producer_epoch(stamp.epoch)
            .with_group_id(text(GROUP).into());
        assert_eq!(self.call(TRANSACTION_VERSION, &add).await.error_code, 0);
        let offset = stamp.base_sequence.into();
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default().with_name(text(TOPIC).into());
        let commit = TxnOffsetCommitRequest::default()
            .with_transactional_id(text(TRANSACTIONAL_ID).into())
            .with_producer_id(stamp.id.into())
            .with_producer_epoch(stamp.epoch)
            .with_group_id(text(GROUP).into())
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        let committed = self.call(TRANSACTION_VERSION, &commit).await;
        assert_eq!(committed.topics[0].partitions[0].error_code, 0);
    }

    async fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        self.0.write_all(&encode(0, version, request)).await.unwrap();
        decode::<R>(0, version, read_frame(&mut self.0).await.unwrap())
    }
}

fn one_record(bytes: usize) -> BatchBuilder {
    let mut builder = BatchBuilder::new(Limits::default());
    builder.push(NO_TIMESTAMP, None, Some(&body(bytes)), &[]).unwrap();
    builder
}

fn produce_request(batch: Bytes) -> ProduceRequest {
    let partition = PartitionProduceData::default().with_records(Some(batch));
    let topic = TopicProduceData::default().with_name(text(TOPIC).into());
    ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(TIMEOUT_MS)
        .with_topic_data(vec![topic.with_partition_data(vec![partition])])
}
