//! The index of a shard in a backup: one entry for each part, in order. Its keys can contain user
//! data, so it is stored like the rows, and not in the manifest.

use bytes::{Buf as _, Bytes};
use kontiki_client::v1::{BackupPart, BackupRow};
use prost::Message as _;

use crate::file::{FileBuilder, checksum};

/// The key range of one part, which begins after that of the previous part.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The range's last key; empty if it extends to the end of the shard.
    pub last_key: Bytes,
    /// The node's digest of the part's rows.
    pub digest: Bytes,
    pub rows: u64,
    pub content: Content,
}

impl Entry {
    /// Whether all keys of the range are less than `key`.
    pub(crate) fn ends_before(&self, key: &Bytes) -> bool {
        !self.last_key.is_empty() && self.last_key < key
    }
}

/// The location of a part's rows. Only the index of a composed shard stores it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Content {
    /// The rows of these slices, sorted by key, are the part.
    #[prost(message, repeated, tag = "1")]
    pub slices: Vec<Slice>,
    /// The [`sum`](crate::hashes::sum) of the rows' hashes, unless the part is stored as a whole.
    #[prost(fixed32, tag = "2")]
    pub sum: u32,
    /// The hashes of the slices' rows, or empty. They save the next backup a request for each file.
    #[prost(bytes = "bytes", tag = "3")]
    pub hashes: Bytes,
}

impl Content {
    pub(crate) fn whole(file: usize, part: u64) -> Self {
        Self { slices: vec![Slice::new(file, part, [])], ..Self::default() }
    }

    pub(crate) fn is_whole(&self) -> bool {
        matches!(&self.slices[..], [only] if only.runs.is_empty())
    }
}

/// Rows of one stored part.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Slice {
    /// The position of the file among the shard's files.
    #[prost(uint64, tag = "1")]
    pub file: u64,
    /// The number of the stored part in that file.
    #[prost(uint64, tag = "2")]
    pub part: u64,
    /// Alternating numbers of rows to skip and to take; empty for all rows.
    #[prost(uint32, repeated, tag = "3")]
    runs: Vec<u32>,
}

impl Slice {
    /// Selects the rows with these ascending numbers.
    pub(crate) fn new(file: usize, part: u64, rows: impl IntoIterator<Item = u32>) -> Self {
        let (mut runs, mut next) = (Vec::new(), 0);
        for row in rows {
            match runs.last_mut() {
                Some(taken) if row == next => *taken += 1,
                _ => runs.extend([row - next, 1]),
            }
            next = row + 1;
        }
        Self { file: file as u64, part, runs }
    }

    /// Returns the numbers of the rows, if the stored part has `count` rows.
    pub(crate) fn rows(&self, count: usize) -> impl Iterator<Item = usize> + '_ {
        let mut end = 0;
        let taken = self.runs.as_chunks::<2>().0.iter().flat_map(move |&[skipped, taken]| {
            let start = end + skipped as usize;
            end = start + taken as usize;
            start..end.min(count)
        });
        taken.chain(0..if self.runs.is_empty() { count } else { 0 })
    }
}

/// Encodes each entry as a row: its key is the last key, its value `[rows u64][digest]`, and its
/// payload the content, if any.
pub(crate) fn encode(entries: Vec<Entry>) -> FileBuilder {
    let row = |Entry { last_key, digest, rows, content }| {
        let value = [&rows.to_be_bytes()[..], &digest].concat().into();
        let payload = (!content.slices.is_empty()).then(|| content.encode_to_vec().into());
        BackupRow { key: last_key, value, payload }
    };
    let (rows, mut builder) =
        (Vec::from_iter(entries.into_iter().map(row)), FileBuilder::default());
    builder.push(&BackupPart { crc: checksum(&rows), rows, last: false, ..Default::default() });
    builder
}

pub(crate) fn decode(parts: Vec<BackupPart>) -> Option<Vec<Entry>> {
    let entry = |BackupRow { key, mut value, payload }| {
        let content = Content::decode(payload.unwrap_or_default()).ok()?;
        Some(Entry { last_key: key, rows: value.try_get_u64().ok()?, digest: value, content })
    };
    parts.into_iter().flat_map(|part| part.rows).map(entry).collect()
}
