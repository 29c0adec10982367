//! Reads the history: values for charts, and the objects with the highest peaks.

use std::ops::RangeInclusive;

use crate::history::metrics::{Kind, WIDTH};
use crate::history::series::Series;
use crate::history::store::Store;
use crate::history::track::{RESOLUTIONS, Run};

/// Sums are computed in integers, in these fractions of a unit, so that they cancel exactly.
const SUM_SCALE: f64 = 1_000.0;

/// The values of each of a kind's metrics, one for each slot of a window. `None` is a gap.
pub type Columns = Vec<Vec<Option<f32>>>;

/// The slots that a query covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    resolution: usize,
    first: u32,
    last: u32,
}

impl Window {
    /// Returns the length of a slot.
    pub fn step_ms(self) -> i64 {
        RESOLUTIONS[self.resolution].step_ms
    }

    /// Returns the start of the first slot, in milliseconds since 1970.
    pub fn start_ms(self) -> i64 {
        i64::from(self.first) * self.step_ms()
    }

    fn slots(self) -> RangeInclusive<u32> {
        self.first..=self.last
    }

    fn index(self, slot: u32) -> usize {
        (slot - self.first) as usize
    }

    fn runs(self, series: &Series) -> impl Iterator<Item = Run> {
        series.tracks[self.resolution].within(self.slots())
    }

    /// Returns columns without any known value.
    fn gaps(self) -> Columns {
        vec![vec![None; self.index(self.last) + 1]; WIDTH]
    }
}

/// The highest value of an object's first metric in a window.
#[derive(Debug, Clone, PartialEq)]
pub struct Peak {
    /// The object's name.
    pub name: String,
    /// The value.
    pub value: f32,
    /// The start of the first slot with the value, in milliseconds since 1970.
    pub time_ms: i64,
    /// The value in the newest sample.
    pub latest: Option<f32>,
    /// Whether the newest sample lacks the object.
    pub is_deleted: bool,
}

fn known(value: f32) -> Option<f32> {
    (!value.is_nan()).then_some(value)
}

impl Store {
    /// Returns the window that ends with the newest sample and covers `range_ms`, or at most a day,
    /// in the finest resolution that can.
    pub fn window(&self, range_ms: i64) -> Window {
        let resolution = usize::from(range_ms > RESOLUTIONS[0].span_ms);
        let slots = RESOLUTIONS[resolution];
        let first = slots.slot(self.finished_ms.saturating_sub(range_ms.clamp(0, slots.span_ms)));
        Window { resolution, first, last: slots.slot(self.finished_ms) }
    }

    /// Returns the values of one series. With `id`, those of an earlier object with the same name
    /// are not returned.
    pub fn columns(&self, kind: Kind, name: &str, id: Option<u64>, window: Window) -> Columns {
        let series = self.series[kind as usize].get(name);
        let series = series.filter(|series| id.is_none_or(|id| id == series.id));
        let mut columns = window.gaps();
        for run in series.into_iter().flat_map(|series| window.runs(series)) {
            for (column, value) in columns.iter_mut().zip(run.values) {
                column[window.index(run.first)..=window.index(run.last)].fill(known(value));
            }
        }
        columns
    }

    /// Returns the id of the object whose values are recorded under a name.
    pub fn id(&self, kind: Kind, name: &str) -> Option<u64> {
        self.series[kind as usize].get(name).map(|series| series.id)
    }

    /// Whether the memory limit may have removed a part of an object's values in `window`.
    pub fn may_lack(&self, kind: Kind, name: &str, window: Window) -> bool {
        let series = self.series[kind as usize].get(name);
        let first = series.and_then(|series| series.tracks[1].runs().first()).map(|run| run.first);
        let start_ms = first.map_or(i64::MAX, |slot| i64::from(slot) * RESOLUTIONS[1].step_ms);
        self.dropped_ms().is_some_and(|it| it >= window.start_ms() && start_ms > window.start_ms())
    }

    /// Sums the series whose names `is_included` accepts. A sum is unknown if one of its terms is.
    /// Since each term is a slot's highest sample, the sum can exceed the highest total.
    pub fn sum(&self, kind: Kind, is_included: impl Fn(&str) -> bool, window: Window) -> Columns {
        // For each slot and metric, the change of the sum and of the known and unknown terms.
        let mut changes = vec![[[0_i128; 3]; WIDTH]; window.index(window.last) + 2];
        let included = self.series[kind as usize].iter().filter(|(name, _)| is_included(name));
        for run in included.flat_map(|(_, series)| window.runs(series)) {
            for (metric, value) in run.values.into_iter().enumerate().take(kind.metrics().len()) {
                let scaled = |value| i128::from((f64::from(value) * SUM_SCALE).round() as i64);
                let terms = known(value).map_or([0, 0, 1], |value| [scaled(value), 1, 0]);
                for (at, term) in terms.into_iter().enumerate() {
                    changes[window.index(run.first)][metric][at] += term;
                    changes[window.index(run.last) + 1][metric][at] -= term;
                }
            }
        }
        let mut columns = window.gaps();
        for (metric, column) in columns.iter_mut().enumerate() {
            let mut totals = [0_i128; 3];
            for (value, change) in column.iter_mut().zip(&changes) {
                totals = std::array::from_fn(|at| totals[at] + change[metric][at]);
                let [sum, known, unknown] = totals;
                *value = (known > 0 && unknown == 0).then_some((sum as f64 / SUM_SCALE) as f32);
            }
        }
        columns
    }

    /// Returns at most `count` objects whose first metric was above 0, highest peak first. Only
    /// names that `is_included` accepts are considered.
    pub fn peaks(
        &self,
        kind: Kind,
        is_included: impl Fn(&str) -> bool,
        window: Window,
        count: usize,
    ) -> Vec<Peak> {
        let mut found = Vec::new();
        for (name, series) in &self.series[kind as usize] {
            let higher = |peak: (f32, u32), run: Run| {
                if run.values[0] > peak.0 { (run.values[0], run.first) } else { peak }
            };
            let (value, slot) = window.runs(series).fold((0.0, 0), higher);
            if value > 0.0 {
                found.push((value, slot, &**name, series));
            }
        }
        found.sort_by(|left, right| right.0.total_cmp(&left.0));
        let included = found.into_iter().filter(|(_, _, name, _)| is_included(name));
        let peaks = included.take(count).map(|(value, slot, name, series)| Peak {
            name: name.to_owned(),
            value,
            time_ms: i64::from(slot) * window.step_ms(),
            latest: series.tracks[0]
                .runs()
                .last()
                .filter(|_| !series.is_deleted)
                .and_then(|run| known(run.values[0])),
            is_deleted: series.is_deleted,
        });
        peaks.collect()
    }
}
