//! Creates and deletes durable subscriptions, and changes feeds.

use kontiki_storage::batch::WriteBatch;
use kontiki_storage::id::SubscriptionId;

use crate::catalog::command::CreateSubscription;
use crate::catalog::{
    Catalog, FEED_LABEL_BYTES_MAX, FeatureLevel, Feed, FeedFilter, FeedOwner, PATTERN_BYTES_MAX,
    Reply, SUBSCRIPTIONS_MAX, Subscription, validate_name, validate_queue_name,
};
use crate::codec;
use crate::filter::{FILTER_BYTES_MAX, FilterText};
use crate::rejection::Rejection;
use crate::stamp::Stamp;

pub(super) fn create(
    catalog: &mut Catalog,
    stamp: Stamp,
    create: &CreateSubscription,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    catalog.require_cluster()?;
    if validate_name(&create.name).is_err() {
        let expected = "1 to 249 characters from [a-zA-Z0-9._-], and not \".\" or \"..\"";
        return Err(Rejection::invalid("subscription", &create.name, expected));
    }
    let mut replaced = None;
    if let Some(existing) = catalog.subscription_named(&create.name) {
        if create.request.is_some() && existing.request == create.request {
            return Ok(Reply::SubscriptionCreated { subscription: existing.id, existed: true });
        }
        if !is_reset(create, existing) {
            return Err(Rejection::SubscriptionExists(create.name.clone()));
        }
        replaced = Some((existing.id, existing.next_partition));
    }
    if create.pattern.len() > PATTERN_BYTES_MAX {
        let expected = format!("at most {PATTERN_BYTES_MAX} bytes");
        return Err(Rejection::invalid("pattern", &create.pattern, &expected));
    }
    check_filter(create.filter.as_ref())?;
    if let Some(feed) = &create.feed {
        check_feed(catalog, feed)?;
    }
    let count = u32::try_from(catalog.subscriptions.len()).unwrap_or(u32::MAX);
    if count >= SUBSCRIPTIONS_MAX && replaced.is_none() {
        return Err(Rejection::SubscriptionsLimit(count));
    }
    // The copies of an earlier feed must not be delivered from the new position.
    let share_feed = create.feed.as_deref().filter(|feed| feed.share.is_some());
    let queue = share_feed.and_then(|feed| catalog.topic_named(&feed.queue));
    if let Some(queue) = queue.filter(|it| it.queue.is_some()).map(|it| it.topic) {
        super::delete_topic::delete(catalog, stamp, queue, batch)?;
    }
    if let Some((id, _)) = replaced {
        catalog.remove_subscription(id, batch);
    }
    // Use the next catalog version as the id. It is unique, because every command increases the
    // version.
    let subscription = SubscriptionId(catalog.version().0 + 1);
    let row = Subscription {
        id: subscription,
        name: create.name.clone(),
        pattern: create.pattern.clone(),
        syntax: create.syntax,
        filter: create.filter.clone(),
        start: create.start,
        // A reset must not hide the partitions that were added since the group began to read.
        next_partition: replaced.map_or(catalog.counters.next_partition, |(_, next)| next),
        created_ms: stamp.time_ms,
        request: create.request,
        feed: create.feed.clone(),
    };
    catalog.put_subscription(row, batch);
    Ok(Reply::SubscriptionCreated { subscription, existed: false })
}

/// Whether the command replaces a share group's feed. A reset is one command, so that the group
/// always has a position.
pub(super) fn is_reset(create: &CreateSubscription, existing: &Subscription) -> bool {
    let has_offset = |feed: &Feed| feed.share.is_some() && feed.start_offset.is_some();
    existing.share().is_some() && create.feed.as_deref().is_some_and(has_offset)
}

pub(super) fn delete(
    catalog: &mut Catalog,
    name: &str,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let id = find(catalog, name)?.id;
    catalog.remove_subscription(id, batch);
    Ok(Reply::Done)
}

