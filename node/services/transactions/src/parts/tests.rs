//! Tests of splitting a unit of work into parts and pieces.

use kontiki_base::batch::{self, Record};
use kontiki_state::queue::{Enqueue, StageSettle};
use kontiki_storage::id::PartitionId;

use super::*;

fn send(shard: u32, queue: u64, payload: Vec<u8>) -> PlannedWrite {
    let records = [Record { key: None, value: None, headers: Vec::new(), timestamp_ms: 1 }];
    let (header, _) = batch::build_for_transfer(records.iter()).unwrap();
    let (queue, attributes, sizes) = (PartitionId(queue), Vec::new(), Vec::new());
    let write = Write::Send(Enqueue {
        queue,
        payload: 0,
        header,
        attributes,
        origin: None,
        sizes,
        aliases: None,
    });
    PlannedWrite {
        source: 0,
        shard: ShardId(shard),
        content: Content::Encoded(write, Some(payload.into())),
    }
}

fn settle(shard: u32, queue: u64) -> PlannedWrite {
    let (queue, settlements, reasons) = (PartitionId(queue), Vec::new(), Vec::new());
    let write = Write::Settle(StageSettle { queue, settlements, reasons });
    PlannedWrite { source: 0, shard: ShardId(shard), content: Content::Encoded(write, None) }
}

fn key(shard: u32) -> (ShardId, KeyClaim) {
    let (name, fingerprint, result) = ("k".to_owned(), Vec::new(), Vec::new());
    (
        ShardId(shard),
        KeyClaim { name, fingerprint, result, retention_ms: 1, keys_max: 1, scope: None },
    )
}

/// Returns each part's shard, and whether it has outputs and inputs.
fn participants(parts: &[Part]) -> Vec<(u32, bool, bool)> {
    let all = parts.iter().map(|part| part.participant);
    all.map(|it| (it.shard.0, it.has_outputs, it.has_inputs)).collect()
}

fn lengths(part: &Part) -> Vec<usize> {
    part.pieces.iter().map(|piece| piece.contents.len()).collect()
}

#[test]
fn the_first_output_or_else_the_first_write_selects_the_coordinator() {
    let writes = vec![settle(2, 1), send(5, 2, vec![0]), send(2, 3, vec![0])];
    let parts = split(writes, Some(key(1)));
    assert_eq!(participants(&parts), [(5, true, false), (1, false, true), (2, true, true)]);
    let parts = split(vec![settle(3, 1), settle(2, 2)], None);
    assert_eq!(participants(&parts), [(3, false, true), (2, false, true)]);
    assert_eq!(participants(&split(Vec::new(), Some(key(4)))), [(4, false, true)]);
    assert!(split(Vec::new(), None).is_empty());
}

#[test]
fn a_part_starts_with_the_key_and_remembers_the_plan_order() {
    let writes = vec![send(1, 1, vec![0]), send(2, 2, vec![0]), settle(1, 3), send(1, 1, vec![0])];
    let parts = split(writes, Some(key(1)));
    assert_eq!(parts[0].pieces[0].planned, [None, Some(0), Some(2), Some(3)]);
    assert_eq!((&parts[0].outputs, &parts[1].outputs), (&vec![0, 3], &vec![1]));
}

#[test]
fn each_write_refers_to_its_own_payload_within_its_piece() {
    let size = PIECE_BYTES_MAX / 3;
    let sends = (0..5).map(|number| send(1, u64::from(number), vec![number; size]));
    let parts = split([settle(1, 9)].into_iter().chain(sends).collect(), None);
    assert_eq!(lengths(&parts[0]), [3, 2, 1]);
    let mut found = Vec::new();
    for piece in &parts[0].pieces {
        let encoded = piece.contents.iter().map(|content| {
            let Content::Encoded(write, payload) = content else { panic!("{content:?}") };
            (write.clone(), payload.clone())
        });
        let (writes, payloads) = number_payloads(encoded.collect());
        for write in writes {
            if let Write::Send(enqueue) = write {
                found.push((enqueue.queue.0, payloads[usize::from(enqueue.payload)][0]));
            }
        }
    }
    assert_eq!(found, [(0, 0), (1, 1), (2, 2), (3, 3), (4, 4)]);
    assert!(parts[0].bytes() > 5 * size);
}

#[test]
fn a_write_over_the_piece_size_gets_its_own_piece() {
    let large = || send(1, 1, vec![0; PIECE_BYTES_MAX + 1]);
    let parts = split(vec![large(), settle(1, 2), settle(1, 3), large()], None);
    assert_eq!(lengths(&parts[0]), [1, 2, 1]);
}

#[test]
fn many_small_writes_are_split_by_count() {
    let parts = split((0..=PIECE_WRITES_MAX).map(|_| send(1, 1, vec![0])).collect(), None);
    assert_eq!(lengths(&parts[0]), [PIECE_WRITES_MAX, 1]);
}

#[test]
fn the_first_send_or_else_the_first_settlement_wakes_consumers() {
    let brings = |writes| split(writes, None)[0].brings;
    let mixed = vec![settle(1, 7), send(1, 8, vec![0]), send(1, 9, vec![0]), settle(1, 6)];
    assert_eq!(brings(mixed), Some(ConsumerWakeup::Messages(PartitionId(8), 1)));
    let settlements = vec![settle(1, 7), settle(1, 6)];
    assert_eq!(brings(settlements), Some(ConsumerWakeup::Unblocked(PartitionId(7))));
}
