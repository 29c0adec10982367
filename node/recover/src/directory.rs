//! Locks and opens the data directories of stopped nodes, and reads their payloads.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, TryLockError};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use kontiki_cluster::Identity;
use kontiki_encryption::{Key, KeyFile, directory};
use kontiki_raft::salvage::Salvaged;
use kontiki_shards::BatchGaps;
use kontiki_state::partition::transaction::STAGED;
use kontiki_storage::accounting::current_space;
use kontiki_storage::files::SegmentReader;
use kontiki_storage::id::{Offset, ReplicaId, ShardId};
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Engine, Family, key};
use kontiki_storage_rocks::{Overlay, Salvage};

use crate::state::{ShardState, scan};
use crate::{Error, Options};

/// The entries of a data directory, which are the same in every release.
const LOCK_FILE: &str = "kontiki.lock";
const ROWS_DIR: &str = "rows";
const SEGMENTS_DIR: &str = "segments";

/// An open data directory.
pub(crate) struct DataDirectory {
    pub path: PathBuf,
    /// The overlay of the directory's rows.
    pub engine: Arc<dyn Engine>,
    pub replicas: BTreeMap<ShardId, ReplicaId>,
    /// Whether the directory may have lost synced writes.
    pub is_damaged: bool,
    segments: SegmentReader,
    key: Option<Key>,
    /// The directory for `salvage`.
    work: PathBuf,
    /// A copy of the readable rows, made only if a shard has no intact, up-to-date replica.
    salvage: OnceLock<Result<Salvage, kontiki_storage::Error>>,
    /// Keeps the node from starting.
    _lock: Option<File>,
}

/// The usable data directories, all of one cluster.
pub(crate) struct Directories {
    pub cluster_id: String,
    pub all: Vec<DataDirectory>,
}

/// Returns the canonical paths of the data directories, each once, after checking that nothing
/// would be written into them.
pub(crate) fn check_paths(options: &Options) -> Result<Vec<PathBuf>, Error> {
    let target = options.target.strip_prefix("file://").unwrap_or(&options.target);
    let mut outputs = vec![("--work-dir", options.work_dir.as_path())];
    outputs.extend((!target.contains("://")).then(|| ("--to", Path::new(target))));
    let mut paths = Vec::new();
    for given in &options.directories {
        let unreadable = |error| kontiki_storage::Error::io(format!("opening {given:?}"), error);
        match given.join(ROWS_DIR).metadata() {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                return Err(Error::NotADataDirectory(given.clone()));
            }
            other => other.map_err(unreadable)?,
        };
        let directory = given.canonicalize().map_err(unreadable)?;
        if let Some(&(flag, path)) = outputs.iter().find(|(_, it)| is_inside(it, &directory)) {
            return Err(Error::InsideDataDirectory { flag, path: path.to_owned(), directory });
        }
        if !paths.contains(&directory) {
            paths.push(directory);
        }
    }
    Ok(paths)
}

/// Whether `path`, which may not exist yet, is in the canonical `directory`.
fn is_inside(path: &Path, directory: &Path) -> bool {
    let path = Path::new(".").join(path);
    let existing = path.ancestors().find_map(|ancestor| ancestor.canonicalize().ok());
    existing.is_some_and(|existing| existing.starts_with(directory))
}

impl Directories {
    /// Opens the directories with overlays under `work`. Those that are damaged or have never
    /// joined a cluster are described in `notes`.
    pub fn open(
        paths: &[PathBuf],
        keys: Option<&KeyFile>,
        work: &Path,
        notes: &mut Vec<String>,
    ) -> Result<Self, Error> {
        let locks = paths.iter().map(|path| lock(path)).collect::<Result<Vec<_>, _>>()?;
        let (mut cluster_id, mut all) = (None::<String>, Vec::new());
        for (number, (path, lock)) in paths.iter().zip(locks).enumerate() {
            match DataDirectory::open(path, keys, &work.join(number.to_string()), lock, notes) {
                Ok(Some((found, directory))) => {
                    let expected = cluster_id.get_or_insert_with(|| found.clone());
                    if *expected != found {
                        let (path, expected) = (path.clone(), expected.clone());
                        return Err(Error::DifferentClusters { path, found, expected });
                    }
                    all.push(directory);
                }
                Ok(None) => notes.push(format!("{path:?} was skipped: it is in no cluster")),
                Err(error) if error.is_damage() => {
                    notes.push(format!("{path:?} was skipped: {error}"));
                }
                Err(error) => return Err(error),
            }
        }
        let cluster_id = cluster_id.ok_or_else(|| Error::NoData(notes.clone()))?;
        Ok(Self { cluster_id, all })
    }

