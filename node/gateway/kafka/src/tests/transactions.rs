//! Tests of transactions in both protocol variants, and the producer and consumer that they use.

mod access;
mod admin;
mod delays;
mod lifecycle;
mod offsets;

use std::collections::BTreeSet;

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest,
    FetchRequest, InitProducerIdRequest, ProduceRequest, ProduceResponse, ProducerId,
    TransactionalId, TxnOffsetCommitRequest,
};
use kontiki_records::{Batch, BatchBuilder, Compression, Limits};

use super::admin::{create, new_topic, topic};
use super::node::{Client, TestNode};
use crate::Options;
use crate::groups::text;

/// The test topic, which has three partitions.
const TOPIC: &str = "orders";
const GROUP: &str = "readers";
/// A transaction timeout that no test reaches.
const TIMEOUT_MS: i32 = 600_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Variant {
    Old,
    Kip890,
}

const VARIANTS: [Variant; 2] = [Variant::Old, Variant::Kip890];

/// Starts a node with the test topic, and connects a client.
async fn setup() -> (TestNode, Client) {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    create_topic(&mut client, TOPIC).await;
    (node, client)
}

async fn create_topic(client: &mut Client, name: &str) {
    let created = create(client, 7, vec![new_topic(name).with_num_partitions(3)]).await;
    assert_eq!(created[0].error_code, 0);
}

fn transactional_id(name: &str) -> TransactionalId {
    text(name).into()
}

fn init_request(name: &str, timeout_ms: i32) -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(Some(transactional_id(name)))
        .with_transaction_timeout_ms(timeout_ms)
}

/// A transactional producer. Its methods return the error codes of the responses.
#[derive(Debug, Clone)]
struct Producer {
    name: &'static str,
    variant: Variant,
    id: i64,
    epoch: i16,
    /// The next sequence number in each partition.
    sequences: [i32; 3],
}

impl Producer {
    async fn init(client: &mut Client, name: &'static str, variant: Variant) -> Self {
        Self::init_with(client, name, variant, &init_request(name, TIMEOUT_MS)).await
    }

    async fn init_with(
        client: &mut Client,
        name: &'static str,
        variant: Variant,
        request: &InitProducerIdRequest,
    ) -> Self {
        let response = client.call(4, request).await;
        assert_eq!(response.error_code, 0);
        let (id, epoch) = (response.producer_id.0, response.producer_epoch);
        Self { name, variant, id, epoch, sequences: [0; 3] }
    }

    /// Returns the request version for this producer's variant.
    fn version(&self, old: i16, kip_890: i16) -> i16 {
        if self.variant == Variant::Old { old } else { kip_890 }
    }

    async fn add(&self, client: &mut Client, version: i16, partitions: &[(&str, i32)]) -> Vec<i16> {
        let topics = partitions.iter().map(|(name, partition)| {
            AddPartitionsToTxnTopic::default()
                .with_name(topic(name))
                .with_partitions(vec![*partition])
        });
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(transactional_id(self.name))
            .with_v3_and_below_producer_id(ProducerId(self.id))
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(topics.collect());
        let topics = client.call(version, &request).await.results_by_topic_v3_and_below;
        topics.iter().map(|topic| topic.results_by_partition[0].partition_error_code).collect()
    }

