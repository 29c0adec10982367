//! Consumer group administration: list, describe and reset offsets.

use kontiki_broker::groups::admin::GroupPage;
use kontiki_broker::groups::coordinator::{
    GroupDescription, GroupKind, GroupState, MemberDescription,
};
use kontiki_broker::groups::offsets::Lag;
use kontiki_broker::{Error, Routing};
use kontiki_proto::v1;
use v1::join_group_response::Failure;

use super::wire;
use crate::{Service, fields, size};

pub(super) async fn reset_offsets(
    service: &Service,
    request: v1::ResetOffsetsRequest,
) -> Result<v1::ResetOffsetsResponse, Error> {
    let v1::ResetOffsetsRequest { group, offsets, forget } = request;
    fields::non_empty("group", &group)?;
    let set: Vec<(String, u32)> =
        offsets.iter().map(|one| (one.topic.clone(), one.partition)).collect();
    let to_delete: Vec<(String, u32)> = forget.into_iter().map(wire::partition_from_wire).collect();
    let mut results = Vec::new();
    if !set.is_empty() {
        let offsets = offsets.into_iter().map(wire::offset_from_wire).collect();
        let reset = service.session.reset_offsets(&group, offsets);
        results.extend(set.into_iter().zip(reset.await?));
    }
    if !to_delete.is_empty() {
        let partitions = to_delete.clone();
        let forget = service.session.delete_offsets(&group, partitions, Routing::Forward);
        results.extend(to_delete.into_iter().zip(forget.await?));
    }
    let failure = |((topic, partition), results): ((String, u32), Result<(), Error>)| {
        let error = Some(service.wire_error(results.err()?));
        Some(Failure { topic, partition, error })
    };
    Ok(v1::ResetOffsetsResponse { failures: results.into_iter().filter_map(failure).collect() })
}

pub(super) async fn describe_group(
    service: &Service,
    request: v1::DescribeGroupRequest,
) -> Result<v1::DescribeGroupResponse, Error> {
    let v1::DescribeGroupRequest { group, after } = request;
    fields::non_empty("group", &group)?;
    let is_first = after.is_none();
    let described = service.session.describe_group(&group, Routing::Forward).await?;
    let (lag, more) =
        service.session.group_lag(&group, after.map(wire::partition_from_wire)).await?;
    let GroupDescription { kind, state, epoch, protocol, members, .. } = described;
    let bytes_max = service.options.answer_bytes_max;
    let members: Vec<v1::GroupMember> = match is_first {
        true => members.into_iter().map(|member| service.member_to_wire(member)).collect(),
        false => Vec::new(),
    };
    let count = members.len();
    let (members, _) = size::page(members, bytes_max / 2);
    let left = bytes_max.saturating_sub(members.iter().map(size::of).sum());
    let (offsets, truncated) = size::page(lag.into_iter().map(lag_to_wire).collect(), left);
    Ok(v1::DescribeGroupResponse {
        state: state_to_wire(state).into(),
        kind: kind_to_wire(kind).into(),
        epoch,
        assignor: protocol,
        members_left_out: u32::try_from(count - members.len()).unwrap_or(u32::MAX),
        members,
        offsets,
        more: more || truncated,
    })
}

pub(super) async fn list_groups(
    service: &Service,
    request: v1::ListGroupsRequest,
) -> Result<v1::ListGroupsResponse, Error> {
    let v1::ListGroupsRequest { after, limit } = request;
    let GroupPage { groups, more, unavailable: silent } =
        service.session.list_groups(&after, limit).await?;
    let groups = groups.into_iter().map(|(group, head)| v1::ListedGroup {
        group,
        kind: kind_to_wire(head.kind).into(),
        members: head.members,
        epoch: head.epoch,
        changed_ms: head.saved_ms,
    });
    let (groups, truncated) = size::page(groups.collect(), service.options.answer_bytes_max);
    Ok(v1::ListGroupsResponse { groups, more: more || truncated, silent_shards: silent })
}

impl Service {
    fn member_to_wire(&self, member: MemberDescription) -> v1::GroupMember {
        let at = |(topic, partition)| v1::TopicPartition { topic, partition };
        let partitions = self.session.partitions_of(&member).into_iter().map(at).collect();
        v1::GroupMember {
            member_id: member.member,
            instance: member.info.instance.unwrap_or_default(),
            client: member.info.client,
            host: member.info.host,
            partitions,
        }
    }
}

fn kind_to_wire(kind: GroupKind) -> v1::GroupKind {
    match kind {
        GroupKind::Offsets => v1::GroupKind::Offsets,
        GroupKind::Classic => v1::GroupKind::Classic,
        // Clients that match all values of the enum would not compile with another.
        GroupKind::Consumer | GroupKind::Share => v1::GroupKind::Consumer,
    }
}

fn state_to_wire(state: GroupState) -> v1::GroupState {
    match state {
        GroupState::Empty => v1::GroupState::Empty,
        GroupState::Joining | GroupState::Syncing | GroupState::Reconciling => {
            v1::GroupState::Rebalancing
        }
        GroupState::Stable => v1::GroupState::Stable,
    }
}

fn lag_to_wire(lag: Lag) -> v1::GroupLag {
    let records = lag.records();
    let Lag { position, range, oldest_ms, .. } = lag;
    // If the group has not committed an offset, measure its lag from the log start offset.
    let start = range.as_ref().map_or(0, |(start, _)| *start);
    let offset = position.committed.as_ref().map_or(start, |committed| committed.offset);
    let committed = position.committed.unwrap_or_default();
    v1::GroupLag {
        topic: position.topic,
        partition: position.partition,
        offset,
        metadata: committed.metadata,
        committed_ms: committed.committed_ms,
        copied: Some(committed.copied_ms.is_some()),
        end_offset: range.ok().map(|(_, end)| end),
        records,
        oldest_ms,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kontiki_broker::groups::coordinator::{CoordinatorRequest, Heartbeat, Subscription};
    use kontiki_broker::testing::{self, Disk, TestNode};
    use kontiki_broker::{Code, Kind};
    use tonic::Request;
    use v1::topics_server::Topics;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_reset_of_a_running_group_is_a_conflict() {
        let node = TestNode::start(testing::start(&Disk::new(), 1_700_000_000_000)).await;
        let service = Service {
            session: node.session(),
            options: Arc::default(),
            fetch_count: Arc::default(),
            definitions: None,
        };
        let topic = v1::CreateTopicRequest { topic: "t".to_owned(), ..Default::default() };
        service.create_topic(Request::new(topic)).await.expect("the topic is new");
        let subscription = Some(Subscription { topics: vec!["t".to_owned()], pattern: None });
        let join =
            Heartbeat { subscription, owned: Some(Default::default()), ..Heartbeat::default() };
        let join = CoordinatorRequest::Heartbeat(join);
        service.session.group_request("g", join, Routing::Forward).await.expect("a member joins");

        let offsets = vec![v1::GroupOffset { topic: "t".to_owned(), ..Default::default() }];
        let reset = v1::ResetOffsetsRequest { group: "g".to_owned(), offsets, forget: Vec::new() };
        let error = reset_offsets(&service, reset).await.expect_err("the group has a member");
        assert_eq!((error.kind, error.code), (Kind::Conflict, Code::GROUP_NOT_EMPTY));
    }
}
