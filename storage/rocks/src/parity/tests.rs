//! Tests that reads, opening, compactions and overlays get past a damaged SST file.

use std::sync::Arc;

use kontiki_storage::conformance::test_key;
use kontiki_storage::engine::Order;
use kontiki_storage::{Engine as _, Error, Family, View as _, WriteBatch};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use super::code::{GROUPS_MIN, PAGE_BYTES};
use super::*;
use crate::tests::engine::{header_bytes, newest_file, numbers, open_engine, put, test_options};
use crate::{Overlay, RocksEngine};

const ROWS: u32 = 300;

/// Creates a closed store with one SST file of incompressible rows, and returns that file.
fn store_with_table(dir: &Path) -> PathBuf {
    let engine = open_engine(dir, test_options()).unwrap();
    let (mut batch, mut random) = (WriteBatch::new(), SmallRng::seed_from_u64(1));
    for n in 0..ROWS {
        let mut value = vec![0; 1_000];
        random.fill(&mut value[..]);
        batch.put(Family::State, n.to_be_bytes().to_vec(), value);
    }
    engine.write(batch).unwrap();
    engine.store.db.flush_cf(engine.store.handle(Family::State)).unwrap();
    drop(engine);
    newest_file(dir, "sst")
}

fn invert(path: &Path, offset: usize, bytes: usize) {
    let mut content = fs::read(path).unwrap();
    content[offset..offset + bytes].iter_mut().for_each(|byte| *byte = !*byte);
    fs::write(path, content).unwrap();
}

fn open(dir: &Path) -> Arc<RocksEngine> {
    open_engine(dir, test_options()).unwrap()
}

fn assert_has_all_rows(engine: &RocksEngine) {
    assert_eq!(numbers(engine, Family::State, Order::Forward), Vec::from_iter(0..ROWS));
}

#[test]
fn damage_anywhere_in_a_file_is_repaired() {
    let dir = tempfile::tempdir().unwrap();
    let table = store_with_table(dir.path());
    let original = fs::read(&table).unwrap();
    let longest = GROUPS_MIN * PAGE_BYTES;
    // The first block or the encryption header, a run of pages, and the footer, which RocksDB reads
    // when it opens a store.
    for (offset, bytes) in [(10, 1), (5 * PAGE_BYTES, longest), (original.len() - 1, 1)] {
        invert(&table, offset, bytes);
        let engine = open(dir.path());
        assert_has_all_rows(&engine);
        assert_eq!(engine.stats().repaired_pages, bytes.div_ceil(PAGE_BYTES) as u64);
        assert!(fs::read(&table).unwrap() == original, "at {offset}");
    }
    File::options().write(true).open(&table).unwrap().set_len(original.len() as u64 - 5).unwrap();
    assert_has_all_rows(&open(dir.path()));
}

#[test]
fn a_point_read_of_a_snapshot_repairs_its_file() {
    let dir = tempfile::tempdir().unwrap();
    invert(&store_with_table(dir.path()), 10, 1);
    let snapshot = open(dir.path()).snapshot();
    assert!(snapshot.get(Family::State, &[0; 4]).unwrap().is_some());
}

#[test]
fn damage_beyond_the_parity_is_reported_and_changes_nothing() {
    for is_parity_damaged in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let table = store_with_table(dir.path());
        invert(&table, header_bytes() + 10, 1);
        match is_parity_damaged {
            true => invert(&parity_path(&table), 1_000, 1),
            false => invert(&table, header_bytes() + GROUPS_MIN * PAGE_BYTES, 1),
        }
        let damaged = fs::read(&table).unwrap();
        assert!(open(dir.path()).get(Family::State, &[0; 4]).unwrap_err().is_corrupt());
        assert!(fs::read(&table).unwrap() == damaged);
    }
}

#[test]
fn a_compaction_that_finds_the_damage_needs_only_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    invert(&store_with_table(dir.path()), 20_000, 1);
    let engine = open(dir.path());
    put(&engine, 20);
    let state = engine.store.handle(Family::State);
    engine.store.db.compact_range_cf(state, None::<&[u8]>, None::<&[u8]>);
    assert!(matches!(engine.write(WriteBatch::new()), Err(Error::Poisoned(_))));
    assert!(engine.corruption().is_none());
    drop(engine);
    let engine = open(dir.path());
    assert_has_all_rows(&engine);
    put(&engine, 1);
}

#[test]
fn an_overlay_reads_a_repaired_copy() {
    let root = tempfile::tempdir().unwrap();
    let source = root.path().join("source");
    let table = store_with_table(&source);
    invert(&table, 20_000, 1);
    let damaged = fs::read(&table).unwrap();
    assert_has_all_rows(
        &Overlay::open(&source, &root.path().join("overlay"), test_key().as_ref()).unwrap().engine,
    );
    assert!(fs::read(&table).unwrap() == damaged, "the source was changed");
}

#[test]
fn a_damaged_or_missing_parity_file_is_rewritten_while_the_store_runs() {
    let dir = tempfile::tempdir().unwrap();
    let parity = parity_path(&store_with_table(dir.path()));
    let (original, mut engine) = (fs::read(&parity).unwrap(), open(dir.path()));
    Arc::get_mut(&mut engine).unwrap().reclaimer = None;
    invert(&parity, 1_000, 1);
    assert!(engine.store.verify_next_parity());
    assert!(fs::read(&parity).unwrap() == original);
    fs::remove_file(&parity).unwrap();
    engine.store.verify_next_parity();
    assert!(fs::read(&parity).unwrap() == original);
}

#[test]
fn a_parity_file_that_a_release_left_unfinished_is_rewritten_without_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let parity = parity_path(&store_with_table(dir.path()));
    let (original, mut engine) = (fs::read(&parity).unwrap(), open(dir.path()));
    Arc::get_mut(&mut engine).unwrap().reclaimer = None;
    // Columns: the bytes missing at the end, the zeros in their place, whether that is damage.
    for (missing, zeros, is_damage) in [(4, 4, false), (900, 0, false), (900, 900, true)] {
        fs::write(&parity, [&original[..original.len() - missing], &vec![0; zeros]].concat())
            .unwrap();
        assert_eq!(engine.store.verify_next_parity(), is_damage, "{missing}, {zeros}");
        assert!(fs::read(&parity).unwrap() == original);
    }
}

#[test]
fn a_parity_file_is_never_written_in_place() {
    let dir = tempfile::tempdir().unwrap();
    let (table, link) = (store_with_table(dir.path()), dir.path().join("link"));
    fs::write(parity_path(&table), b"old").unwrap();
    fs::hard_link(parity_path(&table), &link).unwrap();
    write_parity(&table).unwrap();
    assert!(read_parity(&table).is_ok() && fs::read(&link).unwrap() == b"old");
}

#[test]
fn incomplete_parity_files_are_rewritten_and_obsolete_ones_removed() {
    let dir = tempfile::tempdir().unwrap();
    let parity = parity_path(&store_with_table(dir.path()));
    let (original, obsolete) = (fs::read(&parity).unwrap(), dir.path().join("000000.parity"));
    fs::write(&parity, &original[..original.len() - 4]).unwrap();
    fs::write(&obsolete, &original).unwrap();
    drop(open(dir.path()));
    assert!(fs::read(&parity).unwrap() == original && !obsolete.exists());
    assert!(Parity::encoded_bytes(64 << 20) < (64 << 20) / 58);
}
