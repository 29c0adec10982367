//! Compiles and caches the policies of queues and topics.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Weak};

use kontiki_broker::access::policy::{Account, LABEL, Policy, Service, TOPIC_LABEL};
use kontiki_broker::exchanges::{Exchange, sns};
use kontiki_broker::queues::{QueueInfo, QueueSettings};
use parking_lot::RwLock;

use crate::options::Options;
use crate::wire::json;

/// Maximum number of cached topic policies.
const CACHED_MAX: usize = 1_024;

/// Compiles the policy of the queue or topic `name`. The error is a message for the client.
pub(crate) fn parse(
    service: Service,
    text: &str,
    name: &str,
    options: &Options,
) -> Result<Policy, String> {
    // This refuses duplicate keys.
    json::parse_document(text)?;
    Policy::parse(service, text, name, Account { id: &options.account, region: &options.region })
}

/// A topic's compiled policy, and the version of the exchange that it was compiled from.
type TopicPolicy = (Arc<Exchange>, Arc<Policy>);

/// A queue's compiled policy, and the settings that it was compiled from.
type QueuePolicy = (Weak<QueueSettings>, Arc<Policy>);

/// A cache of compiled policies.
#[derive(Default)]
pub(crate) struct PolicyCache {
    /// By queue ID, settings version and creation time. It has room for all current policies,
    /// because each publish needs those of all subscribed queues.
    queues: RwLock<HashMap<(u64, u64, i64), QueuePolicy>>,
    /// By exchange name.
    topics: RwLock<HashMap<String, TopicPolicy>>,
}

impl PolicyCache {
    /// Returns the policy of a queue, if it has one.
    pub(crate) fn get_or_compile(
        &self,
        queue: &QueueInfo,
        options: &Options,
    ) -> Option<Arc<Policy>> {
        let text = queue.settings.labels.get(LABEL)?;
        // A restored queue can have the id and the version of a deleted one.
        let key = (queue.id, queue.settings_version, queue.created_ms);
        if let Some((_, cached)) = self.queues.read().get(&key) {
            return Some(Arc::clone(cached));
        }
        let policy = compile_stored(text, Service::Sqs, &queue.name, options);
        let mut all = self.queues.write();
        if all.len() == all.capacity() {
            all.retain(|_, (settings, _)| settings.strong_count() > 0);
        }
        all.insert(key, (Arc::downgrade(&queue.settings), Arc::clone(&policy)));
        Some(policy)
    }

    /// Returns the policy of the topic that `exchange` represents, if it has one.
    pub(crate) fn of_topic(
        &self,
        exchange: &Arc<Exchange>,
        options: &Options,
    ) -> Option<Arc<Policy>> {
        let text = exchange.labels.get(TOPIC_LABEL)?;
        if let Some((version, cached)) = self.topics.read().get(&exchange.name)
            && Arc::ptr_eq(version, exchange)
        {
            return Some(Arc::clone(cached));
        }
        let name = exchange.name.strip_prefix(sns::EXCHANGE_PREFIX)?;
        let policy = compile_stored(text, Service::Sns, name, options);
        insert(&self.topics, exchange.name.clone(), (Arc::clone(exchange), Arc::clone(&policy)));
        Some(policy)
    }
}

/// A policy that was stored through another protocol was not validated. If it is invalid, it denies
/// all requests.
fn compile_stored(text: &str, service: Service, name: &str, options: &Options) -> Arc<Policy> {
    Arc::new(parse(service, text, name, options).unwrap_or_else(|why| {
        tracing::warn!(?service, resource = name, why, "invalid policy; denying all requests");
        Policy::deny_all(service)
    }))
}

fn insert<K: Eq + Hash, V>(cache: &RwLock<HashMap<K, V>>, key: K, value: V) {
    let mut all = cache.write();
    if all.len() >= CACHED_MAX {
        all.clear();
    }
    all.insert(key, value);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_keys_are_refused() {
        let text = r#"{"Statement":[],"Statement":[]}"#;
        let twice = parse(Service::Sqs, text, "jobs", &Options::default());
        assert!(twice.unwrap_err().contains("duplicate key"));
    }

    #[test]
    fn the_cache_keeps_all_current_policies_and_drops_replaced_ones() {
        let (cache, options) = (PolicyCache::default(), Options::default());
        let queue = |id| {
            let labels = [(LABEL.to_owned(), r#"{"Statement":[]}"#.to_owned())].into();
            let settings = Arc::new(QueueSettings { labels, ..QueueSettings::default() });
            let name = String::new();
            QueueInfo {
                id,
                name,
                created_ms: 0,
                settings_version: 1,
                message_bytes_max: 0,
                settings,
            }
        };
        let current: Vec<_> = (0..2_000).map(queue).collect();
        let first = cache.get_or_compile(&current[0], &options).unwrap();
        for one in current.iter().cloned().chain((2_000..20_000).map(queue)) {
            cache.get_or_compile(&one, &options).unwrap();
        }
        assert!(Arc::ptr_eq(&first, &cache.get_or_compile(&current[0], &options).unwrap()));
        assert!(cache.queues.read().len() < 10_000);
    }
}
