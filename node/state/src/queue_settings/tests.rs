use super::*;
use crate::settings::Values;

/// The last level at which a delay can be below its base.
const UNFLOORED: FeatureLevel = FeatureLevel::REACQUIRED_LEASES;

#[test]
fn a_delay_is_never_below_its_base() {
    let delays = |backoff: Backoff, failed, level| -> Vec<i64> {
        (0..500).map(|seed| backoff.delay_ms(failed, seed * 977, level)).collect()
    };
    let level = FeatureLevel::BACKOFF_FLOOR;
    let slow = Backoff { base_ms: 90_000, ..Backoff::NEW_QUEUE_DEFAULT };
    assert_eq!([1, 9].map(|failed| slow.delay_ms(failed, 7, level)), [90_000; 2]);
    assert_eq!(slow.delay_ms(1, 7, UNFLOORED), 60_000);
    assert!(slow.check_floor(UNFLOORED).is_err() && slow.check_floor(level).is_ok());

    let jittered = Backoff { base_ms: 1_000, jitter_milli: 500, ..Backoff::NEW_QUEUE_DEFAULT };
    let first = delays(jittered, 1, level);
    assert!(first.iter().all(|delay| (1_000..=1_500).contains(delay)), "{first:?}");
    assert!(first.iter().filter(|delay| **delay == 1_000).count() < 10, "{first:?}");
    assert_eq!(delays(jittered, 2, level), delays(jittered, 2, UNFLOORED));
}

#[test]
fn a_backoff_grows_to_its_maximum() {
    let backoff =
        Backoff { base_ms: 100, factor_milli: 2_000, max_ms: 1_000, ..Backoff::default() };
    let delays: Vec<i64> = (1..=6).map(|failed| backoff.delay_ms(failed, 7, UNFLOORED)).collect();
    assert_eq!(delays, [100, 200, 400, 800, 1_000, 1_000]);
    let shifted = Backoff { first_exponent: 2, ..backoff };
    assert_eq!(shifted.delay_ms(1, 7, UNFLOORED), 400);
    assert_eq!(Backoff::default().delay_ms(9, 7, UNFLOORED), 0);
    assert_eq!(backoff.delay_ms(u32::MAX, 7, UNFLOORED), 1_000);
}

#[test]
fn jitter_stays_within_its_bounds() {
    let backoff = Backoff { base_ms: 10_000, jitter_milli: 200, ..Backoff::default() };
    let delays: Vec<i64> =
        (0..500).map(|seed| backoff.delay_ms(1, seed * 977, UNFLOORED)).collect();
    assert!(delays.iter().all(|delay| (8_000..=12_000).contains(delay)), "{delays:?}");
    assert!(delays.iter().min() < Some(&9_000) && delays.iter().max() > Some(&11_000));
}

#[test]
fn jitter_has_sub_second_resolution() {
    for base_ms in [900, 1_999] {
        let backoff = Backoff { base_ms, jitter_milli: 500, ..Backoff::default() };
        let delays: Vec<i64> =
            (0..500).map(|seed| backoff.delay_ms(1, seed * 977, UNFLOORED)).collect();
        let (least, most) = (base_ms / 2, base_ms * 3 / 2);
        assert!(delays.iter().all(|delay| (least..=most + 1).contains(delay)), "{delays:?}");
        let tenth = base_ms / 10;
        assert!(delays.iter().any(|delay| *delay < least + tenth), "{base_ms}: {delays:?}");
        assert!(delays.iter().any(|delay| *delay > most - tenth), "{base_ms}: {delays:?}");
    }
    let longest = Backoff { base_ms: SPAN_MS_MAX, jitter_milli: 1_000, ..Backoff::default() };
    assert!((0..500).all(|seed| longest.delay_ms(1, seed, UNFLOORED) <= 2 * SPAN_MS_MAX));
}

#[test]
fn conflicting_settings_are_rejected() {
    let fifo = QueueSettings { fifo: true, priority_max: 3, ..QueueSettings::default() };
    let message = fifo.validate().unwrap_err().to_string();
    assert!(message.contains("priority_max is 3 in a FIFO queue"), "{message}");
    let head = QueueSettings { overflow: Overflow::DeadLetterHead, ..QueueSettings::default() };
    assert!(head.validate().unwrap_err().to_string().contains("dead_letter"));
    let fair = QueueSettings { fifo: true, fair_groups: true, ..QueueSettings::default() };
    let message = fair.validate().unwrap_err().to_string();
    assert!(message.contains("fair_groups is true in a FIFO queue"), "{message}");
    let late = QueueSettings { delay_ms: 1_000, retention_ms: 1_000, ..QueueSettings::default() };
    let message = late.validate().unwrap_err().to_string();
    assert!(message.contains("delay_ms is 1000, expected less than retention_ms"), "{message}");
    let late =
        QueueSettings { delay_ms: 2_000, time_to_live_ms: 1_000, ..QueueSettings::default() };
    let message = late.validate().unwrap_err().to_string();
    let expected = "delay_ms is 2000, expected less than time_to_live_ms, which is 1000";
    assert!(message.contains(expected), "{message}");
    assert_eq!(QueueSettings { delay_ms: 999, ..late }.validate(), Ok(()));
    let none = QueueSettings { lease_ms: 0, ..QueueSettings::default() };
    assert!(none.validate().unwrap_err().to_string().contains("lease_ms is 0, expected 1 to"));
    assert_eq!(QueueSettings::default().validate(), Ok(()));
    let dead_letter_exchange = Some("dead".to_owned());
    let exchange = QueueSettings { dead_letter_exchange, ..QueueSettings::default() };
    assert_eq!(exchange.validate(), Ok(()));
    let both = QueueSettings { dead_letter: Some("dead".to_owned()), ..exchange.clone() };
    assert!(both.validate().unwrap_err().to_string().contains("set only one of the two"));
    let dead_letter_routing_key = Some("k".to_owned());
    let key = QueueSettings { dead_letter_routing_key, ..QueueSettings::default() };
    assert!(key.validate().unwrap_err().to_string().contains("dead_letter_routing_key is k"));
    let overflow = Overflow::DeadLetterHead;
    assert_eq!(QueueSettings { overflow, ..exchange }.validate(), Ok(()));
}

