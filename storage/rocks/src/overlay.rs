//! Opens a stopped node's store without changing its files.
//!
//! RocksDB's read-only mode would not do: the journal must first be written back into the
//! write-ahead log (WAL), and the caller applies further entries. The overlay is a store in another
//! directory, with symbolic links to the SST files, which RocksDB never modifies, and copies of the
//! files that it does modify. A damaged SST file is replaced by a repaired copy.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::sync::Arc;

use kontiki_encryption::Key;
use kontiki_storage::Error;

use crate::encryption::{self, has_invalid_header, truncate_torn_logs};
use crate::engine::{Purpose, RocksEngine, Store};
use crate::inventory::{Inventory, current_manifest};
use crate::journal;
use crate::mark::{self, DurabilityMark};
use crate::options::Options;
use crate::{parity, wal};

/// A writable store that starts with the rows of another one.
pub struct Overlay {
    /// The engine. Its writes go to the overlay's directory.
    pub engine: Arc<RocksEngine>,
    /// Damage for which a node would refuse to start. The engine then has the writes before the
    /// damage, and may lack later ones that were synced.
    pub damage: Option<Error>,
}

impl Overlay {
    /// Creates the directory `dir`, and opens in it an overlay of the store in `source`. The source
    /// must not change while the overlay is in use. Both are encrypted with `key`, if there is one.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the source is too damaged to open, and I/O errors.
    pub fn open(source: &Path, dir: &Path, key: Option<&Key>) -> Result<Self, Error> {
        encryption::check_key_presence(source, key)?;
        populate(source, dir).map_err(|error| {
            Error::io(format!("copying {} to {}", source.display(), dir.display()), error)
        })?;
        let damage = tolerate_damage(dir, key)?;
        // Several overlays may be open at once, within the default limit of open files.
        let options = Options {
            block_cache_bytes: 16 << 20,
            journal_bytes: 0,
            free_bytes_min: 0,
            open_files_max: 64,
            batch_bytes_max: 1 << 30,
            ..Options::default()
        };
        let store = Store::open(dir, options, key, Purpose::Overlay)?;
        let synced = store.mark.lock().sequence();
        let lost = crate::engine::lost_writes(source, store.db.latest_sequence_number(), synced);
        // No reclaimer: it would rewrite the source's SST files into the overlay.
        let engine = Arc::new(RocksEngine { reclaimer: None, store: Arc::new(store) });
        Ok(Self { engine, damage: damage.or(lost) })
    }
}

fn populate(source: &Path, dir: &Path) -> io::Result<()> {
    fs::DirBuilder::new().mode(0o700).create(dir)?;
    for entry in fs::read_dir(source.canonicalize()?)? {
        let entry = entry?;
        let Ok(name) = entry.file_name().into_string() else { continue };
        let is_copied = name.ends_with(".log")
            || name.starts_with("MANIFEST-")
            || ["CURRENT", "IDENTITY", mark::FILE, journal::FILE].contains(&name.as_str());
        if name.ends_with(".sst") {
            if !parity::copy_repaired(&entry.path(), &dir.join(&name))? {
                std::os::unix::fs::symlink(entry.path(), dir.join(name))?;
            }
        } else if is_copied {
            // `fs::copy` would also copy the permissions of a read-only file.
            io::copy(&mut File::open(entry.path())?, &mut File::create(dir.join(name))?)?;
        }
    }
    Ok(())
}

/// Replaces a damaged CURRENT file, and reports that as corruption. It names the oldest MANIFEST,
/// because a newer one may be unfinished.
fn repair_current(dir: &Path, key: Option<&Key>) -> Result<(), Error> {
    if current_manifest(dir, key).is_ok() {
        return Ok(());
    }
    let failed = |error| Error::io(format!("preparing {}", dir.display()), error);
    let names = fs::read_dir(dir).map_err(failed)?.flatten().map(|entry| entry.file_name());
    let numbers =
        names.filter_map(|it| it.to_str()?.strip_prefix("MANIFEST-")?.parse::<u64>().ok());
    if let Some(number) = numbers.min() {
        let content = format!("MANIFEST-{number:06}\n").into_bytes();
        encryption::write(&dir.join("CURRENT"), key, content).map_err(failed)?;
    }
    Err(Error::corrupt("CURRENT", "the file is damaged or missing"))
}

