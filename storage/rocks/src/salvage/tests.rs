//! Tests that a salvage keeps the current readable rows, and runs only when it is allowed.

use kontiki_storage::View as _;
use kontiki_storage::conformance::test_key;
use kontiki_storage::engine::{Order, ScanLimit};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use super::*;
use crate::tests::engine::{newest_file, numbers, open_engine, test_options};

const ROWS: u32 = 2_000;

fn open(dir: &Path) -> Arc<RocksEngine> {
    open_engine(dir, test_options()).unwrap()
}

/// Creates a closed store with two versions of each row, each in a file of its own. The newer file
/// has two damaged areas of 100 kB, which is about 100 rows each.
fn damaged_store(dir: &Path) {
    let (engine, mut random) = (open(dir), SmallRng::seed_from_u64(1));
    for length in [1, 1_000] {
        let mut batch = WriteBatch::new();
        for n in 0..ROWS {
            let mut value = vec![0; length];
            random.fill(&mut value[..]);
            batch.put(Family::State, n.to_be_bytes().to_vec(), value);
        }
        engine.write(batch).unwrap();
        engine.store.db.flush_cf(engine.store.handle(Family::State)).unwrap();
    }
    drop(engine);
    let table = newest_file(dir, "sst");
    let mut content = fs::read(&table).unwrap();
    content[300_000..400_000].fill(7);
    content[1_200_000..1_300_000].fill(7);
    fs::write(table, content).unwrap();
}

fn scan_all(engine: &RocksEngine) -> Result<Vec<(Bytes, Bytes)>, Error> {
    engine.scan(Family::State, KeyRange::prefix(&[]), Order::Forward, ScanLimit::rows(usize::MAX))
}

#[test]
fn only_rows_in_damaged_blocks_are_missing_and_no_old_value_returns() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("rows");
    damaged_store(&dir);
    let Salvage { engine, gaps, .. } =
        Salvage::run(&dir, &root.path().join("work"), test_key().as_ref()).unwrap();
    assert_eq!(gaps.len(), 2, "{gaps:?}");
    let is_in_gap = |n: &u32| gaps.iter().any(|gap| gap.range.contains(&n.to_be_bytes()));
    let expected = Vec::from_iter((0..ROWS).filter(|n| !is_in_gap(n)));
    assert_eq!(numbers(engine.as_ref(), Family::State, Order::Forward), expected);
    assert!((1_750..1_810).contains(&expected.len()), "{} rows", expected.len());
    assert!(scan_all(&engine).unwrap().iter().all(|(_, value)| value.len() == 1_000));
}

#[test]
fn a_read_or_a_compaction_stops_the_store_and_the_next_start_replaces_it() {
    for is_compaction in [false, true] {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("rows");
        damaged_store(&dir);
        let engine = open(&dir);
        engine.allow_salvage(|_| true);
        let error = if is_compaction {
            let state = engine.store.handle(Family::State);
            engine.store.db.compact_range_cf(state, None::<&[u8]>, None::<&[u8]>);
            engine.write(WriteBatch::new()).unwrap_err()
        } else {
            scan_all(&engine).unwrap_err()
        };
        assert!(matches!(error, Error::Poisoned(_)), "{error}");
        assert!(engine.poison_reason().is_some() && engine.corruption().is_none());
        drop(engine);
        salvage_if_requested(&dir, test_key().as_ref(), |_| Ok(())).unwrap();
        salvage_if_requested(&dir, test_key().as_ref(), |_| panic!("the request is finished"))
            .unwrap();
        assert!(scan_all(&open(&dir)).unwrap().len() > 1_700);
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
    }
}

#[test]
fn no_thread_reports_corruption_while_another_one_requests_the_salvage() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("rows");
    damaged_store(&dir);
    let engine = open(&dir);
    engine.allow_salvage(|view| {
        std::thread::park_timeout(std::time::Duration::from_millis(200));
        let all = ScanLimit::rows(usize::MAX);
        view.scan(Family::State, KeyRange::prefix(&[]), Order::Forward, all).is_err()
    });
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| assert!(matches!(scan_all(&engine), Err(Error::Poisoned(_)))));
        }
    });
}

#[test]
fn a_store_that_may_not_be_salvaged_keeps_its_files_and_runs() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("rows");
    damaged_store(&dir);
    let engine = open(&dir);
    assert!(!engine.was_salvage_allowed());
    engine.allow_salvage(|_| false);
    assert!(scan_all(&engine).unwrap_err().is_corrupt() && engine.poison_reason().is_none());
    engine.allow_salvage(|_| true);
    assert!(!scan_all(&engine).unwrap_err().is_corrupt());
    drop(engine);

    salvage_if_requested(&dir, test_key().as_ref(), |_| {
        Err(Error::corrupt("a replica", "it has no peers"))
    })
    .unwrap();
    let engine = open(&dir);
    assert!(engine.was_salvage_allowed());
    engine.allow_salvage(|_| true);
    assert!(scan_all(&engine).unwrap_err().is_corrupt() && engine.poison_reason().is_none());
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
}
