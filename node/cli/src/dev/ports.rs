//! Port allocation for `kontiki dev`.
//!
//! Each node has a block of ten ports: client, peer, HTTP, then one for each gateway. With the
//! default base port, gateways use their protocol's standard ports instead, if those are free.

use std::io;

use anyhow::anyhow;

use crate::commands::discovery::{BASE_PORT, BLOCK};
use crate::config::{Config, GATEWAYS, Gateway, ListenProtocol};
use crate::exit::{Exit, Failure};

/// Number of ports that every node needs: client, peer and HTTP.
const REQUIRED_PORTS: u16 = 3;

/// Port flags of `kontiki dev`.
#[derive(Debug, clap::Args)]
pub struct PortArgs {
    /// Client port of the first node; its peer port is PORT+1 and its HTTP port PORT+2. Each
    /// further node adds 10
    #[arg(long, default_value_t = BASE_PORT, value_name = "PORT")]
    pub base_port: u16,
    /// Kafka port of the first node; each further node adds 1 [default: 9092; if that is in use or
    /// --base-port is changed, each node's client port + 3]
    #[arg(long, value_name = "PORT")]
    pub kafka_port: Option<u16>,
    /// SQS and SNS port of the first node; each further node adds 1 [default: 9324; if that is in
    /// use or --base-port is changed, each node's client port + 4]
    #[arg(long, value_name = "PORT")]
    pub sqs_port: Option<u16>,
    /// AMQP port of the first node; each further node adds 1 [default: 5672, or 5671 with --tls; if
    /// that is in use or --base-port is changed, each node's client port + 5]
    #[arg(long, value_name = "PORT")]
    pub amqp_port: Option<u16>,
    /// RabbitMQ management API port of the first node; each further node adds 1 [default: 15672; if
    /// that is in use or --base-port is changed, each node's client port + 6]
    #[arg(long, value_name = "PORT")]
    pub management_port: Option<u16>,
    /// KurrentDB port of the first node; each further node adds 1 [default: 2113; if that is in use
    /// or --base-port is changed, each node's client port + 7]
    #[arg(long, value_name = "PORT")]
    pub kurrentdb_port: Option<u16>,
    /// Schema registry port of the first node; each further node adds 1 [default: 8081; if that is
    /// in use or --base-port is changed, each node's client port + 8]
    #[arg(long, value_name = "PORT")]
    pub registry_port: Option<u16>,
}

/// The allocated ports. Each list is in node order.
#[derive(Debug)]
pub struct Ports {
    /// Client ports. The two ports after each are the node's peer port and HTTP port.
    pub clients: Vec<u16>,
    /// Ports of each gateway; empty if the gateway is disabled.
    pub gateways: Vec<(&'static Gateway, Vec<u16>)>,
    /// Explanations for gateways that could not use their default ports.
    pub notes: Vec<String>,
    /// All ports of all nodes, in no order.
    pub claimed: Vec<u16>,
}

impl PortArgs {
    /// Allocates the ports, calling `probe` to check that each is free. Without this check, another
    /// cluster's listener could be mistaken for a newly started node.
    ///
    /// # Errors
    /// An explicitly requested or mandatory port is in use or out of range.
    pub fn plan(
        &self,
        nodes: u16,
        config: &Config,
        is_encrypted: bool,
        probe: impl Fn(u16) -> io::Result<()>,
    ) -> Result<Ports, Failure> {
        let mut allocator =
            PortAllocator { nodes, probe, claimed: Vec::new(), configured: Vec::new() };
        let in_block = |slot: u16| u32::from(self.base_port) + u32::from(slot);
        let remedy = "--base-port and --data-dir";
        let clients = allocator.require(in_block(0), BLOCK, remedy)?;
        for slot in 1..REQUIRED_PORTS {
            allocator.require(in_block(slot), BLOCK, remedy)?;
        }
        // Reserve explicitly requested ports first, so that no default takes them.
        let mut gateways = Vec::new();
        for gateway in &GATEWAYS {
            let flag = format!("--{}-port", gateway.name);
            let requested =
                self.requested_port(gateway).map(|first| allocator.require(first.into(), 1, &flag));
            gateways.push((gateway, requested.transpose()?.unwrap_or_default()));
        }
        let mut notes = Vec::new();
        for ((gateway, ports), slot) in gateways.iter_mut().zip(REQUIRED_PORTS..) {
            if !ports.is_empty() || gateway.is_off(&config.node) {
                continue;
            }
            allocator.configured = configured_ports(config, gateway);
            let standard = (u32::from(gateway.default_port(is_encrypted)), 1);
            let standard = (self.base_port == BASE_PORT).then_some(standard);
            for (first, step) in standard.into_iter().chain([(in_block(slot), BLOCK)]) {
                match allocator.claim(first, step) {
                    Ok(claimed) => {
                        *ports = claimed;
                        break;
                    }
                    Err((_, reason)) => {
                        let name = gateway.name;
                        notes.push(format!(
                            "{name} cannot use port {first} (see --{name}-port): {reason}"
                        ));
                    }
                }
            }
        }
        Ok(Ports { clients, gateways, notes, claimed: allocator.claimed })
    }