/// Replaces a corrupt `durable.mark` or CURRENT, drops files that cannot be decrypted, and writes
/// the intact part of the journal back into the WAL. Returns the first damage found.
fn tolerate_damage(dir: &Path, key: Option<&Key>) -> Result<Option<Error>, Error> {
    let mut damage = None;
    let mut tolerate = |result: Result<(), Error>| match result {
        Err(error) if error.is_corrupt() => {
            damage.get_or_insert(error);
            Ok(())
        }
        other => other,
    };
    tolerate(DurabilityMark::open(dir, true).map(drop))?;
    DurabilityMark::open(dir, false)?;
    tolerate(repair_current(dir, key))?;
    let mut inventory = Inventory::open(dir, true, key)?;
    let failed = |error| Error::io(format!("preparing {}", dir.display()), error);
    truncate_torn_logs(dir, key).map_err(failed)?;
    let identity = Some(dir.join("IDENTITY")).filter(|path| path.exists());
    for path in wal::files(dir).map(|(_, entry)| entry.path()).chain(identity) {
        let file = File::options().read(true).write(true).open(&path).map_err(failed)?;
        if has_invalid_header(&file, key).map_err(failed)? {
            let name = path.file_name().unwrap_or_default().display().to_string();
            // RocksDB writes a missing IDENTITY again, but refuses a missing WAL file.
            let removed = if name == "IDENTITY" { fs::remove_file(&path) } else { file.set_len(0) };
            removed.map_err(failed)?;
            tolerate(Err(Error::corrupt(name, "invalid encryption header")))?;
        }
    }
    let restored = journal::restore(dir, &journal::read(dir, false)?);
    let is_restorable = restored.is_ok();
    tolerate(restored)?;
    tolerate(journal::read(dir, inventory.has_journal()).map(drop))?;
    inventory.set_journal(false).map_err(failed)?;
    // A restorable journal stays, because its sync markers reveal writes that were lost after it.
    if !is_restorable {
        journal::remove(dir).map_err(failed)?;
    }
    Ok(damage)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::PathBuf;

    use kontiki_storage::Family;
    use kontiki_storage::conformance::test_key;
    use kontiki_storage::engine::Order;

    use super::*;
    use crate::tests::engine::{
        crash_image, newest_file, numbers, put, sync, test_options, with_journal,
    };

    fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
        let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
        paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
    }

    /// Returns a store after a power cut: rows 0 to 9 are in SST files, row 10 is in the WAL, and
    /// rows 11 to 14 are only in the journal.
    fn after_power_cut(root: &Path) -> PathBuf {
        let live = root.join("live");
        let engine = with_journal(&live, test_options());
        (0..10).for_each(|n| put(&engine, n));
        for family in Family::ALL {
            engine.store.db.flush_cf(engine.store.handle(family)).unwrap();
        }
        put(&engine, 10);
        sync(&engine);
        let synced = fs::metadata(newest_file(&live, "log")).unwrap().len();
        for n in 11..15 {
            put(&engine, n);
            sync(&engine);
        }
        let image = crash_image(&live, &root.join("image"));
        let log = File::options().write(true).open(newest_file(&image, "log")).unwrap();
        log.set_len(synced).unwrap();
        image
    }

    #[test]
    fn an_overlay_has_the_journals_writes_and_leaves_the_source_unchanged() {
        let root = tempfile::tempdir().unwrap();
        let source = after_power_cut(root.path());
        // Interrupted flushes leave files with the numbers that the MANIFEST would issue next.
        for number in 1..60 {
            let path = source.join(format!("{number:06}.sst"));
            if !path.exists() && !path.with_extension("log").exists() {
                fs::write(path, "unfinished").unwrap();
            }
        }
        let before = contents(&source);
        let Overlay { engine, damage } =
            Overlay::open(&source, &root.path().join("o"), test_key().as_ref()).unwrap();
        assert!(damage.is_none(), "{damage:?}");
        put(&engine, 15);
        engine.store.db.flush_cf(engine.store.handle(Family::State)).unwrap();
        assert_eq!(numbers(engine.as_ref(), Family::State, Order::Forward), Vec::from_iter(0..16));
        drop(engine);
        assert!(contents(&source) == before, "the source was changed");
    }

    #[test]
    fn a_damaged_or_missing_current_file_loses_nothing() {
        let root = tempfile::tempdir().unwrap();
        let source = after_power_cut(root.path());
        for content in ["garbage", "MANIFEST-999999\n", "missing"] {
            fs::write(source.join("CURRENT"), content).unwrap();
            if content == "missing" {
                fs::remove_file(source.join("CURRENT")).unwrap();
            }
            let Overlay { engine, damage } =
                Overlay::open(&source, &root.path().join(content), test_key().as_ref()).unwrap();
            assert!(damage.is_some_and(|error| error.to_string().contains("CURRENT")));
            assert_eq!(numbers(engine.as_ref(), Family::State, Order::Forward).len(), 15);
        }
    }

    #[test]
    fn an_encrypted_store_without_a_key_names_the_missing_files() {
        let root = tempfile::tempdir().unwrap();
        let source = root.path().join("rows");
        drop(RocksEngine::open(&source, test_options(), Some(&Key::generate())).unwrap());
        let as_node = RocksEngine::open(&source, test_options(), None).err();
        for error in [as_node, Overlay::open(&source, &root.path().join("o"), None).err()] {
            assert!(error.unwrap().to_string().contains("directory-key.1"));
        }
    }

    #[test]
    fn a_lost_journal_is_reported_and_the_earlier_writes_are_kept() {
        let root = tempfile::tempdir().unwrap();
        let source = after_power_cut(root.path());
        fs::remove_file(source.join(journal::FILE)).unwrap();
        let Overlay { engine, damage } =
            Overlay::open(&source, &root.path().join("o"), test_key().as_ref()).unwrap();
        assert!(damage.is_some_and(|error| error.is_corrupt()));
        assert_eq!(numbers(engine.as_ref(), Family::State, Order::Forward), Vec::from_iter(0..11));
    }
}
