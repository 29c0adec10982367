//! The recent requests of a queue's consumers, which tell its leader when a consumer or the queue
//! has been idle for too long. A new leader starts with none, and restarts all timers.
//!
//! Until a queue stores its consumers (feature level 9), the registry also decides which one is
//! active, which owns the queue, and whether the last one has left.
//!
//! Memory: about 200 bytes per consumer, at most [`CONSUMERS_MAX`] per queue. If consumers can time
//! out, also 16 bytes for each of a consumer's last [`LEASES_MAX`] leases.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kontiki_shards::{Code, Error, Kind};
use kontiki_state::mutant::{self, Mutant};
use kontiki_state::queue::{
    ConsumerChange, ConsumerRow, ConsumerSummary, Grant, QueueSettings, QueueState,
};
use kontiki_storage::id::Offset;
use tokio::time::Instant;

use crate::consumers::breaker::{Breaker, BreakerState, millis};
use crate::consumers::errors::{exclusive_consumer_error, in_use_error, owned_error};

/// Maximum number of tracked consumers per queue.
pub const CONSUMERS_MAX: usize = 16_384;
/// Maximum number of leases remembered per consumer; the oldest are forgotten first. They are
/// remembered because a consumer that holds a lease counts as alive.
const LEASES_MAX: usize = 1_024;

/// Minimum time that consumers have to reconnect to a new leader.
pub const RECONNECT_MIN: Duration = Duration::from_secs(10);
/// How long a standby consumer waits for the node of a departed one to release its messages.
const HANDOVER_MAX: Duration = Duration::from_secs(1);

/// A function that tests whether the message at an offset is still leased under the given lease
/// number.
type IsLive<'a> = &'a dyn Fn(Offset, u64) -> bool;

/// The queue settings that affect consumer tracking.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ConsumerRules {
    single_active: bool,
    exclusive: bool,
    auto_delete: bool,
    timeout: Duration,
    pub(super) expires: Option<Duration>,
}

impl ConsumerRules {
    fn of(settings: &QueueSettings) -> Self {
        Self {
            single_active: settings.single_active_consumer && !mutant::is(Mutant::QueueManyActive),
            exclusive: settings.exclusive,
            auto_delete: settings.auto_delete,
            timeout: millis(settings.consumer_timeout_ms()),
            expires: settings.expires_ms.map(millis),
        }
    }

    /// Whether the settings require checking that consumers are still alive.
    pub(crate) fn watched(&self) -> bool {
        self.single_active || self.exclusive || self.auto_delete || self.expires.is_some()
    }
}

#[derive(Debug)]
struct Consumer {
    priority: i32,
    since: Instant,
    /// One more than the number of the consumer's last lease, as its last receive reported it.
    /// `None` if it has sent only heartbeats.
    unseen_from: Option<u64>,
    /// Number of pending receives.
    waiting: usize,
    /// Time of the consumer's last request or response.
    last_seen: Instant,
    leases: VecDeque<(Offset, u64)>,
}

impl Consumer {
    fn has_live_lease(&mut self, is_live: IsLive<'_>) -> bool {
        while let Some((offset, lease)) = self.leases.front() {
            if is_live(*offset, *lease) {
                return true;
            }
            self.leases.pop_front();
        }
        false
    }

    fn is_alive(&mut self, now: Instant, timeout: Duration, is_live: IsLive<'_>) -> bool {
        self.waiting > 0 || now < self.last_seen + timeout || self.has_live_lease(is_live)
    }
}

/// The reason for deleting a queue automatically.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeleteReason {
    /// The last consumer of an `auto_delete` queue has left.
    LastConsumerLeft,
    /// The owner of an `exclusive` queue has left.
    OwnerLeft,
    /// The queue was unused for `expires_ms`.
    Unused,
}

impl DeleteReason {
    /// Describes the reason, for the log.
    pub fn text(self) -> &'static str {
        match self {
            Self::LastConsumerLeft => "last consumer left (auto_delete)",
            Self::OwnerLeft => "owner left (exclusive)",
            Self::Unused => "unused for expires_ms",
        }
    }
}

/// Current limits on which consumer of a queue may receive messages, and how many.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeliveryPlan {
    /// If set, the only consumer that may be served.
    pub only: Option<Arc<str>>,
    /// If set, consumers above this priority may request messages too, in order to become active.
    pub or_above: Option<i32>,
    /// If set, the maximum number of messages to deliver.
    pub at_most: Option<u32>,
    /// When to recompute these delivery restrictions even if no event occurs.
    pub recheck_at: Option<Instant>,
}

