//! Parses and formats queue settings, which clients exchange as strings.

use std::collections::BTreeMap;
use std::str::FromStr;

use kontiki_shards::Error;
use kontiki_state::queue::{
    AttemptCounter, Backoff, Breaker, Deduplication, LengthCounted, LimitScope, Overflow,
    PriorityOrder, PurgeScope, QueueSettings, Scope,
};
use kontiki_state::settings::{Settings, UNLIMITED, Unit};

use crate::settings::keyword_of;
use crate::{error_classes as classes, settings as topics};

/// The names of the queue settings in display order, except those with a user-defined part, such as
/// `label.KEY`.
const NAMES: [&str; 47] = [
    "attempts_counted",
    "attempts_max",
    "auto_delete",
    "backoff_base_ms",
    "backoff_factor",
    "backoff_first_exponent",
    "backoff_jitter",
    "backoff_max_ms",
    "breaker_failure_rate",
    "breaker_half_open_probes",
    "breaker_min_attempts",
    "breaker_open_ms",
    "breaker_window_ms",
    "bytes_max",
    "consumer_timeout_ms",
    "dead_letter",
    "dead_letter_exchange",
    "dead_letter_routing_key",
    "deduplication",
    "deduplication_header",
    "deduplication_scope",
    "deduplication_window_ms",
    "delay_ms",
    "exclusive",
    "expires_ms",
    "fair_groups",
    "fifo",
    "in_flight_max",
    "lease_ms",
    "length_counted",
    "length_max",
    "limit_scope",
    "overflow",
    "priority_max",
    "priority_min",
    "priority_order",
    "purge_interval_ms",
    "purge_scope",
    "rejected_may_return",
    "retention_ms",
    "retroactive_delay",
    "schema_subject",
    "send_rate_max",
    "send_rate_scope",
    "single_active_consumer",
    "time_to_live_ms",
    "track_ms",
];
/// The topic settings that also apply to queues.
const TOPIC_NAMES: [&str; 2] = ["durability", "message_bytes_max"];
/// Prefix of the settings that store client-defined metadata (labels), as in `label.KEY`.
const LABEL: &str = "label.";

const OVERFLOW: [(&str, Overflow); 4] = [
    ("reject", Overflow::Reject),
    ("drop-head", Overflow::DropHead),
    ("dead-letter-head", Overflow::DeadLetterHead),
    ("reject-dead-letter", Overflow::RejectDeadLetter),
];
const SCOPE: [(&str, Scope); 2] = [("queue", Scope::Queue), ("group", Scope::Group)];
const PURGE: [(&str, PurgeScope); 2] = [("waiting", PurgeScope::Waiting), ("all", PurgeScope::All)];
const LENGTH: [(&str, LengthCounted); 2] =
    [("all", LengthCounted::All), ("waiting", LengthCounted::Waiting)];
const LIMIT: [(&str, LimitScope); 2] =
    [("stored", LimitScope::Stored), ("ready", LimitScope::Ready)];
const DEDUPLICATION: [(&str, Deduplication); 2] =
    [("explicit", Deduplication::Explicit), ("content", Deduplication::Content)];
const BOOL: [(&str, bool); 2] = [("false", false), ("true", true)];
const COUNTED: [(&str, AttemptCounter); 2] =
    [("deliveries", AttemptCounter::Acquired), ("failures", AttemptCounter::Failed)];

const ORDER: [(&str, PriorityOrder); 2] =
    [("strict", PriorityOrder::Strict), ("weighted", PriorityOrder::Weighted)];

/// Maximum characters of a value quoted in an error.
const QUOTED_CHARS_MAX: usize = 64;

/// Whether `name` is a queue setting.
#[must_use]
pub fn is_known(name: &str) -> bool {
    NAMES.contains(&name) || name.starts_with(classes::PREFIX) || name.starts_with(LABEL)
}

