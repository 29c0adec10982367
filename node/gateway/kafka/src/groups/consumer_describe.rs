//! `ConsumerGroupDescribe`: describes groups that use server-side assignment (KIP-848).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId,
};
use kontiki_broker::Session;
use kontiki_broker::access::Kind as ResourceKind;
use kontiki_broker::groups::coordinator::{GroupKind, GroupState, MemberDescription, Partitions};

use super::consumer_heartbeat::cluster_id;
use super::error::code;
use super::text;
use crate::api::{Api, RequestContext};
use crate::operations;
use crate::topic_id::ClusterId;

pub(crate) struct ConsumerGroupDescribe;

impl Api for ConsumerGroupDescribe {
    const KEY: ApiKey = ApiKey::ConsumerGroupDescribe;
    const VERSIONS: (i16, i16) = (0, 1);
    type Request = ConsumerGroupDescribeRequest;
    type Response = ConsumerGroupDescribeResponse;

    async fn handle(
        call: RequestContext,
        request: ConsumerGroupDescribeRequest,
    ) -> ConsumerGroupDescribeResponse {
        let mut groups = Vec::with_capacity(request.group_ids.len());
        for group in request.group_ids {
            let entry = describe(&call, group).await;
            groups.push(match request.include_authorized_operations && entry.error_code == 0 {
                true => {
                    let client = call.session.client();
                    let allowed =
                        operations::allowed(client, ResourceKind::Group, &entry.group_id.0);
                    entry.with_authorized_operations(allowed)
                }
                false => entry,
            });
        }
        ConsumerGroupDescribeResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_groups(groups)
    }
}

/// Returns the consumer protocol's name for a group state.
pub(super) fn state_name(state: GroupState) -> &'static str {
    match state {
        GroupState::Empty => "Empty",
        GroupState::Joining | GroupState::Syncing | GroupState::Reconciling => "Reconciling",
        GroupState::Stable => "Stable",
    }
}

async fn describe(call: &RequestContext, group: GroupId) -> DescribedGroup {
    let described = call.session.describe_group(&group.0, call.session.routing()).await;
    let entry = DescribedGroup::default().with_group_id(group);
    let (cluster, description) = match (cluster_id(&call.session), described) {
        (Ok(cluster), Ok(description)) => (cluster, description),
        (Err(error), _) | (_, Err(error)) => {
            let failed = entry.with_error_code(code(&error).code());
            return failed.with_error_message(Some(text(error.to_string())));
        }
    };
    if description.kind != GroupKind::Consumer {
        // Return GROUP_ID_NOT_FOUND, which makes clients fall back to `DescribeGroups`.
        let reason = "the group does not use the consumer group protocol";
        let failed = entry.with_error_code(ResponseError::GroupIdNotFound.code());
        return failed.with_error_message(Some(text(reason)));
    }
    let epoch = description.epoch.cast_signed();
    let version = call.version;
    let members = description.members.into_iter();
    entry
        .with_group_state(text(state_name(description.state)))
        .with_group_epoch(epoch)
        .with_assignment_epoch(epoch)
        .with_assignor_name(text(description.protocol))
        .with_members(members.map(|one| member(&call.session, cluster, one, version)).collect())
}

fn member(
    session: &Session,
    cluster: ClusterId,
    member: MemberDescription,
    version: i16,
) -> Member {
    let subscription = member.subscription;
    let names = subscription.topics.into_iter().map(|name| text(name).into());
    let entry = Member::default()
        .with_member_id(text(member.member))
        .with_instance_id(member.info.instance.map(text))
        .with_member_epoch(member.epoch.cast_signed())
        .with_client_id(text(member.info.client))
        .with_client_host(text(format!("/{}", member.info.host)))
        .with_subscribed_topic_names(names.collect())
        .with_subscribed_topic_regex(Some(text(
            subscription.pattern.map(|it| it.text).unwrap_or_default(),
        )))
        .with_assignment(assignment(session, cluster, &member.assignment))
        .with_target_assignment(assignment(session, cluster, &member.target));
    // Type 0 is the classic protocol, and type 1 the consumer protocol of KIP-848.
    if version >= 1 { entry.with_member_type(i8::from(!member.is_classic)) } else { entry }
}

fn assignment(session: &Session, cluster: ClusterId, partitions: &Partitions) -> Assignment {
    let topics = partitions.by_topic().into_iter().filter_map(|(topic, numbers)| {
        let name = text(session.topic_name(topic.0)?);
        let numbers = numbers.into_iter().map(u32::cast_signed).collect();
        let entry = TopicPartitions::default().with_topic_id(cluster.topic_id(topic.0));
        Some(entry.with_topic_name(name.into()).with_partitions(numbers))
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