#[test]
fn consumer_and_breaker_settings_are_validated() {
    let error_text = |settings: QueueSettings| settings.validate().unwrap_err().to_string();
    let base = QueueSettings::default;
    let message = error_text(QueueSettings { consumer_timeout_ms: Some(99), ..base() });
    assert!(message.contains("consumer_timeout_ms is 99, expected 100 to"), "{message}");
    let message = error_text(QueueSettings { expires_ms: Some(0), ..base() });
    assert!(message.contains("expires_ms is 0, expected 1 to"), "{message}");
    let breaker = Breaker { failure_milli: 1_001, ..Breaker::default() };
    let message = error_text(QueueSettings { breaker: Some(breaker), ..base() });
    assert!(message.contains("1001, expected 0 to 1000"), "{message}");
    let exclusive = QueueSettings { exclusive: true, ..base() };
    let message = base().validate_change(&exclusive).unwrap_err().to_string();
    assert!(message.contains("exclusive is true, expected false"), "{message}");
    assert_eq!(QueueSettings { breaker: Some(Breaker::default()), ..base() }.breaker(), None);
}

#[test]
fn settings_of_earlier_releases_are_read_and_defaults_cost_no_bytes() {
    let bytes = crate::codec::encode(1, &QueueSettings::default());
    // Default settings encode as a CBOR array of 15 fields (0x8f), as in earlier releases.
    assert_eq!(bytes[1], 0x8f, "{bytes:?}");
    let decoded: QueueSettings = crate::codec::decode(1, &bytes).unwrap();
    assert_eq!(decoded, QueueSettings::default());
    let all = QueueSettings {
        single_active_consumer: true,
        auto_delete: true,
        expires_ms: Some(60_000),
        breaker: Some(Breaker { failure_milli: 500, ..Breaker::default() }),
        ..QueueSettings::default()
    };
    let bytes = crate::codec::encode(1, &all);
    assert_eq!(crate::codec::decode(1, &bytes), Ok(all));
}

#[test]
fn newer_settings_require_their_feature_level() {
    let base = QueueSettings::default;
    assert_eq!(base().check_level(FeatureLevel::OLDEST), Ok(()));
    for newer in [
        QueueSettings { time_to_live_ms: 0, ..base() },
        QueueSettings { length_max: 0, ..base() },
        QueueSettings { expires_ms: Some(1), ..base() },
        QueueSettings { purge_scope: PurgeScope::All, ..base() },
        QueueSettings { dead_letter: Some("a b".to_owned()), ..base() },
        QueueSettings { labels: [("a".to_owned(), "b".to_owned())].into(), ..base() },
    ] {
        assert_eq!(newer.validate(), Ok(()));
        assert_eq!(newer.check_level(FeatureLevel::SQS_AMQP), Ok(()));
        let message = newer.check_level(FeatureLevel(5)).unwrap_err().to_string();
        assert!(message.contains("feature level"), "{message}");
        assert_eq!(crate::codec::decode(1, &crate::codec::encode(1, &newer)), Ok(newer));
    }
}

#[test]
fn labels_are_bounded_and_stay_out_of_shards() {
    let with = |bytes| QueueSettings {
        labels: [("a".to_owned(), "x".repeat(bytes))].into(),
        ..QueueSettings::default()
    };
    assert_eq!(with(65_535).validate(), Ok(()));
    assert!(with(65_536).validate().unwrap_err().to_string().contains("at most 65536 bytes"));
    assert_eq!(with(1).for_shard(), QueueSettings::default());
}

