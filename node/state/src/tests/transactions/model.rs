//! Runs several transactions over two shards, with lost, delayed and repeated commands, timeouts
//! and reloads. Each must take full effect exactly if it committed, and leave nothing behind.

use std::collections::VecDeque;

use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;

use super::*;

const CLIENTS: u8 = 6;

/// A request to shard 1, the coordinator, or to shard 2.
#[derive(Debug, Clone)]
enum Request {
    Steps(usize, Vec<Step>),
    Append(usize, ProducerIdentity, u32),
}

#[derive(Debug, Clone)]
enum Event {
    /// A client sends its next request.
    Next(u8),
    /// A client's request is delayed, and the client gives up.
    Crash(u8),
    /// An earlier request arrives, perhaps again.
    Deliver(Index),
    /// The coordinator sends the next request for an unfinished transaction.
    Recover(Index),
    Abort(u8),
    Wait(i64),
    Expire(usize),
    Reload(usize),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        60 => (0..CLIENTS).prop_map(Event::Next),
        1 => (0..CLIENTS).prop_map(Event::Crash),
        25 => any::<Index>().prop_map(Event::Deliver),
        20 => any::<Index>().prop_map(Event::Recover),
        1 => (0..CLIENTS).prop_map(Event::Abort),
        5 => (0..30_000_i64).prop_map(Event::Wait),
        5 => (0..2_usize).prop_map(Event::Expire),
        5 => (0..2_usize).prop_map(Event::Reload),
    ]
}

fn is_kafka(client: u8) -> bool {
    client % 3 == 2
}

/// Returns the size of a client's batches, which identifies them.
fn size(client: u8) -> u32 {
    200 + u32::from(client)
}

struct Model {
    shards: [Fixture; 2],
    /// The requests that each client has not sent yet.
    clients: Vec<VecDeque<Request>>,
    sent: Vec<Request>,
    /// The number of requests that the coordinator has sent for each decided transaction.
    progress: [usize; CLIENTS as usize],
    decisions: [Option<Decision>; CLIENTS as usize],
}

impl Model {
    fn new() -> Self {
        let mut shards = [1, 2].map(|shard| Fixture::with(shard, QueueSettings::default()));
        let clients = (0..CLIENTS).map(|client| requests(client, &mut shards[1]).into()).collect();
        let (progress, decisions) = Default::default();
        Self { shards, clients, sent: Vec::new(), progress, decisions }
    }

    /// Returns whether the request succeeded.
    fn deliver(&mut self, request: Request) -> bool {
        let (shard, steps) = match request {
            Request::Append(shard, producer, bytes) => {
                return self.shards[shard].append(producer, 0, bytes).is_ok();
            }
            Request::Steps(shard, steps) => (shard, steps),
        };
        self.shards[shard].apply(steps).refusal.is_none()
    }

    fn send(&mut self, request: Request) -> bool {
        self.sent.push(request.clone());
        self.deliver(request)
    }

    fn recover(&mut self, Transaction { id, state, deadline_ms, .. }: Transaction) {
        let State::Decided(decision) = state else {
            let by = if state == State::Prepared { Decider::Client } else { Decider::Timeout };
            let decision = if state == State::Prepared { Commit } else { Abort };
            assert!(self.send(Request::Steps(0, vec![decide(id, decision, by)])));
            return;
        };
        let client = usize::from(id.0[15]);
        assert_eq!(*self.decisions[client].get_or_insert(decision), decision);
        let finish = |phase| Step::Finish { id, deadline_ms, decision, phase };
        let (shard, step) = match self.progress[client] {
            done @ 0..2 => (done, finish(Phase::Outputs)),
            done @ 2..4 => (done - 2, finish(Phase::All)),
            4 => (0, Step::Complete(id)),
            _ => panic!("transaction {id} is unfinished again"),
        };
        self.progress[client] += 1;
        assert!(self.send(Request::Steps(shard, vec![step])));
    }