    /// Returns the request that appends the next record.
    fn request(&mut self, partition: i32, value: &str) -> ProduceRequest {
        let mut builder = BatchBuilder::new(Limits::default());
        builder
            .push(1_700_000_000_000, None, Some(value.as_bytes()), &[])
            .expect("the record fits");
        let sequence = &mut self.sequences[usize::try_from(partition).unwrap()];
        let stamp =
            kontiki_records::Producer { id: self.id, epoch: self.epoch, base_sequence: *sequence };
        *sequence += 1;
        let batch = builder.finish_transactional(Compression::None, stamp).expect("a batch");
        let data = PartitionProduceData::default()
            .with_index(partition)
            .with_records(Some(batch.into_bytes()));
        let data =
            TopicProduceData::default().with_name(topic(TOPIC)).with_partition_data(vec![data]);
        ProduceRequest::default()
            .with_transactional_id(Some(transactional_id(self.name)))
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![data])
    }

    /// Appends a record, after adding its partition if the variant requires that.
    async fn write(&mut self, client: &mut Client, partition: i32, value: &str) {
        if self.variant == Variant::Old {
            assert_eq!(self.add(client, 3, &[(TOPIC, partition)]).await, [0]);
        }
        let request = self.request(partition, value);
        assert_eq!(produce(client, self.version(9, 12), &request).await, [0], "{self:?}");
    }

    async fn add_group(&self, client: &mut Client, version: i16) -> i16 {
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(transactional_id(self.name))
            .with_producer_id(ProducerId(self.id))
            .with_producer_epoch(self.epoch)
            .with_group_id(text(GROUP).into());
        client.call(version, &request).await.error_code
    }

    /// Returns the request that commits an offset of partition 0, without naming a member.
    fn offset_request(&self, offset: i64) -> TxnOffsetCommitRequest {
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let offsets = TxnOffsetCommitRequestTopic::default().with_name(topic(TOPIC));
        TxnOffsetCommitRequest::default()
            .with_transactional_id(transactional_id(self.name))
            .with_producer_id(ProducerId(self.id))
            .with_producer_epoch(self.epoch)
            .with_group_id(text(GROUP).into())
            .with_topics(vec![offsets.with_partitions(vec![partition])])
    }

    /// Sends an offset, after adding its group if the variant requires that.
    async fn send_offset(&self, client: &mut Client, request: &TxnOffsetCommitRequest) -> i16 {
        if self.variant == Variant::Old {
            assert_eq!(self.add_group(client, 3).await, 0);
        }
        commit_offset(client, self.version(3, 5), request).await
    }

    fn end_request(&self, committed: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(transactional_id(self.name))
            .with_producer_id(ProducerId(self.id))
            .with_producer_epoch(self.epoch)
            .with_committed(committed)
    }

    async fn end(&mut self, client: &mut Client, committed: bool) -> i16 {
        let response = client.call(self.version(3, 5), &self.end_request(committed)).await;
        if response.error_code == 0 && self.variant == Variant::Kip890 {
            (self.id, self.epoch) = (response.producer_id.0, response.producer_epoch);
            self.sequences = [0; 3];
        }
        response.error_code
    }

    async fn commit(&mut self, client: &mut Client) -> i16 {
        self.end(client, true).await
    }

    async fn abort(&mut self, client: &mut Client) -> i16 {
        self.end(client, false).await
    }
}

fn produce_codes(response: &ProduceResponse) -> Vec<i16> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    partitions.map(|partition| partition.error_code).collect()
}

async fn produce(client: &mut Client, version: i16, request: &ProduceRequest) -> Vec<i16> {
    produce_codes(&client.call(version, request).await)
}

async fn commit_offset(client: &mut Client, version: i16, request: &TxnOffsetCommitRequest) -> i16 {
    client.call(version, request).await.topics[0].partitions[0].error_code
}

async fn describe(client: &mut Client, name: &str) -> TransactionState {
    let names = vec![transactional_id(name)];
    let request = DescribeTransactionsRequest::default().with_transactional_ids(names);
    client.call(0, &request).await.transaction_states.remove(0)
}

/// Waits until the latest transaction of a transactional id is in a state.
async fn await_state(node: &TestNode, name: &str, state: &str) {
    let client = tokio::sync::Mutex::new(node.connect().await);
    kontiki_broker::testing::eventually(state, async || {
        describe(&mut *client.lock().await, name).await.transaction_state.as_str() == state
    })
    .await;
}

async fn fetch(client: &mut Client, partition: i32, offset: i64, isolation: i8) -> PartitionData {
    let partition = FetchPartition::default()
        .with_partition(partition)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1 << 20);
    let wanted = FetchTopic::default().with_topic(topic(TOPIC)).with_partitions(vec![partition]);
    let request = FetchRequest::default().with_max_bytes(1 << 20).with_isolation_level(isolation);
    let mut response = client.call(12, &request.with_topics(vec![wanted])).await;
    let found = response.responses.remove(0).partitions.remove(0);
    assert_eq!(found.error_code, 0);
    found
}

/// Returns the values that a Kafka consumer delivers, separated by spaces.
fn delivered(found: &PartitionData) -> String {
    let limits = Limits::default();
    let mut listed = found.aborted_transactions.iter().flatten().peekable();
    let (mut aborted, mut values) = (BTreeSet::new(), Vec::new());
    let mut bytes = found.records.clone().expect("records are not null");
    while !bytes.is_empty() {
        let batch = Batch::split_first(&mut bytes, &limits).expect("a valid batch");
        let header = batch.header();
        while let Some(next) = listed.next_if(|next| next.first_offset <= header.last_offset()) {
            aborted.insert(next.producer_id.0);
        }
        let producer = header.producer.expect("the batch is transactional").id;
        if header.control {
            aborted.remove(&producer);
        } else if !aborted.contains(&producer) {
            for record in batch.records(&limits).expect("records") {
                values.push(String::from_utf8(record.unwrap().value.unwrap().to_vec()).unwrap());
            }
        }
    }
    values.join(" ")
}

/// Returns the values that a `read_committed` consumer delivers from a partition.
async fn committed(client: &mut Client, partition: i32) -> String {
    delivered(&fetch(client, partition, 0, 1).await)
}

/// Returns the last stable offset and the high watermark of a partition.
async fn ends(client: &mut Client, partition: i32) -> (i64, i64) {
    let found = fetch(client, partition, 0, 1).await;
    (found.last_stable_offset, found.high_watermark)
}
