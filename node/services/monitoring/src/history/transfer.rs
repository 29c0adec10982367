//! Copies history between nodes, so that a node that restarts gets back what it has missed.

use std::ops::Bound::{Excluded, Unbounded};
use std::ops::RangeInclusive;

use crate::history::metrics::{Kind, WIDTH};
use crate::history::series::Series;
use crate::history::store::Store;
use crate::history::track::{RESOLUTIONS, Run, Track};

/// A run is encoded as its first slot, last slot and values: four bytes each, little-endian.
const RUN_BYTES: usize = 4 * (2 + WIDTH);
/// A page ends with the series that reaches this size.
const PAGE_BYTES: usize = 128 << 10;

/// A series in the form in which nodes exchange it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EncodedSeries {
    /// The object's name.
    pub name: String,
    /// The object's id.
    pub id: u64,
    /// The runs of the fine and of the coarse resolution.
    pub tracks: [Vec<u8>; 2],
}

fn encode(runs: impl Iterator<Item = Run>) -> Vec<u8> {
    let words = |run: Run| [run.first, run.last].into_iter().chain(run.values.map(f32::to_bits));
    runs.flat_map(words).flat_map(u32::to_le_bytes).collect()
}

/// Decodes the runs within `slots`. Malformed runs are ignored.
fn decode(bytes: &[u8], slots: &RangeInclusive<u32>) -> Track {
    let mut track = Track::default();
    for run in bytes.chunks_exact(RUN_BYTES) {
        let word = |at: usize| u32::from_le_bytes(std::array::from_fn(|byte| run[4 * at + byte]));
        let (first, last) = (word(0).max(*slots.start()), word(1).min(*slots.end()));
        if first <= last {
            let values = std::array::from_fn(|at| f32::from_bits(word(2 + at)));
            track.record(Run { first, last, values });
        }
    }
    track
}

impl Store {
    /// Returns a page of the series whose names follow `after`, with their slots from `since_ms`.
    /// An empty page is the last.
    pub fn export(&self, kind: Kind, after: Option<&str>, since_ms: i64) -> Vec<EncodedSeries> {
        let names = (after.map_or(Unbounded, Excluded), Unbounded);
        let (mut page, mut bytes) = (Vec::new(), 0);
        for (name, series) in self.series[kind as usize].range::<str, _>(names) {
            let tracks: [Vec<u8>; 2] = std::array::from_fn(|at| {
                encode(series.tracks[at].within(RESOLUTIONS[at].slot(since_ms)..=u32::MAX))
            });
            bytes += size_of::<EncodedSeries>() + name.len() + tracks[0].len() + tracks[1].len();
            page.push(EncodedSeries { name: name.to_string(), id: series.id, tracks });
            if bytes >= PAGE_BYTES {
                break;
            }
        }
        page
    }

    /// Fills the gaps of a series with another node's values, within the memory limit.
    pub fn import(&mut self, kind: Kind, encoded: &EncodedSeries) {
        let kept = RESOLUTIONS.map(|resolution| resolution.kept(self.now_ms()));
        let tracks = std::array::from_fn(|at| decode(&encoded.tracks[at], &kept[at]));
        let other = Series { id: encoded.id, tracks, ..Series::default() };
        if other.tracks[1].runs().is_empty() {
            return;
        }
        self.update(kind, &encoded.name, other.is_idle(), |series| {
            if series.tracks[1].runs().is_empty() {
                *series = other;
            } else if series.id == other.id {
                for (track, other) in series.tracks.iter_mut().zip(&other.tracks) {
                    track.fill(other);
                }
            }
        });
    }

    /// Notes that an imported history lacks series, because its node dropped some at `time_ms`.
    pub fn import_dropped(&mut self, time_ms: i64) {
        self.dropped_ms = self.dropped_ms.max(Some(time_ms.min(self.now_ms())));
    }
}
