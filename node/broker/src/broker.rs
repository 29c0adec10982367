//! The broker of one node: startup, background tasks and shutdown.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_access::{Authenticator, Client};
use kontiki_base::memory::Memory;
use kontiki_base::{Error, InvalidOption, Options, Tasks};
use kontiki_cluster::backup::Backups;
use kontiki_cluster::{
    self as cluster, Cluster, ClusterDescription, Identity, IdentityError, Severity,
};
use kontiki_feeds::Feeds;
use kontiki_groups::Groups;
use kontiki_log::Log;
use kontiki_lookups::Lookups;
use kontiki_monitoring::Monitoring;
use kontiki_proto::node::peer_server::PeerServer;
use kontiki_proto::node::raft_server::RaftServer;
use kontiki_queues::{Events, Queues};
use kontiki_raft::{
    Clock, Committer, Dialer, FatalHook, RaftService, RecipientCheck, Relay, RelayLookup,
};
use kontiki_schemas::Schemas;
use kontiki_shards::Node;
use kontiki_state::catalog::{Catalog, NodeSpec, NodeState, Placement};
use kontiki_storage::engine::Engine;
use kontiki_storage::id::NodeId;
use kontiki_storage::payload::Payloads;
use kontiki_topics::Topics;
use kontiki_transactions::Transactions;
use prometheus_client::registry::Registry;
use tonic::service::interceptor::InterceptedService;

use crate::connections::ConnectionRegistry;
use crate::counters::{RequestCollector, RequestCounters};
use crate::dev::{APPLYING_DEFINITIONS, DevNode};
use crate::gateways::Responders;
use crate::limits::{self, LimitGauges, ListenerUsage};
use crate::peer::PeerService;
use crate::services::Services;
use crate::session::{Listener, Session};

/// The interval between checks whether the node is ready for the first sample of its history.
const READY_CHECK: Duration = Duration::from_millis(200);

/// Dependencies and settings for starting a broker.
pub struct BrokerConfig {
    /// The description of this node. Its disk id is filled in from the storage engine.
    pub spec: NodeSpec,
    /// Storage engine for rows.
    pub engine: Arc<dyn Engine>,
    /// Storage for payloads.
    pub payloads: Arc<dyn Payloads>,
    /// Opens connections to other nodes.
    pub dialer: Arc<dyn Dialer>,
    /// The node's clock.
    pub clock: Clock,
    /// Source of random bytes.
    pub random: Arc<dyn Fn() -> [u8; 16] + Send + Sync>,
    /// Called when storage fails.
    pub fatal: FatalHook,
    /// A hook through which tests observe replica events; [`NoProbe`](kontiki_raft::NoProbe) in
    /// production.
    pub probe: Arc<dyn kontiki_raft::Probe>,
    /// Peer addresses of the nodes that bootstrap the cluster; empty on a node that joins.
    pub initial_members: BTreeMap<NodeId, String>,
    /// Peer addresses of members of a cluster to join.
    pub join: Vec<String>,
    /// Broker settings.
    pub options: Options,
    /// Cluster membership settings.
    pub cluster: cluster::Options,
    /// Raft settings.
    pub raft: kontiki_raft::Options,
    /// Authentication and authorization settings.
    pub access: kontiki_access::Options,
    /// The setting `sqs.account`, with which every node reads the policies of queues.
    pub sqs_account: String,
}

impl BrokerConfig {
    /// Raises the timeouts of calls between nodes to fit `raft.round_trip_ms_max`.
    fn fit_round_trip(&mut self) {
        let route = &mut self.options.route;
        for (timeout_ms, round_trips) in [
            (&mut route.settle_ms, 3),
            (&mut route.open_timeout_ms, 10),
            (&mut route.quorum_wait_ms, 10),
            (&mut self.options.topics.visible_ms, 5),
            (&mut self.cluster.call_timeout_ms, 15),
            (&mut self.cluster.founding_wait_ms, 10),
        ] {
            *timeout_ms = self.raft.round_trips_ms(round_trips).max(*timeout_ms);
        }
    }
}

