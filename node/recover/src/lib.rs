//! `kontiki recover`: makes a backup from the data directories of stopped nodes, without changing
//! them. All writes go to private overlays in a temporary directory.
//!
//! | module | purpose |
//! |---|---|
//! | `directory` | locks and opens the data directories, and reads their payloads |
//! | `state` | one shard's rows and state machine, outside a Raft group |
//! | `select` | replays the replicas of a shard, and selects the most advanced one |
//! | `repair` | reconciles shards that stopped at different times |
//! | `export` | writes the rows as a backup |
//! | `report` | the description of the result and of the possible losses |

mod clock;
mod directory;
mod error;
mod export;
mod repair;
mod report;
mod select;
mod state;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use kontiki_archive::Target;
use kontiki_encryption::KeyFile;
use kontiki_state::catalog::Topic;
use kontiki_storage::id::ShardId;

use self::directory::Directories;
pub use self::error::Error;
use self::repair::{ClusterState, LostRange};
pub use self::report::{LostRecords, Report, ShardReport, Source};
use self::state::ShardState;

/// The inputs of a recovery.
#[derive(Debug, Clone)]
pub struct Options {
    /// The data directories of stopped nodes of one cluster.
    pub directories: Vec<PathBuf>,
    /// The backup location: a directory or `s3://BUCKET/PREFIX`.
    pub target: String,
    /// The directory in which temporary files are created.
    pub work_dir: PathBuf,
    /// The master keys of the encrypted directories.
    pub keys: Option<KeyFile>,
    /// Whether the first of `keys` encrypts the backup.
    pub encrypts_backup: bool,
}

/// Writes a backup with the most advanced state of each shard. Blocks the calling task on disk I/O.
///
/// # Errors
/// A directory is in use, unusable or of another cluster, none has any data, or the backup cannot
/// be written.
pub async fn recover(options: &Options) -> Result<Report, Error> {
    let paths = directory::check_paths(options)?;
    // The overlays contain records and the users' secrets.
    let work = tempfile::Builder::new()
        .prefix("kontiki-recover-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(&options.work_dir)
        .map_err(|source| Error::WorkDir { path: options.work_dir.clone(), source })?;
    let mut notes = Vec::new();
    let directories = Directories::open(&paths, options.keys.as_ref(), work.path(), &mut notes)?;
    let keys = options.keys.clone().filter(|_| options.encrypts_backup);
    let target = Target::open(&options.target, true)?.with_keys(keys);

    let mut states: BTreeMap<ShardId, ShardState> = BTreeMap::new();
    let mut reports = BTreeMap::new();
    for shard in directories.shards() {
        // The catalog has the lowest id, so it is selected first.
        let catalog = states.get(&ShardId::CATALOG).and_then(|state| state.machine.catalog());
        let placement = catalog.and_then(|catalog| catalog.placement(shard));
        let selection = select::select(&directories, shard, placement)?;
        states.extend(selection.state.map(|state| (shard, state)));
        reports.insert(shard, selection.report);
    }
    if states.is_empty() {
        notes.extend(reports.into_values().flat_map(|report| report.notes));
        return Err(Error::NoData(notes));
    }
    let mut cluster = ClusterState::new(&directories.cluster_id, states)?;
    let lost = cluster.repair(&mut notes)?;

    let shards = describe(&cluster, reports, &lost);
    let created = export::export(&directories, &cluster, &target).await?;
    Ok(Report {
        backup: created.name,
        cluster_id: directories.cluster_id.clone(),
        rows: created.manifest.rows(),
        bytes: created.manifest.bytes(),
        is_complete: shards.iter().all(|shard| shard.is_complete),
        shards,
        notes,
    })
}

/// Returns the report of every shard of the cluster, with the names of its topics and queues.
fn describe(
    cluster: &ClusterState,
    mut reports: BTreeMap<ShardId, ShardReport>,
    lost: &[LostRange],
) -> Vec<ShardReport> {
    let catalog = cluster.catalog();
    for shard in (0..=cluster.shard_count()).map(ShardId) {
        reports.entry(shard).or_insert_with(|| ShardReport::new(shard));
    }
    for Topic { name, partitions, queue, .. } in catalog.active_topics() {
        let shards: BTreeSet<ShardId> = partitions.iter().map(|it| it.shard).collect();
        for shard in shards {
            let Some(report) = reports.get_mut(&shard) else { continue };
            let names = if queue.is_some() { &mut report.queues } else { &mut report.topics };
            names.push(name.clone());
        }
    }
    for &LostRange { shard, partition, first, last } in lost {
        let Some(report) = reports.get_mut(&shard) else { continue };
        let at = catalog.partition(partition);
        let topic = at.and_then(|at| catalog.topic(at.topic));
        report.lost.push(LostRecords {
            name: topic.map_or_else(|| format!("deleted-{partition}"), |it| it.name.clone()),
            is_queue: topic.is_none_or(|it| it.queue.is_some()),
            partition: at.map_or(0, |at| at.index),
            first_offset: first,
            last_offset: last,
        });
    }
    reports.into_values().collect()
}
