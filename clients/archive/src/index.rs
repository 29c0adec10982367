//! The index of a shard in a backup: one entry for each part, in order. Its keys can contain user
//! data, so it is stored like the rows, and not in the manifest.

use bytes::{Buf as _, Bytes};
use kontiki_client::v1::{BackupPart, BackupRow};

use crate::file::{FileBuilder, checksum};

/// The key range of one part, which begins after that of the previous part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The range's last key; empty if it extends to the end of the shard.
    pub last_key: Bytes,
    /// The node's digest of the part's rows.
    pub digest: Bytes,
    pub rows: u64,
}

/// Encodes each entry as a row: its key is the last key, and its value `[rows u64][digest]`.
pub(crate) fn encode(entries: Vec<Entry>) -> FileBuilder {
    let row = |Entry { last_key, digest, rows }| {
        let value = [&rows.to_be_bytes()[..], &digest].concat().into();
        BackupRow { key: last_key, value, payload: None }
    };
    let (rows, mut builder) =
        (Vec::from_iter(entries.into_iter().map(row)), FileBuilder::default());
    builder.push(&BackupPart { crc: checksum(&rows), rows, last: false });
    builder
}

pub(crate) fn decode(parts: Vec<BackupPart>) -> Option<Vec<Entry>> {
    let entry = |BackupRow { key, mut value, .. }| {
        Some(Entry { last_key: key, rows: value.try_get_u64().ok()?, digest: value })
    };
    parts.into_iter().flat_map(|part| part.rows).map(entry).collect()
}
