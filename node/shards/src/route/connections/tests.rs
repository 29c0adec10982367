//! Tests of the connection pools and limits for forwarded reads.

use std::sync::atomic::AtomicUsize;

use kontiki_base::Kind;
use tonic::transport::Endpoint;

use super::*;

const NODE: NodeId = NodeId(2);
const ADDRESS: &str = "two:1";

/// A test dialer that counts the gRPC channels that it creates. They never connect.
#[derive(Default)]
struct CountingDialer(AtomicUsize);

impl CountingDialer {
    fn count(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

impl Dialer for CountingDialer {
    fn dial(&self, _: &str) -> Channel {
        panic!("clients must not use the connection for control traffic")
    }

    fn dial_dedicated(&self, _: &str) -> Channel {
        self.0.fetch_add(1, Ordering::Relaxed);
        Endpoint::from_static("http://unused.invalid").connect_lazy()
    }
}

fn connections(options: RouteOptions) -> (Connections, Arc<CountingDialer>) {
    let dialer = Arc::new(CountingDialer::default());
    (Connections::new(dialer.clone(), options), dialer)
}

fn reserve(connections: &Connections, traffic: Traffic) -> Reservation {
    connections.reserve(NODE, ADDRESS, traffic).expect("below the limit")
}

#[tokio::test(start_paused = true)]
async fn a_full_connection_takes_no_further_read() {
    let (connections, dialer) = connections(RouteOptions::default());
    let wait = || reserve(&connections, Traffic::LongPoll);
    let mut waiting: Vec<_> = (0..10_000).map(|_| wait()).collect();
    assert_eq!(dialer.count(), 10);
    waiting.swap_remove(0);
    waiting.push(wait());
    assert_eq!(dialer.count(), 10, "a free stream is reused");
    waiting.push(wait());
    assert_eq!(dialer.count(), 11);
}

#[tokio::test(start_paused = true)]
async fn spare_connections_are_closed() {
    let (connections, _) = connections(RouteOptions::default());
    let wait = || reserve(&connections, Traffic::LongPoll);
    let open = || connections.pools.lock()[&(NODE, Traffic::LongPoll)].len();
    let mut waiting: Vec<_> = (0..3_000).map(|_| wait()).collect();
    waiting.truncate(1_999);
    drop(wait());
    assert_eq!(open(), 3, "the last connection is kept as a margin");
    waiting.clear();
    drop(wait());
    assert_eq!(open(), 1);
}

#[tokio::test(start_paused = true)]
async fn kinds_of_reads_share_neither_a_limit_nor_a_connection() {
    let options = RouteOptions { forward_reads_max: 1, ..RouteOptions::default() };
    let (connections, dialer) = connections(options);
    let waiting = reserve(&connections, Traffic::LongPoll);
    let error = connections.reserve(NODE, ADDRESS, Traffic::LongPoll).err().expect("refused");
    assert_eq!((error.kind, connections.rejected.get()), (Kind::Throttled, 1));
    let _others = [Traffic::Short, Traffic::Group].map(|traffic| reserve(&connections, traffic));
    assert_eq!(dialer.count(), 3);
    drop(waiting);
    drop(reserve(&connections, Traffic::LongPoll));
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_replaced_if_it_reaches_the_wrong_node_or_the_address_changes() {
    for is_read in [true, false] {
        let (connections, dialer) = connections(RouteOptions::default());
        let get = |address| match is_read {
            true => connections.reserve(NODE, address, Traffic::Short).unwrap().connection.clone(),
            false => connections.shared(NODE, address),
        };
        get(ADDRESS);
        get(ADDRESS).is_misdirected.store(true, Ordering::Relaxed);
        assert_eq!(dialer.count(), 1);
        get(ADDRESS);
        assert_eq!(dialer.count(), 2);
        get("moved:1");
        assert_eq!(dialer.count(), 3);
    }
}
