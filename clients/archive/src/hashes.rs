//! The hashes by which an incremental backup recognizes the rows that are stored already.

use bytes::Bytes;
use kontiki_client::v1::{BackupPart, BackupRow};
use sha2::{Digest as _, Sha256};

use crate::file::{FileBuilder, checksum};

/// The first half of a SHA-256 hash.
pub(crate) type Hash = [u8; 16];

/// The value of a row with a payload is `[1][1][segment u64][offset u32][length u32][crc u32]...`.
const LOCATION_PREFIX: [u8; 2] = [1, 1];
const LOCATION_END: usize = 14;

/// Like a node's digest, the hash covers the length and checksum of a payload, but not its
/// location, which differs between replicas and which a restore replaces.
fn of_row(BackupRow { key, value, payload }: &BackupRow) -> Hash {
    let has_location = payload.is_some() && value.starts_with(&LOCATION_PREFIX);
    let fields: [&[u8]; 3] = match value.get(LOCATION_END..).filter(|_| has_location) {
        Some(rest) => [key, rest, &[]],
        None => [key, value, payload.as_deref().unwrap_or_default()],
    };
    let mut hash = Sha256::new_with_prefix([u8::from(payload.is_some()), u8::from(has_location)]);
    for field in fields {
        hash.update((field.len() as u64).to_be_bytes());
        hash.update(field);
    }
    *hash.finalize()[..].first_chunk().expect("SHA-256 has 32 bytes")
}

/// Returns the rows and their hashes.
pub(crate) async fn compute(rows: Vec<BackupRow>) -> (Vec<BackupRow>, Vec<Hash>) {
    let hashed = tokio::task::spawn_blocking(move || {
        let hashes = rows.iter().map(of_row).collect();
        (rows, hashes)
    });
    hashed.await.expect("hashing does not panic")
}

/// Returns a checksum with which a reader verifies that it has selected the right rows.
pub(crate) fn sum(hashes: &[Hash]) -> u32 {
    crc32c::crc32c(hashes.as_flattened())
}

/// Encodes the hashes of each part of a file as the value of one row.
pub(crate) fn encode(parts: &[Vec<Hash>]) -> FileBuilder {
    let values = parts.iter().map(|it| Bytes::copy_from_slice(it.as_flattened()));
    let rows = Vec::from_iter(values.map(|value| BackupRow { value, ..BackupRow::default() }));
    let mut builder = FileBuilder::default();
    builder.push(&BackupPart { crc: checksum(&rows), rows, last: false, ..Default::default() });
    builder
}

pub(crate) fn decode(parts: &[BackupPart]) -> Vec<Vec<Hash>> {
    parts.iter().flat_map(|part| &part.rows).map(|row| row.value.as_chunks().0.to_vec()).collect()
}
