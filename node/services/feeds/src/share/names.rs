//! The names of a share group's feeds and queues: `kontiki.share.GROUP.TOPIC.ID.PARTITION`, where
//! `ID` is the topic's id. They are stored, so they must never change.

use kontiki_queues::messages::message::group_hash;
use kontiki_state::catalog::{SharePartition, Topic};
use kontiki_storage::id::TopicId;

const GROUP_CHARS_MAX: usize = 64;
const TOPIC_CHARS_MAX: usize = 120;
/// Precedes the hash that keeps a changed group name unique.
const HASH_MARK: &str = "--";

fn sanitize(name: &str, keeps: &[char], length_max: usize) -> String {
    let keep = |it: char| if it.is_ascii_alphanumeric() || keeps.contains(&it) { it } else { '_' };
    name.chars().take(length_max).map(keep).collect()
}

/// Returns the prefix of all of a group's names, and of no other group's.
pub(super) fn group_prefix(group: &str) -> String {
    let (prefix, part) = (SharePartition::PREFIX, sanitize(group, &['-'], GROUP_CHARS_MAX));
    if part == group && !group.contains(HASH_MARK) {
        return format!("{prefix}{part}.");
    }
    format!("{prefix}{part}{HASH_MARK}{:016x}.", group_hash(group))
}

pub(super) fn topic_prefix(group: &str, topic: &Topic) -> String {
    let part = sanitize(&topic.name, &['-', '.'], TOPIC_CHARS_MAX);
    format!("{}{part}.{}.", group_prefix(group), topic.topic.0)
}

/// The queues of one partition of a share group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueNames {
    /// Has the first of the waiting records. The partition's feed has the same name.
    pub waiting: String,
    /// Has the failed records of the whole topic.
    pub failed: String,
}

impl QueueNames {
    /// Returns the names, whether or not the queues exist.
    pub fn of(group: &str, topic: &Topic, partition: u32) -> Self {
        let prefix = topic_prefix(group, topic);
        Self { waiting: format!("{prefix}{partition}"), failed: format!("{prefix}failed") }
    }
}

/// Returns the id of the topic in one of these names.
pub(super) fn topic_of(name: &str) -> Option<TopicId> {
    name.rsplit('.').nth(1)?.parse().ok().map(TopicId)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_prefix_of_a_group_starts_with_that_of_another() {
        assert_eq!(group_prefix("mail-senders_2"), "kontiki.share.mail-senders_2.");
        let hashed = group_prefix("a.b");
        let imitation = hashed.trim_start_matches(SharePartition::PREFIX).trim_end_matches('.');
        let long = "x".repeat(GROUP_CHARS_MAX);
        let groups = ["a", "a.b", "a_b", "a b", "ä", imitation, &long, &format!("{long}x")];
        let prefixes = groups.map(group_prefix);
        for one in &prefixes {
            assert_eq!(prefixes.iter().filter(|it| it.starts_with(one)).count(), 1, "{one}");
        }
    }
}