/// Sets one setting. `None` resets it to its value in `defaults`.
///
/// # Errors
/// The name is unknown or the value is invalid. The error lists what is accepted.
pub fn set(
    settings: &mut QueueSettings,
    name: &str,
    value: Option<&str>,
    defaults: &QueueSettings,
) -> Result<(), Error> {
    if let Some(class) = name.strip_prefix(classes::PREFIX) {
        return classes::set(settings, name, class, value.unwrap_or_default());
    }
    if let Some(key) = name.strip_prefix(LABEL) {
        match value {
            Some(value) => settings.labels.insert(key.to_owned(), value.to_owned()),
            None => settings.labels.remove(key),
        };
        return Ok(());
    }
    let default = show(defaults);
    let value = value.unwrap_or_else(|| default.get(name).map_or("", String::as_str));
    if set_backoff(&mut settings.backoff, name, value)? || set_lifecycle(settings, name, value)? {
        return Ok(());
    }
    match name {
        "attempts_counted" => settings.attempts_counted = parse_keyword(name, value, &COUNTED)?,
        "attempts_max" => settings.attempts_max = number(name, value)?,
        "bytes_max" => settings.bytes_max = number(name, value)?,
        "dead_letter" => settings.dead_letter = non_empty(value),
        "dead_letter_exchange" => settings.dead_letter_exchange = non_empty(value),
        "dead_letter_routing_key" => settings.dead_letter_routing_key = non_empty(value),
        "deduplication" => settings.deduplication = parse_keyword(name, value, &DEDUPLICATION)?,
        "deduplication_header" => settings.deduplication_header = non_empty(value),
        "schema_subject" => settings.schema_subject = non_empty(value),
        "deduplication_window_ms" => settings.deduplication_window_ms = number(name, value)?,
        "delay_ms" => settings.delay_ms = number(name, value)?,
        "retroactive_delay" => settings.retroactive_delay = parse_keyword(name, value, &BOOL)?,
        "fair_groups" => settings.fair_groups = parse_keyword(name, value, &BOOL)?,
        "fifo" => settings.fifo = parse_keyword(name, value, &BOOL)?,
        "in_flight_max" => settings.in_flight_max = number(name, value)?,
        "lease_ms" => settings.lease_ms = number(name, value)?,
        "length_max" => settings.length_max = number(name, value)?,
        "overflow" => settings.overflow = parse_keyword(name, value, &OVERFLOW)?,
        "priority_max" => settings.priority_max = number(name, value)?,
        "priority_min" => settings.priority_min = number(name, value)?,
        "priority_order" => settings.priority_order = parse_keyword(name, value, &ORDER)?,
        "rejected_may_return" => settings.rejected_may_return = parse_keyword(name, value, &BOOL)?,
        "deduplication_scope" => settings.deduplication_scope = parse_keyword(name, value, &SCOPE)?,
        "length_counted" => settings.length_counted = parse_keyword(name, value, &LENGTH)?,
        "limit_scope" => settings.limit_scope = parse_keyword(name, value, &LIMIT)?,
        "purge_interval_ms" => settings.purge_interval_ms = number(name, value)?,
        "purge_scope" => settings.purge_scope = parse_keyword(name, value, &PURGE)?,
        "send_rate_max" => settings.send_rate_max = number(name, value)?,
        "track_ms" => settings.track_ms = number(name, value)?,
        "send_rate_scope" => settings.send_rate_scope = parse_keyword(name, value, &SCOPE)?,
        "retention_ms" => settings.retention_ms = number(name, value)?,
        "time_to_live_ms" => settings.time_to_live_ms = number(name, value)?,
        _ => return Err(unknown(name)),
    }
    Ok(())
}

fn unknown(name: &str) -> Error {
    let names = [NAMES.as_slice(), &TOPIC_NAMES].concat().join(", ");
    let expected = format!("one of {names}, {}NAME, {LABEL}KEY", classes::PREFIX);
    Error::invalid("setting name", quoted(name), &expected)
}

