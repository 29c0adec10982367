//! Tests of segment files: durability, error handling and corruption detection.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures_util::FutureExt;
use parking_lot::Mutex;

use super::format::{self, FILE_HEADER_BYTES, FRAME_HEADER_BYTES};
use super::{Files, Options};
use crate::Error;
use crate::conformance::test_key;
use crate::id::{SegmentId, ShardId};
use crate::payload::{PayloadLocation, Payloads};

const SHARD: ShardId = ShardId(3);

fn test_options() -> Options {
    Options { segment_bytes: 64 << 10, free_bytes_min: 0, open_files_max: 2, ..Options::default() }
}

fn open(dir: &Path) -> Files {
    Files::open(dir, test_options(), test_key()).unwrap()
}

fn frame_bytes(length: usize) -> u64 {
    format::frame_bytes(length, test_key().is_some())
}

fn payload(n: u8, length: usize) -> Bytes {
    (0..length).map(|i| n.wrapping_mul(31).wrapping_add(i as u8) | 1).collect()
}

fn append(files: &Files, n: u8, length: usize) -> PayloadLocation {
    files.append(SHARD, &[payload(n, length)]).unwrap()[0]
}

fn sync(files: &Files) -> Result<(), Error> {
    files.sync().now_or_never().expect("sync is blocking")
}

fn path(dir: &Path, segment: SegmentId) -> std::path::PathBuf {
    dir.join(format!("{:020}.segment", segment.0))
}

fn flip(dir: &Path, segment: SegmentId, at: u64) {
    let file = OpenOptions::new().read(true).write(true).open(path(dir, segment)).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 1], at).unwrap();
}

#[test]
fn uncached_payloads_stay_readable_even_before_their_sync() {
    let dir = tempfile::tempdir().unwrap();
    let files = open(dir.path());
    let large = Bytes::from(vec![7; 3 << 20]);
    let mut locations = files.append(SHARD, std::slice::from_ref(&large)).unwrap();
    sync(&files).unwrap();
    locations.extend(files.append(SHARD, std::slice::from_ref(&large)).unwrap());
    files.uncache(&locations);
    for at in locations {
        assert!(files.read(at).unwrap() == large);
    }
}

#[tokio::test]
async fn neighbors_are_loaded_with_one_read_and_fail_alone() {
    let dir = tempfile::tempdir().unwrap();
    let files = open(dir.path());
    // Twelve payloads fit in a segment.
    let all = Vec::from_iter((0..30).map(|n| append(&files, n, 5_100)));
    flip(dir.path(), all[1].segment, u64::from(all[1].offset) + 100);
    let wanted = [25, 3, 0, 1, 11, 12, 3];
    let loaded = files.load(wanted.map(|n| all[n]).to_vec()).await;
    assert_eq!(loaded.len(), wanted.len());
    for (n, result) in wanted.into_iter().zip(loaded) {
        let expected = if n == 1 { Err(true) } else { Ok(payload(n as u8, 5_100)) };
        assert_eq!(result.map_err(|error| error.is_corrupt()), expected, "{n}");
    }
    assert_eq!(files.stats().cold_reads.count, 4, "0 to 3, 11, 12 and 25");
    assert_eq!(files.read_cached(all[1]), None);
}

#[tokio::test]
async fn loads_that_are_not_polled_delay_no_other() {
    let dir = tempfile::tempdir().unwrap();
    let files = open(dir.path());
    let at = append(&files, 1, 100);
    let mut idle = Vec::from_iter((0..200).map(|_| files.load(vec![at])));
    assert!(idle.iter_mut().all(|load| load.now_or_never().is_none()));
    let loaded = tokio::time::timeout(std::time::Duration::from_secs(60), files.load(vec![at]));
    assert_eq!(loaded.await.unwrap().remove(0).unwrap(), payload(1, 100));
}

#[test]
fn a_read_from_memory_is_cold_only_if_it_opens_the_file() {
    let dir = tempfile::tempdir_in("/dev/shm").unwrap();
    let at = append(&open(dir.path()), 1, 5_000);
    let files = open(dir.path());
    assert_eq!(files.read_cached(at), None);
    for _ in 0..3 {
        assert_eq!(files.read(at).unwrap(), payload(1, 5_000));
    }
    assert_eq!(files.stats().cold_reads.count, 1);
}

