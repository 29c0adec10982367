//! Kafka's client quotas: byte rates by user and client id. They are independent of a user's own
//! limits, which apply to all protocols.

use minicbor::{Decode, Encode};

/// Maximum number of client quotas in a cluster. Every node keeps all of them in memory.
pub const CLIENT_QUOTAS_MAX: usize = 10_000;

/// The user or the client id of a quota.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum EntityName {
    /// Not a part of the entity: clients with different names share the quota.
    #[n(0)]
    Absent,
    /// Each name that has no quota of its own gets this one.
    #[n(1)]
    Default,
    /// Exactly this name.
    #[n(2)]
    Named(#[n(0)] String),
}

/// The clients that a quota applies to. Its encoding is a part of the row's key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct QuotaEntity {
    /// The user.
    #[n(0)]
    pub user: EntityName,
    /// The `client.id`.
    #[n(1)]
    pub client_id: EntityName,
}

/// The traffic that a byte rate limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum Traffic {
    /// `Produce` requests.
    #[n(0)]
    Produce,
    /// The records in `Fetch` responses.
    #[n(1)]
    Fetch,
}

/// A new rate in bytes per second; `None` removes the limit.
pub type RateChange = (Traffic, Option<u64>);

/// A stored client quota. It has at least one rate.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ClientQuota {
    /// The clients that the quota applies to.
    #[n(0)]
    pub entity: QuotaEntity,
    /// Maximum produced bytes per second on each node.
    #[n(1)]
    pub produce: Option<u64>,
    /// Maximum fetched bytes per second on each node.
    #[n(2)]
    pub fetch: Option<u64>,
}

impl ClientQuota {
    /// Returns the limit of `traffic` in bytes per second, if there is one.
    pub fn rate(&self, traffic: Traffic) -> Option<u64> {
        match traffic {
            Traffic::Produce => self.produce,
            Traffic::Fetch => self.fetch,
        }
    }
}
