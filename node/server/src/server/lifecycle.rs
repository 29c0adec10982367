//! The lifecycle of a node: startup, serving and graceful shutdown.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::anyhow;
use kontiki_amqp::Registry;
use kontiki_broker::Broker;
use kontiki_console::HttpEndpoint;
use kontiki_gateway::accept::Audience;
use kontiki_gateway::tls::CertificateFile;
use kontiki_management::Port;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::bind::{ClientListener, Listeners};
use super::components::{self, Storage};
use super::data_dir::DataDir;
use super::{DevOptions, keys, listeners, preflight};
use crate::config::{Config, ListenProtocol};
use crate::exit::{Exit, Failure};
use crate::telemetry::{Metrics, Telemetry};

/// Time for connections to close after the broker has stopped. Fetch streams and peer connections
/// never close on their own, so they are then aborted.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest time for which a listener's calls in flight delay the shutdown.
const CALLS_TIMEOUT: Duration = Duration::from_secs(1);

/// After a node is removed from the cluster, its client ports stay open for this long, so that it
/// can still answer the request that removed it.
const REMOVAL_GRACE: Duration = Duration::from_secs(2);

/// State of a running node: its broker, once started, and whether it is shutting down.
#[derive(Clone, Default)]
struct LifecycleState {
    broker: Arc<OnceLock<Broker>>,
    stopping: watch::Sender<bool>,
}

impl LifecycleState {
    fn ready(&self) -> Result<Option<String>, String> {
        if *self.stopping.borrow() {
            return Err("the node is stopping".to_owned());
        }
        match self.broker.get() {
            Some(broker) => broker.is_ready().map(|()| broker.warning()),
            None => Err("the node is opening its data directory".to_owned()),
        }
    }

    fn statuses(&self) -> Vec<kontiki_raft::Status> {
        self.broker.get().map(Broker::shard_statuses).unwrap_or_default()
    }
}

/// Runs a node until it receives a shutdown signal.
pub async fn run(config: Config, dev: DevOptions) -> Result<(), Failure> {
    let telemetry = Telemetry::install(&config.telemetry, config.node.id)
        .map_err(|error| Failure::new(Exit::Usage, error))?;
    let ended = run_node(Arc::new(config), dev, telemetry.certificates()).await;
    match &ended {
        Ok(()) => tracing::info!("node stopped"),
        Err(failure) => {
            tracing::error!(error = %failure, status = failure.status, "node failed");
        }
    }
    // Flush telemetry on a separate thread: the flush blocks, and it waits for exporter tasks that
    // may need this Tokio worker.
    let _ = tokio::task::spawn_blocking(move || telemetry.finish()).await;
    ended
}

async fn run_node(
    config: Arc<Config>,
    dev: DevOptions,
    certificates: &[CertificateFile],
) -> Result<(), Failure> {
    let mut signals = Signals::new()?;
    // Before the lock file is written, so that a wrong key changes nothing on disk.
    let keys = keys::load(&config)?;
    let data_dir = DataDir::lock(&config.node.data_dir)?;
    components::log_startup(&config, &config.node.data_dir);
    let (metrics, state) = (Metrics::default(), LifecycleState::default());
    let security = preflight::run(&config)?;
    metrics.register(|registry| security.register(registry, certificates));
    let listeners = Listeners::bind(&config, &metrics, &security).await?;
    let amqp = Registry::default();
    let (usage, gateways) = (listeners.usage(amqp.hosts.clone()), listeners.advertised);
    // Dropping the set aborts these tasks.
    let mut background = JoinSet::new();
    background.spawn(security.clone().watch_certificates());
    background.spawn(crate::heap::run());
    let (stop, stopped) = watch::channel(false);
    let mut tasks = JoinSet::new();
    let pages = http_handlers(&config, &metrics, &state)?;
    let limits = listeners::http_limits(&config.server.http);
    let serving = kontiki_console::serve(listeners.http, pages, limits, stopped.clone());
    tasks.spawn(async move {
        serving.await;
        ("the HTTP server", Ok(()))
    });

    let storage = tokio::select! {
        opened = Storage::open(&data_dir, &config, keys) => opened?,
        () = signals.recv() => return Ok(()),
    };
    metrics.storage(Arc::clone(&storage.engine), Arc::clone(&storage.payloads));
    let (broker, committer) =
        components::broker(&config, &storage, &security, gateways, &dev.peer_proxies).await?;
    broker.set_connections(listeners.registry);
    dev.install(&broker, &config.node, &mut background);
    metrics.register(|registry| broker.register_metrics(registry));
    let committed = components::committer(committer).map_err(|error| {
        Failure::new(Exit::Failed, anyhow!("failed to start the committer thread: {error}"))
    })?;
    tasks.spawn(async move { ("the committer", committed.await) });

    let peer_routes = kontiki_grpc::peer_routes(&broker);
    let peers = listeners::peer_server(&config.server.peer.fit_round_trip(&config.raft));
    let peers = kontiki_grpc::serve(peers, listeners.peer, peer_routes, stopped.clone());
    tasks.spawn(async move { ("the peer listener", peers.await) });
    spawn_clients(&mut tasks, &config, &broker, listeners.clients, amqp, &stopped);
    background.spawn(drain_while_removed(broker.clone()));
    let keys = preflight::key_fetcher(&config)?;
    background.spawn(keys.run(broker.authenticator().clone(), config.node.data_dir.clone()));
    background.spawn(broker.watch_limits(usage));
    background.spawn(broker.record_history(config.console.history_bytes_max));
    tasks.spawn(run_membership(broker.clone()));
    assert!(state.broker.set(broker.clone()).is_ok(), "the broker is set only once");

    let failed = tokio::select! {
        () = signals.recv() => None,
        Some(ended) = tasks.join_next() => Some(task_failure(ended)),
    };
    let stop_timeout = Duration::from_millis(config.server.stop_timeout_ms);
    let ended = shut_down(&broker, &state, &stop, &mut tasks, stop_timeout, &mut signals).await;
    // Close storage before releasing the lock on the data directory.
    background.shutdown().await;
    drop((tasks, broker, state, storage));
    drop(data_dir);
    failed.map_or(ended, Err)
}

