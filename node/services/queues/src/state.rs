//! What a node knows of queues and exchanges beside what is replicated.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_proto::node::PassReplyRequest;
use kontiki_raft::Shard;
use kontiki_shards::{Error, Node, Place, QueueEvents};
use kontiki_state::catalog::{Routes, RoutingChange};
use kontiki_state::queue::{self, Brings, QueueSettings};
use kontiki_storage::id::{PartitionId, ShardId, TopicId};
use kontiki_topics::Topics;

use crate::calls::{SendCall, SettleCall};
use crate::consumers::Consumers;
use crate::dues::{Due, Dues};
use crate::exchanges::compiled::Compiled;
use crate::lookup::{find, settings_of};
use crate::metrics::Metrics;
use crate::pool::Pools;
use crate::prepared::Prepared;
use crate::rates::Rates;
use crate::requests::waiting::Callers;
use crate::traffic::Traffic;
use crate::waiting::Dispatchers;

/// The queues and exchanges of a cluster, as seen from one node.
pub struct Queues {
    pub(crate) node: Arc<Node>,
    pub(crate) topics: Arc<Topics>,
    pub(crate) exchanges: Arc<Compiled>,
    pub(crate) dues: Arc<Dues>,
    pub(crate) prepared: Arc<Prepared>,
    pub(crate) dispatchers: Dispatchers,
    pub(crate) sends: Pools<SendCall>,
    pub(crate) settlements: Pools<SettleCall>,
    pub(crate) callers: Callers,
    pub(crate) consumers: Consumers,
    pub(crate) metrics: Metrics,
    pub(crate) rates: Rates,
    pub(crate) traffic: Traffic,
}

/// What replicas tell of queues and exchanges; made before there is a node.
pub struct Events {
    exchanges: Arc<Compiled>,
    dues: Arc<Dues>,
    prepared: Arc<Prepared>,
}

impl Events {
    /// `seed` is that of hash tables, which nobody outside should guess.
    #[must_use]
    pub fn new(seed: u64) -> Arc<Self> {
        let (dues, prepared) = Default::default();
        Arc::new(Self { exchanges: Arc::new(Compiled::new(seed)), dues, prepared })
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
        self.dues.replace(shard, queues.iter().map(|(id, _)| (id, Due::of(queues, id))));
    }

    fn queues_changed(
        &self,
        shard: ShardId,
        queues: Option<&queue::Queues>,
        ids: BTreeSet<PartitionId>,
    ) {
        let due = |id| (id, queues.map(|queues| Due::of(queues, id)).unwrap_or_default());
        self.dues.note(shard, ids.into_iter().map(due));
    }

    fn submitted(&self, replica: &Shard, brings: Brings) {
        self.prepared.follow(replica, brings);
    }
}

impl Queues {
    /// The queues of a node which tells `events` of them.
    #[must_use]
    pub fn new(node: &Arc<Node>, topics: &Arc<Topics>, events: &Events) -> Arc<Self> {
        Arc::new(Self {
            exchanges: Arc::clone(&events.exchanges),
            dues: Arc::clone(&events.dues),
            prepared: Arc::clone(&events.prepared),
            dispatchers: Dispatchers::default(),
            sends: Pools::default(),
            settlements: Pools::default(),
            callers: Callers::new(node.options.requests.waiting_max),
            consumers: Consumers::default(),
            metrics: Metrics::default(),
            rates: Rates::default(),
            traffic: Traffic::default(),
            node: Arc::clone(node),
            topics: Arc::clone(topics),
        })
    }

    /// Where a queue is, and what it is set to.
    ///
    /// # Errors
    /// There is none of that name.
    pub fn queue(&self, name: &str) -> Result<(Place, Arc<QueueSettings>), Error> {
        self.node.catalog.look_up(|catalog| find(catalog, name))
    }

    /// What a queue is set to, as this node's catalog knows.
    pub(crate) fn queue_settings(&self, queue: PartitionId) -> Option<Arc<QueueSettings>> {
        settings_of(&self.node.catalog, queue)
    }

    /// Callers that wait here for replies.
    #[must_use]
    pub fn callers(&self) -> usize {
        self.callers.count()
    }

    /// Bytes that came into queues, and went to consumers, through this node.
    #[must_use]
    pub fn traffic(&self) -> Vec<(TopicId, [u64; 2])> {
        self.node.catalog.look(|catalog| self.traffic.all(|queue| catalog.topic(queue).is_some()))
    }

    /// Hands a reply that another node has taken to its caller, who waits here.
    ///
    /// # Errors
    /// Nobody waits for it (any more).
    pub fn take_reply(&self, reply: PassReplyRequest) -> Result<(), Error> {
        self.callers.take_over(reply)
    }

    /// Whether receivers wait for a queue with a command that goes behind the next message.
    #[must_use]
    pub fn has_receivers(&self, queue: PartitionId) -> bool {
        self.prepared.is_left(queue)
    }
}
