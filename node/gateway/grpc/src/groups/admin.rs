//! Consumer group administration: list, describe and reset offsets.

use kontiki_broker::groups::admin::Listed;
use kontiki_broker::groups::coordinator::{Described, Description, Kind, State};
use kontiki_broker::groups::offsets::Lag;
use kontiki_broker::{Error, Routing};
use kontiki_proto::v1;
use v1::join_group_response::Failure;

use super::wire;
use crate::deadline::Deadline;
use crate::{Service, fields, size};

impl Service {
    pub(super) async fn reset_group(
        &self,
        request: v1::ResetOffsetsRequest,
        deadline: Deadline,
    ) -> Result<v1::ResetOffsetsResponse, Error> {
        let v1::ResetOffsetsRequest { group, offsets, forget } = request;
        fields::present("group", &group)?;
        let set: Vec<(String, u32)> =
            offsets.iter().map(|one| (one.topic.clone(), one.partition)).collect();
        let forgotten: Vec<(String, u32)> = forget.into_iter().map(wire::place).collect();
        let mut done = Vec::new();
        if !set.is_empty() {
            let offsets = offsets.into_iter().map(wire::offset).collect();
            let reset = self.session.reset_offsets(&group, offsets);
            done.extend(set.into_iter().zip(deadline.within("ResetOffsets", reset).await?));
        }
        if !forgotten.is_empty() {
            let places = forgotten.clone();
            let forget = self.session.forget_offsets(&group, places, Routing::Forward);
            done.extend(forgotten.into_iter().zip(deadline.within("ResetOffsets", forget).await?));
        }
        let failure = |((topic, partition), done): ((String, u32), Result<(), Error>)| {
            let error = Some(self.error(done.err()?));
            Some(Failure { topic, partition, error })
        };
        Ok(v1::ResetOffsetsResponse { failures: done.into_iter().filter_map(failure).collect() })
    }

    pub(super) async fn look_at_group(
        &self,
        request: v1::DescribeGroupRequest,
        deadline: Deadline,
    ) -> Result<v1::DescribeGroupResponse, Error> {
        let v1::DescribeGroupRequest { group, after } = request;
        fields::present("group", &group)?;
        let is_first = after.is_none();
        let looked = async {
            let described = self.session.describe_group(&group, Routing::Forward).await?;
            let lag = self.session.group_lag(&group, after.map(wire::place)).await?;
            Ok::<_, Error>((described, lag))
        };
        let (described, (lag, more)) = deadline.within("DescribeGroup", looked).await?;
        let Description { kind, state, epoch, protocol, members, .. } = described;
        let bytes_max = self.options.answer_bytes_max;
        let members: Vec<v1::GroupMember> = match is_first {
            true => members.into_iter().map(|member| self.member(member)).collect(),
            false => Vec::new(),
        };
        let count = members.len();
        let (members, _) = size::page(members, bytes_max / 2);
        let left = bytes_max.saturating_sub(members.iter().map(size::of).sum());
        let (offsets, cut) = size::page(lag.into_iter().map(shown).collect(), left);
        Ok(v1::DescribeGroupResponse {
            state: shown_state(state).into(),
            kind: shown_kind(kind).into(),
            epoch,
            assignor: protocol,
            members_left_out: u32::try_from(count - members.len()).unwrap_or(u32::MAX),
            members,
            offsets,
            more: more || cut,
        })
    }

    fn member(&self, member: Described) -> v1::GroupMember {
        let at = |(topic, partition)| v1::TopicPartition { topic, partition };
        let partitions = self.session.partitions_of(&member).into_iter().map(at).collect();
        v1::GroupMember {
            member_id: member.member,
            instance: member.about.instance.unwrap_or_default(),
            client: member.about.client,
            host: member.about.host,
            partitions,
        }
    }

    pub(super) async fn all_groups(
        &self,
        request: v1::ListGroupsRequest,
        deadline: Deadline,
    ) -> Result<v1::ListGroupsResponse, Error> {
        let v1::ListGroupsRequest { after, limit } = request;
        let listed = self.session.list_groups(&after, limit);
        let Listed { groups, more, silent } = deadline.within("ListGroups", listed).await?;
        let groups = groups.into_iter().map(|(group, head)| v1::ListedGroup {
            group,
            kind: shown_kind(head.kind).into(),
            members: head.members,
            epoch: head.epoch,
            changed_ms: head.saved_ms,
        });
        let (groups, cut) = size::page(groups.collect(), self.options.answer_bytes_max);
        Ok(v1::ListGroupsResponse { groups, more: more || cut, silent_shards: silent })
    }
}

fn shown_kind(kind: Kind) -> v1::GroupKind {
    match kind {
        Kind::Offsets => v1::GroupKind::Offsets,
        Kind::Classic => v1::GroupKind::Classic,
        Kind::Consumer => v1::GroupKind::Consumer,
    }
}

fn shown_state(state: State) -> v1::GroupState {
    match state {
        State::Empty => v1::GroupState::Empty,
        State::Joining | State::Syncing | State::Reconciling => v1::GroupState::Rebalancing,
        State::Stable => v1::GroupState::Stable,
    }
}

fn shown(lag: Lag) -> v1::GroupLag {
    let records = lag.records();
    let Lag { position, range, oldest_ms } = lag;
    // Without a committed offset, lag counts from the log start offset, and `committed_ms` is 0.
    let start = range.as_ref().map_or(0, |(start, _)| *start);
    let offset = position.committed.as_ref().map_or(start, |committed| committed.offset);
    let committed = position.committed.unwrap_or_default();
    v1::GroupLag {
        topic: position.topic,
        partition: position.partition,
        offset,
        metadata: committed.metadata,
        committed_ms: committed.committed_ms,
        end_offset: range.ok().map(|(_, end)| end),
        records,
        oldest_ms,
    }
}
