//! Tracks the node's open connections per virtual host, for connection limits and the ownership of
//! exclusive queues.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kontiki_broker::{Broker, Client, Owner, Session};
use kontiki_lock::Mutex;
use tokio::sync::watch;

use super::policy::PolicyCache;
use super::{AmqpError, VirtualHost};

/// The node's open connections, by virtual host. Cheap to clone; all listeners of a node share one.
#[derive(Debug, Clone, Default)]
pub struct Hosts(pub(super) Arc<HostsState>);

#[derive(Debug, Default)]
pub(super) struct HostsState {
    /// Connection ids by virtual host. A virtual host without connections has no entry.
    pub(super) connections: Mutex<BTreeMap<Arc<str>, BTreeSet<String>>>,
    /// Ids of connections that may have closed. A background task checks each one, and deletes its
    /// exclusive queues if it is closed.
    pub(super) unchecked: Mutex<BTreeSet<String>>,
    /// Signals that a virtual host with connections has been deleted.
    pub(super) deletions: watch::Sender<()>,
    /// Ensures that only one of the node's listeners runs background maintenance, such as deleting
    /// the exclusive queues of closed connections.
    pub(super) maintenance: tokio::sync::Mutex<()>,
    pub(super) policy_cache: PolicyCache,
}

/// A connection's identity as the owner of exclusive queues.
pub(super) struct QueueOwner {
    pub(super) registration: Owner,
    host: Arc<str>,
    pub(super) queues: Mutex<BTreeSet<String>>,
    pub(super) hosts: Hosts,
}

impl Drop for QueueOwner {
    fn drop(&mut self) {
        let mut connections = self.hosts.0.connections.lock();
        if let Some(ids) = connections.get_mut(&self.host) {
            ids.remove(self.registration.id());
            if ids.is_empty() {
                connections.remove(&self.host);
            }
        }
        drop(connections);
        self.hosts.0.unchecked.lock().insert(self.registration.id().to_owned());
    }
}

impl Hosts {
    /// Returns the number of open connections to a virtual host.
    pub fn connection_count(&self, host: &str) -> usize {
        self.0.connections.lock().get(host).map_or(0, BTreeSet::len)
    }

    /// Opens a virtual host that shares the node's compiled policies.
    pub fn open(
        &self,
        broker: &Broker,
        session: Session,
        name: &str,
    ) -> Result<VirtualHost, AmqpError> {
        let policy_cache = Arc::clone(&self.0.policy_cache);
        Ok(VirtualHost { policy_cache, ..VirtualHost::open(broker, session, name)? })
    }

    /// Opens a virtual host for a connection.
    ///
    /// # Errors
    /// The virtual host does not exist, the client has no access to it, or its connection limit is
    /// reached.
    pub fn connect(
        &self,
        broker: &Broker,
        session: Session,
        name: &str,
    ) -> Result<VirtualHost, AmqpError> {
        let registration = session.register_owner();
        let mut host = self.open(broker, session, name).map_err(not_allowed)?;
        let limit = host.limit("max-connections");
        let mut connections = self.0.connections.lock();
        if let Some(limit) = limit
            && connections.get(name).map_or(0, BTreeSet::len) >= limit
        {
            let reason =
                format!("access to vhost '{name}' refused: connection limit ({limit}) is reached");
            return Err(AmqpError::new(AmqpError::NOT_ALLOWED, reason));
        }
        connections.entry(Arc::clone(&host.name)).or_default().insert(registration.id().to_owned());
        let (queues, hosts) = (Mutex::default(), self.clone());
        host.owner = Some(Arc::new(QueueOwner {
            registration,
            host: Arc::clone(&host.name),
            queues,
            hosts,
        }));
        Ok(host)
    }
}

/// Converts a channel-level error to the connection-level error `NOT_ALLOWED`.
pub(super) fn not_allowed(error: AmqpError) -> AmqpError {
    if error.is_connection_error() {
        error
    } else {
        AmqpError::new(AmqpError::NOT_ALLOWED, error.reason())
    }
}

/// Whether the client is the user `guest` on a non-loopback address. RabbitMQ rejects such logins,
/// and operators rely on that.
pub fn is_remote_guest(client: &Client) -> bool {
    let is_remote = client.from().is_some_and(|from| !from.to_canonical().is_loopback());
    is_remote && client.principal().name() == "guest"
}
