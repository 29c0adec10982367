//! Enforces Kafka's client quotas on this node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_state::catalog::access::PRINCIPAL_BYTES_MAX;
use kontiki_state::catalog::client_quota::{ClientQuota, EntityName, QuotaEntity, Traffic};
use parking_lot::Mutex;

use crate::usage::TokenBucket;

/// Maximum number of limits whose usage is tracked. Clients choose their ids, so there can be many.
const LIMITS_MAX: usize = 10_000;
/// Maximum delay after one request. A delayed connection is not read, so it stays open that long
/// even if its client has gone.
const DELAY_MAX: Duration = Duration::from_secs(30);

/// A byte rate and its usage, shared by all connections that the quota groups together.
#[derive(Debug)]
pub struct RateLimit {
    traffic: Traffic,
    bytes_per_s: u64,
    bucket: Mutex<TokenBucket>,
}

impl RateLimit {
    /// Returns the limit in bytes per second.
    pub fn bytes_per_s(&self) -> u64 {
        self.bytes_per_s
    }

    /// Counts transferred bytes. Returns how long the client must pause.
    pub fn charge(&self, bytes: usize) -> Duration {
        let (mut bucket, rate) = (self.bucket.lock(), self.bytes_per_s as f64);
        let delay = bucket.take(bytes as f64, rate);
        // A produce request is served after each pause, so its debt could grow without bound and
        // delay the client long after it has slowed down. A fetch is not served while in debt.
        if self.traffic == Traffic::Produce {
            bucket.limit_debt(rate * DELAY_MAX.as_secs_f64());
        }
        delay.unwrap_or_default().min(DELAY_MAX)
    }
}

/// The rate limits in use, by the names that share them.
#[derive(Debug, Default)]
pub(crate) struct RateLimits(Mutex<BTreeMap<(Traffic, QuotaEntity), Arc<RateLimit>>>);

impl RateLimits {
    /// Returns the limit of the most specific quota for a client. As in Kafka, the user is more
    /// significant than the client id, and a name more specific than the default.
    pub(crate) fn find(
        &self,
        quotas: &BTreeMap<QuotaEntity, Arc<ClientQuota>>,
        traffic: Traffic,
        (user, client_id): (&str, &str),
    ) -> Option<Arc<RateLimit>> {
        let candidates = |name: &str| {
            // A longer name has no quota of its own.
            let name = name.chars().take(PRINCIPAL_BYTES_MAX + 1).collect();
            [EntityName::Named(name), EntityName::Default, EntityName::Absent]
        };
        let (users, client_ids) = (candidates(user), candidates(client_id));
        let entity = |user: usize, client_id: usize| QuotaEntity {
            user: users[user].clone(),
            client_id: client_ids[client_id].clone(),
        };
        let mut order = (0..3).flat_map(|user| (0..3).map(move |client_id| (user, client_id)));
        order.find_map(|(user, client_id)| {
            let bytes_per_s = quotas.get(&entity(user, client_id))?.rate(traffic)?;
            // Under a default quota, each name has its own usage.
            let own = |index: usize| if index == 1 { 0 } else { index };
            Some(self.limit((traffic, entity(own(user), own(client_id))), bytes_per_s.max(1)))
        })
    }

    fn limit(&self, key: (Traffic, QuotaEntity), bytes_per_s: u64) -> Arc<RateLimit> {
        let mut limits = self.0.lock();
        if let Some(limit) = limits.get(&key).filter(|limit| limit.bytes_per_s == bytes_per_s) {
            return Arc::clone(limit);
        }
        if limits.len() >= LIMITS_MAX {
            limits.retain(|_, limit| !limit.charge(0).is_zero());
            // Leave room, so that the next clients do not each cause another scan.
            while limits.len() > LIMITS_MAX / 2 {
                limits.pop_first();
            }
        }
        let bucket = Mutex::new(TokenBucket::full(bytes_per_s as f64));
        let limit = Arc::new(RateLimit { traffic: key.0, bytes_per_s, bucket });
        limits.insert(key, Arc::clone(&limit));
        limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quota(user: &str, client_id: &str, rate: u64) -> (QuotaEntity, Arc<ClientQuota>) {
        let name = |text: &str| match text {
            "" => EntityName::Absent,
            "*" => EntityName::Default,
            name => EntityName::Named(name.to_owned()),
        };
        let entity = QuotaEntity { user: name(user), client_id: name(client_id) };
        (entity.clone(), Arc::new(ClientQuota { entity, produce: Some(rate), fetch: None }))
    }

    #[test]
    fn the_most_specific_quota_applies() {
        let (limits, mut quotas) = (RateLimits::default(), BTreeMap::new());
        let users = ["", "", "*", "*", "*", "ann", "ann", "ann"];
        let client_ids = ["*", "app", "", "*", "app", "", "*", "app"];
        for (rate, (user, client_id)) in (1..).zip(users.into_iter().zip(client_ids)) {
            quotas.extend([quota(user, client_id, rate)]);
            let found = limits.find(&quotas, Traffic::Produce, ("ann", "app"));
            assert_eq!(found.map(|limit| limit.bytes_per_s()), Some(rate));
        }
        assert!(limits.find(&quotas, Traffic::Fetch, ("ann", "app")).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn the_clients_of_one_user_share_a_default_user_quota() {
        let (limits, quotas) = (RateLimits::default(), BTreeMap::from([quota("*", "", 1_000)]));
        let charge = |client: (&str, &str), bytes: usize| {
            limits.find(&quotas, Traffic::Produce, client).unwrap().charge(bytes).as_millis()
        };
        assert_eq!(charge(("ann", "one"), 1_000), 0);
        assert_eq!(charge(("ann", "two"), 500), 500);
        assert_eq!(charge(("bob", "one"), 500), 0);
        tokio::time::advance(Duration::from_millis(500)).await;
        assert_eq!(charge(("ann", "one"), 0), 0);
        assert_eq!(charge(("ann", "one"), 1 << 20), DELAY_MAX.as_millis());
    }

    #[tokio::test(start_paused = true)]
    async fn a_producer_owes_nothing_after_the_longest_pause() {
        let limits = RateLimits::default();
        let entity = QuotaEntity { user: EntityName::Default, client_id: EntityName::Absent };
        for (traffic, left) in [(Traffic::Produce, Duration::ZERO), (Traffic::Fetch, DELAY_MAX)] {
            let limit = limits.limit((traffic, entity.clone()), 1_000);
            assert_eq!(limit.charge(1 << 20), DELAY_MAX);
            tokio::time::advance(DELAY_MAX).await;
            assert_eq!(limit.charge(0), left, "{traffic:?}");
        }
    }
}
