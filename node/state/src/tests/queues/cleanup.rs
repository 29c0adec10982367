//! Tests that a deleted queue leaves no rows or range tombstones, and that a late command cannot
//! recreate it.

use kontiki_storage::batch::Op;
use kontiki_storage::id::{PartitionId, TopicId};

use super::{Fixture, QUEUE, batch_of, header};
use crate::catalog::FeatureLevel;
use crate::partition::{Command, OriginRow, Reply, read};
use crate::queue::{Action, Attributes, Enqueue, Origin, QueueSettings};
use crate::settings::Settings;
use crate::{Rejection, shard};

fn delete(fixture: &mut Fixture, partition: PartitionId) {
    fixture.shard.apply(Command::DeletePartition { partition, limit: 1_000 }, &[]).unwrap();
}

/// Removes the rows that mark queues as deleted, for queue ids less than `below`. Returns whether
/// more remain.
fn remove_markers(fixture: &mut Fixture, below: u64, limit: u32) -> bool {
    let command = Command::RemoveMarkers { below: PartitionId(below), limit };
    let reply = fixture.shard.apply(command, &[]).unwrap();
    fixture.shard.reload();
    matches!(reply, shard::Reply::Partition(Reply::Expired { more: true, .. }))
}

fn rows(fixture: &mut Fixture) -> usize {
    fixture.shard.reload();
    fixture.shard.rows.all().len()
}

#[test]
fn a_small_queue_is_deleted_without_range_tombstones_and_leaves_no_rows() {
    for settled in [0, 1, 3] {
        let mut fixture = Fixture::new(QueueSettings { fifo: true, ..QueueSettings::default() });
        let message = |number| Attributes { number, group: Some(1), ..Attributes::default() };
        fixture.send_to(QUEUE, 3, (0..3).map(message).collect()).unwrap();
        fixture.shard.write();
        for grant in fixture.receive(3).iter().take(settled) {
            fixture.settle(grant, Action::Acknowledge);
        }
        delete(&mut fixture, QUEUE);
        assert!(!fixture.shard.batch.ops().iter().any(|op| matches!(op, Op::DeleteRange { .. })));
        assert!(!remove_markers(&mut fixture, QUEUE.0 + 1, 10));
        assert_eq!(rows(&mut fixture), 2, "only the level and the floor");
    }
}

#[test]
fn the_floor_replaces_markers_and_rejects_a_late_create() {
    let mut fixture = Fixture::at_level(FeatureLevel::NEWEST);
    for id in 1..=4 {
        fixture.create(PartitionId(id), QueueSettings::default());
    }
    for id in 2..=5 {
        delete(&mut fixture, PartitionId(id));
    }
    assert_eq!([3, 3].map(|limit| remove_markers(&mut fixture, 7, limit)), [true, false]);
    assert!(!remove_markers(&mut fixture, 2, 1), "a late command doesn't lower the floor");
    fixture.create(PartitionId(1), QueueSettings::default());
    for partition in [1, 2, 6].map(PartitionId) {
        delete(&mut fixture, partition);
    }
    assert_eq!(rows(&mut fixture), 2, "only the level and the floor");
    for partition in (1..7).map(PartitionId) {
        let create = Command::CreatePartition {
            partition,
            topic: TopicId(1),
            settings: Settings::default(),
            settings_version: 1,
            queue: None,
            level: None,
        };
        let rejection = fixture.shard.apply(create, &[]).err();
        assert_eq!(rejection, Some(Rejection::PartitionDeleted { partition }));
    }
    fixture.create(PartitionId(7), QueueSettings::default());
}

#[test]
fn only_the_named_origin_rows_are_removed() {
    let mut fixture = Fixture::new(QueueSettings::default());
    let sources = [20, 21].map(PartitionId);
    for queue in sources {
        let origin = Some(Origin {
            queue,
            first_sequence: 0,
            shared: None,
            gapped: None,
            is_redrive: false,
        });
        fixture
            .enqueue(Enqueue { origin, ..batch_of(header(1, fixture.now()), Vec::new()) })
            .unwrap();
    }
    let origins = |fixture: &mut Fixture| {
        fixture.shard.write();
        read::origins(&fixture.shard.rows, fixture.shard.space, false, None, 10).unwrap()
    };
    let rows = sources.map(|source| OriginRow { queue: QUEUE, source, renumbered: false });
    assert_eq!(origins(&mut fixture), rows);
    fixture.shard.apply(Command::RemoveOrigins(vec![rows[0]]), &[]).unwrap();
    assert_eq!(origins(&mut fixture), [rows[1]]);
}
