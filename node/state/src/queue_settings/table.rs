//! The table of queue settings. `CONTRIBUTING.md` has the steps to add one.
//!
//! The first paragraph of a doc comment appears in the console, and in `--help` unless the entry
//! has a `help`. The manual shows the whole comment.

use std::collections::BTreeMap;

use minicbor::{Decode, Encode};

use super::backoff::{EXPONENT_MAX, Factor};
use super::declare::declare;
use super::{
    AttemptCounter, Backoff, Breaker, CONSUMER_TIMEOUT_MS, Deduplication, HORIZON_MS_MAX,
    LengthCounted, LimitScope, Overflow, PriorityOrder, PurgeScope, Retry, SPAN_MS_MAX, Scope,
    TRACK_MS_MAX, breaker,
};
use crate::settings::UNLIMITED;
use crate::settings::format::{FLAG, Integer, Keywords, Limit, Optional, Share, Text};
use crate::settings::row::{Field, Row};

const DAY_MS: i64 = 24 * 3_600_000;
const U32_MAX: i64 = u32::MAX as i64;
const SCOPE: Keywords<Scope> = Keywords(&[("queue", Scope::Queue), ("group", Scope::Group)]);

declare! {
    settings {
        /// The time to settle a message before it is delivered again.
        ///
        /// A consumer can request another duration. SQS calls it the visibility timeout.
        #[cbor(n(0))]
        lease_ms: i64 = 30_000 => {
            format: Integer(1, SPAN_MS_MAX),
            help: "lease duration of a received message (default {default})",
        }
        /// The delay before the first delivery.
        ///
        /// A message can set its own. Must be less than `time_to_live_ms` and `retention_ms`.
        #[cbor(n(1))]
        delay_ms: i64 = 0 => {
            format: Integer(0, SPAN_MS_MAX),
            help: "delay before a message's first delivery (default {default})",
        }
        /// Older messages are dead-lettered.
        ///
        /// Without a dead-letter queue, they are dropped. With 0, only a consumer that is already
        /// waiting can receive a message.
        #[cbor(n(2))]
        time_to_live_ms: i64 = UNLIMITED => {
            format: Limit(0, HORIZON_MS_MAX),
            help: "dead-letter or drop messages older than this; -1: never (default); 0: deliver \
                   only to consumers that are already waiting",
        }
        /// The most messages that the queue holds; see `overflow`.
        ///
        /// All unsettled messages count, except those being transferred to another queue.
        #[cbor(n(3))]
        length_max: i64 = UNLIMITED => {
            format: Limit(0, i64::MAX),
            help: "maximum number of messages in the queue; -1: unlimited (default)",
        }
        /// The most bytes that the queue holds.
        ///
        /// `limit_scope` selects the bytes that count. The value 0 needs `limit_scope=ready`.
        #[cbor(n(4))]
        bytes_max: i64 = UNLIMITED => {
            format: Limit(0, i64::MAX),
            help: "maximum total size of the messages; -1: unlimited (default)",
        }
        /// Whether a full queue refuses the new message or removes the oldest.
        ///
        /// `dead-letter-head` needs `dead_letter` or `dead_letter_exchange`.
        #[cbor(n(5))]
        overflow: Overflow = Overflow::Reject => {
            format: Keywords(&[
                ("reject", Overflow::Reject),
                ("drop-head", Overflow::DropHead),
                ("dead-letter-head", Overflow::DeadLetterHead),
                ("reject-dead-letter", Overflow::RejectDeadLetter),
            ]),
            help: "reject (default) | drop-head | dead-letter-head | reject-dead-letter",
        }
        /// The highest priority, up to 255; 0 disables priorities.
        ///
        /// It cannot be lowered, and must be 0 in a FIFO queue.
        #[cbor(n(6))]
        priority_max: u8 = 0 => {
            format: Integer(0, 255),
            help: "highest message priority, up to 255 (default {default})",
        }
        /// Delivers each group in order. Fixed at creation.
        #[cbor(n(7))]
        fifo: bool = false => {
            format: FLAG,
            is_fixed: true,
            help: "true: deliver each message group in order (default {default})",
        }
        /// With `content`, the body is the default deduplication id.
        #[cbor(n(8))]
        deduplication: Deduplication = Deduplication::Explicit => {
            format: Keywords(&[
                ("explicit", Deduplication::Explicit),
                ("content", Deduplication::Content),
            ]),
            help: "explicit (default) | content: use the body as the id if a message has none",
        }
        /// How long ids are remembered, up to a day.
        #[cbor(n(9))]
        deduplication_window_ms: i64 = 300_000 => {
            format: Integer(1, DAY_MS),
            help: "time for which deduplication ids are retained (default {default})",
        }
        /// Attempts before a message is dead-lettered; 0 is unlimited.
        ///
        /// Without a dead-letter queue, the message is kept.
        #[cbor(n(10))]
        attempts_max: u32 = 0 => {
            format: Integer(0, U32_MAX),
            help: "attempts before a message is dead-lettered or kept; 0: unlimited (default)",
        }
        /// The attempts that `attempts_max` counts.
        #[cbor(n(11))]
        attempts_counted: AttemptCounter = AttemptCounter::Acquired => {
            format: Keywords(&[
                ("deliveries", AttemptCounter::Acquired),
                ("failures", AttemptCounter::Failed),
            ]),
            help: "deliveries (default) | failures",
        }
        /// The queue for rejected and expired messages.
        ///
        /// Without one, a rejected message is kept, and an expired one is dropped.
        #[cbor(n(13))]
        dead_letter: Option<String> = None => {
            format: Text,
            help: "dead-letter queue for messages that cannot be delivered",
        }
        /// The most messages that are leased at one time.
        ///
        /// Messages that await redelivery count too. Each uses about 200 bytes of memory.
        #[cbor(n(14))]
        in_flight_max: u32 = 100_000 => {
            format: Integer(1, 1_000_000),
            help: "maximum number of leased messages (default {default})",
        }
        /// Older messages are dropped, not dead-lettered.
        ///
        /// A leased message is dropped when it returns to the queue.
        #[cbor(n(15), with = "crate::codec::unlimited", has_nil)]
        retention_ms: i64 = UNLIMITED => {
            format: Limit(1, HORIZON_MS_MAX),
            help: "drop messages older than this, without dead-lettering; -1: never (default)",
        }
        /// With `weighted`, low priorities get a share of the deliveries.
        #[cbor(n(16), with = "crate::codec::unset", has_nil)]
        priority_order: PriorityOrder = PriorityOrder::Strict => {
            format: Keywords(&[
                ("strict", PriorityOrder::Strict),
                ("weighted", PriorityOrder::Weighted),
            ]),
            help: "strict (default) | weighted: priority p gets p + 1 shares of the deliveries",
        }
        /// Prefers the group with the fewest leased messages. Not with `fifo`.
        #[cbor(n(17), with = "crate::codec::unset", has_nil)]
        fair_groups: bool = false => {
            format: FLAG,
            help: "true: serve the message group with the fewest leased messages first (default \
                   {default}); cannot be combined with fifo",
        }
        /// Only one consumer receives at a time.
        #[cbor(n(20), skip_if = "is_default")]
        single_active_consumer: bool = false => {
            format: FLAG,
            help: "true: deliver to only one consumer at a time (default {default})",
        }
        /// An idle polling consumer is removed after this time.
        ///
        /// A consumer that holds a lease is not idle.
        #[cbor(n(21))]
        consumer_timeout_ms: Option<i64> = None => {
            format: Optional { min: 100, max: SPAN_MS_MAX, none: CONSUMER_TIMEOUT_MS },
            help: "remove a consumer without leases after this idle time (default {default})",
        }
        /// Belongs to its first consumer, and is deleted with it. Fixed at creation.
        #[cbor(n(22), skip_if = "is_default")]
        exclusive: bool = false => {
            format: FLAG,
            is_fixed: true,
            help: "true: owned by its first consumer and deleted when it leaves \
                   (default {default})",
        }
        /// Deletes the queue when its last consumer disconnects.
        #[cbor(n(23), skip_if = "is_default")]
        auto_delete: bool = false => {
            format: FLAG,
            help: "true: delete the queue when its last consumer leaves (default {default})",
        }
        /// Deletes the queue after this time without a consumer.
        ///
        /// Declaring the queue again restarts the time.
        #[cbor(n(24))]
        expires_ms: Option<i64> = None => {
            format: Optional { min: 1, max: HORIZON_MS_MAX, none: UNLIMITED },
            help: "delete the queue after it is unused for this long; -1: never (default)",
        }
        /// Routes dead letters, instead of `dead_letter`.
        #[cbor(n(28))]
        dead_letter_exchange: Option<String> = None => {
            format: Text,
            help: "exchange that routes dead letters instead, and their key (default: unchanged)",
        }
        /// Replaces the routing keys of dead letters.
        ///
        /// Needs `dead_letter_exchange`. By default, a message keeps its routing key, or gets this
        /// queue's name if it was sent directly to the queue.
        #[cbor(n(29))]
        dead_letter_routing_key: Option<String> = None => {
            format: Text,
        }
        /// Where deduplication ids are compared.
        #[cbor(n(31), with = "crate::codec::unset", has_nil)]
        deduplication_scope: Scope = Scope::Queue => {
            format: SCOPE,
            help: "queue (default) | group: compare ids only within a message group",
        }
        /// Messages per second that each node accepts; 0 is unlimited.
        #[cbor(n(32), with = "crate::codec::unset", has_nil)]
        send_rate_max: u32 = 0 => {
            format: Integer(0, U32_MAX),
            help: "maximum messages per second that each node accepts; 0: unlimited (default)",
        }
        /// The scope of `send_rate_max`.
        #[cbor(n(33), with = "crate::codec::unset", has_nil)]
        send_rate_scope: Scope = Scope::Queue => {
            format: SCOPE,
            help: "queue (default) | group: send_rate_max applies to each message group",
        }
        /// The least time between two purges.
        #[cbor(n(34), with = "crate::codec::unset", has_nil)]
        purge_interval_ms: i64 = 0 => {
            format: Integer(0, SPAN_MS_MAX),
            help: "minimum time between two purges (default {default})",
        }
        /// With `all`, a purge also removes leased messages.
        ///
        /// It then removes the deduplication ids too.
        #[cbor(n(35), with = "crate::codec::unset", has_nil)]
        purge_scope: PurgeScope = PurgeScope::Waiting => {
            format: Keywords(&[("waiting", PurgeScope::Waiting), ("all", PurgeScope::All)]),
            help: "waiting (default) | all: also purge leased messages and deduplication ids",
        }
        /// With `waiting`, `length_max` ignores leased messages.
        #[cbor(n(36), with = "crate::codec::unset", has_nil)]
        length_counted: LengthCounted = LengthCounted::All => {
            format: Keywords(&[("all", LengthCounted::All), ("waiting", LengthCounted::Waiting)]),
            help: "all (default) | waiting: leased messages do not count toward length_max",
        }
        /// The exchange may route a rejected message back to this queue.
        #[cbor(n(37), with = "crate::codec::unset", has_nil)]
        rejected_may_return: bool = false => {
            format: FLAG,
            help: "true: rejected messages may be dead-lettered to this queue (default {default})",
        }
        /// Lower priorities count as 0.
        ///
        /// At most `priority_max`.
        #[cbor(n(38), with = "crate::codec::unset", has_nil)]
        priority_min: u8 = 0 => {
            format: Integer(0, 255),
            help: "priorities below this count as 0 (default {default})",
        }
        /// The header that has the default deduplication id.
        #[cbor(n(39))]
        deduplication_header: Option<String> = None => {
            format: Text,
            help: "header to use as the deduplication id if a message has none",
        }
        /// With `ready`, limits count only waiting messages and their bodies.
        #[cbor(n(40), with = "crate::codec::unset", has_nil)]
        limit_scope: LimitScope = LimitScope::Stored => {
            format: Keywords(&[("stored", LimitScope::Stored), ("ready", LimitScope::Ready)]),
            help: "stored (default) | ready: as in RabbitMQ, both limits count only bodies, and no \
                   messages that are leased or that a waiting consumer can take",
        }
        /// Bodies that do not match this subject are refused.
        ///
        /// The node that receives a message checks it against the schema registry.
        #[cbor(n(41))]
        schema_subject: Option<String> = None => {
            format: Text,
            help: "refuse bodies that do not match this subject, see `kontiki schema`",
        }
        /// How long the history of a message is kept; 0 records none.
        ///
        /// The time starts when the message leaves the queue. Other values are at least a second.
        #[cbor(n(42), with = "crate::codec::unset", has_nil)]
        track_ms: i64 = 0 => {
            format: Integer(0, TRACK_MS_MAX),
            help: "record each message's history for `kontiki where`, and keep it this long after \
                   the message has left; 1s to 30d; 0: off (default), which deletes the history",
        }
        /// In a FIFO queue, a lower `delay_ms` also applies to stored messages.
        #[cbor(n(43), with = "crate::codec::unset", has_nil)]
        retroactive_delay: bool = false => {
            format: FLAG,
            help: "true: lowering a FIFO queue's delay_ms affects stored messages \
                   (default {default})",
        }
    }

    parts {
        /// The delay after the first failure. No delay is shorter.
        backoff_base_ms: i64 => {
            get: |queue| queue.backoff.base_ms,
            set: |queue, value| queue.backoff.base_ms = value,
            format: Integer(0, SPAN_MS_MAX),
            help: "redelivery delay after a failure (default: {default} ms, doubling up to 1 \
                   minute); never below the base; factor 1: constant; base 0: no delay",
        }
        /// Multiplies the delay after each further failure.
        backoff_factor: u32 => {
            get: |queue| queue.backoff.factor_milli,
            set: |queue, value| queue.backoff.factor_milli = value,
            format: Factor,
        }
        /// The power of the factor at the first failure.
        backoff_first_exponent: u8 => {
            get: |queue| queue.backoff.first_exponent,
            set: |queue, value| queue.backoff.first_exponent = value,
            format: Integer(0, EXPONENT_MAX),
        }
        /// The share, 0 to 1, by which the delay varies at random.
        backoff_jitter: u16 => {
            get: |queue| queue.backoff.jitter_milli,
            set: |queue, value| queue.backoff.jitter_milli = value,
            format: Share,
        }
        /// The longest delay after a failure; 0 is 7 days.
        backoff_max_ms: i64 => {
            get: |queue| queue.backoff.max_ms,
            set: |queue, value| queue.backoff.max_ms = value,
            format: Integer(0, SPAN_MS_MAX),
        }
        /// The share of failures, up to 1, that pauses delivery; 0 never does.
        breaker_failure_rate: u16 => {
            get: |queue| queue.breaker.unwrap_or_default().failure_milli,
            set: |queue, value| queue.change_breaker(|it| it.failure_milli = value),
            format: Share,
            help: "circuit breaker: pause delivery if too many deliveries fail (default: off)",
        }
        /// The period in which the circuit breaker counts failures.
        breaker_window_ms: i64 => {
            get: |queue| queue.breaker.unwrap_or_default().window_ms,
            set: |queue, value| queue.change_breaker(|it| it.window_ms = value),
            format: Integer(1, breaker::WINDOW_MS_MAX),
        }
        /// The breaker stays closed below this many attempts.
        breaker_min_attempts: u32 => {
            get: |queue| queue.breaker.unwrap_or_default().min_attempts,
            set: |queue, value| queue.change_breaker(|it| it.min_attempts = value),
            format: Integer(1, breaker::ATTEMPTS_MAX),
        }
        /// How long an open breaker pauses delivery.
        breaker_open_ms: i64 => {
            get: |queue| queue.breaker.unwrap_or_default().open_ms,
            set: |queue, value| queue.change_breaker(|it| it.open_ms = value),
            format: Integer(1, SPAN_MS_MAX),
        }
        /// The acknowledgments that close the breaker again.
        breaker_half_open_probes: u32 => {
            get: |queue| queue.breaker.unwrap_or_default().half_open_probes,
            set: |queue, value| queue.change_breaker(|it| it.half_open_probes = value),
            format: Integer(1, breaker::PROBES_MAX),
        }
    }

    other_fields {
        /// The delay before redelivery after a failed attempt.
        #[cbor(n(12))]
        backoff: Backoff = Backoff::default();
        /// Retry policies, keyed by the error class that a consumer reports for a failed message;
        /// at most 16. Other failures use `backoff`.
        #[cbor(n(18), with = "crate::codec::unset", has_nil)]
        backoff_classes: BTreeMap<String, Retry> = BTreeMap::new();
        /// The circuit breaker, which pauses delivery when too many attempts fail; `None` =
        /// disabled.
        #[cbor(n(25))]
        breaker: Option<Breaker> = None;
        /// Free-form key-value metadata set by clients. It does not affect the queue's behavior.
        #[cbor(n(30), with = "crate::codec::unset", has_nil)]
        labels: BTreeMap<String, String> = BTreeMap::new();
        /// Whether an AMQP client has put the queue under policies. Clients cannot set it. The
        /// change that sets it [spares](crate::queue::Spared) the stored messages.
        #[cbor(n(44), with = "crate::codec::unset", has_nil)]
        is_adopted: bool = false;
        /// Whether the queue was created from the level
        /// [`BACKOFF_FLOOR`](crate::level::FeatureLevel::BACKOFF_FLOOR) on. The definitions of
        /// earlier queues may imply a constant backoff by naming only its base.
        #[cbor(n(48), with = "crate::codec::unset", has_nil)]
        has_explicit_backoff: bool = false;
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