/// A queue's consumer statistics, for descriptions and metrics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumerStats {
    /// The number of consumers.
    pub consumers: u32,
    /// The active consumer, if the queue delivers to only one.
    pub active: Option<Arc<str>>,
    /// The state of the circuit breaker.
    pub breaker: BreakerState,
}

/// The state of one queue's consumers during one leader term.
#[derive(Debug)]
pub struct ConsumerRegistry {
    pub(crate) term: u64,
    started_at: Instant,
    pub(crate) rules: ConsumerRules,
    consumers: HashMap<Arc<str>, Consumer>,
    /// Consumers that unregistered while their receive requests were still waiting.
    detached: Vec<Arc<str>>,
    active: Option<Arc<str>>,
    owner: Option<Arc<str>>,
    /// The exclusive consumer: while it is present, others are rejected.
    sole: Option<Arc<str>>,
    had_consumer: bool,
    /// Whether a client has received messages without registering as a consumer.
    pub had_unregistered: bool,
    /// False while the catalog may still need to be told that the queue has had a consumer.
    pub is_labelled: bool,
    last_used: Instant,
    /// Whether the queue is being deleted.
    deleting: bool,
    breaker: Option<Breaker>,
    /// The queue's stored consumers, as last observed.
    pub stored: ConsumerSummary,
    /// Whether the queue had leased messages when it was last observed.
    has_leases: Option<bool>,
    /// Until this time, busy consumers of an earlier leader may be missing.
    incomplete_until: Option<Instant>,
    /// Until this time, the former active consumer's node may still be releasing its messages.
    handover_until: Option<Instant>,
}

impl ConsumerRegistry {
    pub(crate) fn new(term: u64, now: Instant) -> Self {
        Self {
            term,
            started_at: now,
            rules: ConsumerRules::of(&QueueSettings::default()),
            consumers: HashMap::new(),
            detached: Vec::new(),
            active: None,
            owner: None,
            sole: None,
            had_consumer: false,
            had_unregistered: false,
            is_labelled: false,
            last_used: now,
            deleting: false,
            breaker: None,
            stored: ConsumerSummary::default(),
            has_leases: None,
            incomplete_until: None,
            handover_until: None,
        }
    }

    /// Applies the queue's current settings.
    pub(crate) fn apply_settings(&mut self, settings: &QueueSettings) {
        self.rules = ConsumerRules::of(settings);
        let known = self.breaker.as_ref().map(Breaker::settings);
        if known != settings.breaker() {
            self.breaker = settings.breaker().map(Breaker::new);
        }
        if !self.rules.single_active {
            self.active = None;
        }
    }

    /// Records the queue's current state.
    pub fn observe(&mut self, now: Instant, state: &QueueState) {
        if self.has_leases.replace(state.leased > 0).is_none() && state.leased > 0 {
            self.incomplete_until = Some(now + RECONNECT_MIN);
        }
        if state.consumers.is_stored {
            if state.consumers.count > 0 || state.consumers.revision != self.stored.revision {
                self.last_used = now;
            }
            self.stored = state.consumers;
        }
    }

    fn is_incomplete(&self, now: Instant) -> bool {
        self.incomplete_until.is_some_and(|until| now < until)
    }

    /// Returns the command that stores these consumers, unless that is done or must wait.
    pub fn adoption(&self, now: Instant, key: fn(&str) -> u64) -> Option<ConsumerChange> {
        let is_undecided = self.rules.single_active
            && self.active.is_none()
            && self.has_leases == Some(true)
            && self.consumers.values().any(|consumer| consumer.waiting > 0);
        if self.stored.is_stored || self.deleting || self.is_incomplete(now) || is_undecided {
            return None;
        }
        let named = self.consumers.iter().filter(|(id, _)| !id.is_empty() || self.rules.watched());
        let mut named: Vec<_> = named.collect();
        named.sort_by_key(|(id, consumer)| (consumer.since, *id));
        let consumers = named.into_iter().map(|(id, consumer)| {
            let (priority, is_exclusive) = (consumer.priority, self.sole.as_ref() == Some(id));
            let row = ConsumerRow { priority, is_exclusive, ..ConsumerRow::default() };
            (key(id), ConsumerRow { id: id.to_string(), ..row })
        });
        let active = self.active.as_ref().or(self.busy_consumer()).map(|id| key(id));
        Some(ConsumerChange::Adopt { consumers: consumers.collect(), active })
    }

