//! `Produce`: appends record batches, which are stored as received.

mod idempotent;
mod invalid;
mod transactional;

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::Either;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    TopicProduceResponse,
};
use kafka_protocol::messages::{ApiKey, ProduceRequest, ProduceResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::access::Kind as ResourceKind;
use kontiki_broker::options::bounds;
use kontiki_broker::produce::{self, Acks, Data, PartitionRecords, ProduceAck, Semantics};
use kontiki_broker::violation::refused_index;
use kontiki_broker::{Code, Error, Kind, Routing, Session};
use uuid::Uuid;

use super::leaders::{Endpoint, Leaders};
use crate::api::{Api, RequestContext, WriteResponse};
use crate::error::code;
use crate::frame::Frame;

/// The advertised Produce versions. As in Kafka 4, versions 0 to 2 are rejected but still
/// advertised, because some clients would otherwise disable compression.
const VERSIONS: (i16, i16) = (0, 13);
/// The first Produce version whose response can redirect the client to the new leader. Older
/// requests are forwarded to the leader, because some old clients give up on a leader error.
const LEADERS_SINCE: i16 = 10;
/// The first version with an error message.
const ERROR_MESSAGE_SINCE: i16 = 8;
/// The first version that identifies topics by ID instead of name.
const IDS_SINCE: i16 = 13;

pub(crate) struct Produce;

impl Api for Produce {
    const KEY: ApiKey = ApiKey::Produce;
    const VERSIONS: (i16, i16) = VERSIONS;
    type Request = ProduceRequest;
    type Response = ProduceOutcome;

    fn handle(
        call: RequestContext,
        request: ProduceRequest,
    ) -> impl Future<Output = ProduceOutcome> + Send + 'static {
        let ProduceRequest { transactional_id, acks, timeout_ms, topic_data, .. } = request;
        if acks == 0 {
            call.connection.write_guard.get_or_init(|| call.session.write_guard());
        }
        let mut plan = ProducePlan { acks, timeout_ms, ..ProducePlan::default() };
        for topic in topic_data {
            plan.add(&call, topic.name, topic.topic_id, topic.partition_data);
        }
        if let Some(producer) = transactional::producer_of(&plan.records) {
            return Either::Left(transactional::handle(call, transactional_id, producer, plan));
        }
        // Submit the batches before returning the future, so that they keep the request order.
        let records = std::mem::take(&mut plan.records);
        let resubmissions = call.connection.resubmissions.load(Ordering::Relaxed);
        let submitted = submit(&call, &plan, records, Semantics::Kafka);
        Either::Right(async move {
            let outcomes = submitted.await.into_iter();
            let mut topics =
                plan.take_topics(outcomes.map(|outcome| outcome.map_err(PartitionError::from)));
            if topics.iter().any(|(_, outcomes)| outcomes.iter().any(Result::is_err)) {
                Box::pin(idempotent::recover(&call, &plan, &mut topics, resubmissions)).await;
            }
            plan.outcome(&call, topics)
        })
    }
}

/// Submits batches, which fixes their order. The future yields an outcome for each.
fn submit(
    call: &RequestContext,
    plan: &ProducePlan,
    records: Vec<PartitionRecords>,
    semantics: Semantics,
) -> impl Future<Output = Vec<Result<ProduceAck, Error>>> + Send + use<> {
    let submitted: Vec<_> = split(records, bounds::PARTITIONS_MAX)
        .into_iter()
        .map(|chunk| {
            (chunk.len(), call.session.produce_with(broker_request(call, plan, chunk), semantics))
        })
        .collect();
    async move {
        let mut outcomes = Vec::new();
        for (count, submitted) in submitted {
            match submitted {
                Ok(writing) => outcomes.extend(writing.await),
                Err(error) => outcomes.extend(vec![Err(error); count]),
            }
        }
        outcomes
    }
}

fn broker_request(
    call: &RequestContext,
    plan: &ProducePlan,
    partitions: Vec<PartitionRecords>,
) -> produce::Request {
    let timeout_ms = match u32::try_from(plan.timeout_ms) {
        Ok(0) | Err(_) => bounds::TIMEOUT_MS_DEFAULT,
        Ok(timeout) => timeout.min(bounds::TIMEOUT_MS_MAX),
    };
    // Without a response, a client would not send the batch to the new leader.
    let has_leader_hints = call.version >= LEADERS_SINCE && plan.acks != 0;
    produce::Request {
        // `acks=1` also needs the offsets. `acks=0` needs the outcome too: later requests must see
        // its records, and a failure must close the connection.
        acks: match plan.acks {
            -1 => Acks::InSync,
            0 => Acks::Unreported,
            _ => Acks::Quorum,
        },
        timeout: Duration::from_millis(timeout_ms.into()),
        routing: if has_leader_hints { call.session.routing() } else { Routing::Forward },
        partitions,
    }
}

