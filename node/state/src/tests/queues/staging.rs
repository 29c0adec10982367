//! Tests of the sends that transactions stage, commit and abort.

use kontiki_storage::id::ProducerId;

use super::*;
use crate::Effect;
use crate::apply::{Context, outcome};
use crate::partition::{Partitions, ProducerEpoch, ProducerStamp, Sequence};
use crate::queue::{Origin, Overflow, Queues, Reservation};
use crate::shard::ShardMachine;

pub(super) struct StagedSend {
    enqueue: Enqueue,
    reservation: Reservation,
}

fn payload() -> PayloadRef {
    PayloadRef::Inline(Bytes::from(vec![b'x'; 100]))
}

impl Fixture {
    /// Calls the queue machine as one command of a transaction does, then reloads the shard.
    /// Afterwards, the shard has only the effects of this call.
    pub(super) fn call<T>(
        &mut self,
        call: impl FnOnce(&mut Queues, &mut Partitions, Context<'_>) -> T,
    ) -> T {
        let Shard { machine, rows, batch, effects, stamp, .. } = &mut self.shard;
        let ShardMachine::Partitions(partitions, queues, ..) = machine else { panic!("no queues") };
        partitions.begin(batch);
        queues.begin(batch);
        effects.data.clear();
        let (payloads, effects) = (&[payload()], &mut effects.data);
        let context = Context { view: rows, stamp: *stamp, payloads, batch, effects };
        let result = call(queues, partitions, context);
        self.shard.reload();
        result
    }

    pub(super) fn was_woken(&self) -> bool {
        self.shard.effects.data.contains(&Effect::QueueChanged { queue: QUEUE })
    }

    /// Returns a fixture that is restored from a backup of this one.
    pub(super) fn restored(&mut self) -> Self {
        let fresh = Shard { stamp: self.shard.stamp, ..Shard::new(1) };
        Self { shard: self.shard.restored_into(fresh, true), ..*self }
    }

    fn stage_enqueue(&mut self, enqueue: Enqueue) -> Result<StagedSend, Rejection> {
        let before = self.shard.hash();
        let staged = self.call(|queues, partitions, context| {
            outcome(queues.stage_send(partitions, context, &enqueue)).unwrap()
        });
        assert!(staged.is_ok() || self.shard.hash() == before, "a rejection changed rows");
        staged.map(|reservation| StagedSend { enqueue, reservation })
    }

    pub(super) fn stage_sized(&mut self, sizes: &[u32]) -> Result<StagedSend, Rejection> {
        let header = header(u32::try_from(sizes.len()).unwrap(), self.now());
        self.stage_enqueue(Enqueue { sizes: sizes.to_vec(), ..batch_of(header, Vec::new()) })
    }

    fn stage_with(&mut self, attributes: Attributes) -> Result<StagedSend, Rejection> {
        self.stage_enqueue(batch_of(header(1, self.now()), vec![attributes]))
    }

    pub(super) fn commit_send(&mut self, send: &StagedSend) -> Option<EnqueueReply> {
        let StagedSend { enqueue, reservation } = send;
        self.call(|queues, partitions, context| {
            // The command that commits does not carry the payload.
            let context = Context { payloads: &[], ..context };
            queues.commit_send(partitions, context, enqueue, reservation, &payload()).unwrap()
        })
    }

    fn abort_send(&mut self, send: &StagedSend) {
        self.call(|queues, partitions, context| {
            queues.abort_send(partitions, context, QUEUE, &send.reservation).unwrap();
        });
    }
}

fn limited(length_max: i64, bytes_max: i64, overflow: Overflow) -> QueueSettings {
    let dead_letter = Some("dead".to_owned());
    QueueSettings { length_max, bytes_max, overflow, dead_letter, ..QueueSettings::default() }
}

#[test]
fn staged_messages_are_invisible_and_get_their_offsets_at_commit() {
    let mut fixture = Fixture::new(QueueSettings::default());
    let first = fixture.stage_sized(&[10, 20]).unwrap();
    let second = fixture.stage_sized(&[5]).unwrap();
    assert_eq!((fixture.offsets(9), fixture.batches()), (vec![], 0));
    assert_eq!(fixture.send_sized(&[1], Vec::new()).unwrap().base_offset, Offset(0));
    assert_eq!(fixture.commit_send(&second).unwrap().base_offset, Offset(1));
    assert_eq!(fixture.commit_send(&first).unwrap().base_offset, Offset(2));
    assert!(fixture.was_woken());
    assert_eq!((fixture.state().bytes, fixture.state().reserved), (36, Reservation::default()));
    let grants = fixture.receive(9);
    assert_eq!(grants.len(), 4);
    fixture.settle(&grants[3], Action::Acknowledge);
    assert_eq!(fixture.state().bytes, 16);
}

#[test]
fn an_abort_leaves_the_rows_as_they_were() {
    let mut fixture = Fixture::new(QueueSettings::default());
    let before = fixture.shard.hash();
    let staged = fixture.stage_sized(&[10, 20]).unwrap();
    fixture.abort_send(&staged);
    assert!(fixture.was_woken());
    assert_eq!(fixture.shard.hash(), before);
}

#[test]
fn reservations_count_against_rejecting_limits() {
    for overflow in [Overflow::Reject, Overflow::RejectDeadLetter] {
        for (length_max, bytes_max) in [(3, -1), (-1, 30)] {
            let mut fixture = Fixture::new(limited(length_max, bytes_max, overflow));
            let is_full = |rejection| match length_max {
                -1 => matches!(rejection, Some(Rejection::QueueBytesExceeded(_))),
                _ => matches!(rejection, Some(Rejection::QueueFull(_))),
            };
            let first = fixture.stage_sized(&[10, 10]).unwrap();
            assert!(is_full(fixture.stage_sized(&[10, 10]).err()));
            let second = fixture.stage_sized(&[10]).unwrap();
            assert!(is_full(fixture.send_sized(&[1], Vec::new()).err()));
            fixture.commit_send(&first).unwrap();
            assert!(is_full(fixture.stage_sized(&[1]).err()));
            fixture.abort_send(&second);
            fixture.send_sized(&[10], Vec::new()).unwrap();
            assert_eq!((fixture.offsets(9), fixture.dead_letters()), (vec![0, 1, 2], vec![]));
        }
    }
}

#[test]
fn a_limit_that_is_set_later_counts_earlier_reservations() {
    let mut fixture = Fixture::new(QueueSettings::default());
    fixture.stage_sized(&[1, 1]).unwrap();
    fixture.alter(limited(2, -1, Overflow::Reject));
    assert!(matches!(fixture.send_sized(&[1], Vec::new()), Err(Rejection::QueueFull(_))));
}

#[test]
fn an_evicting_queue_evicts_only_at_commit() {
    for (overflow, dead) in [(Overflow::DropHead, vec![]), (Overflow::DeadLetterHead, vec![0, 1])] {
        let mut fixture = Fixture::new(limited(2, -1, overflow));
        fixture.send(1);
        let staged = fixture.stage_sized(&[1, 1]).unwrap();
        fixture.send(1);
        fixture.tick();
        assert_eq!(fixture.state().counts().available, 2);
        fixture.commit_send(&staged).unwrap();
        assert_eq!((fixture.offsets(9), fixture.dead_letters()), (vec![2, 3], dead));
        let refused = fixture.stage_sized(&[1]).err();
        assert!(matches!(refused, Some(Rejection::QueueFull(_))), "leases cannot be evicted");
    }
}

#[test]
fn a_commit_ignores_limits_that_were_lowered_or_reached() {
    let mut fixture = Fixture::new(QueueSettings::default());
    let staged = fixture.stage_sized(&[50, 50]).unwrap();
    fixture.send(1);
    fixture.alter(limited(1, 10, Overflow::Reject));
    let mut fixture = fixture.restored();
    assert_eq!(fixture.commit_send(&staged).unwrap().base_offset, Offset(1));
    fixture.tick();
    assert_eq!(fixture.offsets(9), [0, 1, 2]);
    assert_eq!(fixture.state().reserved, Reservation::default());
}

#[test]
fn the_delay_and_time_to_live_start_at_commit() {
    let mut fixture = Fixture::new(QueueSettings::default());
    let (delay_ms, time_to_live_ms) = (Some(100), Some(200));
    let timed = Attributes { delay_ms, time_to_live_ms, ..Attributes::default() };
    let staged = fixture.stage_with(timed).unwrap();
    fixture.advance(10_000);
    fixture.commit_send(&staged).unwrap();
    assert_eq!(fixture.state().due_ms, Some(fixture.now() + 100));
    for (elapsed_ms, available) in [(99, 0), (1, 1), (99, 1), (1, 0)] {
        fixture.advance(elapsed_ms);
        fixture.tick();
        assert_eq!(fixture.state().counts().available, available);
    }
}

#[test]
fn a_message_expires_if_the_time_to_live_became_shorter_than_its_delay() {
    let mut fixture = Fixture::new(QueueSettings::default());
    let delayed = Attributes { delay_ms: Some(5_000), ..Attributes::default() };
    let staged = fixture.stage_with(delayed).unwrap();
    fixture.alter(QueueSettings { time_to_live_ms: 100, ..limited(-1, -1, Overflow::Reject) });
    assert!(fixture.stage_with(delayed).is_err());
    fixture.commit_send(&staged).unwrap();
    fixture.advance(100);
    assert!(!fixture.tick());
    assert_eq!(fixture.dead_letters(), [0]);
}

#[test]
fn deduplication_starts_at_commit() {
    let mut fixture = Fixture::new(QueueSettings::default());
    let with_id = |id| Attributes { deduplication: Some([id; 16]), ..Attributes::default() };
    let overtaken = fixture.stage_with(with_id(1)).unwrap();
    let late = fixture.stage_with(with_id(2)).unwrap();
    assert_eq!(fixture.send_with(with_id(1)).unwrap().duplicates, []);
    assert_eq!(fixture.commit_send(&overtaken).unwrap().duplicates, [(0, 0)]);
    fixture.advance(QueueSettings::default().deduplication_window_ms + 1);
    assert_eq!(fixture.commit_send(&late).unwrap().duplicates, []);
    assert_eq!(fixture.send_with(with_id(2)).unwrap().duplicates, [(0, 2)]);
    assert_eq!(fixture.offsets(9), [0, 2]);
    assert_eq!(fixture.state().reserved, Reservation::default());
}

#[test]
fn staging_rejects_the_same_batches_as_a_plain_send() {
    let mut fixture = Fixture::new(QueueSettings { fifo: true, ..QueueSettings::default() });
    let valid = batch_of(header(1, fixture.now()), Vec::new());
    let delayed = Attributes { delay_ms: Some(1), ..Attributes::default() };
    for invalid in [
        Enqueue { queue: PartitionId(99), ..valid.clone() },
        Enqueue { payload: 1, ..valid.clone() },
        Enqueue { header: BatchHeader { bytes: 99, ..valid.header }, ..valid.clone() },
        Enqueue { sizes: vec![1, 2], ..valid.clone() },
        Enqueue { attributes: vec![delayed], ..valid },
    ] {
        let expected = fixture.enqueue(invalid.clone()).unwrap_err();
        assert_eq!(fixture.stage_enqueue(invalid).err(), Some(expected));
    }
}

#[test]
fn a_batch_with_a_producer_or_origin_cannot_be_staged() {
    let mut fixture = Fixture::new(QueueSettings::default());
    let valid = batch_of(header(1, fixture.now()), Vec::new());
    let producer =
        ProducerStamp { id: ProducerId(1), epoch: ProducerEpoch(0), base_sequence: Sequence(0) };
    let header = BatchHeader { producer: Some(producer), ..valid.header };
    let origin = Origin {
        queue: PartitionId(8),
        first_sequence: 0,
        shared: None,
        gapped: None,
        is_redrive: false,
    };
    for invalid in [Enqueue { header, ..valid.clone() }, Enqueue { origin: Some(origin), ..valid }]
    {
        let refused = fixture.stage_enqueue(invalid).err();
        assert!(matches!(refused, Some(Rejection::InvalidArgument { .. })), "{refused:?}");
    }
}

#[test]
fn a_deleted_or_draining_queue_drops_staged_sends() {
    for is_draining in [false, true] {
        let mut fixture = Fixture::new(limited(-1, -1, Overflow::Reject));
        let [committed, aborted] = [(); 2].map(|()| fixture.stage_sized(&[1]).unwrap());
        if is_draining {
            fixture.send(1);
            fixture.reject_next();
        }
        assert_eq!(fixture.drain() == partition::Reply::Draining, is_draining);
        let before = fixture.shard.hash();
        assert_eq!(fixture.commit_send(&committed), None);
        fixture.abort_send(&aborted);
        assert_eq!(fixture.shard.hash(), before);
    }
}
