//! Tests of queue limits: byte limits by message size, limits on available messages only, and
//! exemption of messages that waiting consumers can take.

use kontiki_storage::payload::PayloadRef;

use super::{Fixture, QUEUE, header};
use crate::Rejection;
use crate::catalog::FeatureLevel;
use crate::queue::{
    Action, Attributes, Command, Demand, Enqueue, EnqueueReply, LimitScope, Overflow,
    QueueSettings, Reply, read,
};

impl Fixture {
    pub(super) fn send_sized(
        &mut self,
        sizes: &[u32],
        attributes: Vec<Attributes>,
    ) -> Result<EnqueueReply, Rejection> {
        let header = header(u32::try_from(sizes.len()).unwrap(), self.now());
        let sizes = sizes.to_vec();
        self.enqueue(Enqueue {
            queue: QUEUE,
            payload: 0,
            header,
            attributes,
            origin: None,
            sizes,
            aliases: None,
        })
    }

    pub(super) fn set_demand(&mut self, messages: u64) {
        let reply = self.apply(Command::SetDemand { queue: QUEUE, messages }, &[]);
        assert_eq!(reply, Ok(Reply::DemandSet));
    }

    /// Returns the offsets of the dead-lettered messages, in order.
    pub(super) fn dead_letters(&mut self) -> Vec<u64> {
        self.shard.write();
        let (shard, state) = (&self.shard, self.state());
        let outbox = read::outbox(&shard.rows, shard.space, QUEUE, &state, 100_000).unwrap();
        outbox.iter().map(|(_, outgoing)| outgoing.offset.0).collect()
    }

    fn try_send(&mut self, sizes: &[u32]) -> bool {
        self.send_sized(sizes, Vec::new()).is_ok()
    }
}

fn limited(length_max: i64, bytes_max: i64, overflow: Overflow) -> QueueSettings {
    let dead_letter = Some("dead".to_owned());
    QueueSettings { length_max, bytes_max, overflow, dead_letter, ..QueueSettings::default() }
}

fn ready_scoped(length_max: i64, bytes_max: i64, overflow: Overflow) -> Fixture {
    let settings = limited(length_max, bytes_max, overflow);
    let mut fixture = Fixture::new(QueueSettings { limit_scope: LimitScope::Ready, ..settings });
    fixture.reload = true;
    fixture
}

#[test]
fn only_as_many_messages_of_a_batch_are_dropped_as_needed() {
    for fifo in [false, true] {
        let settings = QueueSettings { fifo, ..limited(-1, 1_500, Overflow::DropHead) };
        let mut fixture = Fixture::new(settings);
        assert!(fixture.try_send(&[10; 150]) && fixture.try_send(&[760]));
        assert_eq!((fixture.state().totals.dropped, fixture.state().bytes), (76, 1_500));
        assert_eq!(fixture.offsets(1), [76]);
    }
}

#[test]
fn a_batch_larger_than_the_limit_is_kept_or_dead_lettered() {
    for fifo in [false, true] {
        let settings = QueueSettings { fifo, ..limited(-1, 200, Overflow::DeadLetterHead) };
        let mut fixture = Fixture::new(settings);
        assert!(fixture.try_send(&[10; 1_500]) && fixture.try_send(&[10; 10]));
        assert_eq!(fixture.dead_letters(), Vec::from_iter(0..1_490));
        assert_eq!(fixture.offsets(99), Vec::from_iter(1_490..1_510));
    }
}

#[test]
fn ticks_drop_the_excess_that_one_command_cannot() {
    let mut fixture = Fixture::new(limited(-1, 5_000, Overflow::DropHead));
    assert!(fixture.try_send(&[1; 5_000]) && fixture.try_send(&[4_990]));
    assert!(fixture.state().bytes > 5_000 && fixture.state().due_ms == Some(fixture.now()));
    while fixture.tick() {}
    assert_eq!(fixture.offsets(99), Vec::from_iter(4_990..5_001));
}

