//! The parts of a shard in a backup, and the files that have their rows.
//!
//! A manifest either lists whole parts in order, or the shard is *composed*: the manifest lists
//! each file once, and the index selects the rows of each part.

use std::collections::{BTreeMap, BTreeSet};

use crate::file;
use crate::index::{Content, Entry};
use crate::manifest::{File, Reused, ShardFiles};

/// The maximum number of backups whose files a shard uses. A restore holds a file of each in
/// memory. The smallest of them has at most this fraction of the bytes, which limits a merge.
pub(crate) const BACKUPS_MAX: usize = 32;
/// Below that number, a merge copies at most this fraction of a shard's bytes, or `SMALL_BYTES`.
const MERGED_FRACTION: u64 = 50;
/// Rows of this size cost less to copy again than to list and request as a file.
const SMALL_BYTES: u64 = 4 << 10;

/// A file with rows of the shard.
#[derive(Debug)]
pub(crate) struct Source {
    pub backup: String,
    /// The number of the file among that backup's own files of the shard.
    pub number: usize,
    pub file: File,
    /// Whether a new backup copies the rows again, instead of using this file.
    pub is_excluded: bool,
}

impl Source {
    pub(crate) fn path(&self, shard: u32) -> String {
        file::path(&self.backup, shard, self.number)
    }

    pub(crate) fn hashes_path(&self, shard: u32) -> String {
        file::hashes_path(&self.backup, shard, self.number)
    }

    /// Returns the entry for the manifest of the backup `own`, if the shard is composed.
    fn listed(&self, own: &str) -> File {
        let (backup, number) = (self.backup.clone(), self.number);
        let reused = Reused { backup, number, parts: 0..0, rows: 0 };
        let mut file = File { reused: (self.backup != own).then_some(reused), ..self.file.clone() };
        if let Some(hashes) = &mut file.hashes {
            hashes.reused.clone_from(&file.reused);
        }
        file
    }
}

#[derive(Debug, Default)]
pub(crate) struct Layout {
    pub sources: Vec<Source>,
    /// Their slices refer to positions in `sources`.
    pub entries: Vec<Entry>,
}

impl Layout {
    /// Returns the layout of a shard in the backup `name`, or `None` if the entries do not fit it.
    pub(crate) fn new(name: &str, shard: &ShardFiles, mut entries: Vec<Entry>) -> Option<Self> {
        let (mut sources, mut positions) = (Vec::new(), BTreeMap::new());
        let mut rest = entries.iter_mut();
        for (backup, number, file) in shard.located(name) {
            let position = *positions.entry((backup, number)).or_insert_with(|| {
                let (backup, file) = (backup.to_owned(), file.clone());
                sources.push(Source { backup, number, file, is_excluded: false });
                sources.len() - 1
            });
            for part in file.used_parts().take_while(|_| shard.composed.is_none()) {
                rest.next()?.content = Content::whole(position, part);
            }
        }
        let is_valid = entries.iter().flat_map(|entry| &entry.content.slices).all(|slice| {
            sources.get(slice.file as usize).is_some_and(|it| slice.part < it.file.parts)
        });
        (is_valid && entries.len() as u64 == shard.parts()).then_some(Self { sources, entries })
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.sources.iter().map(|it| it.file.bytes).sum()
    }

    /// Excludes the files of the smallest backups, so that the new backup merges their rows.
    pub(crate) fn exclude_smallest_backups(&mut self) {
        let mut sizes = BTreeMap::<String, u64>::new();
        for source in &self.sources {
            *sizes.entry(source.backup.clone()).or_default() += source.file.bytes;
        }
        let mut sizes = Vec::from_iter(sizes);
        sizes.sort_by_key(|(_, bytes)| *bytes);
        let (total, mut sum, mut count) = (self.bytes(), 0, 0);
        for (at, (_, bytes)) in sizes.iter().enumerate().take(sizes.len().saturating_sub(1)) {
            // A row is copied a logarithmic number of times if only similar sizes are merged.
            let is_similar = *bytes <= 2 * sum + SMALL_BYTES;
            sum += bytes;
            let is_required = sizes.len() - at >= BACKUPS_MAX && sum <= total / BACKUPS_MAX as u64;
            if is_required || (is_similar && sum <= SMALL_BYTES.max(total / MERGED_FRACTION)) {
                count = at + 1;
            }
        }
        for source in &mut self.sources {
            source.is_excluded |= sizes[..count].iter().any(|it| it.0 == source.backup);
        }
    }

    /// Returns the manifest's files and the index of a composed shard in the backup `own`.
    pub(crate) fn into_composed(mut self, own: &str) -> (Vec<File>, Vec<Entry>) {
        let slices = self.entries.iter().flat_map(|entry| &entry.content.slices);
        let mut used = BTreeSet::from_iter(slices.map(|slice| slice.file));
        // The backup's own files are numbered by their order, and are deleted only if listed.
        used.extend((0..).zip(&self.sources).filter(|it| it.1.backup == own).map(|it| it.0));
        let used = Vec::from_iter(used);
        for slice in self.entries.iter_mut().flat_map(|entry| &mut entry.content.slices) {
            slice.file = used.partition_point(|it| *it < slice.file) as u64;
        }
        (used.iter().map(|it| self.sources[*it as usize].listed(own)).collect(), self.entries)
    }

    /// Like [`into_composed`](Self::into_composed) for a shard that has only whole parts in its own
    /// files.
    pub(crate) fn into_listed(mut self) -> (Vec<File>, Vec<Entry>) {
        self.entries.iter_mut().for_each(|entry| entry.content = Content::default());
        (self.sources.into_iter().map(|it| it.file).collect(), self.entries)
    }
}
