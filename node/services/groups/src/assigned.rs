//! Which partitions a member has, by name.

use std::collections::BTreeMap;

use kontiki_coordinator::Described;
use kontiki_storage::id::TopicId;

use crate::Groups;

impl Groups {
    /// The partitions of a member. Where one of the members shares them out, they are what it has
    /// said in the way of Kafka's consumers; nothing, if it has said something else.
    #[must_use]
    pub fn partitions_of(&self, member: &Described) -> Vec<(String, u32)> {
        if !member.assigned.is_empty() {
            return assigned(&member.assigned).unwrap_or_default();
        }
        let mut names: BTreeMap<TopicId, Option<String>> = BTreeMap::new();
        self.node.catalog.look(|catalog| {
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
}

/// `ConsumerProtocolAssignment` of Kafka's protocol, of any version: a version, topics with their
/// partitions, and whatever the members want to say beside.
fn assigned(mut bytes: &[u8]) -> Option<Vec<(String, u32)>> {
    take::<2>(&mut bytes)?;
    let mut partitions = Vec::new();
    for _ in 0..u32::from_be_bytes(take(&mut bytes)?) {
        let length = usize::from(u16::from_be_bytes(take(&mut bytes)?));
        let (topic, rest) = bytes.split_at_checked(length)?;
        bytes = rest;
        let topic = std::str::from_utf8(topic).ok()?;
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
    fn what_kafkas_consumers_say_is_understood_and_other_things_are_not() {
        let mut bytes = vec![0, 3, 0, 0, 0, 2];
        for (topic, partitions) in [("b", [7_u32, 2]), ("aa", [0, 1])] {
            bytes.extend(u16::try_from(topic.len()).expect("short").to_be_bytes());
            bytes.extend(topic.as_bytes());
            bytes.extend(2_u32.to_be_bytes());
            partitions.iter().for_each(|partition| bytes.extend(partition.to_be_bytes()));
        }
        bytes.extend((-1_i32).to_be_bytes());
        let named = assigned(&bytes).expect("it is one");
        let expected = [("aa", 0), ("aa", 1), ("b", 2), ("b", 7)];
        assert_eq!(named, expected.map(|(topic, partition)| (topic.to_owned(), partition)));
        // A length that claims more than there is costs nothing.
        for wrong in [&b""[..], b"\0\x01\xff\xff\xff\xff", b"\0\x01\0\0\0\x01\xff\xffx", b"other"] {
            assert_eq!(assigned(wrong), None);
        }
    }
}
