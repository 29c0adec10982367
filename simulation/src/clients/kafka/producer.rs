//! A transactional producer. Every step of a transaction is recorded in the history.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, GroupId,
    InitProducerIdRequest, ProduceRequest, ProducerId, TopicName, TransactionalId,
    TxnOffsetCommitRequest,
};
use kontiki_checks::history::kafka::{KafkaCall, KafkaRecord};
use kontiki_checks::history::{OpResponse, PartitionName};
use kontiki_records::Compression;
use rand::Rng as _;
use rand::seq::IndexedRandom as _;

use crate::clients::kafka::actor::{Actor, Failure};
use crate::clients::kafka::client::{Client, Target, first_error, text};
use crate::clients::kafka::record;

const INIT_VERSION: i16 = 4;
/// The version of `AddPartitionsToTxn` and `AddOffsetsToTxn`.
const ADD_VERSION: i16 = 3;

/// A variant of the transaction protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Variant {
    /// The producer adds partitions and groups with requests of their own, and keeps its epoch.
    Explicit,
    /// Writes add their partition or group, and `EndTxn` raises the epoch (KIP-890).
    Implicit,
}

impl Variant {
    pub(crate) fn random(actor: &mut Actor) -> Self {
        if actor.rng.random_bool(0.5) { Self::Explicit } else { Self::Implicit }
    }

    fn produce_version(self) -> i16 {
        if self == Self::Explicit { 9 } else { 12 }
    }

    /// Returns the version of `TxnOffsetCommit` and `EndTxn`.
    fn transaction_version(self) -> i16 {
        if self == Self::Explicit { 3 } else { 5 }
    }
}

pub(crate) struct Producer {
    pub(crate) client: Client,
    pub(crate) transaction_timeout: Duration,
    name: String,
    variant: Variant,
    id: ProducerId,
    epoch: i16,
    needs_init: bool,
    sequences: BTreeMap<PartitionName, i32>,
    /// The number of the current transaction.
    transaction: u64,
    next_index: u32,
    /// Whether the current transaction has sent a request, but not `EndTxn`.
    is_open: bool,
    added: BTreeSet<PartitionName>,
}

impl Producer {
    pub(crate) fn new(mut actor: Actor, name: String, variant: Variant) -> Self {
        Self {
            transaction_timeout: actor.random_duration(1_500..=4_000),
            client: Client::new(actor),
            name,
            variant,
            id: ProducerId(-1),
            epoch: -1,
            needs_init: true,
            sequences: BTreeMap::new(),
            transaction: 0,
            next_index: 0,
            is_open: false,
            added: BTreeSet::new(),
        }
    }

    /// Prepares the next transaction: aborts one that has failed, and gets a new epoch if needed.
    /// Fails if another instance has fenced this one.
    pub(crate) async fn begin(&mut self) -> Result<(), Failure> {
        // Without KIP-890, a delayed request could become part of the next transaction, and the
        // sequence numbers are unknown after a failed write. Only a new epoch rules both out.
        let is_explicit = self.variant == Variant::Explicit;
        if self.is_open {
            self.needs_init |= self.end(false).await.is_err() || is_explicit;
        }
        if self.needs_init || (is_explicit && self.client.has_unanswered) {
            Box::pin(self.init()).await?;
        }
        (self.transaction, self.next_index) = (self.client.actor.unique_number(), 0);
        self.added.clear();
        Ok(())
    }

