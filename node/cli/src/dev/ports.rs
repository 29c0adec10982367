//! The ports of a cluster on this machine.
//!
//! Each node has a block of ten: clients, nodes, pages, then one for each gateway. The cluster with
//! the default base port has its gateways where their clients look for them, if those are free.

use std::io;

use anyhow::anyhow;

use crate::commands::discovery::{BASE_PORT, BLOCK};
use crate::config::{Config, GATEWAYS, Gateway, ListenProtocol};
use crate::exit::{Exit, Failure};

/// Ports at the start of a block that no node does without.
const REQUIRED: u16 = 3;

/// The ports that are asked for.
#[derive(Debug, clap::Args)]
pub struct PortArgs {
    /// The first node's port for clients; 1 more is for nodes, 2 more for pages. The next node's
    /// are 10 more.
    #[arg(long, default_value_t = BASE_PORT, value_name = "PORT")]
    pub base_port: u16,
    /// The first node's port for Kafka clients, 1 more for each further node. Default: 9092; where
    /// that is taken, or with another --base-port, 3 more than each node's port for clients.
    #[arg(long, value_name = "PORT")]
    pub kafka_port: Option<u16>,
    /// The same for clients of SQS and SNS. Default: 9324, or else 4 more.
    #[arg(long, value_name = "PORT")]
    pub sqs_port: Option<u16>,
    /// The same for AMQP clients. Default: 5672 (5671 with --tls), or else 5 more.
    #[arg(long, value_name = "PORT")]
    pub amqp_port: Option<u16>,
    /// The same for RabbitMQ's management API. Default: 15672, or else 6 more.
    #[arg(long, value_name = "PORT")]
    pub management_port: Option<u16>,
}

/// The ports of all nodes, each list in the order of the nodes.
#[derive(Debug)]
pub struct Ports {
    /// For clients; the next two are for nodes and for pages.
    pub clients: Vec<u16>,
    /// For each gateway; no ports where it is off.
    pub gateways: Vec<(&'static Gateway, Vec<u16>)>,
    /// Why gateways are not where one would look for them.
    pub notes: Vec<String>,
}

impl PortArgs {
    /// Finds the ports, where `probe` says whether one can be listened on. Nodes would end at once
    /// at a port that is taken, and the cluster that has it would answer for them.
    ///
    /// # Errors
    /// A port that was asked for, or that a node can't do without, is taken or doesn't exist.
    pub fn plan(
        &self,
        nodes: u16,
        config: &Config,
        is_encrypted: bool,
        probe: impl Fn(u16) -> io::Result<()>,
    ) -> Result<Ports, Failure> {
        let mut claims = Claims { nodes, probe, claimed: Vec::new() };
        let in_block = |place: u16| u32::from(self.base_port) + u32::from(place);
        let remedy = "--base-port and --data-dir";
        let clients = claims.require(in_block(0), BLOCK, remedy)?;
        for place in 1..REQUIRED {
            claims.require(in_block(place), BLOCK, remedy)?;
        }
        // First, so that no default takes a port that was asked for.
        let mut gateways = Vec::new();
        for gateway in &GATEWAYS {
            let flag = format!("--{}-port", gateway.name);
            let asked = self.asked(gateway).map(|first| claims.require(first.into(), 1, &flag));
            gateways.push((gateway, asked.transpose()?.unwrap_or_default()));
        }
        let mut notes = Vec::new();
        for ((gateway, ports), place) in gateways.iter_mut().zip(REQUIRED..) {
            if !ports.is_empty() || gateway.is_off(&config.node) {
                continue;
            }
            let usual = (u32::from(gateway.default_port(is_encrypted)), 1);
            let usual = (self.base_port == BASE_PORT).then_some(usual);
            for (first, step) in usual.into_iter().chain([(in_block(place), BLOCK)]) {
                match claims.claim(first, step) {
                    Ok(claimed) => {
                        *ports = claimed;
                        break;
                    }
                    Err((_, why)) => {
                        let name = gateway.name;
                        notes.push(format!("{name} is not at {first} (see --{name}-port): {why}"));
                    }
                }
            }
        }
        Ok(Ports { clients, gateways, notes })
    }

    fn asked(&self, gateway: &Gateway) -> Option<u16> {
        match gateway.protocol {
            ListenProtocol::Grpc => None,
            ListenProtocol::Kafka => self.kafka_port,
            ListenProtocol::Sqs => self.sqs_port,
            ListenProtocol::Amqp => self.amqp_port,
            ListenProtocol::Management => self.management_port,
        }
    }
}

/// Gives out each port once.
struct Claims<P> {
    nodes: u16,
    probe: P,
    claimed: Vec<u16>,
}

impl<P: Fn(u16) -> io::Result<()>> Claims<P> {
    /// A port for each node, or none at all.
    fn claim(&mut self, first: u32, step: u16) -> Result<Vec<u16>, (Exit, String)> {
        let mut ports = Vec::new();
        for port in (first..).step_by(step.into()).take(self.nodes.into()) {
            let Ok(port @ 1..) = u16::try_from(port) else {
                return Err((Exit::Usage, format!("there is no port {port}")));
            };
            if self.claimed.contains(&port) {
                return Err((Exit::Usage, format!("two listeners would have port {port}")));
            }
            (self.probe)(port).map_err(|error| {
                (Exit::Address, format!("127.0.0.1:{port} can't be listened on: {error}"))
            })?;
            ports.push(port);
        }
        self.claimed.extend(&ports);
        Ok(ports)
    }

    fn require(&mut self, first: u32, step: u16, flags: &str) -> Result<Vec<u16>, Failure> {
        self.claim(first, step).map_err(|(exit, why)| {
            let advice = if exit == Exit::Address {
                "Is another `kontiki dev` running? Stop it, or start this one"
            } else {
                "Start the cluster"
            };
            Failure::new(exit, anyhow!("{why}. {advice} with another {flags}"))
        })
    }
}

#[cfg(test)]
#[path = "ports_test.rs"]
mod tests;
