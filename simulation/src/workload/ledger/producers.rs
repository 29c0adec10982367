//! Simulated idempotent producers that set their own sequence numbers. They write to a topic with
//! `durability=leader`, and send some invalid records on purpose.

use kontiki_client::{Error, v1};
use rand::Rng as _;
use tonic::transport::Channel;
use v1::log_client::LogClient;
use v1::partition_records::Data;

use super::{Context, Ledger, TIMEOUT_MS, retry};
use crate::entropy::EPOCH_S;
use crate::history::{LedgerCall, OpResponse, PartitionName};
use crate::workload::setup;

const TOPIC: &str = "leader-only";
/// A timestamp one day after the start of the run. The partition rejects a record that is this far
/// in the future.
const INVALID_TIMESTAMP_MS: i64 = (EPOCH_S.cast_signed() + 86_400) * 1_000;

pub(in crate::workload) async fn run(context: Context) -> Result<(), String> {
    let mut ledger = Ledger::new(context);
    ledger.create_topic(TOPIC, "leader").await?;
    while !ledger.context.stopped() {
        let node = ledger.any_node();
        let mut producer = ledger.init_producer(node).await;
        for _ in 0..8 {
            let is_invalid = ledger.context.rng.random_bool(0.15);
            let timestamp_ms = if is_invalid { INVALID_TIMESTAMP_MS } else { 0 };
            let Some(current) = producer else { break };
            producer = ledger.append(node, TOPIC, current, timestamp_ms).await;
        }
        ledger.context.pause().await;
    }
    ledger.list_topic(TOPIC).await
}

impl Ledger {
    pub(super) async fn create_topic(&self, topic: &str, durability: &str) -> Result<(), String> {
        let request = v1::CreateTopicRequest {
            topic: topic.to_owned(),
            partitions: 1,
            settings: [("durability".to_owned(), durability.to_owned())].into(),
            if_not_exists: true,
            ..v1::CreateTopicRequest::default()
        };
        let admin = self.context.client.admin();
        retry(topic, async || admin.create_topic(request.clone()).await).await.map(drop)
    }

    pub(super) async fn init_producer(&self, node: u32) -> Option<v1::ProducerSequence> {
        let request = v1::InitProducerRequest { current: None };
        let init = async |channel: Channel| LogClient::new(channel).init_producer(request).await;
        let response = Box::pin(self.context.direct.call(node, init)).await.ok()?;
        let v1::InitProducerResponse { producer_id, producer_epoch } = response;
        Some(v1::ProducerSequence { producer_id, producer_epoch, base_sequence: 0 })
    }

    /// Writes one record. Returns the sequence number for the producer's next record, or `None` if
    /// an error left it unknown.
    pub(super) async fn append(
        &mut self,
        node: u32,
        topic: &str,
        producer: v1::ProducerSequence,
        timestamp_ms: i64,
    ) -> Option<v1::ProducerSequence> {
        let (message, outgoing) = self.message(100);
        let record = v1::Record { value: Some(outgoing.body), timestamp_ms, ..Default::default() };
        let set =
            v1::RecordSet { records: vec![record], producer: Some(producer), ..Default::default() };
        let data = Some(Data::Records(set));
        let partitions = vec![v1::PartitionRecords { topic: topic.to_owned(), partition: 0, data }];
        let request =
            v1::ProduceRequest { partitions, timeout_ms: TIMEOUT_MS, ..Default::default() };
        let produce = async |channel: Channel| LogClient::new(channel).produce(request).await;
        let mut next = None;
        let work = async {
            let mut results = self.context.direct.call(node, produce).await?.results;
            let result = results.pop().expect("one result per requested partition");
            if let Some(error) = result.error.map(Error::from) {
                // After a record is rejected as invalid, its sequence number is reused. After other
                // errors, the next one is unknown.
                next = (error.kind == v1::ErrorKind::Invalid).then_some(producer);
                return Err(error);
            }
            let base_sequence = producer.base_sequence + 1;
            next = Some(v1::ProducerSequence { base_sequence, ..producer });
            Ok(OpResponse::Produced { offset: result.offset_known.then_some(result.base_offset) })
        };
        self.op(LedgerCall::Append { topic: topic.to_owned(), message }, work).await;
        next
    }

    /// Records the final contents of a topic.
    pub(super) async fn list_topic(&self, topic: &str) -> Result<(), String> {
        // With `durability=leader`, acknowledged records may not be committed yet, so wait before
        // reading them.
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        let part = PartitionName { topic: topic.to_owned(), partition: 0 };
        let log = Box::pin(setup::read(&self.context.client, &part)).await?;
        let response =
            OpResponse::Messages(log.records.iter().filter_map(|it| it.record).collect());
        self.record(LedgerCall::List { name: topic.to_owned() }, response).await;
        Ok(())
    }
}
