//! Resolves members' assignments and subscriptions to topic names and partition numbers.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_coordinator::{GroupDescription, MemberDescription};
use kontiki_storage::id::TopicId;

use crate::Groups;
use crate::offsets::Position;

impl Groups {
    /// Returns a member's assigned partitions. In a classic group they are decoded from Kafka's
    /// consumer assignment format; any other format yields an empty list.
    #[must_use]
    pub fn partitions_of(&self, member: &MemberDescription) -> Vec<(String, u32)> {
        if !member.encoded_assignment.is_empty() {
            return decode_assignment(&member.encoded_assignment).unwrap_or_default();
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

    /// Extends `positions` with the subscribed partitions that it lacks. These get no committed
    /// offset.
    pub(crate) fn add_uncommitted(&self, group: &GroupDescription, positions: &mut Vec<Position>) {
        // Other protocol types, such as that of Kafka Connect, have metadata in other formats.
        if group.protocol_type != "consumer" {
            return;
        }
        let (mut names, mut ids) = (BTreeSet::new(), BTreeSet::new());
        for member in &group.members {
            names.extend(member.subscription.topics.iter().map(String::as_str));
            names.extend(decode_subscription(&member.metadata).unwrap_or_default());
            // A subscription by pattern lists no topic names, so also take the topics from the
            // member's target assignment.
            ids.extend(member.target.0.iter().map(|at| at.topic));
        }
        let counts: BTreeMap<String, usize> = self.node.catalog.read(|catalog| {
            let named = names.iter().filter_map(|name| catalog.topic_named(name));
            let topics = named.chain(ids.iter().filter_map(|id| catalog.topic(*id)));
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

/// Returns the topics in a `ConsumerProtocolSubscription` of Kafka's protocol, of any version.
fn decode_subscription(mut bytes: &[u8]) -> Option<Vec<&str>> {
    take::<2>(&mut bytes)?;
    (0..u32::from_be_bytes(take(&mut bytes)?)).map(|_| take_string(&mut bytes)).collect()
}

fn take_string<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    let length = usize::from(u16::from_be_bytes(take(bytes)?));
    let (text, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    std::str::from_utf8(text).ok()
}

/// Returns the partitions in a `ConsumerProtocolAssignment` of Kafka's protocol, of any version.
/// The layout is a version, topics with their partitions, and user data, which is ignored.
fn decode_assignment(mut bytes: &[u8]) -> Option<Vec<(String, u32)>> {
    take::<2>(&mut bytes)?;
    let mut partitions = Vec::new();
    for _ in 0..u32::from_be_bytes(take(&mut bytes)?) {
        let topic = take_string(&mut bytes)?;
        for _ in 0..u32::from_be_bytes(take(&mut bytes)?) {
            partitions.push((topic.to_owned(), u32::from_be_bytes(take(&mut bytes)?)));
        }
    }
    partitions.sort();
    Some(partitions)
}

fn take<const COUNT: usize>(bytes: &mut &[u8]) -> Option<[u8; COUNT]> {
    let (first, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_topics_of_a_classic_subscription_are_decoded() {
        let bytes = b"\0\x03\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xff";
        assert_eq!(decode_subscription(bytes), Some(vec!["a", "bc"]));
        for invalid in [&b""[..], b"\0\x01\xff\xff\xff\xff", b"\0\x01\0\0\0\x01\xff\xffx"] {
            assert_eq!(decode_subscription(invalid), None);
        }
    }

    #[test]
    fn kafka_assignments_are_decoded_and_other_formats_are_not() {
        let mut bytes = vec![0, 3, 0, 0, 0, 2];
        for (topic, partitions) in [("b", [7_u32, 2]), ("aa", [0, 1])] {
            bytes.extend(u16::try_from(topic.len()).expect("short").to_be_bytes());
            bytes.extend(topic.as_bytes());
            bytes.extend(2_u32.to_be_bytes());
            partitions.iter().for_each(|partition| bytes.extend(partition.to_be_bytes()));
        }
        bytes.extend((-1_i32).to_be_bytes());
        let named = decode_assignment(&bytes).expect("a valid assignment");
        let expected = [("aa", 0), ("aa", 1), ("b", 2), ("b", 7)];
        assert_eq!(named, expected.map(|(topic, partition)| (topic.to_owned(), partition)));
        // A length that exceeds the input must not cause an allocation.
        for wrong in [&b""[..], b"\0\x01\xff\xff\xff\xff", b"\0\x01\0\0\0\x01\xff\xffx", b"other"] {
            assert_eq!(decode_assignment(wrong), None);
        }
    }
}
