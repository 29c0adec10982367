//! The node's client listeners, as reported by health checks and the overview.

use std::sync::Arc;

use kontiki_gateway::accept::Acceptor;
use kontiki_gateway::tls::Tls;

/// The protocol, port and TLS configuration of one listener.
#[derive(Clone)]
pub struct Port {
    pub(crate) protocol: String,
    pub(crate) port: u16,
    tls: Option<Arc<Tls>>,
}

impl Port {
    /// Describes the listener of a protocol, such as `amqp`. The management API itself is `http`.
    #[must_use]
    pub fn new(protocol: &str, acceptor: &Acceptor) -> Self {
        let tls = acceptor.tls();
        let protocol = match (protocol, &tls) {
            (_, None) => protocol.to_owned(),
            ("http", Some(_)) => "https".to_owned(),
            (_, Some(_)) => format!("{protocol}/ssl"),
        };
        Self { protocol, port: acceptor.address().map_or(0, |address| address.port()), tls }
    }

    pub(crate) fn expires_s(&self) -> Option<i64> {
        self.tls.as_ref().map(|tls| tls.expires_s())
    }
}
