//! The table of segments, with an LRU cache of their open files.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use kontiki_lock::Mutex;

use super::recovery::RecoveredSegment;
use super::system::File;
use crate::error::Error;
use crate::id::SegmentId;
use crate::payload::{PayloadLocation, SegmentInfo};

/// In-memory metadata of a segment.
#[derive(Debug)]
pub struct Segment {
    /// Whether the segment is closed for appends.
    pub sealed: bool,
    /// Number of bytes written.
    pub bytes: u64,
    /// File size in bytes, including preallocated space.
    pub file_bytes: u64,
    /// Description of the corruption, if the whole segment is unusable.
    corruption: Option<String>,
    /// Whether a read has failed.
    unreadable: bool,
    /// The cached file handle, if the file is open for reads.
    file: Option<Arc<dyn File>>,
    /// A counter value that shows how recently this segment was read. The least recently read file
    /// is closed first.
    last_used: u64,
}

#[derive(Debug, Default)]
struct Inner {
    segments: BTreeMap<SegmentId, Segment>,
    open: usize,
    reads: u64,
}

/// All segments, with a bounded number of open files.
#[derive(Debug)]
pub struct SegmentTable {
    inner: Mutex<Inner>,
    open_files_max: usize,
}

impl Inner {
    /// Caches an open file, and closes the least recently used ones above `max`.
    fn keep_open(&mut self, id: SegmentId, file: Arc<dyn File>, max: usize) {
        let reads = self.reads;
        let Some(segment) = self.segments.get_mut(&id) else { return };
        segment.last_used = reads;
        if segment.file.replace(file).is_some() {
            return;
        }
        self.open += 1;
        while self.open > max {
            let open = self.segments.iter_mut().filter(|(of, s)| **of != id && s.file.is_some());
            let Some((_, oldest)) = open.min_by_key(|(_, segment)| segment.last_used) else {
                return;
            };
            oldest.file = None;
            self.open -= 1;
        }
    }
}

impl SegmentTable {
    /// Creates the table from the recovered segments.
    pub fn new(found: Vec<RecoveredSegment>, open_files_max: usize) -> Self {
        let segment = |found: RecoveredSegment| Segment {
            sealed: true,
            bytes: found.bytes,
            file_bytes: found.bytes,
            corruption: found.corruption,
            unreadable: false,
            file: None,
            last_used: 0,
        };
        let segments = found.into_iter().map(|found| (found.id, segment(found))).collect();
        let inner = Mutex::new(Inner { segments, open: 0, reads: 0 });
        Self { inner, open_files_max }
    }

    /// Adds a new active segment.
    pub fn insert(&self, id: SegmentId, file: Arc<dyn File>, bytes: u64, file_bytes: u64) {
        let segment = Segment {
            sealed: false,
            bytes,
            file_bytes,
            corruption: None,
            unreadable: false,
            file: None,
            last_used: 0,
        };
        let mut inner = self.inner.lock();
        inner.segments.insert(id, segment);
        inner.reads += 1;
        inner.keep_open(id, file, self.open_files_max);
    }

    /// Records a segment's new size after an append.
    pub fn record_append(&self, id: SegmentId, bytes: u64) {
        if let Some(segment) = self.inner.lock().segments.get_mut(&id) {
            segment.bytes = bytes;
            segment.file_bytes = segment.file_bytes.max(bytes);
        }
    }

    /// Marks a segment as sealed and its preallocated space as released.
    pub fn mark_sealed(&self, id: SegmentId) {
        if let Some(segment) = self.inner.lock().segments.get_mut(&id) {
            segment.sealed = true;
            segment.file_bytes = segment.bytes;
        }
    }

    /// Closes a segment's file after a failed read, so that the next read reopens it. Returns
    /// whether this is the segment's first failure.
    pub fn mark_unreadable(&self, id: SegmentId) -> bool {
        let mut inner = self.inner.lock();
        let Some(segment) = inner.segments.get_mut(&id) else { return false };
        let is_first = !std::mem::replace(&mut segment.unreadable, true);
        if segment.file.take().is_some() {
            inner.open -= 1;
        }
        is_first
    }

    /// Removes a sealed segment from the table and closes its file. Returns `None` if the segment
    /// is active or does not exist.
    pub fn take(&self, id: SegmentId) -> Option<Segment> {
        let mut inner = self.inner.lock();
        if !inner.segments.get(&id)?.sealed {
            return None;
        }
        let mut segment = inner.segments.remove(&id)?;
        if segment.file.take().is_some() {
            inner.open -= 1;
        }
        Some(segment)
    }

    /// Reinserts a segment whose file could not be removed.
    pub fn reinsert(&self, id: SegmentId, segment: Segment) {
        self.inner.lock().segments.insert(id, segment);
    }

    /// Returns the id of the newest segment, or 0 if there is none.
    pub fn newest(&self) -> SegmentId {
        self.inner.lock().segments.last_key_value().map_or(SegmentId(0), |(id, _)| *id)
    }

    /// Lists all segments, oldest first.
    pub fn infos(&self) -> Vec<SegmentInfo> {
        let info = |(id, segment): (&SegmentId, &Segment)| SegmentInfo {
            id: *id,
            sealed: segment.sealed,
            bytes: segment.bytes,
        };
        self.inner.lock().segments.iter().map(info).collect()
    }

    /// Returns the number of segments and the total size of their files.
    pub fn size(&self) -> (u64, u64) {
        let inner = self.inner.lock();
        let bytes = inner.segments.values().map(|segment| segment.file_bytes).sum();
        (inner.segments.len() as u64, bytes)
    }

    /// Returns the file of a segment with at least `end` bytes, if it is already open.
    pub fn open_file(&self, id: SegmentId, end: u64) -> Option<Arc<dyn File>> {
        let inner = &mut *self.inner.lock();
        let segment = inner.segments.get_mut(&id).filter(|segment| end <= segment.bytes)?;
        inner.reads += 1;
        segment.last_used = inner.reads;
        segment.file.clone()
    }

    /// Returns the file that contains a payload, opening it if necessary.
    pub fn file(
        &self,
        at: &PayloadLocation,
        end: u64,
        open: impl FnOnce() -> io::Result<Arc<dyn File>>,
        what: impl Fn() -> String,
    ) -> Result<Arc<dyn File>, Error> {
        let missing = Error::NoPayload { segment: at.segment, offset: at.offset };
        {
            let mut inner = self.inner.lock();
            inner.reads += 1;
            let reads = inner.reads;
            let Some(segment) = inner.segments.get_mut(&at.segment) else { return Err(missing) };
            if let Some(reason) = &segment.corruption {
                return Err(Error::corrupt(what(), reason.as_str()));
            }
            if end > segment.bytes {
                return Err(missing);
            }
            if let Some(file) = &segment.file {
                segment.last_used = reads;
                return Ok(file.clone());
            }
        }
        match open() {
            Ok(file) => {
                // Does not cache the file if the segment was removed meanwhile: an open handle
                // would keep its disk space in use.
                self.inner.lock().keep_open(at.segment, file.clone(), self.open_files_max);
                Ok(file)
            }
            Err(_) if !self.inner.lock().segments.contains_key(&at.segment) => Err(missing),
            Err(error) => Err(Error::unreadable(what(), error)),
        }
    }
}
