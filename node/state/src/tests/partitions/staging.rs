//! Tests of the batches that a unit of work stages and later appends to a topic.

use kontiki_storage::id::{Offset, PartitionId, ProducerId, SegmentId};
use kontiki_storage::payload::{PayloadLocation, PayloadRef};

use super::any_order::check_rows;
use super::compaction::ID;
use super::transactions::{QUEUE, call, create};
use crate::apply::{Context, outcome};
use crate::partition::{
    Append, Attributes, BatchAppendReply, BatchHeader, ProducerEpoch, ProducerStamp, Sequence,
    transaction,
};
use crate::tests::Shard;

const BYTES: u32 = 2_000;

fn append() -> Append {
    let header = BatchHeader {
        record_count: 2,
        last_offset_delta: 1,
        base_timestamp: 1_000,
        max_timestamp: 1_000,
        bytes: BYTES,
        attributes: Attributes::default(),
        producer: None,
    };
    Append { partition: ID, payload: 0, header, leader_term: None }
}

fn payload(segment: u64) -> PayloadRef {
    let segment = SegmentId(segment);
    PayloadRef::Stored(PayloadLocation { segment, offset: 0, length: BYTES, crc: 7 })
}

/// Returns the code with which `append` is rejected, if it is.
fn check(shard: &mut Shard, append: Append) -> Option<u16> {
    let payloads = [payload(1)];
    let checked = call(shard, |all, mut context| {
        let context = Context { payloads: &payloads, ..context.reborrow() };
        transaction::check_produce(all, context, &append, None)
    });
    outcome(checked).unwrap().err().map(|rejection| rejection.code())
}

/// Stages a batch whose payload is in the segment numbered like its slot.
fn stage(shard: &mut Shard, slot: u64) {
    assert_eq!(check(shard, append()), None);
    call(shard, |all, context| {
        transaction::stage_payload(all.space(), context, slot, &payload(slot), &append().header);
    });
}

fn commit(shard: &mut Shard, slot: u64, wall_ms: Option<i64>) -> Option<BatchAppendReply> {
    call(shard, |all, mut context| {
        let payload = transaction::take_payload(all.space(), context.reborrow(), slot).unwrap();
        transaction::commit_produce(all, context, &append(), wall_ms, &payload).unwrap()
    })
}

#[test]
fn staged_batches_get_their_offsets_at_commit_whatever_the_settings_are_then() {
    let hashes = [false, true].map(|reloads| {
        let mut shard = create("");
        stage(&mut shard, 7);
        stage(&mut shard, 8);
        shard.line("append 1");
        shard.line("settings 1 version=2 message_bytes_max=1024");
        assert_eq!(check(&mut shard, append()), Some(103));
        if reloads {
            shard.reload();
        }
        shard.stamp.time_ms = 2_000;
        let replies = [(8, 1_500), (7, 2_500)].map(|(slot, wall_ms)| {
            let reply = commit(&mut shard, slot, Some(wall_ms)).unwrap();
            (reply.base_offset, reply.append_time_ms)
        });
        assert_eq!(replies, [(Offset(1), 2_000), (Offset(3), 2_500)]);
        shard.reload();
        check_rows(&shard);
        assert!(!shard.log().has_transactions());
        shard.hash()
    });
    assert_eq!(hashes[0], hashes[1]);
}

#[test]
fn a_commit_to_a_deleted_partition_leaves_no_payload() {
    let mut shard = create("");
    stage(&mut shard, 7);
    shard.line("delete 1");
    assert_eq!(shard.line("live"), "1 payloads");
    assert_eq!(commit(&mut shard, 7, None), None);
    assert_eq!(shard.line("live"), "0 payloads");
    let again = call(&mut shard, |all, context| transaction::take_payload(all.space(), context, 7));
    assert!(again.unwrap_err().is_corrupt());
}

#[test]
fn a_staged_batch_survives_a_backup_that_moves_its_payload() {
    let mut old = create("");
    stage(&mut old, 7);
    let mut new = old.restored_into(Shard::new(1), true);
    assert!(commit(&mut new, 7, None).is_some());
    new.reload();
    check_rows(&new);
    assert_eq!(new.rows.live.keys().map(|at| at.segment.0).collect::<Vec<_>>(), [99]);
}

#[test]
fn only_plain_batches_for_topics_can_be_staged() {
    let mut shard = create("");
    shard.write();
    let (id, epoch, base_sequence) = (ProducerId(5), ProducerEpoch(0), Sequence(0));
    let (mut idempotent, mut transactional) = (append(), append());
    idempotent.header.producer = Some(ProducerStamp { id, epoch, base_sequence });
    transactional.header.attributes.transactional = true;
    for (append, code) in [
        (idempotent, 3),
        (transactional, 104),
        (Append { partition: QUEUE, ..append() }, 151),
        (Append { partition: PartitionId(0), ..append() }, 100),
        (Append { payload: 1, ..append() }, 104),
    ] {
        assert_eq!(check(&mut shard, append), Some(code), "{append:?}");
    }
    assert!(shard.is_unchanged());
}

#[test]
fn a_unit_cannot_produce_to_an_event_store() {
    assert_eq!(check(&mut create("event_store=true"), append()), Some(112));
}
