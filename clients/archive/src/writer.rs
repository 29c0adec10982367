//! Stores the rows of a shard that neither the base nor an earlier pass over the shard has stored.

mod stored;

use bytes::Bytes;
use kontiki_client::v1;

use self::stored::{Location, StoredRows};
use crate::Error;
use crate::draft::Draft;
use crate::file::{self, FileBuilder, checksum};
use crate::hashes::{self, Hash};
use crate::index::{self, Content, Entry, Slice};
use crate::layout::{Layout, Source};
use crate::manifest::{Composed, ShardFiles};

/// Size before compression at which a backup file is closed and the next one is started.
pub(crate) const FILE_BYTES: usize = 16 << 20;
/// The same for files of which a reader holds many or needs only a part, as memory once decoded.
const SMALL_FILE_BYTES: u64 = 4 << 20;
/// A file's hashes are stored if it has this size, and they have at most this fraction of it.
/// Otherwise, the next backup computes them from the file.
const HASHED_FILE_BYTES_MIN: u64 = 256 << 10;
const HASHES_FRACTION: u64 = 8;
/// The hashes in an index have at most this fraction of the shard's size, and this size.
const INDEX_HASHES_FRACTION: u64 = 200;
const INDEX_HASHES_BYTES_MAX: u64 = 4 << 20;
/// The size of those that belong to unchanged parts, which even an idle shard stores each time.
const UNCHANGED_HASHES_BYTES_MAX: u64 = 64 << 10;
/// The number of known ranges at which a request is full, and the total size of their keys.
const PAGE_RANGES: usize = 64;
const PAGE_BYTES: usize = 256 << 10;

/// The files and the index of one shard, as far as it has been read.
pub(crate) struct ShardWriter {
    shard: u32,
    /// All files, and the parts that were stored before this pass. Their ranges cover all keys.
    known: Layout,
    stored: StoredRows,
    /// Whether a part may consist of rows in several files. The catalog has no base, so its parts
    /// do so only after a second pass.
    composes: bool,
    /// Whether files were stored before this pass.
    has_base: bool,
    /// Whether the files are small even without a base.
    pub has_small_files: bool,
    index_hashes_budget: u64,
    unchanged_hashes_budget: u64,
    /// All rows up to this key are in `entries`.
    pub after: Bytes,
    entries: Vec<Entry>,
    own_files: usize,
    builder: FileBuilder,
    /// The hashes of each part in `builder`.
    hashes: Vec<Vec<Hash>>,
}

impl ShardWriter {
    pub(crate) fn new(shard: u32, mut known: Layout) -> Self {
        known.exclude_smallest_backups();
        let mut writer = Self {
            shard,
            known,
            stored: StoredRows::default(),
            composes: shard > 0,
            has_base: false,
            has_small_files: false,
            index_hashes_budget: 0,
            unchanged_hashes_budget: 0,
            after: Bytes::new(),
            entries: Vec::new(),
            own_files: 0,
            builder: FileBuilder::default(),
            hashes: Vec::new(),
        };
        writer.begin_pass();
        writer
    }

    /// Begins again at the first key, with all stored parts as known ones. Follows `end_pass`.
    pub(crate) fn rewind(&mut self) {
        assert_eq!(self.builder.len(), 0, "known parts must be in files");
        let done = match self.entries.last() {
            Some(last) if last.last_key.is_empty() => self.known.entries.len(),
            Some(last) => self.known_until(&last.last_key),
            None => 0,
        };
        self.known.entries.splice(..done, std::mem::take(&mut self.entries));
        (self.after, self.composes) = (Bytes::new(), true);
        self.begin_pass();
    }

    fn begin_pass(&mut self) {
        if self.known.entries.is_empty() {
            self.known.entries.push(Entry::default());
        }
        self.has_base = !self.known.sources.is_empty();
        self.stored = StoredRows::new(self.shard, &self.known);
        self.index_hashes_budget =
            INDEX_HASHES_BYTES_MAX.min(self.known.bytes() / INDEX_HASHES_FRACTION);
        self.unchanged_hashes_budget = UNCHANGED_HASHES_BYTES_MAX;
    }

    /// Returns the number of known parts that have no key after `key`.
    fn known_until(&self, key: &Bytes) -> usize {
        self.known.entries.partition_point(|it| !it.last_key.is_empty() && it.last_key <= key)
    }

    fn is_excluded(&self, entry: &Entry) -> bool {
        entry.content.slices.iter().any(|it| self.known.sources[it.file as usize].is_excluded)
    }

    /// Whether this pass has used a file before it proved unreadable. Follows `end_pass`.
    pub(crate) fn needs_another_pass(&self) -> bool {
        self.entries.iter().any(|entry| self.is_excluded(entry))
    }

    /// Returns the next known ranges, as many as fit into one request.
    pub(crate) fn next_page(&self) -> Vec<v1::KnownRange> {
        let (rest, mut bytes) = (&self.known.entries[self.known_until(&self.after)..], 0);
        let fitting = rest.iter().take(PAGE_RANGES).take_while(|it| {
            let fits = bytes < PAGE_BYTES;
            bytes += it.last_key.len();
            fits
        });
        let range = |entry: &Entry| {
            v1::KnownRange {
                last_key: entry.last_key.clone(),
                // No rows have an empty digest, so the node sends them.
                digest: if self.is_excluded(entry) { Bytes::new() } else { entry.digest.clone() },
            }
        };
        fitting.map(range).collect()
    }

    /// Records that the stream for `page` is complete. Returns whether the shard is too.
    pub(crate) fn end_page(&mut self, page: &[v1::KnownRange]) -> bool {
        let end = page.last().map(|it| &it.last_key).filter(|key| !key.is_empty());
        match (end, self.entries.last_mut()) {
            (Some(end), _) => self.after = end.clone(),
            (None, Some(last)) => last.last_key = Bytes::new(),
            (None, None) => {}
        }
        end.is_none()
    }