#[test]
fn leased_bytes_count_only_for_stored_limits() {
    let mut stored = Fixture::new(limited(-1, 100, Overflow::Reject));
    for (fixture, has_capacity) in
        [(&mut stored, false), (&mut ready_scoped(-1, 100, Overflow::Reject), true)]
    {
        assert!(fixture.try_send(&[60, 40]) && !fixture.try_send(&[1]));
        let grants = fixture.receive(1);
        assert_eq!(fixture.try_send(&[60]), has_capacity);
        fixture.settle(&grants[0], Action::Acknowledge);
        assert_eq!(fixture.try_send(&[60]), !has_capacity);
    }
}

#[test]
fn an_oversized_ready_message_empties_the_queue_as_in_rabbitmq() {
    let mut fixture = ready_scoped(-1, 100, Overflow::DeadLetterHead);
    assert!(fixture.try_send(&[10, 10, 101, 10]));
    assert_eq!((fixture.dead_letters(), fixture.offsets(9)), (vec![0, 1, 2], vec![3]));
}

#[test]
fn a_requeue_overflows_a_queue_of_ready_messages() {
    let mut fixture = ready_scoped(2, -1, Overflow::DeadLetterHead);
    assert!(fixture.try_send(&[1, 1]));
    let grants = fixture.receive(1);
    assert!(fixture.try_send(&[1]) && fixture.dead_letters().is_empty());
    fixture.settle(&grants[0], Action::Release { delay_ms: None, failed: false });
    assert_eq!((fixture.dead_letters(), fixture.offsets(9)), (vec![0], vec![1, 2]));
}

#[test]
fn a_waiting_consumer_gets_the_start_of_a_burst_and_the_end_stays_queued() {
    for (length_max, bytes_max) in [(2, -1), (-1, 20)] {
        let mut fixture = ready_scoped(length_max, bytes_max, Overflow::DeadLetterHead);
        fixture.set_demand(3);
        assert!(fixture.try_send(&[10; 8]));
        assert_eq!(fixture.offsets(3), [0, 1, 2]);
        assert_eq!((fixture.dead_letters(), fixture.offsets(9)), (vec![3, 4, 5], vec![6, 7]));

        let mut fixture = ready_scoped(length_max, bytes_max, Overflow::Reject);
        fixture.set_demand(3);
        assert!(fixture.try_send(&[10; 4]) && fixture.try_send(&[10]) && !fixture.try_send(&[10]));
        assert_eq!(fixture.offsets(2), [0, 1]);
        assert!(!fixture.try_send(&[10]));
    }
}

#[test]
fn demand_ends_on_reset_or_timeout() {
    let ends: [fn(&mut Fixture); 2] =
        [|fixture| fixture.set_demand(0), |fixture| fixture.advance(Demand::VALID_MS)];
    for end in ends {
        let mut fixture = ready_scoped(1, -1, Overflow::DeadLetterHead);
        fixture.set_demand(9);
        assert!(fixture.try_send(&[1; 3]) && !fixture.tick());
        assert!(fixture.dead_letters().is_empty() && fixture.state().due_ms.is_some());
        end(&mut fixture);
        fixture.tick();
        assert_eq!(fixture.dead_letters(), [0, 1]);
    }
}

/// Returns a queue of length 1 that has stored three messages for waiting consumers, and then got
/// a new leader.
fn overfull_at_new_leader(level: FeatureLevel) -> Fixture {
    let settings = limited(1, -1, Overflow::DeadLetterHead);
    let mut fixture =
        Fixture::by_batches(QueueSettings { limit_scope: LimitScope::Ready, ..settings });
    fixture.raise_level(level);
    fixture.reload = true;
    fixture.set_demand(9);
    assert!(fixture.try_send(&[1; 3]));
    fixture.shard.stamp.term += 1;
    fixture
}

