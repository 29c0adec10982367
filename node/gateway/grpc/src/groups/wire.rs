//! Protobuf conversions for group members, partitions and offsets.

use kontiki_broker::Error;
use kontiki_broker::groups::coordinator::{About, Pattern, PatternSyntax, Subscription};
use kontiki_broker::groups::membership::{Assignment, Join};
use kontiki_broker::groups::offsets::{Offset, Position};
use kontiki_proto::v1;
use v1::join_group_request::Member;
use v1::join_group_response as told;

use crate::{fields, size};

/// Validates a join request and converts it for the broker. `host` is the client's IP address.
pub(super) fn join(member: Member, host: String) -> Result<Join, Error> {
    fields::present("group", &member.group)?;
    if member.topics.is_empty() {
        fields::present("pattern", &member.pattern)?;
    }
    let syntax = match fields::known("syntax", member.syntax, v1::PatternSyntax::as_str_name)? {
        v1::PatternSyntax::Nats => PatternSyntax::Nats,
        v1::PatternSyntax::Amqp => PatternSyntax::Amqp,
    };
    let said = |text: String| Some(text).filter(|text| !text.is_empty());
    let pattern = said(member.pattern).map(|text| Pattern { text, syntax, reader: None });
    let ms = |ms: u32| Some(ms).filter(|ms| *ms > 0);
    Ok(Join {
        group: member.group,
        member: member.member_id,
        epoch: member.epoch.max(0),
        owned: member.owned.into_iter().map(place).collect(),
        about: About { instance: said(member.instance), client: member.client, host },
        subscription: Subscription { topics: member.topics, pattern },
        assignor: said(member.assignor),
        session_ms: ms(member.session_ms),
        rebalance_ms: ms(member.rebalance_ms),
    })
}

pub(super) fn place(at: v1::TopicPartition) -> (String, u32) {
    (at.topic, at.partition)
}

pub(super) fn offset(of: v1::GroupOffset) -> Offset {
    let v1::GroupOffset { topic, partition, offset, metadata } = of;
    Offset { topic, partition, offset, leader_epoch: None, metadata }
}

/// Splits an assignment into responses of at most `bytes_max` bytes each.
pub(super) fn assignment(all: Assignment, bytes_max: usize) -> Vec<v1::JoinGroupResponse> {
    let Assignment { member, epoch, session_ms, partitions } = all;
    let assigned = |Position { topic, partition, committed }| told::Assigned {
        topic,
        partition,
        offset: committed.map(|committed| committed.offset),
    };
    let partitions = partitions.into_iter().map(assigned).collect();
    let answer = |partitions, more| {
        let member_id = member.clone();
        let assignment = told::Assignment { member_id, epoch, session_ms, partitions, more };
        v1::JoinGroupResponse { assignment: Some(assignment), committed: None }
    };
    let room = bytes_max.saturating_sub(size::whole(&answer(Vec::new(), true)));
    let groups = size::groups(partitions, size::of, room);
    let last = groups.len().saturating_sub(1);
    let parts = groups.into_iter().enumerate();
    let mut answers: Vec<_> = parts.map(|(at, part)| answer(part, at < last)).collect();
    if answers.is_empty() {
        answers.push(answer(Vec::new(), false));
    }
    answers
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn who_joins_says_what_to_read() {
        let member = Member { group: "g".to_owned(), ..Member::default() };
        let error = join(member.clone(), String::new()).expect_err("no topics and no pattern");
        assert!(error.detail.starts_with("pattern is empty"), "{error}");
        let named = Member { topics: vec!["t".to_owned()], ..member.clone() };
        let named = join(named, "here".to_owned()).expect("a topic is enough");
        assert_eq!((named.session_ms, named.about.instance, named.assignor), (None, None, None));
        let wrong = Member { pattern: "a.*".to_owned(), syntax: 9, ..member };
        assert!(join(wrong, String::new()).is_err());
    }

    #[test]
    fn a_long_assignment_comes_in_parts() {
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
        let answers = assignment(all.clone(), 4 << 10);
        assert!(answers.len() > 1 && answers.iter().all(|one| one.encoded_len() <= 4 << 10));
        let parts: Vec<_> = answers.into_iter().filter_map(|one| one.assignment).collect();
        let last = parts.len() - 1;
        assert!(parts.iter().enumerate().all(|(at, part)| part.more == (at < last)));
        assert_eq!(parts.iter().map(|part| part.partitions.len()).sum::<usize>(), 100);
        let none = assignment(Assignment { partitions: Vec::new(), ..all }, 4 << 10);
        assert_eq!(none.len(), 1, "an empty assignment is sent too");
    }
}
