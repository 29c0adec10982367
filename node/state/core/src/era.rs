//! Eras keep a restored cluster from issuing an id that its predecessor issued after the backup.
//!
//! Those ids are unknown, and the same backup may be restored more than once, so continuing from
//! the backup's counters is not enough. Each restore starts an era, numbered by its time in
//! milliseconds, and counters skip to a value derived from it. Offsets cannot skip, so message ids
//! and receipts include the era in which their message was stored.

use kontiki_storage::id::Offset;
use minicbor::{Decode, Encode};

const DAY_MS: u64 = 86_400_000;
/// Keeps ids below 2^53, the limit of exact JSON numbers. Reached in the year 2248.
const ERA_MAX: u64 = (1 << 43) - DAY_MS;

/// The period from one restore to the next; 0 before the first restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(transparent)]
pub struct Era(#[n(0)] pub u64);

impl Era {
    /// The era of a cluster that was never restored.
    pub const FIRST: Self = Self(0);

    /// Returns the era of a restore at the given time.
    #[must_use]
    pub fn at(time_ms: i64) -> Self {
        Self(u64::try_from(time_ms).unwrap_or(0).min(ERA_MAX))
    }

    /// Returns this era, or a later one if the clock is behind the backup's era `previous`. The
    /// result still depends on the time, so that two restores of the same backup differ.
    #[must_use]
    pub fn after(self, previous: Self) -> Self {
        if self > previous {
            return self;
        }
        Self(previous.0.saturating_add(DAY_MS + self.0 % DAY_MS).min(ERA_MAX))
    }

    /// Returns the lowest id that the catalog issues in this era. This leaves earlier eras 1,024
    /// ids per millisecond.
    #[must_use]
    pub fn first_id(self) -> u64 {
        self.0 << 10
    }

    /// Returns the lowest lease or sequence number in this era. This leaves earlier eras about a
    /// million numbers per millisecond.
    #[must_use]
    pub fn first_sequence(self) -> u64 {
        self.0 << 20
    }
}

/// The ancestry of a restored cluster.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Lineage {
    /// The id of the first cluster in the chain of backups and restores.
    #[n(0)]
    pub origin_id: String,
    /// The current era.
    #[n(1)]
    pub era: Era,
}

/// The first offset of each era of a queue, ascending. It grows by at most one entry per restore.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct EraStarts(#[n(0)] Vec<(u64, Era)>);

impl EraStarts {
    /// Returns the era in which the message at this offset was stored.
    #[must_use]
    pub fn era_of(&self, offset: Offset) -> Era {
        let found = self.0.iter().rfind(|(start, _)| *start <= offset.0);
        found.map_or(Era::FIRST, |(_, era)| *era)
    }

    /// Records that messages from offset `start` on belong to `era`.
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
