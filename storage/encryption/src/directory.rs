//! The directory key, which encrypts all data of one node. The data directory holds two copies of
//! it, each encrypted with a master key, so that a rotation rewrites only these.
//!
//! ```text
//! [magic 8 = "KONTIKY1"][master key id 8][sealed directory key 80][CRC32C, big-endian]
//! ```
//!
//! The checksum distinguishes a damaged copy from a wrong master key.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use crate::key::{Key, KeyId, Purpose};
use crate::{KeyFile, durable};

/// The names of the copies. A directory with either of them is encrypted.
pub const FILES: [&str; 2] = ["directory-key.1", "directory-key.2"];

const MAGIC: [u8; 8] = *b"KONTIKY1";

/// The key of an encrypted data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirectoryKey {
    /// The key from which those of all files are derived.
    pub key: Key,
    /// The master key that decrypts it.
    pub master: KeyId,
}

/// The reason why the key of an encrypted directory is unavailable.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The directory is intact, but its master key was not given.
    #[error("data directory {path:?} is encrypted with the key {needed}, but {}", given(.ids))]
    WrongKey {
        /// The data directory.
        path: PathBuf,
        /// The id of its master key.
        needed: KeyId,
        /// The ids of the given keys, if there is a key file.
        ids: Option<String>,
    },
    /// Neither copy is intact.
    #[error("both copies of the directory key in {0:?} are damaged")]
    Corrupt(PathBuf),
    /// A copy cannot be read or written.
    #[error("{path:?}: {reason}")]
    Io {
        /// The copy.
        path: PathBuf,
        /// The underlying error.
        reason: io::Error,
    },
}

#[expect(clippy::ref_option, reason = "`thiserror` passes a reference to the field")]
fn given(ids: &Option<String>) -> String {
    ids.as_ref()
        .map_or("no key file is set".to_owned(), |ids| format!("the key file has only {ids}"))
}

fn encode(key: &Key, master: &Key) -> Vec<u8> {
    let mut sealed = key.0.to_vec();
    master.seal(Purpose::DirectoryKey, &mut sealed);
    let mut file = [&MAGIC[..], &master.id().0, &sealed].concat();
    file.extend(crc32c::crc32c(&file).to_be_bytes());
    file
}

/// Reads one copy; `None` if it does not exist.
fn read_copy(
    dir: &Path,
    name: &str,
    keys: Option<&KeyFile>,
) -> Result<Option<DirectoryKey>, Error> {
    let mut file = match fs::read(dir.join(name)) {
        Ok(file) => file,
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        Err(reason) => return Err(Error::Io { path: dir.join(name), reason }),
    };
    let corrupt = || Error::Corrupt(dir.to_owned());
    let (body, crc) = file.split_last_chunk_mut().ok_or_else(corrupt)?;
    if !body.starts_with(&MAGIC) || crc32c::crc32c(body) != u32::from_be_bytes(*crc) {
        return Err(corrupt());
    }
    let (id, sealed) = body[MAGIC.len()..].split_first_chunk_mut().ok_or_else(corrupt)?;
    let master = KeyId(*id);
    let Some(found) = keys.and_then(|keys| keys.find(&master.to_string())) else {
        let ids = keys.map(KeyFile::ids);
        return Err(Error::WrongKey { path: dir.to_owned(), needed: master, ids });
    };
    let key = found.open(Purpose::DirectoryKey, sealed).and_then(|key| key.try_into().ok());
    Ok(Some(DirectoryKey { key: Key(key.ok_or_else(corrupt)?), master }))
}

/// Returns the key of a data directory, or `None` if it is not encrypted. Changes nothing.
///
/// # Errors
/// The directory is encrypted, and `keys` decrypts neither copy.
pub fn read(dir: &Path, keys: Option<&KeyFile>) -> Result<Option<DirectoryKey>, Error> {
    let mut errors = Vec::new();
    for name in FILES {
        match read_copy(dir, name, keys) {
            Ok(Some(key)) => return Ok(Some(key)),
            Ok(None) => {}
            Err(error) => errors.push(error),
        }
    }
    // Report corruption last, because it makes an operator discard the directory.
    let rank = |error: &Error| match error {
        Error::WrongKey { .. } => 0,
        Error::Io { .. } => 1,
        Error::Corrupt(_) => 2,
    };
    errors.into_iter().min_by_key(rank).map_or(Ok(None), Err)
}

/// Like [`read`], for the node that has locked the directory. Creates a key if there is a key file
/// and the directory `is_empty`. Rewrites each copy that is damaged or has an older master key.
///
/// # Errors
/// As [`read`], or a new key cannot be stored.
pub fn open(
    dir: &Path,
    keys: Option<&KeyFile>,
    is_empty: bool,
) -> Result<Option<DirectoryKey>, Error> {
    let (found, Some(keys)) = (read(dir, keys)?, keys) else { return Ok(None) };
    let Some(key) = found.clone().map(|it| it.key).or_else(|| is_empty.then(Key::generate)) else {
        return Ok(None);
    };
    let current = DirectoryKey { key, master: keys.primary().id() };
    for name in FILES {
        if read_copy(dir, name, Some(keys)).is_ok_and(|copy| copy.as_ref() == Some(&current)) {
            continue;
        }
        let path = dir.join(name);
        match durable::replace(&path, &encode(&current.key, keys.primary())) {
            Ok(()) => {}
            // A node must be able to start on a full disk. It keeps reporting the old master key.
            Err(error) if found.is_some() => {
                tracing::warn!(?path, %error, "failed to rewrite the directory key");
                return Ok(found);
            }
            Err(reason) => return Err(Error::Io { path, reason }),
        }
    }
    Ok(Some(current))
}

#[cfg(test)]
mod tests;