/// Sets one of the `backoff_*` settings. Returns false if `name` is none of these.
fn set_backoff(backoff: &mut Backoff, name: &str, value: &str) -> Result<bool, Error> {
    match name {
        "backoff_base_ms" => backoff.base_ms = number(name, value)?,
        "backoff_factor" => backoff.factor_milli = milli(name, value)?,
        "backoff_first_exponent" => backoff.first_exponent = number(name, value)?,
        "backoff_jitter" => {
            let milli = milli(name, value)?;
            backoff.jitter_milli =
                u16::try_from(milli).map_err(|_| invalid_value(name, value, "0 to 1"))?;
        }
        "backoff_max_ms" => backoff.max_ms = number(name, value)?,
        _ => return Ok(false),
    }
    Ok(true)
}

/// Checks that a `backoff_factor` in `given` has an effect, unless the maximum is given too.
/// `wanted` is the result of these settings.
///
/// # Errors
/// The maximum would keep the delay constant.
pub fn check_growth(wanted: &QueueSettings, given: &BTreeMap<String, String>) -> Result<(), Error> {
    let Backoff { base_ms, factor_milli, max_ms, .. } = wanted.backoff;
    let grows = factor_milli > 1_000 && given.contains_key("backoff_factor");
    if grows && !given.contains_key("backoff_max_ms") && (1..=base_ms).contains(&max_ms) {
        let expected = format!(
            "more than backoff_base_ms ({base_ms}), or 0 for 7 days, so that backoff_factor has an \
             effect"
        );
        return Err(Error::invalid("backoff_max_ms", max_ms, &expected));
    }
    Ok(())
}

/// Keeps the delays of an existing queue whose definition is stated again. `wanted` is the result
/// of the settings in `given`. Up to release 0.3.0, a base implied the factor 1 and no maximum.
pub fn keep_implied_backoff(
    wanted: &mut QueueSettings,
    given: &BTreeMap<String, String>,
    stored: &QueueSettings,
) {
    wanted.has_explicit_backoff = stored.has_explicit_backoff;
    if stored.has_explicit_backoff || !given.contains_key("backoff_base_ms") {
        return;
    }
    // The factor 1 is stored as 0 or as 1,000.
    let is_constant = |queue: &QueueSettings| queue.backoff.factor_milli <= 1_000;
    if is_constant(stored) && (is_constant(wanted) || !given.contains_key("backoff_factor")) {
        wanted.backoff.factor_milli = stored.backoff.factor_milli;
    }
    if stored.backoff.max_ms == 0 && !given.contains_key("backoff_max_ms") {
        wanted.backoff.max_ms = 0;
    }
}

/// Sets a queue setting for consumers, the circuit breaker or automatic deletion. Returns false if
/// `name` is none of these.
fn set_lifecycle(settings: &mut QueueSettings, name: &str, value: &str) -> Result<bool, Error> {
    let mut breaker = settings.breaker.unwrap_or_default();
    match name {
        "auto_delete" => settings.auto_delete = parse_keyword(name, value, &BOOL)?,
        "breaker_failure_rate" => {
            let milli = milli(name, value)?;
            breaker.failure_milli =
                u16::try_from(milli).map_err(|_| invalid_value(name, value, "0 to 1"))?;
        }
        "breaker_half_open_probes" => breaker.half_open_probes = number(name, value)?,
        "breaker_min_attempts" => breaker.min_attempts = number(name, value)?,
        "breaker_open_ms" => breaker.open_ms = number(name, value)?,
        "breaker_window_ms" => breaker.window_ms = number(name, value)?,
        "consumer_timeout_ms" => {
            let timeout_ms: i64 = number(name, value)?;
            let default = QueueSettings::default().consumer_timeout_ms();
            settings.consumer_timeout_ms = (timeout_ms != default).then_some(timeout_ms);
        }
        "exclusive" => settings.exclusive = parse_keyword(name, value, &BOOL)?,
        "expires_ms" => {
            let expires_ms: i64 = number(name, value)?;
            settings.expires_ms = (expires_ms != UNLIMITED).then_some(expires_ms);
        }
        "single_active_consumer" => {
            settings.single_active_consumer = parse_keyword(name, value, &BOOL)?
        }
        _ => return Ok(false),
    }
    // Store default circuit breaker settings as `None`, so that equivalent settings compare equal.
    settings.breaker = (breaker != Breaker::default()).then_some(breaker);
    Ok(true)
}

