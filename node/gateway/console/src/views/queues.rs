//! The queues page: message counts, age of the oldest message, and throughput.

use kontiki_broker::Error;
use kontiki_broker::activity::{QueueActivity, VisibleActivity};
use kontiki_broker::queues::Counts;
use serde::Serialize;

use super::{Badge, Rates, attention, seconds, sort_key};
use crate::list::Column;
use crate::request::{Route, ViewRequest, route};

pub(super) const ROUTES: &[Route] = &[route!(Status "queues" => view)];

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "QueueRow"))]
pub(super) struct Row {
    name: String,
    notes: Vec<Badge>,
    is_dead_letter: bool,
    #[serde(flatten)]
    messages: Messages,
    oldest_s: Option<u64>,
    consumers: Option<u32>,
    bytes: Option<u64>,
    flow: Option<Rates>,
}

/// The numbers of messages in one or more queues; null if none of their leaders has reported.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "MessageCounts"))]
pub(super) struct Messages {
    available: Option<u64>,
    leased: Option<u64>,
    scheduled: Option<u64>,
    /// Messages in transfer to another queue, including parked ones.
    moving: Option<u64>,
    /// Expired messages that a grace period keeps. No other count includes them.
    held: Option<u64>,
}

impl Messages {
    pub(super) fn sum(queues: &[Counts]) -> Self {
        let sum = |count: fn(&Counts) -> u64| queues.iter().map(count).reduce(|a, b| a + b);
        Self {
            available: sum(|it| it.available),
            leased: sum(|it| it.leased),
            scheduled: sum(|it| it.scheduled),
            moving: sum(|it| it.moving),
            held: sum(|it| it.held),
        }
    }
}

const COLUMNS: &[Column<QueueActivity>] = &[
    ("available", |queue| sort_key(queue.stats.map(|it| it.counts.available as f64))),
    ("leased", |queue| sort_key(queue.stats.map(|it| it.counts.leased as f64))),
    ("scheduled", |queue| sort_key(queue.stats.map(|it| it.counts.scheduled as f64))),
    ("moving", |queue| sort_key(queue.stats.map(|it| it.counts.moving as f64))),
    ("held", |queue| sort_key(queue.stats.map(|it| it.counts.held as f64))),
    // Negated, so that an earlier timestamp sorts as a greater age.
    ("oldest", |queue| sort_key(queue.stats.and_then(|it| it.oldest_ms).map(|at| -(at as f64)))),
    ("consumers", |queue| sort_key(queue.stats.map(|it| it.counts.consumers))),
    ("bytes", |queue| sort_key(queue.stats.map(|it| it.bytes as f64))),
    ("records_in", |queue| sort_key(queue.flow.map(|flow| flow.records_in))),
    ("records_out", |queue| sort_key(queue.flow.map(|flow| flow.records_out))),
    ("bytes_in", |queue| sort_key(queue.flow.map(|flow| flow.bytes_in))),
    ("bytes_out", |queue| sort_key(queue.flow.map(|flow| flow.bytes_out))),
];

async fn view(request: &ViewRequest<'_>) -> Result<String, Error> {
    let list = request.list(|activity, query| {
        let to_row = |queue: &QueueActivity| row(queue, activity);
        query.select(activity.queues(), |queue| &queue.queue, COLUMNS, to_row)
    });
    list.await
}

/// Builds a queue's row, for this page and the overview.
pub(super) fn row(queue: &QueueActivity, activity: &VisibleActivity) -> Row {
    let content = queue.stats.as_ref();
    let oldest_ms = content.and_then(|content| content.oldest_ms);
    Row {
        name: queue.queue.clone(),
        notes: badges(queue, activity),
        is_dead_letter: queue.is_dead_letter,
        messages: Messages::sum(content.map(|content| content.counts).as_slice()),
        oldest_s: oldest_ms.map(|oldest| seconds(oldest, activity.time_ms())),
        consumers: content.map(|content| content.counts.consumers),
        bytes: content.map(|content| content.bytes),
        flow: queue.flow.map(Rates::from),
    }
}

/// Returns the badges that explain why the queue's messages are not being consumed.
fn badges(queue: &QueueActivity, activity: &VisibleActivity) -> Vec<Badge> {
    let mut all = attention::badges(activity.queue_symptoms(queue));
    let is_moving = queue.stats.is_some_and(|it| it.stuck == 0 && it.counts.moving > 0);
    all.extend(is_moving.then(|| Badge::new("notice", "in transfer")));
    all.extend(queue.is_retry.then(|| Badge::new("plain", "retry queue")));
    all
}
