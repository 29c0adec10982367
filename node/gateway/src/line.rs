//! Information about a connection's peer: its address, client certificate and quota.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kontiki_broker::Error;
use kontiki_broker::access::{Client, Occupied, Usage};

/// The address, certificate and quota of a connection's peer. Cheap to clone: every call on the
/// connection carries it in its extensions.
#[derive(Debug, Clone, Default)]
pub struct Line(Arc<Known>);

#[derive(Debug, Default)]
struct Known {
    from: Option<SocketAddr>,
    certificate: Option<String>,
    /// The first principal that authenticated on the connection.
    owner: OnceLock<Owner>,
}

#[derive(Debug)]
struct Owner {
    usage: Arc<Usage>,
    /// Counts the connection against the principal's connection quota.
    _occupied: Occupied,
}

impl Line {
    pub(crate) fn new(from: Option<SocketAddr>, certificate: Option<String>) -> Self {
        Self(Arc::new(Known { from, certificate, owner: OnceLock::new() }))
    }

    /// Returns the peer's address.
    #[must_use]
    pub fn from(&self) -> Option<SocketAddr> {
        self.0.from
    }

    /// Returns the subject name of the client certificate, if one was presented.
    #[must_use]
    pub fn certificate(&self) -> Option<&str> {
        self.0.certificate.as_deref()
    }

    /// Charges the connection and its traffic to the quota of an authenticated client. Only the
    /// first client on a connection is charged.
    ///
    /// # Errors
    /// The client has reached its connection limit.
    pub fn belongs_to(&self, client: &Client) -> Result<(), Error> {
        match client.usage().filter(|_| self.0.owner.get().is_none()) {
            Some(usage) => self.owned_by(Arc::clone(usage)),
            None => Ok(()),
        }
    }

    pub(crate) fn owned_by(&self, usage: Arc<Usage>) -> Result<(), Error> {
        let occupied = usage.connect()?;
        // If two first calls race, only one of them is charged.
        let _ = self.0.owner.set(Owner { usage, _occupied: occupied });
        Ok(())
    }

    /// Returns the maximum number of bytes per read or write; `None` if there is no rate limit.
    pub(crate) fn portion(&self) -> Option<usize> {
        self.0.owner.get()?.usage.portion()
    }

    /// Records transferred bytes, and returns how long to pause if the rate limit is exceeded.
    pub(crate) fn transferred(&self, bytes: usize) -> Option<Duration> {
        self.0.owner.get()?.usage.transferred(bytes)
    }
}