    /// Returns the consumer that was active under an earlier leader and still holds its messages.
    /// Unlike a standby consumer, it sends only heartbeats, or has received the latest lease.
    fn busy_consumer(&self) -> Option<&Arc<str>> {
        let may_exist = self.rules.single_active && self.has_leases == Some(true);
        let progress =
            self.consumers.iter().map(|(id, it)| (it.unseen_from.unwrap_or(u64::MAX), id));
        self.incomplete_until.filter(|_| may_exist)?;
        progress.max().filter(|(unseen_from, _)| *unseen_from > 0).map(|(_, id)| id)
    }

    /// Records that a consumer has received the leases below `unseen_from`.
    pub fn record_progress(&mut self, id: &str, unseen_from: u64) {
        if self.incomplete_until.is_some()
            && let Some(consumer) = self.consumers.get_mut(id)
        {
            consumer.unseen_from = Some(unseen_from);
        }
    }

    /// Returns the time of a consumer's last request or response; `now` if a receive is pending.
    pub fn last_seen(&self, now: Instant, id: &str) -> Option<Instant> {
        self.consumers.get(id).map(|one| if one.waiting > 0 { now } else { one.last_seen })
    }

    /// Records that a consumer is alive: it sent a receive request (`waits` is true) or a
    /// heartbeat. Fails if the queue is exclusive to another consumer or is being deleted.
    pub fn register(
        &mut self,
        now: Instant,
        id: &Arc<str>,
        priority: i32,
        waits: bool,
    ) -> Result<(), Error> {
        if self.deleting {
            let detail =
                "queue is being deleted automatically because of its settings: recreate it";
            return Err(Error::new(Kind::NotFound, Code::UNKNOWN_QUEUE, detail));
        }
        self.claim_ownership(id)?;
        self.sole.take_if(|sole| self.stored.is_stored || !self.consumers.contains_key(sole));
        if self.sole.as_ref().is_some_and(|sole| sole != id) {
            return Err(exclusive_consumer_error());
        }
        self.last_used = now;
        self.had_consumer = true;
        let full = self.consumers.len() >= CONSUMERS_MAX;
        if full && !self.consumers.contains_key(id) {
            if self.rules.watched() {
                return Err(Error::throttled("consumers per queue", CONSUMERS_MAX, 1_000));
            }
            return Ok(());
        }
        let consumer = self.consumers.entry(Arc::clone(id)).or_insert_with(|| Consumer {
            priority,
            since: now,
            unseen_from: None,
            waiting: 0,
            last_seen: now,
            leases: VecDeque::new(),
        });
        consumer.last_seen = now;
        if waits {
            consumer.priority = priority;
            consumer.waiting += 1;
            consumer.unseen_from.get_or_insert(0);
        }
        Ok(())
    }

    /// Registers a consumer as the queue's exclusive consumer.
    pub fn register_sole(&mut self, now: Instant, id: &Arc<str>) -> Result<(), Error> {
        if !self.stored.is_stored && self.consumers.keys().any(|other| other != id) {
            return Err(in_use_error());
        }
        self.register(now, id, 0, false)?;
        self.sole = Some(Arc::clone(id));
        Ok(())
    }

    /// Records a receive by a client that does not register as a consumer.
    pub fn record_unregistered(&mut self, now: Instant) {
        self.last_used = now;
        self.had_unregistered = true;
    }

    /// Makes the consumer the owner of an exclusive queue. Fails if it has another owner.
    pub fn claim_ownership(&mut self, id: &Arc<str>) -> Result<(), Error> {
        if !self.rules.exclusive || self.stored.is_stored {
            return Ok(());
        }
        let owner = self.owner.get_or_insert_with(|| Arc::clone(id));
        if owner == id {
            return Ok(());
        }
        self.consumers.remove(id);
        Err(owned_error(owner))
    }

    /// Records that a consumer's receive has completed with these leases.
    pub fn complete_receive(&mut self, now: Instant, id: &str, grants: &[Grant]) {
        let watched = self.rules.watched() && !self.stored.is_stored;
        let Some(consumer) = self.consumers.get_mut(id) else { return };
        consumer.waiting = consumer.waiting.saturating_sub(1);
        consumer.last_seen = now;
        self.last_used = now;
        if watched {
            consumer.leases.extend(grants.iter().map(|grant| (grant.offset, grant.lease)));
            let excess = consumer.leases.len().saturating_sub(LEASES_MAX);
            consumer.leases.drain(..excess);
        }
    }

