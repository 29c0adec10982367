//! Lets an idempotent producer continue in a partition that has no state for it, for example
//! because the topic was recreated or the state has expired.
//!
//! Such a partition refuses every sequence but 0, because it cannot tell whether the batch has
//! overtaken a failed one, whose retry would then be out of order. The gateway can: it submits the
//! batch again with [`Semantics::KafkaResuming`] if that is the producer's oldest unacknowledged
//! one. If that is uncertain, it returns a retryable error, and the client's retry starts with the
//! oldest batch.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use kafka_protocol::ResponseError;
use kontiki_broker::produce::{Data, PartitionRecords, ProduceAck, Resumption, Semantics};
use kontiki_records::{BatchHeader, Producer};

use super::{Partition, PartitionError, ProducePlan, TopicOutcomes, submit};
use crate::api::RequestContext;
use crate::failed_batches::{BatchPosition, BatchSource};

/// A batch of an idempotent producer whose first submission has failed.
struct FailedBatch<'a> {
    topic: &'a str,
    partition: &'a Partition,
    producer: Producer,
    outcome: &'a mut Result<ProduceAck, PartitionError>,
}

impl FailedBatch<'_> {
    fn has_error(&self, code: ResponseError) -> bool {
        self.outcome.as_ref().is_err_and(|error| error.code == code)
    }

    fn source(&self, call: &RequestContext) -> BatchSource {
        BatchSource::new(call.connection.number, self.topic, self.partition.index, self.producer)
    }

    fn records(&self) -> PartitionRecords {
        PartitionRecords {
            topic: self.topic.to_owned(),
            partition: self.partition.index.cast_unsigned(),
            data: Data::Batch(self.partition.batch.clone()),
        }
    }
}

/// Resubmits the batches that failed only because their producer is unknown, and records the
/// failures that remain. `resubmissions` is the connection's count when the request started.
pub(super) async fn recover(
    call: &RequestContext,
    plan: &ProducePlan,
    topics: &mut [TopicOutcomes],
    resubmissions: u64,
) {
    let mut failed = failed_batches(topics);
    if failed.is_empty() {
        return;
    }
    let connection = &call.connection;
    connection.order.wait_for_earlier(call.number).await;
    if connection.resubmissions.load(Ordering::Relaxed) != resubmissions {
        // An earlier batch may have been stored after these were refused.
        let mut behind = Vec::new();
        for batch in &mut failed {
            if batch.has_error(ResponseError::UnknownProducerId)
                || batch.has_error(ResponseError::OutOfOrderSequenceNumber)
            {
                behind.push(batch);
            }
        }
        resubmit(call, plan, behind, Semantics::Kafka).await;
    }
    let resumable = select_resumable(call, &mut failed);
    resubmit(call, plan, resumable, Semantics::KafkaResuming).await;
    for batch in &failed {
        if batch.outcome.is_err() {
            connection.has_failed_batch.store(true, Ordering::Relaxed);
            connection.failed_batches.record(batch.source(call), batch.producer.base_sequence);
        }
    }
}

fn failed_batches(topics: &mut [TopicOutcomes]) -> Vec<FailedBatch<'_>> {
    let mut failed = Vec::new();
    for (topic, outcomes) in topics {
        for (partition, outcome) in topic.partitions.iter().zip(outcomes) {
            if outcome.is_err()
                && let Ok(BatchHeader { producer: Some(producer), .. }) =
                    BatchHeader::peek(&partition.batch)
            {
                failed.push(FailedBatch {
                    topic: &topic.resolved_name,
                    partition,
                    producer,
                    outcome,
                });
            }
        }
    }
    failed
}

/// Returns the batches of unknown producers that overtake no other batch, and gives the others a
/// retryable error.
fn select_resumable<'a, 'b>(
    call: &RequestContext,
    failed: &'a mut [FailedBatch<'b>],
) -> Vec<&'a mut FailedBatch<'b>> {
    let connection = &call.connection;
    let has_failed = connection.has_failed_batch.load(Ordering::Relaxed);
    let (mut resumable, mut sources) = (Vec::new(), BTreeSet::new());
    for batch in failed {
        let (source, sequence) = (batch.source(call), batch.producer.base_sequence);
        // A request can list a partition twice.
        let is_first = sources.insert(source);
        if !batch.has_error(ResponseError::UnknownProducerId) {
            continue;
        }
        let resumption =
            call.session.resumption(batch.topic, batch.partition.index.cast_unsigned());
        let is_oldest = match connection.failed_batches.position(source, sequence, has_failed) {
            BatchPosition::NoFailure => resumption == Resumption::SameLeader,
            BatchPosition::StartsRetry => true,
            BatchPosition::AfterFailure => false,
        };
        if is_first && is_oldest {
            resumable.push(batch);
            continue;
        }
        // Every client retries this code, and keeps its sequence numbers.
        let text = format!(
            "the partition has no state for producer {}, and a batch before sequence {sequence} \
             may be missing: retry, starting with the oldest unacknowledged batch",
            batch.producer.id
        );
        *batch.outcome = Err(PartitionError::new(ResponseError::NotEnoughReplicas, text));
    }
    resumable
}

/// Submits batches again, and replaces their outcomes.
async fn resubmit(
    call: &RequestContext,
    plan: &ProducePlan,
    batches: Vec<&mut FailedBatch<'_>>,
    semantics: Semantics,
) {
    if batches.is_empty() {
        return;
    }
    call.connection.resubmissions.fetch_add(1, Ordering::Relaxed);
    let records = batches.iter().map(|batch| batch.records()).collect();
    let outcomes = submit(call, plan, records, semantics).await;
    for (batch, outcome) in batches.into_iter().zip(outcomes) {
        *batch.outcome = outcome.map_err(PartitionError::from);
    }
}
