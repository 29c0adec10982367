//! Reads from the current state of the store or from a snapshot.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_storage::engine::{KeyRange, Order, Row, ScanLimit};
use kontiki_storage::{Error, Family, View};
use rocksdb::{DB, ReadOptions, SnapshotWithThreadMode};

use crate::cached::cache_first;
use crate::engine::Store;
use crate::error::convert;

type DbSnapshot<'a> = SnapshotWithThreadMode<'a, DB>;

self_cell::self_cell!(
    struct Cell {
        owner: Arc<Store>,
        #[not_covariant]
        dependent: DbSnapshot,
    }
);

/// A point-in-time view of the rows. Keeps the store open.
pub struct Snapshot(Cell);

impl Snapshot {
    pub fn new(store: Arc<Store>) -> Self {
        Self(Cell::new(store, |store| store.db.snapshot()))
    }
}

impl View for Snapshot {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.0.with_dependent(|store, snapshot| get(store, family, key, || options_at(snapshot)))
    }

    fn scan(
        &self,
        family: Family,
        range: KeyRange,
        order: Order,
        limit: ScanLimit,
    ) -> Result<Vec<Row>, Error> {
        self.0.with_dependent(|store, snapshot| {
            scan(store, family, &range, order, limit, || options_at(snapshot))
        })
    }
}

fn options_at(snapshot: &DbSnapshot<'_>) -> ReadOptions {
    let mut read = ReadOptions::default();
    read.set_snapshot(snapshot);
    read
}

pub fn get(
    store: &Store,
    family: Family,
    key: &[u8],
    options: impl Fn() -> ReadOptions,
) -> Result<Option<Bytes>, Error> {
    let handle = store.handle(family);
    let read = |read| store.db.get_pinned_cf_opt(handle, key, &read);
    let found = store.parity.with_repair(|| cache_first(&store.cold, &options, read));
    let value = found.map_err(|e| store.request_salvage(read_error("read", family, &e)))?;
    Ok(value.map(|v| Bytes::copy_from_slice(&v)))
}

pub fn scan(
    store: &Store,
    family: Family,
    range: &KeyRange,
    order: Order,
    limit: ScanLimit,
    options: impl Fn() -> ReadOptions,
) -> Result<Vec<Row>, Error> {
    let read = |read| scan_once(store, family, range, order, limit, read);
    let rows = store.parity.with_repair(|| cache_first(&store.cold, &options, read));
    rows.map_err(|e| store.request_salvage(read_error("scan", family, &e)))
}

fn scan_once(
    store: &Store,
    family: Family,
    range: &KeyRange,
    order: Order,
    limit: ScanLimit,
    mut read: ReadOptions,
) -> Result<Vec<Row>, rocksdb::Error> {
    let mut rows = Vec::new();
    if range.is_empty() || limit.rows == 0 {
        return Ok(rows);
    }
    read.set_iterate_lower_bound(range.start.as_ref());
    read.set_iterate_upper_bound(range.end.as_ref());
    let mut iterator = store.db.raw_iterator_cf_opt(store.handle(family), read);
    match order {
        Order::Forward => iterator.seek_to_first(),
        Order::Reverse => iterator.seek_to_last(),
    }
    let mut bytes = 0usize;
    while let Some((key, value)) = iterator.item() {
        // Check the limits after adding the row, so the last row may exceed the byte limit.
        bytes = bytes.saturating_add(key.len() + value.len());
        rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        if rows.len() >= limit.rows || bytes >= limit.bytes {
            break;
        }
        match order {
            Order::Forward => iterator.next(),
            Order::Reverse => iterator.prev(),
        }
    }
    // An iterator also ends on a read error or a cache miss, so check its status.
    iterator.status()?;
    Ok(rows)
}

/// Converts a RocksDB read error to a storage error.
pub fn read_error(op: &str, family: Family, error: &rocksdb::Error) -> Error {
    convert(&format!("{op} of {} rows", family.name()), error)
}
