//! Tests of retention.

use kontiki_client::v1::{BackupPart, BeginBackupResponse};
use tempfile::TempDir;

use super::*;
use crate::draft::marker_path;
use crate::file::{self, FileBuilder};
use crate::list;
use crate::manifest::{File, Reused, ShardFiles, format_timestamp};

fn target() -> (TempDir, Target) {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::open(&dir.path().display().to_string(), true).unwrap();
    (dir, target)
}

/// Stores a backup with one file.
async fn store(target: &Target, cluster_id: &str, second: i64) -> CreatedBackup {
    let (cluster_id, time_ms) = (cluster_id.to_owned(), second * 1_000);
    let id = format!("{second:08x}");
    let name = format!("{}-{id}", format_timestamp(time_ms));
    let mut builder = FileBuilder::default();
    builder.push(&BackupPart::default());
    let (bytes, entry) = builder.pack(None).unwrap();
    target.put(&file::path(&name, 0, 0), bytes).await.unwrap();
    let response = BeginBackupResponse { cluster_id, time_ms, ..BeginBackupResponse::default() };
    let shards = vec![ShardFiles { shard: 0, files: vec![entry], index: None, composed: None }];
    let (manifest, bytes) = Manifest::new(id.repeat(4), &response, shards).seal();
    target.put(&manifest::path(&name), bytes.into()).await.unwrap();
    CreatedBackup { name, manifest }
}

fn keep(count: usize) -> NonZeroUsize {
    NonZeroUsize::new(count).unwrap()
}

#[tokio::test]
async fn the_oldest_backups_are_deleted_with_their_directories() {
    let (_dir, target) = target();
    let mut names = Vec::new();
    for second in 1..4 {
        names.push(store(&target, "ours", second).await.name);
    }
    let created = store(&target, "ours", 4).await;
    names.push(created.name.clone());
    assert!(prune(&target, &created, keep(4)).await.deleted.is_empty());
    let report = prune(&target, &created, keep(2)).await;
    assert!(report.errors.is_empty(), "{report:?}");
    assert_eq!(report.deleted, names[..2]);
    assert_eq!(target.list_directories().await.unwrap(), names[2..]);
    assert_eq!(prune(&target, &created, keep(1)).await.deleted, names[2..3]);
    assert_eq!(verify(&target, None).await.unwrap().0, created.name);
}

#[tokio::test]
async fn other_backups_are_neither_deleted_nor_counted() {
    let (dir, target) = target();
    let oldest = store(&target, "ours", 1).await;
    store(&target, "theirs", 2).await;
    let renamed = store(&target, "ours", 3).await;
    std::fs::rename(dir.path().join(renamed.name), dir.path().join("before-upgrade")).unwrap();
    let damaged = store(&target, "ours", 4).await;
    target.put(&manifest::path(&damaged.name), "{".into()).await.unwrap();
    let running = store(&target, "ours", 5).await;
    target.delete(&manifest::path(&running.name)).await.unwrap();
    let created = store(&target, "ours", 6).await;
    store(&target, "ours", 7).await;
    assert!(prune(&target, &created, keep(2)).await.deleted.is_empty());
    assert_eq!(prune(&target, &created, keep(1)).await.deleted, [oldest.name]);
    assert_eq!(target.list_directories().await.unwrap().len(), 6);
}

#[tokio::test]
async fn a_partly_deleted_backup_is_incomplete_and_is_deleted_later() {
    let (dir, target) = target();
    let locked = store(&target, "ours", 1).await.name;
    let unlocked = store(&target, "ours", 2).await.name;
    let created = store(&target, "ours", 3).await;
    // A directory cannot be deleted as a file, even by root.
    let path = dir.path().join(file::path(&locked, 0, 0));
    std::fs::remove_file(&path).unwrap();
    std::fs::create_dir(&path).unwrap();
    let report = prune(&target, &created, keep(1)).await;
    assert_eq!((report.deleted, report.errors.len()), (vec![unlocked], 1));
    assert_eq!(list(&target).await.unwrap()[0].state, BackupState::Incomplete);
    std::fs::remove_dir(&path).unwrap();
    std::fs::write(&path, "rows").unwrap();
    assert_eq!(prune(&target, &created, keep(5)).await.deleted, [locked]);
    assert_eq!(target.list_directories().await.unwrap(), [created.name]);
}

