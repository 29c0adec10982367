//! The configs of a share group that concern its records.

use kontiki_state::catalog::configs::share;
use kontiki_state::catalog::{Catalog, Start};

/// The position at which a group starts in a partition that it has not read before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetReset {
    /// At the oldest record.
    Earliest,
    /// After the newest record.
    Latest,
    /// At the first record that is at most this many milliseconds old.
    ByDuration(i64),
}

impl OffsetReset {
    /// Parses `earliest`, `latest`, or `by_duration:` and an ISO 8601 duration in days or less.
    pub fn parse(text: &str) -> Option<Self> {
        let Some(duration) = text.strip_prefix("by_duration:") else {
            return [("earliest", Self::Earliest), ("latest", Self::Latest)]
                .into_iter()
                .find_map(|(name, reset)| (name == text).then_some(reset));
        };
        let duration = duration.to_ascii_uppercase();
        let duration = duration.strip_prefix('P')?;
        let (days, time) = duration.split_once('T').unwrap_or((duration, ""));
        let (mut parts, mut ms) = ([days, time], 0.0);
        for (at, unit, factor) in [(0, 'D', 864e5), (1, 'H', 36e5), (1, 'M', 6e4), (1, 'S', 1e3)] {
            if let Some((number, rest)) = parts[at].split_once(unit) {
                let is_number = number.bytes().all(|it| it.is_ascii_digit() || it == b'.');
                ms += number.parse::<f64>().ok().filter(|_| is_number)? * factor;
                parts[at] = rest;
            }
        }
        let is_complete = parts == ["", ""] && !duration.is_empty() && !duration.ends_with('T');
        is_complete.then_some(Self::ByDuration(ms as i64))
    }

    pub(super) fn start(self, now_ms: i64) -> Start {
        match self {
            Self::Earliest => Start::Earliest,
            Self::Latest => Start::Latest,
            Self::ByDuration(ms) => Start::Timestamp(now_ms.saturating_sub(ms).max(0)),
        }
    }
}

/// The effective configs of a group. The defaults are Kafka's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// The duration of a lease.
    pub lock_ms: u32,
    /// The number of deliveries after which a record has failed.
    pub delivery_limit: u32,
    /// The number of records that are leased at a time in one partition.
    pub locks_max: u32,
    /// The start in a partition that the group has not read before.
    pub reset: OffsetReset,
    /// Whether the records of open and aborted transactions are omitted.
    pub is_read_committed: bool,
    /// Whether members may renew their leases.
    pub may_renew: bool,
}

impl Settings {
    pub(crate) fn of(catalog: &Catalog, group: &str) -> Self {
        let text = |name| catalog.group_config(group, name);
        let number = |name, default| text(name).and_then(|it| it.parse().ok()).unwrap_or(default);
        let reset = text(share::OFFSET_RESET).and_then(OffsetReset::parse);
        Self {
            lock_ms: number(share::LOCK_DURATION, 30_000),
            delivery_limit: number(share::DELIVERY_LIMIT, 5),
            locks_max: number(share::LOCKS_MAX, 2_000),
            reset: reset.unwrap_or(OffsetReset::Latest),
            is_read_committed: text(share::ISOLATION_LEVEL) == Some("read_committed"),
            may_renew: text(share::RENEW_ENABLE) != Some("false"),
        }
    }

    /// Whether a record is on a redelivery after which it has failed.
    pub(super) fn is_last(&self, deliveries: u32) -> bool {
        deliveries >= self.delivery_limit.max(2)
    }

    /// Returns how many of `count` records may be sent together, if one is on this delivery. As in
    /// Kafka (KAFKA-17541), each delivery after half the limit halves them, and the last is alone,
    /// so that a record that fails its whole batch fails no other for good.
    pub(super) fn batch_max(&self, deliveries: u32, count: usize) -> usize {
        let halvings = deliveries.saturating_sub(self.delivery_limit.div_ceil(2).max(2));
        if self.is_last(deliveries) { 1 } else { count.checked_shr(halvings).unwrap_or(0).max(1) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_late_redeliveries_have_smaller_batches() {
        let sizes = |delivery_limit| {
            let settings = Settings {
                lock_ms: 30_000,
                delivery_limit,
                locks_max: 2_000,
                reset: OffsetReset::Latest,
                is_read_committed: false,
                may_renew: true,
            };
            Vec::from_iter((1..=delivery_limit).map(|it| settings.batch_max(it, 512)))
        };
        assert_eq!(sizes(1), [512]);
        assert_eq!(sizes(2), [512, 1]);
        assert_eq!(sizes(5), [512, 512, 512, 256, 1]);
        assert_eq!(sizes(10), [512, 512, 512, 512, 512, 256, 128, 64, 32, 1]);
        assert_eq!(sizes(32_767)[32_000], 1);
    }

    #[test]
    fn a_duration_has_days_hours_minutes_and_seconds_in_this_order() {
        let parse = |text| OffsetReset::parse(&format!("by_duration:{text}"));
        assert_eq!(parse("P1DT2H3M4.5S"), Some(OffsetReset::ByDuration(93_784_500)));
        assert_eq!(parse("pt5m"), Some(OffsetReset::ByDuration(300_000)));
        for wrong in ["", "P", "PT", "P1DT", "P1M", "PT1S1M", "PT-1S", "PT1e3S", "5m"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
