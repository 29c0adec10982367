//! The environment that the simulation supplies, and the state of each concurrent client in it.

use std::cell::Cell;
use std::io;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_checks::history::kafka::KafkaCall;
use kontiki_checks::history::{Call, ClientId, OpId, OpRejection, OpResponse, Outcome, Recorder};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::report::trace::{Event, Trace};

/// The first client id in the history; it is above those of all other workloads.
const FIRST_CLIENT: u32 = 2_000;
/// Maximum number of instances of one application that run at the same time.
const INSTANCES_MAX: usize = 3;

/// A connection to a node.
pub trait Socket: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Socket for T {}

/// Connects to a `host:port`.
pub type Dial = Box<dyn Fn(String) -> LocalBoxFuture<'static, io::Result<Box<dyn Socket>>>>;

/// The network, recorders and signals of a run.
pub struct Environment {
    /// The seed of all random choices of the workload.
    pub seed: u64,
    /// The first transaction number. Workloads that share a history need distant ones.
    pub first_number: u64,
    /// The Kafka addresses of the initial nodes.
    pub bootstrap: Vec<String>,
    /// Opens Kafka connections.
    pub dial: Dial,
    /// The Rust client, which creates the topics and also reads them.
    pub native: kontiki_client::Client,
    /// Records the operations in the history.
    pub recorder: Recorder,
    /// The trace of all events.
    pub trace: Trace,
    /// Becomes true after all faults have ended.
    pub stop: watch::Receiver<bool>,
}

/// The reason why an operation failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The operation had no effect, and never will.
    Rejected(String),
    /// The operation may have taken effect, or may do so later.
    Unknown(String),
}

/// A client's identity in the history, and its random state.
pub(crate) struct Actor {
    pub(crate) environment: Rc<Environment>,
    pub(crate) id: ClientId,
    pub(crate) rng: SmallRng,
    next_number: Rc<Cell<u64>>,
}

impl Actor {
    pub(crate) fn root(environment: Environment) -> Self {
        let rng = SmallRng::seed_from_u64(environment.seed);
        let next_number = Rc::new(Cell::new(environment.first_number));
        let environment = Rc::new(environment);
        Self { environment, id: ClientId(FIRST_CLIENT), rng, next_number }
    }

    /// Returns an actor that the history shows as another client.
    pub(crate) fn child(&mut self, number: u32) -> Self {
        Self { id: ClientId(FIRST_CLIENT + number), ..self.fork() }
    }

    /// Returns an actor for the same client, with its own random stream.
    pub(crate) fn fork(&mut self) -> Self {
        Self {
            environment: Rc::clone(&self.environment),
            id: self.id,
            rng: SmallRng::seed_from_u64(self.rng.random()),
            next_number: Rc::clone(&self.next_number),
        }
    }

    /// Returns a number that is unique within the run.
    pub(crate) fn unique_number(&self) -> u64 {
        self.next_number.replace(self.next_number.get() + 1)
    }

    pub(crate) fn is_stopped(&self) -> bool {
        *self.environment.stop.borrow()
    }

    pub(crate) fn random_duration(&mut self, ms: RangeInclusive<u64>) -> Duration {
        Duration::from_millis(self.rng.random_range(ms))
    }

    pub(crate) async fn pause(&mut self, ms: RangeInclusive<u64>) {
        sleep(self.random_duration(ms)).await;
    }

    /// Starts instances of an application until the run stops. Each is replaced when it ends, or
    /// at a random time while it keeps running.
    pub(crate) async fn run_instances<F: Future<Output = ()>>(mut self, start: impl Fn(Self) -> F) {
        let mut instances = FuturesUnordered::new();
        while !self.is_stopped() {
            if instances.len() < INSTANCES_MAX {
                instances.push(start(self.fork()));
            }
            let lifetime = self.random_duration(500..=10_000);
            let all_ended = async { while instances.next().await.is_some() {} };
            if timeout(lifetime, all_ended).await.is_ok() {
                self.pause(20..=300).await;
            }
        }
        while instances.next().await.is_some() {}
    }

    /// Records the start of an operation.
    pub(crate) fn invoke(&self, call: KafkaCall) -> Operation {
        let (environment, call) = (Rc::clone(&self.environment), Call::Kafka(call));
        let op = environment.recorder.invoke(environment.trace.now(), self.id, call.clone());
        environment.trace.add(Event::Invoke { op, client: self.id, call });
        Operation { environment, op, outcome: None }
    }
}

/// An operation in progress. If its client is killed, it is recorded with an unknown outcome.
pub(crate) struct Operation {
    environment: Rc<Environment>,
    op: OpId,
    outcome: Option<Outcome>,
}

impl Operation {
    /// Records `result`, and returns it.
    pub(crate) fn complete<T>(
        mut self,
        result: Result<T, Failure>,
        response: impl FnOnce(&T) -> OpResponse,
    ) -> Result<T, Failure> {
        self.outcome = Some(match &result {
            Ok(value) => Outcome::Ok(response(value)),
            Err(Failure::Rejected(text)) => {
                Outcome::Rejected(OpRejection { kind: "KAFKA".to_owned(), text: text.clone() })
            }
            Err(Failure::Unknown(text)) => Outcome::Unknown(text.clone()),
        });
        result
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        let killed = || Outcome::Unknown("the client was killed".to_owned());
        let outcome = self.outcome.take().unwrap_or_else(killed);
        let Environment { recorder, trace, .. } = &*self.environment;
        recorder.complete(trace.now(), self.op, outcome.clone());
        trace.add(Event::Return { op: self.op, outcome });
    }
}
