//! Client workloads, with one file for each kind of operation. Most use the production client.
//! Every operation is recorded with its start time, end time and outcome.

mod amqp;
mod bindings;
mod churn;
mod delete_records;
mod direct;
mod everywhere;
mod exchanges;
mod groups;
mod ledger;
mod load;
mod probe;
mod produce;
mod queue_receive;
mod queue_send;
mod record;
mod redrive;
mod retention;
mod rewind;
mod setup;
mod side;
mod streams;
mod subscribe;
mod tail;

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

pub use kontiki_checks::names::*;
use kontiki_client::{Client, Connect, Connecting, Error, Options};
use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use tokio::sync::watch;
use tonic::transport::Endpoint;

pub use self::direct::Direct;
pub use self::groups::{Gathering, gather};
pub use self::load::BALLAST_RECORDS;
pub use self::queue_receive::drain;
pub use self::setup::{final_logs, set_up};
pub use self::side::*;
pub use self::subscribe::drain_subscription;
use crate::cluster::Connector;
use crate::history::{Answer, Call, ClientId, Ms, OpId, Outcome, Part, Recorder, Refusal};
use crate::trace::{Event, Trace};

/// The workload that a client runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Produces records that must be stored exactly once.
    IdempotentProducer,
    /// Produces records that must be stored at least once.
    PlainProducer,
    /// Reads partitions from the beginning and follows new records.
    TailingConsumer,
    /// Fetches from random offsets.
    RewindingConsumer,
    /// Creates, alters, describes and deletes topics.
    TopicChurn,
    /// Changes a topic's retention settings.
    Retention,
    /// Deletes records.
    RecordDeleter,
    /// Requests the earliest and latest offsets of partitions.
    Prober,
    /// Sends messages to queues.
    QueueSender,
    /// Receives messages from queues and settles most of them.
    QueueWorker,
    /// Publishes messages to exchanges.
    Publisher,
    /// Publishes through random nodes to exchanges whose bindings keep changing.
    PublisherThrough,
    /// Creates and deletes bindings.
    Binder,
    /// Sends messages to the queues of an optional workload suite.
    SideSender(Side),
    /// Receives messages from the queues of an optional workload suite and settles most of them.
    SideWorker(Side),
    /// Sends batches of messages of widely varying sizes.
    BulkSender,
    /// Receives the bulk sender's messages over streams and with unary requests to random nodes.
    StreamWorker,
    /// Redrives dead letters to their source queue.
    Redriver,
    /// Reads a topic through a durable subscription.
    Subscriber,
    /// Produces the records that consumer groups read, and adds partitions to their topics.
    GroupFeeder,
    /// Joins consumer groups, using the group protocol directly.
    GroupMember,
    /// Joins consumer groups through the production client, as an application does.
    GroupReader,
    /// Publishes over AMQP, with confirms.
    AmqpPublisher,
    /// Consumes over AMQP.
    AmqpConsumer,
    /// Appends to one partition through all nodes concurrently.
    WriterEverywhere,
    /// Requests one partition's latest offset from all nodes concurrently.
    ReaderEverywhere,
    /// Overfills queues that have limits.
    Overfiller,
    /// Deletes queues whose dead letters are in transit.
    QueueDeleter,
    /// Adds bindings, and publishes to them through every node.
    BindingPublisher,
    /// Writes as an idempotent producer to a topic with `durability=leader`.
    LeaderOnlyProducer,
    /// Keeps its receipts and producer IDs across a backup and a restore.
    Restorer,
    /// Appends to one partition through each node, about ten times a second.
    SteadyWriter,
    /// Appends to one partition through each node, about fifty times a second.
    BusyWriter,
    /// Writes a few megabytes once, to make snapshots large.
    BallastWriter,
}

impl Kind {
    /// Whether this workload is read-only.
    #[must_use]
    pub fn only_reads(self) -> bool {
        matches!(
            self,
            Self::TailingConsumer | Self::RewindingConsumer | Self::Prober | Self::ReaderEverywhere
        )
    }
}

/// The topics and queues of a run.
#[derive(Debug, Clone)]
pub struct Topics {
    /// Topics that exist for the entire run, with their partition counts.
    pub stable: Vec<(String, u32)>,
    /// The topic whose retention settings are changed.
    pub retained: String,
    /// The topic whose records are deleted by request.
    pub trimmed: String,
    /// Topics that consumer groups read, with their initial partition counts.
    pub shared: Vec<(String, u32)>,
    /// Topics that are repeatedly created and deleted.
    pub churned: Vec<String>,
    /// Queues, with their settings.
    pub queues: Vec<Queue>,
    /// The optional workload suites of this run.
    pub sides: Vec<Side>,
}

