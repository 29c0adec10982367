//! Parses and formats queue settings, which clients exchange as strings. Each setting with a fixed
//! name is a row of [`QueueSettings::rows`]; this module adds labels and error classes.

use std::collections::BTreeMap;

use kontiki_base::Error;
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::queue::{Backoff, QueueSettings};
use kontiki_state::settings::{Description, Settings, Values};

use crate::{error_classes as classes, settings as topics};

/// The topic settings that also apply to queues.
const TOPIC_NAMES: [&str; 2] = ["durability", "message_bytes_max"];
/// Prefix of the settings that store client-defined metadata (labels), as in `label.KEY`.
const LABEL: &str = "label.";
/// Maximum characters of a value quoted in an error.
const QUOTED_CHARS_MAX: usize = 64;

/// Whether `name` is a queue setting.
pub fn is_known(name: &str) -> bool {
    QueueSettings::row(name).is_some()
        || name.starts_with(classes::PREFIX)
        || name.starts_with(LABEL)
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
    let row = QueueSettings::row(name).ok_or_else(|| unknown(name))?;
    let text = value.map_or_else(|| row.show(defaults), str::to_owned);
    row.parse(settings, &text).map_err(|expected| invalid_value(name, &text, &expected))
}

fn unknown(name: &str) -> Error {
    let mut names: Vec<&str> = QueueSettings::rows().iter().map(|row| row.name).collect();
    names.sort_unstable();
    names.extend(TOPIC_NAMES);
    names.extend(describe_patterns().map(|it| it.name));
    Error::invalid("setting name", quoted(name), &format!("one of {}", names.join(", ")))
}

/// Describes the settings that have a fixed name, without the [topic settings](is_topic_setting).
pub fn describe() -> Vec<Description> {
    let defaults = QueueSettings::defaults_at(FeatureLevel::NEWEST);
    QueueSettings::rows().iter().map(|row| row.describe(&defaults)).collect()
}

/// Describes the settings whose names have a part that the user chooses.
pub fn describe_patterns() -> [Description; 2] {
    let pattern = |name: &'static str, summary: &str, help: &str| Description {
        name,
        summary: summary.to_owned(),
        details: String::new(),
        help: help.to_owned(),
        default: String::new(),
        values: Values::Text,
    };
    [
        pattern(
            "backoff.class.NAME",
            "The handling of failures with this error class: a backoff such as \
             `base=1000,factor=2,max=60000`, `reject` or `no-retry`. At most 16 classes.",
            "backoff for one error class: base=1000,factor=2,max=60000 (also first_exponent=, \
             jitter=) | reject | no-retry; up to 16 classes",
        ),
        pattern(
            "label.KEY",
            "Free-form text that is stored with the queue. At most 256 labels and 64 KiB.",
            "free-form text stored with the queue",
        ),
    ]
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

/// Returns all queue settings as strings, by name.
pub fn show(settings: &QueueSettings) -> BTreeMap<String, String> {
    let named = QueueSettings::rows().iter().map(|row| (row.name.to_owned(), row.show(settings)));
    let labels = settings.labels.iter().map(|(key, text)| (format!("{LABEL}{key}"), text.clone()));
    named.chain(classes::show(settings)).chain(labels).collect()
}

/// Whether `name` is a topic setting that also applies to queues.
pub fn is_topic_setting(name: &str) -> bool {
    TOPIC_NAMES.contains(&name)
}

/// Returns all settings of a queue by name, including the topic settings that apply to it.
pub fn show_all(settings: &Settings, queue: &QueueSettings) -> BTreeMap<String, String> {
    let mut all = show(queue);
    all.extend(topics::show(settings).into_iter().filter(|(name, _)| is_topic_setting(name)));
    all
}

pub(crate) fn invalid_value(name: &str, value: &str, expected: &str) -> Error {
    Error::invalid(&format!("setting {name}"), quoted(value), expected)
}

fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(QUOTED_CHARS_MAX).collect::<String>())
}

#[cfg(test)]
mod tests {
    use kontiki_state::queue::{
        AttemptCounter, Breaker, Deduplication, LengthCounted, LimitScope, Overflow, PriorityOrder,
        PurgeScope, Retry, Scope,
    };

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
        let names = QueueSettings::rows().iter().map(|row| row.name);
        for name in names.chain(["backoff.class.poison", "label.team"]) {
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