/// Returns all queue settings as strings, by name.
#[must_use]
pub fn show(settings: &QueueSettings) -> BTreeMap<String, String> {
    let QueueSettings { backoff, .. } = settings;
    let breaker = settings.breaker.unwrap_or_default();
    let one = |name: &str| match name {
        "attempts_counted" => keyword_of(&COUNTED, settings.attempts_counted),
        "attempts_max" => settings.attempts_max.to_string(),
        "auto_delete" => settings.auto_delete.to_string(),
        "backoff_base_ms" => backoff.base_ms.to_string(),
        "backoff_factor" => show_milli(backoff.factor_milli.max(1_000)),
        "backoff_first_exponent" => backoff.first_exponent.to_string(),
        "backoff_jitter" => show_milli(backoff.jitter_milli.into()),
        "backoff_max_ms" => backoff.max_ms.to_string(),
        "breaker_failure_rate" => show_milli(breaker.failure_milli.into()),
        "breaker_half_open_probes" => breaker.half_open_probes.to_string(),
        "breaker_min_attempts" => breaker.min_attempts.to_string(),
        "breaker_open_ms" => breaker.open_ms.to_string(),
        "breaker_window_ms" => breaker.window_ms.to_string(),
        "bytes_max" => settings.bytes_max.to_string(),
        "consumer_timeout_ms" => settings.consumer_timeout_ms().to_string(),
        "dead_letter" => settings.dead_letter.clone().unwrap_or_default(),
        "dead_letter_exchange" => settings.dead_letter_exchange.clone().unwrap_or_default(),
        "dead_letter_routing_key" => settings.dead_letter_routing_key.clone().unwrap_or_default(),
        "deduplication" => keyword_of(&DEDUPLICATION, settings.deduplication),
        "deduplication_header" => settings.deduplication_header.clone().unwrap_or_default(),
        "schema_subject" => settings.schema_subject.clone().unwrap_or_default(),
        "deduplication_window_ms" => settings.deduplication_window_ms.to_string(),
        "delay_ms" => settings.delay_ms.to_string(),
        "fair_groups" => settings.fair_groups.to_string(),
        "exclusive" => settings.exclusive.to_string(),
        "expires_ms" => settings.expires_ms.unwrap_or(UNLIMITED).to_string(),
        "fifo" => settings.fifo.to_string(),
        "in_flight_max" => settings.in_flight_max.to_string(),
        "lease_ms" => settings.lease_ms.to_string(),
        "length_max" => settings.length_max.to_string(),
        "overflow" => keyword_of(&OVERFLOW, settings.overflow),
        "priority_max" => settings.priority_max.to_string(),
        "priority_min" => settings.priority_min.to_string(),
        "priority_order" => keyword_of(&ORDER, settings.priority_order),
        "rejected_may_return" => keyword_of(&BOOL, settings.rejected_may_return),
        "deduplication_scope" => keyword_of(&SCOPE, settings.deduplication_scope),
        "length_counted" => keyword_of(&LENGTH, settings.length_counted),
        "limit_scope" => keyword_of(&LIMIT, settings.limit_scope),
        "purge_interval_ms" => settings.purge_interval_ms.to_string(),
        "purge_scope" => keyword_of(&PURGE, settings.purge_scope),
        "send_rate_max" => settings.send_rate_max.to_string(),
        "send_rate_scope" => keyword_of(&SCOPE, settings.send_rate_scope),
        "retention_ms" => settings.retention_ms.to_string(),
        "retroactive_delay" => settings.retroactive_delay.to_string(),
        "single_active_consumer" => settings.single_active_consumer.to_string(),
        "time_to_live_ms" => settings.time_to_live_ms.to_string(),
        "track_ms" => settings.track_ms.to_string(),
        _ => unreachable!("every name in NAMES has a match arm"),
    };
    let named = NAMES.iter().map(|name| ((*name).to_owned(), one(name)));
    let labels = settings.labels.iter().map(|(key, text)| (format!("{LABEL}{key}"), text.clone()));
    named.chain(classes::show(settings)).chain(labels).collect()
}

