//! `ShareGroupHeartbeat`: membership in a share group.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ApiKey, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use kontiki_broker::Error;
use kontiki_broker::groups::coordinator::{
    CoordinatorRequest, CoordinatorResponse, Heartbeat, HeartbeatResponse, Partitions, Subscription,
};

use super::{Refusal, error_fields};
use crate::api::{Api, RequestContext};
use crate::groups::member_info;

pub(crate) struct ShareGroupHeartbeat;

impl Api for ShareGroupHeartbeat {
    const KEY: ApiKey = ApiKey::ShareGroupHeartbeat;
    const VERSIONS: (i16, i16) = (1, 1);
    type Request = ShareGroupHeartbeatRequest;
    type Response = ShareGroupHeartbeatResponse;

    async fn handle(call: RequestContext, request: Self::Request) -> Self::Response {
        let mut response =
            ShareGroupHeartbeatResponse::default().with_throttle_time_ms(call.throttle_ms);
        let sent = match malformation(&request) {
            Some(reason) => Err(Refusal::new(ResponseError::InvalidRequest, reason)),
            None => send(&call, &request).await.map_err(|error| Refusal::of_group(&error)),
        };
        (response.error_code, response.error_message) = error_fields(&sent);
        let Ok(HeartbeatResponse { epoch, heartbeat_ms, assignment, .. }) = sent else {
            return response;
        };
        // An assignment changes only with the epoch, so a lost response is made up for.
        let is_needed = epoch != request.member_epoch || request.subscribed_topic_names.is_some();
        let topics = assignment.by_topic().into_iter().map(|(topic, numbers)| {
            TopicPartitions::default()
                .with_topic_id(call.cluster.topic_id(topic.0))
                .with_partitions(numbers.into_iter().map(u32::cast_signed).collect())
        });
        let assignment = Assignment::default().with_topic_partitions(topics.collect());
        response
            .with_member_id(Some(request.member_id))
            .with_member_epoch(epoch)
            .with_heartbeat_interval_ms(heartbeat_ms.cast_signed())
            .with_assignment((is_needed && epoch >= 0).then_some(assignment))
    }
}

/// Returns the reason why a request identifies no member or state of a member.
fn malformation(request: &ShareGroupHeartbeatRequest) -> Option<&'static str> {
    let has_topics = request.subscribed_topic_names.as_ref().is_some_and(|it| !it.is_empty());
    if request.group_id.0.is_empty() {
        Some("the group id is empty: set group.id")
    } else if request.member_id.is_empty() {
        Some("the member id is empty: generate one")
    } else if request.member_epoch < Heartbeat::LEAVE_EPOCH {
        Some("the member epoch is below -1: leave with -1")
    } else if request.member_epoch == 0 && !has_topics {
        Some("a joining member has no topics: subscribe to one")
    } else {
        None
    }
}

async fn send(
    call: &RequestContext,
    request: &ShareGroupHeartbeatRequest,
) -> Result<HeartbeatResponse, Error> {
    let subscription = request.subscribed_topic_names.as_ref().map(|names| Subscription {
        topics: names.iter().map(|it| it.to_string()).collect(),
        pattern: None,
    });
    let heartbeat = CoordinatorRequest::Heartbeat(Heartbeat {
        member: request.member_id.to_string(),
        epoch: request.member_epoch,
        info: member_info(call, &None),
        subscription,
        // A member has no partition to itself, so its previous epoch is always accepted.
        owned: Some(Partitions::default()),
        is_share: true,
        ..Heartbeat::default()
    });
    let session = &call.session;
    let response = session.group_request(&request.group_id.0, heartbeat, session.routing()).await?;
    let CoordinatorResponse::Heartbeat(outcome) = response else {
        return Err(Error::internal(format!("unexpected response to a heartbeat: {response:?}")));
    };
    Ok(outcome)
}