    async fn init(&mut self) -> Result<(), Failure> {
        let timeout_ms = i32::try_from(self.transaction_timeout.as_millis());
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.transactional_id()))
            .with_transaction_timeout_ms(timeout_ms.expect("the timeout is a few seconds"))
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch);
        let op = self.client.actor.invoke(KafkaCall::Init(self.name.clone()));
        let target = self.coordinator();
        let result = self.client.call(&target, INIT_VERSION, &request, |it| it.error_code).await;
        let response = op.complete(result, |_| OpResponse::Done)?;
        self.set_identity(response.producer_id, response.producer_epoch);
        (self.needs_init, self.client.has_unanswered) = (false, false);
        Ok(())
    }

    fn set_identity(&mut self, id: ProducerId, epoch: i16) {
        (self.id, self.epoch) = (id, epoch);
        self.sequences.clear();
    }

    /// Returns the next record of the current transaction.
    pub(crate) fn record(&mut self, key: u32, value_bytes: Option<u32>) -> KafkaRecord {
        let index = self.next_index;
        self.next_index += 1;
        KafkaRecord { transaction: self.transaction, index, key, value_bytes, source: None }
    }

    /// Writes one batch. After a failure, the transaction must not be committed.
    pub(crate) async fn produce(
        &mut self,
        at: PartitionName,
        records: Vec<KafkaRecord>,
    ) -> Result<(), Failure> {
        self.is_open = true;
        let call = KafkaCall::Produce { at: at.clone(), records: records.clone() };
        let op = self.client.actor.invoke(call);
        let result = Box::pin(self.send_batch(at, &records)).await;
        op.complete(result, |offset| OpResponse::Produced { offset: Some(*offset) }).map(drop)
    }

    async fn send_batch(
        &mut self,
        at: PartitionName,
        records: &[KafkaRecord],
    ) -> Result<u64, Failure> {
        if self.variant == Variant::Explicit && self.added.insert(at.clone()) {
            self.add_partition(&at).await?;
        }
        let sequence = self.sequences.entry(at.clone()).or_default();
        let base_sequence = *sequence;
        *sequence += i32::try_from(records.len()).expect("batches are small");
        let stamp = kontiki_records::Producer { id: self.id.0, epoch: self.epoch, base_sequence };
        let codec = Compression::ALL.choose(&mut self.client.actor.rng);
        let batch = record::encode(records, *codec.expect("there are codecs"), stamp);
        let partition = PartitionProduceData::default()
            .with_index(at.partition.cast_signed())
            .with_records(Some(batch));
        let topic = TopicProduceData::default()
            .with_name(TopicName(text(&at.topic)))
            .with_partition_data(vec![partition]);
        let request = ProduceRequest::default()
            .with_transactional_id(Some(self.transactional_id()))
            .with_acks(-1)
            .with_timeout_ms(5_000)
            .with_topic_data(vec![topic]);
        let (target, version) = (Target::Leader(at), self.variant.produce_version());
        let sending = self.client.call(&target, version, &request, |it| {
            it.responses[0].partition_responses[0].error_code
        });
        let offset = sending.await?.responses[0].partition_responses[0].base_offset;
        // With one batch in flight, a retry is always among the batches whose offsets are kept.
        Ok(u64::try_from(offset).expect("the node returns the offset of an acknowledged batch"))
    }

    async fn add_partition(&mut self, at: &PartitionName) -> Result<(), Failure> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(TopicName(text(&at.topic)))
            .with_partitions(vec![at.partition.cast_signed()]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.transactional_id())
            .with_v3_and_below_producer_id(self.id)
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let target = self.coordinator();
        let adding = self.client.call(&target, ADD_VERSION, &request, |it| {
            it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        });
        adding.await.map(drop)
    }

    /// Adds offsets to the transaction, for a group without members. After a failure, the
    /// transaction must not be committed.
    pub(crate) async fn commit_offsets(
        &mut self,
        group: &str,
        offsets: &[(PartitionName, u64)],
    ) -> Result<(), Failure> {
        self.is_open = true;
        let op = self.client.actor.invoke(KafkaCall::CommitOffsets {
            transaction: self.transaction,
            group: group.to_owned(),
            offsets: offsets.to_vec(),
        });
        let result = Box::pin(self.send_offsets(group, offsets)).await;
        op.complete(result, |_| OpResponse::Done)
    }

    async fn send_offsets(
        &mut self,
        group: &str,
        offsets: &[(PartitionName, u64)],
    ) -> Result<(), Failure> {
        if self.variant == Variant::Explicit {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(self.transactional_id())
                .with_producer_id(self.id)
                .with_producer_epoch(self.epoch)
                .with_group_id(GroupId(text(group)));
            let target = self.coordinator();
            self.client.call(&target, ADD_VERSION, &request, |it| it.error_code).await?;
        }
        let mut by_topic: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (at, offset) in offsets {
            let partition = TxnOffsetCommitRequestPartition::default()
                .with_partition_index(at.partition.cast_signed())
                .with_committed_offset(offset.cast_signed());
            by_topic.entry(at.topic.as_str()).or_default().push(partition);
        }
        let topics = by_topic.into_iter().map(|(name, partitions)| {
            let topic = TxnOffsetCommitRequestTopic::default().with_name(TopicName(text(name)));
            topic.with_partitions(partitions)
        });
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_group_id(GroupId(text(group)))
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_topics(topics.collect());
        let target = Target::GroupCoordinator(group.to_owned());
        let version = self.variant.transaction_version();
        let committing = self.client.call(&target, version, &request, |it| {
            first_error(it.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code))
        });
        committing.await.map(drop)
    }

    /// Commits or aborts the current transaction.
    pub(crate) async fn end(&mut self, commit: bool) -> Result<(), Failure> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_committed(commit);
        let call = if commit { KafkaCall::Commit } else { KafkaCall::Abort };
        let op = self.client.actor.invoke(call(self.transaction));
        let (target, version) = (self.coordinator(), self.variant.transaction_version());
        let ending = self.client.call(&target, version, &request, |it| it.error_code);
        let result = Box::pin(ending).await;
        self.is_open = false;
        self.needs_init |= result.is_err();
        let response = op.complete(result, |_| OpResponse::Done)?;
        if self.variant == Variant::Implicit {
            self.set_identity(response.producer_id, response.producer_epoch);
        }
        Ok(())
    }

    fn transactional_id(&self) -> TransactionalId {
        TransactionalId(text(&self.name))
    }

    fn coordinator(&self) -> Target {
        Target::TransactionCoordinator(self.name.clone())
    }
}
