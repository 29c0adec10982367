//! Eras keep a restored cluster from issuing an id that its predecessor issued after the backup.
//!
//! Those ids are unknown, and the same backup may be restored more than once, so continuing from
//! the backup's counters is not enough. Each restore starts an era, numbered by its time in
//! milliseconds, and counters skip to a value derived from it. Offsets cannot skip, so message ids
//! and receipts include the era in which their message was stored.

use kontiki_storage::id::Offset;
use minicbor::{Decode, Encode};

const DAY_MS: u64 = 86_400_000;
/// Upper limit of the restore timestamp, so that ids derived from it stay below 2^53 and are exact
/// in JSON. Reached in the year 2248.
const ERA_MAX: u64 = (1 << 43) - DAY_MS;

/// Identifies the period between two restores of a cluster from a backup; 0 before the first
/// restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(transparent)]
pub struct Era(#[n(0)] pub u64);

impl Era {
    /// The initial period, before any restore from a backup.
    pub const FIRST: Self = Self(0);

    /// Returns the era (period between restores) that a restore at the given time starts.
    #[must_use]
    pub fn at(time_ms: i64) -> Self {
        Self(u64::try_from(time_ms).unwrap_or(0).min(ERA_MAX))
    }

    /// Returns this era (a restore's timestamp) if it is after the backup's era `previous`.
    /// Otherwise returns a later one that still depends on the clock, so that two restores of the
    /// same backup differ.
    #[must_use]
    pub fn after(self, previous: Self) -> Self {
        if self > previous {
            return self;
        }
        Self(previous.0.saturating_add(DAY_MS + self.0 % DAY_MS).min(ERA_MAX))
    }

    /// Returns the first id that the catalog issues after this restore. The previous period can use
    /// 1,024 ids per millisecond without reaching it.
    #[must_use]
    pub fn first_id(self) -> u64 {
        self.0 << 10
    }

    /// Returns the first lease or sequence number to use after this restore. The previous period
    /// can use about a million numbers per millisecond without reaching it.
    #[must_use]
    pub fn first_sequence(self) -> u64 {
        self.0 << 20
    }
}

/// Identifies the original cluster and the latest restore of a cluster that was restored from a
/// backup.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Lineage {
    /// The id of the first cluster in the chain of backups and restores.
    #[n(0)]
    pub origin_id: String,
    /// The period that began with the latest restore.
    #[n(1)]
    pub era: Era,
}

/// The first offset that a queue stored in each era (period between restores), ascending. It grows
/// by at most one entry per restore.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct EraStarts(#[n(0)] Vec<(u64, Era)>);

impl EraStarts {
    /// Returns the era (period between restores) in which the message at this offset was stored.
    #[must_use]
    pub fn era_of(&self, offset: Offset) -> Era {
        let found = self.0.iter().rfind(|(start, _)| *start <= offset.0);
        found.map_or(Era::FIRST, |(_, era)| *era)
    }

    /// Records that messages from offset `start` on were stored in `era` (a period between two
    /// restores).
    pub fn begin(&mut self, era: Era, start: Offset) {
        self.0.retain(|(earlier, _)| *earlier < start.0);
        self.0.push((start.0, era));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eras_increase_and_differ_even_if_the_clock_is_behind() {
        let previous = Era::at(1_800_000_000_000);
        assert_eq!(Era::at(1_800_000_000_001).after(previous), Era(1_800_000_000_001));
        let [one, other] = [5_000, 6_000].map(|time_ms| Era::at(time_ms).after(previous));
        assert!(previous < one && one < other);
        assert!(previous.after(previous) > previous);
        assert!(Era::at(-1).after(Era::FIRST) > Era::FIRST);
        assert!(Era::at(i64::MAX).after(Era(u64::MAX)).first_id() < 1 << 53);
    }

    #[test]
    fn a_message_keeps_its_era_through_later_restores() {
        let mut starts = EraStarts::default();
        for (era, start) in [(10, 2), (20, 4), (30, 4)] {
            starts.begin(Era(era), Offset(start));
        }
        let eras = [0, 1, 2, 3, 4, 5].map(|offset| starts.era_of(Offset(offset)).0);
        assert_eq!(eras, [0, 0, 10, 10, 30, 30]);
        assert_eq!(starts.0.len(), 2, "an era without messages is not kept");
    }
}
