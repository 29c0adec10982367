//! Reads a whole backup and reports its corrupt files.

use std::sync::atomic::Ordering;

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};

use crate::reader::Reader;
use crate::{Error, Manifest, SHARD_CONCURRENCY, Target};

/// Reads and verifies every file that the named backup, or the newest one, needs.
///
/// # Errors
/// Files are corrupt or missing (the error lists all of them), the keys do not fit, or the target
/// can't be read.
pub async fn verify(target: &Target, name: Option<&str>) -> Result<(String, Manifest), Error> {
    let reader = Reader::open(target, name).await?;
    target.progress().total_bytes.store(reader.manifest.bytes(), Ordering::Relaxed);
    let read = stream::iter(reader.manifest.files(&reader.name)).map(|(path, file)| {
        let reader = &reader;
        async move {
            let read = reader.read(&path, file).await;
            target.progress().bytes.fetch_add(file.bytes, Ordering::Relaxed);
            match read {
                Ok(_) => Ok(Vec::new()),
                Err(Error::Corrupt(problems)) => Ok(problems),
                Err(other) => Err(other),
            }
        }
    });
    let corrupt: Vec<Vec<String>> = read.buffered(SHARD_CONCURRENCY).try_collect().await?;
    let corrupt: Vec<String> = corrupt.into_iter().flatten().collect();
    if corrupt.is_empty() {
        Ok((reader.name, reader.manifest))
    } else {
        Err(Error::Corrupt(corrupt))
    }
}
