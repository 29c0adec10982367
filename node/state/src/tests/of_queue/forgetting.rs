//! Tests that a deleted queue leaves no rows or range tombstones, and that a late command cannot
//! recreate it.

use kontiki_storage::batch::Op;
use kontiki_storage::id::{PartitionId, TopicId};

use super::{Bench, QUEUE, batch_of, header};
use crate::catalog::FeatureLevel;
use crate::partition::{Command, OriginRow, Reply, read};
use crate::queue::{Action, Attributes, Enqueue, Origin, QueueSettings};
use crate::settings::Settings;
use crate::{Rejection, shard};

fn delete(bench: &mut Bench, partition: PartitionId) {
    bench.shard.apply(Command::DeletePartition { partition, limit: 1_000 }, &[]).unwrap();
}

/// Removes deletion markers below `below` and returns whether any remain.
fn forget(bench: &mut Bench, below: u64, limit: u32) -> bool {
    let command = Command::ForgetDeleted { below: PartitionId(below), limit };
    let reply = bench.shard.apply(command, &[]).unwrap();
    bench.shard.reload();
    matches!(reply, shard::Reply::Partition(Reply::Expired { more: true, .. }))
}

fn rows(bench: &mut Bench) -> usize {
    bench.shard.reload();
    bench.shard.rows.all().len()
}

#[test]
fn a_small_queue_is_deleted_without_range_tombstones_and_leaves_no_rows() {
    for settled in [0, 1, 3] {
        let mut bench = Bench::new(QueueSettings { fifo: true, ..QueueSettings::default() });
        let message = |number| Attributes { number, group: Some(1), ..Attributes::default() };
        bench.send_to(QUEUE, 3, (0..3).map(message).collect()).unwrap();
        bench.shard.write();
        for grant in bench.receive(3).iter().take(settled) {
            bench.settle(grant, Action::Acknowledge);
        }
        delete(&mut bench, QUEUE);
        assert!(!bench.shard.batch.ops().iter().any(|op| matches!(op, Op::DeleteRange { .. })));
        assert!(!forget(&mut bench, QUEUE.0 + 1, 10));
        assert_eq!(rows(&mut bench), 2, "only the level and the floor");
    }
}

#[test]
fn the_floor_replaces_markers_and_refuses_a_late_create() {
    let mut bench = Bench::at(FeatureLevel::NEWEST);
    for id in 1..=4 {
        bench.create(PartitionId(id), QueueSettings::default());
    }
    for id in 2..=5 {
        delete(&mut bench, PartitionId(id));
    }
    assert_eq!([3, 3].map(|limit| forget(&mut bench, 7, limit)), [true, false]);
    assert!(!forget(&mut bench, 2, 1), "a late command doesn't lower the floor");
    bench.create(PartitionId(1), QueueSettings::default());
    for partition in [1, 2, 6].map(PartitionId) {
        delete(&mut bench, partition);
    }
    assert_eq!(rows(&mut bench), 2, "only the level and the floor");
    for partition in (1..7).map(PartitionId) {
        let create = Command::CreatePartition {
            partition,
            topic: TopicId(1),
            settings: Settings::default(),
            settings_version: 1,
            queue: None,
            level: None,
        };
        let refused = bench.shard.apply(create, &[]).err();
        assert_eq!(refused, Some(Rejection::PartitionDeleted { partition }));
    }
    bench.create(PartitionId(7), QueueSettings::default());
}

#[test]
fn only_the_named_origin_rows_are_removed() {
    let mut bench = Bench::new(QueueSettings::default());
    let sources = [20, 21].map(PartitionId);
    for queue in sources {
        let origin = Some(Origin { queue, first_sequence: 0, shared: None, gapped: None });
        bench.enqueue(Enqueue { origin, ..batch_of(header(1, bench.now()), Vec::new()) }).unwrap();
    }
    let origins = |bench: &mut Bench| {
        bench.shard.write();
        read::origins(&bench.shard.rows, bench.shard.space, false, None, 10).unwrap()
    };
    let rows = sources.map(|source| OriginRow { queue: QUEUE, source, renumbered: false });
    assert_eq!(origins(&mut bench), rows);
    bench.shard.apply(Command::ForgetOrigins(vec![rows[0]]), &[]).unwrap();
    assert_eq!(origins(&mut bench), [rows[1]]);
}
