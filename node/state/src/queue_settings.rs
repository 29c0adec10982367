//! Queue settings, with their units, defaults and bounds.

use std::collections::BTreeMap;

use minicbor::{Decode, Encode};

mod backoff;
mod breaker;
mod classes;
mod declaration;
mod labels;
mod scopes;

pub use self::backoff::Backoff;
pub use self::breaker::Breaker;
pub use self::classes::{CLASS_BYTES_MAX, CLASSES_MAX, Retry, is_class};
pub use self::scopes::{LengthCounted, LimitScope, PurgeScope, Scope};
use crate::level::FeatureLevel;
use crate::name::{check_long_name, check_text, validate_queue_name};
use crate::rejection::Rejection;
use crate::settings::UNLIMITED;

/// Maximum lease, queue-wide delay and retry backoff: 7 days.
pub const SPAN_MS_MAX: i64 = 7 * 24 * 3_600_000;
/// Maximum time to live: 10 years.
pub const HORIZON_MS_MAX: i64 = 315_360_000_000;
/// Highest allowed value of the setting `in_flight_max`. Each in-flight message uses about 200
/// bytes of memory.
const IN_FLIGHT_MAX: u32 = 1_000_000;
/// Maximum deduplication window: one day.
const WINDOW_MS_MAX: i64 = 24 * 3_600_000;
/// Maximum of the setting `track_ms`: 30 days.
const TRACK_MS_MAX: i64 = 30 * 24 * 3_600_000;

