//! The addresses, files and command line of a node.

use std::ffi::OsString;
use std::net::SocketAddrV4;
use std::path::{Path, PathBuf};

use super::ports;

/// The settings of a node that stay the same across restarts.
#[derive(Debug, Clone)]
pub struct NodeSpec {
    /// The node id, starting at 1.
    pub id: u32,
    /// The gRPC client address.
    pub client: SocketAddrV4,
    /// The address for connections from other nodes.
    pub peer: SocketAddrV4,
    /// The address of the HTTP endpoints.
    pub http: SocketAddrV4,
    /// The Kafka address.
    pub kafka: SocketAddrV4,
    /// The SQS address.
    pub sqs: SocketAddrV4,
    /// The AMQP address.
    pub amqp: SocketAddrV4,
    /// The address of the management API.
    pub management: SocketAddrV4,
    /// The data directory.
    pub data: PathBuf,
    /// The file that collects standard output and standard error across restarts.
    pub log: PathBuf,
}

impl NodeSpec {
    /// Creates a spec with newly reserved ports and with files under `directory`.
    pub fn new(id: u32, directory: &Path) -> anyhow::Result<Self> {
        Ok(Self {
            id,
            client: ports::free()?,
            peer: ports::free()?,
            http: ports::free()?,
            kafka: ports::free()?,
            sqs: ports::free()?,
            amqp: ports::free()?,
            management: ports::free()?,
            data: directory.join(format!("node-{id}")),
            log: directory.join(format!("node-{id}.log")),
        })
    }

    /// Returns the arguments that every release accepts. The caller adds the members and gateways.
    pub fn arguments(&self) -> Vec<OsString> {
        vec![
            "server".into(),
            format!("--node-id={}", self.id).into(),
            "--data-dir".into(),
            self.data.clone().into(),
            format!("--client-listen={}", self.client).into(),
            format!("--peer-listen={}", self.peer).into(),
            format!("--http-listen={}", self.http).into(),
        ]
    }
}

/// Returns the value of `--initial-members` for these nodes.
pub fn initial_members(nodes: &[NodeSpec]) -> String {
    Vec::from_iter(nodes.iter().map(|node| format!("{}={}", node.id, node.peer))).join(",")
}