    /// Unregisters a consumer. Its leases are not released.
    pub fn detach(&mut self, now: Instant, id: &str) {
        self.last_used = now;
        if self.rules.exclusive {
            // The owner of an exclusive queue stays registered until it times out, so that it can
            // reconnect.
            if let Some(consumer) = self.consumers.get_mut(id) {
                consumer.last_seen = now;
            }
            return;
        }
        if let Some((id, consumer)) = self.consumers.remove_entry(id)
            && consumer.waiting > 0
        {
            self.detached.push(id);
        }
        if self.active.as_deref() == Some(id) {
            self.active = None;
            self.handover_until = Some(now + HANDOVER_MAX);
        }
    }

    /// Whether a consumer is registered.
    pub fn contains(&self, id: &str) -> bool {
        self.consumers.contains_key(id)
    }

    /// Takes the consumers that unregistered while their receive requests were waiting. The caller
    /// must answer those requests.
    pub fn take_detached(&mut self) -> Vec<Arc<str>> {
        std::mem::take(&mut self.detached)
    }

    /// Resets the expiry timer because a client declared the queue.
    pub fn record_declare(&mut self, now: Instant) {
        self.last_used = now;
    }

    /// Decides which consumer may receive messages next, and how many. `first` is the consumer that
    /// has waited longest among those with the highest priority.
    pub fn plan(
        &mut self,
        now: Instant,
        totals: &kontiki_state::queue::Totals,
        first: Option<(&Arc<str>, i32)>,
        is_live: IsLive<'_>,
    ) -> DeliveryPlan {
        let mut plan = DeliveryPlan::default();
        if let Some(breaker) = &mut self.breaker {
            (plan.at_most, plan.recheck_at) = breaker.update(now, totals);
        }
        if self.rules.single_active && !self.stored.is_stored {
            let recheck_at = self.select_active(now, first, is_live);
            plan.only.clone_from(&self.active);
            if self.active.is_none() {
                plan.at_most = Some(0);
            }
            plan.recheck_at = plan.recheck_at.into_iter().chain(recheck_at).min();
        }
        plan
    }

    /// Selects the single active consumer, if there is none or the current one must be replaced.
    /// Returns when to check again.
    fn select_active(
        &mut self,
        now: Instant,
        first: Option<(&Arc<str>, i32)>,
        is_live: IsLive<'_>,
    ) -> Option<Instant> {
        let timeout = self.rules.timeout;
        let mut recheck_at = None;
        if let Some(id) = &self.active {
            let stays = match self.consumers.get_mut(id) {
                Some(active) => {
                    // A higher-priority consumer takes over once the active one holds no leases.
                    let higher = first.is_some_and(|(_, priority)| priority > active.priority);
                    let yields = higher && !active.has_live_lease(is_live);
                    if active.waiting == 0 {
                        let until = active.last_seen + timeout;
                        let soon = now + timeout / 4;
                        recheck_at = Some(if until > now { until } else { soon });
                    }
                    !yields && active.is_alive(now, timeout, is_live)
                }
                None => false,
            };
            if !stays {
                self.active = None;
            }
        }
        if self.active.is_none() {
            // A standby consumer must not overtake the messages of the former active one.
            let waits_until = self.incomplete_until.max(self.handover_until);
            recheck_at = waits_until.filter(|until| now < *until && self.has_leases == Some(true));
            if recheck_at.is_none() {
                self.active = self.busy_consumer().or(first.map(|(id, _)| id)).cloned();
                self.incomplete_until.take_if(|_| self.active.is_some());
            }
        }
        recheck_at
    }

    /// Evicts timed-out consumers, and returns a reason if the queue must be deleted. `consumed`
    /// says whether the queue had a consumer under an earlier leader.
    pub fn sweep(
        &mut self,
        now: Instant,
        consumed: bool,
        is_live: IsLive<'_>,
    ) -> Option<DeleteReason> {
        let ConsumerRules { exclusive, auto_delete, timeout, expires, .. } = self.rules;
        let had_some = !self.consumers.is_empty();
        self.evict(now, is_live);
        if self.active.as_ref().is_some_and(|id| !self.consumers.contains_key(id)) {
            self.active = None;
        }
        if had_some {
            self.last_used = now;
        }
        let known = self.had_consumer;
        let empty = self.consumers.is_empty();
        // If the queue had consumers under an earlier leader, give them time to reconnect before
        // deleting it.
        let had_consumer =
            known || (consumed && now >= self.started_at + timeout.max(RECONNECT_MIN));
        let reason = if !empty || self.deleting || self.is_incomplete(now) {
            None
        } else if exclusive && had_consumer {
            Some(DeleteReason::OwnerLeft)
        } else if auto_delete && had_consumer {
            Some(DeleteReason::LastConsumerLeft)
        } else if expires.is_some_and(|expires| now >= self.last_used + expires) {
            Some(DeleteReason::Unused)
        } else {
            None
        };
        self.deleting |= reason.is_some();
        reason
    }