    /// Returns the shards of which any directory has a replica.
    pub fn shards(&self) -> BTreeSet<ShardId> {
        self.all.iter().flat_map(|directory| directory.replicas.keys().copied()).collect()
    }

    /// Returns the payload that a row of `state` has in a segment file, if any. A damaged payload
    /// is read from another replica that has the same one.
    pub fn payload(
        &self,
        state: &ShardState,
        row_key: &[u8],
        value: &Bytes,
    ) -> Result<Option<Bytes>, kontiki_storage::Error> {
        let Some(source) = state.directory.filter(|_| key::owns_payload(row_key)) else {
            return Ok(None);
        };
        let PayloadRef::Stored(location) = BatchRow::decode(value)?.payload else {
            return Ok(None);
        };
        match self.all[source].segments.read(location) {
            Err(error) if error.is_corrupt() => {
                let copy = |other: &DataDirectory| other.copy(state.space.shard, row_key, location);
                self.all.iter().find_map(copy).map(Some).ok_or(error)
            }
            other => other.map(Some),
        }
    }
}

impl DataDirectory {
    /// Returns the directory with its cluster's id; `None` if it belongs to no cluster.
    fn open(
        path: &Path,
        keys: Option<&KeyFile>,
        overlay: &Path,
        lock: Option<File>,
        notes: &mut Vec<String>,
    ) -> Result<Option<(String, Self)>, Error> {
        let key = directory::read(path, keys)?.map(|it| it.key);
        let segments = SegmentReader::open(&path.join(SEGMENTS_DIR), key.clone())?;
        let Overlay { engine, damage } =
            Overlay::open(&path.join(ROWS_DIR), overlay, key.as_ref())?;
        let segments = segments.with_journaled(kontiki_storage::journaled::read(engine.as_ref())?);
        let is_damaged = damage.is_some();
        notes.extend(damage.map(|error| format!("{path:?} may lack its newest writes: {error}")));
        let identity = Identity::read(engine.as_ref())
            .map_err(|source| Error::Identity { path: path.to_owned(), source })?;
        let Some(membership) = identity.and_then(|it| it.membership) else { return Ok(None) };
        let replicas = kontiki_raft::inspect::replicas(engine.as_ref())?.into_iter().collect();
        let path = path.to_owned();
        let (work, salvage) = (overlay.with_extension("salvage"), OnceLock::new());
        let directory =
            Self { path, engine, replicas, is_damaged, segments, key, work, salvage, _lock: lock };
        Ok(Some((membership.cluster_id, directory)))
    }

    /// Returns a store in which the unreadable batches of a shard have a lost payload.
    pub fn salvage(&self, shard: ShardId) -> Result<Arc<dyn Engine>, Error> {
        let run = || Salvage::run(&self.path.join(ROWS_DIR), &self.work, self.key.as_ref());
        let Salvage { source, engine: store, gaps } =
            self.salvage.get_or_init(run).as_ref().map_err(Clone::clone)?;
        let (source, engine) = (source.engine.as_ref(), store.as_ref());
        Salvaged { source, engine, gaps }.prepare_reading(shard, &BatchGaps)?;
        Ok(Arc::clone(store) as Arc<dyn Engine>)
    }

    /// Returns this directory's copy of the payload that another one has at `wanted`. If this
    /// replica has not finished the batch's transaction, its row is among the staged ones.
    fn copy(&self, shard: ShardId, row_key: &[u8], wanted: PayloadLocation) -> Option<Bytes> {
        let read = |row: &Bytes| {
            let PayloadRef::Stored(own) = BatchRow::decode(row).ok()?.payload else { return None };
            let is_same = (own.length, own.crc) == (wanted.length, wanted.crc);
            is_same.then(|| self.segments.read(own).ok()).flatten()
        };
        let space = current_space(self.engine.as_ref(), shard).ok()?;
        let own_key = key::with_space(space, key::strip_space(row_key));
        self.engine.get(Family::State, &own_key).ok()?.as_ref().and_then(read).or_else(|| {
            let staged = key::batches(space, STAGED, Offset(0), Offset(u64::MAX));
            scan(self.engine.as_ref(), staged).find_map(|row| read(&row.ok()?.1))
        })
    }
}

/// Takes a shared lock, which needs no write access. A copy of a directory may lack the lock file.
fn lock(directory: &Path) -> Result<Option<File>, Error> {
    let path = directory.join(LOCK_FILE);
    let failed =
        |error| Error::from(kontiki_storage::Error::io(format!("locking {path:?}"), error));
    let file = match File::open(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        other => other.map_err(failed)?,
    };
    match file.try_lock_shared() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Err(Error::InUse(directory.to_owned())),
        Err(TryLockError::Error(error)) => Err(failed(error)),
    }
}
