//! Binds the ports of a node.

use anyhow::Context as _;
use kontiki_amqp::topology::Hosts;
use kontiki_broker::connections::ConnectionRegistry;
use kontiki_broker::limits::{ListenerUsage, Survey};
use kontiki_gateway::accept::{AcceptOptions, Acceptor, ConnectionUsage};
use kontiki_gateway::budget::ConnectionBudget;
use kontiki_gateway::connections::ConnectionMetrics;
use kontiki_gateway::tls::ListenerKind;
use kontiki_state::catalog::{KAFKA_LISTENER, KURRENT_LISTENER};

use super::descriptors::{self, DescriptorBudget};
use crate::config::{Config, GATEWAYS, Gateway, ListenProtocol};
use crate::exit::{Exit, Failure};
use crate::net::TransportSecurity;
use crate::telemetry::Metrics;

/// The listeners of a node.
pub struct Listeners {
    /// Client listeners of all protocols.
    pub clients: Vec<ClientListener>,
    /// Advertised addresses of the bound gateways that have one, by their names in the catalog.
    pub advertised: Vec<(String, String)>,
    /// Listener for other nodes.
    pub peer: Acceptor,
    /// Listener for the console, metrics and health checks.
    pub http: Acceptor,
    /// The open connections of the client and HTTP listeners.
    pub registry: ConnectionRegistry,
}

/// A listener for clients.
pub struct ClientListener {
    /// Name of the `[listen.NAME]` section, or `None` for a built-in listener.
    pub name: Option<String>,
    /// Protocol that the listener serves.
    pub protocol: ListenProtocol,
    /// Accepts the listener's connections.
    pub acceptor: Acceptor,
}

impl ClientListener {
    fn with_registry(self, registry: &ConnectionRegistry) -> Self {
        let acceptor = self.acceptor.with_registry(registry.clone(), self.protocol.name());
        Self { acceptor, ..self }
    }
}

/// The connections of a node, as they count toward limits.
struct NodeConnections {
    listeners: Vec<ConnectionUsage>,
    hosts: Hosts,
}

impl ListenerUsage for NodeConnections {
    fn observe(&self, survey: &mut Survey) {
        self.listeners.iter().for_each(|listener| listener.observe(survey));
    }

    fn host_connections(&self, host: &str) -> usize {
        self.hosts.connection_count(host)
    }
}

/// Binds listeners, giving them shared connection metrics and a shared limit on client connections.
struct Binder(ConnectionMetrics, ConnectionBudget);

impl Binder {
    async fn bind(
        &self,
        name: &str,
        key: &str,
        address: &str,
        options: AcceptOptions,
    ) -> Result<Acceptor, Failure> {
        let bound = Acceptor::bind(name, address, options, self.0.clone()).await;
        bound
            .map(|acceptor| acceptor.with_budget(self.1.clone()))
            .with_context(|| format!("failed to listen on {key} = {address}"))
            .map_err(|error| Failure::new(Exit::Address, error))
    }

    /// Binds a gateway's listener. If its address is the default and cannot be bound, the node
    /// starts without the gateway, so that it can run next to another broker.
    async fn gateway(
        &self,
        gateway: &Gateway,
        config: &Config,
    ) -> Result<Option<Acceptor>, Failure> {
        let Some(address) = gateway.address(config) else { return Ok(None) };
        let (protocol, key) = (gateway.name, format!("node.{}", gateway.key));
        match self.bind(protocol, &key, &address, (&config.server.client).into()).await {
            Ok(bound) => {
                let advertised = catalog_entry(gateway, config).map(|(_, address)| address);
                tracing::info!(protocol, address, advertised, "gateway listening");
                Ok(Some(bound))
            }
            Err(failure) if gateway.explicit_address(&config.node).is_some() => Err(failure),
            Err(failure) => {
                tracing::warn!(
                    error = %failure,
                    "{protocol} gateway disabled: set {key} to another address, or to off"
                );
                Ok(None)
            }
        }
    }
}

