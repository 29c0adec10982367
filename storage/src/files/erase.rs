//! Overwrites unused payloads with zeros, in place.
//!
//! Frame headers stay, so that recovery still finds the end of the file. A block that is shared
//! with a live payload is rewritten with the same live bytes, as it is by an append.

use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;

use super::format::{self, FILE_HEADER_BYTES, FRAME_HEADER_BYTES};
use super::system::{File, Mode};
use super::{Files, directory};
use crate::error::Error;
use crate::id::SegmentId;
use crate::payload::PayloadLocation;

/// Number of bytes per read and write.
const CHUNK_BYTES: usize = 256 << 10;

/// Bytes written between two syncs. A large sync would delay those of the Raft logs.
const SYNC_BYTES: u64 = 2 << 20;

/// Returns the non-empty byte ranges before `end` that the frames of `live` do not cover.
fn gaps(live: &[PayloadLocation], end: u64, is_encrypted: bool) -> Vec<Range<u64>> {
    assert!(live.is_sorted(), "an unsorted payload would be erased");
    let (mut gaps, mut from) = (Vec::new(), FILE_HEADER_BYTES as u64);
    for at in live {
        let start = u64::from(at.offset);
        gaps.push(from..start.min(end));
        from = from.max(start + format::frame_bytes(at.length as usize, is_encrypted));
    }
    gaps.push(from..end);
    gaps.retain(|gap| !gap.is_empty());
    gaps
}

/// A segment file that is being erased.
struct Target<'a> {
    files: &'a Files,
    segment: SegmentId,
    file: Arc<dyn File>,
    written: u64,
    unsynced: u64,
}

impl Files {
    pub(super) fn erase_blocking(
        &self,
        segment: SegmentId,
        end: u64,
        live: &[PayloadLocation],
    ) -> Result<u64, Error> {
        self.check_not_poisoned()?;
        let gaps = gaps(live, end, self.directory.is_encrypted());
        if gaps.is_empty() {
            return Ok(0);
        }
        let mut target = Target::open(self, segment)?;
        for gap in gaps {
            target.erase_frames(gap)?;
        }
        // Sync even without a write: the zeros of a killed process may not be durable yet.
        target.sync()?;
        Ok(target.written)
    }
}

impl<'a> Target<'a> {
    fn open(files: &'a Files, segment: SegmentId) -> Result<Self, Error> {
        let path = files.directory.path(segment);
        let failed = |e| Error::io(format!("erasing in {}", path.display()), e);
        let file = files.directory.system.open(segment, Mode::ReadWrite).map_err(failed)?;
        // A copy made with `cp -l` may still refer to the payloads.
        if file.status().map_err(failed)?.links > 1 {
            return Err(failed(std::io::Error::other("the file has another hard link; remove it")));
        }
        // After a failed sync in an earlier process, the kernel may keep zeros cached without ever
        // writing them. The payloads would look erased.
        if files.inherited.lock().remove(&segment) {
            file.evict(&(0..u32::MAX.into()));
        }
        let target = Self { files, segment, file, written: 0, unsynced: 0 };
        format::check_file_header(
            &target.read(FILE_HEADER_BYTES, 0)?,
            segment,
            files.directory.key(),
        )
        .map_err(|reason| Error::corrupt(target.name(), reason))?;
        Ok(target)
    }

    fn name(&self) -> String {
        self.files.directory.path(self.segment).display().to_string()
    }

    fn read(&self, length: usize, offset: u64) -> Result<Vec<u8>, Error> {
        self.file.read(length, offset).map_err(|errno| Error::unreadable(self.name(), errno.into()))
    }

    fn erase_frames(&mut self, mut gap: Range<u64>) -> Result<(), Error> {
        while !gap.is_empty() {
            let header = self.read(FRAME_HEADER_BYTES, gap.start)?;
            let decode = |offset| format::decode_frame_header(&header, self.segment, offset);
            let payload = match u32::try_from(gap.start).ok().and_then(decode) {
                Some((at, _)) => {
                    let start = gap.start + FRAME_HEADER_BYTES as u64;
                    start..gap.end.min(start + u64::from(at.length))
                }
                // After a torn or corrupt header, the start of the next frame is unknown.
                None => gap.clone(),
            };
            gap.start = payload.end;
            self.zero(payload)?;
        }
        Ok(())
    }

    /// Overwrites the chunks of `range` that are not zero yet.
    fn zero(&mut self, range: Range<u64>) -> Result<(), Error> {
        for offset in range.clone().step_by(CHUNK_BYTES) {
            let length = (range.end - offset).min(CHUNK_BYTES as u64) as usize;
            let mut chunk = self.read(length, offset)?;
            if chunk.iter().any(|byte| *byte != 0) {
                chunk.fill(0);
                self.write(&chunk, offset)?;
            }
        }
        Ok(())
    }

    fn write(&mut self, bytes: &[u8], offset: u64) -> Result<(), Error> {
        if self.unsynced == 0 {
            // A copy-on-write file system needs new blocks, and may report a full disk only by
            // failing the sync.
            self.files.directory.check_space(SYNC_BYTES)?;
        }
        self.file.write(&mut [IoSlice::new(bytes)], offset).map_err(|errno| {
            if directory::is_full(errno) {
                return self.files.directory.full_error();
            }
            Error::io(format!("erasing in {}", self.name()), errno.into())
        })?;
        self.written += bytes.len() as u64;
        self.unsynced += bytes.len() as u64;
        if self.unsynced >= SYNC_BYTES { self.sync() } else { Ok(()) }
    }

    fn sync(&mut self) -> Result<(), Error> {
        self.unsynced = 0;
        self.file.sync().map_err(|errno| {
            self.files.poison_with(Error::io(format!("syncing {}", self.name()), errno.into()))
        })
    }
}
