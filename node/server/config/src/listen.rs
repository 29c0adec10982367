//! `[listen.NAME]`: further addresses for clients, each with what its clients are told to connect
//! to.

use std::collections::BTreeMap;
use std::path::PathBuf;

use kontiki_gateway::tls::{Purpose, TlsOptions};
use serde::{Deserialize, Serialize};

use super::node::{NodeOptions, is_everywhere, split};

/// The most listeners that a node may have on top of its own.
const LISTENERS_MAX: usize = 16;
/// Names that a node's own listeners have.
const TAKEN: [&str; 3] = ["client", "peer", "http"];

/// A further address for clients: for those outside of a private network, say, who reach the nodes
/// under other names. Its limits are those of `[server.client]`, for each listener by itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ListenOptions {
    /// What its clients speak: `grpc`, `kafka`, `sqs`, `amqp` or `management`. Default `grpc`.
    pub protocol: ListenProtocol,
    /// Where they connect, `host:port`.
    pub address: String,
    /// The address of this node, `host:port`, that clients of all listeners of this name are given.
    /// For a node that has no such listener, they are given its `node.client_advertise`, or
    /// `node.kafka_advertise`. Only gRPC and Kafka clients are given addresses. Default:
    /// `address`; where that is every address (0.0.0.0), the host of the peer address and the port
    /// of `address`.
    pub advertise: Option<String>,
    /// A certificate that is shown here instead of `tls.certificate_file`: for clients who know the
    /// node by a public name, say.
    pub certificate_file: Option<PathBuf>,
    /// Its private key.
    pub key_file: Option<PathBuf>,
}

/// What clients of a listener speak.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ListenProtocol {
    /// `kontiki.v1`.
    #[default]
    Grpc,
    /// Kafka's protocol.
    Kafka,
    /// The protocols of SQS and SNS.
    Sqs,
    /// AMQP 0-9-1.
    Amqp,
    /// RabbitMQ's management API.
    Management,
}

impl ListenProtocol {
    /// What its TLS handshake offers: clients of HTTP/1.1 refuse one that only has HTTP/2.
    #[must_use]
    pub fn purpose(self) -> Purpose {
        match self {
            Self::Grpc | Self::Kafka | Self::Amqp => Purpose::Clients,
            Self::Sqs | Self::Management => Purpose::Pages,
        }
    }
}

impl ListenOptions {
    /// The certificate that is shown here, where the node has one.
    #[must_use]
    pub fn tls(&self, node: &TlsOptions) -> TlsOptions {
        let mut tls = node.clone();
        if self.certificate_file.is_some() {
            tls.certificate_file.clone_from(&self.certificate_file);
            tls.key_file.clone_from(&self.key_file);
        }
        tls
    }

    /// What its clients are told to connect to.
    #[must_use]
    pub fn advertised(&self, node: &NodeOptions) -> String {
        self.advertise.clone().unwrap_or_else(|| node.reachable(&self.address))
    }
}

/// Checks all listeners.
///
/// # Errors
/// The first setting that can't work: its key below `listen`, and why.
pub fn validate(
    listeners: &BTreeMap<String, ListenOptions>,
    node: &NodeOptions,
) -> Result<(), (String, String)> {
    for (at, (name, listener)) in listeners.iter().enumerate() {
        let letters = |letter: char| letter.is_ascii_alphanumeric() || "_-".contains(letter);
        if name.is_empty() || name.len() > 32 || !name.chars().all(letters) {
            let why = "is no name of a listener: 1 to 32 of a-z, A-Z, 0-9, _ and -".to_owned();
            return Err((name.clone(), why));
        }
        if TAKEN.contains(&name.as_str()) {
            let why = format!("is the name of the listener at node.{name}_listen: choose another");
            return Err((name.clone(), why));
        }
        if at == LISTENERS_MAX {
            let why = format!("is one listener too many: there may be {LISTENERS_MAX}");
            return Err((name.clone(), why));
        }
        if listener.address.is_empty() {
            let why = "isn't set: say where to listen, such as 0.0.0.0:9650".to_owned();
            return Err((format!("{name}.address"), why));
        }
        let pair =
            [("key_file", &listener.key_file), ("certificate_file", &listener.certificate_file)];
        if let [(missing, None), (_, Some(_))] | [(_, Some(_)), (missing, None)] = pair {
            let why = "isn't set, yet the other one of the pair is: set both".to_owned();
            return Err((format!("{name}.{missing}"), why));
        }
        let advertised = listener.advertised(node);
        for (key, address) in [("address", &listener.address), ("advertise", &advertised)] {
            split(address).map_err(|why| (format!("{name}.{key}"), why))?;
        }
        // Without a number it is no node's configuration yet: its peer address may follow.
        if is_everywhere(&advertised) && node.id != 0 {
            let why = format!(
                "isn't set, and {advertised} is no address that clients can connect to: set it to \
                 this machine's name and port"
            );
            return Err((format!("{name}.advertise"), why));
        }
    }
    Ok(())
}
