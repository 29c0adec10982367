//! Opens a backup for `verify` and `restore`: authenticates its manifest, and reads its files.

use std::collections::BTreeMap;

use kontiki_client::v1::BackupPart;
use kontiki_encryption::Key;

use crate::listing::find;
use crate::manifest::File;
use crate::{BackupState, Error, Manifest, Target, file, list};

/// A backup whose manifest fits the target's keys.
pub(crate) struct Reader<'a> {
    target: &'a Target,
    pub name: String,
    pub manifest: Manifest,
    key: Option<&'a Key>,
    /// The current names of earlier backups that were renamed, by their original names.
    renamed: BTreeMap<String, String>,
}

impl<'a> Reader<'a> {
    /// Opens the named backup, or the newest one.
    pub(crate) async fn open(target: &'a Target, name: Option<&str>) -> Result<Self, Error> {
        let (name, manifest) = find(target, name).await?;
        let key = select_key(target, &name, &manifest)?;
        let mut renamed = BTreeMap::new();
        if manifest.set.is_some() {
            let all = list(target).await?;
            for backup in &all {
                let BackupState::Complete(other) = &backup.state else { continue };
                let original = other.original_name();
                if !all.iter().any(|it| it.name == original) {
                    renamed.insert(original, backup.name.clone());
                }
            }
        }
        Ok(Self { target, name, manifest, key, renamed })
    }

    /// Downloads, verifies and decodes the file that the manifest lists at `path`.
    pub(crate) async fn read(&self, path: &str, file: &File) -> Result<Vec<BackupPart>, Error> {
        let moved = path.split_once('/').filter(|_| file.reused.is_some());
        let moved = moved.and_then(|(it, rest)| Some(format!("{}/{rest}", self.renamed.get(it)?)));
        read_file(self.target, moved.as_deref().unwrap_or(path), file, self.key).await
    }
}

/// Returns the backup's key, with which [`find`] has authenticated the manifest.
fn select_key<'a>(
    target: &'a Target,
    name: &str,
    manifest: &Manifest,
) -> Result<Option<&'a Key>, Error> {
    let Some(id) = &manifest.key_id else {
        if target.keys.is_none() || target.allows_unencrypted {
            return Ok(None);
        }
        return Err(Error::Key(format!(
            "backup {name} is not encrypted, so the key cannot show that it is genuine: if you \
             expect that, pass --allow-unencrypted"
        )));
    };
    let Some(key) = target.keys.as_ref().and_then(|keys| keys.find(id)) else {
        let given = target.keys.as_ref().map(|keys| format!(", not with {}", keys.ids()));
        return Err(Error::Key(format!(
            "backup {name} is encrypted with the key {id}{}: pass the file with that key as \
             --key-file",
            given.unwrap_or_default()
        )));
    };
    Ok(Some(key))
}

/// Downloads and verifies one backup file, and returns the batches of rows in it.
pub(crate) async fn read_file(
    target: &Target,
    path: &str,
    file: &File,
    key: Option<&Key>,
) -> Result<Vec<BackupPart>, Error> {
    let corrupt = |reason: String| Error::Corrupt(vec![format!("{path}: {reason}")]);
    let Some(packed) = target.get(path).await? else {
        return Err(corrupt("file is missing".to_owned()));
    };
    let (file, key) = (file.clone(), key.cloned());
    let unpack = move || file::unpack(packed, &file, key.as_ref());
    let unpacked = tokio::task::spawn_blocking(unpack).await;
    unpacked.unwrap_or_else(|error| Err(error.to_string())).map_err(corrupt)
}
