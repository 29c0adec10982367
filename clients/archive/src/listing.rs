//! Lists the backups in a target and selects one. A corrupt backup is never skipped in favor of an
//! older one: restoring the older one would silently lose everything in between.

use futures_util::stream::{self, StreamExt as _};

use crate::create::moment;
use crate::manifest::path;
use crate::{Error, Manifest, Target};

/// Number of manifests that are read concurrently.
const AT_ONCE: usize = 8;
/// Exists in the root of many file systems, where only root can read it.
const LOST_AND_FOUND: &str = "lost+found";

/// A directory in a target, which may or may not hold a complete backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// Name of the directory.
    pub name: String,
    /// State of the backup in the directory.
    pub state: State,
}

/// State of a backup, judged by its manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum State {
    /// The manifest is valid. The other files have not been checked.
    Complete(Manifest),
    /// The manifest is missing: the backup is in progress or was interrupted, or the directory is
    /// not a backup.
    Incomplete,
    /// The manifest is invalid or unreadable. Holds the reason.
    Damaged(String),
}

/// The newest complete backup, which is used when the user names none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Newest {
    /// Name of the backup.
    pub name: String,
    /// Manifest of the backup.
    pub manifest: Manifest,
    /// Later backups without a manifest. An interrupted backup looks the same as one whose manifest
    /// was deleted, so callers should warn the user.
    pub incomplete: Vec<String>,
}

impl Listed {
    /// Returns the timestamp prefix of the name, if the name has the format that `create` uses.
    fn named_time(&self) -> Option<&str> {
        let time = self.name.get(..16)?;
        let fits = |(at, byte): (usize, u8)| match at {
            8 => byte == b'T',
            15 => byte == b'Z',
            _ => byte.is_ascii_digit(),
        };
        time.bytes().enumerate().all(fits).then_some(time)
    }

    /// Returns the sort key. Names only have whole seconds and directories can be renamed, so the
    /// manifest's time is used. Without a manifest, the latest possible time is assumed.
    fn order(&self) -> (String, i64) {
        match &self.state {
            State::Complete(manifest) => (moment(manifest.time_ms), manifest.time_ms),
            State::Incomplete | State::Damaged(_) => {
                (self.named_time().unwrap_or("~").to_owned(), i64::MAX)
            }
        }
    }
}

async fn look(target: &Target, name: String) -> Listed {
    let state = match target.get(&path(&name)).await {
        Ok(None) => State::Incomplete,
        Ok(Some(bytes)) => Manifest::read(&bytes).map_or_else(State::Damaged, State::Complete),
        Err(error) => State::Damaged(format!("read failed: {error}")),
    };
    Listed { name, state }
}

/// Lists all backups in a target, oldest first, including incomplete and corrupt ones.
///
/// # Errors
/// The target can't be listed.
pub async fn list(target: &Target) -> Result<Vec<Listed>, Error> {
    let names = target.folders().await?.into_iter().filter(|name| name != LOST_AND_FOUND);
    let looked = stream::iter(names).map(|name| look(target, name));
    let mut all: Vec<Listed> = looked.buffered(AT_ONCE).collect().await;
    all.sort_by_cached_key(Listed::order);
    Ok(all)
}

/// Returns the newest backup that has a manifest.
///
/// # Errors
/// No such backup exists, its manifest is corrupt, or the target can't be listed.
pub async fn newest(target: &Target) -> Result<Newest, Error> {
    let mut all = list(target).await?;
    let mut incomplete = Vec::new();
    while let Some(last) = all.pop() {
        let is_named_as_backup = last.named_time().is_some();
        let Listed { name, state } = last;
        match state {
            State::Complete(manifest) => return Ok(Newest { name, manifest, incomplete }),
            State::Incomplete => incomplete.extend(is_named_as_backup.then_some(name)),
            State::Damaged(why) => {
                let older = all.iter().rfind(|one| matches!(one.state, State::Complete(_)));
                let advice = match older {
                    Some(Listed { name, .. }) => {
                        format!("to use an older backup, pass --backup {name}")
                    }
                    None => "no older backup exists to select with --backup".to_owned(),
                };
                return Err(Error::Damaged(vec![format!("{}: {why}", path(&name)), advice]));
            }
        }
    }
    Err(Error::NotFound(format!("{target} has no backups")))
}

/// Returns the named backup, or the newest one if `name` is `None`.
pub(crate) async fn find(target: &Target, name: Option<&str>) -> Result<(String, Manifest), Error> {
    let Some(name) = name else {
        return newest(target).await.map(|newest| (newest.name, newest.manifest));
    };
    match look(target, name.to_owned()).await.state {
        State::Complete(manifest) => Ok((name.to_owned(), manifest)),
        State::Damaged(why) => Err(Error::Damaged(vec![format!("{}: {why}", path(name))])),
        State::Incomplete => {
            let text = format!("{target} has no complete backup {name}; run `kontiki backup list`");
            Err(Error::NotFound(text))
        }
    }
}

#[cfg(test)]
#[path = "listing_test.rs"]
mod tests;