/// The effective settings of a queue.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct QueueSettings {
    /// The default lease duration (the visibility timeout in SQS), in milliseconds; 1 ms to 7 days.
    #[n(0)]
    pub lease_ms: i64,
    /// The default delay before a message's first delivery, in milliseconds; up to 7 days, and less
    /// than `time_to_live_ms` and `retention_ms`.
    #[n(1)]
    pub delay_ms: i64,
    /// The age at which a message expires, in milliseconds; up to 10 years, -1 = never. An expired
    /// message is dead-lettered, or dropped if there is no dead-letter queue. Must exceed the
    /// delivery delay. With 0, only a consumer that is already waiting can receive the message.
    #[n(2)]
    pub time_to_live_ms: i64,
    /// Maximum number of unsettled messages, excluding those being transferred to another queue; -1
    /// = unlimited.
    #[n(3)]
    pub length_max: i64,
    /// Maximum total size of the unsettled messages in bytes, counted according to `limit_scope`;
    /// -1 = unlimited.
    #[n(4)]
    pub bytes_max: i64,
    /// The policy applied when `length_max` or `bytes_max` is reached.
    #[n(5)]
    pub overflow: Overflow,
    /// The highest message priority; 0 disables priorities.
    #[n(6)]
    pub priority_max: u8,
    /// Whether the messages of each group are delivered in order, one after the other.
    #[n(7)]
    pub fifo: bool,
    /// Whether duplicate sends are detected only by explicit ids, or also by the message body.
    #[n(8)]
    pub deduplication: Deduplication,
    /// Retention of deduplication ids, in milliseconds; 1 ms to 1 day.
    #[n(9)]
    pub deduplication_window_ms: i64,
    /// Number of attempts before a message is dead-lettered, or kept if there is no dead-letter
    /// queue; 0 = unlimited.
    #[n(10)]
    pub attempts_max: u32,
    /// The kind of attempts that count toward `attempts_max`.
    #[n(11)]
    pub attempts_counted: AttemptCounter,
    /// The delay before redelivery after a failed attempt.
    #[n(12)]
    pub backoff: Backoff,
    /// The name of the dead-letter queue.
    #[n(13)]
    pub dead_letter: Option<String>,
    /// Maximum number of messages that are leased or awaiting redelivery; 1 to 1,000,000. Each uses
    /// about 200 bytes of memory.
    #[n(14)]
    pub in_flight_max: u32,
    /// The name of the dead-letter exchange, an alternative to `dead_letter`.
    #[n(28)]
    pub dead_letter_exchange: Option<String>,
    /// The routing key for the dead-letter exchange. `None` uses the message's original routing
    /// key, or this queue's name if the message was sent directly to the queue.
    #[n(29)]
    pub dead_letter_routing_key: Option<String>,
    /// The age at which a message is dropped without being dead-lettered, in milliseconds; up to 10
    /// years, -1 = never. A leased message is dropped when it returns to the queue.
    #[cbor(n(15), with = "crate::codec::unlimited", has_nil)]
    pub retention_ms: i64,
    /// How deliveries are divided among message priorities.
    #[cbor(n(16), with = "crate::codec::unset", has_nil)]
    pub priority_order: PriorityOrder,
    /// Whether to prefer messages whose group has the fewest messages in flight. Not allowed in
    /// FIFO queues.
    #[cbor(n(17), with = "crate::codec::unset", has_nil)]
    pub fair_groups: bool,
    /// Retry policies, keyed by the error category that a consumer reports for a failed message; at
    /// most 16. Other failures use `backoff`.
    #[cbor(n(18), with = "crate::codec::unset", has_nil)]
    pub backoff_classes: BTreeMap<String, Retry>,
    /// Whether only one consumer at a time receives messages, while the others stand by.
    #[cbor(n(20), skip_if = "is_default")]
    pub single_active_consumer: bool,
    /// The idle time after which a polling consumer that holds no lease counts as disconnected, in
    /// milliseconds; 100 ms to 7 days, `None` = 30,000.
    #[n(21)]
    pub consumer_timeout_ms: Option<i64>,
    /// Whether the queue belongs to its first consumer and is deleted when that consumer
    /// disconnects.
    #[cbor(n(22), skip_if = "is_default")]
    pub exclusive: bool,
    /// Whether the queue is deleted when its last consumer disconnects.
    #[cbor(n(23), skip_if = "is_default")]
    pub auto_delete: bool,
    /// The time without consumers or redeclarations after which the queue is deleted, in
    /// milliseconds; 1 ms to 10 years, `None` = never.
    #[n(24)]
    pub expires_ms: Option<i64>,
    /// The circuit breaker, which pauses delivery when too many attempts fail; `None` = disabled.
    #[n(25)]
    pub breaker: Option<Breaker>,
    /// Free-form key-value metadata set by clients. It does not affect the queue's behavior.
    #[cbor(n(30), with = "crate::codec::unset", has_nil)]
    pub labels: BTreeMap<String, String>,
    /// Whether deduplication ids apply to the whole queue or to each message group.
    #[cbor(n(31), with = "crate::codec::unset", has_nil)]
    pub deduplication_scope: Scope,
    /// Maximum messages per second that each node accepts for the queue; 0 = unlimited.
    #[cbor(n(32), with = "crate::codec::unset", has_nil)]
    pub send_rate_max: u32,
    /// Whether `send_rate_max` applies to the whole queue or to each message group.
    #[cbor(n(33), with = "crate::codec::unset", has_nil)]
    pub send_rate_scope: Scope,
    /// Minimum time between two purges, in milliseconds; up to 7 days.
    #[cbor(n(34), with = "crate::codec::unset", has_nil)]
    pub purge_interval_ms: i64,
    /// The messages that a purge removes.
    #[cbor(n(35), with = "crate::codec::unset", has_nil)]
    pub purge_scope: PurgeScope,
    /// Whether leased messages count toward `length_max`.
    #[cbor(n(36), with = "crate::codec::unset", has_nil)]
    pub length_counted: LengthCounted,
    /// Whether a rejected message may be dead-lettered into this same queue.
    #[cbor(n(37), with = "crate::codec::unset", has_nil)]
    pub rejected_may_return: bool,
    /// Priorities below this one count as 0; at most `priority_max`.
    #[cbor(n(38), with = "crate::codec::unset", has_nil)]
    pub priority_min: u8,
    /// The header that supplies the deduplication id of a message without an explicit one.
    #[n(39)]
    pub deduplication_header: Option<String>,
    /// The subject of the schema registry that bodies must match. Enforced by the node that
    /// receives a message.
    #[n(41)]
    pub schema_subject: Option<String>,
    /// The messages and bytes that count toward `length_max` and `bytes_max`.
    #[cbor(n(40), with = "crate::codec::unset", has_nil)]
    pub limit_scope: LimitScope,
    /// How long a message's history is kept after it has left the queue, in milliseconds; 1 second
    /// to 30 days. 0: no history is recorded.
    #[cbor(n(42), with = "crate::codec::unset", has_nil)]
    pub track_ms: i64,
    /// Whether lowering `delay_ms` also shortens the delays of stored messages, as in SQS. Has an
    /// effect only in a FIFO queue.
    #[cbor(n(43), with = "crate::codec::unset", has_nil)]
    pub retroactive_delay: bool,
    /// Whether an AMQP client has put the queue under policies. Clients cannot set it. The change
    /// that sets it [spares](crate::queue::Spared) the stored messages.
    #[cbor(n(44), with = "crate::codec::unset", has_nil)]
    pub is_adopted: bool,
    /// Whether the queue was created from the level [`BACKOFF_FLOOR`](FeatureLevel::BACKOFF_FLOOR)
    /// on. The definitions of earlier queues may imply a constant backoff by naming only its base.
    #[cbor(n(48), with = "crate::codec::unset", has_nil)]
    pub has_explicit_backoff: bool,
}

