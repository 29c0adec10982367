//! Tests of overflow under `bytes_max`, and of finding droppable or deliverable messages behind
//! many blocked ones.

use kontiki_storage::id::PartitionId;
use kontiki_storage::payload::PayloadRef;

use super::{Bench, QUEUE, batch_of, header};
use crate::Rejection;
use crate::partition::BatchHeader;
use crate::queue::{
    Action, Attributes, Command, Enqueue, Enqueued, Grant, Origin, Overflow, QueueSettings,
    Settlement,
};

const RELEASE: Action = Action::Release { delay_ms: None, failed: false };

impl Bench {
    fn send_bytes(&mut self, count: u32, bytes: u32) -> Result<u64, Rejection> {
        let header = BatchHeader { bytes, ..header(count, self.now()) };
        let attributes = Vec::new();
        let enqueue = batch_of(header, attributes);
        let payload = PayloadRef::Inline(vec![b'x'; bytes as usize].into());
        let reply = self.apply(Command::Enqueue(enqueue), &[payload])?;
        let crate::queue::Reply::Enqueued(Enqueued { base_offset, .. }) = reply else {
            panic!("{reply:?}")
        };
        Ok(base_offset.0)
    }

    fn bytes(&self) -> u64 {
        self.shard.machine.partitions().unwrap().get(QUEUE).unwrap().bytes
    }

    fn dropped(&self) -> u64 {
        self.state().totals.dropped
    }

    fn settle_all(&mut self, grants: &[Grant], action: Action) {
        let one = |grant: &Grant| Settlement { offset: grant.offset, lease: grant.lease, action };
        let settlements = grants.iter().map(one).collect();
        let reasons = Vec::new();
        self.apply(Command::Settle { queue: QUEUE, settlements, reasons }, &[]).unwrap();
    }
}

/// The origin of a message that is transferred from another queue.
const FROM: Origin =
    Origin { queue: PartitionId(99), first_sequence: 0, gapped: None, shared: None };

fn dropping(bytes_max: i64) -> QueueSettings {
    QueueSettings { bytes_max, overflow: Overflow::DropHead, ..QueueSettings::default() }
}

#[test]
fn many_small_messages_of_one_call_go_together_and_no_more_than_needed() {
    for fifo in [false, true] {
        let mut bench = Bench::by_batches(QueueSettings { fifo, ..dropping(1_000) });
        bench.reload = true;
        bench.send_bytes(300, 300).unwrap();
        bench.send_bytes(1, 400).unwrap();
        assert_eq!((bench.bytes(), bench.dropped()), (700, 0));
        bench.send_bytes(1, 400).unwrap();
        assert_eq!((bench.bytes(), bench.dropped()), (800, 300));
        bench.send_bytes(1, 400).unwrap();
        assert_eq!((bench.bytes(), bench.dropped()), (800, 301));
        assert_eq!(bench.offsets(9), [301, 302]);
    }
}

#[test]
fn a_batch_of_which_something_is_leased_makes_no_room_and_stays() {
    for fifo in [false, true] {
        let mut bench = Bench::by_batches(QueueSettings { fifo, ..dropping(1_000) });
        bench.send_bytes(300, 300).unwrap();
        let held = bench.receive(1);
        bench.send_bytes(1, 400).unwrap();
        bench.send_bytes(1, 400).unwrap();
        assert_eq!((bench.bytes(), bench.dropped()), (700, 1));
        bench.settle(&held[0], Action::Acknowledge);
        let rest = bench.offsets(400);
        assert_eq!((rest.len(), rest[0], rest[299]), (300, 1, 301));
        // All messages are now leased, and a rejected send drops nothing.
        let refused = bench.send_bytes(1, 400).unwrap_err().to_string();
        assert!(refused.contains("has 700 bytes and cannot accept 400"), "{refused}");
        assert_eq!(bench.dropped(), 1);
    }
}

#[test]
fn what_can_never_fit_is_refused_and_drops_nothing() {
    let mut bench = Bench::new(dropping(1_000));
    bench.send_bytes(5, 500).unwrap();
    let refused = bench.send_bytes(1, 1_001).unwrap_err().to_string();
    assert!(refused.contains("cannot accept 1001"), "{refused}");
    assert_eq!((bench.state().unsettled, bench.dropped()), (5, 0));
}

