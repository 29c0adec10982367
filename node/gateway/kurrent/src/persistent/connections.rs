//! The connections of a subscription's consumers. Each listener knows only its own, so a
//! description asks all nodes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kontiki_broker::{Broker, Session};
use kontiki_gateway::peer_info::PeerInfo;
use kontiki_lock::Mutex;
use prost::Message as _;
use tokio::time::Instant;
use tonic::Request;

use super::membership::Member;
use crate::wire::persistent::{Connection, Info, Measurement};

/// Starts a query, whose rest is a queue's name. The response is an [`Info`] that has only
/// connections, so the concatenated responses of several listeners are one too.
const QUERY_PREFIX: &str = "kurrentdb.connections:";
/// A longer connection name is shortened.
const NAME_CHARS_MAX: usize = 255;
/// The number of recent processing times that the extra statistics cover.
const TIMINGS_MAX: usize = 1_000;
/// The name of each extra statistic but the mean, and its rank in thousandths.
const QUANTILES: [(&str, usize); 13] = [
    ("Median", 500),
    ("Fastest", 0),
    ("Quintile 1", 0),
    ("Quintile 2", 200),
    ("Quintile 3", 400),
    ("Quintile 4", 600),
    ("Quintile 5", 800),
    ("90%", 900),
    ("95%", 950),
    ("99%", 990),
    ("99.5%", 995),
    ("99.9%", 999),
    ("Highest", 1_000),
];

/// The consumers of one listener, by queue and consumer id.
#[derive(Default)]
pub(super) struct Connections(Mutex<BTreeMap<(String, String), Arc<Statistics>>>);

impl Connections {
    /// Creates a listener's list, which answers the queries of all nodes.
    pub(super) fn serve(broker: &Broker) -> Arc<Self> {
        let connections = Arc::new(Self::default());
        let own = Arc::clone(&connections);
        broker.add_gateway_responder(QUERY_PREFIX, move |queue| own.respond(queue));
        connections
    }

    fn respond(&self, queue: &[u8]) -> Bytes {
        let queue = String::from_utf8_lossy(queue).into_owned();
        let found: Vec<Arc<Statistics>> = self
            .0
            .lock()
            .range((queue.clone(), String::new())..)
            .take_while(|(key, _)| key.0 == queue)
            .map(|(_, statistics)| Arc::clone(statistics))
            .collect();
        let connections = found.iter().map(|it| it.measure()).collect();
        Info { connections, ..Info::default() }.encode_to_vec().into()
    }
}

/// Fills in the connections of a description. Those of a node that does not respond stay empty.
pub(super) async fn describe(broker: &Broker, session: &Session, queue: &str, info: &mut Info) {
    if info.connections.is_empty() {
        return;
    }
    let responses = Box::pin(broker.query_gateways(format!("{QUERY_PREFIX}{queue}").into())).await;
    let responses = responses.into_iter().filter_map(|body| Info::decode(body).ok());
    let mut found: Vec<Connection> = responses.flat_map(|it| it.connections).collect();
    let (own, sees_all) = (session.client().user(), session.sees_all_connections());
    for hidden in found.iter_mut().filter(|it| !sees_all && Some(&*it.user) != own) {
        (hidden.address, hidden.user, hidden.name) = (String::new(), String::new(), String::new());
    }
    found.resize(found.len().max(info.connections.len()), Connection::default());
    info.connections = found;
}

/// The client of a call, and the list that it joins as a consumer.
#[derive(Default)]
pub(super) struct Caller {
    connections: Arc<Connections>,
    address: String,
    name: String,
}

impl Caller {
    pub(super) fn of<T>(request: &Request<T>, connections: &Arc<Connections>) -> Self {
        let address = request.extensions().get::<PeerInfo>().and_then(PeerInfo::remote_address);
        let name = request.metadata().get("connection-name").and_then(|it| it.to_str().ok());
        Self {
            connections: Arc::clone(connections),
            address: address.map(|it| it.to_string()).unwrap_or_default(),
            name: name.unwrap_or_default().chars().take(NAME_CHARS_MAX).collect(),
        }
    }

