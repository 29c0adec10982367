//! Appends payloads to the active segment.

use std::io::IoSlice;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_encryption::PayloadCipher;
use rustix::io::Errno;

use super::Options;
use super::directory::{self, Directory};
use super::format::{self, FILE_HEADER_BYTES};
use super::system::File;
use super::table::SegmentTable;
use crate::error::Error;
use crate::id::{SegmentId, ShardId};
use crate::payload::PayloadLocation;

/// The capacity that the buffer for encrypted frames keeps after a larger append.
const SEALED_BYTES_KEPT: usize = 4 << 20;

/// The segment that receives appends.
#[derive(Debug)]
struct ActiveSegment {
    id: SegmentId,
    file: Arc<dyn File>,
    end: u64,
    /// Size limit in bytes. A new segment file is started before this one would exceed it.
    limit: u64,
    /// Whether this segment file is already listed for the next sync.
    dirty: bool,
    cipher: Option<PayloadCipher>,
    /// The buffer in which frames are encrypted.
    sealed: Vec<u8>,
}

/// The files that the next sync must make durable.
#[derive(Debug, Default)]
pub struct UnsyncedFiles {
    /// Files with unsynced payloads, oldest first.
    pub files: Vec<(SegmentId, Arc<dyn File>)>,
    /// Whether files were created, so that the directory needs a sync.
    pub directory: bool,
}

/// Appends payloads to the newest segment file, and starts a new file when it is full.
#[derive(Debug)]
pub struct Writer {
    active: Option<ActiveSegment>,
    /// The highest segment id ever used.
    last: SegmentId,
    unsynced: UnsyncedFiles,
}

impl Writer {
    /// Creates a writer whose first segment follows `last`.
    pub fn new(last: SegmentId) -> Self {
        Self { active: None, last, unsynced: UnsyncedFiles::default() }
    }

    /// Redirects appends to another file and returns the previous one.
    #[cfg(test)]
    pub fn replace_file(&mut self, file: Arc<dyn File>) -> Arc<dyn File> {
        let active = self.active.as_mut().expect("a segment is active");
        active.dirty = false;
        std::mem::replace(&mut active.file, file)
    }

    /// Takes the files that were appended to or created since the previous call.
    pub fn take_unsynced(&mut self) -> UnsyncedFiles {
        if self.unsynced.files.is_empty() {
            return UnsyncedFiles::default();
        }
        if let Some(active) = &mut self.active {
            active.dirty = false;
        }
        std::mem::take(&mut self.unsynced)
    }

    /// Returns and clears the flag that the directory needs a sync. The caller must perform it.
    pub fn take_directory_dirty(&mut self) -> bool {
        std::mem::take(&mut self.unsynced.directory)
    }

    /// Makes the next append start a new segment.
    pub fn end_segment(&mut self) {
        if let Some(active) = &mut self.active {
            active.limit = active.end;
        }
    }

    /// Starts a segment file with space for at least `frame` bytes, and closes the previous one to
    /// appends.
    pub fn start_segment(
        &mut self,
        directory: &Directory,
        table: &SegmentTable,
        options: &Options,
        frame: u64,
    ) -> Result<(), Error> {
        let required = FILE_HEADER_BYTES as u64 + frame;
        let usable = if options.preallocate { directory.usable_bytes()? } else { u64::MAX };
        let limit = segment_bytes(options.segment_bytes, required, usable);
        let space = options.preallocate.then_some(limit);
        directory.check_space(space.unwrap_or(frame))?;
        self.last.0 += 1;
        let id = self.last;
        let file = directory.create(id, space)?;
        self.unsynced.directory = true;
        let end = FILE_HEADER_BYTES as u64;
        table.insert(id, file.clone(), end, space.unwrap_or(end));
        let cipher = directory.key().map(|key| PayloadCipher::new(key, id.0));
        let next = ActiveSegment { id, file, end, limit, dirty: false, cipher, sealed: Vec::new() };
        if let Some(before) = self.active.replace(next) {
            before.file.truncate(before.end).map_err(|e| {
                Error::io(format!("sealing {}", directory.path(before.id).display()), e.into())
            })?;
            table.mark_sealed(before.id);
        }
        Ok(())
    }

