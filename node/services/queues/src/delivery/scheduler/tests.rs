//! Runs the scheduler against a model of a queue, whose commands complete when a test says so.

mod interruptions;

use std::collections::VecDeque;

use kontiki_state::queue::{Acquire, ConsumerWakeup};
use kontiki_storage::id::{Offset, PartitionId};
use proptest::prelude::*;

use super::*;

enum Entry {
    Store(u64),
    Lease(LeaseCommand),
}

struct Fixture {
    scheduler: Scheduler,
    now: Instant,
    /// The submitted commands, in log order.
    log: VecDeque<Entry>,
    /// The available messages.
    messages: std::ops::Range<u64>,
    version: u64,
    commands: usize,
    /// For each receive, the messages that it has got and its limit.
    received: BTreeMap<u64, (Vec<u64>, u64)>,
}

fn params(name: &str, kind: ReceiveKind, priority: i32, max: u32) -> ReceiveParams {
    let (consumer, wanted) = (name.into(), Acquire { max, ..Acquire::default() });
    ReceiveParams { kind, consumer, priority, wanted, is_registered: true, ..Default::default() }
}

impl Fixture {
    fn new() -> Self {
        let (scheduler, log, received) = Default::default();
        let now = Instant::now();
        Self { scheduler, now, log, messages: 0..0, version: 0, commands: 0, received }
    }

    fn admit(&mut self, params: ReceiveParams) -> u64 {
        let id = self.scheduler.admit(params, self.now);
        self.received.insert(id, (Vec::new(), 0));
        self.step();
        id
    }

    fn stand(&mut self, priority: i32, credit: u64) -> u64 {
        let name = self.received.len().to_string();
        let id = self.admit(params(&name, ReceiveKind::Standing(0), priority, 1_000));
        self.grant(id, credit);
        id
    }

    fn grant(&mut self, id: u64, more: u64) {
        let (messages, limit) = self.received.get_mut(&id).unwrap();
        *limit += more;
        self.scheduler.grant(id, *limit, messages.len() as u64, 0);
        if self.scheduler.has_work() {
            self.step();
        }
    }

    fn publish(&mut self, count: u32) {
        self.log.push_back(Entry::Store(count.into()));
        let event = ConsumerWakeup::Messages(PartitionId(1), count);
        self.log.extend(self.scheduler.announce(event, self.now).map(Entry::Lease));
    }

    fn step(&mut self) {
        let (available, version) = (self.messages.end - self.messages.start, self.version);
        let queue = Observation { available, version, unsent_max: 1_000, ..Default::default() };
        self.scheduler.prune_absent(self.now, |_| true);
        assert!(self.scheduler.observe(queue, self.scheduler.progress()));
        while let Some(command) = self.scheduler.next_command(self.now) {
            self.log.push_back(Entry::Lease(command));
        }
    }

    /// Applies the first `count` commands as one entry.
    fn commit(&mut self, count: usize) {
        for entry in Vec::from_iter(self.log.drain(..count.min(self.log.len()))) {
            let before = self.messages.clone();
            match entry {
                Entry::Store(count) => self.messages.end += count,
                Entry::Lease(command) => self.apply(&command),
            }
            self.version += u64::from(before != self.messages);
        }
        for (id, (messages, limit)) in &mut self.received {
            if let Poll::Ready(Ok(Some(grants))) = self.scheduler.poll_leases(*id, Waker::noop()) {
                messages.extend(grants.iter().map(|grant| grant.offset.0));
                if *limit > 0 {
                    self.scheduler.grant(*id, *limit, messages.len() as u64, 0);
                }
            }
        }
        self.step();
    }

    fn apply(&mut self, command: &LeaseCommand) {
        let grant = |lease| {
            let (offset, first_ms) = (Offset(lease), None);
            Grant { offset, lease, until_ms: 0, acquired: 1, failed: 0, first_ms }
        };
        let lease =
            |it: &Acquire| self.messages.by_ref().take(it.max as usize).map(grant).collect();
        let granted = command.requests.iter().map(lease).collect();
        self.commands += 1;
        self.scheduler.complete(command.number, LeaseOutcome::Applied(granted), self.now);
    }

    fn settle(&mut self) {
        while !self.log.is_empty() {
            self.commit(usize::MAX);
        }
    }

    fn wait(&mut self, ms: u64) {
        self.now += Duration::from_millis(ms);
        self.step();
        self.settle();
    }

    fn got(&self, id: u64) -> &[u64] {
        &self.received[&id].0
    }

    fn credit(&self, id: u64) -> u64 {
        self.received[&id].1 - self.got(id).len() as u64
    }

    /// Removes a poll that has its response, and returns its messages.
    fn respond(&mut self, id: u64) -> Vec<u64> {
        assert!(self.scheduler.remove(id, self.now).is_empty());
        self.received.remove(&id).unwrap().0
    }

    fn has_ended(&mut self, id: u64) -> bool {
        self.scheduler.poll_leases(id, Waker::noop()) == Poll::Ready(Ok(None))
    }
}

