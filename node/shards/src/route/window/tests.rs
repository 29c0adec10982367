//! Runs a window against the shard's order check, with seeded delays, refusals and losses.

use kontiki_state::shard::{Senders, Skipped};

use super::*;
use crate::ProposeOptions;

struct Model {
    seed: u64,
    window: Window,
    senders: Senders,
    requests: Vec<(u64, Bytes)>,
    responses: Vec<(u64, Result<Bytes, Error>)>,
    callers: Vec<oneshot::Receiver<Result<Bytes, Error>>>,
    applied: Vec<u64>,
    is_fenced: bool,
}

impl Model {
    fn new(seed: u64) -> Self {
        Self {
            seed,
            window: Window::new(ShardId(1), 7),
            senders: Senders::default(),
            requests: Vec::new(),
            responses: Vec::new(),
            callers: Vec::new(),
            applied: Vec::new(),
            is_fenced: false,
        }
    }

    fn below(&mut self, limit: usize) -> usize {
        self.seed = self.seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.seed >> 33) as usize % limit.max(1)
    }

    fn propose(&mut self) {
        let (id, (responder, caller)) = (self.callers.len() as u64, oneshot::channel());
        let options = ProposeOptions::applied_by(Instant::now() + Duration::from_secs(600));
        let command = Bytes::copy_from_slice(&id.to_be_bytes());
        let request = Request { command, payloads: Vec::new(), options, maybe_applied: false };
        let proposal =
            Proposal { id, term: 1, request, responder, shares: [None, None], slot: None };
        self.callers.push(caller);
        if self.window.is_open() {
            self.window.unsent.push_back(proposal);
        } else {
            self.window.defer(proposal);
        }
    }

    fn send(&mut self) {
        if self.window.is_round_empty() {
            self.window.unsent = self.window.begin_round(true).into_values().collect();
            self.is_fenced = false;
        }
        if let Some(proposal) = self.window.next_unsent(Instant::now()) {
            self.requests.push(self.window.encode(&proposal.request.command));
            self.window.record_sent(proposal);
        }
    }

    fn deliver(&mut self, at: usize, refusal: Option<Error>) {
        if at < self.requests.len() {
            let (number, request) = self.requests.remove(at);
            let response = refusal.map_or_else(|| Ok(self.apply(&request)), Err);
            self.responses.push((number, response));
        }
    }

    fn apply(&mut self, request: &[u8]) -> Bytes {
        self.senders.admit(request, 0).map_or_else(Skipped::encode, |command| {
            self.applied.push(u64::from_be_bytes(command.try_into().unwrap()));
            Bytes::new()
        })
    }

    fn respond(&mut self) {
        let at = self.below(self.responses.len());
        if at < self.responses.len() {
            let (number, response) = self.responses.remove(at);
            self.window.complete(number, response);
        }
    }

    fn fence(&mut self) {
        if !std::mem::replace(&mut self.is_fenced, true)
            && let Some(fence) = self.window.fence()
            && let Some(last) = Skipped::decode(&self.apply(&fence)).unwrap().last
        {
            self.window.fenced(last);
        }
    }

    /// Takes random steps of the first `kinds` kinds, and then finishes all proposals.
    fn run(&mut self, kinds: usize) {
        for _ in 0..300 {
            let (request, caller) =
                (self.below(self.requests.len()), self.below(self.callers.len()));
            match self.below(kinds) {
                0..4 => self.propose(),
                4..12 => self.send(),
                12..17 => self.deliver(0, None),
                17..25 => self.respond(),
                25 => self.deliver(request, None),
                26 => self.deliver(request, Some(Error::not_leader("shard 1", None))),
                27 => self.fence(),
                28 => self.deliver(request, Some(Error::throttled("a limit", 1, 1))),
                29 => self.window.cancel(caller as u64, Error::leader_timeout("shard 1")),
                _ => self.window.abandon(&Error::outcome_unknown("the leader")),
            }
        }
        for _ in 0..300 {
            self.send();
            self.deliver(0, None);
            self.respond();
        }
    }
}

#[test]
fn refusals_and_leader_changes_neither_fail_nor_reorder_a_proposal() {
    for seed in 0..200 {
        let mut model = Model::new(seed);
        model.run(28);
        assert_eq!(model.applied, Vec::from_iter(0..model.callers.len() as u64), "seed {seed}");
        assert!(model.callers.iter_mut().all(|it| it.try_recv().unwrap().is_ok()), "seed {seed}");
    }
}

