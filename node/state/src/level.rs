//! Feature levels, which let two releases run in one cluster.

use std::fmt;

use minicbor::{Decode, Encode};

use crate::rejection::Rejection;

/// A cluster-wide version number that determines which commands and fields may be used. An operator
/// raises it once every node supports the new level. It never decreases.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct FeatureLevel(#[n(0)] pub u32);

impl FeatureLevel {
    /// The oldest level whose log entries and rows this release can apply and read.
    pub const OLDEST: Self = Self(1);
    /// The level of the previous release, and the lowest at which services run. Only the state
    /// machines distinguish the levels up to this one.
    pub const FLOOR: Self = Self(11);
    /// A restored user whose backup omits the password gets one that nothing matches, so that no
    /// certificate reaches the user.
    pub const LOST_PASSWORDS: Self = Self(12);
    /// The feature level from which a backoff's delay is never below its base.
    pub const BACKOFF_FLOOR: Self = Self(12);
    /// The feature level from which a redrive also selects scheduled, leased and held messages.
    pub const COMPLETE_REDRIVES: Self = Self(12);
    /// The feature level from which a feed's owner can change, also through a restore.
    pub const FEED_OWNERS: Self = Self(12);
    /// The feature level from which the positions of events jump after a restore.
    pub const POSITION_JUMPS: Self = Self(12);
    /// The feature level from which an idempotency key stores its unit's user and destinations.
    pub const KEY_SCOPES: Self = Self(12);
    /// The feature level from which a topic behind an exchange honors deduplication ids.
    pub const TOPIC_DEDUPLICATION: Self = Self(12);
    /// The feature level from which retention by age spares every recently appended batch.
    pub const RECENT_APPENDS: Self = Self(12);
    /// The feature level from which a queue keeps the dead letters that have no target, and its
    /// limits apply to those that wait for one.
    pub const KEPT_MESSAGES: Self = Self(12);
    /// The feature level from which native commits never expire, and shards count their groups.
    pub const PERMANENT_GROUPS: Self = Self(12);
    /// A shard that is raised to this level or a later one spares stored messages as
    /// [`RaiseSparing`](crate::partition::Command::RaiseSparing) does.
    pub const SPARING_RAISES: Self = Self(12);
    /// The feature level that every member must support for a fenced cluster to reach the floor.
    pub const FENCED_RAISES: Self = Self(12);
    /// The feature level from which a node's reads of messages from another share a window.
    pub const READ_WINDOWS: Self = Self(12);
    /// The newest level that this release supports.
    pub const NEWEST: Self = Self(12);

    /// The advice in every message about a level that is too low.
    pub const RAISE_ADVICE: &str =
        "upgrade all nodes, then run `kontiki cluster raise-feature-level`";

    /// Checks that a cluster at this level has `feature`, such as "a mirror".
    ///
    /// # Errors
    /// The level is below `needed`.
    pub fn require(self, needed: Self, feature: impl fmt::Display) -> Result<(), LevelTooLow> {
        if self >= needed {
            return Ok(());
        }
        Err(LevelTooLow { feature: feature.to_string(), needed, current: self })
    }
}

/// A request needs a higher feature level. Each protocol reports it with its own error code.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", Rejection::from(self.clone()))]
pub struct LevelTooLow {
    pub(crate) feature: String,
    pub(crate) needed: FeatureLevel,
    pub(crate) current: FeatureLevel,
}

/// The message has the form of an invalid argument, because older nodes must decode the rejection.
impl From<LevelTooLow> for Rejection {
    fn from(LevelTooLow { feature, needed, current }: LevelTooLow) -> Self {
        let expected = format!("at least {needed} for {feature}: {}", FeatureLevel::RAISE_ADVICE);
        Self::invalid("the cluster's feature level", current, &expected)
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The inclusive range of feature levels that a node's release supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct FeatureRange {
    /// The oldest supported level.
    #[n(0)]
    pub oldest: FeatureLevel,
    /// The newest supported level.
    #[n(1)]
    pub newest: FeatureLevel,
}

impl FeatureRange {
    /// The levels that this release supports.
    pub const THIS_RELEASE: Self =
        Self { oldest: FeatureLevel::OLDEST, newest: FeatureLevel::NEWEST };

    /// Whether a node with this range can work in a cluster at `level`.
    pub fn supports(self, level: FeatureLevel) -> bool {
        (self.oldest..=self.newest).contains(&level)
    }
}