/// How deliveries are divided among message priorities.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub enum PriorityOrder {
    /// A message is delivered only when no higher-priority message is available.
    #[default]
    #[n(0)]
    Strict,
    /// Each priority with available messages gets deliveries in proportion to its value plus 1.
    #[n(1)]
    Weighted,
}

/// Default of `consumer_timeout_ms`.
const CONSUMER_TIMEOUT_MS: i64 = 30_000;

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The policy for a message that is sent to a full queue. Leased messages are never dropped, so if
/// they alone fill the queue, the new message is rejected under every policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Overflow {
    /// Reject the new message.
    #[n(0)]
    Reject,
    /// Drop the oldest available message of the lowest priority or, if none is available, the
    /// message scheduled for the earliest time.
    #[n(1)]
    DropHead,
    /// Like `DropHead`, but dead-letter the message instead of dropping it.
    #[n(2)]
    DeadLetterHead,
    /// Reject the new message, and dead-letter it if there is a dead-letter queue.
    #[n(3)]
    RejectDeadLetter,
}

impl Overflow {
    /// Whether the policy evicts older messages for a new one.
    pub fn evicts(self) -> bool {
        matches!(self, Self::DropHead | Self::DeadLetterHead)
    }
}

/// The source of the ids that detect duplicate sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Deduplication {
    /// Only messages with an explicit deduplication id are deduplicated.
    #[n(0)]
    Explicit,
    /// Messages without an explicit deduplication id are deduplicated by their body.
    #[n(1)]
    Content,
}

/// The per-message counter that `attempts_max` limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum AttemptCounter {
    /// Every delivery counts.
    #[n(0)]
    Acquired,
    /// Only failures count: a reject, a release as failed, or an expired lease.
    #[n(1)]
    Failed,
}

impl Default for QueueSettings {
    fn default() -> Self {
        Self {
            lease_ms: 30_000,
            delay_ms: 0,
            time_to_live_ms: UNLIMITED,
            length_max: UNLIMITED,
            bytes_max: UNLIMITED,
            overflow: Overflow::Reject,
            priority_max: 0,
            fifo: false,
            deduplication: Deduplication::Explicit,
            deduplication_window_ms: 300_000,
            attempts_max: 0,
            attempts_counted: AttemptCounter::Acquired,
            backoff: Backoff::default(),
            dead_letter: None,
            in_flight_max: 100_000,
            dead_letter_exchange: None,
            dead_letter_routing_key: None,
            retention_ms: UNLIMITED,
            priority_order: PriorityOrder::Strict,
            fair_groups: false,
            backoff_classes: BTreeMap::new(),
            single_active_consumer: false,
            consumer_timeout_ms: None,
            exclusive: false,
            auto_delete: false,
            expires_ms: None,
            breaker: None,
            labels: BTreeMap::new(),
            deduplication_scope: Scope::Queue,
            send_rate_max: 0,
            send_rate_scope: Scope::Queue,
            purge_interval_ms: 0,
            purge_scope: PurgeScope::Waiting,
            length_counted: LengthCounted::All,
            rejected_may_return: false,
            priority_min: 0,
            deduplication_header: None,
            schema_subject: None,
            limit_scope: LimitScope::Stored,
            track_ms: 0,
            retroactive_delay: false,
            is_adopted: false,
            has_explicit_backoff: false,
        }
    }
}

impl QueueSettings {
    /// Returns the effective consumer timeout, in milliseconds.
    pub fn consumer_timeout_ms(&self) -> i64 {
        self.consumer_timeout_ms.unwrap_or(CONSUMER_TIMEOUT_MS)
    }

    /// Returns the effective priority of a message that was sent with priority `sent`.
    pub fn priority(&self, sent: u8) -> u8 {
        if sent < self.priority_min { 0 } else { sent.min(self.priority_max) }
    }

    /// Whether `length_max` or `bytes_max` is set.
    pub fn is_limited(&self) -> bool {
        self.length_max != UNLIMITED || self.bytes_max != UNLIMITED
    }

    /// Whether messages that waiting consumers can take at once are exempt from `length_max` and
    /// `bytes_max`. Always false for a FIFO queue.
    pub fn exempts_demand(&self) -> bool {
        self.limit_scope == LimitScope::Ready && self.is_limited() && !self.fifo
    }

