//! The requests of the event service and their results. `events.proto` documents their limits.

use std::sync::Arc;
use std::time::Duration;

pub use kontiki_state::event_filter::{EventFilter, TextMatch};
pub use kontiki_state::partition::Jumps;
pub use kontiki_state::partition::events::{StreamRow, StreamStatus};
use minicbor::{Decode, Encode};

use crate::event::{Event, NewEvent};

/// The number of events in a page whose read sets no limit.
pub const LIMIT_DEFAULT: usize = 1_000;

/// Events to store atomically, if all conditions hold.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Append {
    /// The events. Without any, the conditions are only checked; the native API refuses that.
    #[n(0)]
    pub events: Vec<NewEvent>,
    /// At most one condition for each stream.
    #[n(1)]
    pub conditions: Vec<(String, Expected)>,
    /// The append fails if an event after this position matches this query.
    #[n(2)]
    pub tag_condition: Option<(u64, TagQuery)>,
    /// The treatment of ids that are already stored.
    #[n(3)]
    pub ids: IdCheck,
    /// Whether stream names and types may start with `$`. Only a deletion can write a tombstone.
    /// The KurrentDB gateway sets it, so it also selects the default size limit of that protocol.
    #[n(4)]
    pub allows_reserved: bool,
    /// The access rules up to this position permit the append. The service sets it.
    #[n(5)]
    pub rules_checked_to: Option<u64>,
    /// The client, unless it is exempt from the access rules of streams. The session sets it.
    #[cbor(skip)]
    pub writer: Option<Writer>,
}

/// A client to which the access rules in the metadata of streams apply.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Writer {
    /// The user's name, followed by its roles. A rule can list either.
    pub(crate) names: Arc<[String]>,
    /// Whether the append is a soft delete or a tombstone, for which `$d` is the rule.
    pub(crate) is_deleting: bool,
}

impl Writer {
    /// Describes a user with these roles.
    pub fn new(user: &str, roles: &[String]) -> Self {
        let names = std::iter::once(user.to_owned()).chain(roles.iter().cloned()).collect();
        Self { names, is_deleting: false }
    }
}

/// The state that a stream must have. No value accepts a tombstoned stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub enum Expected {
    /// Any state.
    #[default]
    #[n(0)]
    Any,
    /// The stream has no events, or is soft-deleted.
    #[n(1)]
    NoStream,
    /// The stream has events and is not deleted.
    #[n(2)]
    Exists,
    /// The last event has this revision, even if the stream is soft-deleted.
    #[n(3)]
    Revision(#[n(0)] u64),
    /// This many events were ever appended.
    #[n(4)]
    Count(#[n(0)] u64),
}

/// The treatment of an append's ids that are already stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum IdCheck {
    /// The append is a duplicate if all its ids are stored with the same types and data. If only
    /// some are, or an event differs, it fails with `EVENT_ID_REUSED`.
    #[default]
    #[n(0)]
    Content,
    /// Like `Content`, but types and data are not compared.
    #[n(1)]
    IdOnly,
    /// The events are appended even if their ids are stored. A lost response is not retried.
    #[n(2)]
    None,
}

/// Selects the events that match any of its items.
pub type TagQuery = Vec<TagItem>;

/// Selects the events that have all of `tags`, and one of `types` unless that is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct TagItem {
    /// The tags; at least one.
    #[n(0)]
    pub tags: Vec<String>,
    /// The event types.
    #[n(1)]
    pub types: Vec<String>,
}

/// The result of a valid [`Append`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum AppendOutcome {
    /// The events are stored.
    #[n(0)]
    Appended(#[n(0)] Appended),
    /// Nothing was stored, because these conditions do not hold. A tombstoned stream that the
    /// append writes to is listed too. [`conflict_error`](crate::conflict_error) describes them.
    #[n(1)]
    Conflict(#[n(0)] Vec<Conflict>),
}

/// The place of an append's events.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Appended {
    /// The position of the last event; for an append without events, that of the store's last one.
    #[n(0)]
    pub position: u64,
    /// Each stream that was written, in order of first appearance, with its last new revision.
    #[n(1)]
    pub streams: Vec<(String, u64)>,
    /// Whether an earlier append stored the events.
    #[n(2)]
    pub is_duplicate: bool,
}

/// A condition that does not hold.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Conflict {
    /// A stream has another state.
    #[n(0)]
    Stream {
        /// The stream's name.
        #[n(0)]
        stream: String,
        /// The condition.
        #[n(1)]
        expected: Expected,
        /// The stream's state.
        #[n(2)]
        actual: StreamRow,
    },
    /// An event matches the tag condition.
    #[n(1)]
    Tags {
        /// The position after which no event should match.
        #[n(0)]
        after: u64,
        /// The position of a matching event.
        #[n(1)]
        position: u64,
    },
}

