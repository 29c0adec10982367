//! `ShareGroupDescribe`: the members of share groups and their assignments.

use kafka_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{ApiKey, ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use kontiki_broker::access::Kind as ResourceKind;
use kontiki_broker::groups::coordinator::MemberDescription;
use kontiki_broker::require_share;

use super::{Refusal, error_fields};
use crate::api::{Api, RequestContext};
use crate::groups::text;
use crate::operations;

pub(crate) struct ShareGroupDescribe;

impl Api for ShareGroupDescribe {
    const KEY: ApiKey = ApiKey::ShareGroupDescribe;
    const VERSIONS: (i16, i16) = (1, 1);
    type Request = ShareGroupDescribeRequest;
    type Response = ShareGroupDescribeResponse;

    async fn handle(call: RequestContext, request: Self::Request) -> Self::Response {
        let (session, mut groups) = (&call.session, Vec::with_capacity(request.group_ids.len()));
        for id in request.group_ids {
            let found = session.describe_group(&id.0, session.routing()).await;
            let found = found.and_then(|it| require_share(&id.0, it.kind).map(|()| it));
            let found = found.map_err(|error| Refusal::of_group(&error));
            let mut entry = DescribedGroup::default();
            (entry.error_code, entry.error_message) = error_fields(&found);
            if let Ok(group) = found {
                entry.group_state = text(if group.members.is_empty() { "Empty" } else { "Stable" });
                entry.group_epoch = group.epoch.cast_signed();
                (entry.assignment_epoch, entry.assignor_name) =
                    (entry.group_epoch, text(group.protocol));
                entry.members = group.members.into_iter().map(|it| member(&call, it)).collect();
                if request.include_authorized_operations {
                    entry.authorized_operations =
                        operations::allowed(session.client(), ResourceKind::Group, &id.0);
                }
            }
            groups.push(entry.with_group_id(id));
        }
        ShareGroupDescribeResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_groups(groups)
    }
}

fn member(call: &RequestContext, member: MemberDescription) -> Member {
    let topics = member.assignment.by_topic().into_iter().filter_map(|(topic, numbers)| {
        let name = text(call.session.topic_name(topic.0)?);
        let numbers = numbers.into_iter().map(u32::cast_signed).collect();
        let entry = TopicPartitions::default().with_topic_id(call.cluster.topic_id(topic.0));
        Some(entry.with_topic_name(name.into()).with_partitions(numbers))
    });
    let names = member.subscription.topics.into_iter().map(|name| text(name).into());
    Member::default()
        .with_member_id(text(member.member))
        .with_member_epoch(member.epoch.cast_signed())
        .with_client_id(text(member.info.client))
        .with_client_host(text(format!("/{}", member.info.host)))
        .with_subscribed_topic_names(names.collect())
        .with_assignment(Assignment::default().with_topic_partitions(topics.collect()))
}
