//! Writes the recovered rows in the format of `kontiki backup`.

use bytes::Bytes;
use kontiki_archive::{CreatedBackup, Target};
use kontiki_proto::v1::{BackupRow, BackupShard, BeginBackupResponse};
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::catalog::backup::export_row;
use kontiki_storage::engine::Row;
use kontiki_storage::id::ShardId;
use kontiki_storage::key;

use crate::directory::Directories;
use crate::repair::ClusterState;
use crate::state::ShardState;
use crate::{Error, clock};

pub(crate) async fn export(
    directories: &Directories,
    cluster: &ClusterState,
    target: &Target,
) -> Result<CreatedBackup, Error> {
    let backup_id: [u8; 16] = kontiki_encryption::random();
    let shards = 0..=cluster.shard_count();
    let header = BeginBackupResponse {
        backup_id: Bytes::copy_from_slice(&backup_id),
        cluster_id: directories.cluster_id.clone(),
        // With the current time, `restore` selects this backup and not an earlier attempt.
        time_ms: clock::now_ms(),
        feature_level: feature_level(cluster).0,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        paused_ms: 0,
        shards: shards.map(|shard| BackupShard { shard, node_id: 0 }).collect(),
        ..Default::default()
    };
    let rows_of = |shard: u32| {
        cluster
            .state(ShardId(shard))
            .into_iter()
            .flat_map(move |state| state.rows().map(move |row| backup_row(directories, state, row)))
    };
    kontiki_archive::assemble(target, &header, rows_of).await
}

/// Returns the level that a cluster needs to restore the backup.
pub(crate) fn feature_level(cluster: &ClusterState) -> FeatureLevel {
    // A shard can reach a level before or after this copy of the catalog and the other shards.
    let states = (0..=cluster.shard_count()).filter_map(|shard| cluster.state(ShardId(shard)));
    let levels = states.filter_map(|state| match state.needs_sparing() {
        true => Some(FeatureLevel::SPARING_RAISES),
        false => state.machine.feature_level(),
    });
    // Repairs can leave rows that the directories' own level lacks, such as gaps in a log.
    levels.fold(FeatureLevel::FLOOR, FeatureLevel::max)
}

fn backup_row(
    directories: &Directories,
    state: &ShardState,
    row: Result<Row, kontiki_storage::Error>,
) -> Result<BackupRow, Error> {
    let (row_key, mut value) = row?;
    let payload = directories.payload(state, &row_key, &value)?;
    let key = Bytes::copy_from_slice(key::strip_space(&row_key));
    if let Some(catalog) = state.machine.catalog() {
        let cluster = catalog.cluster().expect("the repair creates a missing cluster row");
        export_row(cluster, &key, &mut value, false)?;
    }
    Ok(BackupRow { key, value, payload })
}