/// New limits of a stream. `None` keeps a limit, and 0 removes it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LimitChanges {
    /// See [`StreamRow::count_max`].
    pub count_max: Option<u64>,
    /// See [`StreamRow::age_ms_max`]. It is rounded up to seconds.
    pub age_ms_max: Option<u64>,
    /// See [`StreamRow::truncate_before`].
    pub truncate_before: Option<u64>,
}

/// The events that a [`Read`] covers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub enum Source {
    /// The whole store, including hidden events that are not removed yet. Cursors are positions.
    #[default]
    #[n(0)]
    All,
    /// The visible events of one stream. Cursors are revisions.
    #[n(1)]
    Stream(#[n(0)] String),
    /// The visible events that match a query. Cursors are positions.
    #[n(2)]
    Tags(#[n(0)] TagQuery),
}

/// A request for one page of events.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Read {
    /// The events to read.
    #[n(0)]
    pub source: Source,
    /// Applied to the source's events. A stream's read ignores `include_system`.
    #[n(1)]
    pub filter: EventFilter,
    /// Whether to read from newer to older events.
    #[n(2)]
    pub is_backward: bool,
    /// The first cursor, inclusive. `None`: the oldest event, or backward the newest.
    #[n(3)]
    pub start: Option<u64>,
    /// The last cursor, inclusive.
    #[n(4)]
    pub end: Option<u64>,
    /// Omits events appended before this time.
    #[n(5)]
    pub since_ms: Option<i64>,
    /// Omits events appended after this time.
    #[n(6)]
    pub as_of_ms: Option<i64>,
    /// Maximum number of events; 0 for the default.
    #[n(7)]
    pub limit: u32,
    /// From this cursor on, the page accounts for every selected event: it has the hidden ones too,
    /// and lists the removed ones. The read must be forward, and without bounds on the time.
    #[n(8)]
    pub complete_from: Option<u64>,
}

/// A selected event that the cleanup has removed. In the read of a stream, one stands for all
/// removed revisions up to its own, and has no type, position or time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Removed {
    /// The event's stream.
    #[n(0)]
    pub stream: String,
    /// The event's type.
    #[n(1)]
    pub event_type: String,
    /// The event's revision.
    #[n(2)]
    pub revision: u64,
    /// The event's position.
    #[n(3)]
    pub position: u64,
    /// Append time, in milliseconds since 1970.
    #[n(4)]
    pub time_ms: i64,
    /// The number of the store's removal that included the event, from 1.
    #[n(5)]
    pub removal: u64,
}

/// The result of a [`Read`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Page {
    /// The events, in the direction of the read. May be empty although more remain.
    #[n(0)]
    pub events: Vec<Event>,
    /// The `start` of the next page; `None` if no events remain.
    #[n(1)]
    pub next: Option<u64>,
    /// The position of the store's last event when the page was read.
    #[n(2)]
    pub head: u64,
    /// The state of the stream, if one was read. A tombstoned stream has no visible events.
    #[n(3)]
    pub stream: Option<StreamRow>,
    /// The removed events before `next`, in order; see [`Read::complete_from`]. They do not count
    /// toward the read's limit.
    #[n(4)]
    pub removed: Vec<Removed>,
    /// The number of removals so far, if the whole store was read with a `complete_from` of 0.
    #[n(5)]
    pub removals: u64,
    /// The offsets that the store has skipped. An event's position is its offset plus one.
    #[cbor(n(6), with = "kontiki_state::codec::unset", has_nil)]
    pub jumps: Jumps,
}

/// A request for the next events of a subscription.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Poll {
    /// The events to read.
    pub source: Source,
    /// See [`Read::filter`].
    pub filter: EventFilter,
    /// The first cursor, inclusive. `None` returns at once with the cursor of the next new event.
    pub start: Option<u64>,
    /// Maximum number of events; 0 for the default.
    pub limit: u32,
    /// The time to wait while `next` cannot advance.
    pub wait: Duration,
    /// See [`Read::complete_from`]. A subscription passes that of its last result.
    pub complete_from: Option<u64>,
}

/// The result of a [`Poll`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Polled {
    /// The next events, in order.
    pub events: Vec<Event>,
    /// The `start` of the next poll: all earlier events were returned or did not match. It is never
    /// below this poll's `start`.
    pub next: u64,
    /// Whether no later event existed.
    pub is_caught_up: bool,
    /// See [`Page::stream`].
    pub stream: Option<StreamRow>,
    /// See [`Page::removed`].
    pub removed: Vec<Removed>,
    /// That of the poll, or else the cursor of the next new event. A subscription thus gets every
    /// later append, even one that is hidden at once. `None` only if the store was not read.
    pub complete_from: Option<u64>,
}

impl Polled {
    /// Whether the source is a tombstoned stream, and the subscription has had all its events.
    pub fn has_ended(&self) -> bool {
        let is_tombstoned = self.stream.is_some_and(|row| row.status == StreamStatus::Tombstoned);
        is_tombstoned && self.is_caught_up && self.events.is_empty() && self.removed.is_empty()
    }
}