    /// Whether messages can afford to be leased early, which costs an attempt if a node then fails.
    pub fn has_spare_attempts(&self) -> bool {
        self.attempts_max == 0 || self.attempts_max > 3
    }

    /// Whether a gateway may lease messages a few milliseconds before it delivers them, and store
    /// their acknowledgements a few milliseconds late. This is false if that would change which
    /// message is delivered or dropped next, or what a message's history shows.
    pub fn allows_read_ahead(&self) -> bool {
        // Only AMQP's quorum queues set `priority_min`. All of them have priorities, used or not.
        let is_ordered =
            self.fifo || self.fair_groups || self.priority_max > 0 && self.priority_min == 0;
        // A standby consumer would overtake the buffer of an active one that disconnects.
        let is_ordered = is_ordered || self.single_active_consumer;
        let is_restricted =
            self.is_limited() || self.breaker.is_some() || self.in_flight_max < 10_000;
        self.has_spare_attempts() && !is_ordered && !is_restricted && self.track_ms == 0
    }

    /// Whether `length_max` or `bytes_max` can cause a message to be rejected.
    pub fn may_reject(&self) -> bool {
        let always_accepts = self.overflow.evicts() && self.limit_scope == LimitScope::Ready;
        self.is_limited() && !always_accepts
    }

    /// Whether a limit can reject some messages of a batch and accept others.
    pub fn admits_individually(&self) -> bool {
        self.may_reject() || self.send_rate_max > 0
    }

    /// Returns the circuit breaker if it is enabled.
    pub fn breaker(&self) -> Option<Breaker> {
        self.breaker.filter(|breaker| breaker.failure_milli > 0)
    }

    /// Whether the queue may be deleted automatically.
    pub fn is_transient(&self) -> bool {
        self.exclusive || self.auto_delete || self.expires_ms.is_some()
    }

    /// Validates each setting and their combination.
    ///
    /// # Errors
    /// [`Rejection::InvalidArgument`] for the first invalid setting.
    pub fn validate(&self) -> Result<(), Rejection> {
        check_range("lease_ms", self.lease_ms, 1, SPAN_MS_MAX)?;
        check_range("delay_ms", self.delay_ms, 0, SPAN_MS_MAX)?;
        check_range_or_unlimited("time_to_live_ms", self.time_to_live_ms, 0, HORIZON_MS_MAX)?;
        check_range_or_unlimited("length_max", self.length_max, 0, i64::MAX)?;
        // A limit of 0 is invalid if record overhead counts toward it.
        let bytes_min = i64::from(self.limit_scope == LimitScope::Stored);
        check_range_or_unlimited("bytes_max", self.bytes_max, bytes_min, i64::MAX)?;
        check_range("deduplication_window_ms", self.deduplication_window_ms, 1, WINDOW_MS_MAX)?;
        check_range("in_flight_max", i64::from(self.in_flight_max), 1, i64::from(IN_FLIGHT_MAX))?;
        self.backoff.validate("backoff")?;
        classes::validate(&self.backoff_classes)?;
        check_range_or_unlimited("retention_ms", self.retention_ms, 1, HORIZON_MS_MAX)?;
        let spans =
            [("retention_ms", self.retention_ms), ("time_to_live_ms", self.time_to_live_ms)];
        for (name, span) in spans {
            if span != UNLIMITED && self.delay_ms >= span.max(1) {
                let expected = format!("less than {name}, which is {span}");
                return Err(Rejection::invalid("delay_ms", self.delay_ms, &expected));
            }
        }
        if self.fifo && self.fair_groups {
            let expected = "false: a FIFO queue delivers each group in order";
            return Err(Rejection::invalid("fair_groups", "true in a FIFO queue", expected));
        }
        check_range("consumer_timeout_ms", self.consumer_timeout_ms(), 100, SPAN_MS_MAX)?;
        check_range("expires_ms", self.expires_ms.unwrap_or(1), 1, HORIZON_MS_MAX)?;
        check_range("purge_interval_ms", self.purge_interval_ms, 0, SPAN_MS_MAX)?;
        if self.track_ms != 0 && !(1_000..=TRACK_MS_MAX).contains(&self.track_ms) {
            let expected = format!("0 (off), or 1000 to {TRACK_MS_MAX} (30 days)");
            return Err(Rejection::invalid("track_ms", self.track_ms, &expected));
        }
        self.validate_labels()?;
        self.breaker.unwrap_or_default().validate()?;
        if self.fifo && self.priority_max > 0 {
            let value = format!("{} in a FIFO queue", self.priority_max);
            let expected = "0: priorities would break FIFO order";
            return Err(Rejection::invalid("priority_max", value, expected));
        }
        if self.priority_min > self.priority_max {
            let expected = format!("at most priority_max, which is {}", self.priority_max);
            return Err(Rejection::invalid("priority_min", self.priority_min, &expected));
        }
        if let Some(name) = self.deduplication_header.as_ref().filter(|name| name.len() > 255) {
            let value = format!("{} bytes", name.len());
            return Err(Rejection::invalid("deduplication_header", value, "at most 255 bytes"));
        }
        if let Some(subject) = &self.schema_subject {
            check_long_name("setting schema_subject", subject)?;
        }
        self.validate_dead_letter()
    }

