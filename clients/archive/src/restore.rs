//! Restores a backup into a new cluster.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_client::{Admin, v1};

use crate::listing::find;
use crate::manifest::ShardFiles;
use crate::verify::read;
use crate::{Error, Manifest, SHARDS_AT_ONCE, Target, file};

/// Restores the named backup, or the newest one. Clients of the cluster see none of the data until
/// this returns. Calling it again resumes an interrupted restore.
///
/// # Errors
/// The cluster is not new or is incompatible with the backup, a file is corrupt, or the cluster or
/// target is unreachable.
pub async fn restore(
    admin: &Admin,
    target: &Target,
    name: Option<&str>,
) -> Result<(String, Manifest), Error> {
    let (name, manifest) = find(target, name).await?;
    let backup_id = id(&manifest.backup_id)
        .ok_or_else(|| Error::Damaged(vec![format!("{name}: invalid backup id")]))?;
    let shard_count = manifest.shards.iter().filter(|shard| shard.shard > 0).count();
    let request = v1::BeginRestoreRequest {
        backup_id: backup_id.clone(),
        shard_count: u32::try_from(shard_count).unwrap_or(u32::MAX),
        feature_level: manifest.feature_level,
    };
    let begun = admin.begin_restore(request).await?;
    let known: BTreeMap<u32, v1::RestoredShard> =
        begun.shards.into_iter().map(|shard| (shard.shard, shard)).collect();
    let way = Way { admin, target, name: &name, backup_id: &backup_id };
    let brought = stream::iter(&manifest.shards).map(|shard| {
        let known = known.get(&shard.shard).map_or(0, |known| known.parts);
        way.bring(shard, known)
    });
    brought.buffer_unordered(SHARDS_AT_ONCE).try_collect::<()>().await?;
    let shard = |shard: &ShardFiles| v1::RestoredShard {
        shard: shard.shard,
        parts: shard.parts(),
        finished: true,
    };
    let shards = manifest.shards.iter().map(shard).collect();
    admin.finish_restore(v1::FinishRestoreRequest { backup_id, shards }).await?;
    Ok((name, manifest))
}

/// Parses a 16-byte backup id from the manifest's 32 hexadecimal digits.
fn id(text: &str) -> Option<Bytes> {
    let number = u128::from_str_radix(text, 16).ok().filter(|_| text.len() == 32)?;
    Some(Bytes::copy_from_slice(&number.to_be_bytes()))
}

struct Way<'a> {
    admin: &'a Admin,
    target: &'a Target,
    name: &'a str,
    backup_id: &'a Bytes,
}

impl Way<'_> {
    /// Uploads the parts of a shard that the cluster has not restored yet.
    async fn bring(&self, shard: &ShardFiles, known: u64) -> Result<(), Error> {
        let mut first = 0;
        for (number, file) in shard.files.iter().enumerate() {
            let next = first + file.parts;
            if next > known {
                let path = file::path(self.name, shard.shard, number);
                let parts = read(self.target, path, file).await?;
                for (part, v1::BackupPart { rows, crc, .. }) in (first..).zip(parts) {
                    let backup_id = self.backup_id.clone();
                    let shard = shard.shard;
                    let request = v1::RestorePartRequest { backup_id, shard, part, rows, crc };
                    if part >= known {
                        self.admin.restore_part(request).await?;
                    }
                }
            }
            first = next;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_read_as_it_was_written() {
        let text = "000102030405060708090a0b0c0d0eff";
        let bytes = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 255];
        assert_eq!(id(text), Some(Bytes::copy_from_slice(&bytes)));
        assert_eq!((id(&text[1..]), id(&"x".repeat(32))), (None, None));
    }
}
