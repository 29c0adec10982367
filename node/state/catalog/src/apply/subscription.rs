//! Creates and deletes durable subscriptions.

use kontiki_storage::batch::WriteBatch;
use kontiki_storage::id::SubscriptionId;

use crate::command::CreateSubscription;
use crate::filter::FILTER_BYTES_MAX;
use crate::rejection::Rejection;
use crate::stamp::Stamp;
use crate::{Catalog, PATTERN_BYTES_MAX, Reply, SUBSCRIPTIONS_MAX, Subscription, validate_name};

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
    if let Some(existing) = catalog.subscription_named(&create.name) {
        if create.request.is_some() && existing.request == create.request {
            return Ok(Reply::SubscriptionCreated { subscription: existing.id, existed: true });
        }
        return Err(Rejection::SubscriptionExists(create.name.clone()));
    }
    if create.pattern.len() > PATTERN_BYTES_MAX {
        let expected = format!("at most {PATTERN_BYTES_MAX} bytes");
        return Err(Rejection::invalid("pattern", &create.pattern, &expected));
    }
    let bytes = create.filter.as_ref().map_or(0, |filter| filter.text.len());
    if bytes > FILTER_BYTES_MAX {
        let expected = format!("at most {FILTER_BYTES_MAX} bytes");
        return Err(Rejection::invalid("filter length", bytes, &expected));
    }
    let count = u32::try_from(catalog.subscriptions.len()).unwrap_or(u32::MAX);
    if count >= SUBSCRIPTIONS_MAX {
        return Err(Rejection::SubscriptionsLimit(count));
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
        next_partition: catalog.counters.next_partition,
        created_ms: stamp.time_ms,
        request: create.request,
    };
    catalog.put_subscription(row, batch);
    Ok(Reply::SubscriptionCreated { subscription, existed: false })
}

pub(super) fn delete(
    catalog: &mut Catalog,
    name: &str,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    catalog.require_cluster()?;
    let Some(existing) = catalog.subscription_named(name) else {
        let truncated = name.chars().take(crate::NAME_LENGTH_MAX).collect();
        return Err(Rejection::UnknownSubscription(truncated));
    };
    let id = existing.id;
    catalog.remove_subscription(id, batch);
    Ok(Reply::Done)
}
