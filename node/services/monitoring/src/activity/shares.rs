//! The lag of share groups: the records in their queues, and those that are not copied yet.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use kontiki_queues::counts;
use kontiki_state::catalog::SharePartition;
use tokio::time::Instant;

use super::progress::{Observation, Unread};
use super::{Activity, Throughput, TopicLag, groups};
use crate::state::Monitoring;

/// A group's records in one topic.
struct Backlog {
    /// `None` unless all leaders have reported.
    lag: Option<u64>,
    /// The longest time without an acknowledgement in a partition with records, and its number.
    stalled: (Duration, u32),
    /// The same for the partitions whose records are all uncopied, because no member fetches.
    unfetched: (Duration, u32),
}

/// Adds the topics of share groups to `activity`, which must be complete otherwise.
pub(super) fn add_lag(
    monitoring: &Monitoring,
    activity: &mut Activity,
    at: Instant,
    flows: &HashMap<u64, Throughput>,
) {
    let mut backlogs = BTreeMap::new();
    let is_share = |name: &str| name.starts_with(SharePartition::PREFIX);
    for feed in activity.subscriptions.iter_mut().filter(|it| is_share(&it.subscription)) {
        let name = &feed.subscription;
        let share =
            monitoring.node.catalog.read(|it| it.subscription_named(name)?.share().cloned());
        let queue = activity.queues.binary_search_by(|it| it.queue.cmp(name));
        let (Some(SharePartition { group, at, .. }), Ok(queue)) = (share, queue) else { continue };
        let queue = &activity.queues[queue];
        let length = queue.stats.map(|it| counts::length(it.counts));
        let none = (Duration::ZERO, at.partition);
        let new = Backlog { lag: Some(0), stalled: none, unfetched: none };
        let backlog = backlogs.entry((group, feed.pattern.clone(), at.topic.0)).or_insert(new);
        backlog.lag = [backlog.lag, length, feed.lag.map(|(lag, _)| lag)].into_iter().sum();
        // The feed waits for the members, so the finding is the group's.
        let feed_delay = std::mem::take(&mut feed.delay);
        if length > Some(0) {
            let stalled = Duration::from_millis(queue.outcomes.stalled_ms);
            backlog.stalled = backlog.stalled.max((stalled, at.partition));
        } else if let Some((time, _)) = feed_delay.stalled {
            backlog.unfetched = backlog.unfetched.max((time, at.partition));
        }
    }
    let mut progress = monitoring.sampler.progress.lock();
    for ((name, topic, id), Backlog { lag, stalled, unfetched }) in backlogs {
        let Ok(group) = activity.groups.binary_search_by(|it| it.group.cmp(&name)) else {
            continue;
        };
        let group = &mut activity.groups[group];
        let records_in = flows.get(&id).map_or(0.0, |flow| flow.records_in);
        let delay = lag.map(|lag| {
            let unread = Unread { partition: stalled.1, offsets: 0..0, may_be_skipped: false };
            let unread = Vec::from_iter((lag > 0).then_some(unread));
            let seen = Observation { has_members: group.members > 0, lag, records_in, unread };
            let mut delay = progress.observe((name, Some(id)), at, seen);
            // The time before the members joined does not count.
            let attended = delay.stalled.map_or(Duration::ZERO, |(time, _)| time);
            let stalled = stalled.max((unfetched.0.min(attended), unfetched.1));
            // The queue's leader knows better, because records are acknowledged in any order.
            let stalled = if group.members > 0 { stalled } else { (delay.absent, stalled.1) };
            (delay.stalled, delay.may_be_longer) = (delay.stalled.and(Some(stalled)), false);
            delay
        });
        let delay = delay.unwrap_or_default();
        group.topics.push(TopicLag { topic, lag, records_in, delay, missed: 0 });
        group.lag = groups::total(&group.topics);
    }
}
