use super::*;

#[test]
fn the_defaults_are_within_their_bounds() {
    assert_eq!(Settings::default().validate(), Ok(()));
    assert_eq!(Overrides::default().effective(), Settings::default());
}

#[test]
fn overrides_apply_until_they_are_reset() {
    let chosen = Overrides {
        retention_ms: Some(5),
        timestamp_type: Some(TimestampType::Append),
        ..Overrides::default()
    };
    let mut overrides = Overrides { producers_max: Some(7), ..Overrides::default() };
    overrides.set(&chosen);
    let settings = overrides.effective();
    assert_eq!((settings.retention_ms, settings.producers_max), (5, 7));
    assert!(overrides.is_set(SettingName::RetentionMs));
    overrides.reset(SettingName::RetentionMs);
    assert!(!overrides.is_set(SettingName::RetentionMs));
    assert_eq!(overrides.effective().retention_ms, Settings::default().retention_ms);
    assert_eq!(overrides.effective().timestamp_type, TimestampType::Append);
    for name in SettingName::ALL {
        overrides.reset(name);
    }
    assert_eq!(overrides, Overrides::default());
}

#[test]
fn rejections_name_the_setting_that_is_out_of_range() {
    let invalid = [
        (SettingName::RetentionMs, Settings { retention_ms: -2, ..Settings::default() }),
        (SettingName::RetentionBytes, Settings { retention_bytes: -2, ..Settings::default() }),
        (
            SettingName::MessageBytesMax,
            Settings { message_bytes_max: 1_023, ..Settings::default() },
        ),
        (SettingName::ProducerExpiryMs, Settings { producer_expiry_ms: 0, ..Settings::default() }),
        (SettingName::ProducersMax, Settings { producers_max: 0, ..Settings::default() }),
        (
            SettingName::TimestampAheadMsMax,
            Settings { timestamp_ahead_ms_max: -2, ..Settings::default() },
        ),
        (
            SettingName::DeleteRetentionMs,
            Settings { delete_retention_ms: -1, ..Settings::default() },
        ),
        (
            SettingName::CompactionLagMsMin,
            Settings { compaction_lag_ms_min: -1, ..Settings::default() },
        ),
        (
            SettingName::CompactionLagMsMax,
            Settings { compaction_lag_ms_max: -2, ..Settings::default() },
        ),
        (
            SettingName::DirtyRatioMin,
            Settings { dirty_ratio_min: Ratio(1_000_001), ..Settings::default() },
        ),
    ];
    for (expected, settings) in invalid {
        let result = settings.validate();
        assert!(
            matches!(result, Err(Rejection::InvalidSetting { name, .. }) if name == expected),
            "{result:?}"
        );
    }
}

#[test]
fn the_maximum_compaction_lag_is_at_least_the_minimum() {
    for (lag_max, is_valid) in [(UNLIMITED, true), (0, false), (9, false), (10, true)] {
        let settings = Settings {
            compaction_lag_ms_min: 10,
            compaction_lag_ms_max: lag_max,
            ..Settings::default()
        };
        assert_eq!(settings.validate().is_ok(), is_valid, "{lag_max}");
    }
}

#[test]
fn compaction_settings_are_stored_only_if_they_differ_from_the_defaults() {
    let defaults = Overrides::default;
    for (fields, overrides) in [
        (11, Overrides { cleanup_policy: Some(CleanupPolicy::Compact), ..defaults() }),
        (12, Overrides { delete_retention_ms: Some(0), ..defaults() }),
        (13, Overrides { compaction_lag_ms_min: Some(1), ..defaults() }),
        (14, Overrides { compaction_lag_ms_max: Some(0), ..defaults() }),
        (15, Overrides { dirty_ratio_min: Some(Ratio(0)), ..defaults() }),
        (16, Overrides { event_store: Some(true), ..defaults() }),
        (17, Overrides { lookups: Some(true), ..defaults() }),
        (11, Overrides { event_store: Some(false), lookups: Some(false), ..defaults() }),
        (18, Overrides { schema_subject: Some("orders".to_owned()), ..defaults() }),
        (11, Overrides { schema_subject: Some(String::new()), ..defaults() }),
        (19, Overrides { compaction_spares_recent: Some(true), ..defaults() }),
        (11, defaults()),
    ] {
        let settings = overrides.effective();
        let bytes = minicbor::to_vec(&settings).unwrap();
        assert_eq!(minicbor::Decoder::new(&bytes).array().unwrap(), Some(fields));
        assert_eq!(minicbor::decode::<Settings>(&bytes).unwrap(), settings);
    }
}

