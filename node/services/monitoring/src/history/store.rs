//! Records samples, and keeps the series within the memory limit.
//!
//! At the limit, whole series are dropped: first those of deleted objects, then those of objects
//! that were idle all day, then those with the lowest peak of depth, lag or record rate. The series
//! of the cluster are never dropped.

use std::collections::BTreeMap;

use crate::history::metrics::{Kind, UNKNOWN, Values};
use crate::history::series::Series;
use crate::history::track::{RESOLUTIONS, Run};

/// The lowest memory limit. It leaves room for objects beside the series of the cluster.
pub const BYTES_MIN: usize = 1 << 20;

/// A larger difference between the clock and the elapsed time is a clock jump.
const CLOCK_TOLERANCE_MS: u64 = 2_000;

/// The history of all objects.
///
/// A sample is recorded with [`begin`](Self::begin), one [`record`](Self::record) for each object,
/// and [`finish`](Self::finish). Queries and imports may run between these calls.
#[derive(Debug)]
pub struct Store {
    /// The series by name, for each kind.
    pub(crate) series: [BTreeMap<Box<str>, Series>; Kind::ALL.len()],
    bytes_max: usize,
    bytes: usize,
    /// The part of `bytes` that belongs to deleted objects.
    deleted_bytes: usize,
    /// The time of the newest sample, and of the one before it unless there is a gap between them.
    sample_ms: (i64, Option<i64>),
    /// The time of the newest finished sample.
    pub(crate) finished_ms: i64,
    /// The last time at which a series that had not been deleted was dropped or refused.
    pub(crate) dropped_ms: Option<i64>,
}

impl Store {
    /// Creates an empty store that uses at most `bytes_max`, or [`BYTES_MIN`] if that is more.
    pub fn new(bytes_max: usize, now_ms: i64) -> Self {
        Self {
            series: Default::default(),
            bytes_max: bytes_max.max(BYTES_MIN),
            bytes: 0,
            deleted_bytes: 0,
            sample_ms: (now_ms, None),
            finished_ms: now_ms,
            dropped_ms: None,
        }
    }

    /// Returns the bytes in use, and their limit.
    pub fn usage(&self) -> (usize, usize) {
        (self.bytes, self.bytes_max)
    }

    /// Returns the last time at which the memory limit cost an existing object its history.
    pub fn dropped_ms(&self) -> Option<i64> {
        self.dropped_ms.filter(|it| self.finished_ms.saturating_sub(*it) < RESOLUTIONS[1].span_ms)
    }

    /// Returns the time between the two newest samples, unless there is a gap between them.
    pub fn interval_ms(&self) -> Option<i64> {
        let (time_ms, previous_ms) = self.sample_ms;
        Some(time_ms.saturating_sub(previous_ms?))
    }

    /// Starts a sample. `elapsed_ms` is the time since the previous one on a monotonic clock. If it
    /// is `None` or the clock has jumped, the slots between them are a gap. If the clock was set
    /// back, the slots that are now in the future are discarded.
    pub fn begin(&mut self, time_ms: i64, elapsed_ms: Option<i64>) {
        let (previous_ms, _) = self.sample_ms;
        let is_continuous = elapsed_ms.is_some_and(|elapsed_ms| {
            previous_ms.saturating_add(elapsed_ms).abs_diff(time_ms) <= CLOCK_TOLERANCE_MS
        });
        self.sample_ms = (time_ms, is_continuous.then_some(previous_ms));
        if time_ms < previous_ms {
            self.sweep(|_, _| true);
        }
    }

    /// Records an object's values. A new `id` discards the history of the name.
    ///
    /// The slots between two samples are unknown, unless both samples have the same values. That
    /// exception keeps the series of an idle object small.
    pub fn record(&mut self, kind: Kind, name: &str, id: u64, values: Values) {
        let (time_ms, previous_ms) = self.sample_ms;
        let is_idle = !values.iter().any(|value| *value > 0.0);
        self.update(kind, name, is_idle, |series| {
            if series.id != id {
                *series = Series { id, ..Series::default() };
            }
            let is_continued = !series.is_deleted && !series.tracks[1].runs().is_empty();
            let is_unchanged = series.ends_with_sample && series.tracks[0].ends_with(&values);
            // Unknown slots are recorded too, because a sum omits a series where it has no slots.
            let between = if is_unchanged { values } else { UNKNOWN };
            for (track, resolution) in series.tracks.iter_mut().zip(RESOLUTIONS) {
                let slot = resolution.slot(time_ms);
                let after = previous_ms.filter(|_| is_continued).map(|it| resolution.slot(it) + 1);
                if let Some(first) = after.filter(|first| *first < slot) {
                    track.record(Run { first, last: slot - 1, values: between });
                }
                track.record(Run { first: slot, last: slot, values });
            }
            series.ends_with_sample = series.tracks[0].ends_with(&values);
            (series.is_sampled, series.is_deleted) = (true, false);
        });
    }

