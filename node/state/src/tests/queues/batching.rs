//! Property test: any batching of a sequence of sends has the same outcome as sending the messages
//! individually.

use kontiki_storage::id::Offset;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::{Fixture, QUEUE};
use crate::queue::read::{self, MessageState};
use crate::queue::{
    Action, Attributes, Command, Grant, LengthCounted, LimitScope, Overflow, QueueSettings, Totals,
};

#[derive(Debug, Clone, Copy)]
struct TestMessage {
    size: u32,
    attributes: Attributes,
    /// Whether a new batch starts after this message, when the messages are sent in batches.
    ends_batch: bool,
}

#[derive(Debug, Clone)]
enum Step {
    Send(Vec<TestMessage>),
    Receive(u32),
    Settle(usize, Action),
    Demand(u64),
    AdvanceTime(i64),
    Purge,
}

fn message() -> impl Strategy<Value = TestMessage> {
    let size = prop_oneof![12 => 0..40_u32, 1 => 40..250_u32];
    let delay_ms = prop::option::weighted(0.15, 1..200_i64);
    let id = prop::option::weighted(0.2, 0..4_u8);
    (size, 0..3_u8, delay_ms, 0..3_u64, id, prop::bool::weighted(0.2)).prop_map(
        |(size, priority, delay_ms, group, id, ends_batch)| {
            let (group, deduplication) = (Some(group), id.map(|id| [id; 16]));
            let attributes =
                Attributes { priority, delay_ms, group, deduplication, ..Attributes::default() };
            TestMessage { size, attributes, ends_batch }
        },
    )
}

fn step() -> impl Strategy<Value = Step> {
    let release = |delay_ms| Action::Release { delay_ms, failed: false };
    let actions = vec![Action::Acknowledge, Action::Reject, release(None), release(Some(50))];
    prop_oneof![
        6 => prop::collection::vec(message(), 1..14).prop_map(Step::Send),
        3 => (1..5_u32).prop_map(Step::Receive),
        5 => (0..8_usize, prop::sample::select(actions)).prop_map(|(n, it)| Step::Settle(n, it)),
        1 => (0..5_u64).prop_map(Step::Demand),
        2 => (1..200_i64).prop_map(Step::AdvanceTime),
        1 => Just(Step::Purge),
    ]
}

fn settings() -> impl Strategy<Value = QueueSettings> {
    use Overflow::{DeadLetterHead, DropHead, Reject, RejectDeadLetter};
    let overflow = prop::sample::select(vec![Reject, RejectDeadLetter, DropHead, DeadLetterHead]);
    let limits = (prop_oneof![Just(-1), 0..9_i64], prop_oneof![Just(-1), 1..200_i64]);
    (limits, overflow, 0..4_u8, 0..3_u8, prop::bool::weighted(0.2)).prop_map(
        |((length_max, bytes_max), overflow, order, counted, is_delayed)| QueueSettings {
            length_max,
            bytes_max,
            overflow,
            fifo: order == 1,
            fair_groups: order == 2,
            priority_max: if order == 3 { 2 } else { 0 },
            length_counted: if counted == 1 { LengthCounted::Waiting } else { LengthCounted::All },
            limit_scope: if counted == 2 { LimitScope::Ready } else { LimitScope::Stored },
            delay_ms: if is_delayed { 60 } else { 0 },
            lease_ms: 400,
            deduplication_window_ms: 300,
            dead_letter: Some("dead".to_owned()),
            ..QueueSettings::default()
        },
    )
}

/// The client-visible state of a queue.
#[derive(Debug, Default, PartialEq)]
struct Outcome {
    /// For each message sent: its offset (for a duplicate, the original's), or its rejection code.
    results: Vec<Result<u64, String>>,
    grants: Vec<Grant>,
    states: Vec<(u64, MessageState)>,
    dead_letters: Vec<u64>,
    totals: Totals,
}

struct Run {
    fixture: Fixture,
    is_fifo: bool,
    /// Message sizes, indexed by offset.
    sizes: Vec<u64>,
    outcome: Outcome,
}

impl Run {
    fn new(settings: &QueueSettings) -> Self {
        let (fixture, is_fifo) = (Fixture::new(settings.clone()), settings.fifo);
        Self { fixture, is_fifo, sizes: Vec::new(), outcome: Outcome::default() }
    }

