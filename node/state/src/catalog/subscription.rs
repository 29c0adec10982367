//! Durable subscriptions: a topic pattern and a record filter that persist while no consumer is
//! connected. Their positions are stored in the shards of the partitions.

use kontiki_storage::id::{PartitionId, SubscriptionId};
use minicbor::{Decode, Encode};

use super::topic::RequestId;
use crate::event_filter::EventFilter;
use crate::filter::{FilterText, PatternSyntax};
use crate::group::TopicPartition;

/// Maximum number of durable subscriptions in a cluster, including feeds. Every node keeps all of
/// them in memory: about 300 bytes each, or 600 for a feed, plus the filters and the label.
pub const SUBSCRIPTIONS_MAX: u32 = 10_000;
/// Maximum length of a pattern, in bytes.
pub const PATTERN_BYTES_MAX: usize = 255;
/// Maximum length of a feed's label, in bytes.
pub const FEED_LABEL_BYTES_MAX: usize = 4 << 10;

/// The start position of a subscription in partitions that existed before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub enum Start {
    /// At the log start.
    #[n(0)]
    Earliest,
    /// At the log end.
    #[default]
    #[n(1)]
    Latest,
    /// At the first record with this timestamp or a later one, in milliseconds since the Unix
    /// epoch.
    #[n(2)]
    Timestamp(#[n(0)] i64),
}

/// A stored durable subscription.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Subscription {
    /// The subscription id: the catalog version that created it, so it is never reused.
    #[cbor(n(0), with = "crate::codec::id")]
    pub id: SubscriptionId,
    /// The subscription name.
    #[n(1)]
    pub name: String,
    /// The pattern that selects topics by name.
    #[n(2)]
    pub pattern: String,
    /// The syntax of the pattern.
    #[n(3)]
    pub syntax: PatternSyntax,
    /// The record filter; `None` selects all records.
    #[n(4)]
    pub filter: Option<FilterText>,
    /// The start position in partitions that existed before the subscription.
    #[n(5)]
    pub start: Start,
    /// The id of the first partition created after this subscription. It and all later partitions
    /// are read from their first record.
    #[cbor(n(6), with = "crate::codec::id")]
    pub next_partition: PartitionId,
    /// Creation time, in milliseconds since the Unix epoch.
    #[n(7)]
    pub created_ms: i64,
    /// The id of the request that created the subscription, to recognize a retry of that request.
    #[n(8)]
    pub request: Option<RequestId>,
    /// Set if the cluster copies the records to a queue. No client can attach then.
    #[n(9)]
    pub feed: Option<Box<Feed>>,
}

/// The properties that make a durable subscription a feed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Feed {
    /// The name of the queue that records are copied to. It may have been deleted.
    #[n(0)]
    pub queue: String,
    /// The first offset in partitions that existed before the feed. It replaces
    /// [`Subscription::start`].
    #[n(1)]
    pub start_offset: Option<u64>,
    /// Applied to the records of event stores.
    #[n(2)]
    pub events: EventFilter,
    /// Text that a gateway attaches to the feed.
    #[n(3)]
    pub label: String,
    /// Whether [`Subscription::pattern`] is the name of one topic instead of a pattern.
    #[n(4)]
    pub is_exact: bool,
    /// If set, the feed copies only from topics that this user may read.
    #[n(5)]
    pub owner: Option<FeedOwner>,
    /// If set, the feed copies only this partition, for a share group.
    #[n(6)]
    pub share: Option<SharePartition>,
}

/// One partition of a share group.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SharePartition {
    /// The group's name.
    #[n(0)]
    pub group: String,
    /// The topic and the partition's number.
    #[n(1)]
    pub at: TopicPartition,
    /// Whether the feed's queue was deleted with its copies. Otherwise, a missing queue has yet to
    /// be created.
    #[n(2)]
    pub is_queue_deleted: bool,
}

impl SharePartition {
    /// The prefix of the names of the feeds and queues that implement share groups.
    pub const PREFIX: &str = "kontiki.share.";
}

impl Subscription {
    /// Whether it reads this partition of a topic that its pattern matches.
    pub fn covers(&self, at: TopicPartition) -> bool {
        self.share().is_none_or(|share| share.at == at)
    }

    /// Returns the partition of a share group that this feed copies.
    pub fn share(&self) -> Option<&SharePartition> {
        self.feed.as_ref()?.share.as_ref()
    }
}

/// New filters for a feed, which keeps its positions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct FeedFilter {
    /// The feed's name.
    #[n(0)]
    pub name: String,
    /// Replaces [`Subscription::filter`].
    #[n(1)]
    pub filter: Option<FilterText>,
    /// Replaces [`Feed::events`].
    #[n(2)]
    pub events: EventFilter,
}

/// The user whose permissions limit what a feed copies: at first, its creator.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct FeedOwner {
    /// The user's name.
    #[n(0)]
    pub user: String,
    /// The roles of the user's token at that time, which are not stored anywhere else. Except for
    /// `administrator`, new feeds record them as deny-only: their rules deny, but grant nothing.
    #[n(1)]
    pub roles: Vec<String>,
    /// The creation time of a stored user, which distinguishes it from a later one of that name.
    #[n(2)]
    pub created_ms: Option<i64>,
}