#[test]
fn a_new_leader_drops_nothing_while_waiting_consumers_return() {
    let firsts: [fn(&mut Fixture); 3] =
        [|_| {}, |fixture| assert!(!fixture.tick()), |fixture| fixture.set_demand(0)];
    for first in firsts {
        let mut fixture = overfull_at_new_leader(FeatureLevel::STORED_CONSUMERS);
        first(&mut fixture);
        assert!(fixture.try_send(&[1; 2]));
        fixture.set_demand(1);
        assert_eq!(fixture.offsets(1), [0]);
        fixture.set_demand(8);
        assert_eq!(fixture.offsets(8), [1, 2, 3, 4], "the second consumer returns later");
    }
}

#[test]
fn a_new_leader_accepts_the_messages_that_waiting_consumers_had_credit_for() {
    let mut fixture = ready_scoped(1, -1, Overflow::Reject);
    fixture.set_demand(5);
    fixture.shard.stamp.term += 1;
    assert_eq!([3, 3, 1].map(|count| fixture.try_send(&vec![1; count])), [true, true, false]);
}

#[test]
fn a_new_leader_drops_the_excess_if_no_consumer_returns() {
    for (level, wait_ms) in
        [(FeatureLevel::MESSAGE_LIMITS, 0), (FeatureLevel::STORED_CONSUMERS, 5_000)]
    {
        let mut fixture = overfull_at_new_leader(level);
        fixture.tick();
        fixture.advance(wait_ms);
        fixture.tick();
        assert_eq!(fixture.dead_letters(), [0, 1]);
    }
}

#[test]
fn a_returned_lease_restores_its_demand() {
    let mut fixture = ready_scoped(1, -1, Overflow::DeadLetterHead);
    fixture.set_demand(2);
    assert!(fixture.try_send(&[1; 3]));
    let grants = fixture.receive(2);
    fixture.settle(&grants[1], Action::Return);
    assert!(fixture.try_send(&[1]));
    assert_eq!((fixture.offsets(1), fixture.dead_letters()), (vec![1], vec![2]));
}

#[test]
fn a_deleted_queue_dead_letters_the_excess_reserved_for_consumers() {
    let mut fixture = ready_scoped(1, -1, Overflow::DeadLetterHead);
    fixture.set_demand(1);
    assert!(fixture.try_send(&[1; 3]));
    let drain = crate::partition::Command::DrainPartition { partition: QUEUE, limit: 100 };
    fixture.shard.apply(drain, &[]).unwrap();
    assert_eq!(fixture.dead_letters(), [0, 1]);
}

#[test]
fn an_upgrade_drops_nothing_and_counts_earlier_messages_by_average_size() {
    let mut fixture = Fixture::by_batches(limited(-1, 200, Overflow::DropHead));
    fixture.reload = true;
    assert!(fixture.try_send(&[1; 5]) && fixture.try_send(&[1; 5]));
    let grants = fixture.receive(1);
    assert_eq!(fixture.state().bytes, 0, "an earlier release ignores sizes");
    fixture.raise_level(FeatureLevel::MESSAGE_LIMITS);
    fixture.tick();
    let state = fixture.state();
    assert_eq!((state.bytes, state.leased_bytes, state.totals.dropped), (200, 20, 0));
    assert!(fixture.try_send(&[30]));
    assert_eq!(fixture.state().totals.dropped, 2);
    for grant in grants.into_iter().chain(fixture.receive(99)) {
        fixture.settle(&grant, Action::Acknowledge);
    }
    assert_eq!((fixture.state().bytes, fixture.state().leased_bytes, fixture.batches()), (0, 0, 0));
}

#[test]
fn sizes_are_given_for_all_messages_or_for_none() {
    let mut fixture = Fixture::new(QueueSettings::default());
    let (header, attributes, sizes) = (header(2, fixture.now()), Vec::new(), vec![1]);
    let enqueue = Enqueue {
        queue: QUEUE,
        payload: 0,
        header,
        attributes,
        origin: None,
        sizes,
        aliases: None,
    };
    let payload = PayloadRef::Inline(vec![b'x'; 100].into());
    let error_text = fixture.apply(Command::Enqueue(enqueue), &[payload]).unwrap_err().to_string();
    assert!(error_text.contains("the number of sizes"), "{error_text}");
}