#[test]
fn a_command_that_a_deposed_leader_has_discarded_is_resent_before_its_successor() {
    let mut model = Model::new(0);
    for error in [Error::outcome_unknown("the leader"), Error::not_leader("shard 1", None)] {
        model.propose();
        model.send();
        model.deliver(0, Some(error));
        model.respond();
    }
    model.fence();
    model.run(25);
    assert_eq!(model.applied[..2], [0, 1]);
}

#[test]
fn a_proposal_with_an_unknown_outcome_is_applied_in_order_or_never() {
    let mut unknown = [0, 0];
    for seed in 0..200 {
        let mut model = Model::new(seed);
        model.run(31);
        assert!(model.applied.is_sorted_by(|a, b| a < b), "seed {seed}: {:?}", model.applied);
        for (id, caller) in (0..).zip(&mut model.callers) {
            let is_applied = model.applied.contains(&id);
            match caller.try_recv().unwrap() {
                Err(error) if error.kind == Kind::Unknown => unknown[usize::from(is_applied)] += 1,
                result => assert_eq!(result.is_ok(), is_applied, "seed {seed}, proposal {id}"),
            }
        }
    }
    assert!(!unknown.contains(&0), "both outcomes occur");
}

/// Adds a proposal of 3 MB to an open round, as the pipeline does.
fn offer(
    window: &mut Window,
    id: u64,
    admission: Admission,
    seconds: u64,
) -> oneshot::Receiver<Result<Bytes, Error>> {
    let (responder, caller) = oneshot::channel();
    let options = ProposeOptions::applied_by(Instant::now() + Duration::from_secs(seconds));
    let (options, payloads) = (options.with_admission(admission), vec![vec![0; 3_000_000].into()]);
    let request = Request { command: Bytes::new(), payloads, options, maybe_applied: false };
    let mut proposal =
        Proposal { id, term: 1, request, responder, shares: [None, None], slot: None };
    if window.must_hold(&proposal) {
        window.held.push_back(proposal);
    } else {
        window.admit(&mut proposal);
        window.record_sent(proposal);
    }
    caller
}

#[tokio::test(start_paused = true)]
async fn a_settlement_overtakes_held_writes_and_only_late_expiring_ones_are_dropped() {
    use Admission::{Expiring, Immediate, Queued};
    let mut window = Window::new(ShardId(1), 7);
    window.begin_round(true);
    let offers =
        [(Expiring, 5), (Expiring, 5), (Expiring, 5), (Queued, 5), (Expiring, 30), (Immediate, 5)];
    let mut callers =
        Vec::from_iter((0..).zip(offers).map(|(id, it)| offer(&mut window, id, it.0, it.1)));
    assert_eq!(Vec::from_iter(window.sent.values().map(|it| it.id)), [0, 1, 5]);

    tokio::time::advance(Duration::from_secs(3)).await;
    window.complete(1, Ok(Bytes::new()));
    window.drop_late(Instant::now());
    assert_eq!(callers[2].try_recv().unwrap(), Err(Error::expired(ShardId(1))));
    window.time_out(3, Error::leader_timeout("shard 1"));
    assert!(window.held[0].request.options.deadline >= Instant::now() + WRITE_TIME_MAX);
    assert!(window.is_congested() && !window.can_release());

    // After a refusal, the held writes still follow the refused one.
    window.complete(3, Ok(Bytes::new()));
    window.complete(2, Err(Error::not_leader("shard 1", None)));
    assert_eq!(Vec::from_iter(window.begin_round(true).into_keys()), [1, 3, 4]);
    assert!(!window.is_full());
}

#[tokio::test(start_paused = true)]
async fn only_sent_writes_explain_a_timeout() {
    let mut window = Window::new(ShardId(1), 7);
    window.begin_round(true);
    let _caller = offer(&mut window, 0, Admission::Expiring, 5);
    assert_eq!(window.overload_error(Admission::Expiring), Some(Error::expired(ShardId(1))));
    assert_eq!(window.overload_error(Admission::Immediate), None);

    window.unsent.extend(window.sent.remove(&1));
    assert_eq!(window.overload_error(Admission::Expiring), None);
}