    /// Adds the known part with this range, which is unchanged.
    pub(crate) fn reuse(&mut self, range: &v1::KnownRange) {
        let mut end = self.known.entries.len();
        if !range.last_key.is_empty() {
            (end, self.after) = (self.known_until(&range.last_key), range.last_key.clone());
        }
        let mut entry = self.known.entries[end - 1].clone();
        let bytes = entry.content.hashes.len() as u64;
        if bytes <= self.unchanged_hashes_budget.min(self.index_hashes_budget) {
            self.unchanged_hashes_budget -= bytes;
            self.index_hashes_budget -= bytes;
        } else {
            entry.content.hashes = Bytes::new();
        }
        self.entries.push(entry);
    }

    /// Adds a part that the node has sent, and stores its new rows.
    pub(crate) async fn add(
        &mut self,
        draft: &Draft<'_>,
        part: v1::BackupPart,
    ) -> Result<(), Error> {
        let Some(last) = part.rows.last() else { return Ok(()) };
        // As slices, these would keep the whole received message in memory.
        let [last_key, digest] = [&last.key, &part.digest].map(|it| Bytes::copy_from_slice(it));
        let (rows, hashes) = hashes::compute(part.rows).await;
        let own = (self.known.sources.len(), self.hashes.len() as u64);
        let (mut new_rows, mut new_hashes, mut located) = (Vec::new(), Vec::new(), Vec::new());
        for (row, hash) in rows.into_iter().zip(&hashes) {
            if self.composes {
                self.stored.seek(draft, &mut self.known, &row.key).await?;
            }
            let location = self.stored.find(hash).unwrap_or_else(|| {
                new_rows.push(row);
                new_hashes.push(*hash);
                Location { part: own, row: new_rows.len() as u32 - 1 }
            });
            located.push((location, *hash));
        }
        let content = if new_rows.len() == hashes.len() {
            Content::whole(own.0, own.1)
        } else {
            self.compose(located, hashes::sum(&hashes))
        };
        self.after = last_key.clone();
        self.entries.push(Entry { last_key, digest, rows: hashes.len() as u64, content });
        if !new_rows.is_empty() {
            let crc = checksum(&new_rows);
            self.builder.push(&v1::BackupPart {
                rows: new_rows,
                crc,
                last: false,
                ..Default::default()
            });
            self.hashes.push(new_hashes);
        }
        let is_small = self.composes && (self.has_base || self.has_small_files);
        if self.builder.len() >= FILE_BYTES
            || (is_small && self.builder.decoded_bytes() >= SMALL_FILE_BYTES)
        {
            self.flush(draft).await?;
        }
        Ok(())
    }

    fn compose(&mut self, mut rows: Vec<(Location, Hash)>, sum: u32) -> Content {
        rows.sort_unstable();
        let slices = rows.chunk_by(|a, b| a.0.part == b.0.part).map(|rows| {
            let (file, part) = rows[0].0.part;
            Slice::new(file, part, rows.iter().map(|it| it.0.row))
        });
        let mut content = Content { slices: slices.collect(), sum, hashes: Bytes::new() };
        // A part that has changed will probably change again.
        let bytes = (rows.len() * size_of::<Hash>()) as u64;
        if let Some(left) = self.index_hashes_budget.checked_sub(bytes) {
            self.index_hashes_budget = left;
            content.hashes = rows.iter().flat_map(|it| it.1).collect();
        }
        content
    }

    /// Writes the rows that are in no file yet.
    async fn flush(&mut self, draft: &Draft<'_>) -> Result<(), Error> {
        if self.builder.len() == 0 {
            return Ok(());
        }
        let (backup, number) = (draft.name.clone(), self.own_files);
        let path = file::path(&backup, self.shard, number);
        let mut file = draft.write(path, std::mem::take(&mut self.builder)).await?;
        let hashes = hashes::encode(&std::mem::take(&mut self.hashes));
        if self.composes
            && file.bytes >= HASHED_FILE_BYTES_MIN.max(hashes.len() as u64 * HASHES_FRACTION)
        {
            let path = file::hashes_path(&backup, self.shard, number);
            file.hashes = Some(Box::new(draft.write(path, hashes).await?));
        }
        self.known.sources.push(Source { backup, number, file, is_excluded: false });
        self.own_files += 1;
        Ok(())
    }

    /// Writes the remaining rows, and frees the memory that only a running pass needs.
    pub(crate) async fn end_pass(&mut self, draft: &Draft<'_>) -> Result<(), Error> {
        self.stored = StoredRows::default();
        self.flush(draft).await
    }

    /// Writes the index after a complete pass.
    pub(crate) async fn finish(self, draft: &Draft<'_>) -> Result<ShardFiles, Error> {
        let Self { shard, known, entries, has_base, .. } = self;
        let is_composed = has_base || entries.iter().any(|it| !it.content.is_whole());
        let has_digests = !entries.is_empty() && entries.iter().all(|it| !it.digest.is_empty());
        let (parts, rows) = (entries.len() as u64, entries.iter().map(|it| it.rows).sum());
        let (layout, name) = (Layout { entries, ..known }, &draft.name);
        let (files, entries) =
            if is_composed { layout.into_composed(name) } else { layout.into_listed() };
        let mut index = None;
        if is_composed || has_digests {
            index = Some(draft.write(file::index_path(name, shard), index::encode(entries)).await?);
        }
        let composed = is_composed.then_some(Composed { parts, rows });
        Ok(ShardFiles { shard, files, index, composed })
    }
}

#[cfg(test)]
mod tests;
