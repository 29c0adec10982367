//! Client workloads, with one file for each kind of operation. Most use the production client.
//! Every operation is recorded with its start time, end time and outcome.

mod all_nodes;
mod amqp;
mod bindings;
mod churn;
mod codecs;
mod compaction;
mod delete_records;
mod direct;
mod events;
mod exchanges;
mod groups;
mod growth;
mod kafka;
mod ledger;
mod load;
mod mirror;
mod moves;
mod pipelined;
mod probe;
mod produce;
mod queue_receive;
mod queue_send;
mod record;
mod redrive;
mod restore_state;
mod retention;
mod rewind;
mod schemas;
mod setup;
mod streams;
mod subscribe;
mod suite;
mod tail;
mod units;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

pub use kontiki_checks::names::*;
use kontiki_client::{Client, Connect, Connecting, Error, Options};
use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use tokio::sync::watch;
use tonic::transport::Endpoint;

use self::amqp::connected;
pub use self::amqp::{Channel as AmqpChannel, QUEUE as AMQP_QUEUE};
pub use self::direct::DirectClient;
pub use self::groups::{DrainProgress, drain_groups};
pub use self::load::BALLAST_RECORDS;
pub use self::pipelined::kafka::BULK_RECORD_BYTES;
use self::pipelined::kafka::{BULK, SMALL};
pub use self::queue_receive::drain;
pub use self::restore_state::{RestorePhase, RestoreState};
pub use self::setup::{final_logs, set_up};
pub use self::subscribe::drain_subscription;
pub use self::suite::*;
pub use self::units::drain::drain_units;
pub use self::units::prepare::Decisions;
use crate::cluster::Connector;
use crate::history::{
    Call, ClientId, Ms, OpId, OpRejection, OpResponse, Outcome, PartitionName, Recorder,
};
use crate::profile::MessageSizes;
use crate::trace::{Event, Trace};

/// The workload that a client runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workload {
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
    /// Changes the `compression` setting of all topics.
    CodecChanger,
    /// Requests the earliest and latest offsets of partitions.
    OffsetProber,
    /// Sends messages to queues.
    QueueSender,
    /// Receives messages from queues and settles most of them.
    QueueWorker,
    /// Publishes messages to exchanges.
    Publisher,
    /// Publishes through random nodes to exchanges whose bindings keep changing.
    DirectPublisher,
    /// Creates and deletes bindings.
    Binder,
    /// Sends messages to the queues that exist to test one optional feature, such as redrives.
    SuiteSender(Suite),
    /// Receives and mostly settles messages from the queues that exist to test one optional
    /// feature, such as redrives.
    SuiteWorker(Suite),
    /// Sends batches of messages of widely varying sizes.
    BulkSender,
    /// Receives the messages of the `BulkSender` workload from random nodes, using both streaming
    /// and unary calls.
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
    /// Publishes over AMQP, with and without confirms.
    AmqpPublisher,
    /// Consumes over AMQP.
    AmqpConsumer,
    /// Stays attached to the named queue over AMQP, often without credit.
    ConnectedConsumer(&'static str),
    /// Sends messages to the queues of the connected consumers.
    ConsumerFeeder,
    /// Counts the connected consumers, and deletes a queue if it has none.
    ConsumerCounter,
    /// Appends to one partition through all nodes concurrently.
    AllNodesWriter,
    /// Requests one partition's latest offset from all nodes concurrently.
    AllNodesReader,
    /// Overfills queues that have limits.
    Overfiller,
    /// Deletes queues whose dead letters are in transit.
    QueueDeleter,
    /// Like `QueueDeleter`, but the dead-letter queue is created only after the deletions.
    BlockedQueueDeleter,
    /// Creates a binding, then publishes a matching message through every node.
    BindingPublisher,
    /// Writes as an idempotent producer to a topic with `durability=leader`.
    LeaderOnlyProducer,
    /// Restores the cluster from a backup, and then tries receipts and producer IDs that were
    /// issued before the restore.
    Restorer,
    /// Appends to the same partition through every node, about ten times a second.
    SteadyWriter,
    /// Appends to the same partition through every node, about fifty times a second.
    BusyWriter,
    /// Like `SteadyWriter`, to the given partition of a topic that has one on every shard.
    ShardWriter(u32),
    /// Writes a few megabytes once, to make snapshots large.
    BallastWriter,
    /// Writes values and tombstones to its own compacted topic, and reads the topic back.
    KeyedWriter,
    /// Commits units of work that write to several topics and queues, and feeds the pipelines.
    UnitWriter,
    /// Prepares units of work, some with an acknowledgement, and decides most of them later.
    UnitPreparer,
    /// Lists prepared units of work and decides them, as a client does after a crash.
    UnitRecoverer,
    /// Reads the topics and queues that units of work write to.
    UnitReader,
    /// Moves messages from a queue to a queue and a topic, exactly once.
    QueueProcessor,
    /// Copies records from one topic to another as a group member, exactly once.
    TopicProcessor,
    /// Runs transactional Kafka producers, pipelines and consumers, all on one host.
    KafkaTransactions,
    /// Runs transactional Kafka producers that are not restarted after a restore.
    OutlivingProducer,
    /// Runs the writers, readers, subscribers and projectors of an event store, all on one host.
    Events,
    /// Runs the clients of the schema registry and of a validated, tracked queue, all on one host.
    Schemas,
    /// Adds shards, and creates topics and queues on them.
    ShardAdder,
    /// An idempotent producer for the topic that is created after shards were added.
    GrownProducer,
    /// A tailing consumer of the topic that is created after shards were added.
    GrownConsumer,
    /// Moves the partitions of all topics, queues and event stores between shards.
    PartitionMover,
    /// Produces on a stream, with many records in flight and without sequence numbers.
    PipelinedProducer,
    /// Like `PipelinedProducer`, on a Kafka connection.
    PipelinedKafkaProducer,
    /// Keeps megabytes in flight on a Kafka connection.
    BulkProducer,
    /// Like `PipelinedProducer`, behind the `BulkProducer`, and mostly with timeouts that expire.
    ExpiringProducer,
    /// Copies a log with gaps into a mirror through two links, and promotes it.
    MirrorLinks,
}

