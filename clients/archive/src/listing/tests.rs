//! Tests of backup selection.

use kontiki_client::v1::BeginBackupResponse;
use tempfile::TempDir;

use super::*;
use crate::verify;

const OLDER: &str = "19700101T000001Z-bbbbbbbb";
const NEWER: &str = "19700101T000002Z-aaaaaaaa";

fn manifest(time_ms: i64) -> Vec<u8> {
    let response = BeginBackupResponse { time_ms, ..BeginBackupResponse::default() };
    Manifest::new("ab".repeat(16), &response, Vec::new()).seal().1
}

async fn target(backups: &[(&str, Vec<u8>)]) -> (TempDir, Target) {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::open(&dir.path().display().to_string(), true).unwrap();
    for (name, bytes) in backups {
        target.put(&path(name), bytes.clone().into()).await.unwrap();
    }
    (dir, target)
}

async fn assert_newer_is_rejected(target: &Target) {
    let error = verify(target, None).await.unwrap_err();
    assert!(matches!(error, Error::Corrupt(_)), "{error:?}");
    let text = error.to_string();
    assert!(text.contains(&path(NEWER)) && text.contains(&format!("--backup {OLDER}")), "{text}");
    assert!(matches!(find(target, Some(NEWER)).await, Err(Error::Corrupt(_))));
    assert!(matches!(list(target).await.unwrap()[1].state, BackupState::Corrupt(_)));
    assert_eq!(verify(target, Some(OLDER)).await.unwrap().0, OLDER);
}

#[tokio::test]
async fn a_corrupt_newest_manifest_is_not_skipped() {
    let text = String::from_utf8(manifest(2_000)).unwrap();
    let changed = text.replace("\"paused_ms\": 0", "\"paused_ms\": 1");
    let changed_format = text.replace("\"format\": 4", "\"format\": 3");
    for corrupt in ["", &text[..100], &changed, &changed_format] {
        let (_dir, target) = target(&[(OLDER, manifest(1_000)), (NEWER, corrupt.into())]).await;
        assert_newer_is_rejected(&target).await;
    }
}

#[tokio::test]
async fn an_unreadable_manifest_matters_only_if_it_is_the_newest() {
    let (dir, target) = target(&[(OLDER, manifest(1_000))]).await;
    std::fs::create_dir(dir.path().join(NEWER)).unwrap();
    // A symlink to itself fails to open, even for root.
    std::os::unix::fs::symlink("manifest.json", dir.path().join(path(NEWER))).unwrap();
    let text = verify(&target, None).await.unwrap_err().to_string();
    assert!(text.contains(&path(NEWER)) && text.contains(&format!("--backup {OLDER}")), "{text}");
    assert!(!text.contains("corrupt"), "{text}");
    assert!(matches!(list(&target).await.unwrap()[1].state, BackupState::Unreadable(_)));
    let latest = "19700101T000003Z-cccccccc";
    target.put(&path(latest), manifest(3_000).into()).await.unwrap();
    assert_eq!(newest(&target, None).await.unwrap().name, latest);
}

#[tokio::test]
async fn backups_are_ordered_by_manifest_time_not_by_name() {
    let same_second = "19700101T000002Z-00000000";
    let backups =
        [(NEWER, manifest(2_100)), (same_second, manifest(2_900)), ("renamed", manifest(1_000))];
    let (_dir, target) = target(&backups).await;
    let names: Vec<String> =
        list(&target).await.unwrap().into_iter().map(|backup| backup.name).collect();
    assert_eq!(names, ["renamed", NEWER, same_second]);
    target.put(&path(same_second), "{".into()).await.unwrap();
    assert!(matches!(newest(&target, None).await, Err(Error::Corrupt(_))));
}

#[tokio::test]
async fn a_later_backup_without_a_manifest_is_reported() {
    let (_dir, target) = target(&[]).await;
    target.put(&format!("{NEWER}/shard-0/000000.zst"), "rows".into()).await.unwrap();
    target.put("notes/readme", "text".into()).await.unwrap();
    assert!(matches!(find(&target, None).await, Err(Error::NotFound(_))));
    assert!(matches!(find(&target, Some(NEWER)).await, Err(Error::NotFound(_))));
    target.put(&path(OLDER), manifest(1_000).into()).await.unwrap();
    let NewestBackup { name, incomplete, .. } = newest(&target, None).await.unwrap();
    assert_eq!((name.as_str(), incomplete), (OLDER, vec![NEWER.to_owned()]));
}

