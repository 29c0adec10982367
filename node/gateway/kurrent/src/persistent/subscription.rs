//! The stored form of a persistent subscription: a feed whose label has the definition.
//!
//! A feed's queue and start cannot change. An update that changes them creates a feed of the next
//! generation, and then deletes the old one. If both exist, the newer one is the subscription.

use std::collections::BTreeMap;

use kontiki_broker::events::request::EventFilter;
use kontiki_broker::feeds::{FeedInfo, NewFeed, PERSISTENT_PREFIX};
use kontiki_broker::{Error, Session};
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::key::Key;
use super::settings::Settings;
use crate::error::status;

/// The queue label that repeats [`Definition::version`]. Consumers watch it in their node's
/// catalog, which needs no request.
pub(super) const VERSION_LABEL: &str = "kurrent.version";

/// The content of a feed's label, as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Definition {
    pub(super) key: Key,
    pub(super) settings: Settings,
    /// Counts the updates.
    pub(super) version: u64,
    /// The dead-letter queue, which all generations share.
    pub(super) parked: String,
    /// Events with a lower revision are not delivered. A feed starts at an offset, and a revision
    /// that does not exist yet has none.
    pub(super) revision_min: u64,
    /// Whether an update has found settled events. The queue of a new generation does not tell.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_checkpoint: bool,
}

/// One generation of a persistent subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Subscription {
    pub(super) definition: Definition,
    pub(super) generation: u64,
    pub(super) queue: String,
    pub(super) events: EventFilter,
    pub(super) start_offset: u64,
}

impl Subscription {
    /// Returns `None` unless the feed implements a persistent subscription to `store`.
    fn of(store: &str, feed: FeedInfo) -> Option<Self> {
        let definition: Definition = serde_json::from_str(&feed.label).ok()?;
        let prefix = definition.key.prefix(store);
        let generation = feed.name.strip_prefix(&prefix)?.parse().ok()?;
        // Otherwise a label could make a more privileged caller replay an unrelated queue.
        let is_own = feed.queue.starts_with(&prefix) && definition.parked.starts_with(&prefix);
        let FeedInfo { queue, events, start_offset, .. } = feed;
        let start_offset = start_offset.unwrap_or(0);
        is_own.then_some(Self { definition, generation, queue, events, start_offset })
    }

    pub(super) fn key(&self) -> &Key {
        &self.definition.key
    }

    pub(super) fn feed_name(&self, store: &str) -> String {
        format!("{}{}", self.key().prefix(store), self.generation)
    }

    pub(super) fn feed(&self, store: &str) -> NewFeed {
        NewFeed {
            name: self.feed_name(store),
            topic: store.to_owned(),
            queue: self.queue.clone(),
            start_offset: self.start_offset,
            events: self.events.clone(),
            label: serde_json::to_string(&self.definition).expect("the definition has no map"),
        }
    }

    pub(super) fn uses(&self, queue: &str) -> bool {
        self.queue == queue || self.definition.parked == queue
    }
}

/// Returns the generations of a subscription, oldest first.
pub(super) async fn generations(
    session: &Session,
    store: &str,
    key: &Key,
) -> Result<Vec<Subscription>, Error> {
    Ok(decode(store, session.list_feeds(&key.prefix(store)).await?))
}

/// Returns the current generation of a subscription.
pub(super) async fn find(
    session: &Session,
    store: &str,
    key: &Key,
) -> Result<Subscription, Status> {
    generations(session, store, key).await.map_err(status)?.pop().ok_or_else(|| key.not_found())
}

/// Returns the current generation of each subscription, sorted by stream and group.
pub(super) async fn list(session: &Session, store: &str) -> Result<Vec<Subscription>, Error> {
    Ok(newest(decode(store, session.list_feeds(PERSISTENT_PREFIX).await?)))
}

fn decode(store: &str, feeds: Vec<FeedInfo>) -> Vec<Subscription> {
    let mut all: Vec<_> = feeds.into_iter().filter_map(|it| Subscription::of(store, it)).collect();
    all.sort_by_key(|subscription| subscription.generation);
    all
}

fn newest(oldest_first: Vec<Subscription>) -> Vec<Subscription> {
    let mut by_key = BTreeMap::new();
    for subscription in oldest_first {
        let Key { stream, group } = subscription.key().clone();
        by_key.insert((stream, group), subscription);
    }
    by_key.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORE: &str = "_events";
    /// A stored label, which later releases must still read.
    const LABEL: &str = concat!(
        r#"{"key":{"stream":null,"group":"billing"},"settings":{"start":{"at":7},"#,
        r#""strategy":"Pinned","resolve_links":true,"consumers_max":5,"timeout_ms":30000,"#,
        r#""retries_max":10,"extra_statistics":false,"checkpoint_ms":2000,"#,
        r#""checkpoint_count_min":10,"checkpoint_count_max":1000,"live_buffer_size":500,"#,
        r#""read_batch_size":200,"history_buffer_size":500},"version":3,"#,
        r#""parked":"PREFIXa.parked","revision_min":0}"#,
    );

    fn feed(generation: u64) -> FeedInfo {
        let prefix = Key { stream: None, group: "billing".to_owned() }.prefix(STORE);
        FeedInfo {
            name: format!("{prefix}{generation}"),
            queue: format!("{prefix}a"),
            label: LABEL.replace("PREFIX", &prefix),
            start_offset: Some(6),
            ..FeedInfo::default()
        }
    }

    #[test]
    fn a_subscription_is_written_as_it_is_read() {
        let written = Subscription::of(STORE, feed(2)).expect("valid").feed(STORE);
        let FeedInfo { name, queue, label, .. } = feed(2);
        assert_eq!((written.name, written.queue, written.label), (name, queue, label));
        assert_eq!(written.start_offset, 6);
    }

    #[test]
    fn the_newest_generation_is_the_subscription() {
        let current = newest(decode(STORE, vec![feed(10), feed(9)]));
        assert_eq!(current.iter().map(|it| it.generation).collect::<Vec<_>>(), [10]);
    }

    #[test]
    fn feeds_of_other_stores_or_with_foreign_queues_are_ignored() {
        assert_eq!(Subscription::of("other", feed(0)), None);
        for foreign in [
            FeedInfo { label: String::new(), ..feed(0) },
            FeedInfo { label: LABEL.to_owned(), ..feed(0) },
            FeedInfo { queue: "jobs".to_owned(), ..feed(0) },
        ] {
            assert_eq!(Subscription::of(STORE, foreign), None);
        }
    }
}
