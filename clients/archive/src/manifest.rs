//! The manifest lists a backup's files with their checksums. It is written last, so an interrupted
//! backup has no manifest and counts as incomplete.

use kontiki_client::v1::BeginBackupResponse;
use serde::{Deserialize, Serialize};

use crate::file::hex_digest;

/// Version of the backup format. A release reads all versions up to its own.
const FORMAT: u32 = 1;

/// Metadata and file list of a backup, stored as `manifest.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Version of the backup format.
    pub format: u32,
    /// Id of the backup: 32 hexadecimal digits.
    pub backup_id: String,
    /// Id of the cluster that was backed up.
    pub cluster_id: String,
    /// Point in time that the backup captures, in milliseconds since 1970.
    pub time_ms: i64,
    /// Kontiki version that created the backup.
    pub version: String,
    /// The feature level of the cluster.
    pub feature_level: u32,
    /// Upper bound on how long the backup paused writes, in milliseconds.
    pub paused_ms: u32,
    /// All shards, the catalog first.
    pub shards: Vec<ShardFiles>,
    /// SHA-256 of this manifest, computed with this field empty.
    sha256: String,
}

/// The backup files of one shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardFiles {
    /// Shard id; 0 is the catalog.
    pub shard: u32,
    /// The shard's files, in order.
    pub files: Vec<File>,
}

/// Manifest entry for one file of a shard's rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct File {
    /// Number of parts in the file. A part is a batch of rows.
    pub parts: u64,
    /// Number of rows in the file.
    pub rows: u64,
    /// Compressed size in bytes.
    pub bytes: u64,
    /// Decompressed size in bytes.
    pub expanded_bytes: u64,
    /// SHA-256 of the compressed file, in hexadecimal.
    pub sha256: String,
}

impl ShardFiles {
    /// Returns the number of row batches ("parts") in all backup files of the shard.
    #[must_use]
    pub fn parts(&self) -> u64 {
        self.files.iter().map(|file| file.parts).sum()
    }
}

impl Manifest {
    /// Creates the manifest once all shards have been copied.
    pub(crate) fn new(
        backup_id: String,
        response: &BeginBackupResponse,
        shards: Vec<ShardFiles>,
    ) -> Self {
        Self {
            format: FORMAT,
            backup_id,
            cluster_id: response.cluster_id.clone(),
            time_ms: response.time_ms,
            version: response.version.clone(),
            feature_level: response.feature_level,
            paused_ms: response.paused_ms,
            shards,
            sha256: String::new(),
        }
    }

    /// Returns the total compressed size of all files.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.shards.iter().flat_map(|shard| &shard.files).map(|file| file.bytes).sum()
    }

    /// Returns the total number of rows in all shards.
    #[must_use]
    pub fn rows(&self) -> u64 {
        self.shards.iter().flat_map(|shard| &shard.files).map(|file| file.rows).sum()
    }

    fn digest(&self) -> String {
        let bare = Self { sha256: String::new(), ..self.clone() };
        hex_digest(&serde_json::to_vec(&bare).expect("numbers and strings always serialize"))
    }

    /// Sets the checksum and returns the manifest with its serialized bytes.
    pub(crate) fn seal(mut self) -> (Self, Vec<u8>) {
        self.sha256 = self.digest();
        let bytes = serde_json::to_vec_pretty(&self).expect("numbers and strings always serialize");
        (self, bytes)
    }

    /// Parses and verifies the output of [`seal`](Self::seal).
    pub(crate) fn read(bytes: &[u8]) -> Result<Self, String> {
        /// Reads only the manifest's `format` field, which every version of the format has.
        #[derive(Deserialize)]
        struct FormatHeader {
            format: u32,
        }
        let parsed_format =
            serde_json::from_slice::<FormatHeader>(bytes).map(|header| header.format);
        if let Ok(format) = parsed_format
            && format > FORMAT
        {
            return Err(format!("unsupported format {format}; this release reads up to {FORMAT}"));
        }
        let read = serde_json::from_slice::<Self>(bytes).map_err(|error| error.to_string())?;
        if read.digest() == read.sha256 { Ok(read) } else { Err("checksum mismatch".to_owned()) }
    }
}

pub(crate) fn path(name: &str) -> String {
    format!("{name}/manifest.json")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest() -> Manifest {
        let file = |parts| File {
            parts,
            rows: 10,
            bytes: 100,
            expanded_bytes: 200,
            sha256: "cd".repeat(32),
        };
        let shards = vec![ShardFiles { shard: 0, files: vec![file(1), file(2)] }];
        Manifest::new("ab".repeat(16), &BeginBackupResponse::default(), shards)
    }

    #[test]
    fn a_manifest_round_trips_and_corruption_is_detected() {
        let (sealed, bytes) = manifest().seal();
        assert_eq!(Manifest::read(&bytes), Ok(sealed.clone()));
        assert_eq!((sealed.bytes(), sealed.rows(), sealed.shards[0].parts()), (200, 20, 3));
        let text = String::from_utf8(bytes).expect("JSON is UTF-8");
        let read_error =
            |text: &str| Manifest::read(text.as_bytes()).expect_err("the manifest is corrupt");
        assert_eq!(read_error(&text.replace("\"rows\": 10", "\"rows\": 11")), "checksum mismatch");
        assert!(!read_error(&text[..text.len() / 2]).is_empty());
        let newer = text.replace("\"format\": 1", "\"format\": 2");
        assert!(read_error(&newer).contains("reads up to 1"), "{}", read_error(&newer));
    }
}
