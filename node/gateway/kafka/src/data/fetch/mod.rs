//! `Fetch`: returns record batches as stored. Fetch sessions are not supported, so clients send
//! full fetch requests.
//!
//! `response` encodes the response; `chunked` splits fetches that exceed the broker's partition
//! limit.

mod answer;
mod wide;

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::FetchPartition as Asked;
use kafka_protocol::messages::{ApiKey, FetchRequest};
use kontiki_broker::access::Kind as Thing;
use kontiki_broker::fetch::{self, FetchPartition, FetchedPartition};
use kontiki_broker::options::bounds;
use kontiki_broker::{Error, Kind};
use tokio::time::sleep;

use self::answer::{Fetched, Part, Topic};
use super::check_epoch;
use super::leaders::Leaders;
use crate::api::{Api, Call, Order};
use crate::error::code;

/// The first version that identifies topics by ID instead of name.
const IDS_SINCE: i16 = 13;

pub(crate) struct Fetch;

impl Api for Fetch {
    const KEY: ApiKey = ApiKey::Fetch;
    const VERSIONS: (i16, i16) = (4, 18);
    const ORDER: Order = Order::AtOnce;
    type Request = FetchRequest;
    type Answer = Fetched;

    async fn call(call: Call, mut request: FetchRequest) -> Fetched {
        let answer = Fetched {
            throttle_ms: call.throttle_ms,
            committed_only: request.isolation_level == 1,
            ..Fetched::default()
        };
        if request.session_id != 0 {
            return Fetched { error: ResponseError::FetchSessionIdNotFound.code(), ..answer };
        }
        let mut topics = Vec::with_capacity(request.topics.len());
        let mut wanted = Vec::new();
        for topic in std::mem::take(&mut request.topics) {
            let known_as = match call.version {
                ..IDS_SINCE => Some(topic.topic.to_string()),
                _ => call.topic_name(topic.topic_id),
            };
            let begin = |asked: &Asked| begin(known_as.as_deref(), asked, &mut wanted);
            let parts = topic.partitions.iter().map(begin).collect();
            let known_as = known_as.unwrap_or_default();
            let (name, id) = (topic.topic, topic.topic_id);
            topics.push((Topic { name, id, known_as, parts }, topic.partitions));
        }
        let read = read(&call, &request, wanted).await;
        let mut read = read.into_iter();
        for (topic, asked) in &mut topics {
            let open = topic.parts.iter_mut().zip(asked).filter(|(part, _)| part.error == 0);
            for (part, asked) in open {
                let outcome = read.next().expect("each requested partition has an outcome");
                part.fill(asked.current_leader_epoch, outcome.outcome);
            }
        }
        let topics = topics.into_iter().map(|(topic, _)| topic).collect();
        with_leaders(&call, Fetched { topics, ..answer })
    }
}

/// Adds a partition to the broker request, or returns a result with an error code.
fn begin(topic: Option<&str>, asked: &Asked, wanted: &mut Vec<FetchPartition>) -> Part {
    let part = Part::new(asked.partition);
    let Some(topic) = topic else { return part.failed(ResponseError::UnknownTopicId) };
    let Ok(offset) = u64::try_from(asked.fetch_offset) else {
        return part.failed(ResponseError::OffsetOutOfRange);
    };
    wanted.push(FetchPartition {
        topic: topic.to_owned(),
        // A negative index wraps to a partition number that does not exist.
        partition: asked.partition.cast_unsigned(),
        offset,
        max_bytes: bytes(asked.partition_max_bytes),
    });
    part
}

/// Clamps a requested size to the broker's fetch limit.
fn bytes(asked: i32) -> u32 {
    u32::try_from(asked).unwrap_or(0).clamp(1, bounds::FETCH_BYTES_MAX)
}

/// Fetches the partitions. Returns one outcome per partition.
async fn read(
    call: &Call,
    request: &FetchRequest,
    partitions: Vec<FetchPartition>,
) -> Vec<FetchedPartition> {
    if partitions.is_empty() {
        return Vec::new();
    }
    let max_wait_ms = u32::try_from(request.max_wait_ms).unwrap_or(0).min(bounds::WAIT_MS_MAX);
    let asked = fetch::Request {
        partitions: partitions.clone(),
        min_bytes: u32::try_from(request.min_bytes).unwrap_or(0),
        max_bytes: bytes(request.max_bytes),
        max_wait: Duration::from_millis(max_wait_ms.into()),
        routing: call.session.routing(),
    };
    let error = match wide::fetch(&call.session, asked).await {
        Ok(fetched) => return fetched,
        Err(error) => error,
    };
    if error.kind == Kind::Throttled {
        // Delay the response, or the client would retry immediately.
        sleep(Duration::from_millis(error.retry_after_ms.min(max_wait_ms).into())).await;
    }
    let failed = |asked: FetchPartition| FetchedPartition {
        topic: asked.topic,
        partition: asked.partition,
        outcome: Err(error.clone()),
    };
    partitions.into_iter().map(failed).collect()
}

impl Part {
    fn fill(&mut self, epoch: i32, outcome: Result<fetch::Fetched, Error>) {
        let offset = |offset: u64| i64::try_from(offset).unwrap_or(i64::MAX);
        let fetched = outcome.map_err(|error| told(&error));
        let fetched = fetched.and_then(|it| check_epoch(epoch, it.leader_epoch).map(|()| it));
        match fetched {
            Ok(fetched) => {
                self.high_watermark = offset(fetched.high_watermark);
                self.log_start = offset(fetched.log_start_offset);
                self.batches = fetched.batches;
            }
            Err(error) => self.error = error.code(),
        }
    }
}

/// Maps an error to a code that consumers expect in a `Fetch` response. Other codes are fatal for
/// some consumers.
fn told(error: &Error) -> ResponseError {
    const KNOWN: [ResponseError; 5] = [
        ResponseError::OffsetOutOfRange,
        ResponseError::UnknownTopicOrPartition,
        ResponseError::TopicAuthorizationFailed,
        ResponseError::InvalidTopicException,
        ResponseError::UnknownServerError,
    ];
    let code = code(error, Thing::Topic);
    if KNOWN.contains(&code) { code } else { ResponseError::NotLeaderOrFollower }
}

/// Adds the current leader to the partitions for which the client's metadata is stale.
fn with_leaders(call: &Call, mut answer: Fetched) -> Fetched {
    let stale = [ResponseError::NotLeaderOrFollower, ResponseError::FencedLeaderEpoch];
    let stale = stale.map(|error| error.code());
    let asked = answer.topics.iter();
    let asked = asked.filter(|topic| topic.parts.iter().any(|part| stale.contains(&part.error)));
    let names = asked.filter(|_| call.version >= 12).map(|topic| topic.known_as.clone()).collect();
    let leaders = Leaders::of(&call.session, names);
    let mut named = BTreeSet::new();
    for topic in &mut answer.topics {
        for part in topic.parts.iter_mut().filter(|part| stale.contains(&part.error)) {
            part.leader = leaders.get(&topic.known_as, part.index.cast_unsigned());
            named.extend(part.leader.map(|(node, _)| node));
        }
    }
    Fetched { endpoints: leaders.endpoints(&named), ..answer }
}
