//! Backup file format: length-prefixed parts (row batches) of one shard, compressed with zstd.
//! With a key, the result is [sealed](Key::seal).

use std::fmt::Write as _;

use bytes::{Bytes, BytesMut};
use kontiki_client::v1::{BackupPart, BackupRow};
use kontiki_encryption::{Key, Purpose};
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use crate::manifest::File;

/// A fast zstd level. Most of the data is records, which producers often compress already.
const COMPRESSION_LEVEL: i32 = 1;
/// Upper bound on a file's decompressed size. A single row can be as large as a record batch.
const EXPANDED_BYTES_MAX: u64 = 1 << 30;

pub(crate) fn path(name: &str, shard: u32, file: usize) -> String {
    format!("{name}/shard-{shard}/{file:06}.zst")
}

pub(crate) fn index_path(name: &str, shard: u32) -> String {
    format!("{name}/index/{shard:06}.zst")
}

pub(crate) fn hashes_path(name: &str, shard: u32, file: usize) -> String {
    format!("{name}/hashes-{shard}/{file:06}.zst")
}

/// Whether [`path`], [`index_path`] or [`hashes_path`] names a directory like this.
pub(crate) fn is_directory_name(name: &str) -> bool {
    let shard = name.strip_prefix("shard-").or_else(|| name.strip_prefix("hashes-"));
    name == "index" || shard.is_some_and(|shard| shard.parse::<u32>().is_ok())
}

/// Whether [`path`] names a file like this, or it is the temporary file of an unfinished write.
pub(crate) fn is_file_name(name: &str) -> bool {
    let is_number = |text: &str| text.parse::<u64>().is_ok();
    name.split_once(".zst").is_some_and(|(number, suffix)| {
        is_number(number) && (suffix.is_empty() || suffix.strip_prefix('#').is_some_and(is_number))
    })
}

/// Returns the SHA-256 digest in hexadecimal, as `sha256sum` prints it.
pub(crate) fn hex_digest(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(64);
    for byte in Sha256::digest(bytes) {
        write!(text, "{byte:02x}").expect("writing to a String cannot fail");
    }
    text
}

/// CRC32C over keys, values and payloads, as nodes compute it.
pub(crate) fn checksum(rows: &[BackupRow]) -> u32 {
    rows.iter().fold(0, |crc, row| {
        let crc = crc32c::crc32c_append(crc, &row.key);
        let crc = crc32c::crc32c_append(crc, &row.value);
        row.payload.as_ref().map_or(crc, |payload| crc32c::crc32c_append(crc, payload))
    })
}

/// Returns the approximate memory of a file's decoded parts.
pub(crate) fn decoded_bytes(expanded_bytes: u64, rows: u64) -> u64 {
    expanded_bytes + rows * size_of::<BackupRow>() as u64
}

/// Accumulates the parts of one backup file.
#[derive(Debug, Default)]
pub(crate) struct FileBuilder {
    parts: u64,
    rows: u64,
    bytes: BytesMut,
}

impl FileBuilder {
    pub(crate) fn push(&mut self, part: &BackupPart) {
        self.parts += 1;
        self.rows += part.rows.len() as u64;
        part.encode_length_delimited(&mut self.bytes).expect("BytesMut grows on demand");
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn decoded_bytes(&self) -> u64 {
        decoded_bytes(self.len() as u64, self.rows)
    }

    /// Compresses and encrypts the parts, and returns the file's bytes and its manifest entry.
    /// CPU-intensive.
    pub(crate) fn pack(self, key: Option<&Key>) -> Result<(Bytes, File), String> {
        let Self { parts, rows, bytes } = self;
        let mut packed =
            zstd::bulk::compress(&bytes, COMPRESSION_LEVEL).map_err(|error| error.to_string())?;
        if let Some(key) = key {
            key.seal(Purpose::BackupFile, &mut packed);
        }
        let file = File {
            parts,
            rows,
            bytes: packed.len() as u64,
            expanded_bytes: bytes.len() as u64,
            sha256: hex_digest(&packed),
            reused: None,
            hashes: None,
        };
        Ok((packed.into(), file))
    }
}

/// Compares a file with its manifest entry, which needs no key. CPU-intensive.
pub(crate) fn check(packed: &[u8], file: &File) -> Result<(), String> {
    if packed.len() as u64 != file.bytes {
        return Err(format!("size is {} bytes, expected {}", packed.len(), file.bytes));
    }
    if hex_digest(packed) != file.sha256 {
        return Err("checksum mismatch".to_owned());
    }
    Ok(())
}

/// Verifies a file against its manifest entry and decodes its parts. CPU-intensive.
pub(crate) fn unpack(
    packed: Bytes,
    file: &File,
    key: Option<&Key>,
) -> Result<Vec<BackupPart>, String> {
    check(&packed, file)?;
    let mut packed = Vec::from(packed);
    let packed = match key {
        Some(key) => key.open(Purpose::BackupFile, &mut packed).ok_or("decryption failed")?,
        None => &packed,
    };
    let expanded = usize::try_from(file.expanded_bytes.min(EXPANDED_BYTES_MAX));
    let expanded = expanded.map_err(|error| error.to_string())?;
    let bytes = zstd::bulk::decompress(packed, expanded).map_err(|error| error.to_string())?;
    let mut bytes = Bytes::from(bytes);
    let mut parts = Vec::new();
    while !bytes.is_empty() {
        let part = BackupPart::decode_length_delimited(&mut bytes);
        let part = part.map_err(|error| error.to_string())?;
        if checksum(&part.rows) != part.crc {
            return Err(format!("checksum mismatch in part {}", parts.len()));
        }
        parts.push(part);
    }
    if parts.len() as u64 == file.parts {
        Ok(parts)
    } else {
        Err(format!("found {} parts, expected {}", parts.len(), file.parts))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(number: u8) -> BackupPart {
        let payload = (number > 1).then(|| vec![number; 5_000].into());
        let row = BackupRow { key: vec![number].into(), value: vec![7; 9].into(), payload };
        let rows = vec![row; 3];
        BackupPart { crc: checksum(&rows), rows, last: false, ..Default::default() }
    }

    #[test]
    fn a_file_round_trips_and_corruption_is_detected() {
        let parts = [part(1), part(2)];
        let mut builder = FileBuilder::default();
        parts.iter().for_each(|part| builder.push(part));
        let (packed, file) = builder.pack(None).expect("test data is small");
        assert_eq!((file.parts, file.rows), (2, 6));
        assert!(file.expanded_bytes > 15_000 && file.bytes < 1_000, "{file:?}");
        assert_eq!(unpack(packed.clone(), &file, None).expect("the file is intact"), parts);
        for at in [0, packed.len() / 2, packed.len() - 1] {
            let mut corrupt = packed.to_vec();
            corrupt[at] ^= 1;
            assert_eq!(unpack(corrupt.into(), &file, None), Err("checksum mismatch".to_owned()));
        }
        assert!(
            unpack(packed.slice(1..), &file, None)
                .expect_err("truncated")
                .contains("bytes, expected")
        );
    }

    #[test]
    fn a_part_corrupted_before_packing_is_detected() {
        let mut builder = FileBuilder::default();
        builder.push(&BackupPart { crc: 5, ..part(1) });
        let (packed, file) = builder.pack(None).expect("test data is small");
        let reason = unpack(packed, &file, None).expect_err("the part's CRC is wrong");
        assert_eq!(reason, "checksum mismatch in part 0");
    }
}
