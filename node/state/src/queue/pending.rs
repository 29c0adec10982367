//! Reads rows as they will be after a pending write batch is written. For commands that read many
//! rows.
//!
//! Unlike the `overlay` module, this one sorts the batch's changes once instead of on every lookup.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_storage::batch::Op;
use kontiki_storage::engine::{KeyRange, Order, Row, ScanLimit};
use kontiki_storage::{Error, Family, View, WriteBatch};

use crate::overlay;

/// A lookup searches up to this many new operations directly, which is cheaper than indexing them.
const UNINDEXED_OPS_MAX: usize = 32;
/// Maximum bytes of rows per scan. A scan always returns at least one row.
const SCAN_BYTES_MAX: usize = 1 << 20;

/// A sorted index of a write batch's changes. Its memory use is proportional to the batch.
#[derive(Debug, Clone, Default)]
pub(super) struct BatchIndex {
    /// Number of the write batch's operations that this index already covers.
    ops: usize,
    changed: BTreeMap<Bytes, Option<Bytes>>,
    removed: Vec<KeyRange>,
}

fn contains(range: &KeyRange, key: &[u8]) -> bool {
    range.start.as_ref() <= key && key < range.end.as_ref()
}

impl BatchIndex {
    /// Resets the index if `batch` is empty. Must be called before each command, because `batch`
    /// may have been written and cleared.
    pub(super) fn begin(&mut self, batch: &WriteBatch) {
        if batch.is_empty() {
            *self = Self::default();
        }
    }

    fn catch_up(&mut self, batch: &WriteBatch) {
        let ops = batch.ops();
        assert!(self.ops <= ops.len(), "the write batch changed without a call to begin");
        for op in &ops[self.ops..] {
            match op {
                Op::Put { family: Family::State, key, value } => {
                    self.changed.insert(key.clone(), Some(value.clone()));
                }
                Op::Delete { family: Family::State, key } => {
                    self.changed.insert(key.clone(), None);
                }
                Op::DeleteRange { family: Family::State, range } => {
                    let deleted = self.changed.range(range.start.clone()..range.end.clone());
                    let deleted: Vec<Bytes> = deleted.map(|(key, _)| key.clone()).collect();
                    for key in deleted {
                        self.changed.remove(&key);
                    }
                    self.removed.push(range.clone());
                }
                Op::Put { .. } | Op::Delete { .. } | Op::DeleteRange { .. } => {}
            }
        }
        self.ops = ops.len();
    }

    fn is_removed(&self, key: &[u8]) -> bool {
        self.removed.iter().any(|range| contains(range, key))
    }

    /// Returns the value of a row.
    pub(super) fn get(
        &mut self,
        view: &dyn View,
        batch: &WriteBatch,
        key: &[u8],
    ) -> Result<Option<Bytes>, Error> {
        if !(self.ops..=self.ops + UNINDEXED_OPS_MAX).contains(&batch.ops().len()) {
            self.catch_up(batch);
        }
        let unindexed = overlay::last_change(&batch.ops()[self.ops..], key);
        if let Some(value) = unindexed.or_else(|| self.changed.get(key).map(Option::as_ref)) {
            return Ok(value.cloned());
        }
        if self.is_removed(key) {
            return Ok(None);
        }
        view.get(Family::State, key)
    }

    /// Returns the first `rows` rows of a range, or fewer if the range ends.
    pub(super) fn scan(
        &mut self,
        view: &dyn View,
        batch: &WriteBatch,
        mut range: KeyRange,
        rows: usize,
    ) -> Result<Vec<Row>, Error> {
        assert!(rows > 0, "a scan with a limit of 0 rows would never end");
        self.catch_up(batch);
        // No row after a pending one can be first. Many pending rows and tombstones may follow it.
        if rows == 1
            && let Some((key, Some(_))) = self.changed.range(range.start.clone()..).next()
            && *key < range.end
        {
            range.end = range.after(key).start;
        }
        let mut found = Vec::new();
        let mut rest = range.clone();
        // The first key whose pending change has not been merged into `found` yet.
        let mut from = range.start.clone();
        loop {
            let limit = ScanLimit { rows, bytes: SCAN_BYTES_MAX };
            let stored = view.scan(Family::State, rest.clone(), Order::Forward, limit)?;
            let (to, ended) = match stored.last() {
                Some((last, _)) => (rest.after(last).start, false),
                None => (range.end.clone(), true),
            };
            let mut changes = self.changed.range(from.clone()..to.clone()).peekable();
            for (key, value) in stored {
                while let Some((changed, value)) = changes.next_if(|(changed, _)| **changed < key) {
                    found.extend(value.clone().map(|value| (changed.clone(), value)));
                }
                match changes.next_if(|(changed, _)| **changed == key) {
                    Some((_, value)) => found.extend(value.clone().map(|value| (key, value))),
                    None if self.is_removed(&key) => {}
                    None => found.push((key, value)),
                }
            }
            for (changed, value) in changes {
                found.extend(value.clone().map(|value| (changed.clone(), value)));
            }
            if found.len() >= rows || ended {
                found.truncate(rows);
                return Ok(found);
            }
            rest.start = to.clone();
            from = to;
        }
    }

    /// Returns the last row of a range.
    pub(super) fn last(
        &mut self,
        view: &dyn View,
        batch: &WriteBatch,
        range: &KeyRange,
    ) -> Result<Option<Row>, Error> {
        self.catch_up(batch);
        let newest = self.changed.range(range.start.clone()..range.end.clone()).rev();
        let newest = newest.filter_map(|(key, value)| Some((key.clone(), value.clone()?))).next();
        // A stored row can be last only if it sorts after the last key that the batch writes.
        // Scanning just that range avoids tombstones.
        let mut rest = newest.as_ref().map_or_else(|| range.clone(), |(key, _)| range.after(key));
        // Read only one row at first, because each further row may lie behind many tombstones.
        let mut rows = 1;
        loop {
            let limit = ScanLimit { rows, bytes: SCAN_BYTES_MAX };
            rows = 16;
            let stored = view.scan(Family::State, rest.clone(), Order::Reverse, limit)?;
            let Some((last, _)) = stored.last() else { return Ok(newest) };
            rest = rest.before(last);
            for (key, value) in stored {
                if !self.changed.contains_key(&key) && !self.is_removed(&key) {
                    return Ok(Some((key, value)));
                }
            }
        }
    }
}
