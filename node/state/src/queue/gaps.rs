//! Ranges of keys that a scan has found empty, so that later scans skip their tombstones.
//!
//! Starting scans at the first live row ([`super::bounds`]) does not help if many deleted rows
//! follow it. The remembered ranges, called gaps, exist only in memory, and affect only the speed
//! of a scan.

use std::ops::Range;

/// Maximum number of empty key ranges remembered for each type of row of a queue. Each takes 32
/// bytes; the largest ranges are kept.
const GAPS_MAX: usize = 32;
/// An empty key range is remembered only if it spans at least this many keys. A shorter one is
/// cheaper to scan than to skip.
const WIDTH_MIN: u128 = 32;

/// A range of row keys. The keys are mapped to numbers that sort in the same order.
pub(super) type Span = Range<u128>;

/// Key ranges that are known to contain no rows. They are sorted, and no two of them touch.
#[derive(Debug, Clone, Default)]
pub(super) struct Gaps(Vec<Span>);

impl Gaps {
    /// Returns the first `limit` rows of `range`, skipping parts known to be empty. `read(subrange,
    /// n)` must return the first `n` rows of the subrange, or all if there are fewer, each with the
    /// keys that it covers.
    pub(super) fn scan<T, E>(
        &mut self,
        range: Span,
        limit: usize,
        mut read: impl FnMut(Span, usize) -> Result<Vec<(Span, T)>, E>,
    ) -> Result<Vec<T>, E> {
        let (mut found, mut at) = (Vec::new(), range.start);
        while found.len() < limit && at < range.end {
            let until = match self.0.iter().find(|gap| gap.end > at) {
                Some(gap) if gap.start <= at => {
                    at = gap.end;
                    continue;
                }
                Some(gap) => gap.start.min(range.end),
                None => range.end,
            };
            for (span, row) in read(at..until, limit - found.len())? {
                self.add(at..span.start);
                at = span.end;
                found.push(row);
            }
            if found.len() < limit && at < until {
                self.add(at..until);
                at = until;
            }
        }
        Ok(found)
    }

    /// Records that a row was written at `key`, so that scans no longer skip it. Must be called for
    /// each new row that may lie in an already scanned range.
    pub(super) fn put(&mut self, key: u128) {
        if let Some(index) = self.0.iter().position(|gap| gap.contains(&key)) {
            let gap = self.0.remove(index);
            self.add(gap.start..key);
            self.add(key + 1..gap.end);
        }
    }

    /// Forgets the empty key ranges that end at or before `key`, because later scans will start
    /// after them.
    pub(super) fn drop_before(&mut self, key: u128) {
        self.0.retain(|gap| gap.end > key);
    }

    fn add(&mut self, mut gap: Span) {
        if gap.is_empty() {
            return;
        }
        self.0.retain(|known| {
            let is_adjacent = known.start <= gap.end && gap.start <= known.end;
            if is_adjacent {
                gap = gap.start.min(known.start)..gap.end.max(known.end);
            }
            !is_adjacent
        });
        if gap.end - gap.start < WIDTH_MIN {
            return;
        }
        let width = |gap: &Span| gap.end - gap.start;
        if self.0.len() == GAPS_MAX
            && let Some(narrowest) = (0..GAPS_MAX).min_by_key(|index| width(&self.0[*index]))
        {
            self.0.remove(narrowest);
        }
        let index = self.0.partition_point(|known| known.start < gap.start);
        self.0.insert(index, gap);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::convert::Infallible;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn gaps_never_change_the_result_of_a_scan(
            steps in prop::collection::vec((0..4_u8, 0..9_000_u128, 1..80_usize), 0..400),
        ) {
            let (mut gaps, mut rows) = (Gaps::default(), BTreeSet::new());
            for (action, key, limit) in steps {
                let first = |span: Span, limit: usize| -> Vec<u128> {
                    rows.range(span).copied().take(limit).collect()
                };
                match action {
                    0 => {
                        let read = |span: Span, limit: usize| {
                            let page = first(span, limit).into_iter();
                            Ok::<_, Infallible>(page.map(|key| (key..key + 1, key)).collect())
                        };
                        let Ok(found) = gaps.scan(key..key + 5_000, limit, read);
                        prop_assert_eq!(found, first(key..key + 5_000, limit));
                    }
                    1 => {
                        for key_to_remove in first(key..9_000, 1) {
                            rows.remove(&key_to_remove);
                        }
                    }
                    _ => {
                        rows.insert(key);
                        gaps.put(key);
                    }
                }
                prop_assert!(gaps.0.len() <= GAPS_MAX);
            }
        }
    }
}
