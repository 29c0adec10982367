//! Reads rows as if a pending write batch were already written. Several commands share one batch,
//! and each must see the changes of the earlier ones.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_storage::batch::Op;
use kontiki_storage::engine::{KeyRange, Order, Row, ScanLimit};
use kontiki_storage::{Error, Family, View, WriteBatch};

/// Maximum bytes that a scan reads from storage at a time. At least one row is read, whatever its
/// size.
const STEP_BYTES: usize = 1 << 20;

fn contains(range: &KeyRange, key: &[u8]) -> bool {
    range.start.as_ref() <= key && key < range.end.as_ref()
}

/// Returns the value of a row as if `batch` were already written. Takes time linear in the size of
/// `batch`.
pub fn get(view: &dyn View, batch: &WriteBatch, row_key: &[u8]) -> Result<Option<Bytes>, Error> {
    match last_change(batch.ops(), row_key) {
        Some(value) => Ok(value.cloned()),
        None => view.get(Family::State, row_key),
    }
}

/// Returns the value with which `ops` leave a row, if they change it. A deleted row has no value.
pub fn last_change<'a>(ops: &'a [Op], row_key: &[u8]) -> Option<Option<&'a Bytes>> {
    ops.iter().rev().find_map(|op| match op {
        Op::Put { family: Family::State, key, value } if key.as_ref() == row_key => {
            Some(Some(value))
        }
        Op::Delete { family: Family::State, key } if key.as_ref() == row_key => Some(None),
        Op::DeleteRange { family: Family::State, range } if contains(range, row_key) => Some(None),
        Op::Put { .. } | Op::Delete { .. } | Op::DeleteRange { .. } => None,
    })
}

/// Returns the first `rows` rows of `range` in key order, as if `batch` were already written. The
/// page ends early only with the range, or with the row that reaches [`STEP_BYTES`].
///
/// Replicas end their batches at different entries, so the end of a page must not depend on which
/// rows are written. A command that changes the range between two pages would see different rows.
pub fn scan(
    view: &dyn View,
    batch: &WriteBatch,
    range: KeyRange,
    rows: usize,
) -> Result<Vec<Row>, Error> {
    assert!(rows > 0, "a scan limited to zero rows would never end");
    let Changes { mut changed, removed } = changes(batch, &range);
    let (mut rest, mut page, mut bytes) = (range, Vec::new(), 0);
    loop {
        let limit = ScanLimit { rows, bytes: STEP_BYTES };
        let stored = view.scan(Family::State, rest.clone(), Order::Forward, limit)?;
        let last = stored.last().map(|(key, _)| key.clone());
        let mut merged: BTreeMap<Bytes, Bytes> = stored.into_iter().collect();
        merged.retain(|key, _| !removed.iter().any(|range| contains(range, key)));
        // Apply only the pending changes up to the last key read from storage. The rest wait for
        // the next iteration, to keep the rows in key order.
        let later = match &last {
            Some(last) => changed.split_off(&rest.after(last).start),
            None => BTreeMap::new(),
        };
        for (key, value) in std::mem::replace(&mut changed, later) {
            match value {
                Some(value) => merged.insert(key, value),
                None => merged.remove(&key),
            };
        }
        for (key, value) in merged {
            bytes += key.len() + value.len();
            page.push((key, value));
            if page.len() == rows || bytes >= STEP_BYTES {
                return Ok(page);
            }
        }
        let Some(last) = last else { return Ok(page) };
        rest = rest.after(&last);
    }
}

struct Changes {
    /// The last change to each row; `None` if the row is deleted.
    changed: BTreeMap<Bytes, Option<Bytes>>,
    /// The key ranges that the write batch deletes.
    removed: Vec<KeyRange>,
}

fn changes(batch: &WriteBatch, within: &KeyRange) -> Changes {
    let mut changed: BTreeMap<Bytes, Option<Bytes>> = BTreeMap::new();
    let mut removed = Vec::new();
    for op in batch.ops() {
        match op {
            Op::Put { family: Family::State, key, value } if contains(within, key) => {
                changed.insert(key.clone(), Some(value.clone()));
            }
            Op::Delete { family: Family::State, key } if contains(within, key) => {
                changed.insert(key.clone(), None);
            }
            Op::DeleteRange { family: Family::State, range } => {
                changed.retain(|key, _| !contains(range, key));
                removed.push(range.clone());
            }
            Op::Put { .. } | Op::Delete { .. } | Op::DeleteRange { .. } => {}
        }
    }
    Changes { changed, removed }
}

#[cfg(test)]
mod tests;
