//! What a backup consists of, with the checksum of each file. It is written when everything else is
//! there: what was interrupted has none, and is no backup.

use kontiki_client::v1::BeginBackupResponse;
use serde::{Deserialize, Serialize};

use crate::file::hex_digest;

/// Of the layout of backups; a release reads those up to its own.
const FORMAT: u32 = 1;

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Of the layout.
    pub format: u32,
    /// Names the backup, 32 hexadecimal digits.
    pub backup_id: String,
    /// The cluster that it is of.
    pub cluster_id: String,
    /// The moment that it is of, milliseconds since 1970.
    pub time_ms: i64,
    /// The release that made it.
    pub version: String,
    /// The feature level of the cluster.
    pub feature_level: u32,
    /// For how long writes waited, at most.
    pub paused_ms: u32,
    /// All shards, the catalog first.
    pub shards: Vec<ShardFiles>,
    /// Of this manifest, as it is without it.
    sha256: String,
}

/// A shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardFiles {
    /// Its number; 0 is the catalog.
    pub shard: u32,
    /// Its files, in their order.
    pub files: Vec<File>,
}

/// A file with some rows of a shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct File {
    /// Parts in it.
    pub parts: u64,
    /// Rows in it.
    pub rows: u64,
    /// Its size.
    pub bytes: u64,
    /// Its size when it is expanded.
    pub expanded_bytes: u64,
    /// Its digest.
    pub sha256: String,
}

impl ShardFiles {
    /// How many parts the shard has.
    #[must_use]
    pub fn parts(&self) -> u64 {
        self.files.iter().map(|file| file.parts).sum()
    }
}

impl Manifest {
    /// Of a backup that a cluster has begun, when all of its shards are copied.
    pub(crate) fn new(
        backup_id: String,
        begun: &BeginBackupResponse,
        shards: Vec<ShardFiles>,
    ) -> Self {
        Self {
            format: FORMAT,
            backup_id,
            cluster_id: begun.cluster_id.clone(),
            time_ms: begun.time_ms,
            version: begun.version.clone(),
            feature_level: begun.feature_level,
            paused_ms: begun.paused_ms,
            shards,
            sha256: String::new(),
        }
    }

    /// Bytes of all files.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.shards.iter().flat_map(|shard| &shard.files).map(|file| file.bytes).sum()
    }

    /// Rows of all shards.
    #[must_use]
    pub fn rows(&self) -> u64 {
        self.shards.iter().flat_map(|shard| &shard.files).map(|file| file.rows).sum()
    }

    fn digest(&self) -> String {
        let bare = Self { sha256: String::new(), ..self.clone() };
        hex_digest(&serde_json::to_vec(&bare).expect("its fields are numbers and texts"))
    }

    /// The bytes of the file, with its checksum.
    pub(crate) fn seal(mut self) -> (Self, Vec<u8>) {
        self.sha256 = self.digest();
        let bytes = serde_json::to_vec_pretty(&self).expect("its fields are numbers and texts");
        (self, bytes)
    }

    /// Reads what [`seal`](Self::seal) has made.
    pub(crate) fn read(bytes: &[u8]) -> Result<Self, String> {
        /// What every format has.
        #[derive(Deserialize)]
        struct Any {
            format: u32,
        }
        let of_format = serde_json::from_slice::<Any>(bytes).map(|any| any.format);
        if let Ok(format) = of_format
            && format > FORMAT
        {
            return Err(format!("it has format {format}, and this release reads up to {FORMAT}"));
        }
        let read = serde_json::from_slice::<Self>(bytes).map_err(|error| error.to_string())?;
        if read.digest() == read.sha256 {
            Ok(read)
        } else {
            Err("its checksum doesn't fit".to_owned())
        }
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
    fn a_manifest_is_what_was_written_or_damaged() {
        let (sealed, bytes) = manifest().seal();
        assert_eq!(Manifest::read(&bytes), Ok(sealed.clone()));
        assert_eq!((sealed.bytes(), sealed.rows(), sealed.shards[0].parts()), (200, 20, 3));
        let text = String::from_utf8(bytes).expect("it is JSON");
        let why = |text: &str| Manifest::read(text.as_bytes()).expect_err("it is damaged");
        assert_eq!(why(&text.replace("\"rows\": 10", "\"rows\": 11")), "its checksum doesn't fit");
        assert!(!why(&text[..text.len() / 2]).is_empty());
        let newer = text.replace("\"format\": 1", "\"format\": 2");
        assert!(why(&newer).contains("reads up to 1"), "{}", why(&newer));
    }
}