    /// Ends a sample. The objects that it lacks count as deleted.
    pub fn finish(&mut self) {
        self.finished_ms = self.sample_ms.0;
        self.sweep(|kind, series| {
            series.is_deleted = !std::mem::take(&mut series.is_sampled);
            // A group is also missing while its coordinator is.
            kind == Kind::Group || !(series.is_deleted && series.is_idle())
        });
    }

    /// Changes or creates a series, and then enforces the memory limit.
    pub(crate) fn update(
        &mut self,
        kind: Kind,
        name: &str,
        is_idle: bool,
        change: impl FnOnce(&mut Series),
    ) {
        // Idle objects leave a quarter of the memory free. Otherwise each sample would add the
        // series that the previous one has dropped.
        let is_full = self.bytes.saturating_sub(self.deleted_bytes) > self.bytes_max / 4 * 3;
        let all = &mut self.series[kind as usize];
        if let Some(series) = all.get_mut(name) {
            self.bytes -= series.bytes(name);
            change(series);
            self.bytes += series.bytes(name);
        } else if is_idle && is_full && kind != Kind::Cluster {
            self.dropped_ms = Some(self.sample_ms.0);
        } else {
            let mut series = Series::default();
            change(&mut series);
            self.bytes += series.bytes(name);
            all.insert(name.into(), series);
        }
        if self.bytes > self.bytes_max {
            self.evict();
        }
    }

    /// Removes expired slots, empty series and those that `keep` rejects, and recounts the bytes.
    fn sweep(&mut self, mut keep: impl FnMut(Kind, &mut Series) -> bool) {
        let kept = RESOLUTIONS.map(|resolution| resolution.kept(self.sample_ms.0));
        let (mut bytes, mut deleted_bytes) = (0, 0);
        for (kind, all) in Kind::ALL.into_iter().zip(&mut self.series) {
            all.retain(|name, series| {
                for (track, slots) in series.tracks.iter_mut().zip(&kept) {
                    track.retain(slots.clone());
                }
                let is_kept = keep(kind, series) && !series.tracks[1].runs().is_empty();
                if is_kept {
                    bytes += series.bytes(name);
                    deleted_bytes += if series.is_deleted { series.bytes(name) } else { 0 };
                }
                is_kept
            });
        }
        (self.bytes, self.deleted_bytes) = (bytes, deleted_bytes);
    }

    /// Frees an eighth of the memory, so that the cost of ranking is spread over many samples.
    fn evict(&mut self) {
        let objects = self.series[1..].iter().flatten();
        let mut ranks: Vec<_> = objects.map(|(name, it)| (rank(it), it.bytes(name))).collect();
        ranks.sort_unstable();
        let excess = self.bytes - self.bytes_max / 8 * 7;
        // All series below the rank `limit` are dropped, and `rest` bytes of those that have it.
        let (mut limit, mut rest, mut total) = ((false, 0), 0, 0);
        for (rank, bytes) in ranks {
            if total >= excess {
                break;
            }
            rest = if rank == limit { rest + bytes } else { bytes };
            (limit, total) = (rank, total + bytes);
        }
        for all in &mut self.series[1..] {
            all.retain(|name, series| {
                let rank = rank(series);
                if rank == limit && rest > 0 {
                    rest = rest.saturating_sub(series.bytes(name));
                } else if rank >= limit {
                    return true;
                }
                false
            });
        }
        if limit.0 {
            self.dropped_ms = Some(self.sample_ms.0);
        }
        self.sweep(|_, _| true);
    }

    /// Returns the time of the newest sample, finished or not.
    pub(crate) fn now_ms(&self) -> i64 {
        self.sample_ms.0
    }
}

/// Series with a lower rank are dropped first. The first two metrics of every kind count messages
/// or records.
fn rank(series: &Series) -> (bool, u64) {
    let peak = if series.is_idle() { 0 } else { (series.peak(2) as u64).saturating_add(1) };
    (!series.is_deleted, peak)
}
