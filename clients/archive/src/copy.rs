//! Copies one shard from the cluster to a backup, except the parts that its base has.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use kontiki_client::{Admin, latest, v1};

use crate::Error;
use crate::base::{Base, KnownPart};
use crate::draft::Draft;
use crate::file::{self, FileBuilder, checksum};
use crate::index::{self, Entry};
use crate::manifest::{File, ShardFiles};

/// Size before compression at which a backup file is closed and the next one is started.
pub(crate) const FILE_BYTES: usize = 16 << 20;
/// Maximum number of consecutive retries of a shard's read stream that make no progress.
const RETRIES_MAX: u32 = 5;
/// The number of known ranges at which a request is full, and the total size of their keys.
const PAGE_RANGES: usize = 64;
const PAGE_BYTES: usize = 256 << 10;

/// Copies the shards of one backup from the cluster to the target.
pub(crate) struct ShardCopier<'a> {
    pub admin: &'a Admin,
    pub draft: &'a Draft<'a>,
    pub backup_id: &'a Bytes,
    pub base: Option<Base>,
    /// Whether the base provides only its key ranges, and no parts.
    pub is_full: bool,
    pub secrets: bool,
}

impl ShardCopier<'_> {
    pub(crate) async fn copy(&self, shard: &v1::BackupShard) -> Result<ShardFiles, Error> {
        let mut known = match &self.base {
            Some(base) => base.parts(self.draft.target, shard.shard).await?,
            None => Vec::new(),
        };
        if self.is_full {
            // No rows have an empty digest, so the node sends them.
            known.iter_mut().for_each(|part| part.entry.digest = Bytes::new());
        }
        let (mut writer, mut failures) = (ShardWriter::new(self.draft, shard.shard), 0);
        loop {
            let (page, parts_before) = (next_page(&known, &writer.after), writer.entries.len());
            // The node would merge adjacent changed ranges.
            let page = if self.is_full { &page[..page.len().min(1)] } else { page };
            let stream_error = match self.read(shard, page, &mut writer).await? {
                Ok(()) if writer.end_page(page) => return writer.finish().await,
                Ok(()) => {
                    failures = 0;
                    continue;
                }
                Err(error) => error,
            };
            failures = if writer.entries.len() > parts_before { 1 } else { failures + 1 };
            if failures > RETRIES_MAX {
                let text =
                    format!("failed to read shard {} from node {}", shard.shard, shard.node_id);
                return Err(stream_error.map_or_else(|| Error::Target(text), Error::Cluster));
            }
            tokio::time::sleep(Duration::from_millis(200) * failures).await;
        }
    }

    /// Reads one stream. The inner error means that it has ended early, and can be resumed.
    async fn read(
        &self,
        shard: &v1::BackupShard,
        page: &[KnownPart<'_>],
        writer: &mut ShardWriter<'_>,
    ) -> Result<Result<(), Option<kontiki_client::Error>>, Error> {
        let range = |KnownPart { entry, .. }: &KnownPart<'_>| {
            let mut range = latest::KnownRange::default();
            (range.last_key, range.digest) = (entry.last_key.clone(), entry.digest.clone());
            range
        };
        let request = latest::ReadBackupRequest {
            backup_id: self.backup_id.clone(),
            shard: shard.shard,
            node_id: shard.node_id,
            after: writer.after.clone(),
            known: page.iter().map(range).collect(),
            secrets: self.secrets,
        };
        let mut parts = self.admin.latest().read_backup(request).await?;
        loop {
            let part = match parts.next().await {
                Ok(Some(part)) if checksum(&part.rows) == part.crc => part,
                Ok(Some(_) | None) => return Ok(Err(None)),
                Err(error) if error.is_retriable() => return Ok(Err(Some(error))),
                Err(error) => return Err(error.into()),
            };
            let is_last = part.last;
            match part.unchanged.map(|index| page.get(index as usize)) {
                None => writer.add(part).await?,
                Some(Some(known)) => writer.reuse(known).await?,
                Some(None) => return Ok(Err(None)),
            }
            if is_last || writer.is_at_end() {
                return Ok(Ok(()));
            }
        }
    }
}

/// Returns the known parts that end after the key `after`, as many as fit into one request.
fn next_page<'a, 'b>(known: &'a [KnownPart<'b>], after: &Bytes) -> &'a [KnownPart<'b>] {
    let is_done = |it: &KnownPart<'_>| !it.entry.last_key.is_empty() && it.entry.last_key <= after;
    let (rest, mut bytes) = (&known[known.partition_point(is_done)..], 0);
    let fitting = rest.iter().take(PAGE_RANGES).take_while(|it| {
        let fits = bytes < PAGE_BYTES;
        bytes += it.entry.last_key.len();
        fits
    });
    &rest[..fitting.count()]
}

/// The files and the index of one shard, as far as it has been read.
struct ShardWriter<'a> {
    draft: &'a Draft<'a>,
    shard: u32,
    /// All rows up to this key are in `entries`.
    after: Bytes,
    entries: Vec<Entry>,
    files: Vec<File>,
    own_files: usize,
    builder: FileBuilder,
}

