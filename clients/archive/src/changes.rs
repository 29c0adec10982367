//! Finds the key ranges in which two backups of a shard differ, and reads their rows.

use std::collections::BTreeSet;

use bytes::Bytes;
use kontiki_client::v1::BackupPart;

use crate::index::{self, Entry};
use crate::manifest::{File, ShardFiles};
use crate::reader::Reader;
use crate::{Error, file};

/// Number of decoded files that are kept. Newer files interrupt the parts of an older one.
const FILES_KEPT: usize = 2;

/// A key range that a standby must replace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Change {
    /// The number of the part with the range's rows; `None` if it has none.
    pub part: Option<usize>,
    pub after: Bytes,
    pub last_key: Bytes,
}

/// Returns the changes that turn a shard of `base` into that of `next`. The result depends only on
/// the two backups, so every link numbers the changes alike.
pub(crate) async fn plan(
    base: Option<&Reader<'_>>,
    next: &Reader<'_>,
    shard: &ShardFiles,
) -> Result<Vec<Change>, Error> {
    if shard.shard == 0 {
        let parts = 0..usize::try_from(shard.parts()).unwrap_or(usize::MAX);
        return Ok(parts.map(|part| Change { part: Some(part), ..Change::default() }).collect());
    }
    let mut earlier = Vec::new();
    if let Some(base) = base
        && let Some(files) = base.manifest.shards.iter().find(|it| it.shard == shard.shard)
    {
        earlier = entries(base, files).await?;
    }
    Ok(compare(&earlier, &entries(next, shard).await?))
}

/// The ranges of `next` cover all keys, so rows that have vanished are in a changed one.
fn compare(base: &[Entry], next: &[Entry]) -> Vec<Change> {
    fn ranges(entries: &[Entry]) -> impl Iterator<Item = (Bytes, &Bytes, &Bytes)> {
        let starts = [Bytes::new()].into_iter().chain(entries.iter().map(|it| it.last_key.clone()));
        starts.zip(entries).map(|(after, it)| (after, &it.last_key, &it.digest))
    }
    if next.is_empty() {
        return vec![Change::default()];
    }
    let known: BTreeSet<_> = ranges(base).collect();
    let changed = ranges(next).enumerate().filter(|(_, range)| !known.contains(range));
    changed
        .map(|(part, (after, last, _))| Change { part: Some(part), after, last_key: last.clone() })
        .collect()
}

async fn entries(reader: &Reader<'_>, shard: &ShardFiles) -> Result<Vec<Entry>, Error> {
    let path = file::index_path(&reader.name, shard.shard);
    let entries = match &shard.index {
        Some(index) => index::decode(reader.read(&path, index).await?),
        None => Some(Vec::new()),
    };
    let entries = entries.filter(|entries| entries.len() as u64 == shard.parts());
    entries.ok_or_else(|| Error::Corrupt(vec![format!("{path}: missing or incomplete")]))
}

/// Reads single parts of a shard.
pub(crate) struct PartReader<'a> {
    reader: &'a Reader<'a>,
    /// The path and manifest entry of each file, with the number of its first part in the shard.
    files: Vec<(u64, String, &'a File)>,
    /// The most recently used files, oldest first.
    decoded: Vec<(String, Vec<BackupPart>)>,
}

impl<'a> PartReader<'a> {
    pub(crate) fn new(reader: &'a Reader<'a>, shard: &'a ShardFiles) -> Self {
        let mut next = 0;
        let files = shard.located(&reader.name).map(|(backup, number, file)| {
            let (first, used) = (next, file.used_parts());
            next += used.end.saturating_sub(used.start);
            (first, file::path(backup, shard.shard, number), file)
        });
        Self { reader, files: files.collect(), decoded: Vec::new() }
    }

    /// Returns a part whose number is below the shard's number of parts.
    pub(crate) async fn read(&mut self, part: usize) -> Result<BackupPart, Error> {
        let at = self.files.partition_point(|(first, ..)| *first <= part as u64);
        let (first, path, file) = &self.files[at - 1];
        let parts = match self.decoded.iter().position(|(known, _)| known == path) {
            Some(at) => self.decoded.remove(at).1,
            None => {
                self.decoded.drain(..self.decoded.len().saturating_sub(FILES_KEPT - 1));
                self.reader.read(path, file).await?
            }
        };
        let number = usize::try_from(file.used_parts().start + (part as u64 - first));
        let found = number.ok().and_then(|number| parts.get(number)).cloned();
        self.decoded.push((path.clone(), parts));
        found.ok_or_else(|| Error::Corrupt(vec![format!("{path}: a part is missing")]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(
        base: &[(&'static str, &'static str)],
        next: &[(&'static str, &'static str)],
    ) -> String {
        let entries = |all: &[(&'static str, &'static str)]| {
            let entry = |&(key, digest): &(&'static str, &'static str)| Entry {
                last_key: key.into(),
                digest: digest.into(),
                rows: 1,
            };
            Vec::from_iter(all.iter().map(entry))
        };
        let text = |it: &Change| {
            let [after, last] = [&it.after, &it.last_key].map(|key| String::from_utf8_lossy(key));
            format!("{:?}:{after}-{last} ", it.part)
        };
        compare(&entries(base), &entries(next)).iter().map(text).collect()
    }

    #[test]
    fn changed_and_vanished_ranges_are_replaced() {
        let base = [("b", "1"), ("d", "2"), ("f", "3"), ("", "4")];
        assert_eq!(changes(&base, &base), "");
        assert_eq!(changes(&[], &base[2..]), "Some(0):-f Some(1):f- ");
        assert_eq!(
            changes(&base, &[("b", "1"), ("d", "5"), ("f", "3"), ("", "4")]),
            "Some(1):b-d "
        );
        // The rows up to `d` are gone, so the next range must cover their keys.
        assert_eq!(changes(&base, &[("b", "1"), ("f", "3"), ("", "4")]), "Some(1):b-f ");
        assert_eq!(changes(&base, &[("b", "1"), ("", "2")]), "Some(1):b- ");
        assert_eq!(changes(&base, &[]), "None:- ");
    }
}