#[derive(Debug, Clone)]
enum Event {
    Publish(u32),
    Grant(usize, u64),
    Commit(usize),
    Wait,
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let event = prop_oneof![
        (1..12_u32).prop_map(Event::Publish),
        (0..5_usize, 1..9_u64).prop_map(|(consumer, more)| Event::Grant(consumer, more)),
        (1..4_usize).prop_map(Event::Commit),
        Just(Event::Wait),
    ];
    prop::collection::vec(event, 0..60)
}

fn run(fixture: &mut Fixture, ids: &[u64], event: &Event) {
    match *event {
        Event::Publish(count) => fixture.publish(count),
        Event::Grant(consumer, more) => fixture.grant(ids[consumer % ids.len()], more),
        Event::Commit(count) => fixture.commit(count),
        Event::Wait => fixture.wait(20),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn messages_keep_their_order_and_limits_and_never_wait_beside_credit(
        priorities in prop::collection::vec(0..2, 1..5),
        events in events(),
    ) {
        let mut fixture = Fixture::new();
        let ids: Vec<u64> = priorities.iter().map(|it| fixture.stand(*it, 1)).collect();
        for event in events.iter().chain([&Event::Wait]) {
            run(&mut fixture, &ids, event);
            for (messages, limit) in fixture.received.values() {
                prop_assert!(messages.is_sorted() && messages.len() as u64 <= *limit);
            }
            if fixture.log.is_empty() && !fixture.messages.is_empty() {
                prop_assert!(ids.iter().all(|id| fixture.credit(*id) == 0));
            }
        }
        let mut all: Vec<u64> = ids.iter().flat_map(|id| fixture.got(*id)).copied().collect();
        all.sort_unstable();
        prop_assert_eq!(all, Vec::from_iter(0..fixture.messages.start));
    }

    #[test]
    fn consumers_with_credit_take_turns(count in 1..6_usize, events in events()) {
        let mut fixture = Fixture::new();
        let ids: Vec<u64> = (0..count).map(|_| fixture.stand(0, 900)).collect();
        for event in events.iter().chain([&Event::Wait]) {
            // A write shares its entry with the command that is appended to it.
            let event = match event {
                Event::Commit(count) => &Event::Commit(count * 2),
                Event::Publish(_) | Event::Grant(..) | Event::Wait => event,
            };
            run(&mut fixture, &ids, event);
        }
        for (first, id) in ids.iter().enumerate() {
            let turns = (first as u64..fixture.messages.end).step_by(count);
            prop_assert_eq!(fixture.got(*id).len(), turns.count());
        }
    }

    #[test]
    fn a_lower_priority_gets_only_what_exceeds_the_credit(credit in 1..60_u64, events in events()) {
        let mut fixture = Fixture::new();
        let (low, high) = (fixture.stand(-1, 900), fixture.stand(0, credit));
        events.iter().chain([&Event::Wait]).for_each(|event| run(&mut fixture, &[low], event));
        prop_assert_eq!(fixture.got(high), Vec::from_iter(0..credit.min(fixture.messages.end)));
    }
}

#[test]
fn each_of_several_writes_in_flight_has_its_own_lease_command() {
    let mut fixture = Fixture::new();
    let ids = [fixture.stand(0, 5), fixture.stand(0, 5)];
    (0..3).for_each(|_| fixture.publish(1));
    fixture.commit(6);
    assert_eq!(ids.map(|id| fixture.got(id).to_vec()), [vec![0, 2], vec![1]]);
    assert_eq!((fixture.commands, fixture.log.len()), (3, 0));
}

#[test]
fn withdrawn_credit_is_not_used() {
    let mut fixture = Fixture::new();
    let (paused, other) = (fixture.stand(0, 5), fixture.stand(0, 5));
    fixture.scheduler.grant(paused, 0, 0, 0);
    fixture.publish(2);
    fixture.settle();
    assert_eq!(fixture.got(other), [0, 1]);
}

#[test]
fn a_poll_with_credit_keeps_its_turn_and_its_priority_briefly() {
    for (priority, returns_in_time) in [(0, true), (0, false), (1, true), (1, false)] {
        let mut fixture = Fixture::new();
        let poll = |credit| params("poller", ReceiveKind::Credited(credit), priority, credit);
        let (first, other) = (fixture.admit(poll(3)), fixture.stand(0, 10));
        fixture.publish(1);
        fixture.settle();
        assert_eq!(fixture.respond(first), [0]);
        fixture.publish(4);
        fixture.wait(if returns_in_time { 40 } else { 60 });
        let second = fixture.admit(poll(2));
        fixture.settle();
        let expected = if returns_in_time { [2, 2] } else { [0, 4] };
        assert_eq!([second, other].map(|id| fixture.got(id).len()), expected, "{priority}");
    }
}

#[test]
fn a_poll_of_a_lower_priority_gets_only_what_exceeds_the_standing_credit() {
    let mut fixture = Fixture::new();
    let poll = fixture.admit(params("poller", ReceiveKind::Credited(9), -1, 9));
    let high = fixture.stand(0, 3);
    fixture.publish(5);
    fixture.settle();
    assert_eq!((fixture.got(high), fixture.got(poll)), (&[0, 1, 2][..], &[3, 4][..]));
}

#[test]
fn commands_overlap_again_after_the_last_consumer_with_a_priority_has_left() {
    for (wait_ms, commands) in [(60_000, 1), (120_000, 2)] {
        let mut fixture = Fixture::new();
        let visitor = fixture.stand(1, 0);
        fixture.respond(visitor);
        fixture.stand(0, 5);
        fixture.wait(wait_ms);
        (0..2).for_each(|_| fixture.publish(1));
        assert_eq!(fixture.log.len(), 2 + commands, "after {wait_ms} ms");
    }
}

#[test]
fn nobody_waits_for_an_absent_consumer_if_there_are_enough_messages() {
    let mut fixture = Fixture::new();
    let poll = fixture.admit(params("poller", ReceiveKind::Credited(3), 0, 3));
    fixture.publish(1);
    fixture.settle();
    fixture.respond(poll);
    assert_eq!(fixture.scheduler.demand(&DeliveryPlan::default()), 2);
    let other = fixture.stand(0, 10);
    fixture.publish(12);
    fixture.settle();
    assert_eq!(fixture.got(other).len(), 10);
    fixture.wait(1_000);
    assert_eq!(fixture.scheduler.demand(&DeliveryPlan::default()), 0);
}

#[test]
fn a_poll_without_a_wait_sees_the_messages_stored_before_it() {
    let mut fixture = Fixture::new();
    let before = fixture.scheduler.progress();
    fixture.publish(1);
    fixture.commit(1);
    let mut poll = params("", ReceiveKind::Greedy, 0, 10);
    poll.wanted.polls = true;
    // The queue was read while it was still empty.
    let mut stale = Scheduler::default();
    let id = stale.admit(poll.clone(), fixture.now);
    stale.observe(Observation::default(), before);
    assert!(stale.next_command(fixture.now).is_none());
    assert!(stale.poll_leases(id, Waker::noop()).is_pending());

    let first = fixture.admit(poll.clone());
    fixture.settle();
    assert_eq!(fixture.respond(first), [0]);
    let second = fixture.admit(poll);
    assert!(fixture.has_ended(second) && fixture.commands == 1);
}

#[test]
fn the_leases_of_a_removed_receive_are_returned() {
    let mut fixture = Fixture::new();
    let id = fixture.stand(0, 5);
    fixture.publish(2);
    fixture.respond(id);
    fixture.settle();
    assert_eq!(fixture.scheduler.take_orphans().len(), 2);
}

#[test]
fn a_standing_receive_ends_only_after_its_commands() {
    let mut fixture = Fixture::new();
    let id = fixture.stand(0, 5);
    fixture.publish(1);
    fixture.scheduler.expire(id);
    fixture.step();
    assert!(!fixture.has_ended(id));
    fixture.publish(1);
    fixture.settle();
    assert!(fixture.has_ended(id) && fixture.got(id) == [0]);
}

#[test]
fn a_consumer_with_commands_in_flight_reads_ahead_once() {
    let mut fixture = Fixture::new();
    let (id, scheduler) = (fixture.stand(0, 0), &mut fixture.scheduler);
    let read_ahead = Some((100, 5_000));
    let queue = Observation { available: 999, read_ahead, unsent_max: 999, ..Default::default() };
    scheduler.observe(queue, scheduler.progress());
    for (limit, read_ahead, expected) in [(4, 0, Some(4)), (7, 20, Some(23)), (10, 20, None)] {
        fixture.now += Duration::from_millis(2);
        scheduler.grant(id, limit, 0, read_ahead);
        assert_eq!(scheduler.next_command(fixture.now).map(|it| it.requests[0].max), expected);
    }
    scheduler.refill(id);
    assert!(scheduler.next_command(fixture.now).is_none());
}

#[test]
fn only_a_deep_backlog_is_read_ahead() {
    for (available, expected) in [(100, None), (103, Some(3)), (1_000, Some(20))] {
        let mut fixture = Fixture::new();
        let (id, scheduler) = (fixture.stand(0, 0), &mut fixture.scheduler);
        scheduler.grant(id, 0, 0, 20);
        scheduler.refill(id);
        let read_ahead = Some((100, 5_000));
        let queue = Observation { available, read_ahead, unsent_max: 1_000, ..Default::default() };
        scheduler.observe(queue, scheduler.progress());
        let command = scheduler.next_command(fixture.now);
        assert_eq!(command.map(|it| it.requests[0].max), expected);
        let is_empty = scheduler.poll_leases(id, Waker::noop()) == Poll::Ready(Ok(Some(vec![])));
        assert_eq!(is_empty, expected.is_none());
    }
}