#[test]
fn appended_payloads_are_readable_and_survive_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let files = open(dir.path());
    let payloads: Vec<Bytes> = (0..3000).map(|n| payload(n as u8, n as usize % 700)).collect();
    let locations = files.append(SHARD, &payloads).unwrap();
    sync(&files).unwrap();
    assert!(files.segments().len() > 10, "{} segments", files.segments().len());
    let check = |files: &Files| {
        for (at, payload) in locations.iter().zip(&payloads) {
            assert_eq!(files.read(*at).unwrap(), payload);
        }
    };
    check(&files);
    let before = files.segments();
    assert!(before.iter().rev().skip(1).all(|segment| segment.sealed));
    drop(files);

    let files = open(dir.path());
    check(&files);
    let after = files.segments();
    let (newest, found) = after.split_last().unwrap();
    assert!(found.iter().all(|segment| segment.sealed) && !newest.sealed);
    assert!(found.iter().map(|s| (s.id, s.bytes)).eq(before.iter().map(|s| (s.id, s.bytes))));
    for segment in found {
        let length = fs::metadata(path(dir.path(), segment.id)).unwrap().len();
        assert_eq!(length, segment.bytes, "unused space must be released");
    }
    let next = append(&files, 9, 10);
    assert!(next.segment > locations.last().unwrap().segment);
    drop(files);
    drop(open(dir.path()));
    drop(open(dir.path()));
    let files = fs::read_dir(dir.path()).unwrap().count();
    assert_eq!(files, found.len() + 2, "empty segments must not accumulate");
}

#[test]
fn an_encrypted_segment_shows_neither_payloads_nor_their_checksums() {
    let (dir, key) = (tempfile::tempdir().unwrap(), kontiki_encryption::Key::generate());
    let open = |key| Files::open(dir.path(), test_options(), key).unwrap();
    let at = append(&open(Some(key.clone())), 1, 100);
    let stored = fs::read(path(dir.path(), at.segment)).unwrap();
    for secret in [&payload(1, 8)[..], &at.crc.to_be_bytes()] {
        assert!(!stored.windows(secret.len()).any(|window| window == secret));
    }
    for other in [None, Some(kontiki_encryption::Key::generate())] {
        assert!(open(other).read(at).unwrap_err().is_corrupt());
    }
    assert_eq!(open(Some(key)).read(at).unwrap(), payload(1, 100));
}

#[test]
fn a_directory_cannot_be_opened_twice() {
    let dir = tempfile::tempdir().unwrap();
    let files = open(dir.path());
    let error = Files::open(dir.path(), test_options(), test_key()).unwrap_err();
    assert!(error.to_string().contains("another node"), "{error}");
    drop(files);
    open(dir.path());
}

#[test]
fn appends_after_a_torn_tail_go_to_a_new_segment() {
    let dir = tempfile::tempdir().unwrap();
    let files = open(dir.path());
    let kept = append(&files, 1, 5000);
    sync(&files).unwrap();
    let torn = append(&files, 2, 9000);
    let lost = append(&files, 3, 100);
    drop(files);
    // Simulates a power cut that keeps the second frame's header and part of its payload.
    let file = OpenOptions::new().write(true).open(path(dir.path(), kept.segment)).unwrap();
    let length = file.metadata().unwrap().len();
    file.set_len(u64::from(torn.offset) + 4000).unwrap();
    file.set_len(length).unwrap();

    let files = open(dir.path());
    assert_eq!(files.read(kept).unwrap(), payload(1, 5000));
    assert!(files.read(torn).unwrap_err().is_corrupt());
    assert!(matches!(files.read(lost), Err(Error::NoPayload { .. } | Error::Corrupt { .. })));
    let next = append(&files, 4, 50);
    assert!(next.segment > kept.segment, "an old frame must never be overwritten");
    assert_eq!(files.read(next).unwrap(), payload(4, 50));
}

