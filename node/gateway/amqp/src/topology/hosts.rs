//! The connections of a node that have a virtual host open. They own exclusive queues.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use kontiki_broker::{Broker, Client, Session};
use tokio::sync::watch;

use super::{Refusal, VirtualHost};

/// See the module. Cheap to clone; all listeners of a node share one.
#[derive(Debug, Clone, Default)]
pub struct Hosts(pub(super) Arc<Shared>);

#[derive(Debug, Default)]
pub(super) struct Shared {
    /// The virtual host of each connection, by the connection's id.
    pub(super) connections: Mutex<BTreeMap<String, Arc<str>>>,
    /// Signals that a virtual host with connections has been deleted.
    pub(super) deletions: watch::Sender<()>,
    /// Held by the listener that does the upkeep.
    pub(super) upkeep: tokio::sync::Mutex<()>,
}

/// A connection, as the owner of exclusive queues.
pub(super) struct Owner {
    pub(super) id: String,
    pub(super) queues: Mutex<BTreeSet<String>>,
    pub(super) hosts: Hosts,
}

impl Drop for Owner {
    fn drop(&mut self) {
        lock(&self.hosts.0.connections).remove(&self.id);
    }
}

impl Hosts {
    /// Opens a virtual host for a connection.
    ///
    /// # Errors
    /// There is none of that name, the client may not enter it, or it has too many connections.
    pub fn connect(
        &self,
        broker: &Broker,
        session: Session,
        name: &str,
    ) -> Result<VirtualHost, Refusal> {
        let id = session.unique_name();
        let mut host = VirtualHost::open(broker, session, name).map_err(not_allowed)?;
        let limit = host.limit("max-connections");
        let mut connections = lock(&self.0.connections);
        if let Some(limit) = limit
            && connections.values().filter(|other| **other == host.name).count() >= limit
        {
            let reason =
                format!("access to vhost '{name}' refused: connection limit ({limit}) is reached");
            return Err(Refusal::new(Refusal::NOT_ALLOWED, reason));
        }
        connections.insert(id.clone(), Arc::clone(&host.name));
        host.owner = Some(Arc::new(Owner { id, queues: Mutex::default(), hosts: self.clone() }));
        Ok(host)
    }
}

/// A refusal of the whole connection.
pub(super) fn not_allowed(refusal: Refusal) -> Refusal {
    if refusal.is_hard() { refusal } else { Refusal::new(Refusal::NOT_ALLOWED, refusal.reason()) }
}

/// Whether it is the user `guest` on another machine. RabbitMQ refuses them, and operators rely
/// on that.
#[must_use]
pub fn is_remote_guest(client: &Client) -> bool {
    let is_remote = client.from().is_some_and(|from| !from.to_canonical().is_loopback());
    is_remote && client.principal().name() == "guest"
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nothing panics under this lock")
}