/// A queue of a run.
#[derive(Debug, Clone)]
pub struct Queue {
    /// The queue's name.
    pub name: String,
    /// The queue's settings.
    pub settings: Vec<(String, String)>,
    /// Whether its messages have a group key.
    pub grouped: bool,
    /// Whether clients send to it directly; otherwise messages come from exchanges or other queues.
    pub sent_to: bool,
}

fn queues() -> Vec<Queue> {
    let queue = |name: &str, settings: &[(&str, &str)]| Queue {
        name: name.to_owned(),
        settings: settings.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
        grouped: settings.contains(&("fifo", "true")),
        sent_to: name != DEAD,
    };
    let (attempts, later) = (ATTEMPTS_MAX.to_string(), LATER_MS.to_string());
    let length = LENGTH_MAX.to_string();
    let spilling =
        [("length_max", length.as_str()), ("overflow", "dead-letter-head"), ("dead_letter", DEAD)];
    vec![
        queue(JOBS, &[("backoff_base_ms", "50"), ("priority_max", "3")]),
        queue(FRAGILE, &[("attempts_max", &attempts), ("dead_letter", DEAD)]),
        queue(LATER, &[("delay_ms", &later)]),
        queue(ORDERED, &[("fifo", "true")]),
        queue(NARROW, &[("length_max", &length)]),
        queue(SPILLING, &spilling),
        // Keep this queue last, so that it is drained after the queues that dead-letter into it.
        queue(DEAD, &[]),
    ]
}

impl Default for Topics {
    fn default() -> Self {
        let name = |name: &str| name.to_owned();
        Self {
            stable: vec![(name("log"), 3), (name("retained"), 1), (name("trimmed"), 1)],
            retained: name("retained"),
            trimmed: name("trimmed"),
            shared: Vec::new(),
            churned: vec![name("churn-a"), name("churn-b")],
            queues: queues(),
            sides: Vec::new(),
        }
    }
}

impl Topics {
    /// Returns the topics and queues for a run with these clients.
    #[must_use]
    pub fn of(clients: &[Kind]) -> Self {
        let sides = Side::ALL
            .into_iter()
            .filter(|side| clients.iter().any(|kind| side.clients().contains(kind)));
        let sides: Vec<Side> = sides.collect();
        let has_groups = sides.contains(&Side::Groups);
        let shared = SHARED.into_iter().zip([3, 1]).filter(|_| has_groups);
        let shared = shared.map(|(topic, partitions)| (topic.to_owned(), partitions));
        Self { shared: shared.collect(), sides, ..Self::default() }
    }
}

/// A client's connections, recorders and random state.
pub struct Context {
    /// The client's ID.
    pub id: ClientId,
    /// The production client, which routes and retries requests.
    pub client: Client,
    /// The client for single-attempt requests to individual nodes.
    pub direct: Direct,
    /// Records the client's operations in the history.
    pub recorder: Recorder,
    /// The trace of all events.
    pub trace: Trace,
    /// The client's random number generator.
    pub rng: SmallRng,
    /// Becomes true when the client must finish its current operations and return.
    pub stop: watch::Receiver<bool>,
    /// The topics and queues of the run.
    pub topics: Topics,
    /// Minimum and maximum pause between two operations.
    pub pace_ms: (u64, u64),
    /// Set by a client to have all disks wiped; the harness clears it when that is done.
    pub replace_cluster: Arc<AtomicBool>,
}

