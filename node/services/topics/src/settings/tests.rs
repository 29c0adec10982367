//! Tests of parsing and formatting topic settings.

use super::*;
use kontiki_base::{Code, Kind};
use kontiki_state::settings::{
    CleanupPolicy, Compression, CompressionPolicy, Durability, Ratio, TimestampType, Unit,
};

fn one(name: &str, value: &str) -> Result<Settings, Error> {
    let settings = BTreeMap::from([(name.to_owned(), value.to_owned())]);
    parse(&settings).map(|overrides| overrides.effective())
}

/// For each setting: name, valid values, invalid values, and the expectation in the error message.
const TABLE: [(&str, &[&str], &[&str], &str); 19] = [
    (
        "retention_ms",
        &["-1", "0", "9223372036854775807"],
        &["-2", "9223372036854775808", "7 days", "", " 1", "1.5"],
        "an integer of at least 0, or -1 for no limit",
    ),
    (
        "retention_bytes",
        &["-1", "0", "1000000"],
        &["-2", "1G"],
        "an integer of at least 0, or -1 for no limit",
    ),
    (
        "message_bytes_max",
        &["1024", "67108864"],
        &["1023", "67108865", "-1", "4294968320"],
        "an integer from 1024 to 67108864",
    ),
    (
        "durability",
        &["quorum-fsync", "quorum-memory", "leader"],
        &["quorum", "Leader", ""],
        "quorum-fsync or quorum-memory or leader",
    ),
    (
        "compression",
        &["producer", "none", "gzip", "snappy", "lz4", "zstd"],
        &["brotli", "ZSTD"],
        "producer or none or gzip or snappy or lz4 or zstd",
    ),
    (
        "timestamp_type",
        &["create-time", "log-append-time"],
        &["CreateTime"],
        "create-time or log-append-time",
    ),
    (
        "cleanup_policy",
        &["delete", "compact", "compact,delete", "none"],
        &["", "Compact", "compact,"],
        "delete or compact or compact,delete or none",
    ),
    ("delete_retention_ms", &["0", "9223372036854775807"], &["-1"], "an integer of at least 0"),
    ("compaction_lag_ms_min", &["0", "9223372036854775807"], &["-1"], "an integer of at least 0"),
    (
        "compaction_lag_ms_max",
        &["-1", "0", "1000"],
        &["-2"],
        "an integer of at least 0, or -1 for no limit",
    ),
    ("dirty_ratio_min", &["0", "0.01", "1"], &["-0.1", "1.1", "NaN", ""], "a number from 0 to 1"),
    ("event_store", &["true", "false"], &["1", "True", ""], "true or false"),
    ("lookups", &["false"], &["yes"], "true or false"),
    ("schema_subject", &["", "orders-value"], &[], ""),
    ("compaction_spares_recent", &["true", "false"], &["yes"], "true or false"),
    (
        "producer_expiry_ms",
        &["60000", "9223372036854775807"],
        &["59999", "-1"],
        "an integer of at least 60000",
    ),
    ("producers_max", &["1", "50000"], &["0", "50001"], "an integer from 1 to 50000"),
    (
        "timestamp_ahead_ms_max",
        &["-1", "0"],
        &["-2"],
        "an integer of at least 0, or -1 for no limit",
    ),
    (
        "timestamp_behind_ms_max",
        &["-1", "0"],
        &["-2"],
        "an integer of at least 0, or -1 for no limit",
    ),
];

#[test]
fn valid_values_round_trip_for_every_setting() {
    let mut named: Vec<&str> = TABLE.iter().map(|row| row.0).collect();
    let mut known: Vec<&str> = SettingName::ALL.iter().map(|name| name.as_str()).collect();
    named.sort_unstable();
    known.sort_unstable();
    assert_eq!(named, known, "a setting is not tested");
    for (name, good, _, _) in TABLE {
        for value in good {
            let settings =
                one(name, value).unwrap_or_else(|error| panic!("{name}={value}: {error}"));
            assert_eq!(show(&settings)[name], *value);
        }
    }
}

#[test]
fn errors_name_the_invalid_value_and_the_accepted_values() {
    for (name, _, bad, expected) in TABLE {
        for value in bad {
            let error = one(name, value).expect_err("the value is invalid");
            let unit = Unit::of(name).map(|unit| format!(" ({})", unit.examples()));
            let unit = unit.unwrap_or_default();
            let message = format!("setting {name} is {value:?}, expected {expected}{unit}");
            assert_eq!((error.kind, error.code), (Kind::Invalid, Code::INVALID_FIELD), "{error}");
            assert_eq!(error.detail, message);
        }
    }
}

#[test]
fn times_and_sizes_may_have_units() {
    assert_eq!(one("retention_ms", "7d").unwrap().retention_ms, 604_800_000);
    assert_eq!(one("retention_bytes", "1.5GiB").unwrap().retention_bytes, 1_610_612_736);
    assert_eq!(one("message_bytes_max", "2MiB").unwrap().message_bytes_max, 2_097_152);
    assert!(one("message_bytes_max", "65MiB").is_err(), "bounds apply to the converted value");
    assert!(one("producers_max", "50s").is_err(), "a count has no unit");
}

