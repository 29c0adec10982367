//! The manifest lists a backup's files with their checksums. It is written last, so an interrupted
//! backup has no manifest and counts as incomplete.
//!
//! It holds no user data, so it is not encrypted, and listing and pruning need no key. Its HMAC
//! covers the checksums of all files, which binds each file to its place.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

use kontiki_client::v1::BeginBackupResponse;
use kontiki_encryption::{Key, Purpose};
use serde::{Deserialize, Serialize};

use crate::file::{self, hex_digest};

/// Version of the backup format. A release reads all versions up to its own. Format 2 adds
/// indexes, sets and encryption. Format 3 adds `started_ms`, `composed` and `hashes`. Format 4 adds
/// `fenced_ms`.
const FORMAT: u32 = 4;
/// The start of the error for a manifest of a later release, which is not damaged.
pub(crate) const UNSUPPORTED: &str = "unsupported format";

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
    /// The time in the backup's name, if the backup has moved on to a later point in time, or an
    /// earlier backup has a later time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_ms: Option<i64>,
    /// The time since which the data had not changed, if a planned switch had fenced the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fenced_ms: Option<i64>,
    /// Kontiki version that created the backup.
    pub version: String,
    /// The feature level of the cluster.
    pub feature_level: u32,
    /// Upper bound on how long the backup paused writes, in milliseconds.
    pub paused_ms: u32,
    /// All shards, the catalog first.
    pub shards: Vec<ShardFiles>,
    /// For an incremental backup, the full one with which its set begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set: Option<Set>,
    /// Id of the master key, if the backup is encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_id: Option<String>,
    /// HMAC of this manifest, computed without this field and with `sha256` empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hmac: Option<String>,
    /// SHA-256 of this manifest, computed with this field empty.
    sha256: String,
    /// Set if the files were [left out](Self::without_files).
    #[serde(skip)]
    totals: Option<Totals>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Totals {
    bytes: u64,
    own_bytes: u64,
    rows: u64,
}

/// A full backup and the incremental ones that build on it. Each may use files of earlier ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Set {
    /// The full backup's `backup_id`.
    pub backup_id: String,
    /// The full backup's `time_ms`.
    pub time_ms: i64,
}

impl Set {
    /// Returns the end of the names of the set's incremental backups.
    pub(crate) fn suffix(&self) -> String {
        format!("-from-{}", short_id(&self.backup_id))
    }
}

fn short_id(id: &str) -> &str {
    id.get(..8).unwrap_or(id)
}

/// The backup files of one shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardFiles {
    /// Shard id; 0 is the catalog.
    pub shard: u32,
    /// The shard's files, in order.
    pub files: Vec<File>,
    /// The file with the key range and digest of each part, if the cluster has provided them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<File>,
    /// Set if the index selects the rows of each part from `files`, which then has no order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub composed: Option<Composed>,
}

/// The totals of a shard whose parts are composed of rows in several files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Composed {
    /// Number of parts.
    pub parts: u64,
    /// Number of rows in these parts.
    pub rows: u64,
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
    /// SHA-256 of the stored file, in hexadecimal.
    pub sha256: String,
    /// Set if the file belongs to an earlier backup. Such a file can be listed more than once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reused: Option<Reused>,
    /// The file with the hashes of this file's rows, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hashes: Option<Box<File>>,
}

/// Consecutive parts in a file of an earlier backup; none if the shard is composed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reused {
    /// The original name of that backup.
    pub backup: String,
    /// The number of the file among that backup's own files of the shard.
    pub number: usize,
    /// The numbers of the parts in the file.
    pub parts: Range<u64>,
    /// Number of rows in these parts.
    pub rows: u64,
}

impl File {
    /// Returns the numbers of the file's parts that this entry stands for.
    pub(crate) fn used_parts(&self) -> Range<u64> {
        self.reused.as_ref().map_or(0..self.parts, |reused| reused.parts.clone())
    }
}

impl ShardFiles {
    /// Returns the number of row batches ("parts") in all backup files of the shard.
    pub fn parts(&self) -> u64 {
        let used =
            self.files.iter().map(File::used_parts).map(|it| it.end.saturating_sub(it.start));
        self.composed.map_or_else(|| used.sum(), |it| it.parts)
    }

    fn rows(&self) -> u64 {
        let rows = |file: &File| file.reused.as_ref().map_or(file.rows, |reused| reused.rows);
        self.composed.map_or_else(|| self.files.iter().map(rows).sum(), |it| it.rows)
    }

