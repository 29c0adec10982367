//! Tests of backup selection.

use kontiki_client::v1::BeginBackupResponse;
use tempfile::TempDir;

use super::*;
use crate::verify;

const OLDER: &str = "19700101T000001Z-bbbbbbbb";
const NEWER: &str = "19700101T000002Z-aaaaaaaa";

fn manifest(time_ms: i64) -> Vec<u8> {
    let begun = BeginBackupResponse { time_ms, ..BeginBackupResponse::default() };
    Manifest::new("ab".repeat(16), &begun, Vec::new()).seal().1
}

async fn target(backups: &[(&str, Vec<u8>)]) -> (TempDir, Target) {
    let folder = tempfile::tempdir().unwrap();
    let target = Target::open(&folder.path().display().to_string(), true).unwrap();
    for (name, bytes) in backups {
        target.put(&path(name), bytes.clone().into()).await.unwrap();
    }
    (folder, target)
}

async fn assert_newer_is_refused(target: &Target) {
    let error = verify(target, None).await.unwrap_err();
    assert!(matches!(error, Error::Damaged(_)), "{error:?}");
    let text = error.to_string();
    assert!(text.contains(&path(NEWER)) && text.contains(&format!("--backup {OLDER}")), "{text}");
    assert!(matches!(find(target, Some(NEWER)).await, Err(Error::Damaged(_))));
    assert!(matches!(list(target).await.unwrap()[1].state, State::Damaged(_)));
    assert_eq!(verify(target, Some(OLDER)).await.unwrap().0, OLDER);
}

#[tokio::test]
async fn a_damaged_newest_manifest_is_not_skipped() {
    let text = String::from_utf8(manifest(2_000)).unwrap();
    let changed = text.replace("\"paused_ms\": 0", "\"paused_ms\": 1");
    let later_format = text.replace("\"format\": 1", "\"format\": 2");
    for damaged in ["", &text[..100], &changed, &later_format] {
        let (_folder, target) = target(&[(OLDER, manifest(1_000)), (NEWER, damaged.into())]).await;
        assert_newer_is_refused(&target).await;
    }
}

#[tokio::test]
async fn an_unreadable_manifest_matters_only_if_it_is_the_newest() {
    let (folder, target) = target(&[(OLDER, manifest(1_000))]).await;
    std::fs::create_dir(folder.path().join(NEWER)).unwrap();
    // A symlink to itself fails to open, even for root.
    std::os::unix::fs::symlink("manifest.json", folder.path().join(path(NEWER))).unwrap();
    assert_newer_is_refused(&target).await;
    let latest = "19700101T000003Z-cccccccc";
    target.put(&path(latest), manifest(3_000).into()).await.unwrap();
    assert_eq!(newest(&target).await.unwrap().name, latest);
}

#[tokio::test]
async fn the_time_of_a_backup_counts_and_not_its_name() {
    let same_second = "19700101T000002Z-00000000";
    let backups =
        [(NEWER, manifest(2_100)), (same_second, manifest(2_900)), ("renamed", manifest(1_000))];
    let (_folder, target) = target(&backups).await;
    let names: Vec<String> = list(&target).await.unwrap().into_iter().map(|one| one.name).collect();
    assert_eq!(names, ["renamed", NEWER, same_second]);
    target.put(&path(same_second), "{".into()).await.unwrap();
    assert!(matches!(newest(&target).await, Err(Error::Damaged(_))));
}

#[tokio::test]
async fn a_later_backup_without_a_manifest_is_reported() {
    let (_folder, target) = target(&[]).await;
    target.put(&format!("{NEWER}/shard-0/000000.zst"), "rows".into()).await.unwrap();
    target.put("notes/readme", "text".into()).await.unwrap();
    assert!(matches!(find(&target, None).await, Err(Error::NotFound(_))));
    assert!(matches!(find(&target, Some(NEWER)).await, Err(Error::NotFound(_))));
    target.put(&path(OLDER), manifest(1_000).into()).await.unwrap();
    let Newest { name, incomplete, .. } = newest(&target).await.unwrap();
    assert_eq!((name.as_str(), incomplete), (OLDER, vec![NEWER.to_owned()]));
}
