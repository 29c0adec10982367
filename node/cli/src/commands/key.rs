//! `kontiki key`: creates and extends the key files of data directories and backups.

use std::path::PathBuf;

use clap::Subcommand;
use kontiki_encryption::{Key, KeyFile, KeyFileError};
use serde_json::json;

use super::{CommandError, Globals, output};

/// Subcommands of `kontiki key`.
#[derive(Debug, Subcommand)]
pub enum KeyCommand {
    /// Create a key file with a new random key
    ///
    /// Keep a copy in a safe place: without the key, encrypted data and backups cannot be read.
    Generate {
        /// The file to create; it must not exist [default: print the key file]
        file: Option<PathBuf>,
    },
    /// Put a new key before those of a key file
    ///
    /// Nodes use the new key after a restart, and backups from the next one on. Remove an old key
    /// only when `kontiki cluster describe` and `kontiki backup list` no longer show its id.
    Rotate {
        /// The key file
        file: PathBuf,
    },
}

/// Runs a `kontiki key` subcommand.
pub fn run(command: KeyCommand, globals: &Globals) -> Result<(), CommandError> {
    let (keys, file) = match command {
        KeyCommand::Generate { file: None } => {
            return KeyFile::text(&Key::generate()).lines().try_for_each(output::line);
        }
        KeyCommand::Generate { file: Some(file) } if file.exists() => {
            let advice = "to add a key to it, run `kontiki key rotate`";
            return Err(CommandError::conflict(format!("key file {file:?} exists: {advice}")));
        }
        KeyCommand::Generate { file: Some(file) } => (KeyFile::create(&file)?, file),
        KeyCommand::Rotate { file } => (KeyFile::rotate(&file)?, file),
    };
    let (id, file) = (keys.primary().id().to_string(), file.display().to_string());
    if globals.is_json() {
        return output::json(&json!({ "key_id": id, "file": file }));
    }
    output::line(&format!("Wrote key {id} to {file}; keep a copy in a safe place"))
}

/// Returns the keys of all files, in order; `None` without a file.
pub(super) fn load(files: &[PathBuf]) -> Result<Option<KeyFile>, CommandError> {
    let keys = files.iter().map(|file| KeyFile::load(file)).collect::<Result<Vec<_>, _>>()?;
    Ok(keys.into_iter().reduce(KeyFile::chain))
}

/// Like [`load`], for a command that encrypts with the first key.
pub(super) fn load_to_encrypt(files: &[PathBuf]) -> Result<Option<KeyFile>, CommandError> {
    let Some((first, others)) = files.split_first() else { return Ok(None) };
    let first = KeyFile::load_to_encrypt(first)?;
    Ok(Some(load(others)?.into_iter().fold(first, KeyFile::chain)))
}

impl From<KeyFileError> for CommandError {
    fn from(error: KeyFileError) -> Self {
        Self::usage(error.to_string())
    }
}