/// Whether `name` is a topic setting that also applies to queues.
#[must_use]
pub fn is_topic_setting(name: &str) -> bool {
    TOPIC_NAMES.contains(&name)
}

/// Returns all settings of a queue by name, including the topic settings that apply to it.
#[must_use]
pub fn show_all(settings: &Settings, queue: &QueueSettings) -> BTreeMap<String, String> {
    let mut all = show(queue);
    all.extend(topics::show(settings).into_iter().filter(|(name, _)| is_topic_setting(name)));
    all
}

/// Maps an empty string to `None`.
fn non_empty(value: &str) -> Option<String> {
    (!value.is_empty()).then(|| value.to_owned())
}

/// Parses an integer. Settings in milliseconds or bytes, as shown by their name, may have a unit.
pub(crate) fn number<T>(name: &str, value: &str) -> Result<T, Error>
where
    T: FromStr + TryFrom<i64>,
{
    if let Some(unit) = Unit::of(name) {
        return quantity(unit, name, value);
    }
    value.parse().map_err(|_| invalid_value(name, value, "an integer within the allowed range"))
}

/// Parses milliseconds or bytes, with an optional unit.
pub(crate) fn quantity<T: TryFrom<i64>>(unit: Unit, name: &str, value: &str) -> Result<T, Error> {
    let parsed = unit.parse(value).and_then(|number| T::try_from(number).ok());
    parsed.ok_or_else(|| {
        let expected = format!("an integer within the allowed range ({})", unit.examples());
        invalid_value(name, value, &expected)
    })
}

/// Parses a number with up to three decimals into thousandths.
pub(crate) fn milli(name: &str, value: &str) -> Result<u32, Error> {
    let expected = "a number with at most three decimals, such as 1.5";
    let (whole, rest) = value.split_once('.').unwrap_or((value, ""));
    let digits = rest.len() <= 3 && rest.bytes().all(|byte| byte.is_ascii_digit());
    let parsed = digits.then(|| format!("{whole}{rest:0<3}").parse::<u32>().ok()).flatten();
    parsed.filter(|_| !whole.is_empty()).ok_or_else(|| invalid_value(name, value, expected))
}

pub(crate) fn show_milli(milli: u32) -> String {
    let text = format!("{}.{:03}", milli / 1_000, milli % 1_000);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

fn parse_keyword<T: Copy>(name: &str, value: &str, words: &[(&str, T)]) -> Result<T, Error> {
    let found = words.iter().find(|(word, _)| *word == value);
    found.map(|(_, meaning)| *meaning).ok_or_else(|| {
        let known: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
        invalid_value(name, value, &known.join(" or "))
    })
}

pub(crate) fn invalid_value(name: &str, value: &str, expected: &str) -> Error {
    Error::invalid(&format!("setting {name}"), quoted(value), expected)
}

fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(QUOTED_CHARS_MAX).collect::<String>())
}

#[cfg(test)]
mod tests {
    use kontiki_state::catalog::FeatureLevel;
    use kontiki_state::queue::Retry;

    use super::*;