/// The parser and the state machine must accept and reject the same values at the boundaries.
#[test]
fn the_bounds_match_the_state_machine() {
    let valid = |change: fn(&mut Settings, i64), value: i64| {
        let mut settings = Settings::default();
        change(&mut settings, value);
        settings.validate().is_ok()
    };
    type Row = (&'static str, fn(&mut Settings, i64), &'static [i64]);
    let rows: [Row; 10] = [
        ("retention_ms", |s, v| s.retention_ms = v, &[-2, -1, 0, i64::MAX]),
        ("retention_bytes", |s, v| s.retention_bytes = v, &[-2, -1, 0, i64::MAX]),
        (
            "message_bytes_max",
            |s, v| s.message_bytes_max = u32::try_from(v).unwrap(),
            &[0, 1_023, 1_024, 67_108_864, 67_108_865],
        ),
        ("producer_expiry_ms", |s, v| s.producer_expiry_ms = v, &[-1, 59_999, 60_000, i64::MAX]),
        (
            "producers_max",
            |s, v| s.producers_max = u32::try_from(v).unwrap(),
            &[0, 1, 50_000, 50_001],
        ),
        ("timestamp_ahead_ms_max", |s, v| s.timestamp_ahead_ms_max = v, &[-2, -1, i64::MAX]),
        ("timestamp_behind_ms_max", |s, v| s.timestamp_behind_ms_max = v, &[-2, -1, i64::MAX]),
        ("delete_retention_ms", |s, v| s.delete_retention_ms = v, &[-2, -1, 0, i64::MAX]),
        ("compaction_lag_ms_min", |s, v| s.compaction_lag_ms_min = v, &[-2, -1, 0, i64::MAX]),
        ("compaction_lag_ms_max", |s, v| s.compaction_lag_ms_max = v, &[-2, -1, 0, i64::MAX]),
    ];
    for (name, change, values) in rows {
        for value in values {
            let here = one(name, &value.to_string()).is_ok();
            assert_eq!(here, valid(change, *value), "{name}={value}");
        }
    }
}

#[test]
fn all_settings_round_trip_through_text() {
    let overrides = Overrides {
        retention_ms: Some(1),
        retention_bytes: Some(2),
        message_bytes_max: Some(4_096),
        durability: Some(Durability::Leader),
        compression: Some(CompressionPolicy::Only(Compression::Lz4)),
        timestamp_type: Some(TimestampType::Append),
        cleanup_policy: Some(CleanupPolicy::CompactAndDelete),
        producer_expiry_ms: Some(60_001),
        producers_max: Some(7),
        timestamp_ahead_ms_max: Some(8),
        timestamp_behind_ms_max: Some(9),
        delete_retention_ms: Some(10),
        compaction_lag_ms_min: Some(11),
        compaction_lag_ms_max: Some(12),
        dirty_ratio_min: Some(Ratio(13)),
        event_store: Some(false),
        lookups: Some(true),
        compaction_spares_recent: Some(true),
        schema_subject: Some("orders-value".to_owned()),
        ..Overrides::default()
    };
    for name in SettingName::ALL {
        assert!(overrides.is_set(name), "{name} is not overridden");
    }
    let shown = show(&overrides.effective());
    assert_eq!(shown.len(), SettingName::ALL.len());
    assert_eq!(parse(&shown), Ok(overrides));
    let defaults = parse(&show(&Settings::default())).expect("the defaults parse");
    assert_eq!(defaults.effective(), Settings::default());
}

#[test]
fn overridden_settings_are_distinguished_from_defaults() {
    let overrides = BTreeMap::from([("retention_ms".to_owned(), "1d".to_owned())]);
    let settings = resolve(&overrides).expect("the setting is valid");
    assert_eq!(settings.len(), SettingName::ALL.len());
    let retention = Setting {
        name: "retention_ms",
        value: "86400000".to_owned(),
        default: "604800000".to_owned(),
        is_overridden: true,
    };
    assert_eq!(settings[0], retention);
    assert!(settings[1..].iter().all(|one| !one.is_overridden && one.value == one.default));
}

#[test]
fn the_error_for_an_unknown_name_lists_the_valid_names() {
    for error in [
        one("retention.ms", "1").expect_err("unknown"),
        parse_names(&["retention.ms".to_owned()]).expect_err("unknown"),
    ] {
        assert_eq!(error.kind, Kind::Invalid);
        assert!(error.detail.contains("\"retention.ms\""), "{error}");
        for name in SettingName::ALL {
            assert!(error.detail.contains(name.as_str()), "{name} is not in: {error}");
        }
    }
    let names = ["durability".to_owned(), "retention_ms".to_owned()];
    let parsed = parse_names(&names);
    assert_eq!(parsed, Ok(vec![SettingName::Durability, SettingName::RetentionMs]));
}

#[test]
fn oversized_input_is_rejected_with_a_short_message() {
    let error = one("retention_ms", &"9".repeat(100_000)).expect_err("too long");
    assert!(error.detail.len() < 300, "{} bytes", error.detail.len());
    let many: BTreeMap<String, String> =
        (0..=bounds::SETTINGS_MAX).map(|at| (format!("s{at}"), String::new())).collect();
    let error = parse(&many).expect_err("too many");
    assert!(error.detail.contains("is 65, expected at most 64"), "{error}");
}
