//! `DescribeGroups`: the members of groups and their assignments.
//!
//! Groups with server-side assignment are described as classic groups, because most tools support
//! only those.

use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_protocol_assignment::{self, ConsumerProtocolAssignment};
use kafka_protocol::messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{ApiKey, DescribeGroupsRequest, DescribeGroupsResponse, GroupId};
use kafka_protocol::protocol::Encodable;
use kontiki_broker::access::Kind as ResourceKind;
use kontiki_broker::groups::coordinator::{
    GroupDescription, GroupKind, GroupState, MemberDescription, Partitions,
};
use kontiki_broker::{Code, Error, Kind, Session};

use super::error::code;
use super::{stored_name, text};
use crate::api::{Api, RequestContext};
use crate::operations;

pub(crate) struct DescribeGroups;

impl Api for DescribeGroups {
    const KEY: ApiKey = ApiKey::DescribeGroups;
    const VERSIONS: (i16, i16) = (0, 6);
    type Request = DescribeGroupsRequest;
    type Response = DescribeGroupsResponse;

    async fn handle(
        call: RequestContext,
        request: DescribeGroupsRequest,
    ) -> DescribeGroupsResponse {
        let mut groups = Vec::with_capacity(request.groups.len());
        for group in request.groups {
            let entry = describe(&call, group).await;
            let client = call.session.client();
            groups.push(match request.include_authorized_operations && entry.error_code == 0 {
                true => {
                    let allowed = operations::allowed(
                        client,
                        ResourceKind::Group,
                        stored_name(&entry.group_id.0),
                    );
                    entry.with_authorized_operations(allowed)
                }
                false => entry,
            });
        }
        DescribeGroupsResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_groups(groups)
    }
}

/// Returns the classic protocol's name for a group state.
pub(super) fn state_name(state: GroupState) -> &'static str {
    match state {
        GroupState::Empty => "Empty",
        GroupState::Joining => "PreparingRebalance",
        GroupState::Syncing => "CompletingRebalance",
        // Report an incremental rebalance as stable, because members keep consuming during it.
        GroupState::Reconciling | GroupState::Stable => "Stable",
    }
}

async fn describe(call: &RequestContext, group: GroupId) -> DescribedGroup {
    let entry = DescribedGroup::default();
    let described =
        call.session.describe_group(stored_name(&group.0), call.session.routing()).await;
    let described = described.and_then(|it| match it.kind == GroupKind::Share {
        true => Err(Error::new(Kind::NotFound, Code::UNKNOWN_GROUP, "it is a share group")),
        false => Ok(it),
    });
    let mut description = match described {
        Ok(description) => description,
        Err(error) if error.code == Code::UNKNOWN_GROUP => {
            let entry = entry.with_group_id(group).with_group_state(text("Dead"));
            return match call.version {
                ..=5 => entry,
                6.. => entry
                    .with_error_code(ResponseError::GroupIdNotFound.code())
                    .with_error_message(Some(text(error.to_string()))),
            };
        }
        Err(error) => return entry.with_group_id(group).with_error_code(code(&error).code()),
    };
    if matches!(description.state, GroupState::Joining | GroupState::Syncing) {
        // As in Kafka, because the rebalance may select another protocol.
        description.protocol.clear();
        description.members.iter_mut().for_each(|member| member.metadata.clear());
    }
    let GroupDescription { kind, protocol_type, protocol, members, .. } = description;
    let members = members.into_iter().map(|member| describe_member(&call.session, kind, member));
    entry
        .with_group_id(group)
        .with_group_state(text(state_name(description.state)))
        .with_protocol_type(text(protocol_type))
        .with_protocol_data(text(protocol))
        .with_members(members.collect())
}

fn describe_member(
    session: &Session,
    kind: GroupKind,
    member: MemberDescription,
) -> DescribedGroupMember {
    let (metadata, assignment) = match kind {
        GroupKind::Offsets | GroupKind::Classic => {
            (member.metadata.into(), member.encoded_assignment.into())
        }
        GroupKind::Consumer | GroupKind::Share => {
            let topics = member.subscription.topics.into_iter().map(text).collect();
            let subscription = ConsumerProtocolSubscription::default().with_topics(topics);
            (encode_versioned(&subscription), encode_assignment(session, &member.assignment))
        }
    };
    DescribedGroupMember::default()
        .with_member_id(text(member.member))
        .with_group_instance_id(member.info.instance.map(text))
        .with_client_id(text(member.info.client))
        .with_client_host(text(format!("/{}", member.info.host)))
        .with_member_metadata(metadata)
        .with_member_assignment(assignment)
}

fn encode_assignment(session: &Session, partitions: &Partitions) -> Bytes {
    let topics = partitions.by_topic().into_iter().filter_map(|(topic, numbers)| {
        let name = text(session.topic_name(topic.0)?);
        let numbers = numbers.into_iter().map(u32::cast_signed).collect();
        let partitions = consumer_protocol_assignment::TopicPartition::default();
        Some(partitions.with_topic(name.into()).with_partitions(numbers))
    });
    encode_versioned(
        &ConsumerProtocolAssignment::default().with_assigned_partitions(topics.collect()),
    )
}

/// Encodes a consumer protocol message, prefixed with its version.
fn encode_versioned(message: &impl Encodable) -> Bytes {
    const VERSION: i16 = 0;
    let mut bytes = BytesMut::from(&VERSION.to_be_bytes()[..]);
    message.encode(&mut bytes, VERSION).expect("version 0 supports these fields");
    bytes.freeze()
}