#[test]
fn frames_after_a_corrupt_one_are_kept() {
    let dir = tempfile::tempdir().unwrap();
    let files = open(dir.path());
    let all: Vec<_> = (0..4).map(|n| append(&files, n, 6000)).collect();
    sync(&files).unwrap();
    drop(files);
    let segment = all[0].segment;
    flip(dir.path(), segment, u64::from(all[1].offset) + 6);
    flip(dir.path(), segment, u64::from(all[2].offset) + FRAME_HEADER_BYTES as u64 + 77);

    let files = open(dir.path());
    let reason = |at| match files.read(at) {
        Err(Error::Corrupt { what, reason }) => format!("{what}: {reason}"),
        other => panic!("{other:?}"),
    };
    assert_eq!(files.read(all[0]).unwrap(), payload(0, 6000));
    assert!(reason(all[1]).contains("invalid frame header"), "{}", reason(all[1]));
    let mismatch = if test_key().is_some() { "decryption failed" } else { "CRC" };
    assert!(reason(all[2]).contains(mismatch), "{}", reason(all[2]));
    assert!(reason(all[2]).contains("00000000000000000001.segment"), "{}", reason(all[2]));
    assert_eq!(files.read(all[3]).unwrap(), payload(3, 6000));
    // Reading fails if the location's checksum or offset does not match what is stored.
    let wrong = PayloadLocation { crc: all[3].crc ^ 1, ..all[3] };
    assert!(reason(wrong).contains("different payload"));
    let within = PayloadLocation { offset: all[3].offset + 1, length: 10, ..all[3] };
    assert!(reason(within).contains("no frame at this offset"));
}

#[test]
fn invalid_files_do_not_affect_other_segments() {
    let dir = tempfile::tempdir().unwrap();
    let files = open(dir.path());
    let first = append(&files, 1, 60_000);
    let second = append(&files, 2, 60_000);
    drop(files);
    flip(dir.path(), first.segment, 3);
    fs::write(dir.path().join("notes.txt"), "not ours").unwrap();
    // Simulates a power cut right after a segment was created.
    let unwritten = File::create(path(dir.path(), SegmentId(7))).unwrap();
    unwritten.set_len(64 << 10).unwrap();

    let files = open(dir.path());
    match files.read(first) {
        Err(Error::Corrupt { what, .. }) => assert!(what.contains("1.segment"), "{what}"),
        other => panic!("{other:?}"),
    }
    assert_eq!(files.read(second).unwrap(), payload(2, 60_000));
    let ids: Vec<_> = files.segments().iter().map(|segment| segment.id.0).collect();
    assert_eq!(ids, [1, 2, 8]);
    assert!(files.remove(first.segment).unwrap(), "a corrupt segment must be removable");
    assert!(dir.path().join("notes.txt").exists());
}

#[test]
fn an_oversized_payload_gets_its_own_segment() {
    let dir = tempfile::tempdir().unwrap();
    let files = open(dir.path());
    let all = files.append(SHARD, &[payload(1, 10), payload(2, 300_000), payload(3, 10)]).unwrap();
    sync(&files).unwrap();
    assert!(all[0].segment < all[1].segment && all[1].segment < all[2].segment);
    assert_eq!(files.read(all[1]).unwrap(), payload(2, 300_000));
    let info = files.segments()[1];
    let frame = frame_bytes(300_000);
    assert_eq!((info.id, info.bytes), (all[1].segment, FILE_HEADER_BYTES as u64 + frame));
}

#[test]
fn a_failed_write_or_sync_poisons_the_store() {
    let poisoned = |files: &Files| {
        assert!(matches!(files.append(SHARD, &[payload(1, 9)]), Err(Error::Poisoned(_))));
        assert!(matches!(sync(files), Err(Error::Poisoned(_))));
        assert!(matches!(files.remove(SegmentId(1)), Err(Error::Poisoned(_))));
        assert!(files.poison_reason().is_some());
    };
    let dir = tempfile::tempdir().unwrap();
    let files = open(dir.path());
    let before = append(&files, 1, 100);
    let read_only = File::open(path(dir.path(), before.segment)).unwrap();
    files.writer.lock().replace_file(Arc::new(read_only));
    assert!(matches!(files.append(SHARD, &[payload(2, 9)]), Err(Error::Io { .. })));
    poisoned(&files);
    assert_eq!(files.read(before).unwrap(), payload(1, 100), "reads must still work");
    drop(files);

    // Writes to /dev/null succeed, but syncs fail.
    let files = open(dir.path());
    let null = OpenOptions::new().write(true).open("/dev/null").unwrap();
    files.writer.lock().replace_file(Arc::new(null));
    append(&files, 3, 10);
    assert!(matches!(sync(&files), Err(Error::Io { op, .. }) if op.contains("syncing")));
    poisoned(&files);
    drop(files);

    // Creating the next segment fails.
    let files = open(&dir.path().join("gone"));
    append(&files, 4, 60_000);
    fs::remove_dir_all(dir.path().join("gone")).unwrap();
    assert!(matches!(files.append(SHARD, &[payload(5, 60_000)]), Err(Error::Io { .. })));
    poisoned(&files);
}

