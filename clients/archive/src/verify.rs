//! Reads a whole backup and reports its corrupt files.

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_client::v1::BackupPart;

use crate::listing::find;
use crate::manifest::File;
use crate::{Error, Manifest, SHARD_CONCURRENCY, Target, file};

/// Reads and verifies every file of the named backup, or of the newest one.
///
/// # Errors
/// Files are corrupt or missing (the error lists all of them), or the target can't be read.
pub async fn verify(target: &Target, name: Option<&str>) -> Result<(String, Manifest), Error> {
    let (name, manifest) = find(target, name).await?;
    let files = manifest.shards.iter().flat_map(|shard| {
        shard.files.iter().enumerate().map(|(number, file)| (shard.shard, number, file))
    });
    let read = stream::iter(files).map(|(shard, number, file)| {
        let path = file::path(&name, shard, number);
        async move {
            match read(target, path, file).await {
                Ok(_) => Ok(Vec::new()),
                Err(Error::Corrupt(problems)) => Ok(problems),
                Err(other) => Err(other),
            }
        }
    });
    let corrupt: Vec<Vec<String>> = read.buffered(SHARD_CONCURRENCY).try_collect().await?;
    let corrupt: Vec<String> = corrupt.into_iter().flatten().collect();
    if corrupt.is_empty() { Ok((name, manifest)) } else { Err(Error::Corrupt(corrupt)) }
}

/// Downloads and verifies one backup file, and returns the batches of rows in it.
pub(crate) async fn read(
    target: &Target,
    path: String,
    file: &File,
) -> Result<Vec<BackupPart>, Error> {
    let corrupt = |reason: String| Error::Corrupt(vec![format!("{path}: {reason}")]);
    let Some(packed) = target.get(&path).await? else {
        return Err(corrupt("file is missing".to_owned()));
    };
    let file = file.clone();
    let unpacked = tokio::task::spawn_blocking(move || file::unpack(&packed, &file)).await;
    unpacked.unwrap_or_else(|error| Err(error.to_string())).map_err(corrupt)
}
