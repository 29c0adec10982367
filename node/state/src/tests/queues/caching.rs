//! Tests that ordinary commands read no stored rows and share the rows that they write, and that
//! this changes no result.

use kontiki_storage::id::SegmentId;
use kontiki_storage::payload::PayloadLocation;
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Family, View as _, key};

use super::*;

#[test]
fn a_send_its_lease_and_its_settlement_read_no_stored_row() {
    for fifo in [false, true] {
        let mut fixture = Fixture::new(QueueSettings { fifo, ..QueueSettings::default() });
        fixture.write_once(1, 0, &[1]).unwrap();
        let mut grants = fixture.receive(1);
        let (reads, _) = fixture.count_reads(|fixture| {
            for sequence in 1..100 {
                assert_eq!(fixture.settle(&grants[0], Action::Acknowledge), SettleOutcome::Done);
                assert_eq!(fixture.write_once(1, sequence, &[1]), Ok(vec![Some(sequence)]));
                grants = fixture.receive(1);
                fixture.shard.write();
            }
        });
        assert_eq!(reads, 0, "fifo: {fifo}");
    }
}

#[test]
fn settlements_before_a_backlog_read_no_stored_row() {
    let mut fixture = Fixture::new(QueueSettings::default());
    for _ in 0..20 {
        fixture.send(1);
    }
    fixture.shard.write();
    let grants = fixture.receive(10);
    let (reads, _) = fixture.count_reads(|fixture| {
        for grant in &grants {
            fixture.settle(grant, Action::Acknowledge);
            fixture.shard.write();
        }
    });
    let partition = fixture.shard.machine.partitions().unwrap().get(QUEUE).unwrap();
    assert_eq!((reads, partition.first_base_offset), (0, Offset(10)));
}

#[test]
fn a_write_batch_has_the_rows_of_a_queue_and_its_partition_once() {
    let mut fixture = Fixture::new(QueueSettings::default());
    fixture.shard.write();
    for _ in 0..10 {
        fixture.send(1);
    }
    assert_eq!(fixture.shard.changes(), 10 + 2);
}

#[test]
fn the_rows_do_not_depend_on_write_batches_or_caches() {
    let rows = |reload, other: &partition::Command| {
        let mut fixture = Fixture { reload, ..Fixture::new(QueueSettings::default()) };
        fixture.write_once(1, 1, &[1, 2, 1]).unwrap();
        let grants = fixture.receive(3);
        fixture.settle(&grants[1], Action::Acknowledge);
        let payloads = [PayloadRef::Inline(Bytes::from_static(b"shorter"))];
        fixture.shard.apply(other.clone(), &payloads).unwrap();
        let settlement = |grant: &Grant| Settlement {
            offset: grant.offset,
            lease: grant.lease,
            action: Action::Acknowledge,
        };
        let (settlements, reasons) = (grants.iter().map(settlement).collect(), Vec::new());
        let settled = fixture.apply(Command::Settle { queue: QUEUE, settlements, reasons }, &[]);
        let written = fixture.write_once(1, 2, &[1]);
        fixture.shard.reload();
        (settled, written, fixture.shard.rows.all())
    };
    let (partition, base_offset) = (QUEUE, Offset(1));
    for other in [
        partition::Command::DeletePartition { partition, limit: 1 },
        partition::Command::DrainPartition { partition, limit: 99 },
        partition::Command::SkipBatch { partition, base_offset, record_count: 2 },
    ] {
        assert_eq!(rows(false, &other), rows(true, &other), "{other:?}");
    }
}

#[test]
fn a_settlement_releases_a_payload_that_has_moved_since_its_lease() {
    let mut fixture = Fixture::new(QueueSettings::default());
    let from = PayloadLocation { segment: SegmentId(1), offset: 0, length: 100, crc: 0 };
    let to = PayloadLocation { segment: SegmentId(2), ..from };
    let enqueue = Command::Enqueue(batch_of(header(1, fixture.now()), Vec::new()));
    fixture.apply(enqueue, &[PayloadRef::Stored(from)]).unwrap();
    let grants = fixture.receive(1);
    fixture.shard.write();

    let row_key = key::batch(fixture.shard.space, QUEUE, Offset(0));
    let row = fixture.shard.rows.get(Family::State, &row_key).unwrap().unwrap();
    let row = BatchRow { payload: PayloadRef::Stored(to), ..BatchRow::decode(&row).unwrap() };
    fixture.shard.batch.release(from);
    partition::append::put_row(&mut fixture.shard.batch, row_key, &row);
    fixture.shard.write();

    fixture.settle(&grants[0], Action::Acknowledge);
    fixture.shard.write();
    assert!(fixture.shard.rows.live.is_empty());
}

#[test]
fn the_first_message_of_a_batch_is_found_without_a_scan() {
    let mut fixture = Fixture::new(QueueSettings::default());
    fixture.send(1);
    fixture.send(2);
    let mut reads_for = |offset| {
        let (reads, _) = fixture.count_reads(|Fixture { shard, .. }| {
            let batch = read::batch_of(&shard.rows, shard.space, QUEUE, Offset(offset));
            assert_eq!(batch.unwrap().unwrap().base_offset, Offset(1));
        });
        reads
    };
    assert_eq!([reads_for(1), reads_for(2)], [1, 2]);
}
