//! Protobuf conversions for group members, partitions and offsets.

use kontiki_broker::Error;
use kontiki_broker::groups::coordinator::{MemberInfo, Pattern, PatternSyntax, Subscription};
use kontiki_broker::groups::membership::{Assignment, Join};
use kontiki_broker::groups::offsets::{Offset, Position};
use kontiki_proto::v1;
use v1::join_group_request::Member;
use v1::join_group_response as join_response;

use crate::{fields, size};

/// Validates a join request and converts it for the broker. `host` is the client's IP address.
pub(super) fn join_from_wire(member: Member, host: String) -> Result<Join, Error> {
    fields::non_empty("group", &member.group)?;
    if member.topics.is_empty() {
        fields::non_empty("pattern", &member.pattern)?;
    }
    let syntax = match fields::parse_enum("syntax", member.syntax, v1::PatternSyntax::as_str_name)?
    {
        v1::PatternSyntax::Nats => PatternSyntax::Nats,
        v1::PatternSyntax::Amqp => PatternSyntax::Amqp,
    };
    let non_empty = |text: String| Some(text).filter(|text| !text.is_empty());
    let pattern = non_empty(member.pattern).map(|text| Pattern { text, syntax, reader: None });
    let ms = |ms: u32| Some(ms).filter(|ms| *ms > 0);
    Ok(Join {
        group: member.group,
        member: member.member_id,
        epoch: member.epoch.max(0),
        owned: member.owned.into_iter().map(partition_from_wire).collect(),
        info: MemberInfo { instance: non_empty(member.instance), client: member.client, host },
        subscription: Subscription { topics: member.topics, pattern },
        assignor: non_empty(member.assignor),
        session_ms: ms(member.session_ms),
        rebalance_ms: ms(member.rebalance_ms),
    })
}

pub(crate) fn partition_from_wire(at: v1::TopicPartition) -> (String, u32) {
    (at.topic, at.partition)
}

pub(crate) fn offset_from_wire(of: v1::GroupOffset) -> Offset {
    let v1::GroupOffset { topic, partition, offset, metadata } = of;
    Offset { topic, partition, offset, leader_epoch: None, metadata }
}

/// Splits an assignment into responses of at most `bytes_max` bytes each.
pub(super) fn assignment_responses(
    all: Assignment,
    bytes_max: usize,
) -> Vec<v1::JoinGroupResponse> {
    let Assignment { member, epoch, session_ms, partitions } = all;
    let assigned = |Position { topic, partition, committed }| join_response::Assigned {
        topic,
        partition,
        offset: committed.map(|committed| committed.offset),
    };
    let partitions = partitions.into_iter().map(assigned).collect();
    let response = |partitions, more| {
        let member_id = member.clone();
        let assignment =
            join_response::Assignment { member_id, epoch, session_ms, partitions, more };
        v1::JoinGroupResponse { assignment: Some(assignment), committed: None }
    };
    let capacity = bytes_max.saturating_sub(size::with_envelope(&response(Vec::new(), true)));
    let groups = size::split(partitions, size::of, capacity);
    let last = groups.len().saturating_sub(1);
    let parts = groups.into_iter().enumerate();
    let mut responses: Vec<_> = parts.map(|(at, part)| response(part, at < last)).collect();
    if responses.is_empty() {
        responses.push(response(Vec::new(), false));
    }
    responses
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn a_join_needs_topics_or_a_pattern() {
        let member = Member { group: "g".to_owned(), ..Member::default() };
        let error =
            join_from_wire(member.clone(), String::new()).expect_err("no topics and no pattern");
        assert!(error.detail.starts_with("pattern is empty"), "{error}");
        let named = Member { topics: vec!["t".to_owned()], ..member.clone() };
        let named = join_from_wire(named, "here".to_owned()).expect("a topic is enough");
        assert_eq!((named.session_ms, named.info.instance, named.assignor), (None, None, None));
        let wrong = Member { pattern: "a.*".to_owned(), syntax: 9, ..member };
        assert!(join_from_wire(wrong, String::new()).is_err());
    }

    #[test]
    fn a_large_assignment_is_split_across_responses() {
        let position = |partition| {
            let topic = "a.topic.with.a.long.name".repeat(4);
            Position { topic, partition, committed: None }
        };
        let all = Assignment {
            member: "m".to_owned(),
            epoch: 3,
            session_ms: 45_000,
            partitions: (0..100).map(position).collect(),
        };
        let responses = assignment_responses(all.clone(), 4 << 10);
        assert!(responses.len() > 1 && responses.iter().all(|one| one.encoded_len() <= 4 << 10));
        let parts: Vec<_> = responses.into_iter().filter_map(|one| one.assignment).collect();
        let last = parts.len() - 1;
        assert!(parts.iter().enumerate().all(|(at, part)| part.more == (at < last)));
        assert_eq!(parts.iter().map(|part| part.partitions.len()).sum::<usize>(), 100);
        let none = assignment_responses(Assignment { partitions: Vec::new(), ..all }, 4 << 10);
        assert_eq!(none.len(), 1, "an empty assignment is sent too");
    }
}
