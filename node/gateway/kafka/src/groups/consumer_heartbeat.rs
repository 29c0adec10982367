//! `ConsumerGroupHeartbeat`: membership in a group that uses server-side assignment (KIP-848).

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions as Owned;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use kontiki_broker::groups::coordinator::{
    Answer, Ask, Beaten, Heartbeat, Partitions, Pattern, PatternSyntax, Subscription,
    TopicPartition, Unchanged,
};
use kontiki_broker::metadata::Which;
use kontiki_broker::{Error, Session};
use kontiki_storage::id::TopicId;

use super::error::code;
use super::{about, owned, text};
use crate::api::{Api, Call};
use crate::topic_id::ClusterId;

pub(crate) struct ConsumerGroupHeartbeat;

impl Api for ConsumerGroupHeartbeat {
    const KEY: ApiKey = ApiKey::ConsumerGroupHeartbeat;
    const VERSIONS: (i16, i16) = (0, 1);
    type Request = ConsumerGroupHeartbeatRequest;
    type Answer = ConsumerGroupHeartbeatResponse;

    async fn call(
        call: Call,
        request: ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        let answer = ConsumerGroupHeartbeatResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_member_id(Some(request.member_id.clone()))
            .with_member_epoch(request.member_epoch);
        match beat(&call, &request).await {
            Ok((cluster, beaten)) => {
                // A full request means that the client has lost its state, so send the assignment.
                let says_all = request.member_epoch == 0
                    || request.rebalance_timeout_ms >= 0 && request.topic_partitions.is_some();
                let assignment = (says_all || beaten.changed).then(|| {
                    let partitions = shown(cluster, &beaten.assignment);
                    Assignment::default().with_topic_partitions(partitions)
                });
                answer
                    .with_member_id(Some(text(beaten.member)))
                    .with_member_epoch(beaten.epoch)
                    .with_heartbeat_interval_ms(beaten.heartbeat_ms.cast_signed())
                    .with_assignment(assignment.filter(|_| beaten.epoch >= 0))
            }
            Err(error) => {
                let told = answer.with_error_code(code(&error).code());
                told.with_error_message(Some(text(error.to_string())))
            }
        }
    }
}

/// Returns the cluster ID, from which topic IDs are derived.
pub(super) fn cluster(session: &Session) -> Result<ClusterId, Error> {
    Ok(ClusterId::new(&session.metadata(Which::Named(Vec::new()))?.cluster_id))
}

async fn beat(
    call: &Call,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<(ClusterId, Beaten), Error> {
    let cluster = cluster(&call.session)?;
    let pattern = request.subscribed_topic_regex.as_ref().filter(|pattern| !pattern.is_empty());
    let pattern = pattern.map(|pattern| Pattern {
        text: pattern.to_string(),
        syntax: PatternSyntax::Regex,
        reader: None,
    });
    let said = (&request.subscribed_topic_names, &request.subscribed_topic_regex);
    let (subscribes, unchanged) = match said {
        (None, None) => (false, None),
        (None, Some(_)) => (true, Some(Unchanged::Topics)),
        (Some(_), None) => (true, Some(Unchanged::Pattern)),
        (Some(_), Some(_)) => (true, None),
    };
    let names = request.subscribed_topic_names.iter().flatten();
    let topics = names.map(|name| name.to_string()).collect();
    let heartbeat = Heartbeat {
        member: request.member_id.to_string(),
        epoch: request.member_epoch,
        about: about(call, &request.instance_id),
        rebalance_ms: u32::try_from(request.rebalance_timeout_ms).ok(),
        session_ms: None,
        subscription: subscribes.then_some(Subscription { topics, pattern }),
        assignor: owned(&request.server_assignor),
        owned: request.topic_partitions.as_ref().map(|owned| partitions(cluster, owned)),
        wait_ms: 0,
        line: None,
        unchanged: unchanged.filter(|_| request.member_epoch != 0),
    };
    let group = &request.group_id.0;
    let answer =
        call.session.ask_group(group, Ask::Heartbeat(heartbeat), call.session.routing()).await?;
    let Answer::Beaten(beaten) = answer else {
        return Err(Error::internal(format!("unexpected response to a heartbeat: {answer:?}")));
    };
    Ok((cluster, beaten))
}

fn partitions(cluster: ClusterId, topics: &[Owned]) -> Partitions {
    let of = |topic: &Owned| {
        // Topic IDs from other clusters map to 0, which matches no topic.
        let topic_id = TopicId(cluster.number(topic.topic_id).unwrap_or(0));
        let at = move |number: &i32| TopicPartition {
            topic: topic_id,
            partition: number.cast_unsigned(),
        };
        topic.partitions.iter().map(at).collect::<Vec<_>>()
    };
    topics.iter().flat_map(of).collect()
}

fn shown(cluster: ClusterId, partitions: &Partitions) -> Vec<TopicPartitions> {
    let one = |(topic, numbers): (TopicId, Vec<u32>)| {
        TopicPartitions::default()
            .with_topic_id(cluster.topic(topic.0))
            .with_partitions(numbers.into_iter().map(u32::cast_signed).collect())
    };
    partitions.by_topic().into_iter().map(one).collect()
}
