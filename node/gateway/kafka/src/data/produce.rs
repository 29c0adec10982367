//! `Produce`: appends record batches, which are stored as received.

use std::collections::BTreeSet;
use std::future::Future;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::produce_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use kafka_protocol::messages::{ApiKey, ProduceRequest, ProduceResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::access::Kind as Thing;
use kontiki_broker::options::bounds;
use kontiki_broker::produce::{self, Acks, Data, PartitionRecords, Produced};
use kontiki_broker::{Error, Kind, Routing, Session};
use uuid::Uuid;

use super::leaders::{Endpoint, Leaders};
use crate::api::{Answer, Api, Call, Order};
use crate::error::code;
use crate::frame::Frame;

/// Versions 0 to 2 use the record formats from before Kafka 0.11. As in Kafka 4, they are
/// advertised, because some clients otherwise disable compression, but rejected when used.
const VERSIONS: (i16, i16) = (0, 13);
/// The first version with leader hints. Older requests are forwarded, because those clients need a
/// metadata refresh to find the leader, and some give up instead.
const LEADERS_SINCE: i16 = 10;
/// The first version with an error message.
const TEXT_SINCE: i16 = 8;
/// The first version that identifies topics by ID instead of name.
const IDS_SINCE: i16 = 13;

pub(crate) struct Produce;

impl Api for Produce {
    const KEY: ApiKey = ApiKey::Produce;
    const VERSIONS: (i16, i16) = VERSIONS;
    const ORDER: Order = Order::AtOnce;
    type Request = ProduceRequest;
    type Answer = Written;

    fn call(call: Call, request: ProduceRequest) -> impl Future<Output = Written> + Send + 'static {
        let ProduceRequest { acks, timeout_ms, topic_data, .. } = request;
        let mut asked = Asked::default();
        for topic in topic_data {
            asked.add(&call, acks, topic.name, topic.topic_id, topic.partition_data);
        }
        // Submit the batches before returning the future, so that they keep the request order.
        let wanted = std::mem::take(&mut asked.records);
        let begun: Vec<_> = split(wanted, bounds::PARTITIONS_MAX)
            .into_iter()
            .map(|part| (part.len(), call.session.produce(write(&call, acks, timeout_ms, part))))
            .collect();
        async move {
            let mut outcomes = Vec::new();
            for (count, begun) in begun {
                match begun {
                    Ok(writing) => outcomes.extend(writing.await),
                    Err(error) => outcomes.extend(vec![Err(error); count]),
                }
            }
            asked.answer(&call, acks, outcomes)
        }
    }
}

fn write(
    call: &Call,
    acks: i16,
    timeout_ms: i32,
    partitions: Vec<PartitionRecords>,
) -> produce::Request {
    let timeout_ms = match u32::try_from(timeout_ms) {
        Ok(0) | Err(_) => bounds::TIMEOUT_MS_DEFAULT,
        Ok(timeout) => timeout.min(bounds::TIMEOUT_MS_MAX),
    };
    let told = call.version >= LEADERS_SINCE;
    produce::Request {
        // `acks=1` also needs the offsets, so it is handled like `acks=all`.
        acks: if acks == 0 { Acks::None } else { Acks::Quorum },
        timeout: Duration::from_millis(timeout_ms.into()),
        routing: if told { call.session.routing() } else { Routing::Forward },
        partitions,
    }
}

/// Splits `all` into chunks of at most `most` items.
fn split<T>(mut all: Vec<T>, most: usize) -> Vec<Vec<T>> {
    let mut parts = Vec::with_capacity(1);
    while !all.is_empty() {
        let rest = all.split_off(most.min(all.len()));
        parts.push(std::mem::replace(&mut all, rest));
    }
    parts
}

/// The error of a failed write to one partition.
#[derive(Debug, Clone)]
struct Refusal {
    code: ResponseError,
    text: String,
}

impl Refusal {
    fn new(code: ResponseError, text: &str) -> Self {
        Self { code, text: text.to_owned() }
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        // Nothing was written, and every client treats this code as safe to retry.
        let throttled = error.kind == Kind::Throttled;
        let code =
            if throttled { ResponseError::NotEnoughReplicas } else { code(&error, Thing::Topic) };
        Self { code, text: error.detail }
    }
}

/// A requested topic, with the data needed for the response.
struct Topic {
    name: TopicName,
    id: Uuid,
    /// The topic name, resolved from the ID if necessary.
    known_as: String,
    /// Partition numbers, each with its error if it was rejected before reaching the broker.
    partitions: Vec<(i32, Option<Refusal>)>,
}

/// A validated produce request.
#[derive(Default)]
struct Asked {
    topics: Vec<Topic>,
    records: Vec<PartitionRecords>,
}

