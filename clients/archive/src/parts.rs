//! Reads the parts of a shard from the files of a backup, for a restore or a standby.

use std::collections::BTreeMap;

use kontiki_client::v1::BackupPart;

use crate::index::{self, Entry};
use crate::layout::Layout;
use crate::manifest::ShardFiles;
use crate::reader::Reader;
use crate::{Error, file, hashes};

/// The maximum memory of the decoded files that are kept for later parts. It has room for a file
/// of each backup that a shard can use.
const KEPT_BYTES_MAX: u64 = 192 << 20;

/// Reads parts in ascending order, and downloads each file once unless memory is short.
pub(crate) struct PartReader<'a> {
    reader: &'a Reader<'a>,
    shard: u32,
    layout: Layout,
    /// For each file, the numbers of the parts that need it.
    uses: Vec<Vec<usize>>,
    decoded: BTreeMap<usize, Vec<BackupPart>>,
}

impl<'a> PartReader<'a> {
    pub(crate) async fn open(reader: &'a Reader<'a>, files: &ShardFiles) -> Result<Self, Error> {
        let (shard, path) = (files.shard, file::index_path(&reader.name, files.shard));
        let entries = match (&files.composed, &files.index) {
            (None, _) => Some((0..files.parts()).map(|_| Entry::default()).collect()),
            (Some(_), Some(index)) => index::decode(reader.read(&path, index).await?),
            (Some(_), None) => None,
        };
        let layout = entries.and_then(|entries| Layout::new(&reader.name, files, entries));
        let layout =
            layout.ok_or_else(|| Error::Corrupt(vec![format!("{path}: missing or incomplete")]))?;
        let all = 0..layout.entries.len();
        Ok(Self { reader, shard, layout, uses: Vec::new(), decoded: BTreeMap::new() }.only(all))
    }

    /// Keeps files only for these ascending parts.
    pub(crate) fn only(mut self, parts: impl Iterator<Item = usize>) -> Self {
        self.uses = vec![Vec::new(); self.layout.sources.len()];
        for part in parts {
            for slice in &self.layout.entries[part].content.slices {
                self.uses[slice.file as usize].push(part);
            }
        }
        self
    }

    /// Returns a part whose number is below the shard's number of parts.
    pub(crate) async fn read(&mut self, part: usize) -> Result<BackupPart, Error> {
        let (content, mut rows) = (&self.layout.entries[part].content, Vec::new());
        for slice in &content.slices {
            let (at, source) = (slice.file as usize, &self.layout.sources[slice.file as usize]);
            let parts = match self.decoded.remove(&at) {
                Some(parts) => parts,
                None => self.reader.read(&source.path(self.shard), &source.file).await?,
            };
            let stored = &parts[slice.part as usize].rows;
            rows.extend(slice.rows(stored.len()).map(|row| stored[row].clone()));
            self.decoded.insert(at, parts);
        }
        if !content.is_whole() {
            rows.sort_by(|a, b| a.key.cmp(&b.key));
            let found;
            (rows, found) = hashes::compute(rows).await;
            if hashes::sum(&found) != content.sum {
                let path = file::index_path(&self.reader.name, self.shard);
                return Err(Error::Corrupt(vec![format!("{path}: wrong rows in part {part}")]));
            }
        }
        self.evict(part);
        Ok(BackupPart { crc: file::checksum(&rows), rows, last: false, ..Default::default() })
    }

    /// Keeps the files that are needed soonest after `part`.
    fn evict(&mut self, part: usize) {
        let next_use =
            |at: usize| self.uses[at].get(self.uses[at].partition_point(|it| *it <= part));
        let mut files =
            Vec::from_iter(self.decoded.keys().filter_map(|&at| Some((next_use(at)?, at))));
        files.sort_unstable();
        let mut bytes = 0;
        files.retain(|(_, at)| {
            let file = &self.layout.sources[*at].file;
            bytes += file::decoded_bytes(file.expanded_bytes, file.rows);
            bytes <= KEPT_BYTES_MAX
        });
        self.decoded.retain(|at, _| files.iter().any(|it| it.1 == *at));
    }

    /// Verifies the files that no part needs.
    pub(crate) async fn verify_unused(&self) -> Result<(), Error> {
        for (source, uses) in self.layout.sources.iter().zip(&self.uses) {
            if uses.is_empty() {
                self.reader.read(&source.path(self.shard), &source.file).await?;
            }
            if let Some(hashes) = &source.file.hashes {
                self.reader.read(&source.hashes_path(self.shard), hashes).await?;
            }
        }
        Ok(())
    }

    /// Returns the size of the shard's files without its index.
    pub(crate) fn bytes(&self) -> u64 {
        let hashes = self.layout.sources.iter().filter_map(|it| it.file.hashes.as_ref());
        self.layout.bytes() + hashes.map(|it| it.bytes).sum::<u64>()
    }
}
