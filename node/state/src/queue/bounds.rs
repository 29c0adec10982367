//! In-memory lower bounds for scans of a queue's rows.
//!
//! Repeatedly deleting from the front of a key range leaves tombstones, and every scan for the
//! first row must skip them until the engine compacts them. With a million messages due at once,
//! each of a million scans would skip up to a million tombstones. A queue therefore tracks the key
//! below which there are no rows.
//!
//! A bound is only a hint for where to start a scan. A replica that reloads its state starts
//! without bounds and gets the same results.

use std::collections::BTreeMap;

use kontiki_storage::id::Offset;

use super::gaps::Gaps;

/// Maximum number of message groups whose scan start offset is cached (about 40 bytes each). The
/// cache is cleared when this is exceeded.
const GROUPS_MAX: usize = 1_024;

/// A lower bound for a range of row keys: no row in the range has a smaller key.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Bound<K>(K);

impl<K: Copy + Ord> Bound<K> {
    pub(super) fn get(self) -> K {
        self.0
    }

    /// Lowers the scan start to `key`, if necessary, so that scans find a newly written row.
    pub(super) fn put(&mut self, key: K) {
        self.0 = self.0.min(key);
    }

    /// Moves the scan start to `key`, after a scan found no row below it.
    pub(super) fn advance_to(&mut self, key: K) {
        self.0 = key;
    }
}

/// The keys at which scans of one queue's rows can start, and the key ranges known to be empty.
#[derive(Debug, Clone, Default)]
pub(super) struct ScanBounds {
    /// The offset at which scans for available and scheduled messages start.
    pub messages: Bound<Offset>,
    pub due_times: Bound<(i64, Offset)>,
    pub expiries: Bound<(i64, Offset)>,
    /// The expiry time at which the next scan for expired deduplication ids starts.
    pub deduplication: Bound<i64>,
    /// The time and bucket at which the next scan for expired message history starts.
    pub removals: Bound<(i64, Offset)>,
    /// Offset ranges known to have no record batches. New batches are always appended after these
    /// ranges.
    pub batch_gaps: Gaps,
    /// Offset ranges known to have no message rows.
    pub message_gaps: Gaps,
    /// Ranges of the message expiry index that are known to be empty, as [`time_key`] values.
    pub expiry_gaps: Gaps,
    /// Whether the per-group cache ever exceeded [`GROUPS_MAX`] and was cleared. If so, a message
    /// group that is not in the cache may still have rows.
    pub has_evicted_groups: bool,
    ready: BTreeMap<u8, Bound<Offset>>,
    groups: BTreeMap<u64, Bound<Offset>>,
}

/// Packs a time and an offset into one number that sorts by time, then by offset. Negative times
/// count as 0.
pub(super) fn time_key((time_ms, offset): (i64, Offset)) -> u128 {
    (u128::try_from(time_ms).unwrap_or(0) << 64) | u128::from(offset.0)
}

impl ScanBounds {
    pub(super) fn put_message(&mut self, offset: Offset) {
        self.messages.put(offset);
        self.message_gaps.put(offset.0.into());
    }

    pub(super) fn put_expiry(&mut self, time_ms: i64, offset: Offset) {
        // Row keys store negative times as 0, so clamp the time in the same way.
        self.expiries.put((time_ms.max(0), offset));
        self.expiry_gaps.put(time_key((time_ms, offset)));
    }

    /// Returns the offset at which a scan for available messages of one priority starts.
    pub(super) fn ready(&self, class: u8) -> Offset {
        self.ready.get(&class).copied().unwrap_or_default().get()
    }

    pub(super) fn put_ready(&mut self, class: u8, offset: Offset) {
        if let Some(known) = self.ready.get_mut(&class) {
            known.put(offset);
        }
    }

    pub(super) fn advance_ready(&mut self, class: u8, offset: Offset) {
        self.ready.insert(class, Bound(offset));
    }

    /// Returns the offset at which a scan for the queued messages of a message group starts.
    pub(super) fn group(&self, group: u64) -> Offset {
        self.groups.get(&group).copied().unwrap_or_default().get()
    }

    pub(super) fn put_in_group(&mut self, group: u64, offset: Offset) {
        if let Some(known) = self.groups.get_mut(&group) {
            known.put(offset);
        }
    }

    pub(super) fn advance_group(&mut self, group: u64, offset: Offset) {
        if self.groups.len() >= GROUPS_MAX && !self.groups.contains_key(&group) {
            self.groups.clear();
            self.has_evicted_groups = true;
        }
        self.groups.insert(group, Bound(offset));
    }
}

/// Any two values compare equal: they are only a cache, and must not make queue states differ.
impl PartialEq for ScanBounds {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for ScanBounds {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inserting_below_a_bound_lowers_it() {
        let mut bounds = ScanBounds::default();
        bounds.advance_ready(3, Offset(10));
        bounds.put_ready(3, Offset(12));
        assert_eq!((bounds.ready(3), bounds.ready(4)), (Offset(10), Offset(0)));
        bounds.put_ready(3, Offset(7));
        bounds.put_ready(4, Offset(7));
        assert_eq!((bounds.ready(3), bounds.ready(4)), (Offset(7), Offset(0)));
        bounds.due_times.advance_to((50, Offset(2)));
        bounds.due_times.put((40, Offset(9)));
        assert_eq!(bounds.due_times.get(), (40, Offset(9)));
    }

    #[test]
    fn group_bounds_are_cleared_at_the_limit() {
        let mut bounds = ScanBounds::default();
        for group in 0..=GROUPS_MAX as u64 {
            bounds.advance_group(group, Offset(5));
            bounds.advance_group(group, Offset(6));
            bounds.put_in_group(group, Offset(8));
            assert_eq!(bounds.group(group), Offset(6));
        }
        assert_eq!((bounds.groups.len(), bounds.group(0)), (1, Offset(0)));
    }
}