    /// Like [`sweep`](Self::sweep), for a queue that stores its consumers. `apply` deletes it when
    /// the last one leaves, so only timeouts remain. `time_ms` is the shard's time.
    pub fn sweep_stored(&mut self, now: Instant, time_ms: i64) -> Option<DeleteReason> {
        self.evict(now, &|_, _| false);
        let ConsumerSummary { count, reconnect_until_ms, .. } = self.stored;
        // The stored deadline may have passed while the whole cluster was down.
        let is_awaited = reconnect_until_ms.is_some_and(|until_ms| {
            time_ms < until_ms || now < self.started_at + self.rules.timeout.max(RECONNECT_MIN)
        });
        // A receive without an id has no row if it began before the settings were changed.
        if count > 0 || is_awaited || self.consumers.get("").is_some_and(|it| it.waiting > 0) {
            None
        } else if self.rules.auto_delete && reconnect_until_ms.is_some() {
            Some(DeleteReason::LastConsumerLeft)
        } else {
            let is_expired = self.rules.expires.is_some_and(|it| now >= self.last_used + it);
            is_expired.then_some(DeleteReason::Unused)
        }
    }

    pub(crate) fn evict(&mut self, now: Instant, is_live: IsLive<'_>) {
        self.consumers.retain(|_, consumer| consumer.is_alive(now, self.rules.timeout, is_live));
    }

    /// Returns when to check the queue next: the earliest time at which a consumer can time out or
    /// the queue can expire.
    pub fn next_sweep(&self, now: Instant) -> Instant {
        let ConsumerRules { timeout, expires, .. } = self.rules;
        if self.stored.is_stored {
            return match (self.stored.count, self.stored.reconnect_until_ms, expires) {
                (0, Some(_), _) if self.rules.auto_delete => now,
                (0, _, Some(expires)) => self.last_used + expires,
                _ => now + timeout,
            };
        }
        if self.deleting || (self.has_consumer() && !self.is_labelled) {
            return now;
        }
        let last_seen =
            self.consumers.values().map(|one| if one.waiting > 0 { now } else { one.last_seen });
        if let Some(last_seen) = last_seen.min() {
            return last_seen + timeout;
        }
        if self.had_consumer && (self.rules.exclusive || self.rules.auto_delete) {
            return now;
        }
        let returned = Some(self.started_at + timeout.max(RECONNECT_MIN)).filter(|at| *at > now);
        let expired = expires.map(|expires| self.last_used + expires);
        returned.into_iter().chain(expired).fold(now + timeout, Instant::min)
    }

    /// Cancels the "being deleted" state, because the queue was not deleted after all.
    pub fn cancel_deletion(&mut self) {
        self.deleting = false;
    }

    /// Whether the queue has a consumer.
    pub fn has_consumer(&self) -> bool {
        !self.consumers.is_empty()
    }

    /// Whether the queue is deleted when its consumers leave, but this leader has seen none yet.
    /// The caller must then find out whether an earlier leader saw one.
    pub fn needs_history(&self) -> bool {
        !self.had_consumer && (self.rules.exclusive || self.rules.auto_delete)
    }

    /// Returns the queue's consumer statistics.
    pub fn stats(&self, now: Instant) -> ConsumerStats {
        let breaker = self.breaker.as_ref();
        ConsumerStats {
            consumers: u32::try_from(self.consumers.len()).unwrap_or(u32::MAX),
            active: self.active.clone().or_else(|| self.owner.clone()),
            breaker: breaker.map_or(BreakerState::Off, |breaker| breaker.state(now)),
        }
    }

    pub(crate) fn is_disposable(&self) -> bool {
        self.consumers.is_empty() && !self.rules.watched() && self.breaker.is_none()
    }
}

#[cfg(test)]
mod tests;
