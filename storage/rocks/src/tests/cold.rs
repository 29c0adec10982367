//! Reads that find only some of their blocks in the cache.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_storage::engine::{KeyRange, Order, ScanLimit};
use kontiki_storage::{Engine as _, Family, View as _, WriteBatch};

use super::engine::{open_engine, test_options};
use crate::Options;

const KEYS: u32 = 2_000;
const READS: u32 = 500;

fn key(n: u32) -> Bytes {
    Bytes::copy_from_slice(&n.to_be_bytes())
}

/// An uncached block may have a newer value or a deletion, so RocksDB must never skip it.
#[test]
fn results_do_not_depend_on_the_cached_blocks() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { block_cache_bytes: 1 << 20, ..test_options() };
    let engine = open_engine(dir.path(), options).unwrap();
    let (mut model, mut seed) = (BTreeMap::new(), 1_u64);
    let mut draw = || {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) as u32 % KEYS
    };
    for round in 0..7 {
        engine.store.db.flush_cf(engine.store.handle(Family::State)).unwrap();
        let mut batch = WriteBatch::new();
        for (start, length) in [(draw(), 5), (draw(), 600)] {
            let range = KeyRange::new(key(start), key(start + length));
            model.retain(|key: &Bytes, _| !range.contains(key));
            batch.delete_range(Family::State, range);
        }
        for _ in 0..KEYS / 2 {
            let (key, value) = (key(draw()), Bytes::from(vec![round; 1_000]));
            batch.put(Family::State, key.clone(), value.clone());
            model.insert(key, value);
        }
        engine.write(batch).unwrap();
        for _ in 0..READS {
            let (point, start) = (key(draw()), draw());
            assert_eq!(engine.get(Family::State, &point).unwrap().as_ref(), model.get(&point));
            let (range, limit) =
                (KeyRange::new(key(start), key(start + 30)), 1 + draw() as usize % 30);
            let mut expected = Vec::from_iter(model.range(key(start)..key(start + 30)));
            let order = if start % 2 == 0 { Order::Forward } else { Order::Reverse };
            if order == Order::Reverse {
                expected.reverse();
            }
            expected.truncate(limit);
            let rows = engine.scan(Family::State, range, order, ScanLimit::rows(limit)).unwrap();
            assert!(rows.iter().map(|(key, value)| (key, value)).eq(expected), "{round}: {start}");
        }
    }
    let cold = engine.stats().cold_reads.count as u32;
    assert!((READS..10 * READS).contains(&cold), "{cold} of {} reads were cold", 14 * READS);
}