/// Leaves the files of a killed command. `ages_h` has the ages of its marker and its file in hours.
async fn abandon(dir: &TempDir, target: &Target, cluster_id: &str, ages_h: [u64; 2]) -> String {
    let second = i64::try_from(target.list_directories().await.unwrap().len()).unwrap();
    let CreatedBackup { name, mut manifest } = store(target, cluster_id, second).await;
    let path = |file: String| dir.path().join(file);
    manifest.shards.clear();
    std::fs::write(path(marker_path(&name)), manifest.seal().1).unwrap();
    std::fs::remove_file(path(manifest::path(&name))).unwrap();
    for (file, age_h) in [marker_path(&name), file::path(&name, 0, 0)].into_iter().zip(ages_h) {
        let file = std::fs::File::open(path(file)).unwrap();
        let modified = file.metadata().unwrap().modified().unwrap();
        file.set_modified(modified - std::time::Duration::from_secs(age_h * 3_600)).unwrap();
    }
    // The temporary file of a write that did not finish.
    std::fs::write(path(file::path(&name, 0, 1) + "#1"), "rows").unwrap();
    name
}

#[tokio::test]
async fn only_own_unfinished_backups_without_recent_writes_are_deleted() {
    let (dir, target) = target();
    let abandoned = abandon(&dir, &target, "ours", [30, 25]).await;
    let running = abandon(&dir, &target, "ours", [30, 23]).await;
    let foreign = abandon(&dir, &target, "theirs", [30, 25]).await;
    let unmarked = abandon(&dir, &target, "ours", [30, 25]).await;
    target.delete(&marker_path(&unmarked)).await.unwrap();
    let created = store(&target, "ours", 9).await;
    let report = prune(&target, &created, keep(5)).await;
    assert_eq!((report.deleted, report.errors.len()), (vec![abandoned], 0));
    assert_eq!(
        target.list_directories().await.unwrap(),
        [running, foreign, unmarked, created.name]
    );
}

#[tokio::test]
async fn other_files_in_an_abandoned_backup_are_kept() {
    let (dir, target) = target();
    let abandoned = abandon(&dir, &target, "ours", [30, 25]).await;
    let (backup, elsewhere) = (dir.path().join(&abandoned), TempDir::new().unwrap());
    let kept = [backup.join("shard-0/notes.txt"), elsewhere.path().join("000000.zst")];
    for path in &kept {
        std::fs::File::create(path).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    }
    std::os::unix::fs::symlink(elsewhere.path(), backup.join("shard-7")).unwrap();
    let created = store(&target, "ours", 9).await;
    assert_eq!(prune(&target, &created, keep(5)).await.deleted, [abandoned.as_str()]);
    assert!(!dir.path().join(file::path(&abandoned, 0, 0)).exists());
    assert!(kept.iter().all(|path| path.exists()));
}

/// Stores a backup that consists of the file of `full`.
async fn store_incremental(target: &Target, full: &CreatedBackup, second: i64) -> CreatedBackup {
    let mut manifest = full.manifest.clone();
    let reused = Some(Reused { backup: full.name.clone(), number: 0, parts: 0..1, rows: 0 });
    manifest.shards[0].files[0] = File { reused, ..manifest.shards[0].files[0].clone() };
    manifest.time_ms = second * 1_000;
    let (manifest, bytes) = manifest.sign(Some(full.manifest.own_set()), None).seal();
    let name = manifest.original_name();
    target.put(&manifest::path(&name), bytes.into()).await.unwrap();
    CreatedBackup { name, manifest }
}

