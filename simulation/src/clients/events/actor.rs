//! The environment that the simulation supplies, and the state of each concurrent client in it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use kontiki_checks::history::events::{AppendSpec, EventsCall, EventsResponse};
use kontiki_checks::history::{Call, ClientId, OpId, OpRejection, OpResponse, Outcome, Recorder};
use kontiki_client::events::EventStore;
use kontiki_client::{Client, Error};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::sync::watch;

use crate::clients::events::topology::STORE;
use crate::report::trace::{Event, Trace};

/// The first client id in the history; it is above those of all other workloads.
const FIRST_CLIENT: u32 = 3_000;

/// The clients, recorders and signals of a run.
pub struct Environment {
    /// The seed of all random choices of the workload.
    pub seed: u64,
    /// The actors are divided among these clients, which may disagree about the store's leader.
    pub clients: Vec<Client>,
    /// Records the operations in the history.
    pub recorder: Recorder,
    /// The trace of all events.
    pub trace: Trace,
    /// Becomes true after all faults have ended.
    pub stop: watch::Receiver<bool>,
}

/// The state that all actors share. Conditions are based on it, so that most of them hold.
pub(crate) struct Shared {
    environment: Environment,
    /// The highest acknowledged position.
    pub(crate) head: Cell<u64>,
    /// The highest reported number of events of each stream.
    pub(crate) counts: RefCell<BTreeMap<String, u64>>,
    /// All appends so far, also those from before a restore, in the order of their numbers.
    pub(crate) appends: RefCell<Vec<AppendSpec>>,
}

impl Shared {
    pub(crate) fn count(&self, stream: &str) -> u64 {
        self.counts.borrow().get(stream).copied().unwrap_or(0)
    }
}

/// A client's identity in the history, and its random state.
pub(crate) struct Actor {
    id: ClientId,
    pub(crate) shared: Rc<Shared>,
    pub(crate) store: EventStore,
    pub(crate) rng: SmallRng,
}

impl Actor {
    pub(crate) fn root(environment: Environment) -> Self {
        let earlier = environment.recorder.history().ops.into_iter().filter_map(|op| {
            let Call::Events(EventsCall::Append(spec)) = op.call else { return None };
            Some((spec.number, spec))
        });
        let earlier: BTreeMap<_, _> = earlier.collect();
        let appends = RefCell::new(earlier.into_values().collect());
        let seed = environment.seed;
        let shared =
            Shared { environment, head: Cell::new(0), counts: RefCell::default(), appends };
        Self::new(Rc::new(shared), 0, seed)
    }

    /// Returns an actor that the history shows as another client.
    pub(crate) fn child(&mut self, number: u32) -> Self {
        Self::new(Rc::clone(&self.shared), number, self.rng.random())
    }

    /// Returns an actor for a concurrent call of the same client, with its own random stream.
    pub(crate) fn fork(&mut self) -> Self {
        let rng = SmallRng::seed_from_u64(self.rng.random());
        Self { id: self.id, shared: Rc::clone(&self.shared), store: self.store.clone(), rng }
    }

    fn new(shared: Rc<Shared>, number: u32, seed: u64) -> Self {
        let clients = &shared.environment.clients;
        let store = clients[number as usize % clients.len()].events(STORE);
        let rng = SmallRng::seed_from_u64(seed);
        Self { id: ClientId(FIRST_CLIENT + number), shared, store, rng }
    }

    pub(crate) fn client(&self) -> &Client {
        self.store.client()
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.shared.environment.trace.now()
    }

    pub(crate) fn is_stopped(&self) -> bool {
        *self.shared.environment.stop.borrow()
    }

    pub(crate) fn random_duration(&mut self, ms: RangeInclusive<u64>) -> Duration {
        Duration::from_millis(self.rng.random_range(ms))
    }

    pub(crate) async fn pause(&mut self, ms: RangeInclusive<u64>) {
        tokio::time::sleep(self.random_duration(ms)).await;
    }

    /// Records the start of an operation.
    pub(crate) fn invoke(&self, call: EventsCall) -> Operation {
        let Environment { recorder, trace, .. } = &self.shared.environment;
        let call = Call::Events(call);
        let op = recorder.invoke(trace.now(), self.id, call.clone());
        trace.add(Event::Invoke { op, client: self.id, call });
        Operation { shared: Rc::clone(&self.shared), op, outcome: None }
    }
}

/// An operation in progress. If it is dropped, it is recorded with an unknown outcome.
pub(crate) struct Operation {
    shared: Rc<Shared>,
    op: OpId,
    outcome: Option<Outcome>,
}

impl Operation {
    pub(crate) fn complete(mut self, result: Result<EventsResponse, Error>) {
        self.outcome = Some(match result {
            Ok(response) => Outcome::Ok(OpResponse::Events(response)),
            Err(error) if error.surely_not_done() => {
                let kind = error.kind.as_str_name().trim_start_matches("ERROR_KIND_").to_owned();
                Outcome::Rejected(OpRejection { kind, text: error.to_string() })
            }
            Err(error) => Outcome::Unknown(error.to_string()),
        });
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        let killed = || Outcome::Unknown("the client was killed".to_owned());
        let outcome = self.outcome.take().unwrap_or_else(killed);
        let Environment { recorder, trace, .. } = &self.shared.environment;
        recorder.complete(trace.now(), self.op, outcome.clone());
        trace.add(Event::Return { op: self.op, outcome });
    }
}