/// An error that prevents a broker from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is invalid.
    #[error(transparent)]
    Options(#[from] InvalidOption),
    /// The data directory belongs to another node, or cannot be read.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// Storage failed.
    #[error(transparent)]
    Storage(#[from] kontiki_storage::Error),
    /// Raft failed to start.
    #[error(transparent)]
    Raft(#[from] kontiki_raft::StartError),
    /// An authentication or authorization file is invalid or cannot be accessed.
    #[error("{0}")]
    Access(String),
}

impl From<kontiki_shards::StartError> for StartError {
    fn from(error: kontiki_shards::StartError) -> Self {
        match error {
            kontiki_shards::StartError::Options(error) => Self::Options(error),
            kontiki_shards::StartError::Storage(error) => Self::Storage(error),
            kontiki_shards::StartError::Raft(error) => Self::Raft(error),
        }
    }
}

/// A node's broker. Cheap to clone.
#[derive(Clone)]
pub struct Broker {
    pub(crate) services: Arc<Services>,
    pub(crate) cluster: Cluster,
    pub(crate) auth: Authenticator,
    counters: Arc<RequestCounters>,
    limit_gauges: LimitGauges,
    pub(crate) responders: Arc<Responders>,
}

/// Gives the cluster's health the problems that only other services can find.
fn report_to_health(cluster: &Cluster, auth: Authenticator, stores: Arc<kontiki_events::Events>) {
    cluster.report_issuers(Box::new(move || (auth.key_failures(), auth.keyless_issuers())));
    cluster.report_unenforced_rules(Box::new(move || stores.unenforced_rules()));
}

impl Broker {
    /// Prepares a node. Run the committer on a thread of its own before [`run`](Self::run).
    ///
    /// # Errors
    /// A setting is invalid, the data directory belongs to another node, or storage fails.
    pub fn start(start: BrokerConfig) -> BoxFuture<'static, Result<(Self, Committer), StartError>> {
        // Boxed, like `run` and `shutdown`, so that the future is compiled once in this crate and
        // not in each crate that awaits it.
        Box::pin(Self::start_inner(start))
    }

    async fn start_inner(mut start: BrokerConfig) -> Result<(Self, Committer), StartError> {
        start.options.validate()?;
        start.fit_round_trip();
        let (engine, random) = (start.engine, start.random);
        let identity = Identity::open(engine.as_ref(), start.spec.node, || random()).await?;
        let events = Events::new((u128::from_be_bytes(random()) >> 64) as u64);
        let free_bytes_append_min = start.raft.free_bytes_append_min;
        let (node, committer) = Node::start(kontiki_shards::Start {
            node: start.spec.node,
            engine: Arc::clone(&engine),
            payloads: start.payloads,
            dialer: Arc::clone(&start.dialer),
            clock: start.clock,
            random: Arc::clone(&random),
            fatal: start.fatal,
            probe: start.probe,
            queues: Arc::clone(&events) as _,
            options: start.options,
            raft: start.raft,
        })?;
        let cluster = Cluster::new(cluster::Start {
            spec: start.spec,
            identity,
            initial_members: start.initial_members,
            join: start.join,
            options: start.cluster,
            free_bytes_append_min,
            has_logins: start.access.enabled,
            shards: Arc::clone(&node),
            engine,
            dialer: start.dialer,
            random,
        })?;
        let auth = Authenticator::new(&node, start.access).map_err(StartError::Access)?;
        auth.set_sqs_account(start.sqs_account);
        let topics = Arc::new(Topics::new(&node));
        let log = Log::new(&node, &topics);
        let queues = Queues::new(&node, &topics, &events, kontiki_access::readable_subjects);
        let groups = Groups::new(&node, &log);
        let stores = kontiki_events::Events::new(&node, &topics);
        report_to_health(&cluster, auth.clone(), Arc::clone(&stores));
        let lookups = Lookups::new(&node, &groups);
        let transactions = Transactions::new(&node, &log, &queues, &groups, &stores);
        let feeds = Feeds::new(&node, &log, &queues, &groups, &stores, &transactions);
        let services = Arc::new(Services {
            schemas: Schemas::new(&node),
            backups: Backups::new(&node),
            tracking: kontiki_tracking::Tracking::new(&node),
            monitoring: Monitoring::new(&node, &log, &queues, &groups, &transactions),
            node,
            dev: OnceLock::new(),
            topics,
            log,
            queues,
            groups,
            transactions,
            events: stores,
            lookups,
            feeds,
            owners: Default::default(),
        });
        services.node.attach(Arc::downgrade(&services) as _);
        services.node.attach_validator(Arc::downgrade(&services.schemas) as _);
        let (counters, limit_gauges, responders) = Default::default();
        Ok((Self { services, cluster, auth, counters, limit_gauges, responders }, committer))
    }

    /// Creates the session through which a connected client makes all its requests.
    pub fn session(&self, listener: Listener, client: Client) -> Session {
        Session::new(self, Arc::clone(&self.counters), listener, client)
    }

    /// Sets the registry of this node's client connections. It is created before the broker,
    /// because the HTTP listener starts first. Only the first call has an effect.
    pub fn set_connections(&self, registry: ConnectionRegistry) {
        self.services.monitoring.connections.get_or_init(|| registry);
    }

    /// Makes this a node of `kontiki dev`. Only the first call has an effect.
    pub fn set_dev(&self, dev: Arc<DevNode>) {
        self.services.dev.get_or_init(|| dev);
    }

    /// Returns the node's state if `kontiki dev` has started it on all interfaces.
    pub fn open_dev(&self) -> Option<&DevNode> {
        self.services.dev.get().map(Arc::as_ref).filter(|dev| dev.listens_on_all())
    }

    /// Returns the authenticator for clients.
    pub fn authenticator(&self) -> &Authenticator {
        &self.auth
    }

    /// Bootstraps, joins or rejoins the cluster, and runs the background tasks. Returns after
    /// [`shutdown`](Self::shutdown).
    ///
    /// # Errors
    /// The node cannot be a member of the cluster; the process should exit.
    ///
    /// # Panics
    /// A background task panics. The message begins with the name of the task.
    pub fn run(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(self.run_inner())
    }

    async fn run_inner(&self) -> Result<(), Error> {
        let (node, mut tasks) = (self.node(), Tasks::default());
        node.spawn_tasks(&mut tasks);
        self.auth.spawn_tasks(&mut tasks);
        let services = async {
            // Services know no feature level below the floor, to which `cluster` raises old data.
            tokio::select! {
                biased;
                () = node.catalog.wait_for_floor() => self.spawn_services(&mut tasks),
                () = tasks.join_next() => return,
            }
            tasks.join_next().await;
        };
        let result = tokio::select! {
            result = self.cluster.run() => result,
            () = services => Ok(()),
            () = node.stopped() => Ok(()),
        };
        tasks.shutdown().await;
        result
    }

    fn spawn_services(&self, tasks: &mut Tasks) {
        let services = &self.services;
        services.topics.spawn_tasks(tasks);
        services.log.spawn_tasks(tasks);
        services.queues.spawn_tasks(tasks);
        services.groups.spawn_tasks(tasks);
        services.transactions.spawn_tasks(tasks);
        services.events.spawn_tasks(tasks);
        services.lookups.spawn_tasks(tasks);
        services.feeds.spawn_tasks(tasks);
        tasks.spawn_with("restore completion", services, |it| {
            Box::pin(it.backups.finish_interrupted())
        });
    }

    /// Returns the task that reports the usage of [limits]. It runs until it is dropped.
    pub fn watch_limits(&self, listeners: Box<dyn ListenerUsage>) -> BoxFuture<'static, ()> {
        let (node, gauges) = (Arc::clone(self.node()), self.limit_gauges.clone());
        Box::pin(limits::run(node, self.auth.clone(), listeners, gauges))
    }

    /// Enables the history with a memory limit, and returns the task that records it until it is
    /// dropped. With a limit of 0, the task only updates the findings.
    pub fn record_history(&self, bytes_max: usize) -> BoxFuture<'static, ()> {
        self.services.monitoring.enable_history(bytes_max);
        let broker = self.clone();
        Box::pin(async move {
            // Before that, the node's catalog may be out of date.
            while broker.is_ready().is_err() {
                tokio::time::sleep(READY_CHECK).await;
            }
            broker.services.monitoring.record_history(&broker.cluster).await;
        })
    }

    pub(crate) fn node(&self) -> &Arc<Node> {
        &self.services.node
    }

    /// See [`Session::is_congested`].
    pub fn is_congested(&self) -> bool {
        self.node().router.is_congested()
    }

    /// Returns the memory budget for data buffered for clients.
    pub fn memory(&self) -> Arc<Memory> {
        Arc::clone(&self.node().memory)
    }

    /// Returns the Raft gRPC service for the peer listener.
    pub fn raft_service(&self) -> RaftServer<RaftService> {
        self.node().raft_service()
    }

    /// Returns the gRPC service for all other requests between nodes, for the peer listener.
    pub fn peer_service(&self) -> InterceptedService<PeerServer<PeerService>, RecipientCheck> {
        let limit = self.node().options.route.message_bytes_max;
        let server = PeerServer::new(PeerService::new(self.clone()))
            .max_decoding_message_size(limit)
            .max_encoding_message_size(limit);
        InterceptedService::new(server, self.node().raft.recipient_check())
    }

    /// Wraps a service of the peer listener, so that it also relays calls to other nodes.
    pub fn relay<S>(&self, service: S, lookup: RelayLookup) -> Relay<S> {
        self.node().raft.relay(service, lookup)
    }

    /// Checks that the node can serve clients: its replicas have caught up since startup, and the
    /// catalog and some of its shards are available.
    ///
    /// # Errors
    /// A human-readable reason why the node is not ready.
    pub fn is_ready(&self) -> Result<(), String> {
        if self.node().is_stopping() {
            return Err("the node is stopping".to_owned());
        }
        self.cluster.is_ready()?;
        if self.services.dev.get().is_some_and(|dev| dev.is_applying()) {
            return Err(APPLYING_DEFINITIONS.to_owned());
        }
        Ok(())
    }

    /// Describes problems that need an operator's attention although the node serves clients.
    pub fn warning(&self) -> Option<String> {
        let cluster = self.overview();
        let serious = cluster.problems.iter().filter(|it| it.kind.severity() > Severity::Notice);
        let texts: Vec<String> = serious.map(|it| format!("{}: {}", it.text, it.advice)).collect();
        (!texts.is_empty()).then(|| texts.join("; "))
    }

    /// Returns the cached cluster description (health, nodes and shards), about a second old. Sends
    /// no requests, so it is cheap to poll.
    pub fn overview(&self) -> Arc<ClusterDescription> {
        self.cluster.latest()
    }

    /// Reads this node's copy of the catalog.
    pub fn with_catalog<T>(&self, read: impl FnOnce(&Catalog) -> T) -> T {
        self.node().catalog.read(read)
    }

    /// Whether this node's copy of the catalog lists `node` as permanently removed.
    pub fn has_left(&self, node: NodeId) -> bool {
        self.node().catalog.read(|catalog: &Catalog| {
            catalog.node(node).is_some_and(|node| node.state == NodeState::Removed)
        })
    }

    /// Returns the placements of the added shards that cannot serve yet, according to this node's
    /// copy of the catalog.
    pub fn starting_shards(&self) -> Vec<Placement> {
        self.node().catalog.read(|catalog: &Catalog| {
            catalog.placements().filter(|it| catalog.is_starting(it.shard)).cloned().collect()
        })
    }

    /// Whether this node has been removed from its cluster.
    pub fn is_removed(&self) -> bool {
        self.cluster.is_removed()
    }

    /// Waits until [`is_removed`](Self::is_removed) has this value.
    pub async fn await_removed(&self, is_removed: bool) {
        self.cluster.await_removed(is_removed).await;
    }

    /// Records whether this node is removed. Returns whether that is a change.
    pub fn set_removed(&self, is_removed: bool) -> bool {
        self.node().set_removed(is_removed)
    }

    /// Watches whether this node serves clients.
    pub fn watch_serving(&self) -> tokio::sync::watch::Receiver<crate::ServingState> {
        self.node().watch_serving()
    }

    /// Resolves when the node sends its clients elsewhere, with the reason.
    pub async fn draining(&self) -> Error {
        self.node().draining().await
    }

    /// Like [`draining`](Self::draining), for AMQP, which a partly isolated node cannot serve.
    pub async fn draining_amqp(&self) -> Error {
        self.node().draining_amqp().await
    }

    /// Resolves when the node begins to shut down.
    pub async fn stopped(&self) {
        self.node().stopped().await;
    }

    /// Returns a guard that briefly delays the node's shutdown.
    #[must_use]
    pub fn shutdown_guard(&self) -> crate::ShutdownGuard {
        self.node().shutdown_guard()
    }

    /// Registers the metrics of the broker and of Raft.
    pub fn register_metrics(&self, registry: &mut Registry) {
        let Services { node, topics, log, queues, groups, transactions, .. } = &*self.services;
        let broker = registry.sub_registry_with_prefix("broker");
        log.register(broker);
        node.register(broker);
        topics.register(broker);
        queues.register(broker);
        groups.register(broker);
        transactions.register(broker);
        self.services.events.register(broker);
        self.services.lookups.register(broker);
        self.services.feeds.register(broker);
        self.limit_gauges.register(broker);
        node.register_shared(registry);
        self.auth.register(registry);
        registry.register_collector(Box::new(queues.gauges()));
        registry.register_collector(groups.gauges());
        registry.register_collector(Box::new(self.services.monitoring.findings.clone()));
        registry.register_collector(self.services.schemas.gauges());
        log.collectors().into_iter().for_each(|collector| registry.register_collector(collector));
        registry.register_collector(Box::new(self.cluster.metrics()));
        registry.register_collector(Box::new(RequestCollector(Arc::clone(&self.counters))));
    }

    /// Returns this node's replication layer, for the simulation's checks.
    pub fn raft(&self) -> &kontiki_raft::RaftNode {
        &self.node().raft
    }

    /// Returns the current status of this node's replicas.
    pub fn shard_statuses(&self) -> Vec<kontiki_raft::Status> {
        self.node().raft.shards().iter().map(kontiki_raft::Shard::status).collect()
    }

    /// Shuts down gracefully: transfers leaderships, gives consumer streams time to release their
    /// messages, rejects new requests and completes those in flight.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.cluster.transfer_leaderships().await;
            self.node().shutdown().await;
        })
    }
}
