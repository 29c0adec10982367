//! The subscriptions and assignments that classic members of the protocol type `consumer` exchange:
//! Kafka's `ConsumerProtocolSubscription` and `ConsumerProtocolAssignment`.
//!
//! Each version only appends fields, so the decoders accept any version.

use kontiki_state::group::TopicPartition;

use crate::coordinator::context::Topics;
use crate::coordinator::messages::Protocol;
use crate::coordinator::partitions::Partitions;

/// The protocol type of groups that use these formats.
pub const PROTOCOL_TYPE: &str = "consumer";

/// The longest name of a topic, which is that of a stream in a virtual host. A list of partitions
/// states each name once, but it is compared and copied for every partition.
const TOPIC_BYTES_MAX: usize = 1_024;

/// A classic member's subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicSubscription<'a> {
    /// The names of the subscribed topics, sorted.
    pub topics: Vec<&'a str>,
    /// The partitions that a cooperative member keeps while it joins (KIP-429). Other members
    /// revoke all partitions before they join.
    pub owned: Vec<(&'a str, u32)>,
}

impl<'a> ClassicSubscription<'a> {
    /// Decodes a member's metadata; `None` if it has another format.
    pub fn decode(mut bytes: &'a [u8]) -> Option<Self> {
        let version = u16::from_be_bytes(take(&mut bytes)?);
        let count = take_u32(&mut bytes)?;
        let mut topics: Vec<&str> =
            (0..count).map(|_| take_string(&mut bytes)).collect::<Option<_>>()?;
        topics.sort_unstable();
        // Some clients state version 1 and omit its field.
        let has_owned = version >= 1 && take_user_data(&mut bytes).is_some();
        let owned = if has_owned { take_partitions(&mut bytes) } else { None };
        Some(Self { topics, owned: owned.unwrap_or_default() })
    }

    /// Decodes the subscription of a member that supports `protocols`. They differ only in their
    /// user data.
    pub(crate) fn of(protocols: &'a [Protocol]) -> Option<Self> {
        Self::decode(&protocols.first()?.metadata)
    }

    pub(crate) fn topic_names(&self) -> Vec<String> {
        self.topics.iter().map(|name| (*name).to_owned()).collect()
    }
}

/// A classic member's assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicAssignment<'a> {
    /// Topic names and partition numbers, sorted.
    pub partitions: Vec<(&'a str, u32)>,
    /// Whether the group leader's assignor has added data of its own.
    pub has_user_data: bool,
}

impl<'a> ClassicAssignment<'a> {
    /// Decodes an assignment; `None` if it has another format.
    pub fn decode(mut bytes: &'a [u8]) -> Option<Self> {
        take::<2>(&mut bytes)?;
        let partitions = take_partitions(&mut bytes)?;
        let has_user_data = take_user_data(&mut bytes).is_some_and(|data| !data.is_empty());
        Some(Self { partitions, has_user_data })
    }
}

/// Encodes an assignment in version 0, which every client reads. Deleted topics are omitted.
pub(crate) fn encode_assignment(partitions: &Partitions, topics: &dyn Topics) -> Vec<u8> {
    let named = partitions.by_topic().into_iter();
    encode(named.filter_map(|(topic, numbers)| Some((topics.name(topic)?, Some(numbers)))))
}

/// Removes topics from an encoded subscription. If there are any to remove, the other fields are
/// removed too, because they can name topics.
pub fn retain_subscribed(bytes: &mut Vec<u8>, keep: impl Fn(&str) -> bool) {
    let Some(ClassicSubscription { topics, owned }) = ClassicSubscription::decode(bytes) else {
        return;
    };
    if !topics.iter().chain(owned.iter().map(|(name, _)| name)).all(|name| keep(name)) {
        *bytes = encode(topics.into_iter().filter(|it| keep(it)).map(|it| (it.to_owned(), None)));
    }
}

/// Like [`retain_subscribed`], for an encoded assignment.
pub fn retain_assigned(bytes: &mut Vec<u8>, keep: impl Fn(&str) -> bool) {
    let Some(ClassicAssignment { partitions, .. }) = ClassicAssignment::decode(bytes) else {
        return;
    };
    if !partitions.iter().all(|(name, _)| keep(name)) {
        let kept = partitions.chunk_by(|one, next| one.0 == next.0).filter(|all| keep(all[0].0));
        let numbers = |all: &[(&str, u32)]| all.iter().map(|(_, number)| *number).collect();
        *bytes = encode(kept.map(|all| (all[0].0.to_owned(), Some(numbers(all)))));
    }
}

/// Encodes version 0 of an assignment, or of a subscription, whose topics have no partitions.
fn encode(topics: impl Iterator<Item = (String, Option<Vec<u32>>)>) -> Vec<u8> {
    let count = |len: usize| u32::try_from(len).unwrap_or(u32::MAX).to_be_bytes();
    let topics: Vec<_> = topics
        .filter_map(|(name, numbers)| Some((u16::try_from(name.len()).ok()?, name, numbers)))
        .collect();
    let mut bytes = vec![0, 0];
    bytes.extend(count(topics.len()));
    for (length, name, numbers) in topics {
        bytes.extend(length.to_be_bytes());
        bytes.extend(name.into_bytes());
        if let Some(numbers) = numbers {
            bytes.extend(count(numbers.len()));
            bytes.extend(numbers.into_iter().flat_map(u32::to_be_bytes));
        }
    }
    // The user data is null.
    bytes.extend((-1_i32).to_be_bytes());
    bytes
}