#[test]
fn a_full_disk_rejects_only_appends() {
    let dir = tempfile::tempdir().unwrap();
    let files = open(dir.path());
    let before = append(&files, 1, 60_000);
    let full = OpenOptions::new().write(true).open("/dev/full").unwrap();
    let file = files.writer.lock().replace_file(Arc::new(full));
    let error = files.append(SHARD, &[payload(2, 100)]).unwrap_err();
    assert!(error.is_full(), "{error}");
    files.writer.lock().replace_file(file);
    files.writer.lock().take_unsynced();
    append(&files, 3, 60_000);
    sync(&files).unwrap();
    drop(files);

    let full = Options { free_bytes_min: u64::MAX / 2, ..test_options() };
    let files = Files::open(dir.path(), full.clone(), test_key()).unwrap();
    assert!(files.segments().iter().all(|segment| segment.sealed), "no segment is created");
    assert!(files.append(SHARD, &[payload(4, 100)]).unwrap_err().is_full());
    assert!(files.append(SHARD, &[payload(4, 100)]).unwrap_err().is_full(), "must not be poisoned");
    assert_eq!(files.read(before).unwrap(), payload(1, 60_000));
    sync(&files).unwrap();
    assert!(files.remove(before.segment).unwrap());
    drop(files);
    let files =
        Files::open(dir.path(), Options { preallocate: false, ..full }, test_key()).unwrap();
    assert!(files.append(SHARD, &[payload(4, 100)]).unwrap_err().is_full());
}

#[test]
fn segments_are_removed_unless_they_are_pinned() {
    let dir = tempfile::tempdir().unwrap();
    let files = open(dir.path());
    let all: Vec<_> = (0..4).map(|n| append(&files, n, 60_000)).collect();
    let free = files.pin();
    drop(free);
    assert!(files.remove(all[0].segment).unwrap());
    assert!(!files.remove(all[0].segment).unwrap(), "already removed");
    assert!(!files.remove(all[3].segment).unwrap(), "the active segment must stay");
    assert!(matches!(files.read(all[0]), Err(Error::NoPayload { .. })));
    let (pin, later) = (files.pin(), append(&files, 5, 60_000));
    append(&files, 6, 60_000);
    assert!(!files.remove(all[1].segment).unwrap());
    assert_eq!(files.read(all[1]).unwrap(), payload(1, 60_000));
    assert!(files.remove(later.segment).unwrap(), "the segment is newer than the pin");
    drop(pin);
    assert!(files.remove(all[1].segment).unwrap());
    assert!(!path(dir.path(), all[1].segment).exists());
    let (segments, bytes) = files.table.size();
    assert_eq!((segments, files.stats().segments, files.stats().disk_bytes), (3, 3, bytes));
}

#[test]
fn sync_is_skipped_without_new_appends() {
    let dir = tempfile::tempdir().unwrap();
    let files =
        Files::open(dir.path(), Options { preallocate: false, ..test_options() }, test_key())
            .unwrap();
    sync(&files).unwrap();
    assert_eq!(files.stats().syncs, 0);
    for n in 0..5 {
        append(&files, n, 40_000);
    }
    let unsynced = files.writer.lock().take_unsynced();
    assert_eq!(unsynced.files.len(), 5, "sealed segments must be included");
    assert!(unsynced.directory);
    append(&files, 9, 10);
    sync(&files).unwrap();
    sync(&files).unwrap();
    assert_eq!(files.stats().syncs, 1);
    let frames = 5 * frame_bytes(40_000) + frame_bytes(10);
    assert_eq!(files.stats().appended_bytes, frames);
}

