//! The history of one object.

use crate::history::track::Track;

/// Bytes of a series besides its name and runs: its entry in a B-tree whose nodes may be less than
/// half full, and the allocator's overhead for three allocations.
const OVERHEAD_BYTES: usize = (size_of::<Box<str>>() + size_of::<Series>()) * 5 / 2 + 3 * 16;

#[derive(Debug, Default)]
pub(crate) struct Series {
    /// Distinguishes objects that have the same name at different times.
    pub(crate) id: u64,
    /// One track for each resolution.
    pub(crate) tracks: [Track; 2],
    /// Whether the newest fine slot holds the last sample, and not a higher one before it.
    pub(crate) ends_with_sample: bool,
    /// Whether the sample that is being recorded includes the object.
    pub(crate) is_sampled: bool,
    /// Whether the last finished sample lacked the object.
    pub(crate) is_deleted: bool,
}

impl Series {
    pub(crate) fn bytes(&self, name: &str) -> usize {
        OVERHEAD_BYTES + name.len() + self.tracks.iter().map(Track::heap_bytes).sum::<usize>()
    }

    /// Returns the day's highest value of the first `metrics` metrics.
    pub(crate) fn peak(&self, metrics: usize) -> f32 {
        let values = self.tracks[1].runs().iter().flat_map(|run| &run.values[..metrics]);
        values.copied().fold(0.0, f32::max)
    }

    /// Whether no value of the day is above 0.
    pub(crate) fn is_idle(&self) -> bool {
        !self.tracks[1].runs().iter().flat_map(|run| run.values).any(|value| value > 0.0)
    }
}
