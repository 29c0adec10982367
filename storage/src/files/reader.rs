//! Reads payloads from the segment directory of a stopped node, without changing it.

use std::fs::File;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use kontiki_encryption::Key;
use rustix::fs::FlockOperation;

use super::directory::segment_path;
use super::format::{self, FRAME_HEADER_BYTES};
use super::system;
use crate::error::Error;
use crate::journaled::AppendedPayload;
use crate::payload::PayloadLocation;

/// Read-only access to a segment directory. No node can open the directory while it exists.
#[derive(Debug)]
pub struct SegmentReader {
    directory: PathBuf,
    key: Option<Key>,
    journaled: Vec<AppendedPayload>,
    _lock: File,
}

impl SegmentReader {
    /// Opens a directory and takes a shared lock on it. An encrypted one needs its `key`.
    ///
    /// # Errors
    /// The directory is missing or unreadable, or a node has it open.
    pub fn open(directory: &Path, key: Option<Key>) -> Result<Self, Error> {
        let shown = directory.display();
        let lock = File::open(directory).map_err(|e| Error::io(format!("opening {shown}"), e))?;
        rustix::fs::flock(&lock, FlockOperation::NonBlockingLockShared)
            .map_err(|e| Error::io(format!("locking {shown} (is a node using it?)"), e.into()))?;
        Ok(Self { directory: directory.to_owned(), key, journaled: Vec::new(), _lock: lock })
    }

    /// Adds the node's [journaled](crate::journaled::read) payloads, which its segments may lack.
    #[must_use]
    pub fn with_journaled(self, journaled: Vec<AppendedPayload>) -> Self {
        Self { journaled, ..self }
    }

    /// Reads a payload and verifies its checksum.
    ///
    /// # Errors
    /// The payload is corrupt, unreadable or missing.
    pub fn read(&self, at: PayloadLocation) -> Result<Bytes, Error> {
        if let Ok(index) = self.journaled.binary_search_by_key(&at, |it| it.location) {
            return Ok(self.journaled[index].bytes.clone());
        }
        let path = segment_path(&self.directory, at.segment);
        let what = || format!("payload at offset {} of {}", at.offset, path.display());
        let file = File::open(&path).map_err(|e| Error::unreadable(what(), e))?;
        read_payload(&file, at, self.key.as_ref(), what)
    }
}

/// Reads and verifies the frame of a payload. `what` names the payload in errors.
pub(super) fn read_payload(
    file: &dyn system::File,
    at: PayloadLocation,
    key: Option<&Key>,
    what: impl Fn() -> String,
) -> Result<Bytes, Error> {
    let length = format::frame_bytes(at.length as usize, key.is_some()) as usize;
    let frame =
        file.read(length, u64::from(at.offset)).map_err(|e| Error::unreadable(what(), e.into()))?;
    payload_of(frame, at, key).map_err(|reason| Error::corrupt(what(), reason))
}

/// Verifies a frame, and returns its payload. The error describes the problem.
pub(super) fn payload_of(
    mut frame: Vec<u8>,
    at: PayloadLocation,
    key: Option<&Key>,
) -> Result<Bytes, &'static str> {
    if (frame.len() as u64) < format::frame_bytes(at.length as usize, key.is_some()) {
        return Err("unexpected end of file");
    }
    format::open_frame(&mut frame, &at, key)?;
    Ok(Bytes::from(frame).slice(FRAME_HEADER_BYTES..FRAME_HEADER_BYTES + at.length as usize))
}
