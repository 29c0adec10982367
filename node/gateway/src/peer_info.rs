//! Information about a connection's peer: its address, client certificate and quota.

use std::any::Any;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use http::{HeaderMap, HeaderValue, header};
use kontiki_broker::Error;
use kontiki_broker::access::{Client, ConnectionPermit, Usage};
use kontiki_broker::connections::ConnectionRecord;

use crate::connection::Transport;

/// The address, certificate and quota of a connection's peer. Cheap to clone: every call on the
/// connection carries it in its extensions.
#[derive(Debug, Clone, Default)]
pub struct PeerInfo(Arc<PeerInfoInner>);

#[derive(Debug, Default)]
struct PeerInfoInner {
    remote_address: Option<SocketAddr>,
    local_address: Option<SocketAddr>,
    is_encrypted: bool,
    certificate: Option<String>,
    /// The first principal that authenticated on the connection.
    owner: OnceLock<Owner>,
    /// The connection's entry in the list of client connections, if its listener has one.
    record: Option<Arc<ConnectionRecord>>,
    /// A value that the gateway shares between the connection's calls.
    shared: OnceLock<Arc<dyn Any + Send + Sync>>,
}

#[derive(Debug)]
struct Owner {
    usage: Arc<Usage>,
    /// Counts the connection against the principal's connection quota.
    _slot: ConnectionPermit,
}

impl PeerInfo {
    pub(crate) fn new(
        remote_address: Option<SocketAddr>,
        transport: &Transport,
        certificate: Option<String>,
        record: Option<Arc<ConnectionRecord>>,
    ) -> Self {
        let (socket, is_encrypted) = match transport {
            Transport::Plain(socket) => (socket, false),
            Transport::Tls(stream) => (stream.get_ref().0, true),
        };
        Self(Arc::new(PeerInfoInner {
            remote_address,
            local_address: socket.local_addr().ok(),
            is_encrypted,
            certificate,
            owner: OnceLock::new(),
            record,
            shared: OnceLock::new(),
        }))
    }

    /// Returns the peer's address.
    pub fn remote_address(&self) -> Option<SocketAddr> {
        self.0.remote_address
    }

    /// Returns the address at which this node accepted the connection.
    pub fn local_address(&self) -> Option<SocketAddr> {
        self.0.local_address
    }

    /// Whether the connection uses TLS.
    pub fn is_encrypted(&self) -> bool {
        self.0.is_encrypted
    }

    /// Returns the subject name of the client certificate, if one was presented.
    pub fn certificate(&self) -> Option<&str> {
        self.0.certificate.as_deref()
    }

    /// Returns the value that the connection's calls share, which the first call creates. `None` if
    /// that value has another type.
    pub fn shared<T: Any + Send + Sync>(&self, create: impl FnOnce() -> Arc<T>) -> Option<Arc<T>> {
        let shared = self.0.shared.get_or_init(|| create() as Arc<dyn Any + Send + Sync>);
        Arc::clone(shared).downcast::<T>().ok()
    }

    /// Records the name that the client gives itself, for the list of connections. Only the first
    /// call on a connection evaluates `name`, so it may be called for every request.
    pub fn set_client_name<'a>(&self, name: impl FnOnce() -> Option<&'a [u8]>) {
        if let Some(record) = &self.0.record {
            record.set_client_name(name);
        }
    }

    /// Records the `User-Agent` of the connection's first request as the client's name.
    pub fn set_user_agent(&self, headers: &HeaderMap) {
        self.set_client_name(|| headers.get(header::USER_AGENT).map(HeaderValue::as_bytes));
    }

    /// Lists the connection under the client's name, and counts it and its traffic against the
    /// client's quota. If several clients authenticate on one connection, only the first counts.
    ///
    /// # Errors
    /// The client has reached its connection limit.
    pub fn charge_to(&self, client: &Client) -> Result<(), Error> {
        if let Some(record) = &self.0.record {
            record.set_user(client.principal());
        }
        match client.usage().filter(|_| self.0.owner.get().is_none()) {
            Some(usage) => self.set_owner(Arc::clone(usage)),
            None => Ok(()),
        }
    }

    pub(crate) fn set_owner(&self, usage: Arc<Usage>) -> Result<(), Error> {
        let slot = usage.connect()?;
        // If two calls race here, the first one wins, so the connection counts against only one
        // quota.
        let _ = self.0.owner.set(Owner { usage, _slot: slot });
        Ok(())
    }

    /// Returns the maximum number of bytes per read or write; `None` if there is no rate limit.
    pub(crate) fn chunk_bytes_max(&self) -> Option<usize> {
        self.0.owner.get()?.usage.chunk_bytes()
    }

    /// Records transferred bytes, and returns how long to pause if the rate limit is exceeded.
    pub(crate) fn record_transfer(&self, bytes: usize) -> Option<Duration> {
        self.0.owner.get()?.usage.transferred(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_calls_on_one_connection_share_a_value() {
        let connection = PeerInfo::default();
        let calls = [(connection.clone(), 1_u8), (connection, 2), (PeerInfo::default(), 3)];
        assert_eq!(calls.map(|(peer, value)| *peer.shared(|| Arc::new(value)).unwrap()), [1, 1, 3]);
    }
}
