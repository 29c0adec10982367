//! The owners of feeds: the users whose permissions limit what feeds copy.

use std::collections::BTreeMap;
use std::fmt;

use kontiki_access::{feed_topics, is_feed_owner_active};
use kontiki_log::subscriptions::{matching_topics, pattern_of};
use kontiki_state::catalog::{Catalog, FeedOwner, Subscription};
use kontiki_storage::id::TopicId;

/// The reason why a feed is paused in at least one topic. Its text names no topic, which the reader
/// may not be allowed to see.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnerDenial {
    /// The owner's name.
    pub user: String,
    /// Whether the owner lacks only a permission. Otherwise the user is deleted or disabled.
    pub is_active: bool,
}

impl fmt::Display for OwnerDenial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let problem = match self.is_active {
            true => "may not read the topic: allow that with `kontiki rule allow`",
            false => "is deleted or disabled: enable a disabled user",
        };
        let user = &self.user;
        write!(f, "its owner {user:?} {problem}, or run `kontiki subscription set-owner`")
    }
}

/// Returns the feeds that are paused because of their owners, by name.
pub fn denied_feeds(catalog: &Catalog) -> BTreeMap<String, OwnerDenial> {
    let (access, mut by_owner) = (catalog.access(), BTreeMap::new());
    let mut denied = BTreeMap::new();
    for row in catalog.subscriptions_after("") {
        let Some(owner) = row.feed.as_ref().and_then(|feed| feed.owner.as_ref()) else { continue };
        let FeedOwner { user, roles, created_ms } = owner;
        let may_read =
            by_owner.entry((user, roles, created_ms)).or_insert_with(|| feed_topics(access, owner));
        let is_active = is_feed_owner_active(access, owner);
        if !is_active || !reads_all(catalog, row, may_read) {
            denied.insert(row.name.clone(), OwnerDenial { user: user.clone(), is_active });
        }
    }
    denied
}

fn reads_all(catalog: &Catalog, row: &Subscription, may_read: &impl Fn(&str) -> bool) -> bool {
    let Ok(pattern) = pattern_of(row) else { return true };
    matching_topics(catalog, &pattern, TopicId(0)).iter().all(|topic| may_read(&topic.name))
}
