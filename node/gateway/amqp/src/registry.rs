//! Registry of a node's connections, channels and consumers, used by the management API.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use amq_protocol::types::FieldTable;
use kontiki_lock::{Mutex, MutexGuard};
use tokio::sync::watch;

use crate::topology::{AmqpError, Hosts};
use crate::wire::method::Fault;

/// An open connection.
#[derive(Debug, Clone, Default)]
pub struct ConnectionInfo {
    /// Connection name, unique in the cluster.
    pub name: String,
    /// The client's address.
    pub from: Option<SocketAddr>,
    /// The address at which this node accepted the connection.
    pub to: Option<SocketAddr>,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
    /// The authenticated user.
    pub user: String,
    /// The login mechanism.
    pub mechanism: String,
    /// The virtual host.
    pub vhost: String,
    /// Time at which the connection was opened, in milliseconds since the Unix epoch.
    pub connected_ms: i64,
    /// Negotiated heartbeat timeout in seconds; 0: disabled.
    pub heartbeat_s: u16,
    /// Negotiated maximum frame size.
    pub frame_max: u32,
    /// Negotiated maximum number of channels.
    pub channel_max: u16,
    /// Properties that the client sent in the handshake.
    pub client_properties: FieldTable,
    /// Whether publishing is blocked, waiting for memory or disk space.
    pub blocked: bool,
    /// Open channels, by number.
    pub channels: BTreeMap<u16, ChannelInfo>,
}

/// An open channel.
#[derive(Debug, Clone, Default)]
pub struct ChannelInfo {
    /// Whether the channel is in confirm mode.
    pub confirm: bool,
    /// Whether the channel is in transaction mode.
    pub transactional: bool,
    /// Prefetch limit per consumer; 0: unlimited.
    pub prefetch: u16,
    /// Prefetch limit shared by all consumers; 0: unlimited.
    pub global_prefetch: u16,
    /// Number of delivered messages that are not acknowledged yet.
    pub unacknowledged: usize,
    /// Number of published messages that are not stored yet.
    pub unconfirmed: usize,
    /// Consumers, by tag.
    pub consumers: BTreeMap<String, ConsumerInfo>,
}

/// A consumer, with its `basic.consume` parameters.
#[derive(Debug, Clone, Default)]
pub struct ConsumerInfo {
    /// The queue's name in the virtual host.
    pub queue: String,
    /// Whether the client must acknowledge messages.
    pub ack_required: bool,
    /// Whether the consumer has exclusive access to the queue.
    pub exclusive: bool,
    /// The consumer's own prefetch limit; 0: unlimited.
    pub prefetch: u16,
    /// The arguments of `basic.consume`.
    pub arguments: FieldTable,
    /// The consumer's id at the queue's leader; `None` for streams and direct replies.
    pub id: Option<String>,
    /// The time limit for acknowledging a delivery; 0 if none is required.
    pub timeout_ms: u64,
    pub(crate) _indexed: Option<Arc<IndexGuard>>,
}

/// The number of consumers by virtual host, queue and connection name.
type ConsumerIndex = Arc<Mutex<BTreeMap<(String, String, String), usize>>>;

/// Keeps a consumer registered for its queue until this value is dropped.
#[derive(Debug)]
pub(crate) struct IndexGuard {
    index: ConsumerIndex,
    key: (String, String, String),
}

impl Drop for IndexGuard {
    fn drop(&mut self) {
        let mut index = self.index.lock();
        let Some(count) = index.get_mut(&self.key) else { return };
        *count -= 1;
        if *count == 0 {
            index.remove(&self.key);
        }
    }
}

/// The open connections of a node. Cheap to clone; all listeners of a node share one.
#[derive(Clone, Default)]
pub struct Registry {
    /// The virtual hosts that these connections have open.
    pub hosts: Hosts,
    entries: Entries,
    index: ConsumerIndex,
}

type Entries = Arc<Mutex<BTreeMap<String, Arc<RegistryEntry>>>>;

struct RegistryEntry {
    info: Mutex<ConnectionInfo>,
    /// The close reason, set when an operator or a channel closes the connection.
    closed: watch::Sender<Option<Fault>>,
}

