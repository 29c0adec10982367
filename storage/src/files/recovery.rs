//! Recovers the existing segments when the directory is opened.
//!
//! After a crash, the newest segment files may end with unused space or a partial write. New
//! payloads go to a new segment. Only space that was never written is truncated, because data after
//! a corrupt spot may still be in use.

use std::io::{self, IoSlice};

use kontiki_encryption::PayloadCipher;
use rustix::io::Errno;

use super::directory::{self, Directory};
use super::format::{self, FILE_HEADER_BYTES, FRAME_HEADER_BYTES};
use super::system::{File, Mode};
use crate::error::{Error, UNREADABLE_ERRNOS};
use crate::id::SegmentId;
use crate::journaled::AppendedPayload;
use crate::mutant::{self, Mutant};

/// Number of bytes per read when checking for trailing zeros.
const CHUNK_BYTES: usize = 64 << 10;

/// A segment that existed when the directory was opened.
#[derive(Debug)]
pub struct RecoveredSegment {
    /// Id of the segment.
    pub id: SegmentId,
    /// File size in bytes.
    pub bytes: u64,
    /// Description of the corruption, if the whole segment is unusable.
    pub corruption: Option<String>,
}

/// Writes journaled payloads back into their segments, which may be torn, short or missing.
pub fn restore(directory: &Directory, journaled: &[AppendedPayload]) -> Result<(), Error> {
    for payloads in journaled.chunk_by(|a, b| a.location.segment == b.location.segment) {
        let id = payloads[0].location.segment;
        restore_segment(directory, id, payloads).map_err(|error| {
            if Errno::from_io_error(&error).is_some_and(directory::is_full) {
                return directory.full_error();
            }
            Error::io(format!("restoring payloads in {}", directory.path(id).display()), error)
        })?;
    }
    if journaled.is_empty() { Ok(()) } else { directory.sync() }
}

/// Also writes the frames that look intact: after a failed sync, the page cache can have bytes that
/// the disk lacks, and that the kernel would not write again.
fn restore_segment(
    directory: &Directory,
    id: SegmentId,
    payloads: &[AppendedPayload],
) -> io::Result<()> {
    let opened = directory.system.open(id, Mode::Create);
    let Some(file) = unless_damaged(id, opened)? else { return Ok(()) };
    let write = |bytes: &[u8], offset| {
        unless_damaged(id, file.write(&mut [IoSlice::new(bytes)], offset).map_err(Into::into))
    };
    write(&format::file_header(id, directory.key()), 0)?;
    let cipher = directory.key().map(|key| PayloadCipher::new(key, id.0));
    let mut frame = Vec::new();
    for AppendedPayload { location, shard, bytes } in payloads {
        frame.clear();
        if let Some(cipher) = &cipher {
            format::seal_frame(cipher, location, *shard, bytes, &mut frame);
        } else {
            frame.extend(format::frame_header(location, *shard));
            frame.extend_from_slice(bytes);
        }
        if mutant::is(Mutant::TrustTornFrame)
            && let Ok(stored) = file.read(frame.len(), location.offset.into())
            && stored.starts_with(&frame[..FRAME_HEADER_BYTES])
        {
            frame = stored;
        }
        write(&frame, location.offset.into())?;
    }
    Ok(file.sync()?)
}

/// A write of part of a page reads it first. A bad sector there must not prevent every start: its
/// payload is repaired like any other damaged one.
fn unless_damaged<T>(segment: SegmentId, result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error)
            if Errno::from_io_error(&error).is_some_and(|it| UNREADABLE_ERRNOS.contains(&it)) =>
        {
            tracing::error!(%segment, %error, "failed to restore a journaled payload");
            Ok(None)
        }
        other => other.map(Some),
    }
}

/// Inspects and trims a segment. Returns `None` if it held no payloads and was removed.
pub fn recover(
    directory: &Directory,
    id: SegmentId,
    journaled: &[AppendedPayload],
) -> Result<Option<RecoveredSegment>, Error> {
    // A restored frame can follow a lost one, and end in zeros that are stored as a hole.
    let count = journaled.partition_point(|it| it.location.segment <= id);
    let last = journaled[..count].last().filter(|it| it.location.segment == id);
    let restored = last.map_or(0, |it| {
        u64::from(it.location.offset)
            + format::frame_bytes(it.bytes.len(), directory.is_encrypted())
    });
    match inspect(directory, id, restored) {
        // Keep the segment: the read error may be transient, and later reads verify their own
        // checksums.
        Err(error) if error.is_unreadable() => {
            tracing::error!(%error, "failed to read segment");
            let bytes = directory.system.length(id).map_err(|_| error)?;
            Ok(Some(RecoveredSegment { id, bytes, corruption: None }))
        }
        found => found,
    }
}

fn inspect(
    directory: &Directory,
    id: SegmentId,
    restored: u64,
) -> Result<Option<RecoveredSegment>, Error> {
    let path = directory.path(id);
    let error = |e| Error::unreadable(path.display().to_string(), e);
    let file = directory.system.open(id, Mode::ReadWrite).map_err(error)?;
    let length = file.status().map_err(error)?.length;
    let written = file.written_end(length).map_err(|e| error(e.into()))?;
    if written == 0 {
        directory.remove(id)?;
        return Ok(None);
    }
    let header = file.read(FILE_HEADER_BYTES, 0).map_err(|e| error(e.into()))?;
    if let Err(why) = format::check_file_header(&header, id, directory.key()) {
        tracing::error!(file = %path.display(), why, "invalid segment header");
        return Ok(Some(RecoveredSegment { id, bytes: length, corruption: Some(why) }));
    }
    let used = match used_end(&*file, id, written, length) {
        Ok(used) => used.max(restored.min(length)),
        Err(errno) => {
            tracing::error!(file = %path.display(), %errno, "failed to read segment to its end");
            return Ok(Some(RecoveredSegment { id, bytes: length, corruption: None }));
        }
    };
    if used == FILE_HEADER_BYTES as u64 {
        directory.remove(id)?;
        return Ok(None);
    }
    if used < length {
        file.truncate(used)
            .map_err(|e| Error::io(format!("truncating {}", path.display()), e.into()))?;
    }
    Ok(Some(RecoveredSegment { id, bytes: used, corruption: None }))
}

/// Returns the length to keep of a segment file: up to its last valid frame if only zeros follow,
/// and otherwise `written`.
fn used_end(file: &dyn File, id: SegmentId, written: u64, length: u64) -> Result<u64, Errno> {
    if written == length {
        // The file has no unused space: it was closed normally, or preallocation is off.
        return Ok(length);
    }
    let last = frames_end(file, id, length)?;
    let mut at = last;
    while at < written {
        let chunk = file.read(CHUNK_BYTES, at)?;
        if chunk.is_empty() {
            break;
        }
        if chunk.iter().any(|byte| *byte != 0) {
            return Ok(written);
        }
        at += chunk.len() as u64;
    }
    Ok(last)
}

/// Walks the frames (stored payloads) of a segment file, and returns the offset at which the valid
/// ones end.
fn frames_end(file: &dyn File, segment: SegmentId, length: u64) -> Result<u64, Errno> {
    let mut end = FILE_HEADER_BYTES as u64;
    while let Ok(offset) = u32::try_from(end) {
        let header = file.read(FRAME_HEADER_BYTES, end)?;
        let Some((at, _)) = format::decode_frame_header(&header, segment, offset) else { break };
        let next = end + FRAME_HEADER_BYTES as u64 + u64::from(at.length);
        if next > length {
            break;
        }
        end = next;
    }
    Ok(end)
}
