//! Queue settings: the rules between them, and the behavior that follows from several of them.
//! `table` declares each setting, with its default and range.

use minicbor::{Decode, Encode};

mod backoff;
mod breaker;
mod classes;
mod declaration;
mod declare;
mod labels;
mod scopes;
mod table;

pub use self::backoff::Backoff;
pub use self::breaker::Breaker;
pub use self::classes::{CLASS_BYTES_MAX, CLASSES_MAX, Retry, is_class};
pub use self::scopes::{LengthCounted, LimitScope, PurgeScope, Scope};
pub use self::table::QueueSettings;
use crate::level::FeatureLevel;
use crate::name::{check_long_name, check_text, validate_queue_name};
use crate::rejection::Rejection;
use crate::settings::{Range, Row, UNLIMITED};

/// Maximum lease, queue-wide delay and retry backoff: 7 days.
pub const SPAN_MS_MAX: i64 = 7 * 24 * 3_600_000;
/// Maximum time to live: 10 years.
pub const HORIZON_MS_MAX: i64 = 315_360_000_000;
/// Maximum of the setting `track_ms`: 30 days.
const TRACK_MS_MAX: i64 = 30 * 24 * 3_600_000;
/// Default of `consumer_timeout_ms`.
const CONSUMER_TIMEOUT_MS: i64 = 30_000;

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

impl QueueSettings {
    /// Returns the declarations of the settings that have a fixed name.
    pub fn rows() -> &'static [Row<Self>] {
        table::ROWS
    }

    /// Returns the declaration of the setting `name`.
    pub fn row(name: &str) -> Option<&'static Row<Self>> {
        Self::rows().iter().find(|row| row.name == name)
    }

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
        self.validate_in_order()?;
        Self::rows().iter().try_for_each(|row| self.check_row(row))
    }

    /// Checks the rules between settings. Replicas of all releases must reject a command with the
    /// same error, so some ranges are checked here too, and the order must not change. Add a new
    /// rule at the end; a new range needs no entry.
    fn validate_in_order(&self) -> Result<(), Rejection> {
        self.check_rows(&["lease_ms", "delay_ms", "time_to_live_ms", "length_max"])?;
        // A limit of 0 is invalid if record overhead counts toward it.
        let bytes_min = i64::from(self.limit_scope == LimitScope::Stored);
        let bytes = Range::new(bytes_min, i64::MAX).or_unlimited();
        bytes.check(self.bytes_max).map_err(|error| error.rejection("bytes_max"))?;
        self.check_rows(&["deduplication_window_ms", "in_flight_max"])?;
        self.backoff.validate("backoff")?;
        classes::validate(&self.backoff_classes)?;
        self.check_rows(&["retention_ms"])?;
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
        self.check_rows(&["consumer_timeout_ms", "expires_ms", "purge_interval_ms"])?;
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
        self.validate_dead_letter()?;
        Ok(())
    }

    fn check_rows(&self, names: &[&str]) -> Result<(), Rejection> {
        for name in names {
            self.check_row(Self::row(name).expect("the table has this setting"))?;
        }
        Ok(())
    }

    fn check_row(&self, row: &Row<Self>) -> Result<(), Rejection> {
        row.field.check(self).map_err(|error| error.rejection(row.name))
    }

    /// Checks that a cluster at `level` can have a queue with these settings.
    pub(crate) fn check_level(&self, level: FeatureLevel) -> Result<(), Rejection> {
        self.check_legacy_level(level)?;
        Self::rows().iter().try_for_each(|row| self.check_row_level(row, level))
    }

    /// Below the level of a setting, only its default is allowed: older nodes would ignore it.
    fn check_row_level(&self, row: &Row<Self>, level: FeatureLevel) -> Result<(), Rejection> {
        let is_newer = row.level != FeatureLevel::OLDEST && level < row.level;
        if is_newer && row.show(self) != row.show(&Self::default()) {
            level.require(row.level, format_args!("this value of {}", row.name))?;
        }
        Ok(())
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
    pub fn defaults_at(level: FeatureLevel) -> Self {
        let has_explicit_backoff = level >= FeatureLevel::BACKOFF_FLOOR;
        Self { backoff: Backoff::NEW_QUEUE_DEFAULT, has_explicit_backoff, ..Self::default() }
    }

    /// Whether an existing queue's settings match `requested`. A queue without a backoff also
    /// matches a request for the default backoff, which older queues lack.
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
        for row in Self::rows().iter().filter(|row| row.is_fixed) {
            let (old, new) = (row.show(self), row.show(changed));
            if old != new {
                let expected = format!("{old}: this setting cannot be changed; create a new queue");
                return Err(Rejection::invalid(row.name, new, &expected));
            }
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
    Range::new(min, max).check(value).map_err(|error| error.rejection(field))
}

#[cfg(test)]
mod tests;
