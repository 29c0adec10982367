//! The index for lookups by key: one row with the offset of each key's newest committed record.
//!
//! A state machine cannot read payloads, so the leader reads the log and proposes the rows. The
//! index's [progress](crate::partition::LookupProgress) is part of the partition's row. A tombstone
//! deletes its key's row, or in a topic with several partitions replaces it. The row of a value
//! below the log start is ignored until the leader prunes it.

mod apply;
mod read;
mod rows;

pub use self::apply::{IndexLookups, ROWS_MAX, RowChange};
pub(crate) use self::apply::{apply, follow_settings};
pub use self::read::{Unindexed, batch, row, rows, unindexed};
pub use self::rows::LookupRow;