    /// Returns each file with its backup and its number there. `own` is the name of this backup.
    pub(crate) fn located<'a>(
        &'a self,
        own: &'a str,
    ) -> impl Iterator<Item = (&'a str, usize, &'a File)> {
        let mut count = 0;
        self.files.iter().map(move |file| match &file.reused {
            Some(reused) => (reused.backup.as_str(), reused.number, file),
            None => {
                count += 1;
                (own, count - 1, file)
            }
        })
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
            started_ms: None,
            fenced_ms: None,
            version: response.version.clone(),
            feature_level: response.feature_level,
            paused_ms: response.paused_ms,
            shards,
            set: None,
            key_id: None,
            hmac: None,
            sha256: String::new(),
            totals: None,
        }
    }

    /// Sets the fields of an incremental or encrypted backup.
    pub(crate) fn sign(mut self, set: Option<Set>, key: Option<&Key>) -> Self {
        (self.set, self.key_id) = (set, key.map(|key| key.id().to_string()));
        self.hmac = key.map(|key| key.sign(Purpose::BackupManifest, &self.signed_bytes()));
        self
    }

    /// Whether the manifest was written with `key`, and is unchanged.
    pub(crate) fn is_signed_by(&self, key: &Key) -> bool {
        let is_valid = |hmac| key.verify(Purpose::BackupManifest, &self.signed_bytes(), hmac);
        self.hmac.as_deref().is_some_and(is_valid)
    }

    fn signed_bytes(&self) -> Vec<u8> {
        let bare = Self { hmac: None, sha256: String::new(), ..self.clone() };
        serde_json::to_vec(&bare).expect("numbers and strings always serialize")
    }

    /// Returns the time in the backup's name, which orders the backups of a target.
    pub fn name_ms(&self) -> i64 {
        self.started_ms.unwrap_or(self.time_ms)
    }

    /// Returns the name that the backup's directory had when it was created.
    pub(crate) fn original_name(&self) -> String {
        let suffix = self.set.as_ref().map(Set::suffix).unwrap_or_default();
        let time = format_timestamp(self.name_ms());
        format!("{time}-{}{suffix}", short_id(&self.backup_id))
    }

    /// Returns the set that the backup belongs to, or begins.
    pub(crate) fn own_set(&self) -> Set {
        let own = || Set { backup_id: self.backup_id.clone(), time_ms: self.time_ms };
        self.set.clone().unwrap_or_else(own)
    }

    /// Replaces the lists of files with their totals, so that many manifests fit into memory.
    pub(crate) fn without_files(mut self) -> Self {
        let totals = Totals { bytes: self.bytes(), own_bytes: self.own_bytes(), rows: self.rows() };
        self.shards.iter_mut().for_each(|shard| shard.files = Vec::new());
        Self { totals: Some(totals), ..self }
    }

    /// Returns all files by their paths. `own` is the name of this backup.
    pub(crate) fn files<'a>(&'a self, own: &'a str) -> BTreeMap<String, &'a File> {
        assert!(self.totals.is_none(), "a listed manifest must be read again for its files");
        let mut files = BTreeMap::new();
        for it in &self.shards {
            for (backup, number, file) in it.located(own) {
                files.insert(file::path(backup, it.shard, number), file);
                if let Some(hashes) = file.hashes.as_deref() {
                    files.insert(file::hashes_path(backup, it.shard, number), hashes);
                }
            }
            files.extend(it.index.as_ref().map(|index| (file::index_path(own, it.shard), index)));
        }
        files
    }

    /// Returns the total size of the files that the backup needs.
    pub fn bytes(&self) -> u64 {
        let sum = || self.files("").values().map(|file| file.bytes).sum();
        self.totals.map_or_else(sum, |totals| totals.bytes)
    }

    /// Returns the size of the backup's own files, without those of earlier backups.
    pub fn own_bytes(&self) -> u64 {
        let own = |file: &File| if file.reused.is_none() { file.bytes } else { 0 };
        self.totals.map_or_else(|| self.files("").into_values().map(own).sum(), |it| it.own_bytes)
    }

    /// Returns the total number of rows in all shards.
    pub fn rows(&self) -> u64 {
        let sum = || self.shards.iter().map(ShardFiles::rows).sum();
        self.totals.map_or_else(sum, |totals| totals.rows)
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
            return Err(format!("{UNSUPPORTED} {format}; this release reads up to {FORMAT}"));
        }
        let read = serde_json::from_slice::<Self>(bytes).map_err(|error| error.to_string())?;
        if read.digest() == read.sha256 { Ok(read) } else { Err("checksum mismatch".to_owned()) }
    }
}

pub(crate) fn path(name: &str) -> String {
    format!("{name}/manifest.json")
}

/// Formats a time so that names sort chronologically: `20261224T180000Z`. Clamps the time to the
/// years 1970 to 9999, because `humantime` fails outside them.
pub(crate) fn format_timestamp(time_ms: i64) -> String {
    let time_ms = time_ms.clamp(0, 253_402_300_799_999).cast_unsigned();
    let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(time_ms));
    time.to_string().replace(['-', ':'], "")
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
            reused: None,
            hashes: None,
        };
        let shards = vec![ShardFiles {
            shard: 0,
            files: vec![file(1), file(2)],
            index: None,
            composed: None,
        }];
        Manifest::new("ab".repeat(16), &BeginBackupResponse::default(), shards)
    }

    #[test]
    fn a_change_is_detected_with_the_key_even_if_the_checksum_is_renewed() {
        let key = Key::generate();
        let (signed, bytes) = manifest().sign(None, Some(&key)).seal();
        assert!(Manifest::read(&bytes).unwrap().is_signed_by(&key));
        assert!(!signed.is_signed_by(&Key::generate()));
        let changes: [fn(&mut Manifest); 4] = [
            |it| it.shards[0].files.swap(0, 1),
            |it| it.shards[0].files.truncate(1),
            |it| it.time_ms += 1,
            |it| it.hmac = None,
        ];
        for change in changes {
            let mut changed = signed.clone();
            change(&mut changed);
            assert!(!Manifest::read(&changed.seal().1).unwrap().is_signed_by(&key));
        }
    }

    #[test]
    fn timestamps_are_formatted_as_sortable_names() {
        let cases = [
            (0, "19700101T000000Z"),
            (951_782_399_999, "20000228T235959Z"),
            (951_782_400_000, "20000229T000000Z"),
            (1_798_135_200_000, "20261224T180000Z"),
            (4_107_542_400_000, "21000301T000000Z"),
            (i64::MIN, "19700101T000000Z"),
            (i64::MAX, "99991231T235959Z"),
        ];
        for (time_ms, name) in cases {
            assert_eq!(format_timestamp(time_ms), name);
        }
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
        let newer = text.replace("\"format\": 4", "\"format\": 5");
        assert!(read_error(&newer).contains("reads up to 4"), "{}", read_error(&newer));
    }
}
