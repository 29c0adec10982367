//! The state of a scan. The client keeps it between parts, as text.

use kontiki_base::Error;
use kontiki_state::partition::Jumps;

use super::request::Omitted;

/// Maximum number of partitions that a scan reads together. It keeps a cursor short enough for a
/// URL. Further partitions follow when these are finished.
pub const PARTITIONS_MAX: u32 = 200;
/// The first window of a backward scan: twice a page, because transaction markers take offsets.
pub(super) const WINDOW_FIRST: u64 = 100;

/// The offsets `from..to` of a partition that a scan has yet to examine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Range {
    pub(super) partition: u32,
    pub(super) from: u64,
    pub(super) to: u64,
    /// Logs can be read only forward, so a backward scan reads this many offsets before `to`.
    pub(super) window: u64,
}

impl Range {
    pub(super) fn length(&self) -> u64 {
        self.to.saturating_sub(self.from)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Cursor {
    /// The first partition that the scan has not started.
    pub(super) next_partition: u32,
    pub(super) omitted: Omitted,
    pub(super) ranges: Vec<Range>,
}

impl Cursor {
    pub(super) fn parse(text: &str) -> Result<Self, Error> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        let invalid = || Error::invalid("cursor", "invalid", "the cursor of the previous part");
        Self::decode(text).ok_or_else(invalid)
    }

    fn decode(text: &str) -> Option<Self> {
        let mut parts = text.split('_');
        let mut head = parts.next()?.split('.').map(|number| number.parse::<u64>().ok());
        let mut field = || head.next().flatten();
        let next_partition = u32::try_from(field()?).ok()?;
        let omitted = Omitted { unavailable: field()?, deleted: field()?, withheld: field()? };
        let range = |part: &str| {
            let mut numbers = part.split('.').map(|number| number.parse::<u64>().ok());
            let mut next = || numbers.next().flatten();
            let (partition, from) = (u32::try_from(next()?).ok()?, next()?);
            let (to, window) = (from.checked_add(next()?)?, next()?.max(1));
            Some(Range { partition, from, to, window })
        };
        let ranges = parts.by_ref().take(PARTITIONS_MAX as usize).map(range);
        let cursor = Self { next_partition, omitted, ranges: ranges.collect::<Option<_>>()? };
        parts.next().is_none().then_some(cursor)
    }

    pub(super) fn encode(&self) -> String {
        let ranges = self.ranges.iter().map(|range| {
            format!("{}.{}.{}.{}", range.partition, range.from, range.length(), range.window)
        });
        let Omitted { unavailable, deleted, withheld } = self.omitted;
        let head = format!("{}.{unavailable}.{deleted}.{withheld}", self.next_partition);
        std::iter::once(head).chain(ranges).collect::<Vec<_>>().join("_")
    }

    /// Starts the partitions before `end` at the offset `from`. Their ranges have no end yet.
    pub(super) fn add_partitions(&mut self, end: u32, from: u64) {
        let range = |partition| Range { partition, from, to: u64::MAX, window: WINDOW_FIRST };
        self.ranges.extend((self.next_partition..end).map(range));
        self.next_partition = self.next_partition.max(end);
    }

    pub(super) fn remaining(&self, jumps: &Jumps) -> u64 {
        let counts = self.ranges.iter().map(|range| jumps.count_used(range.from..range.to));
        counts.fold(0, u64::saturating_add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_survives_encoding_and_invalid_ones_are_refused() {
        let range = Range { partition: 7, from: 1 << 60, to: u64::MAX, window: 3 };
        let omitted = Omitted { unavailable: 1, deleted: 2, withheld: 3 };
        let mut cursor = Cursor { next_partition: 200, omitted, ranges: vec![range; 200] };
        assert_eq!(Cursor::parse(&cursor.encode()).as_ref(), Ok(&cursor));
        cursor.ranges.push(range);
        let overflow = "1.0.0.0_0.1.18446744073709551615.1";
        for text in [&cursor.encode(), "x", "1.0", "1.0.0.0_", "1.0.0.0_0.1.2", overflow] {
            assert!(Cursor::parse(text).is_err(), "{text}");
        }
    }
}