    /// Appends payloads, each paired with its CRC.
    pub fn append(
        &mut self,
        directory: &Directory,
        table: &SegmentTable,
        options: &Options,
        shard: ShardId,
        payloads: &[(Bytes, u32)],
    ) -> Result<Vec<PayloadLocation>, Error> {
        let frame_bytes = |it: &Bytes| format::frame_bytes(it.len(), directory.is_encrypted());
        if !options.preallocate {
            let bytes = payloads.iter().map(|(payload, _)| frame_bytes(payload)).sum();
            directory.check_space(bytes)?;
        }
        let mut locations = Vec::with_capacity(payloads.len());
        let mut rest = payloads;
        while let Some((first, _)) = rest.first() {
            let frame = frame_bytes(first);
            if self.active.as_ref().is_none_or(|active| active.end + frame > active.limit) {
                self.start_segment(directory, table, options, frame)?;
            }
            let active = self.active.as_mut().expect("a segment was started above");
            if !active.dirty {
                active.dirty = true;
                self.unsynced.files.push((active.id, active.file.clone()));
            }
            let before = locations.len();
            active.append(directory, shard, rest, &mut locations)?;
            table.record_append(active.id, active.end);
            rest = &rest[locations.len() - before..];
        }
        assert_eq!(locations.len(), payloads.len(), "every payload must have a location");
        Ok(locations)
    }
}

impl ActiveSegment {
    /// Appends as many payloads as fit, at least one, with a single write.
    fn append(
        &mut self,
        directory: &Directory,
        shard: ShardId,
        payloads: &[(Bytes, u32)],
        locations: &mut Vec<PayloadLocation>,
    ) -> Result<(), Error> {
        let mut end = self.end;
        let mut frames = Vec::with_capacity(payloads.len());
        for (payload, crc) in payloads {
            let next = end + format::frame_bytes(payload.len(), self.cipher.is_some());
            if next > self.limit {
                break;
            }
            let at = PayloadLocation {
                segment: self.id,
                offset: u32::try_from(end).expect("frames start below 1 GiB"),
                length: u32::try_from(payload.len()).expect("larger payloads were rejected"),
                crc: *crc,
            };
            frames.push((at, payload));
            end = next;
        }
        match self.write(shard, &frames) {
            Ok(()) => {}
            // The next append overwrites any partial write.
            Err(errno) if directory::is_full(errno) => return Err(directory.full_error()),
            Err(errno) => {
                let path = directory.path(self.id);
                return Err(Error::io(format!("appending to {}", path.display()), errno.into()));
            }
        }
        self.end = end;
        locations.extend(frames.iter().map(|(at, _)| *at));
        Ok(())
    }

    fn write(&mut self, shard: ShardId, frames: &[(PayloadLocation, &Bytes)]) -> Result<(), Errno> {
        let Some(cipher) = &self.cipher else {
            let headers =
                Vec::from_iter(frames.iter().map(|(at, _)| format::frame_header(at, shard)));
            let mut buffers: Vec<IoSlice<'_>> = (headers.iter().zip(frames))
                .flat_map(|(header, (_, payload))| [IoSlice::new(header), IoSlice::new(payload)])
                .collect();
            return self.file.write(&mut buffers, self.end);
        };
        for (at, payload) in frames {
            format::seal_frame(cipher, at, shard, payload, &mut self.sealed);
        }
        let written = self.file.write(&mut [IoSlice::new(&self.sealed)], self.end);
        self.sealed.clear();
        self.sealed.shrink_to(SEALED_BYTES_KEPT);
        written
    }
}

/// Returns the size of a new segment file: `configured`, but at most the `usable` disk space and at
/// least `required`. A smaller file lets compaction run on a nearly full disk.
fn segment_bytes(configured: u64, required: u64, usable: u64) -> u64 {
    configured.min(usable).max(required)
}

#[cfg(test)]
mod tests {
    use super::segment_bytes;

    #[test]
    fn segment_size_is_limited_by_usable_space() {
        assert_eq!(segment_bytes(64, 10, u64::MAX), 64);
        assert_eq!(segment_bytes(64, 100, u64::MAX), 100, "for one large payload");
        assert_eq!(segment_bytes(64, 10, 30), 30);
        assert_eq!(segment_bytes(64, 10, 3), 10, "the space check then fails");
    }
}
