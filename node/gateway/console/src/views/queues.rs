//! The queues page: message counts, age of the oldest message, and throughput.

use kontiki_broker::Error;
use kontiki_broker::activity::{Content, QueueActivity};
use kontiki_broker::queues::BreakerState;
use serde::Serialize;

use super::{Asked, Note, Rates, known, seconds};
use crate::list::Column;

#[derive(Debug, Serialize)]
pub(super) struct Row {
    name: String,
    notes: Vec<Note>,
    available: Option<u64>,
    leased: Option<u64>,
    scheduled: Option<u64>,
    oldest_s: Option<u64>,
    consumers: Option<u32>,
    bytes: Option<u64>,
    flow: Option<Rates>,
}

const COLUMNS: [Column<QueueActivity>; 10] = [
    ("available", |queue| known(queue.content.map(|it| it.available as f64))),
    ("leased", |queue| known(queue.content.map(|it| it.leased as f64))),
    ("scheduled", |queue| known(queue.content.map(|it| it.scheduled as f64))),
    // Negated, so that an earlier timestamp sorts as a greater age.
    ("oldest", |queue| known(queue.content.and_then(|it| it.oldest_ms).map(|at| -(at as f64)))),
    ("consumers", |queue| known(queue.content.map(|it| it.consumers))),
    ("bytes", |queue| known(queue.content.map(|it| it.bytes as f64))),
    ("records_in", |queue| known(queue.flow.map(|flow| flow.records_in))),
    ("records_out", |queue| known(queue.flow.map(|flow| flow.records_out))),
    ("bytes_in", |queue| known(queue.flow.map(|flow| flow.bytes_in))),
    ("bytes_out", |queue| known(queue.flow.map(|flow| flow.bytes_out))),
];

pub(super) async fn view(asked: &Asked<'_>) -> Result<String, Error> {
    let list = asked.list(|activity, query| {
        let show = |queue: &QueueActivity| row(queue, activity.time_ms());
        query.select(activity.queues(), |queue| &queue.queue, &COLUMNS, show)
    });
    list.await
}

/// Builds a queue's row, for this page and the overview.
pub(super) fn row(queue: &QueueActivity, now_ms: i64) -> Row {
    let content = queue.content.as_ref();
    let oldest_ms = content.and_then(|content| content.oldest_ms);
    Row {
        name: queue.queue.clone(),
        notes: content.and_then(|content| note(queue, content)).into_iter().collect(),
        available: content.map(|content| content.available),
        leased: content.map(|content| content.leased),
        scheduled: content.map(|content| content.scheduled),
        oldest_s: oldest_ms.map(|oldest| seconds(oldest, now_ms)),
        consumers: content.map(|content| content.consumers),
        bytes: content.map(|content| content.bytes),
        flow: queue.flow.map(Rates::from),
    }
}

/// Returns a badge that explains why the queue's messages are not being consumed.
fn note(queue: &QueueActivity, content: &Content) -> Option<Note> {
    match content.breaker {
        BreakerState::Open => return Some(Note::new("warning", "breaker open")),
        BreakerState::HalfOpen => return Some(Note::new("warning", "breaker half-open")),
        BreakerState::Off | BreakerState::Closed => {}
    }
    let waits = content.available > 0;
    match (queue.has_dead_letters, content.consumers) {
        (true, _) if waits => Some(Note::new("warning", "dead letters")),
        (true, _) => None,
        (false, 0) if waits => Some(Note::new("warning", "no consumer")),
        (false, _) => None,
    }
}
