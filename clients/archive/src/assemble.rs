//! Writes a backup from rows that the caller has read itself, instead of from a running cluster.

use kontiki_client::v1::{BackupPart, BackupRow, BeginBackupResponse};

use crate::create::CreatedBackup;
use crate::draft::Draft;
use crate::file::{self, FileBuilder, checksum};
use crate::manifest::ShardFiles;
use crate::writer::FILE_BYTES;
use crate::{Error, Target};

/// Size at which a part is closed. A restore proposes each part as one command.
const PART_BYTES: usize = 1 << 20;

/// Writes a backup with the id, time and shards of `header`. `rows_of` returns the rows of a shard
/// in key order. Reading them blocks the calling task.
///
/// # Errors
/// Reading a row failed, or the target cannot be written. The files are then deleted.
pub async fn assemble<E, R>(
    target: &Target,
    header: &BeginBackupResponse,
    rows_of: impl Fn(u32) -> R,
) -> Result<CreatedBackup, E>
where
    E: From<Error>,
    R: Iterator<Item = Result<BackupRow, E>>,
{
    let draft = Draft::begin(target, header, None).await?;
    let written = async {
        let mut shards = Vec::with_capacity(header.shards.len());
        for shard in header.shards.iter().map(|shard| shard.shard) {
            let (mut rows, mut files) = (rows_of(shard).fuse(), Vec::new());
            while let Some(builder) = next_file(&mut rows)? {
                let path = file::path(&draft.name, shard, files.len());
                files.push(draft.write(path, builder).await?);
            }
            shards.push(ShardFiles { shard, files, index: None, composed: None });
        }
        Ok::<_, E>(shards)
    };
    let shards = written.await;
    draft.finish(shards).await
}

/// Takes the rows of one file; `None` if none are left.
fn next_file<E>(
    all: &mut impl Iterator<Item = Result<BackupRow, E>>,
) -> Result<Option<FileBuilder>, E> {
    let mut builder = FileBuilder::default();
    while builder.len() < FILE_BYTES {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while bytes < PART_BYTES
            && let Some(row) = all.next().transpose()?
        {
            bytes += prost::Message::encoded_len(&row);
            rows.push(row);
        }
        if rows.is_empty() {
            break;
        }
        builder.push(&BackupPart { crc: checksum(&rows), rows, last: false, ..Default::default() });
    }
    Ok((builder.len() > 0).then_some(builder))
}

#[cfg(test)]
mod tests {
    use kontiki_client::v1::BackupShard;

    use super::*;

    #[tokio::test]
    async fn rows_are_split_into_parts_and_files_and_a_shard_may_be_empty() {
        let directory = tempfile::tempdir().unwrap();
        let target = Target::open(directory.path().to_str().unwrap(), false).unwrap();
        let shards = [0, 1].map(|shard| BackupShard { shard, node_id: 0 }).to_vec();
        let header =
            BeginBackupResponse { backup_id: vec![7; 16].into(), shards, ..Default::default() };
        let row = |number: u8| {
            let payload = Some(vec![number; PART_BYTES / 2].into());
            Ok::<_, Error>(BackupRow { key: vec![number].into(), payload, ..Default::default() })
        };
        let rows_of = |shard: u32| (0..if shard == 0 { 0 } else { 35 }).map(row);
        let created = assemble(&target, &header, rows_of).await.unwrap();
        let (_, manifest) = crate::verify(&target, Some(&created.name)).await.unwrap();
        let layout = manifest.shards.iter().map(|shard| (shard.files.len(), shard.parts()));
        assert_eq!((layout.collect::<Vec<_>>(), manifest.rows()), (vec![(0, 0), (2, 18)], 35));
    }
}