impl Workload {
    /// Whether this workload is read-only.
    pub fn is_read_only(self) -> bool {
        matches!(
            self,
            Self::TailingConsumer
                | Self::RewindingConsumer
                | Self::OffsetProber
                | Self::AllNodesReader
                | Self::UnitReader
                | Self::GrownConsumer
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
    /// The topic on which clients call `DeleteRecords`.
    pub trimmed: String,
    /// Topics that consumer groups read, with their initial partition counts.
    pub shared: Vec<(String, u32)>,
    /// Topics that are created after shards were added, with their partition counts.
    pub grown: Vec<(String, u32)>,
    /// Topics that are repeatedly created and deleted.
    pub churned: Vec<String>,
    /// Queues, with their settings.
    pub queues: Vec<Queue>,
    /// The optional features that this run tests, each with its own clients and queues.
    pub suites: Vec<Suite>,
}

/// A queue of a run.
#[derive(Debug, Clone)]
pub struct Queue {
    /// The queue's name.
    pub name: String,
    /// The queue's settings.
    pub settings: Vec<(String, String)>,
    /// Whether the queue's messages have a FIFO group key.
    pub grouped: bool,
    /// Whether clients send directly to the queue; otherwise its messages come from exchanges or
    /// other queues.
    pub has_senders: bool,
}

fn queues() -> Vec<Queue> {
    let queue = |name: &str, settings: &[(&str, &str)]| Queue {
        name: name.to_owned(),
        settings: settings.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
        grouped: settings.contains(&("fifo", "true")),
        has_senders: name != DEAD,
    };
    let (attempts, later) = (ATTEMPTS_MAX.to_string(), LATER_MS.to_string());
    let length = LENGTH_MAX.to_string();
    let spilling =
        [("length_max", length.as_str()), ("overflow", "dead-letter-head"), ("dead_letter", DEAD)];
    vec![
        queue(JOBS, &[("backoff_base_ms", "50"), ("backoff_factor", "1"), ("priority_max", "3")]),
        queue(FRAGILE, &[("attempts_max", &attempts), ("dead_letter", DEAD)]),
        queue(LATER, &[("delay_ms", &later)]),
        queue(ORDERED, &[("fifo", "true")]),
        queue(NARROW, &[("length_max", &length)]),
        queue(SPILLING, &spilling),
        // Keep the dead-letter queue last, so that it is emptied after the queues that dead-letter
        // into it.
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
            grown: Vec::new(),
            churned: vec![name("churn-a"), name("churn-b")],
            queues: queues(),
            suites: Vec::new(),
        }
    }
}

impl Topics {
    /// Returns the topics and queues for a run with these clients.
    pub fn of(clients: &[Workload]) -> Self {
        let suites = Suite::ALL
            .into_iter()
            .filter(|suite| clients.iter().any(|kind| suite.clients().contains(kind)));
        let suites: Vec<Suite> = suites.collect();
        let has_groups = suites.contains(&Suite::Groups);
        let shared = SHARED.into_iter().zip([3, 1]).filter(|_| has_groups);
        let shared = shared.map(|(topic, partitions)| (topic.to_owned(), partitions));
        let grown =
            suites.contains(&Suite::Growth).then(|| (GROWN_TOPIC.0.to_owned(), GROWN_TOPIC.1));
        let mut topics = Self::default();
        // The catalog spreads a topic's partitions evenly, so each shard gets a writer.
        if let Some(Workload::ShardWriter(last)) =
            clients.iter().rfind(|kind| matches!(kind, Workload::ShardWriter(_)))
        {
            topics.stable[0].1 = last + 1;
        }
        Self { shared: shared.collect(), grown: grown.into_iter().collect(), suites, ..topics }
    }
}

/// A client's connections, recorders and random state.
pub struct Context {
    /// The client's ID.
    pub id: ClientId,
    /// The production client, which routes and retries requests.
    pub client: Client,
    /// The client for single-attempt requests to individual nodes.
    pub direct: DirectClient,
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
    /// The run's mix of message sizes.
    pub sizes: MessageSizes,
    /// The progress of the run's backup and restore.
    pub restore: RestoreState,
    /// Whether the client was started after a restore.
    pub is_restarted: bool,
    /// Whether the run has a scripted fault, during which [`Suite::steady_call`] must succeed.
    pub has_scenario: bool,
    /// The outside database in which clients store their decisions on prepared units of work.
    pub decisions: Decisions,
    /// The number of times that shards have been added and their topics and queues created.
    pub growth_steps: watch::Sender<u32>,
}

/// Runs a workload until the client is stopped.
///
/// # Errors
/// Fails on behavior that no injected fault can explain.
pub async fn run(kind: Workload, mut context: Context) -> Result<(), String> {
    growth::wait_for_start(kind, &mut context).await;
    match kind {
        Workload::IdempotentProducer | Workload::GrownProducer => produce::run(context, true).await,
        Workload::PlainProducer => produce::run(context, false).await,
        Workload::TailingConsumer | Workload::GrownConsumer => tail::run(context).await,
        Workload::RewindingConsumer => rewind::run(context).await,
        Workload::TopicChurn => churn::run(context).await,
        Workload::Retention => retention::run(context).await,
        Workload::RecordDeleter => delete_records::run(context).await,
        Workload::CodecChanger => Box::pin(codecs::run(context)).await,
        Workload::OffsetProber => probe::run(context).await,
        Workload::QueueSender => {
            let queues = context.topics.queues.clone();
            queue_send::run(context, queues).await;
        }
        Workload::QueueWorker => queue_receive::run(context).await,
        Workload::Publisher => exchanges::run(context).await,
        Workload::DirectPublisher => bindings::publish(context).await,
        Workload::Binder => bindings::bind(context).await,
        Workload::SuiteSender(suite) => queue_send::run(context, suite.queues()).await,
        Workload::SuiteWorker(suite) => queue_receive::run_suite(context, suite).await,
        Workload::BulkSender => streams::send(context).await,
        Workload::StreamWorker => streams::run(context).await?,
        Workload::Redriver => redrive::run(context).await,
        Workload::Subscriber => subscribe::run(context).await,
        Workload::GroupFeeder => groups::feed(context).await,
        Workload::GroupMember => groups::run(context).await,
        Workload::GroupReader => groups::read(context).await,
        Workload::AmqpPublisher => amqp::publish(context).await,
        Workload::AmqpConsumer => amqp::consume(context).await,
        Workload::ConnectedConsumer(queue) => Box::pin(connected::consume(context, queue)).await,
        Workload::ConsumerFeeder => Box::pin(connected::feed(context)).await,
        Workload::ConsumerCounter => Box::pin(connected::count(context)).await?,
        Workload::AllNodesWriter => all_nodes::write(context).await,
        Workload::AllNodesReader => all_nodes::read(context).await,
        Workload::Overfiller => Box::pin(ledger::limits::run(context)).await?,
        Workload::QueueDeleter | Workload::BlockedQueueDeleter => {
            Box::pin(ledger::deletions::run(context, kind == Workload::BlockedQueueDeleter))
                .await?;
        }
        Workload::BindingPublisher => Box::pin(ledger::bindings::run(context)).await?,
        Workload::LeaderOnlyProducer => Box::pin(ledger::producers::run(context)).await?,
        Workload::Restorer => Box::pin(ledger::restore::run(context)).await?,
        Workload::KeyedWriter => Box::pin(compaction::run(context)).await?,
        Workload::UnitWriter => Box::pin(units::commit::run(context)).await,
        Workload::UnitPreparer => Box::pin(units::prepare::run(context)).await,
        Workload::UnitRecoverer => Box::pin(units::prepare::recover(context)).await,
        Workload::UnitReader => Box::pin(units::read::run(context)).await,
        Workload::QueueProcessor => Box::pin(units::pipelines::run_queue(context)).await,
        Workload::TopicProcessor => Box::pin(units::pipelines::run_topic(context)).await,
        Workload::SteadyWriter | Workload::BusyWriter => Box::pin(load::write(context, 0)).await,
        Workload::ShardWriter(partition) => Box::pin(load::write(context, partition)).await,
        Workload::BallastWriter => Box::pin(load::store_ballast(context)).await,
        Workload::KafkaTransactions => Box::pin(kafka::run(context)).await?,
        Workload::OutlivingProducer => Box::pin(kafka::outlive_restore(context)).await,
        Workload::Events => Box::pin(events::run(context)).await,
        Workload::Schemas => Box::pin(schemas::run(context)).await,
        Workload::ShardAdder => Box::pin(growth::run(context)).await?,
        Workload::PartitionMover => Box::pin(moves::run(context)).await?,
        Workload::MirrorLinks => Box::pin(mirror::run(context)).await?,
        Workload::PipelinedProducer => Box::pin(pipelined::run(context, false)).await,
        Workload::ExpiringProducer => Box::pin(pipelined::run(context, true)).await,
        Workload::PipelinedKafkaProducer => Box::pin(pipelined::kafka::run(context, &SMALL)).await,
        Workload::BulkProducer => Box::pin(pipelined::kafka::run(context, &BULK)).await,
    }
    Ok(())
}

/// Creates a production client that connects over the simulated network.
///
/// # Panics
/// Panics if the client options are invalid.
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
        Box::pin(async move { connector.connect_channel(&endpoint).await })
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

    /// Returns a random partition of the topics that exist for the entire run, favoring the first
    /// topic.
    fn random_partition(&mut self) -> PartitionName {
        let topics = &self.topics.stable;
        let first = self.rng.random_bool(0.6);
        let (topic, partitions) = if first {
            &topics[0]
        } else {
            topics.choose(&mut self.rng).expect("the list is not empty")
        };
        PartitionName { topic: topic.clone(), partition: self.rng.random_range(0..*partitions) }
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
        work: impl Future<Output = Result<OpResponse, Error>>,
    ) -> Option<OpResponse> {
        let op = self.invoke(call);
        let done = work.await;
        let response = done.as_ref().ok().cloned();
        self.complete(op, outcome(done));
        response
    }
}

fn outcome(done: Result<OpResponse, Error>) -> Outcome {
    match done {
        Ok(response) => Outcome::Ok(response),
        Err(error) if error.surely_not_done() => {
            let kind = error.kind.as_str_name();
            let kind = kind.strip_prefix("ERROR_KIND_").unwrap_or(kind).to_owned();
            Outcome::Rejected(OpRejection { kind, text: error.to_string() })
        }
        Err(error) => Outcome::Unknown(error.to_string()),
    }
}
