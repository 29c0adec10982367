//! A node's in-memory, unreplicated state for queues and exchanges.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kontiki_base::{Error, NameFilter};
use kontiki_proto::node::PassReplyRequest;
use kontiki_raft::Shard;
use kontiki_shards::batcher::Batcher;
use kontiki_shards::{Node, PartitionLocation, QueueEvents};
use kontiki_state::catalog::access::Access;
use kontiki_state::catalog::{Routes, RoutingChange};
use kontiki_state::queue::{self, ConsumerWakeup, QueueSettings};
use kontiki_state::shard::ShardMachine;
use kontiki_storage::id::{NodeId, PartitionId, ShardId, TopicId};
use kontiki_topics::Topics;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::consumers::attachment::Attachments;
use crate::consumers::{ConsumerIndex, Consumers, ShardConsumers};
use crate::delivery::dispatcher::Dispatchers;
use crate::delivery::timers::{PendingWork, QueueTimers};
use crate::exchanges::compiled::CompiledRoutes;
use crate::lookup::{find, settings_of};
use crate::messages::receipt::Ids;
use crate::requests::callers::Callers;
use crate::statistics::metrics::Metrics;
use crate::statistics::traffic::Traffic;
use crate::statistics::trend::Trends;
use crate::transfer::outbox::ParkedAccess;
use crate::writing::calls::{SendCall, SettleCall};
use crate::writing::rates::SendRates;
use crate::writing::writer::Writer;

/// Returns the schema subjects that a user with these roles may read.
type ReadableSubjects = fn(&Access, &str, &[String]) -> NameFilter;

/// The queues and exchanges of a cluster, as seen from one node.
pub struct Queues {
    pub(crate) node: Arc<Node>,
    pub(crate) topics: Arc<Topics>,
    pub(crate) readable_subjects: ReadableSubjects,
    pub(crate) exchanges: Arc<CompiledRoutes>,
    pub(crate) timers: Arc<QueueTimers>,
    pub(crate) dispatchers: Arc<Dispatchers>,
    pub(crate) sends: Batcher<SendCall>,
    pub(crate) writer: Writer,
    pub(crate) parked: Arc<ParkedAccess>,
    pub(crate) settlements: Batcher<SettleCall>,
    pub(crate) callers: Callers,
    pub(crate) consumers: Arc<Consumers>,
    pub(crate) index: Arc<ConsumerIndex>,
    pub(crate) attachments: Attachments,
    /// The long polls that each of these nodes started before this time are cut off.
    pub(crate) cut_off_at: watch::Sender<BTreeMap<NodeId, Instant>>,
    pub(crate) metrics: Metrics,
    pub(crate) rates: SendRates,
    pub(crate) traffic: Traffic,
    pub(crate) trends: Arc<Trends>,
}

/// The handler of queue and exchange events from this node's replicas. It is created before the
/// node itself.
pub struct Events {
    exchanges: Arc<CompiledRoutes>,
    timers: Arc<QueueTimers>,
    dispatchers: Arc<Dispatchers>,
    trends: Arc<Trends>,
    index: Arc<ConsumerIndex>,
    consumers: Arc<Consumers>,
    parked: Arc<ParkedAccess>,
}

impl Events {
    /// Creates the event handler. `seed` seeds the hash tables and must be unpredictable.
    pub fn new(seed: u64) -> Arc<Self> {
        let (timers, dispatchers, trends, index, consumers, parked) = Default::default();
        Arc::new(Self {
            exchanges: Arc::new(CompiledRoutes::new(seed)),
            timers,
            dispatchers,
            trends,
            index,
            consumers,
            parked,
        })
    }
}

impl QueueEvents for Events {
    fn routes_loaded(&self, routes: &Routes) {
        self.exchanges.replace(routes);
    }

    fn routes_changed(&self, changes: Vec<RoutingChange>) {
        self.exchanges.change(changes);
    }

    fn queues_loaded(&self, shard: ShardId, queues: &queue::Queues) {
        self.timers.replace(shard, queues.iter().map(|(id, _)| (id, PendingWork::of(queues, id))));
        self.trends.replace(shard, queues.iter());
        let consumers = ShardConsumers::load(queues);
        self.index.with(shard, |all| *all = consumers);
    }

    fn consumers_changed(
        &self,
        shard: ShardId,
        queues: &queue::Queues,
        changed: &[(PartitionId, u64)],
    ) {
        self.index.with(shard, |all| changed.iter().for_each(|one| all.update(queues, *one)));
    }

