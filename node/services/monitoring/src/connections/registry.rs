//! The open client connections of one node. A connection takes the registry's lock only when it
//! opens and when it closes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use futures_util::FutureExt as _;
use kontiki_access::Principal;
use kontiki_proto::node::ClientConnection;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The number of bytes that are kept of the name that a client gives itself.
const CLIENT_NAME_BYTES_MAX: usize = 128;

/// The open client connections of a node. Clones share them. The listeners' limits bound its size.
#[derive(Debug, Clone, Default)]
pub struct ConnectionRegistry(Arc<Mutex<Entries>>);

#[derive(Debug, Default)]
struct Entries {
    last_id: u64,
    open: BTreeMap<u64, Entry>,
}

#[derive(Debug)]
struct Entry {
    record: Arc<ConnectionRecord>,
    close: Option<oneshot::Sender<()>>,
}

/// The description and the traffic counters of one connection.
#[derive(Debug)]
pub struct ConnectionRecord {
    id: u64,
    pub(super) protocol: &'static str,
    address: String,
    is_encrypted: bool,
    opened: Instant,
    user: OnceLock<Arc<str>>,
    client_name: OnceLock<String>,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
}

/// Keeps a connection in the registry until it is dropped.
#[derive(Debug)]
pub struct Registration {
    registry: ConnectionRegistry,
    record: Arc<ConnectionRecord>,
    /// `None` once the request to close has arrived.
    close: Option<oneshot::Receiver<()>>,
}

impl ConnectionRegistry {
    /// Adds a connection from `address`.
    #[must_use]
    pub fn register(
        &self,
        protocol: &'static str,
        address: SocketAddr,
        is_encrypted: bool,
    ) -> Registration {
        let (address, (sender, receiver)) = (address.to_string(), oneshot::channel());
        let mut entries = self.0.lock();
        entries.last_id += 1;
        let record = Arc::new(ConnectionRecord {
            id: entries.last_id,
            protocol,
            address,
            is_encrypted,
            opened: Instant::now(),
            user: OnceLock::new(),
            client_name: OnceLock::new(),
            bytes_in: AtomicU64::new(0),
            bytes_out: AtomicU64::new(0),
        });
        entries.open.insert(record.id, Entry { record: Arc::clone(&record), close: Some(sender) });
        Registration { registry: self.clone(), record, close: Some(receiver) }
    }

    pub(super) fn records(&self) -> Vec<Arc<ConnectionRecord>> {
        self.0.lock().open.values().map(|entry| Arc::clone(&entry.record)).collect()
    }

    /// Returns the protocol and client name of each connection, by its address.
    pub(crate) fn clients(&self) -> BTreeMap<String, String> {
        let client = |it: &ConnectionRecord| format!("{} {}", it.protocol, it.client_name());
        self.records().iter().map(|it| (it.address.clone(), client(it))).collect()
    }

    /// Tells a connection to close, and returns whether it was open. The address must match too,
    /// because ids start again when the node restarts.
    pub(super) fn close(&self, id: u64, address: &str) -> bool {
        let mut entries = self.0.lock();
        let entry = entries.open.get_mut(&id).filter(|entry| entry.record.address == address);
        entry.and_then(|entry| entry.close.take()).is_some_and(|close| close.send(()).is_ok())
    }
}

impl ConnectionRecord {
    /// Records the connection's user. Only the first user is kept.
    pub fn set_user(&self, principal: &Principal) {
        if let Principal::User(name) = principal {
            self.user.get_or_init(|| Arc::clone(name));
        }
    }

    /// Records the name that the client gives itself. Only the first call evaluates `name`; later
    /// ones cost an atomic load.
    pub fn set_client_name<'a>(&self, name: impl FnOnce() -> Option<&'a [u8]>) {
        self.client_name.get_or_init(|| {
            let name = name().unwrap_or_default();
            String::from_utf8_lossy(&name[..name.len().min(CLIENT_NAME_BYTES_MAX)]).into_owned()
        });
    }

    /// Counts bytes that were read from the client.
    pub fn count_read(&self, bytes: usize) {
        self.bytes_in.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Counts bytes that were written to the client.
    pub fn count_written(&self, bytes: usize) {
        self.bytes_out.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Returns the user's name; empty if the client has not authenticated.
    pub(super) fn user(&self) -> &str {
        self.user.get().map_or("", |name| &**name)
    }

    fn client_name(&self) -> &str {
        self.client_name.get().map_or("", String::as_str)
    }

    /// Whether the address, user or client name contains `search`, which must be in lowercase.
    pub(super) fn contains(&self, search: &str) -> bool {
        let texts = [self.address.as_str(), self.user(), self.client_name()];
        search.is_empty() || texts.iter().any(|text| text.to_lowercase().contains(search))
    }

    pub(super) fn describe(&self, node: u32, now: Instant) -> ClientConnection {
        let age = now.saturating_duration_since(self.opened);
        ClientConnection {
            node,
            id: self.id,
            protocol: self.protocol.to_owned(),
            address: self.address.clone(),
            user: self.user().to_owned(),
            client_name: self.client_name().to_owned(),
            is_encrypted: self.is_encrypted,
            age_ms: u64::try_from(age.as_millis()).unwrap_or(u64::MAX),
            bytes_in: self.bytes_in.load(Ordering::Relaxed),
            bytes_out: self.bytes_out.load(Ordering::Relaxed),
        }
    }
}

impl Registration {
    /// Returns the connection's record.
    pub fn record(&self) -> &Arc<ConnectionRecord> {
        &self.record
    }

    /// Ready once an operator has closed the connection, and on every later call.
    pub fn poll_closed(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.close.as_mut().is_some_and(|close| close.poll_unpin(context).is_pending()) {
            return Poll::Pending;
        }
        self.close = None;
        Poll::Ready(())
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.registry.0.lock().open.remove(&self.record.id);
    }
}