#[tokio::test]
async fn a_backdated_or_swapped_manifest_is_corrupt_with_the_key() {
    let key = kontiki_encryption::Key::generate();
    let signed = |time_ms| Manifest::read(&manifest(time_ms)).unwrap().sign(None, Some(&key));
    let (older, newer) = (signed(1_000), signed(2_000));
    let mut backdated = newer.clone();
    backdated.time_ms = 0;
    let names = [&older, &newer].map(Manifest::original_name);
    for (last, is_genuine) in [(newer, true), (backdated, false), (older.clone(), false)] {
        let backups = [(&*names[0], older.clone().seal().1), (&*names[1], last.seal().1)];
        let (_dir, target) = target(&backups).await;
        let verified = verify(&target.with_keys(Some(key.clone().into())), None).await;
        match verified {
            Ok((name, _)) => assert!(is_genuine && name == names[1]),
            Err(error) => assert!(!is_genuine && error.to_string().contains(&names[1]), "{error}"),
        }
    }
}

#[tokio::test]
async fn a_fenced_backup_is_as_old_as_its_fence_but_follows_those_of_its_own_cluster() {
    let (_dir, target) = target(&[]).await;
    // The cluster, the times of the backup and the fence, and the time of the newest backup then.
    let steps = [
        ("new", 1_000, None, 1_000),
        ("old", 5_000, None, 5_000),
        ("old", 6_000, Some(4_000), 6_000),
        ("new", 7_000, None, 7_000),
        ("old", 8_000, Some(4_000), 7_000),
        ("new", 10_000, Some(9_000), 10_000),
        ("old", 11_000, Some(4_000), 10_000),
        // The second switch is undone.
        ("new", 12_000, None, 12_000),
    ];
    for (cluster, time_ms, fenced_ms, expected_ms) in steps {
        let mut it = Manifest::read(&manifest(time_ms)).unwrap();
        (it.cluster_id, it.fenced_ms) = (cluster.to_owned(), fenced_ms);
        let (it, bytes) = it.sign(None, None).seal();
        target.put(&path(&it.original_name()), bytes.into()).await.unwrap();
        let NewestBackup { manifest, other_clusters, .. } = newest(&target, None).await.unwrap();
        assert_eq!(manifest.time_ms, expected_ms);
        assert_eq!(other_clusters.len(), usize::from(time_ms > 1_000));
        assert!(!other_clusters.contains(&manifest.cluster_id));
    }
    target.put(&path("19700101T000013Z-cccccccc"), "{".into()).await.unwrap();
    let mut late = Manifest::read(&manifest(14_000)).unwrap();
    (late.cluster_id, late.fenced_ms) = ("old".to_owned(), Some(4_000));
    target.put(&path(&late.original_name()), late.seal().1.into()).await.unwrap();
    assert!(
        matches!(newest(&target, None).await, Err(Error::Corrupt(_))),
        "it may be the primary's"
    );
}

#[tokio::test]
async fn a_restore_does_not_choose_between_clusters() {
    let of_cluster = |id: &str, time_ms| {
        let mut it = Manifest::read(&manifest(time_ms)).unwrap();
        id.clone_into(&mut it.cluster_id);
        it.seal().1
    };
    let backups = [(OLDER, of_cluster("lost", 1_000)), (NEWER, of_cluster("lost", 2_000))];
    let (_dir, target) = target(&backups).await;
    assert_eq!(newest_to_restore(&target, None).await.unwrap().name, NEWER);

    target.put(&path(NEWER), of_cluster("empty", 2_000).into()).await.unwrap();
    let text = newest_to_restore(&target, None).await.unwrap_err().to_string();
    assert!([OLDER, NEWER, "--cluster-id"].iter().all(|it| text.contains(it)), "{text}");
    assert_eq!(newest_to_restore(&target, Some("lost")).await.unwrap().name, OLDER);
    assert!(matches!(newest_to_restore(&target, Some("other")).await, Err(Error::NotFound(_))));

    target.put(&path(OLDER), "{".into()).await.unwrap();
    let text = newest_to_restore(&target, None).await.unwrap_err().to_string();
    assert!(text.contains(&path(OLDER)), "{text}");
    assert!(matches!(newest_to_restore(&target, Some("lost")).await, Err(Error::Corrupt(_))));
}
