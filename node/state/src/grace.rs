//! The grace period of restored or promoted data, in which no retention or expiry deletes it.
//!
//! The period is a hidden setting of each topic and queue, so it reaches partitions like any other.
//! The command that makes the data visible also begins it.

mod forecast;
mod limits;

use minicbor::{Decode, Encode};

pub use self::forecast::expiring;
pub use self::limits::AllSettings;

/// The length of a grace period.
pub const PERIOD_MS: i64 = 24 * 3_600_000;

/// The grace period of a topic or queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Grace {
    /// The end, in milliseconds since 1970.
    #[n(0)]
    pub until_ms: i64,
    /// The bits of the [`Limit`]s that apply anyway, usually because they were lowered meanwhile.
    #[n(1)]
    lowered: u8,
    /// Whether a queue delivers its restored messages although they have expired.
    #[n(2)]
    pub delivers_expired: bool,
}

/// A limit that a grace period suspends. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    /// The retention and time to live of records, messages and events.
    Age = 1,
    /// A topic's `retention_bytes`.
    Size = 2,
    /// A topic's `delete_retention_ms`.
    Tombstones = 4,
    /// A queue's `expires_ms`, and the timeouts that lead to `auto_delete`.
    Unused = 8,
    /// A queue's `track_ms`.
    History = 16,
}

/// A change of grace periods in the catalog.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum GraceChange {
    /// Begins a period that ends at this time.
    #[n(0)]
    Begin(#[n(0)] i64),
    /// Ends the period at an operator's request.
    #[n(1)]
    End,
    /// Ends the period, because the node with this id is low on disk space.
    #[n(2)]
    LowDisk(#[n(0)] u32),
    /// Sets [`Grace::delivers_expired`].
    #[n(3)]
    DeliverExpired,
}

/// The grace periods of a cluster, for checks that cannot afford to visit every topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct GraceSummary {
    /// No period ends later than this.
    #[n(0)]
    pub until_ms: i64,
    /// The node whose low disk space has ended the periods, and the time of that.
    #[n(1)]
    pub low_disk: Option<(u32, i64)>,
}