/// Stores a full backup that begins another set than those of [`store`].
async fn store_other_set(target: &Target, second: i64) -> CreatedBackup {
    let (cluster_id, time_ms) = ("ours".to_owned(), second * 1_000);
    let response = BeginBackupResponse { cluster_id, time_ms, ..BeginBackupResponse::default() };
    let (manifest, bytes) = Manifest::new("cd".repeat(16), &response, Vec::new()).seal();
    target.put(&manifest::path(&manifest.original_name()), bytes.into()).await.unwrap();
    CreatedBackup { name: manifest.original_name(), manifest }
}

#[tokio::test]
async fn a_set_is_deleted_only_when_none_of_its_incremental_backups_is_kept() {
    let (_dir, target) = target();
    let full = store(&target, "ours", 1).await;
    let first = store_incremental(&target, &full, 2).await;
    let second = store_incremental(&target, &full, 3).await;
    let report = prune(&target, &second, keep(1)).await;
    assert_eq!(
        (report.deleted, report.needed),
        (vec![], vec![full.name.clone(), first.name.clone()])
    );
    let created = store_other_set(&target, 4).await;
    assert!(prune(&target, &created, keep(2)).await.deleted.is_empty());
    verify(&target, Some(&second.name)).await.unwrap();
    assert_eq!(
        prune(&target, &created, keep(1)).await.deleted,
        [full.name, first.name, second.name]
    );
    assert_eq!(target.list_directories().await.unwrap(), [created.name]);
}

#[tokio::test]
async fn a_renamed_damaged_or_unfinished_incremental_backup_keeps_its_base() {
    for state in ["renamed", "damaged", "unfinished"] {
        let (dir, target) = target();
        let full = store(&target, "ours", 1).await;
        let name = store_incremental(&target, &full, 2).await.name;
        let path = |file: &str| dir.path().join(file);
        let changed = match state {
            "renamed" => std::fs::rename(path(&name), path("before-upgrade")),
            "damaged" => std::fs::write(path(&manifest::path(&name)), "{"),
            _ => std::fs::rename(path(&manifest::path(&name)), path(&marker_path(&name))),
        };
        changed.unwrap();
        let later = store_incremental(&target, &full, 3).await.name;
        let report = prune(&target, &store_other_set(&target, 4).await, keep(1)).await;
        assert_eq!(
            (report.deleted, report.needed),
            (vec![later], vec![full.name.clone()]),
            "{state}"
        );
        verify(&target, Some(&full.name)).await.unwrap();
    }
}

#[tokio::test]
async fn an_incremental_backup_finds_a_renamed_base_and_misses_a_deleted_one() {
    let (dir, target) = target();
    let full = store(&target, "ours", 1).await;
    let incremental = store_incremental(&target, &full, 2).await;
    crate::base::check_reused_files(&target, &incremental.manifest).await.unwrap();
    std::fs::rename(dir.path().join(&full.name), dir.path().join("before-upgrade")).unwrap();
    verify(&target, Some(&incremental.name)).await.unwrap();
    std::fs::remove_dir_all(dir.path().join("before-upgrade")).unwrap();
    for error in [
        verify(&target, Some(&incremental.name)).await.unwrap_err(),
        crate::base::check_reused_files(&target, &incremental.manifest).await.unwrap_err(),
    ] {
        assert!(error.to_string().contains(&file::path(&full.name, 0, 0)), "{error}");
    }
}

#[tokio::test]
async fn backups_of_the_same_second_are_reported_oldest_first() {
    let (_dir, target) = target();
    let mut names = Vec::new();
    for (time_ms, id) in [(1_001, "ff"), (1_002, "11")] {
        let header =
            BeginBackupResponse { cluster_id: "ours".to_owned(), time_ms, ..Default::default() };
        let (manifest, bytes) = Manifest::new(id.repeat(16), &header, Vec::new()).seal();
        target.put(&manifest::path(&manifest.original_name()), bytes.into()).await.unwrap();
        names.push(manifest.original_name());
    }
    assert_eq!(prune(&target, &store(&target, "ours", 2).await, keep(1)).await.deleted, names);
}