/// Runs a workload until the client is stopped.
///
/// # Errors
/// Fails on behavior that no injected fault can explain.
pub async fn run(kind: Kind, context: Context) -> Result<(), String> {
    match kind {
        Kind::IdempotentProducer => produce::run(context, true).await,
        Kind::PlainProducer => produce::run(context, false).await,
        Kind::TailingConsumer => tail::run(context).await,
        Kind::RewindingConsumer => rewind::run(context).await,
        Kind::TopicChurn => churn::run(context).await,
        Kind::Retention => retention::run(context).await,
        Kind::RecordDeleter => delete_records::run(context).await,
        Kind::Prober => probe::run(context).await,
        Kind::QueueSender => {
            let queues = context.topics.queues.clone();
            queue_send::run(context, queues).await;
        }
        Kind::QueueWorker => queue_receive::run(context).await,
        Kind::Publisher => exchanges::run(context).await,
        Kind::PublisherThrough => bindings::publish(context).await,
        Kind::Binder => bindings::bind(context).await,
        Kind::SideSender(side) => queue_send::run(context, side.queues()).await,
        Kind::SideWorker(side) => queue_receive::run_side(context, side).await,
        Kind::BulkSender => streams::send(context).await,
        Kind::StreamWorker => streams::run(context).await?,
        Kind::Redriver => redrive::run(context).await,
        Kind::Subscriber => subscribe::run(context).await,
        Kind::GroupFeeder => groups::feed(context).await,
        Kind::GroupMember => groups::run(context).await,
        Kind::GroupReader => groups::read(context).await,
        Kind::AmqpPublisher => amqp::publish(context).await,
        Kind::AmqpConsumer => amqp::consume(context).await,
        Kind::WriterEverywhere => everywhere::write(context).await,
        Kind::ReaderEverywhere => everywhere::read(context).await,
        Kind::Overfiller => Box::pin(ledger::limits::run(context)).await?,
        Kind::QueueDeleter => Box::pin(ledger::deletions::run(context)).await?,
        Kind::BindingPublisher => Box::pin(ledger::bindings::run(context)).await?,
        Kind::LeaderOnlyProducer => Box::pin(ledger::producers::run(context)).await?,
        Kind::Restorer => Box::pin(ledger::restore::run(context)).await?,
        Kind::SteadyWriter | Kind::BusyWriter => Box::pin(load::write(context)).await,
        Kind::BallastWriter => Box::pin(load::store_ballast(context)).await,
    }
    Ok(())
}

/// Creates a production client that connects over the simulated network.
///
/// # Panics
/// Panics if the client options are invalid.
#[must_use]
pub fn client(addresses: &[String], connector: Connector) -> Client {
    let options = Options {
        bootstrap: addresses.to_vec(),
        connect_timeout_ms: 500,
        request_timeout_ms: 4_000,
        retry_timeout_ms: 20_000,
        keepalive_ms: 500,
        metadata_max_age_ms: 10_000,
        ..Options::default()
    };
    Client::with_connect(options, Arc::new(Network(connector))).expect("the options are valid")
}

#[derive(Debug)]
struct Network(Connector);

impl Connect for Network {
    fn connect(&self, endpoint: Endpoint) -> Connecting {
        let connector = self.0.clone();
        Box::pin(async move { connector.at_once(&endpoint).await })
    }
}

impl Context {
    fn stopped(&self) -> bool {
        *self.stop.borrow()
    }

    /// Sleeps for a random time within `pace_ms`, or until the client is stopped.
    async fn pause(&mut self) {
        let ms = self.rng.random_range(self.pace_ms.0..=self.pace_ms.1);
        tokio::select! {
            biased;
            _ = self.stop.wait_for(|stop| *stop) => {}
            () = tokio::time::sleep(Duration::from_millis(ms)) => {}
        }
    }

    /// Returns a random partition of the stable topics, with a bias toward the first topic.
    fn any_part(&mut self) -> Part {
        let topics = &self.topics.stable;
        let first = self.rng.random_bool(0.6);
        let (topic, partitions) = if first {
            &topics[0]
        } else {
            topics.choose(&mut self.rng).expect("the list is not empty")
        };
        Part { topic: topic.clone(), partition: self.rng.random_range(0..*partitions) }
    }

    fn invoke(&self, call: Call) -> OpId {
        self.invoke_at(self.trace.now(), call)
    }

    fn invoke_at(&self, at: Ms, call: Call) -> OpId {
        let op = self.recorder.invoke(at, self.id, call.clone());
        self.trace.add(Event::Invoke { op, client: self.id, call });
        op
    }

    fn complete(&self, op: OpId, outcome: Outcome) {
        self.recorder.complete(self.trace.now(), op, outcome.clone());
        self.trace.add(Event::Return { op, outcome });
    }

    /// Runs and records one operation. Returns its response if it succeeded.
    async fn op(
        &self,
        call: Call,
        work: impl Future<Output = Result<Answer, Error>>,
    ) -> Option<Answer> {
        let op = self.invoke(call);
        let done = work.await;
        let answer = done.as_ref().ok().cloned();
        self.complete(op, outcome(done));
        answer
    }
}

fn outcome(done: Result<Answer, Error>) -> Outcome {
    match done {
        Ok(answer) => Outcome::Ok(answer),
        Err(error) if error.surely_not_done() => {
            let kind = error.kind.as_str_name();
            let kind = kind.strip_prefix("ERROR_KIND_").unwrap_or(kind).to_owned();
            Outcome::Refused(Refusal { kind, text: error.to_string() })
        }
        Err(error) => Outcome::Unknown(error.to_string()),
    }
}
