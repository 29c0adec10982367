//! Restores a backup into a new cluster.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_client::{Admin, v1};

use crate::manifest::ShardFiles;
use crate::parts::PartReader;
use crate::reader::Reader;
use crate::{Error, Manifest, Progress, SHARD_CONCURRENCY, Target, file};

/// Restores the named backup. Clients of the cluster see none of the data until this returns.
/// Calling it again resumes an interrupted restore.
///
/// # Errors
/// The cluster is not new or is incompatible with the backup, the keys do not fit, a file is
/// corrupt, or the cluster or target is unreachable.
pub async fn restore(
    admin: &Admin,
    target: &Target,
    name: &str,
) -> Result<(String, Manifest), Error> {
    // Check the key first, because beginning the restore ties the cluster to this backup.
    let reader = Reader::open(target, Some(name)).await?;
    let (name, manifest, progress) = (&reader.name, &reader.manifest, target.progress());
    progress.total_bytes.store(manifest.bytes(), Ordering::Relaxed);
    for shard in &manifest.shards {
        if let Some(index) = &shard.index {
            // Only a composed shard needs its index, but any change of an encrypted backup must be
            // reported.
            if manifest.key_id.is_some() || shard.composed.is_some() {
                reader.read(&file::index_path(name, shard.shard), index).await?;
            }
            progress.bytes.fetch_add(index.bytes, Ordering::Relaxed);
        }
    }
    let backup_id = parse_backup_id(&manifest.backup_id)
        .ok_or_else(|| Error::Corrupt(vec![format!("{name}: invalid backup id")]))?;
    let shard_count = manifest.shards.iter().filter(|shard| shard.shard > 0).count();
    let request = v1::BeginRestoreRequest {
        backup_id: backup_id.clone(),
        shard_count: u32::try_from(shard_count).unwrap_or(u32::MAX),
        feature_level: manifest.feature_level,
    };
    crate::floor::require(admin).await?;
    let response = admin.begin_restore(request).await?;
    let restored: BTreeMap<u32, v1::RestoredShard> =
        response.shards.into_iter().map(|shard| (shard.shard, shard)).collect();
    let restorer = ShardRestorer { admin, reader: &reader, progress, backup_id: &backup_id };
    let uploads = stream::iter(&manifest.shards).map(|shard| {
        let restored = restored.get(&shard.shard).map_or(0, |restored| restored.parts);
        restorer.upload(shard, restored)
    });
    uploads.buffer_unordered(SHARD_CONCURRENCY).try_collect::<()>().await?;
    let shard = |shard: &ShardFiles| v1::RestoredShard {
        shard: shard.shard,
        parts: shard.parts(),
        finished: true,
    };
    let shards = manifest.shards.iter().map(shard).collect();
    admin.finish_restore(v1::FinishRestoreRequest { backup_id, shards }).await?;
    Ok((reader.name, reader.manifest))
}

/// Parses a 16-byte backup id from the manifest's 32 hexadecimal digits.
pub(crate) fn parse_backup_id(text: &str) -> Option<Bytes> {
    let number = u128::from_str_radix(text, 16).ok().filter(|_| text.len() == 32)?;
    Some(Bytes::copy_from_slice(&number.to_be_bytes()))
}

struct ShardRestorer<'a> {
    admin: &'a Admin,
    reader: &'a Reader<'a>,
    progress: &'a Progress,
    backup_id: &'a Bytes,
}

impl ShardRestorer<'_> {
    /// Uploads the parts of a shard that the cluster has not restored yet.
    async fn upload(&self, shard: &ShardFiles, restored: u64) -> Result<(), Error> {
        let mut parts = PartReader::open(self.reader, shard).await?;
        let (count, mut bytes_left) = (shard.parts(), parts.bytes());
        for part in 0..count {
            if part >= restored {
                let v1::BackupPart { rows, crc, .. } = parts.read(part as usize).await?;
                let (backup_id, shard) = (self.backup_id.clone(), shard.shard);
                let request = v1::RestorePartRequest { backup_id, shard, part, rows, crc };
                self.admin.restore_part(request).await?;
            }
            let bytes = bytes_left / (count - part);
            bytes_left -= bytes;
            self.progress.bytes.fetch_add(bytes, Ordering::Relaxed);
        }
        if self.reader.manifest.key_id.is_some() {
            parts.verify_unused().await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_ids_are_parsed_from_hex() {
        let text = "000102030405060708090a0b0c0d0eff";
        let bytes = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 255];
        assert_eq!(parse_backup_id(text), Some(Bytes::copy_from_slice(&bytes)));
        assert_eq!((parse_backup_id(&text[1..]), parse_backup_id(&"x".repeat(32))), (None, None));
    }
}