    fn requested_port(&self, gateway: &Gateway) -> Option<u16> {
        match gateway.protocol {
            ListenProtocol::Grpc => None,
            ListenProtocol::Kafka => self.kafka_port,
            ListenProtocol::Sqs => self.sqs_port,
            ListenProtocol::Amqp => self.amqp_port,
            ListenProtocol::Management => self.management_port,
            ListenProtocol::Kurrentdb => self.kurrentdb_port,
            ListenProtocol::Registry => self.registry_port,
        }
    }
}

/// Returns the ports that settings assign to listeners other than `gateway`. The nodes get every
/// allocated port as an explicit address, so they would not start if a default took one of these.
fn configured_ports(config: &Config, gateway: &Gateway) -> Vec<u16> {
    let (node, default) = (&config.node, Config::default().node);
    let required = [
        (&node.client_listen, &default.client_listen),
        (&node.peer_listen, &default.peer_listen),
        (&node.http_listen, &default.http_listen),
    ];
    let required = required.into_iter().filter(|(set, default)| set != default);
    let others = GATEWAYS.iter().filter(|other| other.protocol != gateway.protocol);
    required
        .map(|(address, _)| address.as_str())
        .chain(others.filter_map(|other| other.explicit_address(node)))
        .chain(config.listen.values().map(|listener| listener.address.as_str()))
        .filter_map(|address| address.rsplit_once(':')?.1.parse().ok())
        .collect()
}

/// Allocates ports, each at most once.
struct PortAllocator<P> {
    nodes: u16,
    probe: P,
    claimed: Vec<u16>,
    /// Ports that settings assign to other listeners than the one being allocated.
    configured: Vec<u16>,
}

impl<P: Fn(u16) -> io::Result<()>> PortAllocator<P> {
    /// Reserves one port per node, starting at `first` and `step` apart. If any is unavailable,
    /// fails without reserving any.
    fn claim(&mut self, first: u32, step: u16) -> Result<Vec<u16>, (Exit, String)> {
        let mut ports = Vec::new();
        for port in (first..).step_by(step.into()).take(self.nodes.into()) {
            let Ok(port @ 1..) = u16::try_from(port) else {
                return Err((Exit::Usage, format!("port {port} is out of range")));
            };
            if self.claimed.contains(&port) || self.configured.contains(&port) {
                return Err((Exit::Usage, format!("port {port} is assigned to two listeners")));
            }
            (self.probe)(port).map_err(|error| {
                (Exit::Address, format!("cannot listen on 127.0.0.1:{port}: {error}"))
            })?;
            ports.push(port);
        }
        self.claimed.extend(&ports);
        Ok(ports)
    }

    fn require(&mut self, first: u32, step: u16, flags: &str) -> Result<Vec<u16>, Failure> {
        self.claim(first, step).map_err(|(exit, reason)| {
            let advice = if exit == Exit::Address {
                "Is another `kontiki dev` running? Stop it, or start this one"
            } else {
                "Start the cluster"
            };
            Failure::new(exit, anyhow!("{reason}. {advice} with a different {flags}"))
        })
    }
}

#[cfg(test)]
mod tests;
