//! Converts a group with members between the classic and the consumer protocol (KIP-848's online
//! upgrade and downgrade).
//!
//! Each member keeps its id, the generation under which it commits, and every partition that it may
//! still be reading.

use std::collections::BTreeMap;

use crate::coordinator::consumer_protocol::{
    ClassicAssignment, ClassicSubscription, PROTOCOL_TYPE, encode_assignment, resolve,
};
use crate::coordinator::context::Topics;
use crate::coordinator::messages::Subscription;
use crate::coordinator::partitions::{OwnedPartitions, Partitions};
use crate::coordinator::stored::{
    StoredClassic, StoredClassicMember, StoredConsumer, StoredConsumerMember,
};

/// The assignors whose members do not need the user data of an assignment. librdkafka copies it
/// from the subscription.
const STICKY_ASSIGNORS: [&str; 2] = ["sticky", "cooperative-sticky"];

/// Converts a classic group of this generation. Returns `None` if the coordinator cannot take over
/// from its leader: the members are not consumers, or depend on data from their own assignor, as
/// those of Kafka Streams do.
pub(crate) fn upgrade(
    group: StoredClassic,
    generation: u32,
    topics: &dyn Topics,
) -> Option<StoredConsumer> {
    if group.protocol_type != PROTOCOL_TYPE {
        return None;
    }
    let is_sticky = STICKY_ASSIGNORS.contains(&group.protocol.as_str());
    let mut members = BTreeMap::new();
    for (id, member) in group.members {
        let subscription = ClassicSubscription::of(&member.protocols)?;
        let mut reported = resolve(&subscription.owned, topics);
        let target = if member.assignment.is_empty() {
            // The leader has not assigned yet, so the member has what it kept when it joined.
            std::mem::take(&mut reported)
        } else {
            let assignment = ClassicAssignment::decode(&member.assignment)?;
            if assignment.has_user_data && !is_sticky {
                return None;
            }
            resolve(&assignment.partitions, topics)
        };
        // A cooperative member reads a partition that its assignment omits until it rejoins.
        reported.0.retain(|at| !target.0.contains(at));
        let epoch = member.generation.unwrap_or(generation);
        let owned = |partitions: &Partitions| {
            OwnedPartitions(partitions.0.iter().map(|at| (*at, epoch)).collect())
        };
        let subscription = Subscription { topics: subscription.topic_names(), pattern: None };
        let row = StoredConsumerMember {
            info: member.info,
            session_ms: member.session_ms,
            rebalance_ms: member.rebalance_ms,
            subscription,
            epoch,
            assigned: owned(&target),
            revoking: owned(&reported),
            target,
            classic_protocols: Some(member.protocols),
            silence: member.silence,
            ..StoredConsumerMember::default()
        };
        members.insert(id, row);
    }
    Some(StoredConsumer { topics: BTreeMap::new(), members })
}

/// Converts a consumer group that has only classic members. The result is not stable, because a
/// rebalance must elect a leader.
pub(crate) fn downgrade(group: StoredConsumer, topics: &dyn Topics) -> StoredClassic {
    let convert = |(id, member): (String, StoredConsumerMember)| {
        let owned: Partitions =
            member.assigned.0.keys().chain(member.revoking.0.keys()).copied().collect();
        let row = StoredClassicMember {
            info: member.info,
            session_ms: member.session_ms,
            rebalance_ms: member.rebalance_ms,
            protocols: member.classic_protocols.unwrap_or_default(),
            assignment: encode_assignment(&owned, topics),
            generation: Some(member.epoch),
            silence: member.silence,
        };
        (id, row)
    };
    let members: BTreeMap<String, StoredClassicMember> =
        group.members.into_iter().map(convert).collect();
    let is_common = |name: &str| {
        members.values().all(|member| member.protocols.iter().any(|one| one.name == name))
    };
    let candidates = members.values().take(1).flat_map(|member| &member.protocols);
    let protocol = candidates.map(|one| one.name.clone()).find(|name| is_common(name));
    StoredClassic {
        protocol_type: PROTOCOL_TYPE.to_owned(),
        protocol: protocol.unwrap_or_default(),
        leader: String::new(),
        stable: false,
        members,
    }
}
