//! Keys of transactions, their parts, transactional ids and idempotency keys.
//!
//! ```text
//! 52 totals       []                          counters of the shard
//! 53 transaction  [id 16 bytes]               the coordinator's row
//! 54 unfinished   [bucket u8]                 ids of unfinished transactions
//! 55 part         [id 16 bytes]               a participant's staged writes, or their stub
//! 56 producer     [name]                      a Kafka transactional id
//! 57 idempotency  [name]                      an idempotency key
//! 58 expiry       [time u64][kind u8][...]    the row with this key may expire at this time
//! 59 order        [0][partition u64]          units of work with staged outputs for a partition
//!                 [1][shard u32]              committed units of work with outputs on a shard
//! ```

use bytes::{BufMut as _, Bytes};

use super::{SPACE_BYTES, Space, state_key, strip_space, with_space};
use crate::engine::KeyRange;
use crate::id::{PartitionId, ShardId};

const TOTALS: u8 = 52;
const TRANSACTION: u8 = 53;
const UNFINISHED: u8 = 54;
const PART: u8 = 55;
const PRODUCER: u8 = 56;
const IDEMPOTENCY: u8 = 57;
const EXPIRY: u8 = 58;
const ORDER: u8 = 59;

/// Key of a shard's transaction counters.
pub fn totals(space: Space) -> Bytes {
    build(space, TOTALS, &[])
}

/// Key of a transaction on its coordinator.
pub fn transaction(space: Space, id: [u8; 16]) -> Bytes {
    build(space, TRANSACTION, &id)
}

/// Key of one bucket of the index of unfinished transactions.
pub fn unfinished(space: Space, bucket: u8) -> Bytes {
    build(space, UNFINISHED, &[bucket])
}

/// Key range of the [`unfinished`] buckets from `bucket` on.
pub fn unfinished_from(space: Space, bucket: u8) -> KeyRange {
    KeyRange::new(unfinished(space, bucket), build(space, UNFINISHED + 1, &[]))
}

/// Key of a transaction's part on a participant.
pub fn part(space: Space, id: [u8; 16]) -> Bytes {
    build(space, PART, &id)
}

/// Key range of all [`part`] rows.
pub fn parts(space: Space) -> KeyRange {
    KeyRange::prefix(&build(space, PART, &[]))
}

/// Returns the transaction id in a [`part`] key.
pub fn id_of(key: &[u8]) -> Option<[u8; 16]> {
    key.get(SPACE_BYTES + 1..)?.try_into().ok()
}

/// Key of a Kafka transactional id.
pub fn producer(space: Space, name: &str) -> Bytes {
    build(space, PRODUCER, name.as_bytes())
}

/// Key range of all transactional ids.
pub fn producers(space: Space) -> KeyRange {
    KeyRange::prefix(&build(space, PRODUCER, &[]))
}

/// Key of an idempotency key's row.
pub fn idempotency(space: Space, name: &str) -> Bytes {
    build(space, IDEMPOTENCY, name.as_bytes())
}

/// Returns the name in a [`producer`] or [`idempotency`] key.
pub fn name_of(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.get(SPACE_BYTES + 1..)?).ok()
}

/// Key of the index entry that lets the row with the key `row_key` expire at `time_ms`. A negative
/// time counts as 0.
///
/// # Panics
/// If `row_key` is shorter than its [`Space`] prefix.
pub fn expiry(space: Space, time_ms: i64, row_key: &[u8]) -> Bytes {
    build(space, EXPIRY, &[&time_ms.max(0).to_be_bytes(), strip_space(row_key)].concat())
}

/// From feature level 9, the time in the [`expiry`] entry of a transactional id is that of a use
/// plus this offset, so that these entries follow all others.
pub const ID_USE_OFFSET_MS: i64 = 1 << 62;

/// Key range of the [`expiry`] entries from `time_ms` on.
pub fn expiries_from(space: Space, time_ms: i64) -> KeyRange {
    let start = build(space, EXPIRY, &time_ms.max(0).to_be_bytes());
    KeyRange::new(start, build(space, EXPIRY + 1, &[]))
}

/// Returns the time and the row key in an [`expiry`] key.
pub fn expiry_of(space: Space, key: &[u8]) -> Option<(i64, Bytes)> {
    let (time, row_key) = key.get(SPACE_BYTES + 1..)?.split_first_chunk()?;
    Some((i64::from_be_bytes(*time), with_space(space, row_key)))
}