impl Asked {
    fn add(
        &mut self,
        call: &Call,
        acks: i16,
        name: TopicName,
        id: Uuid,
        partitions: Vec<PartitionProduceData>,
    ) {
        let known_as =
            if call.version < IDS_SINCE { Some(name.to_string()) } else { call.topic_name(id) };
        let topic = known_as.clone().unwrap_or_default();
        let mut begin = |data: PartitionProduceData| {
            if !(-1..=1).contains(&acks) {
                let text = "acks must be 0, 1 or -1 (all)";
                return Some(Refusal::new(ResponseError::InvalidRequiredAcks, text));
            }
            if known_as.is_none() {
                let text = "topic with this ID does not exist: it may have been deleted";
                return Some(Refusal::new(ResponseError::UnknownTopicId, text));
            }
            let (Ok(partition), Some(batch)) = (u32::try_from(data.index), data.records) else {
                let text = "records are missing or the partition index is negative";
                return Some(Refusal::new(ResponseError::InvalidRecord, text));
            };
            let data = Data::Batch(batch);
            self.records.push(PartitionRecords { topic: topic.clone(), partition, data });
            None
        };
        let partitions = partitions.into_iter().map(|data| (data.index, begin(data))).collect();
        self.topics.push(Topic { name, id, known_as: topic, partitions });
    }

    fn answer(self, call: &Call, acks: i16, outcomes: Vec<Result<Produced, Error>>) -> Written {
        let mut outcomes = outcomes.into_iter().map(|outcome| outcome.map_err(Refusal::from));
        let mut topics: Vec<(Topic, Vec<Result<Produced, Refusal>>)> = Vec::new();
        for mut topic in self.topics {
            let outcome = |(_, refusal): &mut (i32, Option<Refusal>)| match refusal.take() {
                Some(refusal) => Err(refusal),
                None => outcomes.next().expect("each submitted partition has an outcome"),
            };
            let outcomes = topic.partitions.iter_mut().map(outcome).collect();
            topics.push((topic, outcomes));
        }
        if acks == 0 {
            let failed =
                topics.into_iter().flat_map(|(_, outcomes)| outcomes).find_map(Result::err);
            return failed.map_or(Written::Silently, |refusal| Written::Failed(refusal.text));
        }
        let leaders = leaders(&call.session, call.version, &topics);
        let mut named = BTreeSet::new();
        let mut responses = Vec::with_capacity(topics.len());
        for (topic, outcomes) in topics {
            let mut partitions = Vec::with_capacity(outcomes.len());
            for ((index, _), outcome) in topic.partitions.iter().zip(outcomes) {
                let mut response = response(call.version, *index, outcome);
                let leader = leaders.get(&topic.known_as, index.cast_unsigned());
                if response.error_code == ResponseError::NotLeaderOrFollower.code()
                    && let Some((node, epoch)) = leader
                {
                    named.insert(node);
                    let leader = LeaderIdAndEpoch::default().with_leader_id(node);
                    response.current_leader = leader.with_leader_epoch(epoch);
                }
                partitions.push(response);
            }
            let response = TopicProduceResponse::default().with_name(topic.name);
            responses.push(response.with_topic_id(topic.id).with_partition_responses(partitions));
        }
        let endpoints = leaders.endpoints(&named).into_iter().map(endpoint).collect();
        let response = ProduceResponse::default().with_responses(responses);
        Written::Told(
            response.with_throttle_time_ms(call.throttle_ms).with_node_endpoints(endpoints),
        )
    }
}

/// Looks up leader hints for redirected partitions, if the request version supports them.
fn leaders(
    session: &Session,
    version: i16,
    topics: &[(Topic, Vec<Result<Produced, Refusal>>)],
) -> Leaders {
    let elsewhere = |outcome: &Result<Produced, Refusal>| match outcome {
        Ok(_) => false,
        Err(refusal) => refusal.code == ResponseError::NotLeaderOrFollower,
    };
    let asked = topics.iter().filter(|(_, outcomes)| outcomes.iter().any(elsewhere));
    let names = asked.filter(|_| version >= LEADERS_SINCE).map(|(topic, _)| topic.known_as.clone());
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
    outcome: Result<Produced, Refusal>,
) -> PartitionProduceResponse {
    let response = PartitionProduceResponse::default().with_index(index);
    let offset = |offset: u64| i64::try_from(offset).unwrap_or(i64::MAX);
    match outcome {
        Ok(produced) => response
            .with_base_offset(produced.base_offset.map_or(-1, offset))
            .with_log_append_time_ms(if produced.restamped { produced.append_time_ms } else { -1 })
            .with_log_start_offset(if version >= 5 {
                offset(produced.log_start_offset)
            } else {
                -1
            }),
        Err(refusal) => {
            let text = StrBytes::from_string(refusal.text);
            response
                .with_error_code(refusal.code.code())
                .with_base_offset(-1)
                .with_error_message((version >= TEXT_SINCE).then_some(text))
        }
    }
}

/// The outcome of a produce request.
pub(crate) enum Written {
    /// `acks=0` succeeded: no response is sent.
    Silently,
    /// `acks=0` failed: closing the connection is the only way to report the error.
    Failed(String),
    Told(ProduceResponse),
}

impl Answer for Written {
    fn write(self, version: i16, frame: &mut Frame) -> Result<bool, String> {
        match self {
            Self::Silently => Ok(false),
            Self::Failed(why) => Err(why),
            Self::Told(response) => response.write(version, frame),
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
