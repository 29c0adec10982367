//! Connections that carry clients' calls to other nodes, separate from the one for control traffic.
//!
//! Each call occupies an HTTP/2 stream, and a connection has only a limited number of them. So each
//! kind of [`Traffic`] has its own pool, which opens more connections as needed. A pool rejects
//! further reads once `broker.route.forward_reads_max` are in flight.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kontiki_base::Error;
use kontiki_base::options::RouteOptions;
use kontiki_lock::Mutex;
use kontiki_raft::Dialer;
use kontiki_storage::id::NodeId;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tonic::transport::Channel;

use crate::wire::Request;

/// Kinds of reads that are forwarded to other nodes. Each kind has its own connections and its own
/// limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Traffic {
    /// Reads that do not wait for data.
    Short,
    /// Receives, fetches and subscriptions that may wait for data.
    LongPoll,
    /// Consumer group requests and gateways' heartbeats, which other traffic must not delay.
    Group,
}

impl Traffic {
    pub(super) fn of(request: &Request) -> Self {
        if matches!(request, Request::Group(..) | Request::GatewayHeartbeat(..)) {
            Self::Group
        } else if request.wait_ms() > 0 {
            Self::LongPoll
        } else {
            Self::Short
        }
    }
}

pub(super) struct Connection {
    pub(super) address: String,
    pub(super) channel: Channel,
    /// Set if a different node than expected answers at this address. The connection then takes no
    /// new calls, and closes when its open calls end.
    pub(super) is_misdirected: Arc<AtomicBool>,
}

impl Connection {
    pub(super) fn reaches(&self, address: &str) -> bool {
        self.address == address && !self.is_misdirected.load(Ordering::Relaxed)
    }
}

/// A pool of connections to one node. An `Arc`'s reference count shows how many reads are using
/// that connection.
type Pool = Vec<Arc<Connection>>;

/// The connection pools for forwarded client calls.
pub(super) struct Connections {
    dialer: Arc<dyn Dialer>,
    options: RouteOptions,
    pools: Mutex<BTreeMap<(NodeId, Traffic), Pool>>,
    shared: Mutex<BTreeMap<NodeId, Arc<Connection>>>,
    reads: Family<Vec<(&'static str, &'static str)>, Gauge>,
    /// Metrics for the number of forwarded reads in flight, one for each [`Traffic`] variant, in
    /// order.
    in_flight: [Gauge; 3],
    rejected: Counter,
}

impl Connections {
    pub(super) fn new(dialer: Arc<dyn Dialer>, options: RouteOptions) -> Self {
        let reads = Family::<Vec<(&'static str, &'static str)>, Gauge>::default();
        let in_flight = ["short", "waiting", "group"]
            .map(|kind| Gauge::clone(&reads.get_or_create(&vec![("kind", kind)])));
        let (pools, shared) = (Mutex::default(), Mutex::default());
        Self { dialer, options, pools, shared, reads, in_flight, rejected: Counter::default() }
    }

    pub(super) fn register(&self, broker: &mut Registry) {
        let help = "In-flight reads that this node has forwarded to a leader, by kind";
        broker.register("forwarded_reads", help, self.reads.clone());
        let help = "Reads rejected because too many forwarded reads of their kind were in flight";
        broker.register("forwarded_reads_refused", help, self.rejected.clone());
    }

    /// Reserves a stream for one read, or rejects the read as throttled.
    pub(super) fn reserve(
        &self,
        node: NodeId,
        address: &str,
        traffic: Traffic,
    ) -> Result<Reservation, Error> {
        let mut pools = self.pools.lock();
        let (in_flight, limit) =
            (&self.in_flight[traffic as usize], self.options.forward_reads_max);
        if usize::try_from(in_flight.get()).is_ok_and(|count| count >= limit) {
            self.rejected.inc();
            let retry_ms = u32::try_from(self.options.retry_ms).unwrap_or(u32::MAX);
            return Err(Error::throttled("broker.route.forward_reads_max", limit, retry_ms));
        }
        let pool = pools.entry((node, traffic)).or_default();
        pool.retain(|one| one.reaches(address));
        // A connection's reference count is its number of reads plus one for the pool.
        let streams = self.options.connection_reads_max;
        // Close the pool's last connection if it is unused, to save file descriptors. Keep it if
        // the previous one is more than half full, because it may soon be needed again.
        while let [.., previous, last] = pool.as_slice()
            && Arc::strong_count(last) == 1
            && Arc::strong_count(previous) - 1 <= streams / 2
        {
            pool.pop();
        }
        let free = pool.iter().find(|one| Arc::strong_count(one) <= streams).cloned();
        let connection = free.unwrap_or_else(|| {
            let connection = self.open(address);
            pool.push(Arc::clone(&connection));
            connection
        });
        in_flight.inc();
        Ok(Reservation { connection, in_flight: in_flight.clone() })
    }

    /// Returns the connection to `node` for forwarded client calls that are neither reads nor Raft
    /// proposals.
    pub(super) fn shared(&self, node: NodeId, address: &str) -> Arc<Connection> {
        let mut shared = self.shared.lock();
        let connection = shared.entry(node).or_insert_with(|| self.open(address));
        if !connection.reaches(address) {
            *connection = self.open(address);
        }
        Arc::clone(connection)
    }

    fn open(&self, address: &str) -> Arc<Connection> {
        Arc::new(Connection {
            address: address.to_owned(),
            channel: self.dialer.dial_dedicated(address),
            is_misdirected: Arc::default(),
        })
    }
}

/// A reserved stream on a connection; released on drop.
pub(super) struct Reservation {
    pub(super) connection: Arc<Connection>,
    in_flight: Gauge,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.in_flight.dec();
    }
}

#[cfg(test)]
mod tests;