pub(super) fn set_label(
    catalog: &mut Catalog,
    name: &str,
    label: &str,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    alter_feed(catalog, name, batch, |_, feed| label.clone_into(&mut feed.label))
}

pub(super) fn set_filter(
    catalog: &mut Catalog,
    change: &FeedFilter,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    check_filter(change.filter.as_ref())?;
    alter_feed(catalog, &change.name, batch, |filter, feed| {
        (*filter, feed.events) = (change.filter.clone(), change.events.clone());
    })
}

pub(super) fn set_owner(
    catalog: &mut Catalog,
    name: &str,
    owner: Option<&FeedOwner>,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let level = catalog.require_cluster()?.feature_level;
    level.require(FeatureLevel::FEED_OWNERS, "changes of a feed's owner")?;
    if find(catalog, name)?.feed.as_ref().is_some_and(|feed| feed.is_exact) {
        let expected = "a feed that is not part of a persistent subscription or share group";
        return Err(Rejection::invalid("subscription", name, expected));
    }
    alter_feed(catalog, name, batch, |_, feed| feed.owner = owner.cloned())
}

/// Marks the share group's feed whose queue has this name, if there is one.
pub(super) fn mark_queue_deleted(catalog: &mut Catalog, queue: &str, batch: &mut WriteBatch) {
    let Some(mut row) = catalog.subscription_named(queue).cloned() else { return };
    if let Some(share) = row.feed.as_mut().and_then(|feed| feed.share.as_mut()) {
        share.is_queue_deleted = true;
        catalog.remove_subscription(row.id, batch);
        catalog.put_subscription(row, batch);
    }
}

/// Changes a feed. It keeps its id, under which its positions are stored.
fn alter_feed(
    catalog: &mut Catalog,
    name: &str,
    batch: &mut WriteBatch,
    change: impl FnOnce(&mut Option<FilterText>, &mut Feed),
) -> Result<Reply, Rejection> {
    let mut row = find(catalog, name)?.clone();
    let Some(feed) = &mut row.feed else {
        return Err(Rejection::invalid("subscription", name, "the name of a feed"));
    };
    change(&mut row.filter, feed);
    check_feed(catalog, feed)?;
    if catalog.subscription(row.id) != Some(&row) {
        catalog.remove_subscription(row.id, batch);
        catalog.put_subscription(row, batch);
    }
    Ok(Reply::Done)
}

fn check_filter(filter: Option<&FilterText>) -> Result<(), Rejection> {
    let bytes = filter.map_or(0, |filter| filter.text.len());
    if bytes > FILTER_BYTES_MAX {
        let expected = format!("at most {FILTER_BYTES_MAX} bytes");
        return Err(Rejection::invalid("filter length", bytes, &expected));
    }
    Ok(())
}

fn find<'a>(catalog: &'a Catalog, name: &str) -> Result<&'a Subscription, Rejection> {
    catalog.require_cluster()?;
    catalog.subscription_named(name).ok_or_else(|| {
        Rejection::UnknownSubscription(name.chars().take(crate::catalog::NAME_LENGTH_MAX).collect())
    })
}

fn check_feed(catalog: &Catalog, feed: &Feed) -> Result<(), Rejection> {
    catalog.require_cluster()?.feature_level.require(FeatureLevel::EVENTS, "feeds")?;
    validate_queue_name(&feed.queue)?;
    let bytes = codec::encode(0, &feed.events).len();
    if bytes > FILTER_BYTES_MAX {
        let expected = format!("at most {FILTER_BYTES_MAX} bytes");
        return Err(Rejection::invalid("the size of the event filter", bytes, &expected));
    }
    check_label(&feed.label)
}

fn check_label(label: &str) -> Result<(), Rejection> {
    if label.len() <= FEED_LABEL_BYTES_MAX {
        return Ok(());
    }
    let expected = format!("at most {FEED_LABEL_BYTES_MAX} bytes");
    Err(Rejection::invalid("label length", label.len(), &expected))
}
