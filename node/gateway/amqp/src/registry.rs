//! The connections of a node, with their channels and consumers: for the management API.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use amq_protocol::types::FieldTable;
use tokio::sync::watch;

use crate::topology::{Hosts, Refusal};
use crate::wire::method::Fault;

/// A connection that has opened a virtual host.
#[derive(Debug, Clone, Default)]
pub struct ConnectionInfo {
    /// Unique in the cluster.
    pub name: String,
    /// Where it comes from.
    pub from: Option<SocketAddr>,
    /// Who has logged in.
    pub user: String,
    /// The login mechanism.
    pub mechanism: String,
    /// The virtual host.
    pub vhost: String,
    /// When it was opened, in milliseconds since 1970.
    pub connected_ms: i64,
    /// The agreed heartbeat in seconds; 0: none.
    pub heartbeat_s: u16,
    /// The agreed size of frames.
    pub frame_max: u32,
    /// The agreed number of channels.
    pub channel_max: u16,
    /// What the client has said about itself.
    pub client_properties: FieldTable,
    /// Its publishing waits for memory or disk space.
    pub blocked: bool,
    /// Its channels, by number.
    pub channels: BTreeMap<u16, ChannelInfo>,
}

/// An open channel.
#[derive(Debug, Clone, Default)]
pub struct ChannelInfo {
    /// It is in confirm mode.
    pub confirm: bool,
    /// It is in transaction mode.
    pub transactional: bool,
    /// The limit of each consumer; 0: none.
    pub prefetch: u16,
    /// The limit of all consumers together; 0: none.
    pub global_prefetch: u16,
    /// Messages that are delivered and not acknowledged.
    pub unacknowledged: usize,
    /// Messages that are published and not stored yet.
    pub unconfirmed: usize,
    /// Its consumers, by tag.
    pub consumers: BTreeMap<String, ConsumerInfo>,
}

/// A consumer, as its client has asked for it.
#[derive(Debug, Clone, Default)]
pub struct ConsumerInfo {
    /// The queue's name in the virtual host.
    pub queue: String,
    /// The client acknowledges messages.
    pub ack_required: bool,
    /// No other consumer may use the queue.
    pub exclusive: bool,
    /// The arguments of `basic.consume`.
    pub arguments: FieldTable,
    pub(crate) _indexed: Option<Arc<Indexed>>,
}

/// The number of consumers by virtual host, queue and connection name.
type Index = Arc<Mutex<BTreeMap<(String, String, String), usize>>>;

/// Keeps a consumer in the index until it is dropped.
#[derive(Debug)]
pub(crate) struct Indexed {
    index: Index,
    key: (String, String, String),
}

impl Drop for Indexed {
    fn drop(&mut self) {
        let mut index = lock(&self.index);
        let Some(count) = index.get_mut(&self.key) else { return };
        *count -= 1;
        if *count == 0 {
            index.remove(&self.key);
        }
    }
}

/// See the module. Cheap to clone; all listeners of a node share one.
#[derive(Clone, Default)]
pub struct Registry {
    /// The virtual hosts that these connections have open.
    pub hosts: Hosts,
    entries: Entries,
    index: Index,
}

type Entries = Arc<Mutex<BTreeMap<String, Arc<Entry>>>>;

struct Entry {
    info: Mutex<ConnectionInfo>,
    /// Why an operator or one of its channels has closed it.
    closed: watch::Sender<Option<Fault>>,
}

impl Entry {
    /// The first reason counts.
    fn close(&self, fault: Fault) {
        self.closed.send_modify(|closed| *closed = closed.take().or(Some(fault)));
    }
}

/// A connection is listed until this is dropped.
pub(crate) struct Registered {
    entries: Entries,
    index: Index,
    entry: Arc<Entry>,
}

impl Registry {
    /// All connections, by name.
    #[must_use]
    pub fn connections(&self) -> Vec<ConnectionInfo> {
        let entries: Vec<_> = lock(&self.entries).values().cloned().collect();
        entries.iter().map(|entry| lock(&entry.info).clone()).collect()
    }

    /// The connections that consume from a queue, by name.
    #[must_use]
    pub fn consuming(&self, vhost: &str, queue: &str) -> Vec<ConnectionInfo> {
        let names: BTreeSet<String> = lock(&self.index)
            .range((vhost.to_owned(), queue.to_owned(), String::new())..)
            .take_while(|(key, _)| key.0 == vhost && key.1 == queue)
            .map(|(key, _)| key.2.clone())
            .collect();
        let entries = names.iter().filter_map(|name| lock(&self.entries).get(name).cloned());
        entries.map(|entry| lock(&entry.info).clone()).collect()
    }

    /// Closes a connection with 320 CONNECTION_FORCED. False: there is none of this name.
    pub fn close(&self, name: &str, reason: &str) -> bool {
        let entry = lock(&self.entries).get(name).cloned();
        entry.map(|entry| entry.close(Fault::new(Refusal::CONNECTION_FORCED, reason))).is_some()
    }

    pub(crate) fn add(&self, mut info: ConnectionInfo) -> Registered {
        let mut entries = lock(&self.entries);
        // An earlier connection from the same port may still be winding down.
        while entries.contains_key(&info.name) {
            info.name.push('+');
        }
        let name = info.name.clone();
        let entry = Arc::new(Entry { info: Mutex::new(info), closed: watch::Sender::new(None) });
        entries.insert(name, Arc::clone(&entry));
        Registered { entries: Arc::clone(&self.entries), index: Arc::clone(&self.index), entry }
    }
}

impl Registered {
    /// Lists this connection as a consumer of a queue.
    pub(crate) fn index(&self, queue: &str) -> Arc<Indexed> {
        let info = self.info();
        let key = (info.vhost.clone(), queue.to_owned(), info.name.clone());
        *lock(&self.index).entry(key.clone()).or_default() += 1;
        Arc::new(Indexed { index: Arc::clone(&self.index), key })
    }

    pub(crate) fn info(&self) -> MutexGuard<'_, ConnectionInfo> {
        lock(&self.entry.info)
    }

    pub(crate) fn close(&self, fault: Fault) {
        self.entry.close(fault);
    }

    /// Why the connection has to be closed, if it has to.
    pub(crate) fn fault(&self) -> Option<Fault> {
        self.entry.closed.borrow().clone()
    }

    /// Waits for that.
    pub(crate) async fn closed(&self) -> Fault {
        drop(self.entry.closed.subscribe().wait_for(Option::is_some).await);
        self.fault().expect("the sender is here, so the wait ends with a fault only")
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        lock(&self.entries).remove(&self.info().name);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nothing panics under this lock")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_consumers_of_a_queue_are_read() {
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
        assert!(lock(&registry.index).is_empty());
    }
}
