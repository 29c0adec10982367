//! Validation and comparison of known queue arguments. Unknown arguments are stored but have no
//! effect.

use kontiki_broker::HIDDEN;
use serde_json::Value;

use super::tables::text;
use super::{AmqpError, Arguments, QueueType, VirtualHost};

const TEN_YEARS_MS: i64 = 315_360_000_000;
const DAY_MS: i64 = 86_400_000;
const WEEK_MS: i64 = 7 * DAY_MS;

/// The valid values of an argument.
#[derive(Clone, Copy)]
pub(super) enum ArgumentType {
    Integer(i64, i64),
    OneOf(&'static [&'static str]),
    Name,
    Flag,
    Age,
}

/// The queue types that accept an argument.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AppliesTo {
    Queues,
    Streams,
    Both,
}

/// Known arguments, without the `x-` prefix, as they appear in policies.
const KNOWN: &[(&str, AppliesTo, ArgumentType)] = &[
    ("consumer-disconnected-timeout", AppliesTo::Queues, ArgumentType::Integer(0, WEEK_MS)),
    ("consumer-timeout", AppliesTo::Both, ArgumentType::Integer(1, TEN_YEARS_MS)),
    ("dead-letter-exchange", AppliesTo::Queues, ArgumentType::Name),
    ("dead-letter-routing-key", AppliesTo::Queues, ArgumentType::Name),
    (
        "dead-letter-strategy",
        AppliesTo::Queues,
        ArgumentType::OneOf(&["at-most-once", "at-least-once"]),
    ),
    ("deduplicate-by", AppliesTo::Queues, ArgumentType::Name),
    ("deduplication-window", AppliesTo::Queues, ArgumentType::Integer(1, DAY_MS)),
    ("delayed-retry-max", AppliesTo::Queues, ArgumentType::Integer(0, WEEK_MS)),
    ("delayed-retry-min", AppliesTo::Queues, ArgumentType::Integer(0, WEEK_MS)),
    (
        "delayed-retry-type",
        AppliesTo::Queues,
        ArgumentType::OneOf(&["disabled", "all", "failed", "returned"]),
    ),
    ("delivery-limit", AppliesTo::Queues, ArgumentType::Integer(-1, i32::MAX as i64)),
    ("expires", AppliesTo::Queues, ArgumentType::Integer(1, TEN_YEARS_MS)),
    ("initial-cluster-size", AppliesTo::Both, ArgumentType::Integer(1, i64::MAX)),
    ("max-age", AppliesTo::Streams, ArgumentType::Age),
    ("max-length", AppliesTo::Queues, ArgumentType::Integer(0, i64::MAX)),
    ("max-length-bytes", AppliesTo::Both, ArgumentType::Integer(0, i64::MAX)),
    ("max-priority", AppliesTo::Queues, ArgumentType::Integer(0, 255)),
    ("message-ttl", AppliesTo::Queues, ArgumentType::Integer(0, TEN_YEARS_MS)),
    (
        "overflow",
        AppliesTo::Queues,
        ArgumentType::OneOf(&["drop-head", "reject-publish", "reject-publish-dlx"]),
    ),
    ("priority-mode", AppliesTo::Queues, ArgumentType::OneOf(&["strict", "weighted"])),
    ("queue-leader-locator", AppliesTo::Both, ArgumentType::Name),
    ("queue-mode", AppliesTo::Queues, ArgumentType::OneOf(&["default", "lazy"])),
    ("queue-version", AppliesTo::Queues, ArgumentType::Integer(1, 2)),
    ("quorum-initial-group-size", AppliesTo::Queues, ArgumentType::Integer(0, i64::MAX)),
    ("single-active-consumer", AppliesTo::Queues, ArgumentType::Flag),
    ("stream-filter-size-bytes", AppliesTo::Streams, ArgumentType::Integer(16, 255)),
    ("stream-max-segment-size-bytes", AppliesTo::Streams, ArgumentType::Integer(0, i64::MAX)),
];

impl ArgumentType {
    /// Returns the type of a known argument.
    pub(super) fn of(key: &str) -> Option<Self> {
        KNOWN.iter().find(|(known, ..)| *known == key).map(|(.., argument_type)| *argument_type)
    }

    /// Validates a value. The error describes what was expected.
    pub(super) fn check(self, value: &Value) -> Result<(), String> {
        let word = value.as_str();
        let (is_valid, expected) = match self {
            Self::Integer(low, high) => (
                value.as_i64().is_some_and(|number| (low..=high).contains(&number)),
                format!("an integer from {low} to {high}"),
            ),
            Self::OneOf(words) => {
                (word.is_some_and(|word| words.contains(&word)), words.join(" or "))
            }
            // Storing a redacted name would send messages to a destination that does not exist.
            Self::Name if word == Some(HIDDEN) => (false, "the actual name".to_owned()),
            Self::Name => (
                word.is_some_and(|word| word.len() <= 255 && !word.contains(char::is_control)),
                "a name of at most 255 bytes".to_owned(),
            ),
            Self::Flag => (value.is_boolean(), "a boolean".to_owned()),
            Self::Age => (
                word.and_then(age_ms).is_some(),
                "a number followed by Y, M, D, h, m or s".to_owned(),
            ),
        };
        if is_valid { Ok(()) } else { Err(format!("expected {expected}, received {value}")) }
    }
}

