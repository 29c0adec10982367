//! The clients that use, or have used, each object through this node.
//! Those that have left are kept, because a client that crashes is rarely connected.
//!
//! Memory: about 150 bytes per client. Beside connected consumers, at most [`CLIENTS_MAX`] are kept
//! for each of about twice [`OBJECTS_MAX`] objects of a type.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use kontiki_access::Kind;
use kontiki_proto::node::activity_part::Client;
use kontiki_queues::{Attachment, polling_key};
use parking_lot::Mutex;

const CLIENTS_MAX: usize = 16;
const OBJECTS_MAX: usize = 2_048;
/// Requests are noted before they are validated. No valid name is longer.
const NAME_BYTES_MAX: usize = 1_024;
/// A client that repeats its requests is noted once in this time.
const REFRESH_MS: i64 = 1_000;
/// Clients whose fingerprints share a slot are only noted more often.
const FINGERPRINT_SLOTS: u64 = 4_096;

/// The client of a request.
pub struct Visitor<'a> {
    /// The consumer's id or tag; may be empty.
    pub name: &'a str,
    /// The client's address.
    pub address: Option<SocketAddr>,
    /// The name of its protocol.
    pub protocol: &'static str,
    /// Set for a connected consumer of a queue.
    pub attachment: Option<&'a Arc<Attachment>>,
    /// The time of the request, in milliseconds since 1970.
    pub now_ms: i64,
}

struct Entry {
    name: String,
    address: Option<SocketAddr>,
    protocol: &'static str,
    attachment: Option<Weak<Attachment>>,
    seen_ms: i64,
}

impl Entry {
    fn is_connected(&self) -> bool {
        self.attachment.as_ref().is_some_and(|it| it.strong_count() > 0)
    }

    fn report(&self) -> Client {
        let attachment = self.attachment.as_ref().and_then(Weak::upgrade);
        let polls = self.attachment.is_none() && !self.name.is_empty();
        let key = attachment.as_ref().map_or(0, |it| it.key());
        Client {
            name: self.name.clone(),
            address: self.address.map(|it| it.to_string()).unwrap_or_default(),
            protocol: self.protocol.to_owned(),
            key: if polls { polling_key(&self.name) } else { key },
            is_attached: attachment.is_some_and(|it| !it.is_detached()),
            seen_ms: self.seen_ms,
        }
    }
}

#[derive(Default)]
struct Objects {
    clients: BTreeMap<String, Vec<Entry>>,
    /// The number of objects that were added since the last pruning.
    added: usize,
}

impl Objects {
    /// Keeps the objects with a connected consumer, and the most recently used of the others.
    fn prune(&mut self) {
        let idle = self.clients.extract_if(.., |_, all| !all.iter().any(Entry::is_connected));
        let mut idle: Vec<_> = idle.collect();
        idle.sort_by_cached_key(|(_, all)| Reverse(all.iter().map(|it| it.seen_ms).max()));
        self.clients.extend(idle.into_iter().take(OBJECTS_MAX));
        self.added = 0;
    }
}

/// The clients by object type and name.
pub struct RecentClients {
    kinds: Mutex<BTreeMap<Kind, Objects>>,
    /// Hashes of the latest requests, so that repeated ones need no lock.
    fingerprints: Box<[AtomicU64]>,
}

impl Default for RecentClients {
    fn default() -> Self {
        let fingerprints = (0..FINGERPRINT_SLOTS).map(|_| AtomicU64::new(0)).collect();
        Self { kinds: Mutex::default(), fingerprints }
    }
}

impl RecentClients {
    /// Stores a request's fingerprint. Returns false if the client has already used the object in
    /// this period of [`REFRESH_MS`].
    fn mark_seen(&self, kind: Kind, object: &str, visitor: &Visitor<'_>) -> bool {
        // This hasher has fixed keys, which keeps the simulation deterministic.
        let mut hasher = DefaultHasher::new();
        let period = visitor.now_ms / REFRESH_MS;
        (kind.name(), object, visitor.name, visitor.address, period).hash(&mut hasher);
        let fingerprint = hasher.finish();
        let slot = &self.fingerprints[(fingerprint % FINGERPRINT_SLOTS) as usize];
        let is_new = slot.load(Ordering::Relaxed) != fingerprint;
        if is_new {
            slot.store(fingerprint, Ordering::Relaxed);
        }
        is_new
    }

