//! Parses positions in a partition (`--from`) and points in time.

use std::str::FromStr;
use std::time::{SystemTime, UNIX_EPOCH};

use chrono::{DateTime, FixedOffset};
use kontiki_client::Position;

/// The accepted forms of a time, for error messages.
pub(super) const TIME_FORMS: &str = "a date or time (2026-01-31, 2026-01-31T12:00:00Z), a duration \
                                     ago (15m, 2h, 7d), or @MILLISECONDS since 1970";

/// The value of `--from`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// A position that is passed unchanged to the client library, such as an offset or a time.
    At(Position),
    /// This many records before the end of each partition.
    Last(u64),
}

impl FromStr for Start {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // Kafka's tools use these numbers for the end and the start of a partition.
        if let Some(count @ ("1" | "2")) = text.strip_prefix('-') {
            return Err(format!("{text} is ambiguous: use last:{count}, latest or earliest"));
        }
        let count = text.strip_prefix("last:").or_else(|| text.strip_prefix('-'));
        if let Some(count) = count.and_then(|count| count.parse().ok()) {
            return Ok(Self::Last(count));
        }
        let position = match (text, text.parse()) {
            ("earliest", _) => Some(Position::Earliest),
            ("latest", _) => Some(Position::Latest),
            (_, Ok(offset)) => Some(Position::Offset(offset)),
            (_, Err(_)) => time_ms(text).ok().map(Position::Timestamp),
        };
        position
            .map(Self::At)
            .ok_or_else(|| format!("expected earliest, latest, an OFFSET, last:N, {TIME_FORMS}"))
    }
}

/// Parses milliseconds since 1970, a date or an RFC 3339 time.
pub(super) fn timestamp_ms(text: &str) -> Result<i64, String> {
    text.parse().ok().or_else(|| absolute_ms(text)).ok_or_else(|| {
        "expected milliseconds since 1970, or a date or time such as 2026-01-31T12:00:00Z".into()
    })
}

/// Parses one of the [`TIME_FORMS`] to milliseconds since 1970.
pub(super) fn time_ms(text: &str) -> Result<i64, String> {
    let time = absolute_ms(text).or_else(|| ago_ms(text, SystemTime::now()));
    time.ok_or_else(|| format!("expected {TIME_FORMS}"))
}

/// Parses `@MILLISECONDS`, or an RFC 3339 time whose zone (UTC), seconds or time may be omitted.
fn absolute_ms(text: &str) -> Option<i64> {
    if let Some(ms) = text.strip_prefix('@') {
        return ms.parse().ok();
    }
    let parse = |omitted: &str| format!("{text}{omitted}").parse::<DateTime<FixedOffset>>().ok();
    let time = ["", "Z", ":00Z", "T00:00:00Z"].into_iter().find_map(parse)?;
    // Require a four-digit year, or `01-02-26` would be read as a date in the year 1.
    (text.find('-') == Some(4)).then(|| time.timestamp_millis())
}

/// Parses a duration before `now`: `15m`, `-15m` or `15m ago`.
fn ago_ms(text: &str, now: SystemTime) -> Option<i64> {
    // Reject `M`: `humantime` reads `5M` as five months, but the user probably means minutes.
    if text.contains('M') {
        return None;
    }
    let duration = text.strip_prefix('-').or_else(|| text.strip_suffix("ago")).unwrap_or(text);
    let duration = humantime::parse_duration(duration).ok()?;
    let since_epoch = now.duration_since(UNIX_EPOCH).ok()?.saturating_sub(duration);
    i64::try_from(since_epoch.as_millis()).ok()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// 2026-01-31T00:00:00Z.
    const MIDNIGHT_MS: i64 = 1_769_817_600_000;
    const HOUR_MS: i64 = 3_600_000;

    #[test]
    fn a_start_is_a_word_an_offset_a_count_or_a_time() {
        for (text, start) in [
            ("earliest", Start::At(Position::Earliest)),
            ("latest", Start::At(Position::Latest)),
            ("0", Start::At(Position::Offset(0))),
            ("20260131", Start::At(Position::Offset(20_260_131))),
            ("@-5", Start::At(Position::Timestamp(-5))),
            ("2026-01-31", Start::At(Position::Timestamp(MIDNIGHT_MS))),
            ("last:5", Start::Last(5)),
            ("-5", Start::Last(5)),
        ] {
            assert_eq!(text.parse(), Ok(start), "{text}");
        }
        assert!("-1".parse::<Start>().is_err() && "-2".parse::<Start>().is_err());
        assert!(matches!("-5m".parse(), Ok(Start::At(Position::Timestamp(_)))));
        for text in
            ["", "first", "-", "@", "@x", "last:", "last:-1", "5M", "2026-02-30", "01-02-26"]
        {
            assert!(text.parse::<Start>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_time_is_in_utc_unless_it_has_an_offset() {
        for (text, after_midnight_ms) in [
            ("2026-01-31T12:00:00Z", 12 * HOUR_MS),
            ("2026-01-31T12:00:00.250+02:00", 10 * HOUR_MS + 250),
            ("2026-01-31T12:00:00-05:00", 17 * HOUR_MS),
            ("2026-01-31 12:00:00", 12 * HOUR_MS),
            ("2026-01-31T12:00", 12 * HOUR_MS),
            ("1769817600000", 0),
        ] {
            assert_eq!(timestamp_ms(text), Ok(MIDNIGHT_MS + after_midnight_ms), "{text}");
        }
        assert!(timestamp_ms("15m").is_err());
    }

    #[test]
    fn a_duration_counts_back_from_now() {
        let now = UNIX_EPOCH + Duration::from_millis(MIDNIGHT_MS.unsigned_abs());
        for text in ["90m", "-1.5h", "1h30m", "90 minutes ago"] {
            assert_eq!(ago_ms(text, now), Some(MIDNIGHT_MS - 3 * HOUR_MS / 2), "{text}");
        }
        assert_eq!(ago_ms("100y", now), Some(0));
    }
}