/// A dead letter that is rejected permanently would block all later ones.
#[test]
fn what_another_queue_hands_over_is_taken_though_it_never_fits() {
    let reject = QueueSettings { overflow: Overflow::Reject, ..dropping(1_000) };
    for settings in [reject, dropping(1_000)] {
        let mut bench = Bench::new(settings);
        bench.send_bytes(1, 100).unwrap();
        let header = BatchHeader { bytes: 1_200, ..header(1, bench.now()) };
        let attributes = vec![Attributes {
            delay_ms: Some(500),
            expires_at_ms: Some(bench.now() + 100),
            ..Attributes::default()
        }];
        let enqueue = Enqueue { origin: Some(FROM), ..batch_of(header, attributes) };
        let payload = PayloadRef::Inline(vec![b'x'; 1_200].into());
        bench.apply(Command::Enqueue(enqueue), &[payload]).unwrap();
        bench.tick();
        assert!(bench.bytes() >= 1_200, "the message was dropped");
    }
}

/// However many of the oldest messages are leased, the available ones after them can be dropped.
#[test]
fn what_waits_makes_room_behind_any_number_of_leased_messages() {
    let mut bench = Bench::new(dropping(150_000));
    for _ in 0..1_500 {
        bench.send_bytes(1, 100).unwrap();
    }
    assert_eq!(bench.offsets(1_100).len(), 1_100);
    bench.send_bytes(1, 100).unwrap();
    assert_eq!((bench.bytes(), bench.dropped()), (150_000, 1));
    assert_eq!(bench.offsets(1), [1_101]);
}

/// While dead letters cannot be transferred, the queue stores no more than it drops.
#[test]
fn a_queue_does_not_grow_while_much_of_it_is_on_its_way() {
    let dead_letter = Some("dead".to_owned());
    let mut bench = Bench::new(QueueSettings { dead_letter, ..dropping(150_000) });
    for _ in 0..1_500 {
        bench.send_bytes(1, 100).unwrap();
    }
    let grants = bench.receive(1_200);
    bench.settle_all(&grants, Action::Reject);
    assert_eq!(bench.state().moving(), 1_200);
    for _ in 0..2_000 {
        bench.send_bytes(1, 100).unwrap();
    }
    assert!(bench.bytes() <= 2 * 150_000, "{} bytes", bench.bytes());
    let waits = bench.state().unsettled - bench.state().moving();
    assert!((300..=1_500).contains(&waits), "{waits} messages are queued");
}

#[test]
fn the_lowest_priority_makes_room_and_then_what_is_scheduled() {
    let mut bench = Bench::new(QueueSettings { priority_max: 5, ..dropping(300) });
    let own = Attributes::default;
    let delayed = Attributes { delay_ms: Some(500), ..own() };
    for sent in [Attributes { priority: 5, ..own() }, delayed, own()] {
        bench.send_with(sent).unwrap();
    }
    for (left, dropped) in [(vec![0, 3], 1), (vec![0, 4], 2)] {
        bench.send(1);
        assert_eq!((bench.dropped(), bench.state().scheduled), (dropped, 1));
        let grants = bench.receive(9);
        assert_eq!(grants.iter().map(|grant| grant.offset.0).collect::<Vec<_>>(), left);
        bench.settle_all(&grants, RELEASE);
    }
}

#[test]
fn dead_letters_on_their_way_have_made_room_already() {
    let dead_letter = Some("dead".to_owned());
    let overflow = Overflow::DeadLetterHead;
    let mut bench = Bench::new(QueueSettings { overflow, dead_letter, ..dropping(300) });
    for _ in 0..10 {
        bench.send(1);
    }
    assert_eq!((bench.state().moving(), bench.state().counts().available), (7, 3));
}

/// Thousands of messages of a blocked group precede the message of an unblocked group.
#[test]
fn a_free_group_is_found_behind_any_number_of_messages_that_wait_for_theirs() {
    let mut bench = Bench::new(QueueSettings { fifo: true, ..QueueSettings::default() });
    bench.reload = true;
    let own = |number, group| Attributes { number, group: Some(group), ..Attributes::default() };
    bench.send_to(QUEUE, 2_000, (0..2_000).map(|number| own(number, 1)).collect()).unwrap();
    bench.send_with(own(0, 2)).unwrap();
    let mut grants = bench.receive(2_000);
    grants.extend(bench.receive(1));
    assert_eq!(grants.len(), 2_001);
    // Release all messages except the first, which keeps its group blocked.
    bench.settle_all(&grants[1..], RELEASE);
    assert_eq!(bench.offsets(9), [2_000], "an unblocked group was not delivered");
    bench.settle(&grants[0], RELEASE);
    let got = bench.offsets(2_000);
    assert!(got.is_sorted() && got.len() == 2_000, "the group is out of order");
}
