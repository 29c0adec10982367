//! The slots of one series in one resolution, run-length encoded.

use std::ops::RangeInclusive;

use crate::history::metrics::{UNKNOWN, Values};

/// The length and number of a track's slots. Slot 0 starts in 1970, so all nodes agree on slots.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Resolution {
    pub(crate) step_ms: i64,
    pub(crate) span_ms: i64,
}

/// The resolutions of a series, finest first. Nodes exchange slot numbers, so the steps must not
/// change.
pub(crate) const RESOLUTIONS: [Resolution; 2] = [
    Resolution { step_ms: 10_000, span_ms: 3_600_000 },
    Resolution { step_ms: 180_000, span_ms: 86_400_000 },
];

impl Resolution {
    pub(crate) fn slot(self, time_ms: i64) -> u32 {
        u32::try_from(time_ms.max(0) / self.step_ms).unwrap_or(u32::MAX).min(u32::MAX - 1)
    }

    /// Returns the slots that are kept at the given time.
    pub(crate) fn kept(self, now_ms: i64) -> RangeInclusive<u32> {
        self.slot(now_ms.saturating_sub(self.span_ms))..=self.slot(now_ms)
    }
}

/// Consecutive slots with the same values.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Run {
    pub(crate) first: u32,
    pub(crate) last: u32,
    pub(crate) values: Values,
}

/// Runs in ascending order that do not overlap. Nothing was recorded in the slots between them.
#[derive(Debug, Default)]
pub(crate) struct Track(Vec<Run>);

fn is_same(left: &Values, right: &Values) -> bool {
    left.iter().zip(right).all(|(left, right)| left == right || (left.is_nan() && right.is_nan()))
}

impl Track {
    pub(crate) fn runs(&self) -> &[Run] {
        &self.0
    }

    /// Whether the newest slot has these values.
    pub(crate) fn ends_with(&self, values: &Values) -> bool {
        self.0.last().is_some_and(|newest| is_same(&newest.values, values))
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.0.capacity() * size_of::<Run>()
    }

    /// Returns the runs that overlap `slots`, cut to them.
    pub(crate) fn within(&self, slots: RangeInclusive<u32>) -> impl Iterator<Item = Run> {
        let (first, last) = slots.into_inner();
        let runs = &self.0[self.0.partition_point(|run| run.last < first)..];
        let runs = runs.iter().take_while(move |run| run.first <= last);
        runs.map(move |run| Run { first: run.first.max(first), last: run.last.min(last), ..*run })
    }

    /// Records a sample for `run`'s slots. If the newest slot is among them, it keeps the higher
    /// values. Older slots never change.
    pub(crate) fn record(&mut self, mut run: Run) {
        if let Some(newest) = self.0.last_mut().filter(|newest| newest.last >= run.first) {
            let slot = newest.last;
            if run.last < slot {
                return;
            }
            // `max` ignores an unknown operand.
            let values = std::array::from_fn(|at| newest.values[at].max(run.values[at]));
            if !is_same(&values, &newest.values) {
                if newest.first == slot {
                    self.0.pop();
                } else {
                    newest.last -= 1;
                }
                self.push(Run { first: slot, last: slot, values });
            }
            run.first = slot + 1;
        }
        if run.first <= run.last {
            self.push(run);
        }
    }

    fn push(&mut self, run: Run) {
        if let Some(newest) = self.0.last_mut()
            && newest.last + 1 == run.first
            && is_same(&newest.values, &run.values)
        {
            newest.last = run.last;
            return;
        }
        if self.0.len() == self.0.capacity() {
            // Doubling would leave up to half of the memory limit unused.
            self.0.reserve_exact(1 + self.0.len() / 8);
        }
        self.0.push(run);
    }

    /// Removes the runs that end before `slots`, and all slots after them.
    pub(crate) fn retain(&mut self, slots: RangeInclusive<u32>) {
        let (first, last) = slots.into_inner();
        self.0.truncate(self.0.partition_point(|run| run.first <= last));
        self.0.drain(..self.0.partition_point(|run| run.last < first));
        if let Some(newest) = self.0.last_mut() {
            newest.last = newest.last.min(last);
        }
        if self.0.capacity() > 2 * self.0.len() {
            self.0.shrink_to_fit();
        }
    }

    /// Takes from `other` the values that are unknown or missing here.
    pub(crate) fn fill(&mut self, other: &Self) {
        let both = self.0.iter().chain(&other.0);
        let mut bounds: Vec<u32> = both.flat_map(|run| [run.first, run.last + 1]).collect();
        bounds.sort_unstable();
        bounds.dedup();
        let mut filled = Self::default();
        for pair in bounds.windows(2) {
            let (first, last) = (pair[0], pair[1] - 1);
            let find = |track: &Self| track.within(first..=first).next().map(|run| run.values);
            let (own, theirs) = (find(self), find(other));
            if own.is_some() || theirs.is_some() {
                let (own, theirs) = (own.unwrap_or(UNKNOWN), theirs.unwrap_or(UNKNOWN));
                let pick = |at: usize| if own[at].is_nan() { theirs[at] } else { own[at] };
                filled.push(Run { first, last, values: std::array::from_fn(pick) });
            }
        }
        *self = filled;
    }
}