#[test]
fn payloads_are_read_while_others_are_appended_and_removed() {
    let dir = tempfile::tempdir().unwrap();
    let files = Arc::new(open(dir.path()));
    let written = Arc::new(Mutex::new(Vec::new()));
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let appender = |shard: u32| {
            let (files, written) = (files.clone(), written.clone());
            move || {
                for n in 0..400_u32 {
                    let payloads = [payload(n as u8, 900), payload(n as u8 ^ 0x55, 17)];
                    let at = files.append(ShardId(shard), &payloads).unwrap();
                    if n % 16 == 0 {
                        sync(&files).unwrap();
                    }
                    written.lock().extend(at.into_iter().zip(payloads));
                }
            }
        };
        let reader = || {
            let mut reads = 0;
            while !done.load(Ordering::Acquire) || reads == 0 {
                let some: Vec<_> = written.lock().iter().rev().step_by(7).cloned().collect();
                for (at, payload) in some {
                    assert_eq!(files.read(at).unwrap(), payload);
                    reads += 1;
                }
            }
        };
        let appenders = [scope.spawn(appender(1)), scope.spawn(appender(2))];
        scope.spawn(reader);
        appenders.into_iter().for_each(|appender| appender.join().unwrap());
        done.store(true, Ordering::Release);
    });
    let written = written.lock();
    assert_eq!(written.len(), 1600);
    for (at, payload) in written.iter() {
        assert_eq!(files.read(*at).unwrap(), payload);
    }
    let starts: std::collections::BTreeSet<_> =
        written.iter().map(|(at, _)| (at.segment, at.offset)).collect();
    assert_eq!(starts.len(), 1600, "locations must be unique");
}

#[test]
fn validation_names_the_invalid_option() {
    let error = Options { segment_bytes: 1, ..test_options() }.validate().unwrap_err();
    assert_eq!(error.key, "segments.segment_bytes");
    let error = Options { open_files_max: 0, ..test_options() }.validate().unwrap_err();
    assert_eq!(error.key, "segments.open_files_max");
    Options::default().validate().unwrap();
}

#[test]
fn an_unreadable_segment_can_recover_and_blocks_no_appends() {
    let dir = tempfile::tempdir().unwrap();
    let old = {
        let files = open(dir.path());
        let old = append(&files, 1, 100);
        sync(&files).unwrap();
        old
    };
    let files = open(dir.path());
    let before = append(&files, 2, 100);
    let (file, away) = (path(dir.path(), old.segment), dir.path().join("away"));
    fs::rename(&file, &away).unwrap();
    assert!(files.read(old).unwrap_err().is_unreadable());
    let after = append(&files, 3, 100);
    assert!(after.segment > before.segment, "rebuilt data must go to a new file");
    assert!(files.read(old).unwrap_err().is_unreadable());
    assert_eq!(append(&files, 4, 100).segment, after.segment, "one new file is enough");

    fs::rename(&away, &file).unwrap();
    assert_eq!(files.read(old).unwrap(), payload(1, 100));
    fs::remove_file(&file).unwrap();
    assert!(files.remove(old.segment).unwrap());
}

#[test]
fn erasure_overwrites_only_unused_payloads_before_its_end() {
    let dir = tempfile::tempdir().unwrap();
    let files = open(dir.path());
    let all: Vec<_> = (0..6).map(|n| append(&files, n, 5_000)).collect();
    let (segment, end) = (all[0].segment, files.segments()[0].bytes);
    let later = append(&files, 6, 5_000);
    sync(&files).unwrap();
    let live = [all[1], all[4]];
    // A corrupt header must not hide the unused payloads behind it.
    flip(dir.path(), segment, u64::from(all[2].offset));

    let link = dir.path().join("copy");
    fs::hard_link(path(dir.path(), segment), &link).unwrap();
    assert!(files.erase(segment, end, &live).unwrap_err().to_string().contains("hard link"));
    assert_eq!(files.read(all[0]).unwrap(), payload(0, 5_000));
    fs::remove_file(link).unwrap();

    // An interrupted erasure has covered only a part of the file.
    let stored = frame_bytes(5_000) - FRAME_HEADER_BYTES as u64;
    assert_eq!(files.erase(segment, u64::from(all[1].offset), &[]).unwrap(), stored);
    drop(files);
    let files = open(dir.path());
    assert!(files.erase(segment, end, &live).unwrap() >= 15_000);
    assert_eq!(files.erase(segment, end, &live).unwrap(), 0);
    drop(files);

    let (files, bytes) = (open(dir.path()), fs::read(path(dir.path(), segment)).unwrap());
    for at in [0, 2, 3, 5].map(|n| all[n]) {
        let erased = &bytes[at.offset as usize + FRAME_HEADER_BYTES..][..5_000];
        assert!(erased.iter().all(|byte| *byte == 0), "offset {}", at.offset);
    }
    for (n, at) in [(1, all[1]), (4, all[4]), (6, later)] {
        assert_eq!(files.read(at).unwrap(), payload(n, 5_000));
    }
}
