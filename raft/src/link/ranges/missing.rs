//! The rows that the target of a range copy lacks, in bounded memory.

use bytes::Bytes;
use kontiki_storage::engine::KeyRange;

/// The maximum size of the list, which is sent in one request.
const LIST_BYTES_MAX: usize = 1 << 20;

/// An upper bound of the bytes that a range takes in addition to its keys.
const RANGE_OVERHEAD_BYTES: usize = 16;

/// The key ranges of the source's rows that the target lacks. Each range of the source, or each of
/// its rows, must be recorded in key order.
#[derive(Default)]
pub(super) struct Missing {
    pub(super) ranges: Vec<KeyRange>,
    /// The size of all missing rows and payloads, including those after `overflow`.
    pub(super) bytes: u64,
    /// The key from which the list is incomplete, because it reached its limit.
    pub(super) overflow: Option<Bytes>,
    list_bytes: usize,
    /// Whether the last recorded rows are missing, so that the next ones can share their range.
    is_open: bool,
}

impl Missing {
    /// Records rows that the target has.
    pub(super) fn skip(&mut self) {
        self.is_open = false;
    }

    /// Records rows that the target lacks.
    pub(super) fn add(&mut self, range: KeyRange, bytes: u64) {
        self.bytes += bytes;
        if self.overflow.is_some() {
            return;
        }
        // Copy the keys: as slices, they would keep the whole received message in memory.
        let [start, end] = [range.start, range.end].map(|key| Bytes::copy_from_slice(&key));
        match self.ranges.last_mut() {
            Some(last) if self.is_open => last.end = end,
            Some(_) if self.list_bytes >= LIST_BYTES_MAX => self.overflow = Some(start),
            Some(_) | None => {
                self.list_bytes += RANGE_OVERHEAD_BYTES + start.len() + end.len();
                self.ranges.push(KeyRange { start, end });
                self.is_open = true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(number: u64) -> KeyRange {
        KeyRange::new(number.to_be_bytes().to_vec(), (number + 1).to_be_bytes().to_vec())
    }

    #[test]
    fn consecutive_rows_share_a_range_and_scattered_rows_overflow() {
        let mut missing = Missing::default();
        (0..100_000).for_each(|number| missing.add(row(number), 1));
        assert_eq!(missing.ranges, [KeyRange::new(row(0).start, row(99_999).end)]);

        for number in (100_002..300_000).step_by(2) {
            missing.skip();
            missing.add(row(number), 1);
        }
        let listed = missing.ranges.len() as u64;
        assert_eq!(listed as usize, LIST_BYTES_MAX / 32);
        assert_eq!(missing.overflow, Some(row(100_000 + 2 * listed).start));
        assert_eq!(missing.bytes, 199_999);
    }
}