#[test]
fn an_event_store_refuses_settings_that_would_lose_or_alter_events() {
    let store = || Overrides { event_store: Some(true), ..Overrides::default() };
    assert_eq!(store().effective().retention_ms, UNLIMITED);
    assert_eq!(store().effective().validate(), Ok(()));
    let gzip = CompressionPolicy::Only(Compression::Gzip);
    for (name, overrides) in [
        ("retention_ms", Overrides { retention_ms: Some(1), ..store() }),
        ("retention_bytes", Overrides { retention_bytes: Some(1), ..store() }),
        ("cleanup_policy", Overrides { cleanup_policy: Some(CleanupPolicy::Compact), ..store() }),
        ("durability", Overrides { durability: Some(Durability::Leader), ..store() }),
        ("compression", Overrides { compression: Some(gzip), ..store() }),
        ("timestamp_type", Overrides { timestamp_type: Some(TimestampType::Append), ..store() }),
        ("lookups", Overrides { lookups: Some(true), ..store() }),
    ] {
        let message = overrides.effective().validate().unwrap_err().to_string();
        let start = format!("setting {name} is not supported by an event store, expected ");
        assert!(message.starts_with(&start), "{message}");
    }
}

#[test]
fn kafka_configs_are_merged_bounded_and_need_their_feature_level() {
    let with = |name: &str, value: Option<&str>| Overrides {
        kafka_configs: [(name.to_owned(), value.map(str::to_owned))].into(),
        ..Overrides::default()
    };
    let mut overrides = with("segment.ms", Some("1"));
    overrides.set(&with("flush.ms", Some("2")));
    overrides.set(&with("segment.ms", None));
    assert_eq!(overrides, with("flush.ms", Some("2")));
    assert_eq!(overrides.effective(), Settings::default());
    assert!(overrides.check_level(FeatureLevel(7)).is_err());
    assert_eq!(overrides.check_level(FeatureLevel::KAFKA_ADMIN), Ok(()));
    assert_eq!(overrides.check_kafka_configs(FeatureLevel::NEWEST), Ok(()));
    assert!(
        with("flush.ms", Some(&"0".repeat(128))).check_kafka_configs(FeatureLevel::NEWEST).is_err()
    );
}

#[test]
fn sparing_recent_records_needs_feature_level_9() {
    let overrides = Overrides { compaction_spares_recent: Some(true), ..Overrides::default() };
    assert!(overrides.check_level(FeatureLevel(8)).is_err());
    assert_eq!(overrides.check_level(FeatureLevel(9)), Ok(()));
}

#[test]
fn no_cleanup_and_long_replica_lists_need_feature_level_9() {
    let list = ("leader.replication.throttled.replicas".to_owned(), Some("0:1,".repeat(99)));
    let (cleanup_policy, kafka_configs) = (Some(CleanupPolicy::None), [list].into());
    let overrides = Overrides { cleanup_policy, kafka_configs, ..Overrides::default() };
    for (level, is_valid) in [(FeatureLevel(8), false), (FeatureLevel(9), true)] {
        assert_eq!(overrides.check_level(level).is_ok(), is_valid);
        assert_eq!(overrides.check_kafka_configs(level).is_ok(), is_valid);
    }
}

#[test]
fn names_are_listed_in_the_order_of_their_stored_numbers() {
    let numbers = SettingName::ALL.map(|name| {
        let number: u32 = minicbor::decode(&minicbor::to_vec(name).unwrap()).unwrap();
        number
    });
    assert!(numbers.is_sorted(), "{numbers:?}");
    assert_eq!(SettingName::ALL[17], SettingName::SchemaSubject);
}

#[test]
fn a_new_setting_names_its_feature_level() {
    for name in SettingName::ALL {
        let is_original = name < SettingName::DeleteRetentionMs;
        assert_eq!(name.row().level == FeatureLevel::OLDEST, is_original, "{name}");
    }
}