/// Serves all listeners for clients.
fn spawn_clients(
    tasks: &mut JoinSet<(&'static str, Result<(), String>)>,
    config: &Arc<Config>,
    broker: &Broker,
    listeners: Vec<ClientListener>,
    registry: Registry,
    stop: &watch::Receiver<bool>,
) {
    let ports: Arc<[Port]> = listeners.iter().map(port).collect();
    for mut listener in listeners {
        let audience = audience(listener.protocol);
        listener.acceptor = listener.acceptor.following(broker.watch_serving(), audience);
        let (config, registry, ports) = (Arc::clone(config), registry.clone(), Arc::clone(&ports));
        let clients =
            serve_clients(config, broker.clone(), registry, ports, listener, stop.clone());
        let delay = delay_shutdown(broker.clone());
        tasks.spawn(async move {
            tokio::select! {
                ended = clients => ("a client listener", ended),
                never = delay => match never {},
            }
        });
    }
}

fn audience(protocol: ListenProtocol) -> Audience {
    match protocol {
        ListenProtocol::Grpc | ListenProtocol::Management => Audience::Operators,
        ListenProtocol::Amqp => Audience::AmqpApplications,
        ListenProtocol::Kafka
        | ListenProtocol::Sqs
        | ListenProtocol::Kurrentdb
        | ListenProtocol::Registry => Audience::Applications,
    }
}

/// Keeps a stopping node's replicas and router running for a while, or until this is dropped.
async fn delay_shutdown(broker: Broker) -> std::convert::Infallible {
    let guard = broker.shutdown_guard();
    broker.stopped().await;
    tokio::time::sleep(CALLS_TIMEOUT).await;
    drop(guard);
    std::future::pending().await
}

/// Sends the clients of a removed node to other nodes.
async fn drain_while_removed(broker: Broker) {
    let mut is_removed = false;
    loop {
        broker.await_removed(!is_removed).await;
        if !is_removed {
            tokio::time::sleep(REMOVAL_GRACE).await;
        }
        is_removed = broker.is_removed();
        if broker.set_removed(is_removed) {
            let open = !is_removed;
            tracing::info!(open, "client ports opened or closed after a membership change");
        }
    }
}

/// Serves one client listener until the node stops. AMQP listeners record their connections in
/// `registry`, where the management API reads them.
async fn serve_clients(
    config: Arc<Config>,
    broker: Broker,
    registry: Registry,
    ports: Arc<[Port]>,
    listener: ClientListener,
    stop: watch::Receiver<bool>,
) -> Result<(), String> {
    let ClientListener { name, protocol, acceptor } = listener;
    let (name, acceptor) = (name.as_deref(), acceptor.with_memory(broker.memory()));
    match protocol {
        ListenProtocol::Grpc => {
            let clients = listeners::client_server(&config.server.client, &config.grpc);
            let routes =
                kontiki_grpc::routes(broker, &config.grpc, name, &kontiki_definitions::Handler);
            kontiki_grpc::serve(clients, acceptor, routes, stop).await?;
        }
        ListenProtocol::Kurrentdb => {
            let clients = listeners::client_server(&config.server.client, &config.grpc);
            let routes = kontiki_kurrent::routes(broker, &config.kurrentdb, &config.grpc, name);
            kontiki_grpc::serve(clients.accept_http1(true), acceptor, routes, stop).await?;
        }
        ListenProtocol::Kafka => {
            kontiki_kafka::serve(broker, &config.kafka, name, acceptor, stop).await;
        }
        ListenProtocol::Sqs => {
            kontiki_sqs::serve(broker, &config.sqs, name, acceptor, stop).await;
        }
        ListenProtocol::Amqp => {
            kontiki_amqp::serve(broker, &config.amqp, name, acceptor, registry, stop).await;
        }
        ListenProtocol::Management => {
            kontiki_management::serve(
                broker,
                &config.management,
                name,
                acceptor,
                registry,
                ports,
                stop,
            )
            .await;
        }
        ListenProtocol::Registry => kontiki_registry::serve(broker, name, acceptor, stop).await,
    }
    Ok(())
}

fn port(listener: &ClientListener) -> Port {
    let is_management = listener.protocol == ListenProtocol::Management;
    let protocol = if is_management { "http" } else { listener.protocol.name() };
    Port::new(protocol, &listener.acceptor)
}

fn http_handlers(
    config: &Config,
    metrics: &Metrics,
    state: &LifecycleState,
) -> Result<HttpEndpoint, Failure> {
    let for_metrics = state.clone();
    metrics.shards(Arc::new(move || for_metrics.statuses()), config.server.http.shards_max);
    let (for_readiness, state, metrics) = (state.clone(), state.clone(), metrics.clone());
    let mut options = config.console.clone();
    for address in [config.node.client_address(), config.node.peer_address()] {
        options.allowed_hosts.extend(address.rsplit_once(':').map(|(host, _)| host.to_owned()));
    }
    let url = options.public_url();
    options.allowed_hosts.extend(url.and_then(|url| url.host_str().map(str::to_owned)));
    Ok(HttpEndpoint {
        node: config.node.id,
        metrics: Arc::new(move || metrics.render()),
        has_logins: config.access.enabled,
        ready: Arc::new(move || for_readiness.ready()),
        broker: Arc::new(move || state.broker.get().cloned()),
        options: Arc::new(options),
        login: preflight::console_login(config)?.map(Arc::new),
    })
}

/// The name under which a failure is reported if this node's data directory conflicts with the
/// cluster's record of the node. Restarting does not fix such a failure.
const IDENTITY_CHECK: &str = "the identity check";

async fn run_membership(broker: Broker) -> (&'static str, Result<(), String>) {
    let ended = broker.run().await;
    let is_conflict = ended.as_ref().is_err_and(|it| it.kind == kontiki_broker::Kind::Conflict);
    let task = if is_conflict { IDENTITY_CHECK } else { "membership" };
    (task, ended.map_err(|error| error.to_string()))
}

type TaskOutcome = Result<(&'static str, Result<(), String>), tokio::task::JoinError>;

/// Returns the failure for a server task that ended while the node was running.
fn task_failure(ended: TaskOutcome) -> Failure {
    let reason = match ended {
        Ok((IDENTITY_CHECK, Err(reason))) => return Failure::new(Exit::Data, anyhow!(reason)),
        Ok((task, Ok(()))) => format!("{task} exited unexpectedly"),
        Ok((task, Err(reason))) => format!("{task} failed: {reason}"),
        Err(error) => format!("a server task panicked: {error}"),
    };
    Failure::new(Exit::Fault, anyhow!(reason))
}

/// Shuts down gracefully. A second signal aborts the shutdown.
async fn shut_down(
    broker: &Broker,
    state: &LifecycleState,
    stop: &watch::Sender<bool>,
    tasks: &mut JoinSet<(&'static str, Result<(), String>)>,
    stop_timeout: Duration,
    signals: &mut Signals,
) -> Result<(), Failure> {
    tracing::info!("shutting down, transferring leaderships");
    state.stopping.send_replace(true);
    let timed_out = |reason: &str| Failure::new(Exit::StopTimeout, anyhow!("{reason}"));
    tokio::select! {
        () = broker.shutdown() => {}
        () = tokio::time::sleep(stop_timeout) => {
            return Err(timed_out("shutdown did not finish within server.stop_timeout_ms"));
        }
        () = signals.recv() => return Err(timed_out("shutdown aborted by a second signal")),
    }
    stop.send_replace(true);
    let drain = async { while tasks.join_next().await.is_some() {} };
    if tokio::time::timeout(DRAIN_TIMEOUT, drain).await.is_err() {
        tracing::debug!("aborting remaining connections");
        tasks.shutdown().await;
    }
    Ok(())
}

/// Handlers for SIGTERM and SIGINT.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    fn new() -> Result<Self, Failure> {
        let listen = |kind| {
            signal(kind).map_err(|error| {
                Failure::from(anyhow!("failed to install a signal handler: {error}"))
            })
        };
        let (terminate, interrupt) = (SignalKind::terminate(), SignalKind::interrupt());
        Ok(Self { terminate: listen(terminate)?, interrupt: listen(interrupt)? })
    }

    /// Waits for either signal.
    async fn recv(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}
