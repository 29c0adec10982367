//! Write batches: row changes that are applied atomically.

use bytes::Bytes;

use crate::engine::{Family, KeyRange};
use crate::payload::PayloadLocation;

/// A single operation in a write batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Op {
    /// Inserts or overwrites a row.
    Put {
        /// Column family of the row.
        family: Family,
        /// Key of the row.
        key: Bytes,
        /// New value of the row.
        value: Bytes,
    },
    /// Removes a row.
    Delete {
        /// Column family of the row.
        family: Family,
        /// Key of the row.
        key: Bytes,
    },
    /// Removes all rows of a range.
    DeleteRange {
        /// Column family of the rows.
        family: Family,
        /// Keys to remove.
        range: KeyRange,
    },
}

/// A change to the reference from a row to a payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reference {
    /// The payload at this location is now in use by the row with this key.
    Acquire(PayloadLocation, Bytes),
    /// No row refers to the payload any longer.
    Release(PayloadLocation),
}

/// An ordered list of changes, written atomically. The last change to a key wins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WriteBatch {
    ops: Vec<Op>,
    references: Vec<Reference>,
    bytes: usize,
}

impl WriteBatch {
    /// Creates an empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Inserts or overwrites a row.
    pub fn put(&mut self, family: Family, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        let (key, value) = (key.into(), value.into());
        self.bytes += key.len() + value.len();
        self.ops.push(Op::Put { family, key, value });
    }

    /// Removes a row.
    pub fn delete(&mut self, family: Family, key: impl Into<Bytes>) {
        let key = key.into();
        self.bytes += key.len();
        self.ops.push(Op::Delete { family, key });
    }

    /// Removes all rows of a range.
    pub fn delete_range(&mut self, family: Family, range: KeyRange) {
        self.bytes += range.start.len() + range.end.len();
        self.ops.push(Op::DeleteRange { family, range });
    }

    /// Records that the row with key `owner` now refers to a payload.
    pub fn acquire(&mut self, location: PayloadLocation, owner: impl Into<Bytes>) {
        self.references.push(Reference::Acquire(location, owner.into()));
    }

    /// Records that no row refers to a payload any longer.
    pub fn release(&mut self, location: PayloadLocation) {
        self.references.push(Reference::Release(location));
    }

    /// Adds the changes of another batch after these.
    pub fn append(&mut self, other: Self) {
        self.bytes += other.bytes;
        if self.ops.is_empty() {
            self.ops = other.ops;
        } else {
            self.ops.extend(other.ops);
        }
        self.references.extend(other.references);
    }

    /// Whether the batch contains no changes.
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty() && self.references.is_empty()
    }

    /// Returns the total size of the keys and values.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the row operations, in order.
    pub fn ops(&self) -> &[Op] {
        &self.ops
    }

    /// Consumes the batch and returns its row operations, in order.
    pub fn into_ops(self) -> Vec<Op> {
        self.ops
    }

    /// Takes the list of payloads that rows start or stop referring to in this batch.
    pub fn take_references(&mut self) -> Vec<Reference> {
        std::mem::take(&mut self.references)
    }
}
