//! Restores a cluster as a standby: two links race to apply two backups, and then it is promoted.
//! The checks of a restore require that the result equals the second backup.

use bytes::Bytes;
use futures_util::future::try_join;
use kontiki_client::{Admin, Error, v1};

use super::restore::Backup;
use super::retry;

pub(super) async fn restore(admin: &Admin, first: &Backup, second: &Backup) -> Result<(), String> {
    let link = async || {
        retry("first backup", async || apply(admin, None, first).await).await?;
        retry("second backup", async || apply(admin, Some(first), second).await).await?;
        retry("promotion", async || admin.finish_restore(finish(second)).await).await
    };
    try_join(Box::pin(link()), Box::pin(link())).await.map(drop)
}

/// Takes one of the primary's steps of a planned switch, twice at once.
pub(super) async fn switch(
    admin: &Admin,
    primary: &str,
    number: u64,
    step: v1::SwitchStep,
) -> Result<(), String> {
    let mut request = v1::SwitchPrimaryRequest::default();
    (request.step, request.number) = (step.into(), number);
    // The standby does not exist yet, because it will use the primary's hosts.
    (request.primary_id, request.standby_id) = (primary.to_owned(), "standby".to_owned());
    let command =
        async || retry("switch", async || admin.switch_primary(request.clone()).await).await;
    try_join(Box::pin(command()), Box::pin(command())).await.map(drop)
}

fn finish(Backup { begun, shards }: &Backup) -> v1::FinishRestoreRequest {
    let shards = shards.iter().map(|(shard, parts)| v1::RestoredShard {
        shard: *shard,
        parts: parts.len().max(1) as u64,
        finished: false,
    });
    v1::FinishRestoreRequest { backup_id: begun.backup_id.clone(), shards: shards.collect() }
}

/// Replaces all ranges, unless the other link has completed the backup.
async fn apply(admin: &Admin, base: Option<&Backup>, backup: &Backup) -> Result<(), Error> {
    let Backup { begun, shards } = backup;
    let state = admin.describe_standby(v1::DescribeStandbyRequest::default()).await?;
    if state.complete_ms >= Some(begun.time_ms) {
        return Ok(());
    }
    let mut next = v1::StandbyBackup::default();
    (next.backup_id, next.time_ms) = (begun.backup_id.clone(), begun.time_ms);
    next.cluster_id.clone_from(&begun.cluster_id);
    next.shard_count = u32::try_from(shards.len() - 1).expect("the shard count fits in u32");
    next.base_id = base.map(|it| it.begun.backup_id.clone()).unwrap_or_default();
    let mut follow = v1::FollowBackupRequest::default();
    (follow.backup, follow.feature_level) = (Some(next), begun.feature_level);
    admin.follow_backup(follow).await?;
    for (shard, parts) in shards {
        let mut after = Bytes::new();
        // An empty shard has one empty range.
        for number in 0..parts.len().max(1) {
            let v1::BackupPart { rows, crc, .. } = parts.get(number).cloned().unwrap_or_default();
            let last = rows.last().filter(|_| *shard > 0 && number + 1 < parts.len());
            let mut request = v1::ReplaceRangeRequest {
                last_key: last.map(|row| row.key.clone()).unwrap_or_default(),
                ..Default::default()
            };
            request.after = std::mem::replace(&mut after, request.last_key.clone());
            let (backup_id, shard, part) = (begun.backup_id.clone(), *shard, number as u64);
            request.part = Some(v1::RestorePartRequest { backup_id, shard, part, rows, crc });
            admin.replace_range(request).await?;
        }
    }
    admin.complete_backup(finish(backup)).await.map(drop)
}
