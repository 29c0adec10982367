//! Keeps a cluster that was restored from a backup from reusing ids that the original cluster
//! issued after that backup.
//!
//! The backup's counters do not cover those ids, and one backup may be restored several times. So
//! each restore starts an "era", identified by the time of the restore, and counters jump to a
//! value derived from that time. So do the offsets of an event store, at its next append. Other
//! offsets do not jump, so message ids and receipts include the era in which the message was
//! stored.

use kontiki_storage::id::Offset;
use minicbor::{Decode, Encode};

const DAY_MS: u64 = 86_400_000;
/// The latest allowed restore time, in the year 2248. Ids are derived from that time, and must stay
/// below 2^53 to be exact in JSON.
const ERA_MAX: u64 = (1 << 43) - DAY_MS;

/// Identifies the period between two restores of a cluster from a backup; 0 before the first
/// restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(transparent)]
pub struct Era(#[n(0)] pub u64);

impl Era {
    /// The era of a cluster that has never been restored from a backup.
    pub const FIRST: Self = Self(0);

    /// Returns the era (period between restores) that a restore at the given time starts.
    pub fn at(time_ms: i64) -> Self {
        Self(u64::try_from(time_ms).unwrap_or(0).min(ERA_MAX))
    }

    /// Returns an era (a restore's timestamp) later than `previous`: `self` if it is later.
    /// Otherwise the result is derived from both, so that two restores of the same backup still
    /// differ.
    #[must_use]
    pub fn after(self, previous: Self) -> Self {
        if self > previous {
            return self;
        }
        Self(previous.0.saturating_add(DAY_MS + self.0 % DAY_MS).min(ERA_MAX))
    }

    /// Returns the first id that the catalog issues after this restore. It exceeds all earlier ids,
    /// unless over 1,024 were issued per millisecond.
    pub fn first_id(self) -> u64 {
        self.0 << 10
    }

    /// Returns the first lease or sequence number to use after this restore. It exceeds all earlier
    /// ones, unless over a million were issued per millisecond.
    pub fn first_sequence(self) -> u64 {
        self.0 << 20
    }
}

/// Identifies the original cluster and the latest restore of a cluster that was restored from a
/// backup.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Lineage {
    /// The id of the original cluster, which stays the same through repeated backups and restores.
    #[n(0)]
    pub origin_id: String,
    /// Identifies the latest restore from a backup, by its time.
    #[n(1)]
    pub era: Era,
    /// Before the restore, this cluster gave the partition ids below this one to topics and queues
    /// that were then deleted. The backup may use the same ids. `None` if there were none.
    #[n(2)]
    pub reused_below: Option<u64>,
    /// The lowest offset of a new event in any store, so that it follows the events that a restore
    /// has lost. `None` if no restore has set one.
    #[n(3)]
    pub event_offset_min: Option<u64>,
    /// Whether the backup is so old that its data shards need
    /// [`queue_updates`](crate::restore::NewEra::queue_updates).
    #[cbor(n(4), with = "crate::codec::unset", has_nil)]
    pub needs_sparing: bool,
}

/// For each restore from a backup, the offset from which a queue's messages were stored after that
/// restore. In ascending order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct EraStarts(#[n(0)] Vec<(u64, Era)>);

impl EraStarts {
    /// Returns the era (period between restores) in which the message at this offset was stored.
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