fn options(count: usize) -> PruneOptions {
    PruneOptions {
        keep: keep(count),
        cluster_id: None,
        is_dry_run: false,
        ignores_running: false,
        deletes_damaged: false,
    }
}

async fn damaged(target: &Target) -> Vec<bool> {
    list(target).await.unwrap().iter().map(|it| it.damage.is_some()).collect()
}

#[tokio::test]
async fn a_full_backup_outlasts_an_overlapping_backup_of_the_old_set() {
    let (_dir, target) = target();
    let old = store(&target, "ours", 1).await;
    let full = store(&target, "ours", 2).await;
    let overlapping = store_incremental(&target, &old, 3).await;
    assert!(prune(&target, &overlapping, keep(1)).await.deleted.is_empty());
    let next = store_incremental(&target, &full, 4).await;
    assert_eq!(prune(&target, &next, keep(1)).await.deleted, [old.name, overlapping.name]);
}

#[tokio::test]
async fn damage_is_found_before_a_deletion_and_is_not_counted_until_it_is_repaired() {
    let (_dir, target) = target();
    store(&target, "ours", 1).await;
    let full = store(&target, "ours", 2).await;
    let created = store_incremental(&target, &full, 3).await;
    let path = file::path(&full.name, 0, 0);
    let intact = target.get(&path).await.unwrap().unwrap();
    target.put(&path, vec![0; intact.len()].into()).await.unwrap();
    let dry = prune_store(&target, PruneOptions { is_dry_run: true, ..options(1) }).await.unwrap();
    assert_eq!((dry.deleted.len(), dry.unusable.len()), (0, 2));
    assert_eq!(damaged(&target).await, [false; 3]);
    assert!(prune(&target, &created, keep(1)).await.deleted.is_empty());
    assert_eq!(damaged(&target).await, [false, true, true]);
    let next = store(&target, "ours", 4).await;
    assert!(prune(&target, &next, keep(2)).await.deleted.is_empty());

    target.put(&path, intact).await.unwrap();
    verify(&target, Some(&full.name)).await.unwrap();
    assert_eq!(damaged(&target).await, [false; 4]);
    target.delete(&path).await.unwrap();
    verify(&target, Some(&full.name)).await.unwrap_err();
    assert_eq!(damaged(&target).await, [false, true, true, false]);
    prune(&target, &next, keep(1)).await;
    assert_eq!(target.top_level().await.unwrap(), (vec![next.name], BTreeMap::new()));
}

#[tokio::test]
async fn the_rest_of_a_killed_deletion_is_deleted_unless_a_backup_needs_it() {
    for has_remainder in [false, true] {
        let (dir, target) = target();
        let (unused, base) = (store(&target, "ours", 1).await, store(&target, "ours", 2).await);
        let later = store_incremental(&target, &base, 3).await;
        for name in [&unused.name, &base.name] {
            let to = if has_remainder { "deleting.json" } else { "deleting.json#1" };
            let backup = dir.path().join(name);
            std::fs::rename(backup.join("manifest.json"), backup.join(to)).unwrap();
        }
        assert_eq!(prune_store(&target, options(1)).await.unwrap().deleted, [unused.name]);
        verify(&target, Some(&later.name)).await.unwrap();
        let next = store(&target, "ours", 4).await;
        prune_store(&target, options(1)).await.unwrap();
        assert_eq!(target.list_directories().await.unwrap(), [next.name]);
    }
}

