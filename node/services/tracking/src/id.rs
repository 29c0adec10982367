//! The forms of ids. One text can have several meanings, and a search tries each.

use kontiki_queues::messages::receipt::offset_of;
use kontiki_storage::id::{Offset, PartitionId};

/// A record that an id names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Address<'a> {
    pub(crate) topic: &'a str,
    pub(crate) partition: u32,
    pub(crate) offset: u64,
    /// Whether the id has this meaning only if the topic is an event store.
    pub(crate) is_event: bool,
}

/// Whether the id is a UUID in its usual form, in either case.
pub(crate) fn is_uuid(id: &str) -> bool {
    id.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && id.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
}

/// Returns the texts to search for: the id, and a UUID also in lower case.
pub(crate) fn spellings(id: &str) -> Vec<String> {
    let lower = is_uuid(id).then(|| id.to_ascii_lowercase()).filter(|lower| lower != id);
    std::iter::once(id.to_owned()).chain(lower).collect()
}

/// Returns the partition and offset in a native message id. The caller checks its era.
pub(crate) fn native(id: &str) -> Option<(PartitionId, Offset)> {
    let partition = u64::from_str_radix(id.split(['.', '-']).next()?, 16).ok()?;
    Some((PartitionId(partition), offset_of(id)?))
}

/// Parses a topic, a partition and an offset with these separators.
pub(crate) fn record(id: &str, before_offset: char, before_partition: char) -> Option<Address<'_>> {
    let (rest, offset) = id.rsplit_once(before_offset)?;
    let (topic, partition) = rest.rsplit_once(before_partition)?;
    let (partition, offset) = (partition.parse().ok()?, offset.parse().ok()?);
    Some(Address { topic, partition, offset, is_event: false })
}

/// Returns the records that an id may name, as `TOPIC/PARTITION/OFFSET`, as
/// `TOPIC-PARTITION@OFFSET` (which Kafka's Java client prints) or as `STORE@POSITION`.
pub(crate) fn addresses(id: &str) -> Vec<Address<'_>> {
    let event = id.rsplit_once('@').and_then(|(topic, position)| {
        let offset = position.parse::<u64>().ok()?.checked_sub(1)?;
        Some(Address { topic, partition: 0, offset, is_event: true })
    });
    [record(id, '/', '/'), record(id, '@', '-'), event].into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meanings(id: &str) -> Vec<(&str, u32, u64, bool)> {
        addresses(id).iter().map(|it| (it.topic, it.partition, it.offset, it.is_event)).collect()
    }

    #[test]
    fn an_id_can_name_a_record_and_an_event() {
        assert_eq!(meanings("a/b/2/17"), [("a/b", 2, 17, false)]);
        assert_eq!(meanings("a-b-2@17"), [("a-b", 2, 17, false), ("a-b-2", 0, 16, true)]);
        assert_eq!(meanings("_events@1"), [("_events", 0, 0, true)]);
        for id in ["_events@0", "a/1", "a/-1/0", "a/0/18446744073709551616", "ann@example.com"] {
            assert_eq!(meanings(id), [], "{id}");
        }
    }

    #[test]
    fn only_uuids_also_match_in_lower_case() {
        let upper = "6F1C2A9E-0000-4000-8000-00000000000A";
        let lower = upper.to_ascii_lowercase();
        assert_eq!(spellings(upper), [upper, lower.as_str()]);
        assert_eq!(spellings(&lower), [lower.as_str()]);
        assert_eq!(spellings("ORDER-A"), ["ORDER-A"]);
        assert!(!is_uuid(&upper.replace('A', "G")));
    }

    #[test]
    fn a_native_id_may_have_an_era() {
        for id in ["1f-a", "1f.abc-a"] {
            assert_eq!(native(id), Some((PartitionId(31), Offset(10))));
        }
        assert_eq!((native("1f"), native("order-1")), (None, None));
    }
}
