//! The scheduler's properties with polls, withdrawals, requeues, departures and refused commands.

use super::*;

#[derive(Debug, Clone)]
enum Event {
    Publish(u32),
    /// Messages become available without an announcement.
    Requeue(u64),
    Grant(usize, u64),
    Withdraw(usize),
    Reconnect(usize),
    Commit(usize),
    Refuse,
    Settle,
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let event = prop_oneof![
        3 => (1..6_u32).prop_map(Event::Publish),
        1 => (1..4_u64).prop_map(Event::Requeue),
        4 => (0..4_usize, 1..9_u64).prop_map(|(consumer, more)| Event::Grant(consumer, more)),
        1 => (0..4_usize).prop_map(Event::Withdraw),
        1 => (0..4_usize).prop_map(Event::Reconnect),
        4 => (1..4_usize).prop_map(Event::Commit),
        2 => Just(Event::Refuse),
        1 => Just(Event::Settle),
    ];
    prop::collection::vec(event, 0..80)
}

/// A consumer as its gateway sees it.
#[derive(Default)]
struct Consumer {
    name: String,
    priority: i32,
    polls: bool,
    receive: Option<u64>,
    /// The number of that receive's messages that are in `messages`.
    collected: usize,
    credit: u64,
    /// Withdrawn credit that the commands in flight may still use.
    withdrawn: u64,
    messages: Vec<u64>,
}

impl Consumer {
    /// Takes its new messages, and replaces a receive that has ended.
    fn serve(&mut self, fixture: &mut Fixture, returned: &mut Vec<Grant>) {
        if let Some(id) = self.receive {
            let new = &fixture.got(id)[self.collected..];
            let count = new.len() as u64;
            assert!(count <= self.credit + self.withdrawn, "{} exceeds its credit", self.name);
            self.withdrawn -= count.saturating_sub(self.credit);
            self.credit = self.credit.saturating_sub(count);
            self.collected += new.len();
            self.messages.extend(new);
            if fixture.scheduler.poll_leases(id, Waker::noop()).is_ready() {
                self.disconnect(fixture, returned);
            }
        }
        if self.receive.is_none() && self.credit > 0 {
            let credit = u32::try_from(self.credit).unwrap();
            let (kind, max) = match self.polls {
                true => (ReceiveKind::Credited(credit), credit),
                false => (ReceiveKind::Standing(0), 1_000),
            };
            self.receive = Some(fixture.admit(params(&self.name, kind, self.priority, max)));
            self.report_credit(fixture);
        }
    }

    fn report_credit(&self, fixture: &mut Fixture) {
        if let Some(id) = self.receive.filter(|_| !self.polls) {
            fixture.received.get_mut(&id).unwrap().1 = self.collected as u64 + self.credit;
            fixture.grant(id, 0);
        }
    }

    fn withdraw(&mut self, fixture: &mut Fixture, returned: &mut Vec<Grant>) {
        self.withdrawn += std::mem::take(&mut self.credit);
        match self.polls {
            true => self.disconnect(fixture, returned),
            false => self.report_credit(fixture),
        }
    }

    fn disconnect(&mut self, fixture: &mut Fixture, returned: &mut Vec<Grant>) {
        let Some(id) = self.receive.take() else { return };
        returned.extend(fixture.scheduler.remove(id, fixture.now));
        fixture.received.remove(&id);
        (self.collected, self.withdrawn) = (0, 0);
        fixture.step();
    }
}

fn refuse_next_lease(fixture: &mut Fixture) {
    if let Some(Entry::Lease(command)) = fixture.log.front() {
        let refused = LeaseOutcome::Refused(Error::internal("refused by the test"));
        fixture.scheduler.complete(command.number, refused, fixture.now);
        fixture.log.pop_front();
        fixture.step();
    }
}

/// Commits until no command is left. The clock stands still, so no timer can hide an idle message.
fn settle(fixture: &mut Fixture, consumers: &mut [Consumer], returned: &mut Vec<Grant>) {
    while !fixture.log.is_empty() {
        fixture.commit(usize::MAX);
        consumers.iter_mut().for_each(|it| it.serve(fixture, returned));
    }
    consumers.iter_mut().for_each(|it| it.withdrawn = 0);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn interruptions_lose_no_lease_and_leave_no_message_idle(
        kinds in prop::collection::vec((0..2, any::<bool>()), 4),
        events in events(),
    ) {
        let (fixture, returned) = (&mut Fixture::new(), &mut Vec::new());
        let consumer = |(number, (priority, polls)): (usize, (i32, bool))| {
            Consumer { name: number.to_string(), priority, polls, ..Consumer::default() }
        };
        let mut consumers = Vec::from_iter(kinds.into_iter().enumerate().map(consumer));
        for event in events.iter().chain([&Event::Settle]) {
            match *event {
                Event::Publish(count) => fixture.publish(count),
                Event::Requeue(count) => fixture.log.push_back(Entry::Store(count)),
                Event::Grant(at, more) => {
                    consumers[at].credit += more;
                    consumers[at].report_credit(fixture);
                }
                Event::Withdraw(at) => consumers[at].withdraw(fixture, returned),
                Event::Reconnect(at) => consumers[at].disconnect(fixture, returned),
                Event::Commit(count) => fixture.commit(count),
                Event::Refuse => refuse_next_lease(fixture),
                Event::Settle => settle(fixture, &mut consumers, returned),
            }
            consumers.iter_mut().for_each(|it| it.serve(fixture, returned));
            prop_assert!(consumers.iter().all(|it| it.messages.is_sorted()));
            if fixture.log.is_empty() && !fixture.messages.is_empty() {
                prop_assert!(consumers.iter().all(|it| it.credit == 0));
            }
        }
        returned.extend(fixture.scheduler.take_orphans());
        let delivered = consumers.iter().flat_map(|it| it.messages.iter().copied());
        let mut all = Vec::from_iter(delivered.chain(returned.iter().map(|it| it.offset.0)));
        all.sort_unstable();
        prop_assert_eq!(all, Vec::from_iter(0..fixture.messages.start));
    }
}
