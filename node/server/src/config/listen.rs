//! `[listen.NAME]`: additional client listeners, each with its own advertised address.

use std::collections::BTreeMap;
use std::path::PathBuf;

use kontiki_gateway::tls::{ListenerKind, TlsOptions};
use serde::{Deserialize, Serialize};

use super::node::{NodeOptions, is_wildcard, split};

/// Maximum number of additional listeners.
const LISTENERS_MAX: usize = 16;
/// Names of the built-in listeners.
const RESERVED_NAMES: [&str; 3] = ["client", "peer", "http"];

kontiki_storage::settings! {
    /// An additional client listener, for example for clients outside a private network that reach
    /// the nodes under other host names. The limits in `[server.client]` apply to each listener
    /// separately.
    pub struct ListenOptions;

    /// Protocol of the listener: `grpc`, `kafka`, `sqs`, `amqp`, `management`, `kurrentdb` or
    /// `registry`. Default `{default}`.
    protocol: ListenProtocol = ListenProtocol::default();
    /// Listen address, `host:port`.
    address: String = String::new();
    /// The address, `host:port`, that this node advertises for this listener (gRPC, Kafka and
    /// KurrentDB only). Clients get it when they connect to the listener of the same name on any
    /// node. A node that lacks this listener advertises its `node.client_advertise` or
    /// `node.kafka_advertise`.
    /// Default: `address`, with a wildcard host (0.0.0.0) replaced by the host of the peer address.
    advertise: Option<String> = None;
    /// Certificate that this listener presents instead of `tls.certificate_file`, for example one
    /// for the node's public host name.
    certificate_file: Option<PathBuf> = None;
    /// Private key for `certificate_file`.
    key_file: Option<PathBuf> = None;
}

/// The protocol of a client listener.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ListenProtocol {
    /// The native gRPC API, `kontiki.v1`.
    #[default]
    Grpc,
    /// The Kafka protocol.
    Kafka,
    /// The SQS and SNS APIs.
    Sqs,
    /// AMQP 0-9-1.
    Amqp,
    /// The RabbitMQ management API.
    Management,
    /// KurrentDB's gRPC API.
    Kurrentdb,
    /// The schema registry's REST API.
    Registry,
}

impl ListenProtocol {
    /// Returns the protocol's name, as in the configuration.
    pub fn name(self) -> &'static str {
        match self {
            Self::Grpc => "grpc",
            Self::Kafka => "kafka",
            Self::Sqs => "sqs",
            Self::Amqp => "amqp",
            Self::Management => "management",
            Self::Kurrentdb => "kurrentdb",
            Self::Registry => "registry",
        }
    }

    /// Returns the kind of TLS listener, which determines the ALPN protocols that it offers.
    /// HTTP/1.1 clients cannot connect to a listener that offers only HTTP/2.
    pub fn purpose(self) -> ListenerKind {
        match self {
            Self::Grpc | Self::Kafka | Self::Amqp => ListenerKind::Clients,
            Self::Kurrentdb => ListenerKind::GrpcAndHttp,
            Self::Sqs | Self::Management | Self::Registry => ListenerKind::Http,
        }
    }
}

impl ListenOptions {
    /// Returns the node's TLS options, with this listener's certificate and key if it has its own.
    pub fn tls(&self, node: &TlsOptions) -> TlsOptions {
        let mut tls = node.clone();
        if self.certificate_file.is_some() {
            tls.certificate_file.clone_from(&self.certificate_file);
            tls.key_file.clone_from(&self.key_file);
        }
        tls
    }

    /// Returns the address advertised to this listener's clients.
    pub fn advertised(&self, node: &NodeOptions) -> String {
        self.advertise.clone().unwrap_or_else(|| node.routable_address(&self.address))
    }
}

/// Validates all additional listeners.
///
/// # Errors
/// Returns the key (relative to `listen`) and the error message of the first invalid setting.
pub fn validate(
    listeners: &BTreeMap<String, ListenOptions>,
    node: &NodeOptions,
) -> Result<(), (String, String)> {
    for (at, (name, listener)) in listeners.iter().enumerate() {
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "_-".contains(letter);
        if name.is_empty() || name.len() > 32 || !name.chars().all(is_allowed) {
            let reason =
                "has an invalid listener name: use 1 to 32 characters from a-z, A-Z, 0-9, _ and -"
                    .to_owned();
            return Err((name.clone(), reason));
        }
        if RESERVED_NAMES.contains(&name.as_str()) {
            let reason =
                format!("uses a name reserved for node.{name}_listen: choose another name");
            return Err((name.clone(), reason));
        }
        if at == LISTENERS_MAX {
            let reason = format!("exceeds the limit of {LISTENERS_MAX} additional listeners");
            return Err((name.clone(), reason));
        }
        if listener.address.is_empty() {
            let reason =
                "is not set: set it to the address to listen on, such as 0.0.0.0:9650".to_owned();
            return Err((format!("{name}.address"), reason));
        }
        let pair =
            [("key_file", &listener.key_file), ("certificate_file", &listener.certificate_file)];
        if let [(missing, None), (_, Some(_))] | [(_, Some(_)), (missing, None)] = pair {
            let reason =
                "is not set: certificate_file and key_file must be set together".to_owned();
            return Err((format!("{name}.{missing}"), reason));
        }
        let advertised = listener.advertised(node);
        for (key, address) in [("address", &listener.address), ("advertise", &advertised)] {
            split(address).map_err(|reason| (format!("{name}.{key}"), reason))?;
        }
        // A config without a node id is a template for several nodes, so allow a wildcard address
        // in it.
        if is_wildcard(&advertised) && node.id != 0 {
            let reason = format!(
                "is not set, and clients cannot connect to {advertised}: set it to this machine's \
                 host name and port"
            );
            return Err((format!("{name}.advertise"), reason));
        }
    }
    Ok(())
}
