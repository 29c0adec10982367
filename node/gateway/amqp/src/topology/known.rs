//! Validation and comparison of known queue arguments. Unknown arguments are stored but have no
//! effect.

use serde_json::Value;

use super::tables::text;
use super::{Arguments, QueueType, Refusal};

const TEN_YEARS_MS: i64 = 315_360_000_000;
const DAY_MS: i64 = 86_400_000;
const WEEK_MS: i64 = 7 * DAY_MS;

/// The valid values of an argument.
#[derive(Clone, Copy)]
pub(super) enum Form {
    Integer(i64, i64),
    OneOf(&'static [&'static str]),
    Name,
    Flag,
    Age,
}

/// The queue types that accept an argument.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Of {
    Queues,
    Streams,
    Both,
}

/// Known arguments, without the `x-` prefix, as they appear in policies.
const KNOWN: &[(&str, Of, Form)] = &[
    ("consumer-disconnected-timeout", Of::Queues, Form::Integer(0, WEEK_MS)),
    ("consumer-timeout", Of::Both, Form::Integer(1, TEN_YEARS_MS)),
    ("dead-letter-exchange", Of::Queues, Form::Name),
    ("dead-letter-routing-key", Of::Queues, Form::Name),
    ("dead-letter-strategy", Of::Queues, Form::OneOf(&["at-most-once", "at-least-once"])),
    ("deduplicate-by", Of::Queues, Form::Name),
    ("deduplication-window", Of::Queues, Form::Integer(1, DAY_MS)),
    ("delayed-retry-max", Of::Queues, Form::Integer(0, WEEK_MS)),
    ("delayed-retry-min", Of::Queues, Form::Integer(0, WEEK_MS)),
    ("delayed-retry-type", Of::Queues, Form::OneOf(&["disabled", "all", "failed", "returned"])),
    ("delivery-limit", Of::Queues, Form::Integer(-1, i32::MAX as i64)),
    ("expires", Of::Queues, Form::Integer(1, TEN_YEARS_MS)),
    ("initial-cluster-size", Of::Both, Form::Integer(1, i64::MAX)),
    ("max-age", Of::Streams, Form::Age),
    ("max-length", Of::Queues, Form::Integer(0, i64::MAX)),
    ("max-length-bytes", Of::Both, Form::Integer(0, i64::MAX)),
    ("max-priority", Of::Queues, Form::Integer(0, 255)),
    ("message-ttl", Of::Queues, Form::Integer(0, TEN_YEARS_MS)),
    ("overflow", Of::Queues, Form::OneOf(&["drop-head", "reject-publish", "reject-publish-dlx"])),
    ("priority-mode", Of::Queues, Form::OneOf(&["strict", "weighted"])),
    ("queue-leader-locator", Of::Both, Form::Name),
    ("queue-mode", Of::Queues, Form::OneOf(&["default", "lazy"])),
    ("queue-version", Of::Queues, Form::Integer(1, 2)),
    ("quorum-initial-group-size", Of::Queues, Form::Integer(0, i64::MAX)),
    ("single-active-consumer", Of::Queues, Form::Flag),
    ("stream-filter-size-bytes", Of::Streams, Form::Integer(16, 255)),
    ("stream-max-segment-size-bytes", Of::Streams, Form::Integer(0, i64::MAX)),
];

impl Form {
    /// Returns the type of a known argument.
    pub(super) fn of(key: &str) -> Option<Self> {
        KNOWN.iter().find(|(known, ..)| *known == key).map(|(.., form)| *form)
    }

    /// Validates a value. The error describes what was expected.
    pub(super) fn check(self, value: &Value) -> Result<(), String> {
        let word = value.as_str();
        let (fits, expected) = match self {
            Self::Integer(low, high) => (
                value.as_i64().is_some_and(|number| (low..=high).contains(&number)),
                format!("an integer from {low} to {high}"),
            ),
            Self::OneOf(words) => {
                (word.is_some_and(|word| words.contains(&word)), words.join(" or "))
            }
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
        if fits { Ok(()) } else { Err(format!("expected {expected}, received {value}")) }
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

/// Validates the arguments of a queue. `thing` names the queue in error texts.
pub(super) fn check(arguments: &Arguments, kind: QueueType, thing: &str) -> Result<(), Refusal> {
    let foreign = if kind == QueueType::Stream { Of::Queues } else { Of::Streams };
    for (name, (_, of, form)) in names().zip(KNOWN) {
        let Some(value) = arguments.get(&name) else { continue };
        if *of == foreign {
            return Err(invalid(
                &name,
                thing,
                &format!("not supported for queue type {}", kind.name()),
            ));
        }
        form.check(value).map_err(|why| invalid(&name, thing, &why))?;
    }
    let key = "x-dead-letter-routing-key";
    if arguments.contains_key(key) && !arguments.contains_key("x-dead-letter-exchange") {
        return Err(invalid(key, thing, "routing_key_but_no_dlx_defined"));
    }
    Ok(())
}

pub(super) fn invalid(name: &str, thing: &str, why: &str) -> Refusal {
    Refusal::precondition(format_args!("invalid arg '{name}' for {thing}: {why}"))
}

/// Fails if a redeclaration differs from the current declaration in a property.
pub(super) fn same<T: Into<Value>>(
    name: &str,
    thing: &str,
    received: T,
    current: T,
) -> Result<(), Refusal> {
    let (received, current) = (received.into(), current.into());
    if received == current {
        return Ok(());
    }
    let shown = |value: &Value, other: &Value| {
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
    Err(Refusal::precondition(format_args!(
        "inequivalent arg '{name}' for {thing}: received {} but current is {}",
        shown(&received, &current),
        shown(&current, &received)
    )))
}

/// Fails if a redeclaration differs from the current declaration in an argument.
pub(super) fn same_argument(
    name: &str,
    thing: &str,
    received: &Arguments,
    current: &Arguments,
) -> Result<(), Refusal> {
    same(name, thing, received.get(name).cloned(), current.get(name).cloned())
}