impl RegistryEntry {
    /// Requests a close. If called more than once, the first reason wins.
    fn close(&self, fault: Fault) {
        self.closed.send_modify(|closed| *closed = closed.take().or(Some(fault)));
    }
}

/// Guard that keeps a connection in the registry until it is dropped.
pub(crate) struct Registration {
    entries: Entries,
    index: ConsumerIndex,
    entry: Arc<RegistryEntry>,
}

impl Registry {
    /// Returns all connections, sorted by name.
    pub fn connections(&self) -> Vec<ConnectionInfo> {
        let entries: Vec<_> = self.entries.lock().values().cloned().collect();
        entries.iter().map(|entry| entry.info.lock().clone()).collect()
    }

    /// Returns the connections that consume from a queue, sorted by name.
    pub fn consuming(&self, vhost: &str, queue: &str) -> Vec<ConnectionInfo> {
        let names: BTreeSet<String> = self
            .index
            .lock()
            .range((vhost.to_owned(), queue.to_owned(), String::new())..)
            .take_while(|(key, _)| key.0 == vhost && key.1 == queue)
            .map(|(key, _)| key.2.clone())
            .collect();
        let entries = names.iter().filter_map(|name| self.entries.lock().get(name).cloned());
        entries.map(|entry| entry.info.lock().clone()).collect()
    }

    /// Closes a connection with 320 CONNECTION_FORCED. Returns false if it does not exist.
    pub fn close(&self, name: &str, reason: &str) -> bool {
        let entry = self.entries.lock().get(name).cloned();
        entry.map(|entry| entry.close(Fault::new(AmqpError::CONNECTION_FORCED, reason))).is_some()
    }

    pub(crate) fn add(&self, mut info: ConnectionInfo) -> Registration {
        let mut entries = self.entries.lock();
        // Make the name unique: an earlier connection from the same address and port may still be
        // closing.
        while entries.contains_key(&info.name) {
            info.name.push('+');
        }
        let name = info.name.clone();
        let entry =
            Arc::new(RegistryEntry { info: Mutex::new(info), closed: watch::Sender::new(None) });
        entries.insert(name, Arc::clone(&entry));
        Registration { entries: Arc::clone(&self.entries), index: Arc::clone(&self.index), entry }
    }
}

impl Registration {
    /// Registers this connection as a consumer of `queue`, until the returned guard is dropped.
    pub(crate) fn index(&self, queue: &str) -> Arc<IndexGuard> {
        let info = self.info();
        let key = (info.vhost.clone(), queue.to_owned(), info.name.clone());
        *self.index.lock().entry(key.clone()).or_default() += 1;
        Arc::new(IndexGuard { index: Arc::clone(&self.index), key })
    }

    pub(crate) fn info(&self) -> MutexGuard<'_, ConnectionInfo> {
        self.entry.info.lock()
    }

    pub(crate) fn close(&self, fault: Fault) {
        self.entry.close(fault);
    }

    /// Returns the close reason, if a close has been requested.
    pub(crate) fn fault(&self) -> Option<Fault> {
        self.entry.closed.borrow().clone()
    }

    /// Waits until a close is requested, and returns the reason.
    pub(crate) async fn closed(&self) -> Fault {
        drop(self.entry.closed.subscribe().wait_for(Option::is_some).await);
        self.fault().expect("the entry owns the sender, so the wait ends only with a fault")
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.entries.lock().remove(&self.info().name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn index_returns_only_connections_that_consume_from_the_queue() {
        let registry = Registry::default();
        let add = |name: &str| {
            let (name, vhost) = (name.to_owned(), "/".to_owned());
            registry.add(ConnectionInfo { name, vhost, ..ConnectionInfo::default() })
        };
        let (one, other) = (add("one"), add("other"));
        let mut consumers = vec![other.index("q2"), one.index("q"), one.index("q")];
        assert!(registry.consuming("shop", "q").is_empty());
        for expected in [1, 1, 0] {
            assert_eq!(registry.consuming("/", "q").len(), expected);
            consumers.pop();
        }
        assert!(registry.index.lock().is_empty());
    }
}
