//! `ConsumerGroupDescribe`: describes groups that use server-side assignment (KIP-848).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId,
};
use kontiki_broker::Session;
use kontiki_broker::access::Kind as Thing;
use kontiki_broker::groups::coordinator::{Described, Kind, Partitions, State};

use super::consumer_heartbeat::cluster;
use super::error::code;
use super::text;
use crate::api::{Api, Call};
use crate::operations;
use crate::topic_id::ClusterId;

pub(crate) struct ConsumerGroupDescribe;

impl Api for ConsumerGroupDescribe {
    const KEY: ApiKey = ApiKey::ConsumerGroupDescribe;
    const VERSIONS: (i16, i16) = (0, 1);
    type Request = ConsumerGroupDescribeRequest;
    type Answer = ConsumerGroupDescribeResponse;

    async fn call(
        call: Call,
        request: ConsumerGroupDescribeRequest,
    ) -> ConsumerGroupDescribeResponse {
        let mut groups = Vec::with_capacity(request.group_ids.len());
        for group in request.group_ids {
            let shown = describe(&call, group).await;
            groups.push(match request.include_authorized_operations {
                true => {
                    let client = call.session.client();
                    let allowed = operations::allowed(client, Thing::Group, &shown.group_id.0);
                    shown.with_authorized_operations(allowed)
                }
                false => shown,
            });
        }
        ConsumerGroupDescribeResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_groups(groups)
    }
}

async fn describe(call: &Call, group: GroupId) -> DescribedGroup {
    let described = call.session.describe_group(&group.0, call.session.routing()).await;
    let shown = DescribedGroup::default().with_group_id(group);
    let (cluster, description) = match (cluster(&call.session), described) {
        (Ok(cluster), Ok(description)) => (cluster, description),
        (Err(error), _) | (_, Err(error)) => {
            let told = shown.with_error_code(code(&error).code());
            return told.with_error_message(Some(text(error.to_string())));
        }
    };
    if description.kind != Kind::Consumer {
        // On this code, clients fall back to `DescribeGroups`.
        let why = "the group does not use the consumer group protocol";
        let told = shown.with_error_code(ResponseError::GroupIdNotFound.code());
        return told.with_error_message(Some(text(why)));
    }
    let state = match description.state {
        State::Empty => "Empty",
        State::Joining | State::Syncing | State::Reconciling => "Reconciling",
        State::Stable => "Stable",
    };
    let epoch = description.epoch.cast_signed();
    let version = call.version;
    let members = description.members.into_iter();
    shown
        .with_group_state(text(state))
        .with_group_epoch(epoch)
        .with_assignment_epoch(epoch)
        .with_assignor_name(text(description.protocol))
        .with_members(members.map(|one| member(&call.session, cluster, one, version)).collect())
}

fn member(session: &Session, cluster: ClusterId, member: Described, version: i16) -> Member {
    let subscription = member.subscription;
    let names = subscription.topics.into_iter().map(|name| text(name).into());
    let shown = Member::default()
        .with_member_id(text(member.member))
        .with_instance_id(member.about.instance.map(text))
        .with_member_epoch(member.epoch.cast_signed())
        .with_client_id(text(member.about.client))
        .with_client_host(text(format!("/{}", member.about.host)))
        .with_subscribed_topic_names(names.collect())
        .with_subscribed_topic_regex(subscription.pattern.map(|pattern| text(pattern.text)))
        .with_assignment(assignment(session, cluster, &member.assignment))
        .with_target_assignment(assignment(session, cluster, &member.target));
    // Member type 1: the consumer protocol, not the classic one.
    if version >= 1 { shown.with_member_type(1) } else { shown }
}

fn assignment(session: &Session, cluster: ClusterId, partitions: &Partitions) -> Assignment {
    let topics = partitions.by_topic().into_iter().filter_map(|(topic, numbers)| {
        let name = text(session.topic_name(topic.0)?);
        let numbers = numbers.into_iter().map(u32::cast_signed).collect();
        let shown = TopicPartitions::default().with_topic_id(cluster.topic(topic.0));
        Some(shown.with_topic_name(name.into()).with_partitions(numbers))
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
