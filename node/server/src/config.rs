//! The configuration of a node. Sources, in increasing precedence: defaults, a TOML file,
//! `KONTIKI_*` environment variables, flags. Each setting is declared once, in the `settings!`
//! table of the crate that uses it; `kontiki config print` shows its doc comment.

mod deleted;
mod descriptions;
mod exposure;
mod gateway;
mod layers;
mod listen;
pub mod log_filter;
mod node;
mod print;
mod server;
mod telemetry;

use std::collections::BTreeMap;
use std::path::PathBuf;

pub use kontiki_console::Mode as ConsoleMode;
pub use kontiki_storage::settings::InvalidOption;
use serde::{Deserialize, Serialize};

pub use self::gateway::{GATEWAYS, Gateway, OFF};
pub use self::layers::{Layer, load, with_origin};
pub use self::listen::{ListenOptions, ListenProtocol};
pub use self::node::NodeOptions;
pub use self::print::{masked, to_toml};
pub use self::server::{ClientOptions, DialOptions, PageOptions, PeerOptions, ServerOptions};
pub use self::telemetry::{LogFormat, TelemetryOptions};

/// All settings of a node, by section.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// Identity and addresses of this node, and addresses of its peers.
    pub node: NodeOptions,
    /// Additional client listeners, by name.
    pub listen: BTreeMap<String, ListenOptions>,
    /// Worker threads, connection limits and shutdown.
    pub server: ServerOptions,
    /// TLS certificates and policy.
    pub tls: kontiki_gateway::tls::TlsOptions,
    /// Authentication, authorization and quotas.
    pub access: kontiki_broker::access::Options,
    /// Cluster bootstrap and maintenance.
    pub cluster: kontiki_broker::cluster::Options,
    /// Request limits and timeouts.
    pub broker: kontiki_broker::Options,
    /// Raft limits and timeouts.
    pub raft: kontiki_raft::Options,
    /// The key-value store (RocksDB).
    pub storage: kontiki_storage_rocks::Options,
    /// Segment files, which store payloads.
    pub segments: kontiki_storage::files::Options,
    /// The native gRPC API.
    pub grpc: kontiki_grpc::Options,
    /// The Kafka gateway.
    pub kafka: kontiki_kafka::Options,
    /// The SQS and SNS gateway.
    pub sqs: kontiki_sqs::Options,
    /// The AMQP 0-9-1 gateway.
    pub amqp: kontiki_amqp::Options,
    /// The RabbitMQ management API.
    pub management: kontiki_management::Options,
    /// The KurrentDB gateway.
    pub kurrentdb: kontiki_kurrent::Options,
    /// The web console.
    pub console: kontiki_console::Options,
    /// Logging and tracing.
    pub telemetry: TelemetryOptions,
}

/// An error from loading the configuration.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The configuration file cannot be read.
    #[error("failed to read configuration file {}: {source}", path.display())]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// The file is not valid TOML, or contains an unknown or mistyped setting.
    #[error("configuration file {} is invalid: {reason}", path.display())]
    File {
        /// Path of the file.
        path: PathBuf,
        /// Location and description of the problem.
        reason: String,
    },
    /// An environment variable or flag names an unknown setting or has an invalid value.
    #[error("{origin}: {reason}")]
    Override {
        /// Name of the variable or flag.
        origin: String,
        /// Description of the problem.
        reason: String,
    },
    /// A setting failed validation.
    #[error("{text}{}", origin_suffix(origin.as_deref()))]
    Invalid {
        /// The error message, which names the setting and its constraint.
        text: String,
        /// The file, variable or flag that set the value, or `None` for a default.
        origin: Option<String>,
    },
}

fn origin_suffix(origin: Option<&str>) -> String {
    origin.map(|origin| format!(" (from {origin})")).unwrap_or_default()
}

impl Config {
    /// Validates all settings.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        let joined = |section: &str, key: &str, reason: &str| {
            InvalidOption::new(&format!("{section}.{key}"), reason)
        };
        self.node.validate().map_err(|(key, reason)| joined("node", key, &reason))?;
        listen::validate(&self.listen, &self.node)
            .map_err(|(key, reason)| joined("listen", &key, &reason))?;
        self.server.validate()?;
        self.tls.validate().map_err(|(key, reason)| joined("tls", key, &reason))?;
        self.access.validate()?;
        self.access
            .validate_issuers(|url| kontiki_console::secure_url(url).is_some())
            .map_err(|(key, reason)| joined("access", &key, &reason))?;
        self.console
            .validate()
            .and(self.console.validate_login(&self.access))
            .map_err(|(key, reason)| joined("console", key, &reason))?;
        self.telemetry.validate()?;
        self.cluster.check_ranges("cluster")?;
        self.broker.validate()?;
        self.raft.validate()?;
        self.storage.validate()?;
        self.segments.validate()?;
        self.check_protocols()?;
        self.check_free_bytes()
    }

    /// Returns the Raft settings. Followers that serve consumers must get and apply entries soon.
    pub(crate) fn raft_options(&self) -> kontiki_raft::Options {
        let mut raft = self.raft.clone();
        if self.kafka.fetch_from_followers {
            raft.replication_gather_ms = raft.replication_gather_ms.min(4);
            raft.commit_gather_ms = raft.commit_gather_ms.min(20);
        }
        raft
    }

    fn check_protocols(&self) -> Result<(), InvalidOption> {
        for gateway in &GATEWAYS {
            if let Some(Err(reason)) = gateway.explicit_address(&self.node).map(node::split) {
                let key = format!("node.{}", gateway.key);
                return Err(InvalidOption { text: format!("{key} {reason}, or {OFF}"), key });
            }
        }
        self.grpc.check_ranges("grpc")?;
        self.kafka.check_ranges("kafka")?;
        self.amqp.check_ranges("amqp")?;
        self.management.check_ranges("management")?;
        self.sqs.validate()?;
        self.sqs.validate_with_access(self.access.enabled)
    }

    /// Checks that, as the disk fills, Raft starts rejecting writes before the storage layer
    /// reaches its own free space limits, which would stop the node.
    fn check_free_bytes(&self) -> Result<(), InvalidOption> {
        let limit = self.raft.free_bytes_append_min;
        let segments = self.segments.free_bytes_min + self.segments.segment_bytes;
        let needed = segments.max(self.storage.free_bytes_min);
        if limit >= needed {
            return Ok(());
        }
        Err(InvalidOption {
            key: "raft.free_bytes_append_min".to_owned(),
            text: format!(
                "raft.free_bytes_append_min = {limit}: must be at least {needed}, the larger of \
                 storage.free_bytes_min and segments.free_bytes_min + segments.segment_bytes; \
                 raise it or lower those settings"
            ),
        })
    }
}

#[cfg(test)]
mod tests;
