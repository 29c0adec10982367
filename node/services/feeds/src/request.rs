//! The requests of the feed service and their results.

use kontiki_log::subscriptions::NewSubscription;
use kontiki_state::catalog::{Feed, FeedOwner, Subscription};
use kontiki_state::event_filter::EventFilter;

/// A request to create a feed from all topics that match a pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateFeed {
    /// The name, topic pattern, content filter and start.
    pub subscription: NewSubscription,
    /// The queue to copy records to, which must exist.
    pub queue: String,
    /// The first offset in each existing partition; it replaces `subscription.start`.
    pub start_offset: Option<u64>,
    /// Applied to the records of event stores.
    pub events: EventFilter,
}

/// A request to create a feed from one topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NewFeed {
    /// The subscription's name: 1 to 249 characters from `[a-zA-Z0-9._-]`.
    pub name: String,
    /// The topic's name, which is not a pattern. A topic that is created later is read from its
    /// first record.
    pub topic: String,
    /// The queue to copy records to, which must exist.
    pub queue: String,
    /// The first offset in each partition. It may be beyond the end.
    pub start_offset: u64,
    /// Applied if the topic is an event store.
    pub events: EventFilter,
    /// Text that is stored for the caller: at most 4 KiB.
    pub label: String,
}

/// The next owner of a feed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NewOwner {
    /// The stored user with this name, who must exist.
    User(String),
    /// Any identity, or none, as a file of definitions can name it.
    Defined(Option<FeedOwner>),
}

/// The definition of a feed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FeedInfo {
    /// The subscription's name.
    pub name: String,
    /// The topic pattern, or the name of the only topic.
    pub pattern: String,
    /// The queue that records are copied to.
    pub queue: String,
    /// Applied to the records of event stores.
    pub events: EventFilter,
    /// The text that is stored for the feed's creator.
    pub label: String,
    /// The offset at which the feed started, if it was created with one.
    pub start_offset: Option<u64>,
    /// Creation time, in milliseconds since 1970.
    pub created_ms: i64,
    /// The name of the user whose permissions limit what the feed copies.
    pub owner: Option<String>,
}

impl FeedInfo {
    /// Returns `None` if the subscription is not a feed.
    pub(crate) fn of(row: &Subscription) -> Option<Self> {
        let Feed { queue, events, label, start_offset, owner, .. } =
            Feed::clone(row.feed.as_ref()?);
        let (name, pattern) = (row.name.clone(), row.pattern.clone());
        let (created_ms, owner) = (row.created_ms, owner.map(|it| it.user));
        Some(Self { name, pattern, queue, events, label, start_offset, created_ms, owner })
    }
}

/// The progress of a feed in one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FeedPartition {
    /// Topic name.
    pub topic: String,
    /// Partition number.
    pub partition: u32,
    /// All earlier records were copied or did not match; 0 if the leader did not respond.
    pub offset: u64,
    /// The partition's last stable offset; 0 if the leader did not respond.
    pub end_offset: u64,
    /// The number of records between these offsets, whether they match or not.
    pub lag: u64,
    /// The number of records that retention has deleted before the feed copied them.
    pub missed: u64,
    /// The reason why copying is paused; empty if it is not.
    pub error: String,
}
