//! Parses durations and sizes with units: `30s`, `7d`, `64MiB`. State machines never see these
//! strings; callers convert them to numbers first.

/// The unit of a numeric setting, flag or field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    /// Milliseconds.
    Time,
    /// Bytes.
    Size,
}

const SECOND: i128 = 1_000;
const MINUTE: i128 = 60 * SECOND;
const HOUR: i128 = 60 * MINUTE;
const DAY: i128 = 24 * HOUR;

/// Time suffixes. Case-sensitive, because `M` could mean months.
const TIMES: [(&str, i128); 9] = [
    ("ms", 1),
    ("s", SECOND),
    ("sec", SECOND),
    ("m", MINUTE),
    ("min", MINUTE),
    ("h", HOUR),
    ("d", DAY),
    ("day", DAY),
    ("w", 7 * DAY),
];

/// Size suffixes, case-insensitive. A bare `M` is omitted because it could mean 1,000,000 or
/// 1,048,576.
const SIZES: [(&str, i128); 9] = [
    ("b", 1),
    ("kb", 1_000),
    ("mb", 1_000_000),
    ("gb", 1_000_000_000),
    ("tb", 1_000_000_000_000),
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
    ("tib", 1 << 40),
];

/// Maximum number of decimal places.
const DECIMALS_MAX: usize = 9;

impl Unit {
    /// Infers the unit from a setting's name: `lease_ms` is a time, `message_bytes_max` a size, and
    /// `length_max` has no unit.
    pub fn of(name: &str) -> Option<Self> {
        let mut words = name.split(['_', '-', '.']);
        words.find_map(|word| match word {
            "ms" => Some(Self::Time),
            "bytes" => Some(Self::Size),
            _ => None,
        })
    }

    /// Parses an integer, or a number with a unit suffix, into milliseconds or bytes. Returns
    /// `None` if the text is malformed, the result is fractional, or it overflows an `i64`.
    pub fn parse(self, text: &str) -> Option<i64> {
        text.parse().ok().or_else(|| self.parse_with_unit(text))
    }

    fn parse_with_unit(self, text: &str) -> Option<i64> {
        let end = text.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let (number, unit) = text.split_at(end);
        let unit = unit.trim_start();
        let factor = match self {
            Self::Time => TIMES.iter().find(|(name, _)| *name == unit),
            Self::Size => SIZES.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit)),
        };
        let (_, factor) = factor?;
        let (whole, decimals) = match number.split_once('.') {
            Some((_, "")) => return None,
            Some(parts) => parts,
            None => (number, ""),
        };
        if whole.is_empty() || decimals.len() > DECIMALS_MAX {
            return None;
        }
        let digits: i128 = format!("{whole}{decimals}").parse().ok()?;
        let parts = 10_i128.pow(u32::try_from(decimals.len()).ok()?);
        let scaled = digits.checked_mul(*factor)?;
        (scaled % parts == 0).then(|| i64::try_from(scaled / parts).ok())?
    }

    /// Returns a description of the accepted formats, for error messages.
    pub fn examples(self) -> &'static str {
        match self {
            Self::Time => {
                "milliseconds, or a duration with a unit such as 500ms, 30s, 5min, 12h, 7d"
            }
            Self::Size => "bytes, or a size with a unit such as 64KiB, 10MB, 1.5GiB",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_milliseconds() {
        for (text, ms) in [
            ("0", 0),
            ("-1", -1),
            ("30000", 30_000),
            ("500ms", 500),
            ("30s", 30_000),
            ("30 s", 30_000),
            ("5m", 300_000),
            ("5min", 300_000),
            ("1.5h", 5_400_000),
            ("0.25s", 250),
            ("7d", 604_800_000),
            ("2w", 1_209_600_000),
        ] {
            assert_eq!(Unit::Time.parse(text), Some(ms), "{text}");
        }
        for text in [
            "",
            " ",
            "s",
            "soon",
            "1.5",
            "1.5ms",
            "-1s",
            "1.s",
            ".5s",
            "1.2.3s",
            "5M",
            "30S",
            "1h30m",
            "30s ",
            " 30s",
            "64MiB",
            "300000000000d",
            "1e3s",
            "３０s",
        ] {
            assert_eq!(Unit::Time.parse(text), None, "{text}");
        }
    }

    #[test]
    fn sizes_are_bytes() {
        for (text, bytes) in [
            ("-1", -1),
            ("4096", 4_096),
            ("10B", 10),
            ("64KiB", 65_536),
            ("64 MiB", 67_108_864),
            ("64mib", 67_108_864),
            ("10MB", 10_000_000),
            ("1.5GiB", 1_610_612_736),
            ("8TiB", 8_796_093_022_208),
            ("1kB", 1_000),
        ] {
            assert_eq!(Unit::Size.parse(text), Some(bytes), "{text}");
        }
        for text in ["64M", "1K", "0.3KiB", "MiB", "30s", "9000000000TiB", "10MBit"] {
            assert_eq!(Unit::Size.parse(text), None, "{text}");
        }
    }

    #[test]
    fn the_unit_is_inferred_from_the_setting_name() {
        for name in ["lease_ms", "timestamp_ahead_ms_max", "backoff_base_ms", "raft.heartbeat_ms"] {
            assert_eq!(Unit::of(name), Some(Unit::Time), "{name}");
        }
        for name in ["bytes_max", "retention_bytes", "message_bytes_max", "bytes_per_sync"] {
            assert_eq!(Unit::of(name), Some(Unit::Size), "{name}");
        }
        for name in ["length_max", "items", "priority_max", "rooms", ""] {
            assert_eq!(Unit::of(name), None, "{name}");
        }
    }
}
