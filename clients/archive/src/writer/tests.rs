//! Tests of the writer and `PartReader`, with a model of the node.

use std::collections::BTreeMap;

use sha2::{Digest as _, Sha256};

use super::*;
use crate::layout::BACKUPS_MAX;
use crate::manifest::{File, Reused};
use crate::parts::PartReader;
use crate::reader::Reader;
use crate::{CreatedBackup, Target};

const PART_ROWS: usize = 200;

/// A shard, and its backups.
struct Model {
    _directory: tempfile::TempDir,
    target: Target,
    rows: BTreeMap<Bytes, Bytes>,
    count: u32,
    last: Option<CreatedBackup>,
}

fn to_part(rows: &[v1::BackupRow]) -> v1::BackupPart {
    let mut part = v1::BackupPart::default();
    (part.digest, part.rows) = (checksum(rows).to_string().into(), rows.to_vec());
    part
}

impl Model {
    fn new(rows: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let target = Target::open(directory.path().to_str().unwrap(), false).unwrap();
        let mut model =
            Self { _directory: directory, target, rows: BTreeMap::new(), count: 0, last: None };
        model.insert(rows);
        model
    }

    fn random(&mut self) -> Bytes {
        self.count += 1;
        Bytes::copy_from_slice(&Sha256::digest(self.count.to_be_bytes()))
    }

    /// Inserts incompressible rows with scattered keys.
    fn insert(&mut self, rows: usize) {
        for _ in 0..rows {
            let (key, value) = (self.random().slice(..8), [(); 8].map(|()| self.random()).concat());
            self.rows.insert(key, value.into());
        }
    }

    /// Deletes one row, and changes another.
    fn modify(&mut self) {
        let value = self.random();
        self.rows.pop_first();
        self.rows.range_mut(value.clone()..).take(1).for_each(|row| *row.1 = value.clone());
    }

    fn range(&self, after: &Bytes, last: &Bytes) -> Vec<v1::BackupRow> {
        let rows = self.rows.range(after.clone()..).skip_while(|it| it.0 == after);
        rows.take_while(|it| last.is_empty() || it.0 <= last)
            .map(|it| v1::BackupRow { key: it.0.clone(), value: it.1.clone(), payload: None })
            .collect()
    }

    /// Answers the writer's requests, and stops after sending `parts_left` parts.
    async fn pass(&self, draft: &Draft<'_>, writer: &mut ShardWriter, mut parts_left: usize) {
        'pass: loop {
            let page = &writer.next_page()[..1];
            let rows = self.range(&writer.after, &page[0].last_key);
            if to_part(&rows).digest == page[0].digest {
                writer.reuse(&page[0]);
            } else if !rows.is_empty() {
                for rows in rows.chunks(rows.len().div_ceil(rows.len().div_ceil(PART_ROWS))) {
                    writer.add(draft, to_part(rows)).await.unwrap();
                    parts_left -= 1;
                    if parts_left == 0 {
                        break 'pass;
                    }
                }
            }
            if writer.end_page(page) {
                break;
            }
        }
        writer.end_pass(draft).await.unwrap();
    }

    async fn layout(&self) -> Layout {
        let Some(CreatedBackup { name, manifest, .. }) = &self.last else {
            return Layout::default();
        };
        let (shard, path) = (&manifest.shards[0], file::index_path(name, 1));
        let read =
            crate::reader::read_file(&self.target, &path, shard.index.as_ref().unwrap(), None);
        Layout::new(name, shard, index::decode(read.await.unwrap()).unwrap()).unwrap()
    }

    /// Makes a backup. It loses a cut after each of the `lost` numbers of parts.
    async fn back_up(&mut self, lost: &[usize]) -> crate::Manifest {
        let (backup_id, target) = (self.random().slice(..16), self.target.clone());
        let header =
            v1::BeginBackupResponse { backup_id, time_ms: self.count.into(), ..Default::default() };
        let set = self.last.as_ref().map(|it| it.manifest.own_set());
        let mut draft = Draft::begin(&target, &header, set).await.unwrap();
        let mut writer = ShardWriter::new(1, self.layout().await);
        for parts in lost {
            self.pass(&draft, &mut writer, *parts).await;
            self.insert(3);
            self.modify();
            draft.move_to(&v1::BeginBackupResponse { time_ms: 1 << 30, ..header.clone() });
            writer.rewind();
        }
        self.pass(&draft, &mut writer, usize::MAX).await;
        if writer.needs_another_pass() {
            writer.rewind();
            self.pass(&draft, &mut writer, usize::MAX).await;
        }
        let shards = writer.finish(&draft).await.map(|shard| vec![shard]);
        self.last.insert(draft.finish(shards).await.unwrap()).manifest.clone()
    }

    /// Repeats the last backup, a full one, as an incremental one in the layout of format 2.
    async fn reuse_whole_parts(&mut self) {
        let (backup_id, target) = (self.random().slice(..16), self.target.clone());
        let header =
            v1::BeginBackupResponse { backup_id, time_ms: self.count.into(), ..Default::default() };
        let set = self.last.as_ref().map(|it| it.manifest.own_set());
        let draft = Draft::begin(&target, &header, set).await.unwrap();
        let (Layout { sources, mut entries }, mut files) = (self.layout().await, Vec::new());
        for entry in &mut entries {
            let slice = std::mem::take(&mut entry.content).slices.remove(0);
            let Source { backup, number, file, .. } = &sources[slice.file as usize];
            let (backup, parts) = (backup.clone(), slice.part..slice.part + 1);
            let reused = Some(Reused { backup, number: *number, parts, rows: entry.rows });
            files.push(File { reused, hashes: None, ..file.clone() });
        }
        let index = draft.write(file::index_path(&draft.name, 1), index::encode(entries)).await;
        let shard = ShardFiles { shard: 1, files, index: Some(index.unwrap()), composed: None };
        self.last = Some(draft.finish(Ok::<_, Error>(vec![shard])).await.unwrap());
    }

    async fn assert_restores(&self) {
        let name = self.last.as_ref().map(|it| it.name.as_str());
        crate::verify(&self.target, name).await.unwrap();
        let reader = Reader::open(&self.target, name).await.unwrap();
        let (shard, mut rows) = (&reader.manifest.shards[0], Vec::new());
        let mut parts = PartReader::open(&reader, shard).await.unwrap();
        for part in 0..shard.parts() as usize {
            rows.extend(parts.read(part).await.unwrap().rows);
        }
        assert!(rows == self.range(&Bytes::new(), &Bytes::new()), "the restored rows differ");
        assert_eq!(reader.manifest.rows(), rows.len() as u64);
    }
}

