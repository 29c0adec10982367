//! Information about a connection's peer: its address, client certificate and quota.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kontiki_broker::Error;
use kontiki_broker::access::{Client, ConnectionPermit, Usage};

/// The address, certificate and quota of a connection's peer. Cheap to clone: every call on the
/// connection carries it in its extensions.
#[derive(Debug, Clone, Default)]
pub struct PeerInfo(Arc<PeerInfoInner>);

#[derive(Debug, Default)]
struct PeerInfoInner {
    remote_address: Option<SocketAddr>,
    certificate: Option<String>,
    /// The first principal that authenticated on the connection.
    owner: OnceLock<Owner>,
}

#[derive(Debug)]
struct Owner {
    usage: Arc<Usage>,
    /// Counts the connection against the principal's connection quota.
    _slot: ConnectionPermit,
}

impl PeerInfo {
    pub(crate) fn new(remote_address: Option<SocketAddr>, certificate: Option<String>) -> Self {
        Self(Arc::new(PeerInfoInner { remote_address, certificate, owner: OnceLock::new() }))
    }

    /// Returns the peer's address.
    #[must_use]
    pub fn remote_address(&self) -> Option<SocketAddr> {
        self.0.remote_address
    }

    /// Returns the subject name of the client certificate, if one was presented.
    #[must_use]
    pub fn certificate(&self) -> Option<&str> {
        self.0.certificate.as_deref()
    }

    /// Counts the connection and its traffic against the client's quota. If several clients
    /// authenticate on one connection, only the first is charged.
    ///
    /// # Errors
    /// The client has reached its connection limit.
    pub fn charge_to(&self, client: &Client) -> Result<(), Error> {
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