impl<'a> ShardWriter<'a> {
    fn new(draft: &'a Draft<'a>, shard: u32) -> Self {
        let (after, entries, files) = Default::default();
        Self { draft, shard, after, entries, files, own_files: 0, builder: FileBuilder::default() }
    }

    async fn add(&mut self, part: latest::BackupPart) -> Result<(), Error> {
        let latest::BackupPart { rows, crc, digest, .. } = part;
        let Some(last) = rows.last() else { return Ok(()) };
        // As slices, these would keep the whole received message in memory.
        let [last_key, digest] = [&last.key, &digest].map(|it| Bytes::copy_from_slice(it));
        self.after = last_key.clone();
        self.entries.push(Entry { last_key, digest, rows: rows.len() as u64 });
        self.builder.push(&v1::BackupPart { rows, crc, last: false });
        if self.builder.len() >= FILE_BYTES { self.close_file().await } else { Ok(()) }
    }

    async fn reuse(&mut self, known: &KnownPart<'_>) -> Result<(), Error> {
        self.close_file().await?;
        known.append_to(&mut self.files);
        self.after = known.entry.last_key.clone();
        self.entries.push(known.entry.clone());
        Ok(())
    }

    /// Whether a reused part extends to the end of the shard.
    fn is_at_end(&self) -> bool {
        self.entries.last().is_some_and(|entry| entry.last_key.is_empty())
    }

    /// Records that the stream for `page` is complete. Returns whether the shard is too.
    fn end_page(&mut self, page: &[KnownPart<'_>]) -> bool {
        let end = page.last().map(|it| &it.entry.last_key).filter(|key| !key.is_empty());
        // An older node reads beyond the page.
        self.after = end.map_or(&self.after, |end| end.max(&self.after)).clone();
        end.is_none()
    }

    async fn close_file(&mut self) -> Result<(), Error> {
        if self.builder.len() > 0 {
            let path = file::path(&self.draft.name, self.shard, self.own_files);
            self.files.push(self.draft.write(path, std::mem::take(&mut self.builder)).await?);
            self.own_files += 1;
        }
        Ok(())
    }

    async fn finish(mut self) -> Result<ShardFiles, Error> {
        self.close_file().await?;
        let Self { draft, shard, mut entries, files, .. } = self;
        let mut index = None;
        if entries.iter().all(|entry| !entry.digest.is_empty())
            && let Some(last) = entries.last_mut()
        {
            last.last_key = Bytes::new();
            let path = file::index_path(&draft.name, shard);
            index = Some(draft.write(path, index::encode(entries)).await?);
        }
        draft.target.progress().shards.fetch_add(1, Ordering::Relaxed);
        Ok(ShardFiles { shard, files, index })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Target;

    /// Adds one part for each key, as a node does that ignores the known ranges.
    async fn add(
        writer: &mut ShardWriter<'_>,
        keys: impl Iterator<Item = u8>,
        digest: &'static str,
    ) {
        for key in keys {
            let rows = vec![v1::BackupRow { key: vec![key].into(), ..Default::default() }];
            let mut part = latest::BackupPart::default();
            (part.crc, part.digest, part.rows) = (checksum(&rows), digest.into(), rows);
            writer.add(part).await.unwrap();
        }
    }

    #[tokio::test]
    async fn nothing_is_reused_or_read_twice_if_an_older_node_ignores_the_known_ranges() {
        let directory = tempfile::tempdir().unwrap();
        let target = Target::open(directory.path().to_str().unwrap(), false).unwrap();
        let [first, second] = [1_u8, 2].map(|number| v1::BeginBackupResponse {
            backup_id: vec![number; 16].into(),
            time_ms: number.into(),
            ..Default::default()
        });
        let draft = Draft::begin(&target, &first, None).await.unwrap();
        let mut writer = ShardWriter::new(&draft, 1);
        add(&mut writer, 0..100, "digest").await;
        let shards = writer.finish().await.map(|shard| vec![shard]);
        let full = draft.finish(shards).await.unwrap().manifest;
        let draft = Draft::begin(&target, &second, Some(full.own_set())).await.unwrap();
        let base = Base::open(&target, Some(full)).await.unwrap().unwrap();
        let known = base.parts(&target, 1).await.unwrap();

        // The first 10 and the last 20 rows have been deleted. The stream passes the first page.
        let mut writer = ShardWriter::new(&draft, 1);
        let page = next_page(&known, &writer.after);
        add(&mut writer, 10..80, "").await;
        assert!(page.len() == PAGE_RANGES && !writer.end_page(page));
        assert_eq!(writer.after, [79].as_slice());
        assert!(writer.end_page(next_page(&known, &writer.after)));
        let ShardFiles { files, index, .. } = writer.finish().await.unwrap();
        let files = Vec::from_iter(files.into_iter().map(|file| (file.rows, file.reused)));
        assert_eq!((files, index), (vec![(70, None)], None));
    }
}
