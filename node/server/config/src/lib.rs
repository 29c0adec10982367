//! What may be configured, and from where: defaults, then a TOML file, then `KONTIKI_*` variables,
//! then flags. What a setting means is said once, at the field of its `Options` struct;
//! `kontiki config print` shows it from there.

mod exposed;
mod gateway;
mod layers;
mod listen;
pub mod log_filter;
mod meaning;
mod node;
mod print;
mod server;
mod telemetry;

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

pub use self::gateway::{GATEWAYS, Gateway, OFF};
pub use self::layers::{Layer, blame, load};
pub use self::listen::{ListenOptions, ListenProtocol};
pub use self::node::NodeOptions;
pub use self::print::to_toml;
pub use self::server::{ClientOptions, DialOptions, PageOptions, PeerOptions, ServerOptions};
pub use self::telemetry::{LogFormat, TelemetryOptions};

/// Every setting of a node, by what it belongs to.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// Who this node is, and where it and the others are.
    pub node: NodeOptions,
    /// Further addresses for clients, by name.
    pub listen: BTreeMap<String, ListenOptions>,
    /// The process: threads, connections, how it stops.
    pub server: ServerOptions,
    /// Encryption.
    pub tls: kontiki_gateway::tls::TlsOptions,
    /// Who is let in, and how much everybody may take.
    pub access: kontiki_broker::access::Options,
    /// The founding of a cluster and its upkeep.
    pub cluster: kontiki_broker::cluster::Options,
    /// Requests: limits and times.
    pub broker: kontiki_broker::Options,
    /// Raft: limits and times.
    pub raft: kontiki_raft::Options,
    /// Rows on disk.
    pub storage: kontiki_storage_rocks::Options,
    /// Payloads on disk.
    pub segments: kontiki_storage::files::Options,
    /// The clients' protocol.
    pub grpc: kontiki_grpc::Options,
    /// Kafka's protocol.
    pub kafka: kontiki_kafka::Options,
    /// The protocols of SQS and SNS.
    pub sqs: kontiki_sqs::Options,
    /// AMQP 0-9-1.
    pub amqp: kontiki_amqp::Options,
    /// RabbitMQ's management API.
    pub management: kontiki_management::Options,
    /// What the process tells about itself.
    pub telemetry: TelemetryOptions,
}

/// Why there is no configuration.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file can't be read.
    #[error("the configuration file {} can't be read: {source}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// What the system said.
        source: std::io::Error,
    },
    /// The file is not TOML, or has something in it that is no setting.
    #[error("the configuration file {} is wrong: {why}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// Where, and what.
        why: String,
    },
    /// A variable or a flag is no setting, or its value can't be one.
    #[error("{origin}: {why}")]
    Text {
        /// Which variable or flag.
        origin: String,
        /// What is wrong.
        why: String,
    },
    /// A setting has a value that can't work.
    #[error("{text}{}", whence(origin.as_deref()))]
    Invalid {
        /// The setting and what it must be.
        text: String,
        /// The file, variable or flag that set it; `None` where nothing did.
        origin: Option<String>,
    },
}

fn whence(origin: Option<&str>) -> String {
    origin.map(|origin| format!(" (from {origin})")).unwrap_or_default()
}

/// A setting that can't work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invalid {
    /// The setting, as in `raft.heartbeat_ms`.
    pub key: String,
    /// The complaint, which names it.
    pub text: String,
}

impl Config {
    /// Checks every setting.
    ///
    /// # Errors
    /// The first one that can't work.
    pub fn validate(&self) -> Result<(), Invalid> {
        let joined = |section: &str, key: &str, why: &str| Invalid {
            key: format!("{section}.{key}"),
            text: format!("{section}.{key} {why}"),
        };
        self.node.validate().map_err(|(key, why)| joined("node", key, &why))?;
        listen::validate(&self.listen, &self.node)
            .map_err(|(key, why)| joined("listen", &key, &why))?;
        self.server.validate().map_err(|(key, why)| joined("server", &key, &why))?;
        self.tls.validate().map_err(|(key, why)| joined("tls", key, &why))?;
        self.access.validate().map_err(|error| Invalid {
            key: format!("access.{}", error.field),
            text: error.to_string().replacen("broker.", "access.", 1),
        })?;
        self.telemetry.validate().map_err(|(key, why)| joined("telemetry", &key, &why))?;
        self.cluster.validate().map_err(|error| Invalid {
            // Membership's names have the section in them, the broker's text puts its own before.
            key: error.field.to_owned(),
            text: error.to_string().trim_start_matches("broker.").to_owned(),
        })?;
        self.broker.validate().map_err(|error| Invalid {
            key: format!("broker.{}", error.field),
            text: error.to_string(),
        })?;
        self.raft.validate().map_err(|error| Invalid {
            key: format!("raft.{}", error.field),
            text: error.to_string(),
        })?;
        self.storage.validate().map_err(|error| Invalid {
            key: format!("storage.{}", error.field),
            text: format!("storage.{error}"),
        })?;
        self.segments.validate().map_err(|error| Invalid {
            key: format!("segments.{}", error.field),
            text: format!("segments.{error}"),
        })?;
        self.check_protocols()?;
        self.check_free_bytes()
    }

    fn check_protocols(&self) -> Result<(), Invalid> {
        let wrong = |section: &str, field: &str, error: &dyn std::error::Error| Invalid {
            key: format!("{section}.{field}"),
            text: error.to_string(),
        };
        for gateway in &GATEWAYS {
            if let Some(Err(why)) = gateway.chosen(&self.node).map(node::split) {
                let key = format!("node.{}", gateway.key);
                return Err(Invalid { text: format!("{key} {why}, or {OFF}"), key });
            }
        }
        self.grpc.validate().map_err(|error| wrong("grpc", error.field, &error))?;
        self.kafka.validate().map_err(|error| wrong("kafka", error.field, &error))?;
        self.amqp.validate().map_err(|error| wrong("amqp", error.field, &error))?;
        self.management.validate().map_err(|error| wrong("management", error.field, &error))?;
        self.sqs.validate().map_err(|error| wrong("sqs", error.field, &error))?;
        let signed = self.sqs.validate_with_access(self.access.enabled);
        signed.map_err(|error| wrong("sqs", error.field, &error))
    }

    /// A full disk is to be noticed by Raft, which can refuse; storage can only stop.
    fn check_free_bytes(&self) -> Result<(), Invalid> {
        let limit = self.raft.free_bytes_append_min;
        let segments = self.segments.free_bytes_min + self.segments.segment_bytes;
        let needed = segments.max(self.storage.free_bytes_min);
        if limit >= needed {
            return Ok(());
        }
        Err(Invalid {
            key: "raft.free_bytes_append_min".to_owned(),
            text: format!(
                "raft.free_bytes_append_min = {limit}: at least {needed}, which is what \
                 segments.free_bytes_min with segments.segment_bytes, or storage.free_bytes_min, \
                 has to be kept free for; or lower those"
            ),
        })
    }
}

#[cfg(test)]
#[path = "config_test.rs"]
mod tests;