    fn queues_changed(
        &self,
        shard: ShardId,
        queues: Option<&queue::Queues>,
        ids: BTreeSet<PartitionId>,
        time_ms: i64,
    ) {
        let states = ids.iter().map(|id| (*id, queues.and_then(|queues| queues.get(*id))));
        self.trends.update(shard, time_ms, states);
        let due = |id| (id, queues.map(|queues| PendingWork::of(queues, id)).unwrap_or_default());
        self.timers.update(shard, time_ms, ids.into_iter().map(due));
    }

    fn queues_written(&self, shard: ShardId, machine: &ShardMachine, ids: &BTreeSet<PartitionId>) {
        for id in ids {
            self.dispatchers.publish(shard, machine, *id);
        }
    }

    fn queue_moved(&self, shard: ShardId, queue: PartitionId) {
        // The queue may return within one term, after other shards have served it.
        self.consumers.reset(shard, queue);
        self.parked.changed().insert(queue);
        self.trends.note_move(shard);
    }

    fn submitted(&self, replica: &Shard, brings: ConsumerWakeup) {
        self.dispatchers.announce(replica, brings);
    }
}

impl Queues {
    /// Creates the queue service of a node whose replicas report to `events`.
    pub fn new(
        node: &Arc<Node>,
        topics: &Arc<Topics>,
        events: &Events,
        readable_subjects: ReadableSubjects,
    ) -> Arc<Self> {
        Arc::new(Self {
            exchanges: Arc::clone(&events.exchanges),
            timers: Arc::clone(&events.timers),
            dispatchers: Arc::clone(&events.dispatchers),
            sends: Batcher::new(node, node.options.queues.waiting_max),
            writer: Writer::new(node.random()),
            parked: Arc::clone(&events.parked),
            settlements: Batcher::new(node, node.options.queues.waiting_max),
            callers: Callers::new(node.options.requests.waiting_max),
            consumers: Arc::clone(&events.consumers),
            index: Arc::clone(&events.index),
            attachments: Attachments::new(node.random()),
            cut_off_at: watch::Sender::default(),
            metrics: Metrics::default(),
            rates: SendRates::default(),
            traffic: Traffic::default(),
            trends: Arc::clone(&events.trends),
            node: Arc::clone(node),
            topics: Arc::clone(topics),
            readable_subjects,
        })
    }

    /// Returns the builder of a queue's message ids and receipts. This call locks the catalog, so
    /// make it once per batch, not per message.
    pub(crate) fn ids(&self, queue: PartitionId) -> Ids {
        self.node.catalog.read(|catalog| Ids::new(catalog, queue))
    }

    /// Returns a queue's location and settings.
    pub fn queue(&self, name: &str) -> Result<(PartitionLocation, Arc<QueueSettings>), Error> {
        self.node.catalog.look_up(|catalog| find(catalog, name))
    }

    /// Returns a queue's settings from this node's copy of the catalog.
    pub(crate) fn queue_settings(&self, queue: PartitionId) -> Option<Arc<QueueSettings>> {
        settings_of(&self.node.catalog, queue)
    }

    /// Returns the number of request/reply clients that are waiting on this node for a reply.
    pub fn callers(&self) -> usize {
        self.callers.count()
    }

    /// Returns, for each queue, the message bytes that clients of this node have sent and received.
    pub fn traffic(&self) -> Vec<(TopicId, [u64; 2])> {
        self.node.catalog.read(|catalog| self.traffic.all(|queue| catalog.topic(queue).is_some()))
    }

    /// Delivers a request/reply response, forwarded by another node, to the client that waits for
    /// it on this node.
    ///
    /// # Errors
    /// No caller is waiting for the reply.
    pub fn accept_forwarded_reply(&self, reply: PassReplyRequest) -> Result<(), Error> {
        self.callers.complete_forwarded(reply)
    }

    /// Whether consumers are waiting on a queue, and will be leased its next messages as soon as
    /// they arrive.
    pub fn has_receivers(&self, queue: PartitionId) -> bool {
        self.dispatchers.get(queue).is_some_and(|it| it.lock().scheduler.is_ready())
    }

    /// Whether a consumer of a queue has credit, or has received within the last second.
    pub(crate) fn is_attended(&self, queue: PartitionId) -> bool {
        self.dispatchers
            .get(queue)
            .is_some_and(|it| it.lock().scheduler.is_attended(Instant::now()))
    }
}
