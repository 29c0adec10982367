//! The conditions of all findings. They judge outcomes, such as acknowledgements, and not whether a
//! consumer is connected. `docs/operate/diagnose.md` lists them.

use std::time::Duration;

use kontiki_base::discards::Reason;
use kontiki_queues::{BreakerState, Counts, counts};
use kontiki_state::catalog::SharePartition;
use kontiki_transactions::State;
use kontiki_transactions::admin::TransactionInfo;

use super::symptom::{Evidence, FindingKind as Kind, Symptom};
use crate::activity::{
    GroupActivity, QueueActivity, QueueStats, SubscriptionActivity, VisibleActivity,
};

/// The time that consumers get to return after a restart or a leader change.
const ABSENT_MS: u64 = 15_000;
/// The shortest time without progress that is a finding.
const STALLED_MS: u64 = 60_000;
/// A job may take this many times the mean processing time.
const SLOW_JOB_FACTOR: u64 = 3;
/// While other messages are acknowledged, one job may take this many times longer still.
const HUNG_FACTOR: u64 = 5;
/// Deliveries are failing after this many failures over this time. One restart releases many
/// messages, but all at once.
const FAILURES_MIN: u64 = 3;
const FAILING_MS: u64 = 45_000;
const POISON_ATTEMPTS: u32 = 5;
/// Twice the interval at which Kafka Connect commits.
const GROUP_STALLED_MS: u64 = 120_000;
const GROUP_BEHIND_MS: u64 = 300_000;