/// Resolves topic names to ids. Unknown topics are omitted.
pub(crate) fn resolve(named: &[(&str, u32)], topics: &dyn Topics) -> Partitions {
    let resolved = named.iter().filter_map(|(name, partition)| {
        Some(TopicPartition { topic: topics.named(name)?.0, partition: *partition })
    });
    resolved.collect()
}

fn take_partitions<'a>(bytes: &mut &'a [u8]) -> Option<Vec<(&'a str, u32)>> {
    let mut partitions = Vec::new();
    for _ in 0..take_u32(bytes)? {
        let topic = take_string(bytes).filter(|name| name.len() <= TOPIC_BYTES_MAX)?;
        for _ in 0..take_u32(bytes)? {
            partitions.push((topic, take_u32(bytes)?));
        }
    }
    partitions.sort_unstable();
    Some(partitions)
}

/// Takes nullable bytes. Null, which has a negative length, yields an empty slice.
fn take_user_data<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(i32::from_be_bytes(take(bytes)?)).unwrap_or(0);
    take_slice(bytes, length)
}

fn take_string<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    let length = usize::from(u16::from_be_bytes(take(bytes)?));
    std::str::from_utf8(take_slice(bytes, length)?).ok()
}

fn take_slice<'a>(bytes: &mut &'a [u8], length: usize) -> Option<&'a [u8]> {
    let (first, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    Some(first)
}

fn take_u32(bytes: &mut &[u8]) -> Option<u32> {
    take(bytes).map(u32::from_be_bytes)
}

fn take<const COUNT: usize>(bytes: &mut &[u8]) -> Option<[u8; COUNT]> {
    let (first, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*first)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A length that exceeds the input must not cause an allocation.
    const INVALID: [&[u8]; 4] =
        [b"", b"\0\x01\xff\xff\xff\xff", b"\0\x01\0\0\0\x01\xff\xffx", b"other"];

    #[test]
    fn a_removed_topic_leaves_no_trace() {
        let mut subscription = b"\0\x01\0\0\0\x02\0\x01x\0\x01a\0\0\0\x01x".to_vec();
        retain_subscribed(&mut subscription, |name| name == "a");
        assert_eq!(subscription, b"\0\0\0\0\0\x01\0\x01a\xff\xff\xff\xff");
        let mut assignment = encode(["x", "a"].into_iter().map(|it| (it.into(), Some(vec![1, 2]))));
        retain_assigned(&mut assignment, |name| name == "a");
        assert_eq!(
            ClassicAssignment::decode(&assignment).unwrap().partitions,
            [("a", 1), ("a", 2)]
        );
    }

    #[test]
    fn subscriptions_of_all_versions_are_decoded() {
        let topics = b"\0\0\0\x02\0\x02bc\0\x01a";
        let owned = b"\0\0\0\x01x\0\0\0\x01\0\x01a\0\0\0\x01\0\0\0\x07";
        let rows: [(u8, &[u8], bool); 4] = [
            (0, owned, false),
            (1, owned, true),
            (3, owned, true),
            (3, b"\xff\xff\xff\xff", false),
        ];
        for (version, rest, owns) in rows {
            let bytes = [&[0, version][..], &topics[..], rest].concat();
            let owned = if owns { vec![("a", 7)] } else { Vec::new() };
            let expected = ClassicSubscription { topics: vec!["a", "bc"], owned };
            assert_eq!(ClassicSubscription::decode(&bytes), Some(expected), "version {version}");
        }
        for bytes in INVALID {
            assert_eq!(ClassicSubscription::decode(bytes), None);
        }
    }

    #[test]
    fn partitions_with_an_impossibly_long_topic_name_are_not_decoded() {
        for (length, is_decoded) in [(1_024_u16, true), (1_025, false)] {
            let mut bytes = vec![0, 0, 0, 0, 0, 1];
            bytes.extend(length.to_be_bytes());
            bytes.extend(vec![b'a'; usize::from(length)]);
            bytes.extend([0, 0, 0, 1, 0, 0, 0, 7]);
            assert_eq!(ClassicAssignment::decode(&bytes).is_some(), is_decoded);
        }
    }

    #[test]
    fn kafka_assignments_are_decoded_and_other_formats_are_not() {
        let mut start = vec![0, 3, 0, 0, 0, 2];
        for (topic, partitions) in [("b", [7_u32, 2]), ("aa", [0, 1])] {
            start.extend(u16::try_from(topic.len()).expect("short").to_be_bytes());
            start.extend(topic.as_bytes());
            start.extend(2_u32.to_be_bytes());
            start.extend(partitions.into_iter().flat_map(u32::to_be_bytes));
        }
        let rows: [(&[u8], bool); 3] =
            [(b"\xff\xff\xff\xff", false), (b"\0\0\0\0", false), (b"\0\0\0\x01x", true)];
        for (user_data, has_user_data) in rows {
            let bytes = [&start[..], user_data].concat();
            let partitions = vec![("aa", 0), ("aa", 1), ("b", 2), ("b", 7)];
            let expected = ClassicAssignment { partitions, has_user_data };
            assert_eq!(ClassicAssignment::decode(&bytes), Some(expected));
        }
        for bytes in INVALID {
            assert_eq!(ClassicAssignment::decode(bytes), None);
        }
    }
}
