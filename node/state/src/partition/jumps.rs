//! The offsets that an event store has skipped after restores. See [`crate::era`].

use std::ops::Range;

use minicbor::{Decode, Encode};

/// The ranges of offsets that never had a record in this log, in ascending order. Each restore adds
/// at most one. A range is far too large to count as records, or to be visited offset by offset.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct Jumps(#[n(0)] Vec<(u64, u64)>);

impl Jumps {
    /// Adds a range, which must follow all others.
    pub fn push(&mut self, skipped: Range<u64>) {
        self.0.push((skipped.start, skipped.end));
    }

    /// Returns the offset after the last skipped one, or 0.
    pub fn end(&self) -> u64 {
        self.0.last().map_or(0, |(_, end)| *end)
    }

    /// Returns the parts of `offsets` that were not skipped, in order. None is empty.
    pub fn used(&self, offsets: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        let starts = std::iter::once(0).chain(self.0.iter().map(|(_, end)| *end));
        let ends = self.0.iter().map(|(start, _)| *start).chain([u64::MAX]);
        let clamp = move |(start, end): (u64, u64)| start.max(offsets.start)..end.min(offsets.end);
        starts.zip(ends).map(clamp).filter(|part| !part.is_empty())
    }

    /// Returns the number of `offsets` that were not skipped.
    pub fn count_used(&self, offsets: Range<u64>) -> u64 {
        self.used(offsets).map(|part| part.end - part.start).sum()
    }

    /// Returns the offset from which `count` offsets below `end` were not skipped, or else 0.
    pub fn rewind(&self, mut end: u64, mut count: u64) -> u64 {
        for &(skipped_from, skipped_to) in self.0.iter().rev() {
            let above = end.saturating_sub(skipped_to);
            if count <= above {
                break;
            }
            (end, count) = (end.min(skipped_from), count - above);
        }
        end.saturating_sub(count)
    }

    /// Whether the ranges are in order, and a record follows each.
    pub(super) fn is_consistent(&self, log_end: u64) -> bool {
        self.0.iter().all(|(start, end)| start < end && *end < log_end)
            && self.0.is_sorted_by(|one, next| one.1 < next.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_offsets_are_not_counted_in_either_direction() {
        let jumps = Jumps(vec![(0, 10), (13, 100), (102, 1_000)]);
        assert_eq!(Vec::from_iter(jumps.used(11..1_004)), [11..13, 100..102, 1_000..1_004]);
        let counts = [0..10, 5..11, 50..60, 50..101, 0..1_004].map(|it| jumps.count_used(it));
        assert_eq!(counts, [0, 1, 0, 1, 9]);
        let starts = [0, 4, 5, 6, 7, 9, 10].map(|count| jumps.rewind(1_004, count));
        assert_eq!(starts, [1_004, 1_000, 101, 100, 12, 10, 0]);
        assert_eq!([jumps.rewind(50, 1), jumps.rewind(12, 1)], [12, 11]);
        assert_eq!((Jumps::default().count_used(3..9), Jumps::default().rewind(9, 2)), (6, 7));
    }
}
