//! Tests of byte limits by message size, limits on available messages only, and consumer demand.

use kontiki_storage::payload::PayloadRef;

use super::{Bench, QUEUE, header};
use crate::Rejection;
use crate::catalog::FeatureLevel;
use crate::queue::{
    Action, Attributes, Command, Demand, Enqueue, Enqueued, LimitScope, Overflow, QueueSettings,
    Reply, read,
};

impl Bench {
    pub(super) fn send_sized(
        &mut self,
        sizes: &[u32],
        attributes: Vec<Attributes>,
    ) -> Result<Enqueued, Rejection> {
        let header = header(u32::try_from(sizes.len()).unwrap(), self.now());
        let sizes = sizes.to_vec();
        self.enqueue(Enqueue { queue: QUEUE, payload: 0, header, attributes, origin: None, sizes })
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

    fn sized(&mut self, sizes: &[u32]) -> bool {
        self.send_sized(sizes, Vec::new()).is_ok()
    }
}

fn limited(length_max: i64, bytes_max: i64, overflow: Overflow) -> QueueSettings {
    let dead_letter = Some("dead".to_owned());
    QueueSettings { length_max, bytes_max, overflow, dead_letter, ..QueueSettings::default() }
}

fn ready(length_max: i64, bytes_max: i64, overflow: Overflow) -> Bench {
    let settings = limited(length_max, bytes_max, overflow);
    let mut bench = Bench::new(QueueSettings { limit_scope: LimitScope::Ready, ..settings });
    bench.reload = true;
    bench
}

#[test]
fn only_as_many_messages_of_a_call_are_dropped_as_make_room() {
    for fifo in [false, true] {
        let settings = QueueSettings { fifo, ..limited(-1, 1_500, Overflow::DropHead) };
        let mut bench = Bench::new(settings);
        assert!(bench.sized(&[10; 150]) && bench.sized(&[760]));
        assert_eq!((bench.state().totals.dropped, bench.state().bytes), (76, 1_500));
        assert_eq!(bench.offsets(1), [76]);
    }
}

#[test]
fn a_batch_larger_than_the_limit_is_kept_or_dead_lettered() {
    for fifo in [false, true] {
        let settings = QueueSettings { fifo, ..limited(-1, 200, Overflow::DeadLetterHead) };
        let mut bench = Bench::new(settings);
        assert!(bench.sized(&[10; 1_500]) && bench.sized(&[10; 10]));
        assert_eq!(bench.dead_letters(), Vec::from_iter(0..1_490));
        assert_eq!(bench.offsets(99), Vec::from_iter(1_490..1_510));
    }
}

#[test]
fn ticks_drop_what_is_too_much_for_one_command() {
    let mut bench = Bench::new(limited(-1, 5_000, Overflow::DropHead));
    assert!(bench.sized(&[1; 5_000]) && bench.sized(&[4_990]));
    assert!(bench.state().bytes > 5_000 && bench.state().due_ms == Some(bench.now()));
    while bench.tick() {}
    assert_eq!(bench.offsets(99), Vec::from_iter(4_990..5_001));
}

#[test]
fn leased_bytes_count_only_for_stored_limits() {
    let mut stored = Bench::new(limited(-1, 100, Overflow::Reject));
    for (bench, has_room) in [(&mut stored, false), (&mut ready(-1, 100, Overflow::Reject), true)] {
        assert!(bench.sized(&[60, 40]) && !bench.sized(&[1]));
        let grants = bench.receive(1);
        assert_eq!(bench.sized(&[60]), has_room);
        bench.settle(&grants[0], Action::Acknowledge);
        assert_eq!(bench.sized(&[60]), !has_room);
    }
}

#[test]
fn an_oversized_ready_message_empties_the_queue_as_in_rabbitmq() {
    let mut bench = ready(-1, 100, Overflow::DeadLetterHead);
    assert!(bench.sized(&[10, 10, 101, 10]));
    assert_eq!((bench.dead_letters(), bench.offsets(9)), (vec![0, 1, 2], vec![3]));
}

#[test]
fn a_requeue_overflows_a_queue_of_ready_messages() {
    let mut bench = ready(2, -1, Overflow::DeadLetterHead);
    assert!(bench.sized(&[1, 1]));
    let grants = bench.receive(1);
    assert!(bench.sized(&[1]) && bench.dead_letters().is_empty());
    bench.settle(&grants[0], Action::Release { delay_ms: None, failed: false });
    assert_eq!((bench.dead_letters(), bench.offsets(9)), (vec![0], vec![1, 2]));
}

#[test]
fn a_waiting_consumer_gets_the_first_of_a_burst_and_the_last_stay() {
    for (length_max, bytes_max) in [(2, -1), (-1, 20)] {
        let mut bench = ready(length_max, bytes_max, Overflow::DeadLetterHead);
        bench.set_demand(3);
        assert!(bench.sized(&[10; 8]));
        assert_eq!(bench.offsets(3), [0, 1, 2]);
        assert_eq!((bench.dead_letters(), bench.offsets(9)), (vec![3, 4, 5], vec![6, 7]));

        let mut bench = ready(length_max, bytes_max, Overflow::Reject);
        bench.set_demand(3);
        assert!(bench.sized(&[10; 4]) && bench.sized(&[10]) && !bench.sized(&[10]));
        assert_eq!(bench.offsets(2), [0, 1]);
        assert!(!bench.sized(&[10]));
    }
}

#[test]
fn demand_ends_with_its_consumers_its_leader_or_its_time() {
    let ends: [fn(&mut Bench); 3] = [
        |bench| bench.set_demand(0),
        |bench| bench.shard.stamp.term += 1,
        |bench| bench.later(Demand::VALID_MS),
    ];
    for end in ends {
        let mut bench = ready(1, -1, Overflow::DeadLetterHead);
        bench.set_demand(9);
        assert!(bench.sized(&[1; 3]) && !bench.tick());
        assert!(bench.dead_letters().is_empty() && bench.state().due_ms.is_some());
        end(&mut bench);
        bench.tick();
        assert_eq!(bench.dead_letters(), [0, 1]);
    }
}

#[test]
fn a_lease_that_was_not_delivered_gives_its_credit_back() {
    let mut bench = ready(1, -1, Overflow::DeadLetterHead);
    bench.set_demand(2);
    assert!(bench.sized(&[1; 3]));
    let grants = bench.receive(2);
    bench.settle(&grants[1], Action::Return);
    assert!(bench.sized(&[1]));
    assert_eq!((bench.offsets(1), bench.dead_letters()), (vec![1], vec![2]));
}

#[test]
fn a_deleted_queue_dead_letters_the_excess_that_waited_for_consumers() {
    let mut bench = ready(1, -1, Overflow::DeadLetterHead);
    bench.set_demand(1);
    assert!(bench.sized(&[1; 3]));
    let drain = crate::partition::Command::DrainPartition { partition: QUEUE, limit: 100 };
    bench.shard.apply(drain, &[]).unwrap();
    assert_eq!(bench.dead_letters(), [0, 1]);
}

#[test]
fn an_upgrade_drops_nothing_and_counts_earlier_messages_by_their_average() {
    let mut bench = Bench::by_batches(limited(-1, 200, Overflow::DropHead));
    bench.reload = true;
    assert!(bench.sized(&[1; 5]) && bench.sized(&[1; 5]));
    let grants = bench.receive(1);
    assert_eq!(bench.state().bytes, 0, "an earlier release ignores sizes");
    bench.follow(FeatureLevel::MESSAGE_LIMITS);
    bench.tick();
    let state = bench.state();
    assert_eq!((state.bytes, state.leased_bytes, state.totals.dropped), (200, 20, 0));
    assert!(bench.sized(&[30]));
    assert_eq!(bench.state().totals.dropped, 2);
    for grant in grants.into_iter().chain(bench.receive(99)) {
        bench.settle(&grant, Action::Acknowledge);
    }
    assert_eq!((bench.state().bytes, bench.state().leased_bytes, bench.batches()), (0, 0, 0));
}

#[test]
fn sizes_are_given_for_all_messages_or_for_none() {
    let mut bench = Bench::new(QueueSettings::default());
    let (header, attributes, sizes) = (header(2, bench.now()), Vec::new(), vec![1]);
    let enqueue = Enqueue { queue: QUEUE, payload: 0, header, attributes, origin: None, sizes };
    let payload = PayloadRef::Inline(vec![b'x'; 100].into());
    let refused = bench.apply(Command::Enqueue(enqueue), &[payload]).unwrap_err().to_string();
    assert!(refused.contains("the number of sizes"), "{refused}");
}
