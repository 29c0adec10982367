//! Tests of overflow under `bytes_max`, and of finding droppable or deliverable messages behind
//! many blocked ones.

use kontiki_storage::id::PartitionId;
use kontiki_storage::payload::PayloadRef;

use super::{Fixture, QUEUE, batch_of, header};
use crate::Rejection;
use crate::partition::BatchHeader;
use crate::queue::{
    Action, Attributes, Command, Enqueue, EnqueueReply, Grant, Origin, Overflow, QueueSettings,
    Settlement,
};

const RELEASE: Action = Action::Release { delay_ms: None, failed: false };

impl Fixture {
    fn send_bytes(&mut self, count: u32, bytes: u32) -> Result<u64, Rejection> {
        let header = BatchHeader { bytes, ..header(count, self.now()) };
        let attributes = Vec::new();
        let enqueue = batch_of(header, attributes);
        let payload = PayloadRef::Inline(vec![b'x'; bytes as usize].into());
        let reply = self.apply(Command::Enqueue(enqueue), &[payload])?;
        let crate::queue::Reply::Enqueued(EnqueueReply { base_offset, .. }) = reply else {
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

/// The source queue and sequence number of a message that is moved in from another queue.
const ORIGIN: Origin = Origin {
    queue: PartitionId(99),
    first_sequence: 0,
    gapped: None,
    shared: None,
    is_redrive: false,
};

fn dropping(bytes_max: i64) -> QueueSettings {
    QueueSettings { bytes_max, overflow: Overflow::DropHead, ..QueueSettings::default() }
}

#[test]
fn whole_batches_are_dropped_and_no_more_than_needed() {
    for fifo in [false, true] {
        let mut fixture = Fixture::by_batches(QueueSettings { fifo, ..dropping(1_000) });
        fixture.reload = true;
        fixture.send_bytes(300, 300).unwrap();
        fixture.send_bytes(1, 400).unwrap();
        assert_eq!((fixture.bytes(), fixture.dropped()), (700, 0));
        fixture.send_bytes(1, 400).unwrap();
        assert_eq!((fixture.bytes(), fixture.dropped()), (800, 300));
        fixture.send_bytes(1, 400).unwrap();
        assert_eq!((fixture.bytes(), fixture.dropped()), (800, 301));
        assert_eq!(fixture.offsets(9), [301, 302]);
    }
}

#[test]
fn a_partly_leased_batch_is_not_dropped() {
    for fifo in [false, true] {
        let mut fixture = Fixture::by_batches(QueueSettings { fifo, ..dropping(1_000) });
        fixture.send_bytes(300, 300).unwrap();
        let leased = fixture.receive(1);
        fixture.send_bytes(1, 400).unwrap();
        fixture.send_bytes(1, 400).unwrap();
        assert_eq!((fixture.bytes(), fixture.dropped()), (700, 1));
        fixture.settle(&leased[0], Action::Acknowledge);
        let rest = fixture.offsets(400);
        assert_eq!((rest.len(), rest[0], rest[299]), (300, 1, 301));
        // All remaining messages are leased and cannot be dropped to make room, so the send is
        // rejected.
        let error_text = fixture.send_bytes(1, 400).unwrap_err().to_string();
        assert!(error_text.contains("has 700 bytes and cannot accept 400"), "{error_text}");
        assert_eq!(fixture.dropped(), 1);
    }
}

#[test]
fn a_send_larger_than_the_limit_is_rejected_and_drops_nothing() {
    let mut fixture = Fixture::new(dropping(1_000));
    fixture.send_bytes(5, 500).unwrap();
    let error_text = fixture.send_bytes(1, 1_001).unwrap_err().to_string();
    assert!(error_text.contains("cannot accept 1001"), "{error_text}");
    assert_eq!((fixture.state().unsettled, fixture.dropped()), (5, 0));
}

/// An oversized dead letter must be accepted, because it would otherwise block all later dead
/// letters.
#[test]
fn a_transferred_message_is_accepted_even_if_larger_than_the_limit() {
    let reject = QueueSettings { overflow: Overflow::Reject, ..dropping(1_000) };
    for settings in [reject, dropping(1_000)] {
        let mut fixture = Fixture::new(settings);
        fixture.send_bytes(1, 100).unwrap();
        let header = BatchHeader { bytes: 1_200, ..header(1, fixture.now()) };
        let attributes = vec![Attributes {
            delay_ms: Some(500),
            expires_at_ms: Some(fixture.now() + 100),
            ..Attributes::default()
        }];
        let enqueue = Enqueue { origin: Some(ORIGIN), ..batch_of(header, attributes) };
        let payload = PayloadRef::Inline(vec![b'x'; 1_200].into());
        fixture.apply(Command::Enqueue(enqueue), &[payload]).unwrap();
        fixture.tick();
        assert!(fixture.bytes() >= 1_200, "the message was dropped");
    }
}

/// On overflow, available messages are dropped even if many older messages are leased.
#[test]
fn available_messages_are_dropped_behind_any_number_of_leased_ones() {
    let mut fixture = Fixture::new(dropping(150_000));
    for _ in 0..1_500 {
        fixture.send_bytes(1, 100).unwrap();
    }
    assert_eq!(fixture.offsets(1_100).len(), 1_100);
    fixture.send_bytes(1, 100).unwrap();
    assert_eq!((fixture.bytes(), fixture.dropped()), (150_000, 1));
    assert_eq!(fixture.offsets(1), [1_101]);
}

/// While dead letters cannot be moved out, the queue accepts a new message only in place of a
/// dropped one.
#[test]
fn a_queue_does_not_grow_while_most_messages_are_in_transit() {
    let dead_letter = Some("dead".to_owned());
    let mut fixture = Fixture::new(QueueSettings { dead_letter, ..dropping(150_000) });
    for _ in 0..1_500 {
        fixture.send_bytes(1, 100).unwrap();
    }
    let grants = fixture.receive(1_200);
    fixture.settle_all(&grants, Action::Reject);
    assert_eq!(fixture.state().moving(), 1_200);
    for _ in 0..2_000 {
        fixture.send_bytes(1, 100).unwrap();
    }
    assert!(fixture.bytes() <= 2 * 150_000, "{} bytes", fixture.bytes());
    let queued = fixture.state().unsettled - fixture.state().moving();
    assert!((300..=1_500).contains(&queued), "{queued} messages are queued");
}

#[test]
fn the_lowest_priority_is_dropped_before_scheduled_messages() {
    let mut fixture = Fixture::new(QueueSettings { priority_max: 5, ..dropping(300) });
    let own = Attributes::default;
    let delayed = Attributes { delay_ms: Some(500), ..own() };
    for sent in [Attributes { priority: 5, ..own() }, delayed, own()] {
        fixture.send_with(sent).unwrap();
    }
    for (remaining, dropped) in [(vec![0, 3], 1), (vec![0, 4], 2)] {
        fixture.send(1);
        assert_eq!((fixture.dropped(), fixture.state().scheduled), (dropped, 1));
        let grants = fixture.receive(9);
        assert_eq!(grants.iter().map(|grant| grant.offset.0).collect::<Vec<_>>(), remaining);
        fixture.settle_all(&grants, RELEASE);
    }
}

#[test]
fn dead_letters_in_transit_do_not_count_toward_the_limit() {
    let dead_letter = Some("dead".to_owned());
    let overflow = Overflow::DeadLetterHead;
    let mut fixture = Fixture::new(QueueSettings { overflow, dead_letter, ..dropping(300) });
    for _ in 0..10 {
        fixture.send(1);
    }
    assert_eq!((fixture.state().moving(), fixture.state().counts().available), (7, 3));
}

/// A deliverable message must be found even behind thousands of messages of a blocked FIFO group.
#[test]
fn an_unblocked_group_is_found_behind_any_number_of_blocked_messages() {
    let mut fixture = Fixture::new(QueueSettings { fifo: true, ..QueueSettings::default() });
    fixture.reload = true;
    let own = |number, group| Attributes { number, group: Some(group), ..Attributes::default() };
    fixture.send_to(QUEUE, 2_000, (0..2_000).map(|number| own(number, 1)).collect()).unwrap();
    fixture.send_with(own(0, 2)).unwrap();
    let mut grants = fixture.receive(2_000);
    grants.extend(fixture.receive(1));
    assert_eq!(grants.len(), 2_001);
    // Release all messages except the first, which keeps its group blocked.
    fixture.settle_all(&grants[1..], RELEASE);
    assert_eq!(fixture.offsets(9), [2_000], "an unblocked group was not delivered");
    fixture.settle(&grants[0], RELEASE);
    let offsets = fixture.offsets(2_000);
    assert!(offsets.is_sorted() && offsets.len() == 2_000, "the group is out of order");
}
