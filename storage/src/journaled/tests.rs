//! Tests of the rows of journaled payloads, and of restoring segment files from them.

use std::fs;
use std::path::{Path, PathBuf};

use kontiki_encryption::{Key, PayloadCipher};

use super::*;
use crate::Engine as _;
use crate::files::{Files, Options, SegmentReader};
use crate::id::SegmentId;
use crate::memory::{Disk, MemoryEngine};
use crate::payload::Payloads as _;

const SHARD: ShardId = ShardId(3);

fn open(dir: &Path, key: Option<&Key>, journaled: &[AppendedPayload]) -> Result<Files, Error> {
    let options = Options { segment_bytes: 300_000, free_bytes_min: 0, ..Options::default() };
    Files::restore(dir, options, key.cloned(), journaled)
}

/// Appends five payloads to segments 1 and 2.
fn append(dir: &Path, key: Option<&Key>) -> Vec<AppendedPayload> {
    let files = open(dir, key, &[]).unwrap();
    let append = |(number, length)| {
        let bytes = Bytes::from(vec![number; length]);
        let location = files.append(SHARD, std::slice::from_ref(&bytes)).unwrap()[0];
        AppendedPayload { location, shard: SHARD, bytes }
    };
    (1..).zip([3_000, 20_000, 256_000, 64_000, 8_000]).map(append).collect()
}

fn path(dir: &Path, segment: u64) -> PathBuf {
    dir.join(format!("{segment:020}.segment"))
}

fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

#[test]
fn segments_are_restored_after_any_loss_of_unsynced_bytes() {
    let losses: [fn(&Path); 5] = [
        |path| fs::remove_file(path).unwrap(),
        |path| change(path, Vec::clear),
        |path| change(path, |bytes| bytes.truncate(2_000)),
        |path| change(path, |bytes| bytes.fill(0)),
        |path| change(path, |bytes| bytes.chunks_mut(4_096).step_by(2).for_each(|it| it.fill(0))),
    ];
    let key = Key::generate();
    for (key, lose) in [None, Some(&key)].into_iter().flat_map(|key| losses.map(|it| (key, it))) {
        let root = tempfile::tempdir().unwrap();
        let (dir, mut journaled) = (root.path(), append(root.path(), key));
        let uncommitted = journaled.remove(1);
        // The second loss interrupts the recovery from the first.
        for _ in 0..2 {
            (1..=2).for_each(|segment| lose(&path(dir, segment)));
            let reader = SegmentReader::open(dir, key.cloned()).unwrap();
            assert!(journaled.iter().all(|it| reader.read(it.location).is_err()));
            let reader = reader.with_journaled(journaled.clone());
            assert!(journaled.iter().all(|it| reader.read(it.location).unwrap() == it.bytes));
            drop(reader);
            let files = open(dir, key, &journaled).unwrap();
            assert!(files.segments().last().unwrap().id > SegmentId(2), "an id was used again");
        }
        let files = open(dir, key, &[]).unwrap();
        assert!(files.read(uncommitted.location).unwrap_err().is_corrupt());
        let live = [journaled[0].location, journaled[1].location];
        files.erase(SegmentId(1), files.segments()[0].bytes, &live).unwrap();
        assert!(journaled.iter().all(|it| files.read(it.location).unwrap() == it.bytes));
    }
}

#[test]
fn a_restored_frame_gets_a_new_nonce_and_its_neighbors_stay() {
    let (dir, key) = (tempfile::tempdir().unwrap(), Key::generate());
    let payloads = append(dir.path(), Some(&key));
    let [start, end] = [1, 2].map(|index| payloads[index].location.offset as usize);
    let before = fs::read(path(dir.path(), 1)).unwrap();
    open(dir.path(), Some(&key), &payloads[1..2]).unwrap();
    let after = fs::read(path(dir.path(), 1)).unwrap();
    let tag_and_nonce = end - PayloadCipher::OVERHEAD_BYTES..end;
    assert_ne!(before[tag_and_nonce.clone()], after[tag_and_nonce]);
    assert!(before[..start] == after[..start] && before[end..] == after[end..]);
}

#[test]
fn restoring_may_use_the_disk_reserve() {
    let dir = tempfile::tempdir().unwrap();
    let payloads = append(dir.path(), None);
    fs::remove_file(path(dir.path(), 2)).unwrap();
    let options = Options { free_bytes_min: u64::MAX, ..Options::default() };
    let files = Files::restore(dir.path(), options, None, &payloads).unwrap();
    assert!(files.append(SHARD, &[payloads[0].bytes.clone()]).unwrap_err().is_full());
    assert!(payloads.iter().all(|it| files.read(it.location).unwrap() == it.bytes));
}

#[test]
fn only_damaged_copies_are_left_out() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), Disk::new());
    let (mut payloads, mut batch) = (append(dir.path(), None), WriteBatch::new());
    payloads[3].location.crc ^= 1;
    payloads.iter().for_each(|payload| payload.clone().journal(0, &mut batch));
    MemoryEngine::open(&disk).write(batch).unwrap();
    disk.faults().corrupt_row(Family::Log, &key::journaled_payload(0, payloads[1].location, SHARD));
    assert!(read(&disk.view()).unwrap().iter().eq(payloads.iter().step_by(2)));
}

#[test]
fn the_key_is_frozen() {
    let at = PayloadLocation { segment: SegmentId(2), offset: 4, length: 9, crc: 6 };
    let fields = [0, 1, 0, 2, 4, 6, 3].map(u32::to_be_bytes);
    let expected = [&[255, 255, 255, 255, 5], fields.as_flattened()].concat();
    assert_eq!(key::journaled_payload(1, at, SHARD), expected);
}
