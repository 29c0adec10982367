//! The node's client listeners, as reported by health checks and the overview.

use std::net::SocketAddr;
use std::sync::Arc;

use kontiki_gateway::accept::Acceptor;
use kontiki_gateway::tls::Tls;
use serde_json::{Value, json};

/// The protocol, port and TLS configuration of one listener.
#[derive(Clone)]
pub struct Port {
    pub(crate) protocol: String,
    pub(crate) port: u16,
    ip_address: String,
    tls: Option<Arc<Tls>>,
}

impl Port {
    /// Describes the listener of a protocol, such as `amqp`. The management API itself is `http`.
    pub fn new(protocol: &str, acceptor: &Acceptor) -> Self {
        let tls = acceptor.tls();
        let protocol = match (protocol, &tls) {
            (_, None) => protocol.to_owned(),
            ("http", Some(_)) => "https".to_owned(),
            (_, Some(_)) => format!("{protocol}/ssl"),
        };
        let address = acceptor.address().unwrap_or_else(|_| SocketAddr::from(([0, 0, 0, 0], 0)));
        Self { protocol, port: address.port(), ip_address: address.ip().to_string(), tls }
    }

    pub(crate) fn to_json(&self, node: &str) -> Value {
        json!({
            "node": node, "protocol": self.protocol, "ip_address": self.ip_address,
            "port": self.port, "tls": self.tls.is_some(),
        })
    }

    pub(crate) fn expires_s(&self) -> Option<i64> {
        self.tls.as_ref().map(|tls| tls.expires_s())
    }
}