/// Returns the name and the advertised address of a gateway whose clients are sent to other nodes.
fn catalog_entry(gateway: &Gateway, config: &Config) -> Option<(String, String)> {
    let listen = gateway.address(config)?;
    let (name, address) = match gateway.protocol {
        ListenProtocol::Kafka => (KAFKA_LISTENER, config.node.kafka_address(&listen)),
        ListenProtocol::Kurrentdb => (KURRENT_LISTENER, config.node.kurrentdb_address(&listen)),
        ListenProtocol::Grpc
        | ListenProtocol::Sqs
        | ListenProtocol::Amqp
        | ListenProtocol::Management
        | ListenProtocol::Registry => return None,
    };
    Some((name.to_owned(), address))
}

impl Listeners {
    /// Returns a view of the connection limits of the client and peer listeners.
    pub fn usage(&self, hosts: Hosts) -> Box<dyn ListenerUsage> {
        let acceptors = self.clients.iter().map(|it| &it.acceptor).chain([&self.peer]);
        Box::new(NodeConnections { listeners: acceptors.map(Acceptor::usage).collect(), hosts })
    }

    /// Binds all listeners.
    pub async fn bind(
        config: &Config,
        metrics: &Metrics,
        security: &TransportSecurity,
    ) -> Result<Self, Failure> {
        let connections = ConnectionMetrics::default();
        metrics.register(|registry| connections.register(registry));
        let limit = descriptors::limit();
        let shares = DescriptorBudget::of(config, limit);
        tracing::info!(limit, ?shares, "file descriptor budget");
        let binder = Binder(connections, ConnectionBudget::new(shares.clients));
        let (node, server) = (&config.node, &config.server);
        let (client, peer, http) = (&server.client, &server.peer, &server.http);
        let http = binder.bind("http", "node.http_listen", &node.http_listen, http.into()).await?;
        let peer = binder.bind("peer", "node.peer_listen", &node.peer_listen, peer.into()).await?;
        let address = &node.client_listen;
        let own = binder.bind("client", "node.client_listen", address, client.into()).await?;
        let own = own.with_security(security.default_guard(ListenerKind::Clients));
        let mut clients =
            vec![ClientListener { name: None, protocol: ListenProtocol::Grpc, acceptor: own }];
        for (name, listener) in &config.listen {
            let key = format!("listen.{name}.address");
            let bound = binder.bind(name, &key, &listener.address, client.into()).await?;
            let guard =
                security.listener_guard(&listener.tls(&config.tls), listener.protocol.purpose());
            clients.push(ClientListener {
                name: Some(name.clone()),
                protocol: listener.protocol,
                acceptor: bound.with_security(guard),
            });
        }
        // Bind explicit addresses first, so that they take precedence over default ports.
        let mut gateways = GATEWAYS.each_ref();
        gateways.sort_by_key(|gateway| gateway.explicit_address(node).is_none());
        let mut advertised = Vec::new();
        for gateway in gateways {
            let Some(bound) = binder.gateway(gateway, config).await? else { continue };
            let protocol = gateway.protocol;
            advertised.extend(catalog_entry(gateway, config));
            let acceptor = bound.with_security(security.default_guard(protocol.purpose()));
            clients.push(ClientListener { name: None, protocol, acceptor });
        }
        let registry = ConnectionRegistry::default();
        Ok(Self {
            clients: clients.into_iter().map(|it| it.with_registry(&registry)).collect(),
            advertised,
            // The peer and HTTP listeners each have a separate connection limit, so that they stay
            // reachable when clients have reached theirs.
            peer: peer
                .with_budget(ConnectionBudget::new(shares.peers))
                .with_security(security.default_guard(ListenerKind::Nodes)),
            http: http
                .with_budget(ConnectionBudget::new(shares.http))
                .with_security(security.default_guard(ListenerKind::Http))
                .with_registry(registry.clone(), "console"),
            registry,
        })
    }
}
