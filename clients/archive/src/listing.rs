//! The backups in a target, and the choice of one. A damaged backup is never skipped in favour of
//! an older one: restoring that would silently lose everything in between.

use futures_util::stream::{self, StreamExt as _};

use crate::create::moment;
use crate::manifest::path;
use crate::{Error, Manifest, Target};

/// Manifests that are read at once.
const AT_ONCE: usize = 8;
/// Exists in the root of many file systems, where only root can read it.
const LOST_AND_FOUND: &str = "lost+found";

/// A folder in a target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// Its name.
    pub name: String,
    /// Whether it is a backup.
    pub state: State,
}

/// See [`Listed`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum State {
    /// Its manifest is valid. The other files have not been read.
    Complete(Manifest),
    /// It has no manifest: it was interrupted, is being made, or is not a backup.
    Incomplete,
    /// Its manifest is invalid or can't be read, for this reason.
    Damaged(String),
}

/// The backup that is used when none is named.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Newest {
    /// Its name.
    pub name: String,
    /// Its manifest.
    pub manifest: Manifest,
    /// Later backups without a manifest. One that was interrupted looks the same as one whose
    /// manifest was deleted, so the user should be told.
    pub incomplete: Vec<String>,
}

impl Listed {
    /// The time at the start of a name that `create` has given.
    fn named_time(&self) -> Option<&str> {
        let time = self.name.get(..16)?;
        let fits = |(at, byte): (usize, u8)| match at {
            8 => byte == b'T',
            15 => byte == b'Z',
            _ => byte.is_ascii_digit(),
        };
        time.bytes().enumerate().all(fits).then_some(time)
    }

    /// Names only have whole seconds, and folders can be renamed, so the manifest's time counts.
    /// Without a manifest, the latest possible time is assumed.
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
        Err(error) => State::Damaged(format!("it can't be read: {error}")),
    };
    Listed { name, state }
}

/// All backups of a target, the oldest first, including incomplete and damaged ones.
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

/// The newest backup that has a manifest.
///
/// # Errors
/// There is none, its manifest is damaged, or the target can't be listed.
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
                        format!("to use an older backup, name it: --backup {name}")
                    }
                    None => "there is no older backup to choose with --backup".to_owned(),
                };
                return Err(Error::Damaged(vec![format!("{}: {why}", path(&name)), advice]));
            }
        }
    }
    Err(Error::NotFound(format!("{target} has no backup")))
}

/// The backup of this name, or the newest one.
pub(crate) async fn find(target: &Target, name: Option<&str>) -> Result<(String, Manifest), Error> {
    let Some(name) = name else {
        return newest(target).await.map(|newest| (newest.name, newest.manifest));
    };
    match look(target, name.to_owned()).await.state {
        State::Complete(manifest) => Ok((name.to_owned(), manifest)),
        State::Damaged(why) => Err(Error::Damaged(vec![format!("{}: {why}", path(name))])),
        State::Incomplete => {
            let text = format!("{target} has no complete backup {name}: `kontiki backup list`");
            Err(Error::NotFound(text))
        }
    }
}

#[cfg(test)]
#[path = "listing_test.rs"]
mod tests;