    pub(super) fn register(self, member: &Member, buffer_size: u32) -> Registration {
        let Self { connections, address, name } = self;
        let user = member.session.client().principal().name().to_owned();
        let statistics = Arc::new(Statistics {
            identity: Connection { address, user, name, ..Connection::default() },
            buffer_size: i32::try_from(buffer_size).unwrap_or(i32::MAX),
            delivered: AtomicI64::new(0),
            in_flight: AtomicUsize::new(0),
            measured: Mutex::new((Instant::now(), 0)),
            timings_ms: Mutex::default(),
        });
        let key = (member.attachment.queue.clone(), member.attachment.id.clone());
        connections.0.lock().insert(key.clone(), Arc::clone(&statistics));
        Registration { connections, key, statistics }
    }
}

/// Lists a consumer until it is dropped.
pub(super) struct Registration {
    connections: Arc<Connections>,
    key: (String, String),
    statistics: Arc<Statistics>,
}

impl Registration {
    pub(super) fn count_delivery(&self) {
        self.statistics.delivered.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn set_in_flight(&self, count: usize) {
        self.statistics.in_flight.store(count, Ordering::Relaxed);
    }

    /// Records the time from an event's delivery to its settlement.
    pub(super) fn record_timing(&self, elapsed: Duration) {
        let mut timings_ms = self.statistics.timings_ms.lock();
        if timings_ms.len() == TIMINGS_MAX {
            timings_ms.pop_front();
        }
        timings_ms.push_back(u32::try_from(elapsed.as_millis()).unwrap_or(u32::MAX));
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.connections.0.lock().remove(&self.key);
    }
}

struct Statistics {
    identity: Connection,
    buffer_size: i32,
    delivered: AtomicI64,
    in_flight: AtomicUsize,
    /// The time of the last measurement, and `delivered` at that time.
    measured: Mutex<(Instant, i64)>,
    timings_ms: Mutex<VecDeque<u32>>,
}

impl Statistics {
    fn measure(&self) -> Connection {
        let mut measured = self.measured.lock();
        let delivered_total = self.delivered.load(Ordering::Relaxed);
        let (since, before) = std::mem::replace(&mut *measured, (Instant::now(), delivered_total));
        drop(measured);
        let elapsed_ms = i64::try_from(since.elapsed().as_millis()).unwrap_or(i64::MAX).max(1);
        let delivered_recently = delivered_total - before;
        let per_second = delivered_recently.saturating_mul(1_000) / elapsed_ms;
        let in_flight = i32::try_from(self.in_flight.load(Ordering::Relaxed)).unwrap_or(i32::MAX);
        let timings_ms = self.timings_ms.lock().iter().copied().map(i64::from).collect();
        Connection {
            delivered_per_second: i32::try_from(per_second).unwrap_or(i32::MAX),
            delivered_total,
            delivered_recently,
            measurements: measurements(timings_ms),
            free_slots: (self.buffer_size - in_flight).max(0),
            in_flight,
            ..self.identity.clone()
        }
    }
}

fn measurements(mut timings_ms: Vec<i64>) -> Vec<Measurement> {
    let count = timings_ms.len();
    let Some(last) = count.checked_sub(1) else { return Vec::new() };
    timings_ms.sort_unstable();
    let mean = timings_ms.iter().sum::<i64>() / i64::try_from(count).unwrap_or(i64::MAX);
    let ranked = QUANTILES.map(|(name, rank)| (name, timings_ms[(count * rank / 1_000).min(last)]));
    let all = std::iter::once(("Mean", mean)).chain(ranked);
    all.map(|(name, ms)| Measurement { name: name.to_owned(), ms }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measurements_are_the_mean_and_quantiles_of_the_timings() {
        assert!(measurements(Vec::new()).is_empty());
        let all = measurements((1..=10).rev().map(|n| n * 10).collect());
        let ms = |name: &str| all.iter().find(|it| it.name == name).map(|it| it.ms);
        let found = ["Mean", "Fastest", "Quintile 3", "Median", "Highest"].map(ms);
        assert_eq!(found, [55, 10, 50, 60, 100].map(Some));
    }
}
