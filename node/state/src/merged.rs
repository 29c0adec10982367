//! A [`View`] of the stored rows plus the changes of a write batch that is not yet written.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_storage::batch::Op;
use kontiki_storage::engine::{KeyRange, Order, Row, ScanLimit};
use kontiki_storage::{Error, Family, View, WriteBatch};

/// A view overlaid with a batch's changes to state rows. Memory use is proportional to the batch.
pub struct MergedView<'a> {
    view: &'a dyn View,
    /// The last change to each row; `None` if the row is deleted.
    changed: BTreeMap<&'a [u8], Option<&'a Bytes>>,
    /// Deleted ranges, which hide the rows of the underlying view.
    removed: Vec<&'a KeyRange>,
}

impl<'a> MergedView<'a> {
    /// Returns `view` with the changes of `batch` applied.
    pub fn new(view: &'a dyn View, batch: &'a WriteBatch) -> Self {
        let mut changed: BTreeMap<&[u8], Option<&Bytes>> = BTreeMap::new();
        let mut removed = Vec::new();
        for op in batch.ops() {
            match op {
                Op::Put { family: Family::State, key, value } => {
                    changed.insert(key, Some(value));
                }
                Op::Delete { family: Family::State, key } => {
                    changed.insert(key, None);
                }
                Op::DeleteRange { family: Family::State, range } => {
                    changed.retain(|key, _| !range.contains(key));
                    removed.push(range);
                }
                Op::Put { .. } | Op::Delete { .. } | Op::DeleteRange { .. } => {}
            }
        }
        Self { view, changed, removed }
    }

    fn is_removed(&self, key: &[u8]) -> bool {
        self.removed.iter().any(|range| range.contains(key))
    }

    /// Returns the rows in `range` with the write batch's changes applied. `stored` must hold all
    /// stored rows in that range.
    fn merge(&self, stored: Vec<Row>, range: &KeyRange) -> BTreeMap<Bytes, Bytes> {
        let kept = stored.into_iter().filter(|(key, _)| !self.is_removed(key));
        let mut merged: BTreeMap<Bytes, Bytes> = kept.collect();
        for (key, value) in self.changed.range(range.start.as_ref()..range.end.as_ref()) {
            match value {
                Some(value) => merged.insert(Bytes::copy_from_slice(key), (*value).clone()),
                None => merged.remove(*key),
            };
        }
        merged
    }
}

impl View for MergedView<'_> {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, Error> {
        match self.changed.get(key) {
            Some(value) if family == Family::State => Ok(value.cloned()),
            None if family == Family::State && self.is_removed(key) => Ok(None),
            Some(_) | None => self.view.get(family, key),
        }
    }

    fn scan(
        &self,
        family: Family,
        range: KeyRange,
        order: Order,
        limit: ScanLimit,
    ) -> Result<Vec<Row>, Error> {
        if family != Family::State {
            return self.view.scan(family, range, order, limit);
        }
        let mut rest = range;
        let mut found: Vec<Row> = Vec::new();
        let mut bytes = 0;
        while !rest.is_empty() {
            let stored = self.view.scan(family, rest.clone(), order, limit)?;
            let (scanned, remaining) = match (stored.last(), order) {
                (None, _) => (rest.clone(), KeyRange::new(rest.end.clone(), rest.end.clone())),
                (Some((last, _)), Order::Forward) => {
                    let remaining = rest.after(last);
                    (rest.before(&remaining.start), remaining)
                }
                (Some((last, _)), Order::Reverse) => {
                    (KeyRange::new(last.clone(), rest.end.clone()), rest.before(last))
                }
            };
            let merged = self.merge(stored, &scanned);
            let rows: Vec<Row> = match order {
                Order::Forward => merged.into_iter().collect(),
                Order::Reverse => merged.into_iter().rev().collect(),
            };
            for row in rows {
                bytes += row.0.len() + row.1.len();
                found.push(row);
                if found.len() >= limit.rows || bytes >= limit.bytes {
                    return Ok(found);
                }
            }
            rest = remaining;
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests;