    #[test]
    fn settings_round_trip_through_text() {
        let settings = QueueSettings {
            fifo: true,
            attempts_max: 7,
            attempts_counted: AttemptCounter::Failed,
            overflow: Overflow::DropHead,
            deduplication: Deduplication::Content,
            dead_letter: Some("dead".to_owned()),
            dead_letter_exchange: Some("letters".to_owned()),
            dead_letter_routing_key: Some("dead.letters".to_owned()),
            backoff: Backoff {
                base_ms: 10,
                factor_milli: 1_500,
                first_exponent: 2,
                max_ms: 1_000,
                jitter_milli: 250,
            },
            retention_ms: 345_600_000,
            priority_order: PriorityOrder::Weighted,
            fair_groups: true,
            labels: [("team".to_owned(), String::new())].into(),
            deduplication_scope: Scope::Group,
            send_rate_max: 300,
            send_rate_scope: Scope::Group,
            purge_interval_ms: 60_000,
            purge_scope: PurgeScope::All,
            length_counted: LengthCounted::Waiting,
            limit_scope: LimitScope::Ready,
            rejected_may_return: true,
            retroactive_delay: true,
            priority_min: 5,
            deduplication_header: Some("order".to_owned()),
            schema_subject: Some("orders-value".to_owned()),
            backoff_classes: [("poison".to_owned(), Retry::Reject)].into(),
            single_active_consumer: true,
            consumer_timeout_ms: Some(5_000),
            auto_delete: true,
            exclusive: true,
            expires_ms: Some(60_000),
            track_ms: 3_600_000,
            breaker: Some(Breaker { failure_milli: 250, ..Breaker::default() }),
            ..QueueSettings::defaults_at(FeatureLevel::NEWEST)
        };
        let defaults = QueueSettings::defaults_at(FeatureLevel::NEWEST);
        let mut read = defaults.clone();
        for (name, value) in show(&settings) {
            set(&mut read, &name, Some(&value), &defaults).unwrap();
        }
        assert_eq!(read, settings);
        for name in NAMES.into_iter().chain(["backoff.class.poison", "label.team"]) {
            set(&mut read, name, None, &defaults).unwrap();
        }
        assert_eq!(show(&read), show(&defaults));
        let none = (read.breaker, read.consumer_timeout_ms, read.expires_ms);
        assert_eq!(none, (None, None, None), "default values are normalized to None");
    }

    #[test]
    fn times_and_sizes_may_have_units() {
        let defaults = QueueSettings::default();
        let mut settings = defaults.clone();
        for (name, value) in [
            ("lease_ms", "45s"),
            ("backoff_max_ms", "1.5min"),
            ("breaker_open_ms", "10s"),
            ("expires_ms", "2h"),
            ("bytes_max", "64MiB"),
        ] {
            set(&mut settings, name, Some(value), &defaults).unwrap();
        }
        let shown = show(&settings);
        let shown = ["lease_ms", "backoff_max_ms", "breaker_open_ms", "expires_ms", "bytes_max"]
            .map(|name| shown[name].as_str());
        assert_eq!(shown, ["45000", "90000", "10000", "7200000", "67108864"]);
        assert!(set(&mut settings, "length_max", Some("10s"), &defaults).is_err());
    }

    #[test]
    fn a_backoff_parameter_changes_no_other() {
        let defaults = QueueSettings::defaults_at(FeatureLevel::NEWEST);
        let values = [
            ("backoff_base_ms", "90000"),
            ("backoff_factor", "3"),
            ("backoff_first_exponent", "1"),
            ("backoff_jitter", "0.5"),
            ("backoff_max_ms", "7"),
        ];
        let (mut settings, mut expected) = (defaults.clone(), show(&defaults));
        let resets = values.iter().rev().map(|(name, _)| (*name, None));
        for (name, value) in values.map(|(name, it)| (name, Some(it))).into_iter().chain(resets) {
            set(&mut settings, name, value, &defaults).unwrap();
            let value = value.map_or_else(|| show(&defaults)[name].clone(), str::to_owned);
            expected.insert(name.to_owned(), value);
            assert_eq!(show(&settings), expected, "{name}");
        }
    }

    #[test]
    fn errors_name_the_invalid_value_and_the_accepted_values() {
        let mut settings = QueueSettings::default();
        let defaults = QueueSettings::default();
        let mut rejection =
            |name, value| set(&mut settings, name, Some(value), &defaults).unwrap_err().detail;
        assert!(
            rejection("fifo", "yes").contains("setting fifo is \"yes\", expected false or true")
        );
        assert!(rejection("backoff_factor", "1.2345").contains("three decimals"));
        assert!(rejection("backoff_factor", ".5").contains("three decimals"));
        assert!(rejection("lease_ms", "soon").contains("setting lease_ms"));
        assert!(rejection("color", "red").contains("attempts_counted, attempts_max"));
    }
}
