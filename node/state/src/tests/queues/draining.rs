//! Tests that a deleted queue rejects clients immediately, but finishes moving the messages that
//! are in transit to other queues.

use kontiki_storage::id::{Offset, PartitionId};

use super::{Fixture, QUEUE, header};
use crate::partition::{self, Reply};
use crate::queue::{Action, Attributes, Command, Enqueue, Origin, PurgeScope, QueueSettings};
use crate::{Rejection, shard};

const DEAD: PartitionId = PartitionId(8);
const DELETED: Reply = Reply::PartitionDeleted { remaining: 0 };

fn new_fixture(settings: QueueSettings) -> Fixture {
    let mut fixture =
        Fixture::new(QueueSettings { dead_letter: Some("dead".to_owned()), ..settings });
    fixture.reload = true;
    fixture.create(DEAD, QueueSettings::default());
    fixture
}

impl Fixture {
    pub(super) fn drain(&mut self) -> Reply {
        let drain = partition::Command::DrainPartition { partition: QUEUE, limit: 100 };
        let shard::Reply::Partition(reply) = self.shard.apply(drain, &[]).unwrap() else {
            panic!("not a partition reply")
        };
        self.shard.reload();
        reply
    }

    pub(super) fn reject_next(&mut self) {
        let grant = self.receive(1).remove(0);
        self.settle(&grant, Action::Reject);
    }
}

#[test]
fn a_queue_with_nothing_in_transit_is_deleted_at_once() {
    let mut fixture = new_fixture(QueueSettings::default());
    fixture.send(2);
    fixture.receive(1);
    assert_eq!(fixture.drain(), DELETED);
}

#[test]
fn a_draining_queue_rejects_clients_and_transfers_each_message_once() {
    let mut fixture = new_fixture(QueueSettings::default());
    fixture.send(3);
    fixture.reject_next();
    let leased = fixture.receive(1).remove(0);
    assert_eq!([fixture.drain(), fixture.drain()], [Reply::Draining; 2]);
    let unknown = Some(Rejection::UnknownPartition { partition: QUEUE });
    assert_eq!(fixture.send_with(Attributes::default()).err(), unknown);
    assert_eq!(fixture.settle_with(&leased, Action::Reject, Vec::new()).err(), unknown);
    for _ in 0..2 {
        let origin = Some(Origin {
            queue: QUEUE,
            first_sequence: 0,
            shared: None,
            gapped: None,
            is_redrive: false,
        });
        let (header, attributes) = (header(1, fixture.now()), Vec::new());
        fixture
            .enqueue(Enqueue {
                queue: DEAD,
                payload: 0,
                header,
                attributes,
                origin,
                sizes: Vec::new(),
                aliases: None,
            })
            .unwrap();
    }
    assert_eq!(fixture.drain(), DELETED);
    assert_eq!(fixture.shard.machine.queues().unwrap().get(DEAD).unwrap().unsettled, 1);
}

#[test]
fn only_messages_that_expired_before_the_deletion_become_dead_letters() {
    let mut fixture =
        new_fixture(QueueSettings { time_to_live_ms: 1_000, ..QueueSettings::default() });
    fixture.send(2);
    fixture.advance(900);
    fixture.send(1);
    fixture.advance(200);
    assert_eq!(fixture.drain(), Reply::Draining, "a tick is due");
    fixture.advance(5_000);
    assert!(!fixture.tick());
    assert_eq!((fixture.state().moving(), fixture.state().due_ms), (2, None));
}

#[test]
fn neither_a_purge_nor_retention_removes_messages_in_transit() {
    let (purge_scope, retention_ms) = (PurgeScope::All, 60_000);
    let mut fixture =
        new_fixture(QueueSettings { purge_scope, retention_ms, ..QueueSettings::default() });
    fixture.send(3);
    fixture.reject_next();
    fixture.apply(Command::Purge { queue: QUEUE, before: Offset(2), limit: 100 }, &[]).unwrap();
    fixture.advance(2 * retention_ms);
    while fixture.tick() {}
    assert_eq!((fixture.state().unsettled, fixture.state().moving(), fixture.batches()), (1, 1, 1));
}