    /// Sends a batch as a node does: if the batch is rejected, retries each message individually.
    fn send(&mut self, batch: &[TestMessage]) {
        let sizes: Vec<u32> = batch.iter().map(|message| message.size).collect();
        let attributes = (0..).zip(batch).map(|(number, message)| {
            let delay_ms = message.attributes.delay_ms.filter(|_| !self.is_fifo);
            Attributes { number, delay_ms, ..message.attributes }
        });
        let attributes: Vec<Attributes> = attributes.collect();
        match self.fixture.send_sized(&sizes, attributes) {
            Ok(enqueued) => {
                for (number, size) in (0..).zip(sizes) {
                    let original = enqueued.duplicates.iter().find(|(at, _)| *at == number);
                    let assigned = enqueued.base_offset.0 + u64::from(number);
                    self.outcome.results.push(Ok(original.map_or(assigned, |(_, offset)| *offset)));
                    self.sizes.push(size.into());
                }
            }
            Err(rejection) if batch.len() == 1 => {
                self.outcome.results.push(Err(rejection.code().to_string()));
            }
            Err(rejection) => {
                let before = self.outcome.results.len();
                batch.chunks(1).for_each(|one| self.send(one));
                let is_justified = self.outcome.results[before..].iter().any(Result::is_err);
                assert!(
                    is_justified,
                    "the batch was rejected, but each message is accepted: {rejection}"
                );
            }
        }
    }

    fn step(&mut self, step: &Step, is_batched: bool) {
        match step {
            Step::Send(messages) => {
                for batch in messages.split_inclusive(|message| message.ends_batch || !is_batched) {
                    self.send(batch);
                }
            }
            Step::Receive(max) => self.outcome.grants.extend(self.fixture.receive(*max)),
            Step::Settle(back, action) => {
                if let Some(grant) = self.outcome.grants.iter().rev().nth(*back) {
                    self.fixture.settle(grant, *action);
                }
            }
            Step::Demand(messages) => self.fixture.set_demand(*messages),
            Step::AdvanceTime(milliseconds) => {
                self.fixture.advance(*milliseconds);
                while self.fixture.tick() {}
            }
            Step::Purge => {
                let purge = Command::Purge { queue: QUEUE, before: Offset(u64::MAX), limit: 9_999 };
                self.fixture.apply(purge, &[]).unwrap();
            }
        }
        self.observe();
    }

    fn observe(&mut self) {
        self.outcome.dead_letters = self.fixture.dead_letters();
        let (state, shard) = (self.fixture.state(), &self.fixture.shard);
        let state_of = |offset| {
            let found =
                read::message_state(&shard.rows, shard.space, QUEUE, &state, Offset(offset));
            found.unwrap().map(|(state_of, _)| (offset, state_of))
        };
        let batches = read::batches(&shard.rows, shard.space, QUEUE, Offset(0), 1_000).unwrap();
        let offsets = batches.iter().flat_map(|batch| batch.base_offset.0..batch.next_offset().0);
        self.outcome.states = offsets.filter_map(state_of).collect();
        self.outcome.totals = state.totals;
        let bytes = |counts: fn(&MessageState) -> bool| -> u64 {
            let counted = self.outcome.states.iter().filter(|(_, state_of)| counts(state_of));
            counted.map(|(offset, _)| self.sizes[usize::try_from(*offset).unwrap()]).sum()
        };
        assert_eq!(state.bytes, bytes(|state_of| *state_of != MessageState::Moving));
        assert_eq!(
            state.leased_bytes,
            bytes(|state_of| matches!(state_of, MessageState::Leased(_)))
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 400,
        rng_seed: RngSeed::Fixed(31),
        ..ProptestConfig::default()
    })]

    #[test]
    fn batches_have_the_outcome_of_single_sends(
        settings in settings(),
        steps in prop::collection::vec(step(), 1..25),
    ) {
        let (mut single, mut batched) = (Run::new(&settings), Run::new(&settings));
        batched.fixture.reload = steps.len() % 2 == 0;
        for step in &steps {
            single.step(step, false);
            batched.step(step, true);
            prop_assert_eq!(&single.outcome, &batched.outcome, "after {:?}", step);
        }
        if settings.overflow != Overflow::DropHead {
            prop_assert_eq!(batched.outcome.totals.dropped, 0, "dropped despite a dead-letter \
                 queue");
        }
    }
}
