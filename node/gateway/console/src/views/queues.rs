//! The queues page: message counts, age of the oldest message, and throughput.

use kontiki_broker::Error;
use kontiki_broker::activity::{QueueActivity, QueueStats};
use kontiki_broker::queues::BreakerState;
use serde::Serialize;

use super::{Badge, Rates, seconds, sort_key};
use crate::list::Column;
use crate::request::{Route, ViewRequest, route};

pub(super) const ROUTES: &[Route] = &[route!(Status "queues" => view)];

#[derive(Debug, Serialize)]
pub(super) struct Row {
    name: String,
    notes: Vec<Badge>,
    is_dead_letter: bool,
    available: Option<u64>,
    leased: Option<u64>,
    scheduled: Option<u64>,
    /// Messages in transfer to another queue, including parked ones.
    moving: Option<u64>,
    oldest_s: Option<u64>,
    consumers: Option<u32>,
    bytes: Option<u64>,
    flow: Option<Rates>,
}

const COLUMNS: [Column<QueueActivity>; 11] = [
    ("available", |queue| sort_key(queue.stats.map(|it| it.available as f64))),
    ("leased", |queue| sort_key(queue.stats.map(|it| it.leased as f64))),
    ("scheduled", |queue| sort_key(queue.stats.map(|it| it.scheduled as f64))),
    ("moving", |queue| sort_key(queue.stats.map(|it| it.moving as f64))),
    // Negated, so that an earlier timestamp sorts as a greater age.
    ("oldest", |queue| sort_key(queue.stats.and_then(|it| it.oldest_ms).map(|at| -(at as f64)))),
    ("consumers", |queue| sort_key(queue.stats.map(|it| it.consumers))),
    ("bytes", |queue| sort_key(queue.stats.map(|it| it.bytes as f64))),
    ("records_in", |queue| sort_key(queue.flow.map(|flow| flow.records_in))),
    ("records_out", |queue| sort_key(queue.flow.map(|flow| flow.records_out))),
    ("bytes_in", |queue| sort_key(queue.flow.map(|flow| flow.bytes_in))),
    ("bytes_out", |queue| sort_key(queue.flow.map(|flow| flow.bytes_out))),
];

async fn view(request: &ViewRequest<'_>) -> Result<String, Error> {
    let list = request.list(|activity, query| {
        let to_row = |queue: &QueueActivity| row(queue, activity.time_ms());
        query.select(activity.queues(), |queue| &queue.queue, &COLUMNS, to_row)
    });
    list.await
}

/// Builds a queue's row, for this page and the overview.
pub(super) fn row(queue: &QueueActivity, now_ms: i64) -> Row {
    let content = queue.stats.as_ref();
    let oldest_ms = content.and_then(|content| content.oldest_ms);
    Row {
        name: queue.queue.clone(),
        notes: content.map(|content| badges(queue, content)).unwrap_or_default(),
        is_dead_letter: queue.is_dead_letter,
        available: content.map(|content| content.available),
        leased: content.map(|content| content.leased),
        scheduled: content.map(|content| content.scheduled),
        moving: content.map(|content| content.moving),
        oldest_s: oldest_ms.map(|oldest| seconds(oldest, now_ms)),
        consumers: content.map(|content| content.consumers),
        bytes: content.map(|content| content.bytes),
        flow: queue.flow.map(Rates::from),
    }
}

/// Returns the badges that explain why the queue's messages are not being consumed.
fn badges(queue: &QueueActivity, content: &QueueStats) -> Vec<Badge> {
    let has_dead_letters = queue.is_dead_letter && queue.dead_letters() > Some(0);
    let all = [
        (content.breaker == BreakerState::Open, "warning", "breaker open"),
        (content.breaker == BreakerState::HalfOpen, "warning", "breaker half-open"),
        (has_dead_letters, "warning", "dead letters"),
        (is_unconsumed(queue), "warning", "no consumer"),
        (content.stuck > 0, "warning", "transfer stuck"),
        (content.stuck == 0 && content.moving > 0, "notice", "in transfer"),
        (queue.is_retry, "plain", "retry queue"),
    ];
    all.into_iter().filter(|it| it.0).map(|(_, level, text)| Badge::new(level, text)).collect()
}

/// Whether a work queue has available messages, and nothing receives them.
pub(super) fn is_unconsumed(queue: &QueueActivity) -> bool {
    // A client that polls without waiting receives messages, but may not count as a consumer.
    let is_polled = queue.flow.is_some_and(|flow| flow.records_out > 0.0);
    let is_waiting = queue.stats.is_some_and(|it| it.available > 0 && it.consumers == 0);
    is_waiting && !(is_polled || queue.is_dead_letter || queue.is_retry)
}