    fn run(&mut self, event: Event) {
        match event {
            Event::Next(client) => {
                let Some(request) = self.clients[usize::from(client)].pop_front() else { return };
                if !self.send(request) {
                    self.clients[usize::from(client)].clear();
                }
            }
            Event::Crash(client) => {
                self.sent.extend(self.clients[usize::from(client)].drain(..).take(1));
            }
            Event::Deliver(index) if !self.sent.is_empty() => {
                self.deliver(index.get(&self.sent).clone());
            }
            Event::Deliver(_) => {}
            Event::Recover(index) => {
                let unfinished = self.shards[0].unfinished();
                if !unfinished.is_empty() {
                    self.recover(index.get(&unfinished).clone());
                }
            }
            Event::Abort(client) => {
                self.send(Request::Steps(0, vec![decide(id(client), Abort, Decider::Client)]));
            }
            Event::Wait(ms) => self.shards.iter_mut().for_each(|shard| shard.advance(ms)),
            Event::Expire(shard) => drop(self.shards[shard].ok(Step::Expire(2))),
            Event::Reload(shard) => self.shards[shard].shard.reload(),
        }
    }

    fn check(mut self) {
        while let Some(unfinished) = self.shards[0].unfinished().pop() {
            self.run(Event::Wait(TIMEOUT_MS));
            self.recover(unfinished);
        }
        let [first, second] = &mut self.shards;
        let mut acknowledged = 0;
        for client in 0..CLIENTS {
            let count = |sizes: Vec<u32>| sizes.iter().filter(|it| **it == size(client)).count();
            let mut effects = vec![
                count(first.visible(LOG)),
                count(second.visible(LOG)),
                usize::from(second.committed(client.into()).is_some()),
            ];
            let committed = usize::from(self.decisions[usize::from(client)] == Some(Commit));
            if !is_kafka(client) {
                let key = read::key(&first.shard.rows, first.shard.space, &client.to_string());
                effects.extend([usize::from(key.unwrap().is_some()), count(second.visible(QUEUE))]);
                acknowledged += committed as u64;
            }
            assert!(effects.iter().all(|it| *it == committed), "client {client}: {effects:?}");
        }
        let input = second.queue(INPUT);
        assert_eq!(input.totals.enqueued - input.unsettled, acknowledged);
        self.shards.iter_mut().for_each(Fixture::assert_no_leak);
    }
}

/// Returns the requests of a plain unit, a prepared unit or a Kafka transaction.
fn requests(client: u8, second: &mut Fixture) -> Vec<Request> {
    let (id, name, bytes) = (id(client), client.to_string(), size(client));
    let offset = offset(client.into(), 42);
    if is_kafka(client) {
        let producer = identity(client.into(), 0);
        return vec![
            Request::Steps(0, vec![init(&name, None, client.into())]),
            Request::Steps(0, vec![enlist(&name, producer, Some(id))]),
            Request::Steps(0, vec![stage_kafka(id, vec![open(LOG, producer)])]),
            Request::Steps(1, vec![stage_kafka(id, vec![open(LOG, producer), offset])]),
            Request::Append(0, producer, bytes),
            Request::Append(1, producer, bytes),
            Request::Steps(0, vec![end(&name, producer, Commit, client > 2)]),
        ];
    }
    let last = if client % 3 == 1 { prepare(id) } else { decide(id, Commit, Decider::Proposer) };
    vec![
        Request::Steps(0, vec![begin(id), stage(id, 0, vec![produce(LOG, bytes), key(&name)])]),
        Request::Steps(1, vec![stage(id, 0, vec![send(bytes), second.lease()])]),
        Request::Steps(1, vec![stage(id, 1, vec![offset, produce(LOG, bytes)])]),
        Request::Steps(0, vec![last]),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn every_transaction_takes_effect_completely_or_not_at_all(
        events in prop::collection::vec(event(), 0..300),
    ) {
        let mut model = Model::new();
        events.into_iter().for_each(|event| model.run(event));
        model.check();
    }
}
