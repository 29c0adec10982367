//! Tests of draining: a deleted queue rejects clients immediately but still transfers the messages
//! in its outbox to other queues.

use kontiki_storage::id::{Offset, PartitionId};

use super::{Bench, QUEUE, header};
use crate::partition::{self, Reply};
use crate::queue::{Action, Attributes, Command, Enqueue, Origin, PurgeScope, QueueSettings};
use crate::{Rejection, shard};

const DEAD: PartitionId = PartitionId(8);
const GONE: Reply = Reply::PartitionDeleted { remaining: 0 };

fn bench(settings: QueueSettings) -> Bench {
    let mut bench = Bench::new(QueueSettings { dead_letter: Some("dead".to_owned()), ..settings });
    bench.reload = true;
    bench.create(DEAD, QueueSettings::default());
    bench
}

impl Bench {
    fn drain(&mut self) -> Reply {
        let drain = partition::Command::DrainPartition { partition: QUEUE, limit: 100 };
        let shard::Reply::Partition(reply) = self.shard.apply(drain, &[]).unwrap() else {
            panic!("not a partition reply")
        };
        self.shard.reload();
        reply
    }

    fn reject_next(&mut self) {
        let grant = self.receive(1).remove(0);
        self.settle(&grant, Action::Reject);
    }
}

#[test]
fn a_queue_with_nothing_in_transit_is_deleted_at_once() {
    let mut bench = bench(QueueSettings::default());
    bench.send(2);
    bench.receive(1);
    assert_eq!(bench.drain(), GONE);
}

#[test]
fn a_draining_queue_refuses_clients_and_hands_over_each_message_once() {
    let mut bench = bench(QueueSettings::default());
    bench.send(3);
    bench.reject_next();
    let leased = bench.receive(1).remove(0);
    assert_eq!([bench.drain(), bench.drain()], [Reply::Draining; 2]);
    let unknown = Some(Rejection::UnknownPartition { partition: QUEUE });
    assert_eq!(bench.send_with(Attributes::default()).err(), unknown);
    assert_eq!(bench.settle_saying(&leased, Action::Reject, Vec::new()).err(), unknown);
    for _ in 0..2 {
        let origin = Some(Origin { queue: QUEUE, first_sequence: 0, shared: None, gapped: None });
        let (header, attributes) = (header(1, bench.now()), Vec::new());
        bench
            .enqueue(Enqueue {
                queue: DEAD,
                payload: 0,
                header,
                attributes,
                origin,
                sizes: Vec::new(),
            })
            .unwrap();
    }
    assert_eq!(bench.drain(), GONE);
    assert_eq!(bench.shard.machine.queues().unwrap().get(DEAD).unwrap().unsettled, 1);
}

#[test]
fn only_messages_that_expired_before_the_deletion_become_dead_letters() {
    let mut bench = bench(QueueSettings { time_to_live_ms: 1_000, ..QueueSettings::default() });
    bench.send(2);
    bench.later(900);
    bench.send(1);
    bench.later(200);
    assert_eq!(bench.drain(), Reply::Draining, "a tick is due");
    bench.later(5_000);
    assert!(!bench.tick());
    assert_eq!((bench.state().moving(), bench.state().due_ms), (2, None));
}

#[test]
fn neither_a_purge_nor_retention_removes_messages_in_transit() {
    let (purge_scope, retention_ms) = (PurgeScope::All, 60_000);
    let mut bench = bench(QueueSettings { purge_scope, retention_ms, ..QueueSettings::default() });
    bench.send(3);
    bench.reject_next();
    bench.apply(Command::Purge { queue: QUEUE, before: Offset(2), limit: 100 }, &[]).unwrap();
    bench.later(2 * retention_ms);
    while bench.tick() {}
    assert_eq!((bench.state().unsettled, bench.state().moving(), bench.batches()), (1, 1, 1));
}
