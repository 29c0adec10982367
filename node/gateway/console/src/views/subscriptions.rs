//! The subscriptions page: durable subscriptions and their lag.

use kontiki_broker::Error;
use kontiki_broker::activity::SubscriptionActivity;
use serde::Serialize;

use super::{Badge, seconds, sort_key};
use crate::list::Column;
use crate::request::{Route, ViewRequest, route};

pub(super) const ROUTES: &[Route] = &[route!(Status "subscriptions" => view)];

/// A subscription is behind once its oldest unacknowledged record is this old.
const BEHIND_S_MIN: u64 = 60;

#[derive(Debug, Serialize)]
pub(super) struct Row {
    name: String,
    notes: Vec<Badge>,
    pattern: String,
    behind: Option<u64>,
    oldest_s: Option<u64>,
    /// The node that the subscription's consumer is connected to.
    attached: Option<u32>,
    is_feed: bool,
}

const COLUMNS: [Column<SubscriptionActivity>; 3] = [
    ("behind", |one| sort_key(one.lag.map(|behind| behind.0 as f64))),
    // Sort by age: negate the timestamp, so that older records rank higher.
    ("oldest", |one| sort_key(one.lag.and_then(|behind| behind.1).map(|at| -(at as f64)))),
    ("attached", |one| sort_key(one.attached)),
];

async fn view(request: &ViewRequest<'_>) -> Result<String, Error> {
    let list = request.list(|activity, query| {
        let to_row = |one: &SubscriptionActivity| row(one, activity.time_ms());
        query.select(activity.subscriptions(), |one| &one.subscription, &COLUMNS, to_row)
    });
    list.await
}

/// Builds a subscription's table row for the subscriptions page and the overview page.
pub(super) fn row(one: &SubscriptionActivity, now_ms: i64) -> Row {
    let behind = one.lag.map(|behind| behind.0);
    Row {
        name: one.subscription.clone(),
        notes: problem(one, now_ms).map(|text| Badge::new("warning", text)).into_iter().collect(),
        pattern: one.pattern.clone(),
        behind,
        oldest_s: one.lag.and_then(|behind| behind.1).map(|oldest| seconds(oldest, now_ms)),
        attached: one.attached,
        is_feed: one.is_feed,
    }
}

/// Returns the reason why a subscription needs attention.
pub(super) fn problem(one: &SubscriptionActivity, now_ms: i64) -> Option<&'static str> {
    let (_, oldest_ms) = one.lag.filter(|(records, _)| *records > 0)?;
    if one.attached.is_none() && !one.is_feed {
        return Some("no consumer");
    }
    (seconds(oldest_ms?, now_ms) >= BEHIND_S_MIN).then_some("behind")
}
