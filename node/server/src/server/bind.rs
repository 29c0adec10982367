//! Binds the ports of a node.

use anyhow::Context as _;
use kontiki_gateway::accept::{AcceptOptions, Acceptor};
use kontiki_gateway::budget::ConnectionBudget;
use kontiki_gateway::connections::Connections;
use kontiki_gateway::tls::Purpose;

use super::descriptors::{self, Shares};
use crate::config::{Config, GATEWAYS, Gateway, ListenProtocol};
use crate::exit::{Exit, Failure};
use crate::net::Guards;
use crate::telemetry::Metrics;

/// The listeners of a node.
pub struct Listeners {
    /// For clients.
    pub clients: Vec<ForClients>,
    /// The address of the node's own listener for Kafka clients, where it has one.
    pub kafka: Option<String>,
    /// For the other nodes.
    pub peer: Acceptor,
    /// For operators.
    pub http: Acceptor,
}

/// A listener for clients.
pub struct ForClients {
    /// Its name, where it is not one of the node's own.
    pub name: Option<String>,
    /// What its clients speak.
    pub protocol: ListenProtocol,
    /// Takes their connections.
    pub acceptor: Acceptor,
}

/// Binds listeners, whose connections are counted together, within the budget for clients.
struct Binder(Connections, ConnectionBudget);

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
            .map(|acceptor| acceptor.within(self.1.clone()))
            .with_context(|| format!("{key} = {address} can't be listened on"))
            .map_err(|error| Failure::new(Exit::Address, error))
    }

    /// Where somebody else has the default port, and nobody has asked for it, the node does without
    /// it: what has run beside another program still does.
    async fn gateway(
        &self,
        gateway: &Gateway,
        config: &Config,
    ) -> Result<Option<Acceptor>, Failure> {
        let Some(address) = gateway.address(config) else { return Ok(None) };
        let (protocol, key) = (gateway.name, format!("node.{}", gateway.key));
        match self.bind(protocol, &key, &address, (&config.server.client).into()).await {
            Ok(bound) => {
                let is_kafka = gateway.protocol == ListenProtocol::Kafka;
                let advertised = is_kafka.then(|| config.node.kafka_address(&address));
                tracing::info!(protocol, address, advertised, "a gateway listens");
                Ok(Some(bound))
            }
            Err(failure) if gateway.chosen(&config.node).is_some() => Err(failure),
            Err(failure) => {
                tracing::warn!(
                    error = %failure,
                    "{protocol} is not served: set {key} to another address, or off"
                );
                Ok(None)
            }
        }
    }
}

impl Listeners {
    /// Binds all of them.
    ///
    /// # Errors
    /// The one that can't be bound.
    pub async fn bind(
        config: &Config,
        metrics: &Metrics,
        guards: &Guards,
    ) -> Result<Self, Failure> {
        let connections = Connections::default();
        metrics.register(|registry| connections.register(registry));
        let limit = descriptors::limit();
        let shares = Shares::of(config, limit);
        tracing::info!(limit, ?shares, "dividing the limit of open files");
        let binder = Binder(connections, ConnectionBudget::new(shares.clients));
        let (node, server) = (&config.node, &config.server);
        let (client, peer, http) = (&server.client, &server.peer, &server.http);
        let http = binder.bind("http", "node.http_listen", &node.http_listen, http.into()).await?;
        let peer = binder.bind("peer", "node.peer_listen", &node.peer_listen, peer.into()).await?;
        let address = &node.client_listen;
        let own = binder.bind("client", "node.client_listen", address, client.into()).await?;
        let own = own.guarded(guards.own(Purpose::Clients));
        let mut clients =
            vec![ForClients { name: None, protocol: ListenProtocol::Grpc, acceptor: own }];
        for (name, listener) in &config.listen {
            let key = format!("listen.{name}.address");
            let bound = binder.bind(name, &key, &listener.address, client.into()).await?;
            let guard = guards.of(&listener.tls(&config.tls), listener.protocol.purpose());
            clients.push(ForClients {
                name: Some(name.clone()),
                protocol: listener.protocol,
                acceptor: bound.guarded(guard),
            });
        }
        // A default port gives way to a gateway that was told to listen there.
        let mut gateways = GATEWAYS.each_ref();
        gateways.sort_by_key(|gateway| gateway.chosen(node).is_none());
        let mut kafka = None;
        for gateway in gateways {
            let Some(bound) = binder.gateway(gateway, config).await? else { continue };
            let protocol = gateway.protocol;
            if protocol == ListenProtocol::Kafka {
                kafka = gateway.address(config);
            }
            let acceptor = bound.guarded(guards.own(protocol.purpose()));
            clients.push(ForClients { name: None, protocol, acceptor });
        }
        Ok(Self {
            clients,
            kafka,
            // Budgets of their own, which clients can't use up.
            peer: peer
                .within(ConnectionBudget::new(shares.peers))
                .guarded(guards.own(Purpose::Nodes)),
            http: http
                .within(ConnectionBudget::new(shares.pages))
                .guarded(guards.own(Purpose::Pages)),
        })
    }
}
