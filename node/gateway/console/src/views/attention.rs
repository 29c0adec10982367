//! The queues, groups and subscriptions that need an operator's attention.

use std::cmp::Reverse;

use kontiki_broker::activity::{QueueActivity, QueueStats, VisibleActivity};
use kontiki_broker::queues::BreakerState;
use serde::Serialize;

use super::{groups, queues, subscriptions};

/// Maximum number of objects that a finding names.
const OBJECTS_MAX: usize = 5;

/// One kind of problem, and the objects that have it.
#[derive(Serialize)]
pub(super) struct Finding {
    kind: &'static str,
    /// The objects with the highest counts.
    objects: Vec<Object>,
    /// Number of further objects.
    more: usize,
}

#[derive(Serialize)]
struct Object {
    name: String,
    /// Number of affected messages or records.
    count: u64,
}

/// Returns the count of messages that a problem affects; `None` if the queue does not have it.
type QueueCheck = fn(&QueueActivity, &QueueStats) -> Option<u64>;

const QUEUE_CHECKS: [(&str, QueueCheck); 4] = [
    ("dead_letters", |queue, _| queue.dead_letters().filter(|n| queue.is_dead_letter && *n > 0)),
    ("stuck", |_, stats| (stats.stuck > 0).then_some(stats.stuck)),
    ("no_consumer", |queue, stats| queues::is_unconsumed(queue).then_some(stats.available)),
    ("breaker", |_, stats| {
        let is_open = matches!(stats.breaker, BreakerState::Open | BreakerState::HalfOpen);
        is_open.then_some(stats.available)
    }),
];

pub(super) fn findings(activity: &VisibleActivity) -> Vec<Finding> {
    let mut all = Vec::new();
    let visible: Vec<&QueueActivity> = activity.queues().collect();
    for (kind, check) in QUEUE_CHECKS {
        let counts =
            visible.iter().filter_map(|it| Some((&it.queue, check(it, it.stats.as_ref()?)?)));
        all.extend(finding(kind, counts));
    }
    for (kind, has_members) in [("group_stopped", false), ("group_behind", true)] {
        let behind = activity.groups().filter(|it| (it.members > 0) == has_members);
        let behind = behind.filter(|it| groups::is_behind(it));
        all.extend(finding(kind, behind.filter_map(|it| Some((&it.group, it.lag?)))));
    }
    let now_ms = activity.time_ms();
    let behind = activity.subscriptions().filter(|it| subscriptions::problem(it, now_ms).is_some());
    all.extend(finding(
        "subscription",
        behind.filter_map(|it| Some((&it.subscription, it.lag?.0))),
    ));
    all
}

fn finding<'a>(
    kind: &'static str,
    counts: impl Iterator<Item = (&'a String, u64)>,
) -> Option<Finding> {
    let mut counts: Vec<_> = counts.collect();
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let more = counts.len().saturating_sub(OBJECTS_MAX);
    let top = counts.into_iter().take(OBJECTS_MAX);
    let objects: Vec<_> = top.map(|(name, count)| Object { name: name.clone(), count }).collect();
    (!objects.is_empty()).then_some(Finding { kind, objects, more })
}

/// Whether all figures that the findings depend on are known.
pub(super) fn is_complete(activity: &VisibleActivity) -> bool {
    // Like a rate, the progress of transfers is unknown until the second sample.
    let is_known = |queue: &QueueActivity| {
        queue.stats.is_some_and(|stats| stats.moving == 0 || queue.flow.is_some())
    };
    activity.unresponsive().is_empty()
        && activity.has_all_groups()
        && activity.queues().all(is_known)
        && activity.groups().all(|group| group.lag.is_some() || group.topics.is_empty())
}