/// Key of a participant's list of the units of work that have staged outputs for a partition.
pub fn staged(space: Space, partition: PartitionId) -> Bytes {
    let mut suffix = [0; 9];
    suffix[1..].copy_from_slice(&partition.0.to_be_bytes());
    build(space, ORDER, &suffix)
}

/// Key of a coordinator's list of the committed units of work that have outputs on `shard`.
pub fn committed(space: Space, shard: ShardId) -> Bytes {
    let mut suffix = [1; 5];
    suffix[1..].copy_from_slice(&shard.0.to_be_bytes());
    build(space, ORDER, &suffix)
}

/// Key range of all rows of this module.
pub fn all(space: Space) -> KeyRange {
    KeyRange::new(totals(space), build(space, ORDER + 1, &[]))
}

/// The type of a row of this module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Row {
    /// See [`totals`].
    Totals,
    /// See [`transaction`].
    Transaction,
    /// See [`unfinished`].
    Unfinished,
    /// See [`part`].
    Part,
    /// See [`producer`].
    Producer,
    /// See [`idempotency`].
    Idempotency,
    /// See [`expiry`].
    Expiry,
    /// See [`staged`] and [`committed`].
    Order,
}

/// Returns the type of row that a key belongs to; `None` for the keys of other modules.
pub fn row_of(key: &[u8]) -> Option<Row> {
    match *key.get(SPACE_BYTES)? {
        TOTALS => Some(Row::Totals),
        TRANSACTION => Some(Row::Transaction),
        UNFINISHED => Some(Row::Unfinished),
        PART => Some(Row::Part),
        PRODUCER => Some(Row::Producer),
        IDEMPOTENCY => Some(Row::Idempotency),
        EXPIRY => Some(Row::Expiry),
        ORDER => Some(Row::Order),
        _ => None,
    }
}

fn build(space: Space, kind: u8, suffix: &[u8]) -> Bytes {
    let mut key = state_key(space, kind, suffix.len());
    key.put_slice(suffix);
    key.freeze()
}

#[cfg(test)]
mod tests {
    use super::super::is_backed_up;
    use super::*;

    const SPACE: Space = Space { shard: ShardId(3), generation: 1 };

    /// These keys are stored on disk, so changing their encoding would make existing data
    /// unreadable.
    #[test]
    fn keys_are_frozen_and_backed_up() {
        let id = *b"0123456789abcdef";
        let keys: [(Bytes, Row, &[u8]); 9] = [
            (totals(SPACE), Row::Totals, b"\x34"),
            (transaction(SPACE, id), Row::Transaction, b"\x350123456789abcdef"),
            (unfinished(SPACE, 255), Row::Unfinished, b"\x36\xff"),
            (part(SPACE, id), Row::Part, b"\x370123456789abcdef"),
            (producer(SPACE, "tx"), Row::Producer, b"\x38tx"),
            (idempotency(SPACE, "k"), Row::Idempotency, b"\x39k"),
            (
                expiry(SPACE, 258, &producer(SPACE, "tx")),
                Row::Expiry,
                b"\x3a\0\0\0\0\0\0\x01\x02\x38tx",
            ),
            (staged(SPACE, PartitionId(258)), Row::Order, b"\x3b\0\0\0\0\0\0\0\x01\x02"),
            (committed(SPACE, ShardId(258)), Row::Order, b"\x3b\x01\0\0\x01\x02"),
        ];
        for (key, row, expected) in keys {
            assert_eq!(key, [b"\0\0\0\x03\0\0\0\x01", expected].concat());
            assert_eq!(row_of(&key), Some(row));
            assert!(is_backed_up(strip_space(&key)) && all(SPACE).contains(&key));
        }
    }

    #[test]
    fn an_expiry_entry_names_its_row_in_any_generation() {
        let next = Space { generation: 2, ..SPACE };
        let entry = expiry(SPACE, i64::MAX, &idempotency(SPACE, "k"));
        let entry = with_space(next, strip_space(&entry));
        assert_eq!(expiry_of(next, &entry), Some((i64::MAX, idempotency(next, "k"))));
        assert!(expiries_from(next, i64::MAX).contains(&entry));
        assert!(!expiries_from(SPACE, 6).contains(&expiry(SPACE, 5, &part(SPACE, [255; 16]))));
    }
}