/// Splits `all` into chunks of at most `max` items.
fn split<T>(mut all: Vec<T>, max: usize) -> Vec<Vec<T>> {
    let mut chunks = Vec::with_capacity(1);
    while !all.is_empty() {
        let rest = all.split_off(max.min(all.len()));
        chunks.push(std::mem::replace(&mut all, rest));
    }
    chunks
}

/// The error of a failed write to one partition.
#[derive(Debug, Clone)]
struct PartitionError {
    code: ResponseError,
    message: String,
    /// The index of each record that made the batch fail, with the reason.
    records: Vec<(i32, StrBytes)>,
    /// Whether the partition has refused the batch for a reason that some of its records may cause.
    may_have_invalid_records: bool,
}

impl PartitionError {
    fn new(code: ResponseError, text: impl Into<String>) -> Self {
        Self { code, message: text.into(), records: Vec::new(), may_have_invalid_records: false }
    }
}

impl From<Error> for PartitionError {
    fn from(error: Error) -> Self {
        // Report throttling as `NotEnoughReplicas`: nothing was written, and every client retries
        // that code.
        let throttled = error.kind == Kind::Throttled;
        let code = if throttled {
            ResponseError::NotEnoughReplicas
        } else {
            code(&error, ResourceKind::Topic)
        };
        let record = refused_index(&error).and_then(|index| i32::try_from(index).ok());
        let records = record.map(|index| (index, StrBytes::from_string(error.detail.clone())));
        Self {
            code,
            records: records.into_iter().collect(),
            may_have_invalid_records: matches!(
                error.code,
                Code::INVALID_BATCH | Code::INVALID_TIMESTAMP
            ),
            message: error.detail,
        }
    }
}

/// A requested topic, with the data needed for the response.
struct Topic {
    name: TopicName,
    id: Uuid,
    /// The topic name, resolved from the ID if necessary.
    resolved_name: String,
    partitions: Vec<Partition>,
}

/// A requested partition.
struct Partition {
    index: i32,
    /// The batch as received; empty if it is missing.
    batch: Bytes,
    /// The error, if the gateway rejected the batch without trying to write it.
    rejection: Option<PartitionError>,
}

/// A topic, with an outcome for each of its requested partitions.
type TopicOutcomes = (Topic, Vec<Result<ProduceAck, PartitionError>>);

/// A validated produce request.
#[derive(Default)]
struct ProducePlan {
    acks: i16,
    timeout_ms: i32,
    topics: Vec<Topic>,
    records: Vec<PartitionRecords>,
}

impl ProducePlan {
    fn add(
        &mut self,
        call: &RequestContext,
        name: TopicName,
        id: Uuid,
        partitions: Vec<PartitionProduceData>,
    ) {
        let resolved_name =
            if call.version < IDS_SINCE { Some(name.to_string()) } else { call.topic_name(id) };
        let topic = resolved_name.clone().unwrap_or_default();
        let mut begin = |data: PartitionProduceData| {
            if !(-1..=1).contains(&self.acks) {
                let text = "acks must be 0, 1 or -1 (all)";
                return Some(PartitionError::new(ResponseError::InvalidRequiredAcks, text));
            }
            if call.is_overdue && self.acks != 0 {
                let text = "the cluster is overloaded, and the batch waited too long to be read; \
                            it was not stored: retry, and reduce the load if this happens often";
                return Some(PartitionError::new(ResponseError::NotEnoughReplicas, text));
            }
            if resolved_name.is_none() {
                let text = "topic with this id does not exist: it may have been deleted";
                return Some(PartitionError::new(ResponseError::UnknownTopicId, text));
            }
            let Ok(partition) = u32::try_from(data.index) else {
                let text = "the partition index is negative: partitions are numbered from 0";
                return Some(PartitionError::new(ResponseError::UnknownTopicOrPartition, text));
            };
            let data = Data::Batch(data.records.unwrap_or_default());
            self.records.push(PartitionRecords { topic: topic.clone(), partition, data });
            None
        };
        let partition = |data: PartitionProduceData| {
            let (index, batch) = (data.index, data.records.clone().unwrap_or_default());
            Partition { index, batch, rejection: begin(data) }
        };
        let partitions = partitions.into_iter().map(partition).collect();
        self.topics.push(Topic { name, id, resolved_name: topic, partitions });
    }

    /// Removes the topics, and assigns them the outcomes of the submitted batches.
    fn take_topics(
        &mut self,
        mut outcomes: impl Iterator<Item = Result<ProduceAck, PartitionError>>,
    ) -> Vec<TopicOutcomes> {
        let mut topics: Vec<TopicOutcomes> = Vec::new();
        for mut topic in std::mem::take(&mut self.topics) {
            let outcome = |partition: &mut Partition| match partition.rejection.take() {
                Some(rejection) => Err(rejection),
                None => outcomes.next().expect("each submitted partition has an outcome"),
            };
            let outcomes = topic.partitions.iter_mut().map(outcome).collect();
            topics.push((topic, outcomes));
        }
        topics
    }