#[tokio::test]
async fn running_commands_and_other_clusters_need_an_option() {
    let (dir, target) = target();
    let killed = abandon(&dir, &target, "ours", [0, 0]).await;
    let full = store(&target, "ours", 1).await;
    let restoring = store_incremental(&target, &full, 2).await.name;
    target.put(&format!(".restoring.{restoring}.id"), "".into()).await.unwrap();
    store(&target, "ours", 3).await;
    let report = prune_store(&target, options(1)).await.unwrap();
    assert_eq!((report.deleted, report.running), (vec![], vec![killed.clone(), restoring.clone()]));

    store(&target, "theirs", 4).await;
    let error = prune_store(&target, options(1)).await.unwrap_err();
    assert!(error.to_string().contains("--cluster-id"), "{error}");
    let expected = [killed, full.name, restoring];
    for is_dry_run in [true, false] {
        let cluster_id = Some("ours".to_owned());
        let options = PruneOptions { cluster_id, is_dry_run, ignores_running: true, ..options(1) };
        assert_eq!(prune_store(&target, options).await.unwrap().deleted, expected);
    }
    assert_eq!(target.list_directories().await.unwrap().len(), 2);
}

#[tokio::test]
async fn an_old_backup_that_is_being_copied_into_the_store_is_kept() {
    let (dir, target) = target();
    let copied = store(&target, "theirs", 1).await.name;
    target.delete(&manifest::path(&copied)).await.unwrap();
    store(&target, "ours", 2).await;
    let file = std::fs::File::open(dir.path().join(file::path(&copied, 0, 0))).unwrap();
    file.set_modified(std::time::SystemTime::now() + std::time::Duration::from_secs(9)).unwrap();
    assert_eq!(prune_store(&target, options(1)).await.unwrap().running, [copied]);
}

#[tokio::test]
async fn newer_damaged_backups_are_deleted_on_request_if_an_intact_one_remains() {
    let (_dir, target) = target();
    let full = store(&target, "ours", 2).await;
    let corrupt = store_incremental(&target, &full, 3).await.name;
    target.put(&manifest::path(&corrupt), "{".into()).await.unwrap();
    target.delete(&file::path(&full.name, 0, 0)).await.unwrap();
    let of_later_release = store(&target, "ours", 4).await.name;
    target.put(&manifest::path(&of_later_release), r#"{"format":99}"#.into()).await.unwrap();
    let deleted = async |deletes_damaged| {
        prune_store(&target, PruneOptions { deletes_damaged, ..options(1) }).await.unwrap().deleted
    };
    assert!(deleted(true).await.is_empty());
    store(&target, "ours", 1).await;
    assert!(deleted(false).await.is_empty());
    assert_eq!(deleted(true).await, [full.name, corrupt]);
}

#[tokio::test]
async fn a_marked_backup_that_is_intact_is_not_deleted_as_damaged() {
    let (_dir, target) = target();
    store(&target, "ours", 1).await;
    let marked = store(&target, "ours", 2).await.name;
    target.put(&damage_mark(&file::path(&marked, 0, 0)), "".into()).await.unwrap();
    for is_dry_run in [true, false] {
        let options = PruneOptions { is_dry_run, deletes_damaged: true, ..options(2) };
        let report = prune_store(&target, options).await.unwrap();
        assert!(report.deleted.is_empty() && report.errors.is_empty(), "{report:?}");
        assert_eq!(damaged(&target).await, [false, is_dry_run]);
    }
}

#[tokio::test]
async fn a_backup_that_began_earlier_but_has_the_newest_data_is_kept() {
    let (dir, target) = target();
    let CreatedBackup { name, mut manifest } = store(&target, "ours", 1).await;
    let between = dir.path().join(manifest::path(&store(&target, "ours", 2).await.name));
    std::fs::File::open(between).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    (manifest.started_ms, manifest.time_ms) = (Some(1_000), 3_000);
    target.put(&manifest::path(&name), manifest.seal().1.into()).await.unwrap();
    assert!(prune_store(&target, options(1)).await.unwrap().deleted.is_empty());
    assert_eq!(prune(&target, &store(&target, "ours", 4).await, keep(1)).await.deleted.len(), 2);
}
