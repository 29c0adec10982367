//! Tests which gaps a node can start with, and what they change.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::memory::{Disk, MemoryEngine};
use kontiki_storage::payload::PayloadLocation;

use super::*;
use crate::tests::cluster::{BatchMachine, row_key};
use crate::types::{Membership, StoredMembership, log_id};

const SHARD: ShardId = ShardId(1);

/// Returns a store whose replica of `shard` has applied entry 5.
fn store(shard: ShardId, voters: &[u64]) -> Arc<MemoryEngine> {
    let set = BTreeSet::from_iter(voters.iter().copied());
    let membership = Membership::new_with_defaults(vec![set], voters.iter().copied());
    let membership = StoredMembership::new(Some(log_id(1, 1)), membership);
    let applied = AppliedState { log_id: Some(log_id(1, 5)), membership, time_ms: 0 };
    let mut rows = WriteBatch::new();
    rows.put(Family::State, key::replica(shard), 1_u64.to_be_bytes().to_vec());
    rows.put(Family::State, key::applied(Space::first(shard)), codec::encode_applied(&applied));
    let engine = MemoryEngine::open(&Disk::new());
    engine.write(rows).unwrap();
    engine
}

fn handler() -> BatchMachine {
    BatchMachine(Space::first(SHARD))
}

fn prepare(engine: &MemoryEngine, family: Family, range: KeyRange) -> Result<(), Error> {
    Salvaged { source: engine, engine, gaps: &[Gap { family, range }] }.prepare_node(&handler())
}

/// Returns the offsets that a salvage has filled in.
fn filled(engine: &MemoryEngine) -> Vec<u64> {
    let row = |offset: &u64| engine.get(Family::State, &row_key(Space::first(SHARD), *offset));
    Vec::from_iter((0..20).filter(|offset| row(offset).unwrap().is_some()))
}

fn batches(shard: ShardId) -> KeyRange {
    key::batches(Space::first(shard), PartitionId(1), Offset(3), Offset(9))
}

fn is_marked(engine: &MemoryEngine) -> bool {
    is_incomplete(&engine.get(Family::State, &key::applied(Space::first(SHARD))).unwrap().unwrap())
}

#[test]
fn a_gap_in_the_state_makes_a_replica_incomplete_and_releases_its_payloads() {
    let (engine, space) = (store(SHARD, &[1, 2, 3]), Space::first(SHARD));
    let location = PayloadLocation { segment: SegmentId(1), offset: 0, length: 9, crc: 0 };
    let mut rows = WriteBatch::new();
    rows.acquire(location, batches(SHARD).start);
    Accounting::open(engine.as_ref()).unwrap().write(engine.as_ref(), space, rows).unwrap();

    prepare(&engine, Family::State, batches(SHARD)).unwrap();
    assert!(is_marked(&engine) && filled(&engine).is_empty());
    assert_eq!(Accounting::open(engine.as_ref()).unwrap().live_bytes(SegmentId(1)), 0);
    let later = Salvaged { source: engine.as_ref(), engine: engine.as_ref(), gaps: &[] };
    later.prepare_reading(SHARD, &handler()).unwrap();
    assert_eq!(filled(&engine), Vec::from_iter(3..9));
}

#[test]
fn the_only_replica_fills_its_gaps_and_purges_its_log() {
    let engine = store(SHARD, &[1]);
    assert!(is_useful(engine.as_ref()));
    let mut rows = WriteBatch::new();
    rows.put(Family::State, key::scrub(), "position");
    engine.write(rows).unwrap();
    prepare(&engine, Family::State, batches(SHARD)).unwrap();
    assert_eq!(engine.get(Family::State, &key::scrub()).unwrap(), None);
    assert_eq!(filled(&engine), Vec::from_iter(3..9));
    assert!(!is_marked(&engine));
    let purged = engine.get(Family::Log, &key::raft_purged(SHARD)).unwrap();
    assert_eq!(purged, Some(codec::encode_log_id(&log_id(1, 5))));
}

#[test]
fn a_gap_is_refused_if_nothing_can_fill_it() {
    // This node has replica 1, so in the first shard it is no member.
    let shards = [(SHARD, &[2][..]), (ShardId::CATALOG, &[1]), (ShardId::CATALOG, &[1, 2, 3])];
    for (shard, voters) in shards {
        let engine = store(shard, voters);
        assert!(!is_useful(engine.as_ref()));
        assert!(prepare(&engine, Family::State, batches(shard)).is_err());
    }
    let engine = store(SHARD, &[1, 2, 3]);
    assert!(is_useful(engine.as_ref()));
    assert!(prepare(&engine, Family::Log, key::raft_entries(SHARD, 4, 7)).is_err());
    assert!(prepare(&engine, Family::State, key::replicas()).is_err());
}

#[test]
fn a_running_erasure_forgets_the_sequence_number_of_the_old_store() {
    let engine = store(SHARD, &[1, 2, 3]);
    let mut rows = WriteBatch::new();
    rows.put(Family::State, key::erasure(1), vec![1_u8; 33]);
    engine.write(rows).unwrap();
    prepare(&engine, Family::State, batches(SHARD)).unwrap();
    let row = engine.get(Family::State, &key::erasure(1)).unwrap().unwrap();
    assert_eq!(row[23..], [1, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
}

#[test]
fn a_gap_among_applied_entries_only_purges_them() {
    let engine = store(SHARD, &[1, 2, 3]);
    prepare(&engine, Family::Log, key::raft_entries(SHARD, 4, 6)).unwrap();
    let purged = engine.get(Family::Log, &key::raft_purged(SHARD)).unwrap();
    assert_eq!(purged, Some(codec::encode_log_id(&log_id(1, 5))));
    assert!(!is_marked(&engine));
}
