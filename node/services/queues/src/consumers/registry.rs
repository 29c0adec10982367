//! The recent requests of a queue's consumers, which tell its leader when a consumer or the queue
//! has been idle for too long. A new leader starts with none, and restarts all timers.
//!
//! Memory: about 100 bytes per consumer, at most [`CONSUMERS_MAX`] per queue.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::Error;
use kontiki_state::queue::{ConsumerSummary, QueueSettings, QueueState, Totals};
use tokio::time::Instant;

use crate::consumers::breaker::{Breaker, BreakerState, millis};

/// Maximum number of tracked consumers per queue.
pub const CONSUMERS_MAX: usize = 16_384;
/// Minimum time that consumers have to reconnect to a new leader.
pub const RECONNECT_MIN: Duration = Duration::from_secs(10);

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
            single_active: settings.single_active_consumer,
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
    /// Number of pending receives.
    waiting: usize,
    /// Time of the consumer's last request or response.
    last_seen: Instant,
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
    /// Since when consumers without a stored row have had time to reconnect.
    started_at: Instant,
    pub(crate) rules: ConsumerRules,
    consumers: HashMap<Arc<str>, Consumer>,
    /// Consumers that unregistered while their receive requests were still waiting.
    detached: Vec<Arc<str>>,
    /// Whether a client has received messages without registering as a consumer.
    had_unregistered: bool,
    last_used: Instant,
    breaker: Option<Breaker>,
    /// The queue's stored consumers, as last observed.
    stored: ConsumerSummary,
}

impl ConsumerRegistry {
    pub(crate) fn new(term: u64, now: Instant) -> Self {
        Self {
            term,
            started_at: now,
            rules: ConsumerRules::of(&QueueSettings::default()),
            consumers: HashMap::new(),
            detached: Vec::new(),
            had_unregistered: false,
            last_used: now,
            breaker: None,
            stored: ConsumerSummary::default(),
        }
    }

    /// Applies the queue's current settings.
    pub(crate) fn apply_settings(&mut self, settings: &QueueSettings) {
        self.rules = ConsumerRules::of(settings);
        let known = self.breaker.as_ref().map(Breaker::settings);
        if known != settings.breaker() {
            self.breaker = settings.breaker().map(Breaker::new);
        }
    }

    /// Records the queue's current state.
    pub fn observe(&mut self, now: Instant, state: &QueueState) {
        if state.consumers.count > 0 || state.consumers.revision != self.stored.revision {
            self.last_used = now;
        }
        self.stored = state.consumers;
    }

    /// Returns the time of a consumer's last request or response; `now` if a receive is pending.
    pub fn last_seen(&self, now: Instant, id: &str) -> Option<Instant> {
        self.consumers.get(id).map(|one| if one.waiting > 0 { now } else { one.last_seen })
    }

    /// Records the arrival of a consumer's receive. Fails if the queue has too many consumers.
    pub fn register(&mut self, now: Instant, id: &Arc<str>) -> Result<(), Error> {
        self.last_used = now;
        let full = self.consumers.len() >= CONSUMERS_MAX;
        if full && !self.consumers.contains_key(id) {
            if self.rules.watched() {
                return Err(Error::throttled("consumers per queue", CONSUMERS_MAX, 1_000));
            }
            return Ok(());
        }
        let new = Consumer { waiting: 0, last_seen: now };
        let consumer = self.consumers.entry(Arc::clone(id)).or_insert(new);
        consumer.last_seen = now;
        consumer.waiting += 1;
        Ok(())
    }

    /// Records a receive by a client that does not register as a consumer.
    pub fn record_unregistered(&mut self, now: Instant) {
        self.last_used = now;
        self.had_unregistered = true;
    }

    /// Records that a consumer's receive has completed.
    pub fn complete_receive(&mut self, now: Instant, id: &str) {
        let Some(consumer) = self.consumers.get_mut(id) else { return };
        consumer.waiting = consumer.waiting.saturating_sub(1);
        consumer.last_seen = now;
        self.last_used = now;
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

    /// Decides how many messages the circuit breaker lets through.
    pub fn plan(&mut self, now: Instant, totals: &Totals) -> DeliveryPlan {
        let mut plan = DeliveryPlan::default();
        if let Some(breaker) = &mut self.breaker {
            (plan.at_most, plan.recheck_at) = breaker.update(now, totals);
        }
        plan
    }

    /// Evicts timed-out consumers, and returns a reason if the queue must be deleted. `apply`
    /// closes it when its last consumer leaves, so only timeouts remain. `time_ms` is the shard's
    /// time, and `label` is the value of the queue's [`CONSUMED_LABEL`](crate::CONSUMED_LABEL).
    pub fn sweep(
        &mut self,
        now: Instant,
        time_ms: i64,
        state: &QueueState,
        label: Option<bool>,
    ) -> Option<DeleteReason> {
        self.observe(now, state);
        self.evict(now);
        let ConsumerRules { exclusive, auto_delete, timeout, expires, .. } = self.rules;
        let ConsumerSummary { is_stored, count, reconnect_until_ms, .. } = self.stored;
        // An old queue has no rows for the consumers that it had before it was adopted.
        let has_unknown = !is_stored && state.leased > 0;
        if has_unknown {
            (self.started_at, self.last_used) = (now, now);
        }
        let may_reconnect = now < self.started_at + timeout.max(RECONNECT_MIN);
        // The stored deadline may have passed while the whole cluster was down.
        let is_awaited = reconnect_until_ms.is_some_and(|it| time_ms < it || may_reconnect);
        // A receive without an id has no row if it began before the settings were changed.
        let has_anonymous = self.consumers.get("").is_some_and(|it| it.waiting > 0);
        let is_abandoned = !is_stored
            && !may_reconnect
            && label.unwrap_or(!self.had_unregistered && state.totals.acquired > 0);
        if count > 0 || is_awaited || has_anonymous || has_unknown {
            None
        } else if exclusive && is_abandoned {
            Some(DeleteReason::OwnerLeft)
        } else if auto_delete && (is_abandoned || reconnect_until_ms.is_some()) {
            Some(DeleteReason::LastConsumerLeft)
        } else {
            expires.is_some_and(|it| now >= self.last_used + it).then_some(DeleteReason::Unused)
        }
    }

    pub(crate) fn evict(&mut self, now: Instant) {
        let timeout = self.rules.timeout;
        self.consumers.retain(|_, it| it.waiting > 0 || now < it.last_seen + timeout);
    }

    /// Returns when to check the queue next: the earliest time at which a consumer can time out or
    /// the queue can expire.
    pub fn next_sweep(&self, now: Instant) -> Instant {
        match (self.stored.count, self.stored.reconnect_until_ms, self.rules.expires) {
            (0, Some(_), _) if self.rules.auto_delete => now,
            (0, _, Some(expires)) => self.last_used + expires,
            _ => now + self.rules.timeout,
        }
    }

    /// Whether the queue has a consumer.
    pub fn has_consumer(&self) -> bool {
        !self.consumers.is_empty()
    }

    /// Returns the state of the queue's circuit breaker.
    pub fn breaker_state(&self, now: Instant) -> BreakerState {
        self.breaker.as_ref().map_or(BreakerState::Off, |breaker| breaker.state(now))
    }

    pub(crate) fn is_disposable(&self) -> bool {
        self.consumers.is_empty() && !self.rules.watched() && self.breaker.is_none()
    }
}

#[cfg(test)]
mod tests;
