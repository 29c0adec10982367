//! Drops payloads that this node is not expected to read from the page cache.
//!
//! Only leaders serve reads, so the payloads of followers would displace those that consumers
//! need. Writing is also cheaper if the kernel can reuse the pages that it has just freed.

use std::ops::Range;

use kontiki_lock::Mutex;

use super::directory::Directory;
use super::format;
use super::system::Mode;
use crate::id::SegmentId;
use crate::payload::PayloadLocation;

/// Payloads are collected until they reach one of these limits, so that small writes cause no
/// system call each.
const BYTES_MAX: u64 = 4 << 20;
const PAYLOADS_MAX: usize = 1_024;
/// A shorter range stays cached, because the kernel keeps the pages that a range covers in part.
const RANGE_BYTES_MIN: u64 = 32 << 10;

/// A range of bytes in a segment file.
type FileRange = (SegmentId, Range<u64>);

/// The payloads that wait to be dropped from the page cache, and their total size.
#[derive(Debug, Default)]
pub struct Evictions(Mutex<(Vec<PayloadLocation>, u64)>);

impl Evictions {
    /// Adds payloads. Returns the sorted ranges to drop, once enough have been collected.
    pub fn add(&self, locations: &[PayloadLocation], is_encrypted: bool) -> Vec<FileRange> {
        let mut guard = self.0.lock();
        let (pending, bytes) = &mut *guard;
        pending.extend_from_slice(locations);
        *bytes += locations.iter().map(|at| u64::from(at.length)).sum::<u64>();
        if *bytes < BYTES_MAX && pending.len() < PAYLOADS_MAX {
            return Vec::new();
        }
        let (due, _) = std::mem::take(&mut *guard);
        drop(guard);
        merge(due, is_encrypted)
    }
}

/// Returns the ranges of adjacent frames that are long enough to drop.
fn merge(mut locations: Vec<PayloadLocation>, is_encrypted: bool) -> Vec<FileRange> {
    locations.sort_unstable();
    let mut ranges: Vec<FileRange> = Vec::new();
    for at in locations {
        let start = u64::from(at.offset);
        let end = start + format::frame_bytes(at.length as usize, is_encrypted);
        match ranges.last_mut() {
            Some((segment, last)) if *segment == at.segment && last.end == start => last.end = end,
            Some(_) | None => ranges.push((at.segment, start..end)),
        }
    }
    ranges.retain(|(_, range)| range.end - range.start >= RANGE_BYTES_MIN);
    ranges
}

/// Drops sorted ranges from the page cache. The kernel keeps pages that are not on disk yet.
/// Errors are ignored, because they only leave the pages cached.
pub fn evict(directory: &Directory, ranges: &[FileRange]) {
    for of_segment in ranges.chunk_by(|a, b| a.0 == b.0) {
        let Ok(file) = directory.system.open(of_segment[0].0, Mode::Read) else { continue };
        of_segment.iter().for_each(|(_, range)| file.evict(range));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u32 = 1 << 20;

    /// Returns the location of a frame that has `bytes` bytes, including its header.
    fn frame(segment: u64, offset: u32, bytes: u32) -> PayloadLocation {
        let length = bytes - u32::try_from(format::FRAME_HEADER_BYTES).unwrap();
        PayloadLocation { segment: SegmentId(segment), offset, length, crc: 0 }
    }

    #[test]
    fn only_the_given_frames_are_dropped_and_only_once() {
        let evictions = Evictions::default();
        assert!(evictions.add(&[frame(1, MIB, MIB), frame(2, 4 * MIB, MIB)], false).is_empty());
        let ranges =
            evictions.add(&[frame(1, 0, MIB), frame(1, 3 * MIB, MIB), frame(3, 0, 5_000)], false);
        let range =
            |segment, start: u64, end: u64| (SegmentId(segment), (start << 20)..(end << 20));
        assert_eq!(ranges, [range(1, 0, 2), range(1, 3, 4), range(2, 4, 5)]);
        assert!(evictions.add(&[frame(3, MIB, MIB)], false).is_empty());
    }

    #[test]
    fn the_number_of_collected_payloads_is_limited() {
        let frames: Vec<_> = (0..1_024).map(|number| frame(1, number * 100, 100)).collect();
        assert_eq!(Evictions::default().add(&frames, false), [(SegmentId(1), 0..102_400)]);
    }
}