/// Parses an age such as `7D` into milliseconds.
pub(crate) fn age_ms(age: &str) -> Option<i64> {
    let units =
        [('Y', 31_536_000), ('M', 2_592_000), ('D', 86_400), ('h', 3_600), ('m', 60), ('s', 1)];
    units.into_iter().find_map(|(unit, seconds)| {
        let count: u32 = age.strip_suffix(unit)?.parse().ok().filter(|count| *count > 0)?;
        i64::from(count).checked_mul(seconds * 1_000)
    })
}

/// Returns the names of all known arguments, with the `x-` prefix.
pub(super) fn names() -> impl Iterator<Item = String> {
    KNOWN.iter().map(|(key, ..)| format!("x-{key}"))
}

/// Returns the arguments that a redeclaration must repeat: those that RabbitMQ compares for this
/// queue type, and Kontiki's extensions.
pub(super) fn compared(kind: QueueType) -> impl Iterator<Item = String> {
    let own = match kind {
        QueueType::Classic => "max-priority queue-mode queue-version",
        QueueType::Quorum => "dead-letter-strategy delivery-limit quorum-initial-group-size",
        QueueType::Stream => "initial-cluster-size max-age stream-max-segment-size-bytes",
    };
    let shared = "dead-letter-exchange dead-letter-routing-key deduplicate-by deduplication-window \
                  expires max-length max-length-bytes message-ttl overflow priority-mode \
                  queue-leader-locator single-active-consumer";
    shared.split(' ').chain(own.split(' ')).map(|key| format!("x-{key}"))
}

/// Whether `name` is an argument of other queue types only.
pub(super) fn is_unsupported(name: &str, kind: QueueType) -> bool {
    let others = if kind == QueueType::Stream { AppliesTo::Queues } else { AppliesTo::Streams };
    KNOWN.iter().any(|(key, to, _)| *to == others && name.strip_prefix("x-") == Some(*key))
}

/// Validates the arguments of a queue. `resource` names the queue in error texts.
pub(super) fn check(
    arguments: &Arguments,
    kind: QueueType,
    resource: &str,
) -> Result<(), AmqpError> {
    for (name, (.., argument_type)) in names().zip(KNOWN) {
        let Some(value) = arguments.get(&name) else { continue };
        if is_unsupported(&name, kind) {
            return Err(invalid(
                &name,
                resource,
                &format!("not supported for queue type {}", kind.name()),
            ));
        }
        argument_type.check(value).map_err(|reason| invalid(&name, resource, &reason))?;
    }
    let key = "x-dead-letter-routing-key";
    if arguments.contains_key(key) && !arguments.contains_key("x-dead-letter-exchange") {
        return Err(invalid(key, resource, "routing_key_but_no_dlx_defined"));
    }
    Ok(())
}

pub(super) fn invalid(name: &str, resource: &str, reason: &str) -> AmqpError {
    AmqpError::precondition(format_args!("invalid arg '{name}' for {resource}: {reason}"))
}

/// Fails if a redeclaration differs from the current declaration in a property.
pub(super) fn check_same_property<T: Into<Value>>(
    name: &str,
    resource: &str,
    received: T,
    current: T,
) -> Result<(), AmqpError> {
    let (received, current) = (received.into(), current.into());
    if received == current {
        return Ok(());
    }
    let describe = |value: &Value, other: &Value| {
        let kind = match value {
            Value::Null => return "none".to_owned(),
            _ if !other.is_null() => return format!("'{}'", text(value)),
            Value::Bool(_) => "bool",
            Value::Number(_) => "signedint",
            Value::String(_) => "longstr",
            Value::Array(_) => "array",
            Value::Object(_) => "table",
        };
        format!("the value '{}' of type '{kind}'", text(value))
    };
    Err(AmqpError::precondition(format_args!(
        "inequivalent arg '{name}' for {resource}: received {} but current is {}",
        describe(&received, &current),
        describe(&current, &received)
    )))
}

/// Fails if a redeclaration differs from the current declaration in an argument.
pub(super) fn check_same_argument(
    host: &VirtualHost,
    name: &str,
    resource: &str,
    received: &Arguments,
    current: &Arguments,
) -> Result<(), AmqpError> {
    if received.get(name) == current.get(name) {
        return Ok(());
    }
    // The values still differ after redaction, because validation refuses the placeholder.
    let shown = host.redacted(current).remove(name);
    check_same_property(name, resource, received.get(name).cloned(), shown)
}
