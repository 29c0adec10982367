//! Resolves members' assignments and subscriptions to topic names and partition numbers.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_base::NameFilter;
use kontiki_storage::id::TopicId;

use crate::Groups;
use crate::coordinator::consumer_protocol::{
    ClassicAssignment, ClassicSubscription, PROTOCOL_TYPE, retain_assigned, retain_subscribed,
};
use crate::coordinator::{GroupDescription, MemberDescription};
use crate::offsets::Position;

impl Groups {
    /// Returns a member's assigned partitions. In a classic group they are decoded from Kafka's
    /// consumer assignment format; any other format yields an empty list.
    pub fn partitions_of(&self, member: &MemberDescription) -> Vec<(String, u32)> {
        if !member.encoded_assignment.is_empty() {
            let decoded = ClassicAssignment::decode(&member.encoded_assignment);
            let partitions = decoded.into_iter().flat_map(|assignment| assignment.partitions);
            return partitions.map(|(topic, partition)| (topic.to_owned(), partition)).collect();
        }
        let mut names: BTreeMap<TopicId, Option<String>> = BTreeMap::new();
        self.node.catalog.read(|catalog| {
            let name = |topic: TopicId| {
                let known = catalog.topic(topic).filter(|topic| topic.is_active());
                known.map(|topic| topic.name.clone())
            };
            let named = member.assignment.0.iter().filter_map(|at| {
                let topic = names.entry(at.topic).or_insert_with(|| name(at.topic)).clone()?;
                Some((topic, at.partition))
            });
            named.collect()
        })
    }

    /// Removes all but the `visible` topics from the members' subscriptions and assignments.
    pub fn retain_topics(&self, group: &mut GroupDescription, visible: &NameFilter) {
        for member in &mut group.members {
            member.subscription.topics.retain(|name| visible.allows(name));
            self.node.catalog.read(|catalog| {
                let is_visible = |id| catalog.topic(id).is_some_and(|it| visible.allows(&it.name));
                member.assignment.0.retain(|at| is_visible(at.topic));
                member.target.0.retain(|at| is_visible(at.topic));
            });
            if group.protocol_type == PROTOCOL_TYPE {
                retain_subscribed(&mut member.metadata, |name| visible.allows(name));
                retain_assigned(&mut member.encoded_assignment, |name| visible.allows(name));
            }
        }
    }

    /// Returns the names of the topics that a group's members subscribe to.
    pub(crate) fn subscribed_topics(&self, group: &GroupDescription) -> BTreeSet<String> {
        let (mut names, mut ids) = (BTreeSet::new(), BTreeSet::new());
        // Other protocol types, such as that of Kafka Connect, have metadata in other formats.
        for member in group.members.iter().filter(|_| group.protocol_type == PROTOCOL_TYPE) {
            names.extend(member.subscription.topics.iter().map(String::as_str));
            let classic = ClassicSubscription::decode(&member.metadata);
            names.extend(classic.into_iter().flat_map(|subscription| subscription.topics));
            // A subscription by pattern lists no topic names, so also take the topics from the
            // member's target assignment.
            ids.extend(member.target.0.iter().map(|at| at.topic));
        }
        self.node.catalog.read(|catalog| {
            let matched =
                ids.iter().filter_map(|id| catalog.topic(*id)).filter(|it| it.is_active());
            matched.map(|it| it.name.clone()).chain(names.iter().map(|it| (*it).into())).collect()
        })
    }

    /// Extends `positions` with the partitions that it lacks, in the topics that members subscribe
    /// to, or have committed in before they left. These get no committed offset.
    pub(crate) fn add_uncommitted(&self, group: &GroupDescription, positions: &mut Vec<Position>) {
        let mut names = self.subscribed_topics(group);
        // Some clients commit only in partitions that they have read from. In a group that never
        // had members, clients choose their partitions, and may omit others on purpose.
        if group.members.is_empty() && group.epoch > 0 {
            let by_topic = positions.chunk_by(|one, next| one.topic == next.topic);
            names.extend(by_topic.map(|same| same[0].topic.clone()));
        }
        let counts: BTreeMap<String, usize> = self.node.catalog.read(|catalog| {
            let topics = names.iter().filter_map(|name| catalog.topic_named(name));
            let topics = topics.filter(|topic| topic.is_active() && topic.queue.is_none());
            topics.map(|topic| (topic.name.clone(), topic.partitions.len())).collect()
        });
        let known: BTreeSet<(&str, u32)> =
            positions.iter().map(|one| (one.topic.as_str(), one.partition)).collect();
        let mut uncommitted = Vec::new();
        for (topic, count) in &counts {
            for partition in (0..u32::MAX).take(*count) {
                if !known.contains(&(topic.as_str(), partition)) {
                    uncommitted.push(Position { topic: topic.clone(), partition, committed: None });
                }
            }
        }
        positions.extend(uncommitted);
    }
}
