//! Group consumer options and their valid ranges.

use kontiki_proto::v1;

use crate::options::in_range;
use crate::{ConsumerOptions, Error, OutOfRange};

/// The position of a group's first start, when it has no committed offsets. Afterwards, a partition
/// without an offset, or whose offset is out of range, is read from its oldest retained record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Begin {
    /// The oldest retained record.
    #[default]
    Earliest,
    /// The end of the partition: only records written from now on are read.
    Latest,
}

impl From<Begin> for OutOfRange {
    fn from(begin: Begin) -> Self {
        match begin {
            Begin::Earliest => Self::Earliest,
            Begin::Latest => Self::Latest,
        }
    }
}

/// Options for [`Client::join_group`](crate::Client::join_group).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupOptions {
    /// The group name, 1 to 32,767 bytes. The group is created when its first member joins.
    pub group: String,
    /// The names of the topics to read.
    pub topics: Vec<String>,
    /// A pattern such as `orders.*`. Matching topics are read in addition to `topics`, including
    /// topics that are created later. Default: none.
    pub pattern: String,
    /// The syntax of `pattern`. Default: NATS subject wildcards.
    pub syntax: v1::PatternSyntax,
    /// The position of the group's first start. Default: the oldest record.
    pub begin: Begin,
    /// Auto-commit interval, in milliseconds. A commit covers the records returned before the
    /// latest call to [`next`](crate::GroupConsumer::next). 0 disables auto-commit: call
    /// [`commit`](crate::GroupConsumer::commit) instead. At most 3,600,000; default 1,000.
    pub commit_ms: u64,
    /// Session timeout, in milliseconds: a member that sends no heartbeat for this long loses its
    /// partitions. Heartbeats are sent in the background, also while the application processes
    /// records. 1,000 ..= 1,800,000; default 45,000.
    pub session_ms: u32,
    /// Maximum time the application may spend processing records before it requests more, in
    /// milliseconds. After that, the member leaves the group and its partitions are reassigned. It
    /// is also how long the group waits for the member to release a revoked partition. 1,000 ..=
    /// 86,400,000; default 300,000.
    pub busy_ms: u32,
    /// Instance name for static membership. A member that restarts within its session timeout gets
    /// its partitions back without a rebalance. Default: none.
    pub instance: String,
    /// The partition assignment strategy: `uniform` or `range`. Default: the group's current
    /// strategy, or else `uniform`.
    pub assignor: String,
    /// A client name that is shown when the group is described. Default: `rust`.
    pub client: String,
    /// Options for fetching records. Their `on_out_of_range` is always `Earliest`.
    pub consumer: ConsumerOptions,
}

impl Default for GroupOptions {
    fn default() -> Self {
        Self {
            group: String::new(),
            topics: Vec::new(),
            pattern: String::new(),
            syntax: v1::PatternSyntax::Nats,
            begin: Begin::default(),
            commit_ms: 1_000,
            session_ms: 45_000,
            busy_ms: 300_000,
            instance: String::new(),
            assignor: String::new(),
            client: "rust".to_owned(),
            consumer: ConsumerOptions::default(),
        }
    }
}

impl GroupOptions {
    /// Returns the default options for a group that reads `topics`.
    #[must_use]
    pub fn new(group: impl Into<String>, topics: &[&str]) -> Self {
        let topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
        Self { group: group.into(), topics, ..Self::default() }
    }

    /// Checks every field against its range.
    ///
    /// # Errors
    /// Returns INVALID, naming the first field that is out of range.
    pub fn validate(&self) -> Result<(), Error> {
        in_range("the length of group", self.group.len() as u64, 1, 32_767)?;
        if self.topics.is_empty() && self.pattern.is_empty() {
            return Err(Error::invalid("topics and pattern are both empty: set at least one"));
        }
        in_range("commit_ms", self.commit_ms, 0, 3_600_000)?;
        in_range("session_ms", self.session_ms.into(), 1_000, 1_800_000)?;
        in_range("busy_ms", self.busy_ms.into(), 1_000, 86_400_000)?;
        self.consumer.validate()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_needs_a_name_and_topics_or_a_pattern() {
        assert!(GroupOptions::new("g", &["t"]).validate().is_ok());
        assert!(GroupOptions::new("", &["t"]).validate().is_err());
        assert!(GroupOptions::new("g", &[]).validate().is_err());
        let short = GroupOptions { session_ms: 999, ..GroupOptions::new("g", &["t"]) };
        let message = short.validate().expect_err("too short").message;
        assert_eq!(message, "session_ms is 999, expected 1000 to 1800000");
    }
}