    fn validate_dead_letter(&self) -> Result<(), Rejection> {
        if let Some(name) = &self.dead_letter {
            validate_queue_name(name)?;
        }
        if let Some(exchange) = &self.dead_letter_exchange {
            if self.dead_letter.is_some() {
                let expected = "no value when dead_letter is set: set only one of the two";
                return Err(Rejection::invalid("dead_letter_exchange", exchange, expected));
            }
            if exchange.is_empty() {
                let expected = "an exchange name (to name a queue, use dead_letter)";
                return Err(Rejection::invalid("dead_letter_exchange", "empty", expected));
            }
            check_long_name("dead_letter_exchange", exchange)?;
        }
        if let Some(key) = &self.dead_letter_routing_key {
            if self.dead_letter_exchange.is_none() {
                let expected = "no value unless dead_letter_exchange is set";
                return Err(Rejection::invalid("dead_letter_routing_key", key, expected));
            }
            check_text("dead_letter_routing_key", key)?;
        }
        if self.overflow == Overflow::DeadLetterHead && !self.has_dead_letter() {
            let expected = "another policy unless dead_letter or dead_letter_exchange is set";
            return Err(Rejection::invalid("overflow", "dead-letter-head", expected));
        }
        Ok(())
    }

    /// Returns the default settings for a new queue at the given feature level. Existing queues
    /// keep their settings.
    #[must_use]
    pub fn defaults_at(level: FeatureLevel) -> Self {
        let has_explicit_backoff = level >= FeatureLevel::BACKOFF_FLOOR;
        Self { backoff: Backoff::NEW_QUEUE_DEFAULT, has_explicit_backoff, ..Self::default() }
    }

    /// Whether an existing queue's settings match `requested`. A queue without a backoff also
    /// matches a request for the default backoff, which older queues lack.
    #[must_use]
    pub fn satisfies(&self, requested: &Self) -> bool {
        self == requested
            || self.backoff == Backoff::default()
                && requested.backoff == Backoff::NEW_QUEUE_DEFAULT
                && *self == Self { backoff: Backoff::default(), ..requested.clone() }
    }

    /// Whether a dead-letter queue or exchange is set.
    pub fn has_dead_letter(&self) -> bool {
        self.dead_letter.is_some() || self.dead_letter_exchange.is_some()
    }

    /// Checks that an existing queue's settings can be changed to `changed`.
    ///
    /// # Errors
    /// [`Rejection::InvalidArgument`] for a setting that is invalid or cannot be changed.
    pub fn validate_change(&self, changed: &Self) -> Result<(), Rejection> {
        changed.validate()?;
        if self.fifo != changed.fifo {
            let expected =
                format!("{}: this setting cannot be changed; create a new queue", self.fifo);
            return Err(Rejection::invalid("fifo", changed.fifo, &expected));
        }
        if self.exclusive != changed.exclusive {
            let expected =
                format!("{}: this setting cannot be changed; create a new queue", self.exclusive);
            return Err(Rejection::invalid("exclusive", changed.exclusive, &expected));
        }
        if changed.priority_max < self.priority_max {
            let expected =
                format!("at least {}: stored messages may have that priority", self.priority_max);
            return Err(Rejection::invalid("priority_max", changed.priority_max, &expected));
        }
        Ok(())
    }
}

pub(super) fn check_range(field: &str, value: i64, min: i64, max: i64) -> Result<(), Rejection> {
    if (min..=max).contains(&value) {
        Ok(())
    } else {
        Err(Rejection::invalid(field, value, &format!("{min} to {max}")))
    }
}

fn check_range_or_unlimited(field: &str, value: i64, min: i64, max: i64) -> Result<(), Rejection> {
    if value == UNLIMITED || (min..=max).contains(&value) {
        Ok(())
    } else {
        Err(Rejection::invalid(field, value, &format!("{min} to {max}, or -1 for no limit")))
    }
}

#[cfg(test)]
mod tests;
