//! `ShareAcknowledge`: accepts, releases, rejects or renews the records that a member holds.

use futures_util::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic};
use kafka_protocol::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, PartitionData, ShareAcknowledgeTopicResponse,
};
use kafka_protocol::messages::{ApiKey, ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use kontiki_broker::feeds::share::{Acknowledgement, Consumer, Outcome};
use kontiki_broker::{Code, Error, Kind};
use uuid::Uuid;

use super::session::{self, FINAL_EPOCH, INITIAL_EPOCH};
use super::{Refusal, error_fields};
use crate::api::{Api, RequestContext};

/// The outcomes by their numbers in a request.
const OUTCOMES: [Outcome; 5] =
    [Outcome::Gap, Outcome::Accept, Outcome::Release, Outcome::Reject, Outcome::Renew];

pub(crate) struct ShareAcknowledge;

impl Api for ShareAcknowledge {
    const KEY: ApiKey = ApiKey::ShareAcknowledge;
    const VERSIONS: (i16, i16) = (1, 2);
    type Request = ShareAcknowledgeRequest;
    type Response = ShareAcknowledgeResponse;

    async fn handle(call: RequestContext, request: Self::Request) -> Self::Response {
        let mut response =
            ShareAcknowledgeResponse::default().with_throttle_time_ms(call.throttle_ms);
        let epoch = request.share_session_epoch;
        let advanced = match epoch {
            INITIAL_EPOCH => {
                let reason = "only a ShareFetch can open a session";
                Err(Refusal::new(ResponseError::InvalidShareSessionEpoch, reason))
            }
            _ => session::advance(&call, (&request.group_id, &request.member_id), epoch, |_| {}),
        };
        (response.error_code, response.error_message) = error_fields(&advanced);
        let Ok((consumer, _)) = advanced else { return response };
        let of_partition = async |topic: Uuid, partition: &AcknowledgePartition| {
            let all = partition.acknowledgement_batches.iter();
            let all = all.map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
            let (index, parsed) = (partition.partition_index, parse(all, request.is_renew_ack));
            let applied = apply(&call, &consumer, (topic, index), parsed).await;
            let leader = LeaderIdAndEpoch::default().with_leader_id(-1).with_leader_epoch(-1);
            let mut data = PartitionData::default().with_partition_index(index);
            (data.error_code, data.error_message) = error_fields(&applied);
            data.with_current_leader(leader)
        };
        let of_topic = async |topic: &AcknowledgeTopic| {
            let partitions = topic.partitions.iter().map(|it| of_partition(topic.topic_id, it));
            let partitions = join_all(Vec::from_iter(partitions)).await;
            let entry = ShareAcknowledgeTopicResponse::default().with_topic_id(topic.topic_id);
            entry.with_partitions(partitions)
        };
        response.responses = join_all(Vec::from_iter(request.topics.iter().map(of_topic))).await;
        if epoch == FINAL_EPOCH {
            consumer.close().await;
        }
        if call.version >= 2 {
            let lock_ms = call.session.share_settings(consumer.group()).lock_ms;
            response.acquisition_lock_timeout_ms = lock_ms.cast_signed();
        }
        response
    }
}

/// Reads batches of a first offset, a last offset, and one type for all offsets or for each.
pub(super) fn parse<'a>(
    batches: impl Iterator<Item = (i64, i64, &'a [i8])>,
    may_renew: bool,
) -> Result<Vec<Acknowledgement>, Refusal> {
    let invalid = |reason| Refusal::new(ResponseError::InvalidRequest, reason);
    let (mut all, mut previous) = (Vec::new(), -1);
    for (first, last, types) in batches {
        if first <= previous || last < first {
            return Err(invalid("the offsets of acknowledgements must ascend, and not overlap"));
        }
        previous = last;
        let (mut next, last) = (first.cast_unsigned(), last.cast_unsigned());
        if types.len() != 1 && types.len() as u64 != last - next + 1 {
            return Err(invalid("an acknowledgement needs one type, or one for each offset"));
        }
        for same in types.chunk_by(|one, other| one == other) {
            let outcome = usize::try_from(same[0]).ok().and_then(|it| OUTCOMES.get(it));
            let outcome = outcome.filter(|it| may_renew || **it != Outcome::Renew);
            let outcome =
                outcome.ok_or_else(|| invalid("expected a type from 0 to 3, or a renewal"))?;
            let end = if types.len() == 1 { last } else { next + same.len() as u64 - 1 };
            all.push((next..=end, *outcome));
            next = end + 1;
        }
    }
    Ok(all)
}

pub(super) async fn apply(
    call: &RequestContext,
    consumer: &Consumer,
    (topic, index): (Uuid, i32),
    all: Result<Vec<Acknowledgement>, Refusal>,
) -> Result<(), Refusal> {
    let (at, all) = (session::partition(call, topic, index)?, all?);
    let applied = call.session.share_acknowledge(consumer, at, &all).await;
    applied.map_err(|error| Refusal::new(code(&error), error))
}

fn code(error: &Error) -> ResponseError {
    match (error.kind, error.code) {
        (Kind::Denied, _) => ResponseError::TopicAuthorizationFailed,
        (_, Code::UNKNOWN_TOPIC) => ResponseError::UnknownTopicOrPartition,
        (Kind::Internal, _) => ResponseError::UnknownServerError,
        // Clients repeat the request after this error, but give up after NOT_LEADER_OR_FOLLOWER.
        (kind, _) if kind == Kind::Unknown || error.is_retryable() => {
            ResponseError::RequestTimedOut
        }
        (_, _) => ResponseError::InvalidRecordState,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_apply_to_a_whole_batch_or_to_each_offset() {
        let parse = |batches: &[(i64, i64, &[i8])]| parse(batches.iter().copied(), false).ok();
        let expected = [(0..=4, Outcome::Accept), (7..=8, Outcome::Release), (9..=9, Outcome::Gap)];
        assert_eq!(parse(&[(0, 4, &[1]), (7, 9, &[2, 2, 0])]), Some(expected.to_vec()));
        for wrong in [(-1, 0, &[1][..]), (3, 2, &[1]), (0, 2, &[1, 1]), (0, 0, &[]), (0, 0, &[4])] {
            assert_eq!(parse(&[wrong]), None, "{wrong:?}");
        }
        assert_eq!(parse(&[(0, 4, &[1]), (4, 5, &[1])]), None);
    }
}
