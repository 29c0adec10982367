//! Tests of stalled syncs and bad sectors on the in-memory disk.

use std::time::Duration;

use bytes::Bytes;

use crate::WriteBatch;
use crate::engine::{Engine, Family, View};
use crate::id::ShardId;
use crate::memory::{Device, Disk, MemoryEngine, ReadError};
use crate::payload::Payloads;

fn put(engine: &MemoryEngine) {
    let mut batch = WriteBatch::new();
    batch.put(Family::State, vec![1_u8], vec![2_u8]);
    engine.write(batch).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_stalled_sync_completes_when_the_stall_ends() {
    let disk = Disk::new();
    let engine = MemoryEngine::open(&disk);
    put(&engine);
    disk.faults().set_stalled(Device::Rows, true);
    let mut sync = engine.sync();
    assert!(tokio::time::timeout(Duration::from_secs(60), &mut sync).await.is_err());
    assert_eq!(disk.faults().unsynced().writes, 1);
    disk.faults().set_stalled(Device::Rows, false);
    sync.await.unwrap();
    assert_eq!(disk.faults().unsynced().writes, 0);
}

#[test]
fn a_row_on_a_bad_sector_fails_until_it_is_written_again() {
    for (error, is_corrupt) in [(ReadError::Unreadable, true), (ReadError::Io, false)] {
        let disk = Disk::new();
        let engine = MemoryEngine::open(&disk);
        put(&engine);
        disk.faults().fail_row_reads(Family::State, &[1], error);
        assert_eq!(engine.get(Family::State, &[1]).unwrap_err().is_corrupt(), is_corrupt);
        put(&engine);
        assert!(engine.get(Family::State, &[1]).unwrap().is_some());
    }
}

#[test]
fn only_the_payload_on_a_bad_sector_fails() {
    let disk = Disk::new();
    let payloads = disk.open_payloads();
    let stored = payloads.append(ShardId(1), &[Bytes::from("bad"), Bytes::from("good")]).unwrap();
    assert!(disk.faults().fail_payload_reads(stored[0], ReadError::Unreadable));
    assert!(payloads.read(stored[0]).unwrap_err().is_corrupt());
    assert_eq!(payloads.read(stored[1]).unwrap(), "good");
}