#[test]
fn priority_min_and_deduplication_header_have_bounds_and_a_feature_level() {
    let base = || QueueSettings { priority_max: 9, ..QueueSettings::default() };
    let header = |bytes| QueueSettings { deduplication_header: Some("h".repeat(bytes)), ..base() };
    let lowest = |priority_min| QueueSettings { priority_min, ..base() };
    assert_eq!([0, 4, 5, 9, 200].map(|sent| lowest(5).priority(sent)), [0, 0, 5, 9, 9]);
    for (valid, invalid) in [(header(255), header(256)), (lowest(9), lowest(10))] {
        assert!(valid.validate().is_ok() && invalid.validate().is_err());
        let created = |level| crate::name::validate_new("q", Some(&valid), FeatureLevel(level));
        assert!(created(6).is_err() && created(7).is_ok());
        assert_eq!(crate::codec::decode(1, &crate::codec::encode(1, &valid)), Ok(valid));
    }
}

#[test]
fn ready_limit_scope_requires_its_feature_level_and_allows_zero_bytes() {
    let stored = QueueSettings { bytes_max: 0, ..QueueSettings::default() };
    let ready = QueueSettings { limit_scope: LimitScope::Ready, ..stored.clone() };
    assert!(stored.validate().is_err());
    let created = |level| crate::name::validate_new("q", Some(&ready), FeatureLevel(level));
    assert!(created(7).is_err() && created(8).is_ok());
    assert_eq!(crate::codec::decode(1, &crate::codec::encode(1, &ready)), Ok(ready));
}

#[test]
fn track_ms_has_bounds_and_a_feature_level() {
    let of = |track_ms| QueueSettings { track_ms, ..QueueSettings::default() };
    let valid =
        [-1, 0, 999, 1_000, 2_592_000_000, 2_592_000_001].map(|ms| of(ms).validate().is_ok());
    assert_eq!(valid, [false, true, false, true, true, false]);
    let created = |level| crate::name::validate_new("q", Some(&of(1_000)), FeatureLevel(level));
    assert!(created(7).is_err() && created(8).is_ok());
    assert_eq!(crate::codec::decode(1, &crate::codec::encode(1, &of(1_000))), Ok(of(1_000)));
}

#[test]
fn schema_subject_needs_its_feature_level_in_queues_and_topics() {
    let subject = || Some("s".to_owned());
    let queue = QueueSettings { schema_subject: subject(), ..QueueSettings::default() };
    let topic = crate::settings::Overrides { schema_subject: subject(), ..Default::default() };
    for (level, is_allowed) in [(FeatureLevel(7), false), (FeatureLevel::SCHEMAS, true)] {
        assert_eq!(queue.check_level(level).is_ok(), is_allowed);
        assert_eq!(topic.check_level(level).is_ok(), is_allowed);
    }
}

#[test]
fn a_new_setting_names_its_feature_level() {
    let without = QueueSettings::rows().iter().filter(|row| row.level == FeatureLevel::OLDEST);
    // `legacy` checks the levels of the settings of release 0.3.0.
    assert_eq!(without.count(), 47, "give the new row in table.rs a `level`");
}

#[test]
fn below_its_level_a_setting_must_have_its_default() {
    let row = Row { level: FeatureLevel::NEWEST, ..*QueueSettings::row("lease_ms").unwrap() };
    let changed = QueueSettings { lease_ms: 1, ..QueueSettings::default() };
    assert_eq!(QueueSettings::default().check_row_level(&row, FeatureLevel::OLDEST), Ok(()));
    assert_eq!(changed.check_row_level(&row, FeatureLevel::NEWEST), Ok(()));
    let message = changed.check_row_level(&row, FeatureLevel::OLDEST).unwrap_err().to_string();
    assert!(message.contains("for this value of lease_ms"), "{message}");
}

#[test]
fn every_setting_accepts_the_values_that_it_describes() {
    // With these settings, no rule between settings narrows a range.
    let base = QueueSettings {
        priority_max: 255,
        limit_scope: LimitScope::Ready,
        ..QueueSettings::default()
    };
    for row in QueueSettings::rows() {
        let with = |text: &str| {
            let mut settings = base.clone();
            row.parse(&mut settings, text).ok().map(|()| settings)
        };
        let is_valid = |text: &str| with(text).is_some_and(|it| it.validate().is_ok());
        match row.describe(&base).values {
            Values::Keywords(words) => {
                for word in words {
                    assert_eq!(row.show(&with(word).unwrap()), word, "{}", row.name);
                }
            }
            Values::Integers(range) | Values::Decimals(range) => {
                let (min, max) = (i128::from(range.min), i128::from(range.max));
                let values = [min, max, max + 1, -1, -2].map(|it| is_valid(&it.to_string()));
                let expected = [true, true, false, range.allows_unlimited, false];
                assert_eq!(values, expected, "{}", row.name);
            }
            Values::Text => assert_eq!(row.show(&with("a").unwrap()), "a", "{}", row.name),
        }
    }
}

#[test]
fn a_doc_comment_has_the_summary_the_details_and_the_default_help() {
    let row = Row { help: "", ..*QueueSettings::row("length_max").unwrap() };
    let description = row.describe(&QueueSettings::default());
    assert_eq!(description.summary, "The most messages that the queue holds; see `overflow`.");
    assert!(description.details.starts_with("All unsettled messages count"), "{description:?}");
    let help = "The most messages that the queue holds; see overflow. Default: -1.";
    assert_eq!(description.help, help);
}
