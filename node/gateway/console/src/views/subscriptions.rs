//! The subscriptions page: durable subscriptions and their lag.

use kontiki_broker::activity::SubscriptionActivity;
use kontiki_broker::{Error, Session};
use kontiki_definitions::Owned;
use serde::Serialize;

use super::{Badge, attention, seconds, sort_key};
use crate::list::Column;
use crate::request::{Route, ViewRequest, route};

pub(super) const ROUTES: &[Route] = &[route!(Status "subscriptions" => view)];

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Subscription"))]
pub(super) struct Row {
    name: String,
    notes: Vec<Badge>,
    pattern: String,
    behind: Option<u64>,
    oldest_s: Option<u64>,
    /// The node that the subscription's consumer is connected to.
    attached: Option<u32>,
    is_feed: bool,
    owner: Option<String>,
}

const COLUMNS: [Column<SubscriptionActivity>; 3] = [
    ("behind", |one| sort_key(one.lag.map(|behind| behind.0 as f64))),
    // Sort by age: negate the timestamp, so that older records rank higher.
    ("oldest", |one| sort_key(one.lag.and_then(|behind| behind.1).map(|at| -(at as f64)))),
    ("attached", |one| sort_key(one.attached)),
];

async fn view(request: &ViewRequest<'_>) -> Result<String, Error> {
    let list = request.list(|activity, query| {
        let to_row = |one: &SubscriptionActivity| row(one, activity.time_ms(), request.session);
        query.select(activity.subscriptions(), |one| &one.subscription, &COLUMNS, to_row)
    });
    list.await
}

/// Builds a subscription's table row for the subscriptions page and the overview page.
pub(super) fn row(one: &SubscriptionActivity, now_ms: i64, session: &Session) -> Row {
    let owned = if one.is_feed { Owned::Feed } else { Owned::Subscription };
    let behind = one.lag.map(|behind| behind.0);
    Row {
        name: one.subscription.clone(),
        notes: attention::badges(one.symptom(now_ms)),
        pattern: one.pattern.clone(),
        behind,
        oldest_s: one.lag.and_then(|behind| behind.1).map(|oldest| seconds(oldest, now_ms)),
        attached: one.attached,
        is_feed: one.is_feed,
        owner: owned(&one.subscription).owner(session),
    }
}