#[tokio::test]
async fn each_backup_after_scattered_growth_of_1_percent_is_small_and_has_few_files() {
    let mut model = Model::new(1_500);
    model.back_up(&[]).await;
    for round in 1..=48 {
        model.insert(model.rows.len() / 100);
        model.modify();
        let manifest = model.back_up(&[]).await;
        let (own, files) = (manifest.own_bytes(), manifest.shards[0].files.len());
        assert!(own <= model.rows.len() as u64 * 264 / 20, "round {round}: {own} bytes");
        assert!(files <= BACKUPS_MAX, "round {round}: {files} files");
        if round % 16 == 0 {
            model.assert_restores().await;
        }
    }
}

#[test]
fn merges_limit_the_number_of_backups_and_the_copied_bytes() {
    let file = FileBuilder::default().pack(None).unwrap().1;
    let source = |backup: u64, bytes| Source {
        backup: backup.to_string(),
        number: 0,
        file: File { bytes, ..file.clone() },
        is_excluded: false,
    };
    for fraction in [50, 100, 1_000, 100_000] {
        let mut layout = Layout { sources: vec![source(0, 1 << 30)], entries: Vec::new() };
        let mut copied = 0;
        for round in 1..=1_000 {
            let total = layout.bytes();
            layout.exclude_smallest_backups();
            layout.sources.retain(|it| !it.is_excluded);
            let merged = total - layout.bytes();
            layout.sources.push(source(round, merged + total / fraction));
            assert!(merged <= total / 32 && layout.sources.len() <= 32, "{fraction}, {round}");
            copied += merged;
        }
        assert!(copied / 20 <= layout.bytes() - (1 << 30), "{fraction}: copied {copied} bytes");
    }
}

#[tokio::test]
async fn lost_cuts_leave_the_rows_of_the_last_one_and_store_no_row_twice() {
    let mut model = Model::new(2_000);
    let manifest = model.back_up(&[3, 1, 6, 99, 2]).await;
    model.assert_restores().await;
    let stored: u64 = manifest.shards[0].files.iter().map(|file| file.rows).sum();
    assert!(stored <= 2_000 + 5 * 4, "{stored} rows");
    assert_eq!(manifest.time_ms, 1 << 30);
    assert_eq!(manifest.original_name(), model.last.as_ref().unwrap().name);
    model.insert(20);
    assert!(model.back_up(&[2, 5]).await.own_bytes() < manifest.bytes() / 20);
    model.assert_restores().await;
    model.rows.clear();
    model.back_up(&[]).await;
    model.assert_restores().await;
}

#[tokio::test]
async fn reused_whole_parts_of_format_2_restore_and_are_a_base_for_single_rows() {
    let mut model = Model::new(2_000);
    model.back_up(&[]).await;
    model.reuse_whole_parts().await;
    model.assert_restores().await;
    model.insert(20);
    let manifest = model.back_up(&[]).await;
    assert!(manifest.own_bytes() < 2_000 * 264 / 20, "{manifest:?}");
    model.assert_restores().await;
}

#[tokio::test]
async fn a_file_that_proves_damaged_is_not_used() {
    for damaged in [&["hashes-1"][..], &["hashes-1", "shard-1"]] {
        let mut model = Model::new(1_200);
        let full = model.back_up(&[]).await;
        assert!(full.shards[0].files[0].hashes.is_some());
        for directory in damaged {
            let path = format!("{}/{directory}/000000.zst", full.original_name());
            let mut bytes = model.target.get(&path).await.unwrap().unwrap().to_vec();
            bytes[100] ^= 1;
            model.target.put(&path, bytes.into()).await.unwrap();
        }
        // The earlier parts are reused before the damage shows.
        model.rows.pop_last();
        let own_bytes = model.back_up(&[]).await.own_bytes();
        assert_eq!(own_bytes > full.bytes() / 2, damaged.len() == 2);
        model.assert_restores().await;
    }
}

#[tokio::test]
async fn the_index_keeps_the_hashes_of_a_part_that_has_changed_earlier() {
    let mut model = Model::new(3_000);
    model.back_up(&[]).await;
    model.rows.pop_first();
    for _ in 0..2 {
        model.back_up(&[]).await;
        assert!(!model.layout().await.entries[0].content.hashes.is_empty());
    }
}
