//! `ConsumerGroupHeartbeat`: membership in a group that uses server-side assignment (KIP-848).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions as OwnedPartitions;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use kontiki_broker::groups::coordinator::{
    CoordinatorRequest, CoordinatorResponse, Heartbeat, HeartbeatResponse, Partitions, Pattern,
    PatternSyntax, Subscription, TopicPartition, UnchangedPart,
};
use kontiki_broker::metadata::TopicSelector;
use kontiki_broker::{Error, Session};
use kontiki_storage::id::TopicId;

use super::error::code;
use super::{member_info, optional_string, text};
use crate::api::{Api, RequestContext};
use crate::topic_id::ClusterId;

pub(crate) struct ConsumerGroupHeartbeat;

impl Api for ConsumerGroupHeartbeat {
    const KEY: ApiKey = ApiKey::ConsumerGroupHeartbeat;
    const VERSIONS: (i16, i16) = (0, 1);
    type Request = ConsumerGroupHeartbeatRequest;
    type Response = ConsumerGroupHeartbeatResponse;

    async fn handle(
        call: RequestContext,
        request: ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        let response =
            ConsumerGroupHeartbeatResponse::default().with_throttle_time_ms(call.throttle_ms);
        if let Some(reason) = malformation(&request) {
            let failed = response.with_error_code(ResponseError::InvalidRequest.code());
            return failed.with_error_message(Some(text(reason)));
        }
        match send_heartbeat(&call, &request).await {
            Ok((cluster, outcome)) => {
                // A heartbeat with all fields set comes from a member that is joining or has lost
                // its state. Send it its assignment even if unchanged.
                let subscribes = request.subscribed_topic_names.is_some()
                    || request.subscribed_topic_regex.is_some();
                let is_full_request = request.member_epoch == 0
                    || request.rebalance_timeout_ms >= 0
                        && request.topic_partitions.is_some()
                        && subscribes;
                let assignment = (is_full_request || outcome.changed).then(|| {
                    let partitions = encode_assignment(cluster, &outcome.assignment);
                    Assignment::default().with_topic_partitions(partitions)
                });
                let member =
                    if outcome.epoch < 0 { request.member_id } else { text(outcome.member) };
                response
                    .with_member_id(Some(member))
                    .with_member_epoch(outcome.epoch)
                    .with_heartbeat_interval_ms(outcome.heartbeat_ms.cast_signed())
                    .with_assignment(assignment.filter(|_| outcome.epoch >= 0))
            }
            Err(error) => {
                let failed = response.with_error_code(code(&error).code());
                failed.with_error_message(Some(text(error.to_string())))
            }
        }
    }
}

/// Returns the reason why a request identifies no member or state of a member.
fn malformation(request: &ConsumerGroupHeartbeatRequest) -> Option<&'static str> {
    if request.group_id.0.is_empty() {
        Some("the group id is empty: set group.id")
    } else if request.instance_id.as_deref() == Some("") {
        Some("the instance id is empty: set group.instance.id, or send null")
    } else if request.member_id.is_empty() && request.member_epoch != 0 {
        Some("the member id is empty: join with epoch 0 first")
    } else if request.member_epoch < Heartbeat::STATIC_LEAVE_EPOCH {
        Some("the member epoch is below -2: leave with -1, or with -2 as a static member")
    } else {
        None
    }
}

/// Returns the cluster ID, from which topic IDs are derived.
pub(super) fn cluster_id(session: &Session) -> Result<ClusterId, Error> {
    Ok(ClusterId::new(&session.metadata(TopicSelector::ByName(Vec::new()))?.cluster_id)
        .current(session))
}

async fn send_heartbeat(
    call: &RequestContext,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<(ClusterId, HeartbeatResponse), Error> {
    let cluster = cluster_id(&call.session)?;
    let pattern = request.subscribed_topic_regex.as_ref().filter(|pattern| !pattern.is_empty());
    let pattern = pattern.map(|pattern| Pattern {
        text: pattern.to_string(),
        syntax: PatternSyntax::Regex,
        reader: None,
    });
    let subscribed = (&request.subscribed_topic_names, &request.subscribed_topic_regex);
    let (subscribes, unchanged) = match subscribed {
        (None, None) => (false, None),
        (None, Some(_)) => (true, Some(UnchangedPart::Topics)),
        (Some(_), None) => (true, Some(UnchangedPart::Pattern)),
        (Some(_), Some(_)) => (true, None),
    };
    let names = request.subscribed_topic_names.iter().flatten();
    let topics = names.map(|name| name.to_string()).collect();
    let heartbeat = Heartbeat {
        member: request.member_id.to_string(),
        epoch: request.member_epoch,
        info: member_info(call, &request.instance_id),
        rebalance_ms: u32::try_from(request.rebalance_timeout_ms).ok(),
        session_ms: None,
        subscription: subscribes.then_some(Subscription { topics, pattern }),
        assignor: optional_string(&request.server_assignor),
        owned: request.topic_partitions.as_ref().map(|owned| decode_assignment(cluster, owned)),
        wait_ms: 0,
        connection: None,
        unchanged: unchanged.filter(|_| request.member_epoch != 0),
        is_share: false,
    };
    let group = &request.group_id.0;
    let response = call
        .session
        .group_request(group, CoordinatorRequest::Heartbeat(heartbeat), call.session.routing())
        .await?;
    let CoordinatorResponse::Heartbeat(outcome) = response else {
        return Err(Error::internal(format!("unexpected response to a heartbeat: {response:?}")));
    };
    Ok((cluster, outcome))
}

fn decode_assignment(cluster: ClusterId, topics: &[OwnedPartitions]) -> Partitions {
    let of = |topic: &OwnedPartitions| {
        // Topic IDs from other clusters map to 0, which matches no topic.
        let topic_id = TopicId(cluster.topic_number(topic.topic_id).unwrap_or(0));
        let at = move |number: &i32| TopicPartition {
            topic: topic_id,
            partition: number.cast_unsigned(),
        };
        topic.partitions.iter().map(at).collect::<Vec<_>>()
    };
    topics.iter().flat_map(of).collect()
}

fn encode_assignment(cluster: ClusterId, partitions: &Partitions) -> Vec<TopicPartitions> {
    let one = |(topic, numbers): (TopicId, Vec<u32>)| {
        TopicPartitions::default()
            .with_topic_id(cluster.topic_id(topic.0))
            .with_partitions(numbers.into_iter().map(u32::cast_signed).collect())
    };
    partitions.by_topic().into_iter().map(one).collect()
}