    fn outcome(&self, call: &RequestContext, mut topics: Vec<TopicOutcomes>) -> ProduceOutcome {
        if self.acks == 0 {
            let failed =
                topics.into_iter().flat_map(|(_, outcomes)| outcomes).find_map(Result::err);
            return failed.map_or(ProduceOutcome::NoResponse, |rejection| {
                ProduceOutcome::Failed(rejection.message)
            });
        }
        invalid::explain(&call.session, &mut topics);
        let leaders = leaders(&call.session, call.version, &topics);
        let mut leader_nodes = BTreeSet::new();
        let mut responses = Vec::with_capacity(topics.len());
        for (topic, outcomes) in topics {
            let mut partitions = Vec::with_capacity(outcomes.len());
            for (Partition { index, .. }, outcome) in topic.partitions.iter().zip(outcomes) {
                let mut response = response(call.version, *index, outcome);
                // The message has the topic's name, which a client that sent its id may not know.
                if call.version >= IDS_SINCE
                    && response.error_code == ResponseError::TopicAuthorizationFailed.code()
                {
                    response.error_message = None;
                }
                let leader = leaders.get(&topic.resolved_name, index.cast_unsigned());
                if response.error_code == ResponseError::NotLeaderOrFollower.code()
                    && let Some((node, epoch)) = leader
                {
                    leader_nodes.insert(node);
                    let leader = LeaderIdAndEpoch::default().with_leader_id(node);
                    response.current_leader = leader.with_leader_epoch(epoch);
                }
                partitions.push(response);
            }
            let response = TopicProduceResponse::default().with_name(topic.name);
            responses.push(response.with_topic_id(topic.id).with_partition_responses(partitions));
        }
        let endpoints = leaders.endpoints(&leader_nodes).into_iter().map(endpoint).collect();
        let response = ProduceResponse::default().with_responses(responses);
        ProduceOutcome::Response(
            response.with_throttle_time_ms(call.throttle_ms).with_node_endpoints(endpoints),
        )
    }
}

/// Looks up the current leaders of the partitions that failed with `NotLeaderOrFollower`, if the
/// response version can report them.
fn leaders(session: &Session, version: i16, topics: &[TopicOutcomes]) -> Leaders {
    let is_redirected = |outcome: &Result<ProduceAck, PartitionError>| match outcome {
        Ok(_) => false,
        Err(rejection) => rejection.code == ResponseError::NotLeaderOrFollower,
    };
    let plan = topics.iter().filter(|(_, outcomes)| outcomes.iter().any(is_redirected));
    let names =
        plan.filter(|_| version >= LEADERS_SINCE).map(|(topic, _)| topic.resolved_name.clone());
    Leaders::of(session, names.collect())
}

fn endpoint(endpoint: Endpoint) -> NodeEndpoint {
    NodeEndpoint::default()
        .with_node_id(endpoint.node)
        .with_host(endpoint.host)
        .with_port(endpoint.port)
        .with_rack(endpoint.rack)
}

fn response(
    version: i16,
    index: i32,
    outcome: Result<ProduceAck, PartitionError>,
) -> PartitionProduceResponse {
    let response = PartitionProduceResponse::default().with_index(index);
    let offset = |offset: u64| i64::try_from(offset).unwrap_or(i64::MAX);
    match outcome {
        Ok(produced) => response
            .with_base_offset(produced.base_offset.map_or(-1, offset))
            .with_log_append_time_ms(if produced.uses_append_time {
                produced.append_time_ms
            } else {
                -1
            })
            .with_log_start_offset(if version >= 5 {
                offset(produced.log_start_offset)
            } else {
                -1
            }),
        Err(rejection) => {
            let text = StrBytes::from_string(rejection.message);
            let record_errors = rejection.records.into_iter().map(|(index, reason)| {
                BatchIndexAndErrorMessage::default()
                    .with_batch_index(index)
                    .with_batch_index_error_message(Some(reason))
            });
            response
                .with_record_errors(record_errors.collect())
                .with_error_code(rejection.code.code())
                .with_base_offset(-1)
                .with_error_message((version >= ERROR_MESSAGE_SINCE).then_some(text))
        }
    }
}

/// The outcome of a produce request.
pub(crate) enum ProduceOutcome {
    /// `acks=0` succeeded: no response is sent.
    NoResponse,
    /// `acks=0` failed: closing the connection is the only way to report the error.
    Failed(String),
    Response(ProduceResponse),
}

impl WriteResponse for ProduceOutcome {
    fn write(self, version: i16, frame: &mut Frame) -> Result<bool, String> {
        match self {
            Self::NoResponse => Ok(false),
            Self::Failed(why) => Err(why),
            Self::Response(response) => response.write(version, frame),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_split_in_order() {
        assert_eq!(split((0..5).collect(), 2), [vec![0, 1], vec![2, 3], vec![4]]);
        assert!(split(Vec::<u8>::new(), 2).is_empty());
    }
}