fn symptom(kind: Kind, count: u64, evidence: Evidence) -> Symptom {
    Symptom { kind, count, evidence }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl VisibleActivity {
    /// Returns the symptoms of one of these queues.
    pub fn queue_symptoms(&self, queue: &QueueActivity) -> impl Iterator<Item = Symptom> + use<> {
        let dead = queue.dead_letters().filter(|count| queue.is_dead_letter && *count > 0);
        let (dropped, kept) = (queue.outcomes.dropped, queue.stats.map_or(0, |it| it.counts.kept));
        let all = [
            queue.stats.and_then(|stats| delivery(queue, &stats)),
            (dropped > 0).then(|| symptom(Kind::Dropping, dropped, Evidence::Dropped)),
            dead.map(|count| symptom(Kind::DeadLetters, count, Evidence::DeadLetters)),
            (kept > 0).then(|| symptom(Kind::Kept, kept, Evidence::Kept)),
            self.transfer(queue),
        ];
        all.into_iter().flatten()
    }

    /// Returns the recent discards of the visible objects, with their names.
    pub(super) fn discard_symptoms(&self) -> impl Iterator<Item = (&str, Symptom)> {
        self.all.discards.iter().filter_map(|((reason, name), count)| {
            let (kind, visible, evidence) = match reason {
                Reason::QueueFull => (Kind::Full, &self.queues, Evidence::Refused),
                Reason::PolicyDenied => (Kind::PolicyDenied, &self.queues, Evidence::Denied),
                Reason::Overtaken => (Kind::Overtaken, &self.topics, Evidence::Requested),
                Reason::SubscriptionMissed => {
                    (Kind::SubscriptionMissed, &self.subscriptions, Evidence::Expired)
                }
                Reason::SubscriptionFilter => {
                    (Kind::SubscriptionFilter, &self.subscriptions, Evidence::Skipped)
                }
                Reason::BindingFilter => (Kind::BindingFilter, &self.exchanges, Evidence::Unrouted),
                Reason::GroupMissed | Reason::FeedSkipped | Reason::QueueDeleted => return None,
            };
            visible.allows(name).then(|| (name.as_str(), symptom(kind, *count, evidence)))
        })
    }

    /// Explains why dead letters cannot reach their target, without revealing a hidden one.
    fn transfer(&self, queue: &QueueActivity) -> Option<Symptom> {
        let (moving, stuck) = queue.stats.map(|it| (it.counts.moving, it.stuck))?;
        if let Some(name) = queue.settings.dead_letter.as_ref().filter(|it| self.queues.allows(it))
        {
            let Ok(at) = self.all.queues.binary_search_by(|it| it.queue.cmp(name)) else {
                let kind = if moving > 0 { Kind::Stuck } else { Kind::MissingTarget };
                return Some(symptom(kind, moving, Evidence::TargetMissing(name.clone())));
            };
            let target = &self.all.queues[at];
            let length = target.stats.map(|it| counts::length(it.counts));
            let limit = u64::try_from(target.settings.length_max);
            if stuck > 0 && limit.is_ok_and(|limit| length >= Some(limit)) {
                return Some(symptom(Kind::Stuck, stuck, Evidence::TargetFull(name.clone())));
            }
        }
        (stuck > 0).then(|| symptom(Kind::Stuck, stuck, Evidence::Parked))
    }
}

/// Returns the reason why a transaction needs attention.
pub fn transaction_symptom(transaction: &TransactionInfo, now_ms: i64) -> Option<Symptom> {
    let ms = u64::try_from(now_ms - transaction.started_ms).ok()?;
    let is_stalled = ms >= STALLED_MS && !matches!(transaction.state, State::Complete(_));
    let evidence = || Evidence::Unfinished { name: transaction.name.clone(), ms };
    is_stalled.then(|| symptom(Kind::Transaction, 1, evidence()))
}

/// Returns the most specific reason why a queue's messages are not processed.
fn delivery(queue: &QueueActivity, stats: &QueueStats) -> Option<Symptom> {
    let outcomes = &queue.outcomes;
    let Counts { available, leased, scheduled, consumers, .. } = stats.counts;
    let breaker = |evidence| Some(symptom(Kind::Breaker, available, evidence));
    match stats.breaker {
        BreakerState::Open => return breaker(Evidence::BreakerOpen),
        BreakerState::HalfOpen => return breaker(Evidence::BreakerHalfOpen),
        BreakerState::Off | BreakerState::Closed => {}
    }
    // Operators receive and release the messages of these queues to look at them.
    if queue.is_retry || queue.is_dead_letter && consumers == 0 {
        return None;
    }
    // The finding is that of the share group.
    if queue.queue.starts_with(SharePartition::PREFIX) {
        return None;
    }
    if let Some(found) = failure(queue, available + leased + scheduled) {
        return Some(found);
    }
    if consumers == 0 && leased == 0 {
        // A client that polls without waiting receives messages, but may not count as a consumer.
        let is_polled = queue.flow.is_some_and(|flow| flow.records_out > 0.0);
        let is_absent = !is_polled && outcomes.unattended_ms.is_none_or(|ms| ms >= ABSENT_MS);
        if is_absent {
            return (available > 0)
                .then(|| symptom(Kind::NoConsumer, available, Evidence::Unattended));
        }
    }
    let job_ms = (outcomes.processing_ms * SLOW_JOB_FACTOR)
        .max(queue.settings.lease_ms.unsigned_abs())
        .max(STALLED_MS);
    if outcomes.stalled_ms >= job_ms {
        let is_at_limit = leased >= u64::from(queue.settings.in_flight_max);
        let evidence = Evidence::Unacknowledged { ms: outcomes.stalled_ms, leased, is_at_limit };
        Some(symptom(Kind::Stalled, available + leased, evidence))
    } else if outcomes.held_ms >= job_ms * HUNG_FACTOR {
        Some(symptom(Kind::HungConsumer, leased, Evidence::Held { ms: outcomes.held_ms }))
    } else {
        let evidence = Evidence::Growth(outcomes.growth);
        (outcomes.growth > 0).then(|| symptom(Kind::QueueBehind, available, evidence))
    }
}

/// Tells a message that always fails from consumers that fail at every message.
fn failure(QueueActivity { outcomes, .. }: &QueueActivity, length: u64) -> Option<Symptom> {
    let (count, ms, attempts) = (outcomes.failures, outcomes.failing_ms, outcomes.attempts);
    let is_failing = count >= FAILURES_MIN && ms >= FAILING_MS;
    match (attempts >= POISON_ATTEMPTS).then(|| outcomes.retried_id.clone()) {
        Some(id) if !is_failing || length == 1 => {
            Some(symptom(Kind::Poison, 1, Evidence::Retried { id, attempts }))
        }
        retried => is_failing
            .then(|| symptom(Kind::Failing, length, Evidence::Failures { count, ms, retried })),
    }
}

impl GroupActivity {
    /// Whether this node has started too recently to tell if the members make progress.
    pub(crate) fn is_undecided(&self) -> bool {
        self.members > 0
            && self.topics.iter().any(|it| it.delay.may_be_longer)
            && self.delay().is_none()
    }

    /// Returns the reasons why the group needs attention.
    pub fn symptoms(&self) -> impl Iterator<Item = Symptom> + use<> {
        let missed = self.topics.iter().map(|it| it.missed).sum();
        let missed = (missed > 0).then(|| symptom(Kind::GroupMissed, missed, Evidence::Expired));
        self.delay().into_iter().chain(missed)
    }

    fn delay(&self) -> Option<Symptom> {
        let lag = self.lag?;
        let stalled = self.topics.iter().filter_map(|it| Some((it.delay.stalled?, &it.topic)));
        let ((time, partition), topic) = stalled.max()?;
        let ms = millis(time);
        // Clients that choose their own partitions commit without being members.
        let is_absent = self.topics.iter().any(|it| millis(it.delay.absent) >= ABSENT_MS);
        if self.members == 0 && ms >= if is_absent { ABSENT_MS } else { GROUP_STALLED_MS } {
            return Some(symptom(Kind::GroupStopped, lag, Evidence::Unread));
        }
        if ms >= GROUP_STALLED_MS {
            let evidence = Evidence::Uncommitted { topic: topic.clone(), partition, ms };
            return Some(symptom(Kind::GroupStalled, lag, evidence));
        }
        let (ms, topic) =
            self.topics.iter().map(|it| (millis(it.delay.behind), &it.topic)).max()?;
        let evidence = || Evidence::Behind { topic: topic.clone(), ms };
        (ms >= GROUP_BEHIND_MS).then(|| symptom(Kind::GroupBehind, lag, evidence()))
    }
}

impl SubscriptionActivity {
    /// Returns the reason why the subscription needs attention.
    pub fn symptom(&self, now_ms: i64) -> Option<Symptom> {
        if let Some(denial) = &self.denial {
            let records = self.lag.map_or(0, |(records, _)| records);
            return Some(symptom(Kind::Subscription, records, Evidence::Paused(denial.clone())));
        }
        let (records, oldest_ms) = self.lag.filter(|(records, _)| *records > 0)?;
        let ms = u64::try_from(now_ms - oldest_ms?).ok()?;
        let is_slow = millis(self.delay.stalled?.0) >= STALLED_MS
            || millis(self.delay.behind) >= GROUP_BEHIND_MS;
        if millis(self.delay.absent) >= ABSENT_MS {
            return Some(symptom(Kind::Subscription, records, Evidence::Unread));
        }
        is_slow.then(|| symptom(Kind::Subscription, records, Evidence::Oldest { ms }))
    }
}