    /// Notes a request. Takes no lock and allocates nothing if its client was just noted.
    pub fn record(&self, kind: Kind, object: &str, visitor: &Visitor<'_>) {
        let &Visitor { name, address, protocol, attachment, now_ms: seen_ms } = visitor;
        if object.is_empty() || object.len().max(name.len()) > NAME_BYTES_MAX {
            return;
        }
        let attachment = attachment.map(Arc::downgrade);
        let polls = attachment.is_none();
        if polls && !self.mark_seen(kind, object, visitor) {
            return;
        }
        let entry = || Entry { name: name.to_owned(), address, protocol, attachment, seen_ms };
        let mut kinds = self.kinds.lock();
        let objects = kinds.entry(kind).or_default();
        let Some(all) = objects.clients.get_mut(object) else {
            if objects.added == OBJECTS_MAX {
                objects.prune();
            }
            objects.added += 1;
            objects.clients.insert(object.to_owned(), vec![entry()]);
            return;
        };
        // A polling consumer with an id is the same one on any connection.
        let is_same = |it: &&mut Entry| {
            it.attachment.is_none()
                && it.name == name
                && (!name.is_empty() || it.address == address)
        };
        if polls && let Some(known) = all.iter_mut().find(is_same) {
            (known.address, known.seen_ms) = (address, seen_ms);
            return;
        }
        if all.iter().filter(|it| !it.is_connected()).count() >= CLIENTS_MAX {
            all.sort_unstable_by_key(|it| Reverse(it.seen_ms));
            let mut places = 1..CLIENTS_MAX;
            all.retain(|it| it.is_connected() || places.next().is_some());
        }
        all.push(entry());
    }

    pub(super) fn report(&self, kind: Kind, object: &str) -> Vec<Client> {
        let kinds = self.kinds.lock();
        let all = kinds.get(&kind).and_then(|objects| objects.clients.get(object));
        all.into_iter().flatten().map(Entry::report).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_polling_client_is_noted_once_per_second() {
        let (recent, protocol) = (RecentClients::default(), "sqs");
        for (port, now_ms) in [(1, 0), (1, 900), (2, 901), (1, 1_000), (1, 1_900)] {
            let address = Some(SocketAddr::from(([127, 0, 0, 1], port)));
            let visitor = Visitor { name: "", address, protocol, attachment: None, now_ms };
            recent.record(Kind::Queue, "q", &visitor);
        }
        let seen: Vec<i64> = recent.report(Kind::Queue, "q").iter().map(|it| it.seen_ms).collect();
        assert_eq!(seen, [1_000, 901]);
    }

    #[test]
    fn memory_is_bounded_and_connected_consumers_are_kept() {
        let (recent, connected) = (RecentClients::default(), Attachment::new("q", "c", 0, false));
        let record = |queue: &str, name: &str, attachment, now_ms| {
            let visitor = Visitor { name, address: None, protocol: "grpc", attachment, now_ms };
            recent.record(Kind::Queue, queue, &visitor);
        };
        record("q", "connected", Some(&connected), 0);
        (1..100).for_each(|time| record("q", &time.to_string(), None, time));
        (100..10_000).for_each(|time| record(&time.to_string(), "", None, time));
        let kept = recent.report(Kind::Queue, "q");
        assert_eq!(kept.len(), CLIENTS_MAX + 1);
        assert!(["connected", "99"].iter().all(|name| kept.iter().any(|it| it.name == *name)));
        assert!(recent.kinds.lock()[&Kind::Queue].clients.len() <= 2 * OBJECTS_MAX + 1);
    }
}
