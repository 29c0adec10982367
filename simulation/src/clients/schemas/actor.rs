//! The environment that the simulation supplies, and the state of each concurrent client in it.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::time::Duration;

use kontiki_checks::history::schemas::{Schema, SchemasCall, SchemasResponse, Version};
use kontiki_checks::history::{Call, ClientId, OpRejection, OpResponse, Outcome, Recorder};
use kontiki_client::{Admin, Client, Error};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::report::trace::{Event, Trace};

/// The first client id in the history; it is above those of all other workloads.
const FIRST_CLIENT: u32 = 4_000;
/// The time after which an operation is abandoned, so that a stopped node delays no client long.
const TIMEOUT: Duration = Duration::from_secs(4);
/// The time limit for a final lookup, which must succeed.
const FIND_TIMEOUT: Duration = Duration::from_secs(30);

/// The clients, recorders and signals of a run.
pub struct Environment {
    /// The seed of all random choices of the workload.
    pub seed: u64,
    /// The client for the queues.
    pub client: Client,
    /// The clients for the registry. Each knows the address of only one node.
    pub nodes: Vec<Client>,
    /// Records the operations in the history.
    pub recorder: Recorder,
    /// The trace of all events.
    pub trace: Trace,
    /// Becomes true after all faults have ended.
    pub stop: watch::Receiver<bool>,
}

/// An acknowledged registration.
#[derive(Clone)]
pub(crate) struct Registration {
    pub(crate) subject: String,
    pub(crate) schema: Schema,
    pub(crate) version: Version,
}

/// The state that all actors share.
pub(crate) struct Shared {
    pub(crate) environment: Environment,
    last_number: Cell<u64>,
    /// In the order of their acknowledgements, including those that were deleted since.
    pub(crate) registrations: RefCell<Vec<Registration>>,
    /// The header `message-id` of every send.
    pub(crate) messages: RefCell<Vec<u64>>,
}

impl Shared {
    pub(crate) fn new(environment: Environment) -> Self {
        let (registrations, messages) = Default::default();
        Self { environment, last_number: Cell::new(0), registrations, messages }
    }
}

/// A client's identity in the history, and its random state.
pub(crate) struct Actor<'a> {
    id: ClientId,
    pub(crate) shared: &'a Shared,
    rng: RefCell<SmallRng>,
}

impl<'a> Actor<'a> {
    pub(crate) fn new(shared: &'a Shared, number: u32) -> Self {
        let rng = SmallRng::seed_from_u64(shared.environment.seed ^ u64::from(number));
        Self { id: ClientId(FIRST_CLIENT + number), shared, rng: RefCell::new(rng) }
    }

    pub(crate) fn is_stopped(&self) -> bool {
        *self.shared.environment.stop.borrow()
    }

    /// Returns a positive number that no other schema, message or consumer has.
    pub(crate) fn unique(&self) -> u64 {
        let last = &self.shared.last_number;
        last.set(last.get() + 1);
        last.get()
    }

    pub(crate) fn random(&self, range: Range<u32>) -> u32 {
        self.rng.borrow_mut().random_range(range)
    }

    pub(crate) fn chance(&self, percent: u32) -> bool {
        self.random(0..100) < percent
    }

    pub(crate) async fn pause(&self, ms: Range<u32>) {
        sleep(Duration::from_millis(self.random(ms).into())).await;
    }

    /// Returns the client of a random node.
    pub(crate) fn any_node(&self) -> Admin {
        let nodes = &self.shared.environment.nodes;
        nodes.choose(&mut *self.rng.borrow_mut()).expect("there is a node").admin()
    }

    /// Returns one of the latest `count` registrations.
    pub(crate) fn recent(&self, count: usize) -> Option<Registration> {
        let all = self.shared.registrations.borrow();
        all[all.len().saturating_sub(count)..].choose(&mut *self.rng.borrow_mut()).cloned()
    }

    /// Runs and records an operation. Returns its response if it succeeded.
    pub(crate) async fn op(
        &self,
        call: SchemasCall,
        work: impl Future<Output = Result<SchemasResponse, Error>>,
    ) -> Option<SchemasResponse> {
        let Environment { recorder, trace, .. } = &self.shared.environment;
        let limit = if matches!(call, SchemasCall::Find(_)) { FIND_TIMEOUT } else { TIMEOUT };
        let call = Call::Schemas(call);
        let op = recorder.invoke(trace.now(), self.id, call.clone());
        trace.add(Event::Invoke { op, client: self.id, call });
        let result = timeout(limit, work).await;
        let outcome = match &result {
            Ok(Ok(response)) => Outcome::Ok(OpResponse::Schemas(response.clone())),
            Ok(Err(error)) if error.surely_not_done() => {
                let kind = error.kind.as_str_name().trim_start_matches("ERROR_KIND_").to_owned();
                Outcome::Rejected(OpRejection { kind, text: error.to_string() })
            }
            Ok(Err(error)) => Outcome::Unknown(error.to_string()),
            Err(_) => Outcome::Unknown("the client stopped waiting".to_owned()),
        };
        recorder.complete(trace.now(), op, outcome.clone());
        trace.add(Event::Return { op, outcome });
        result.ok()?.ok()
    }
}
