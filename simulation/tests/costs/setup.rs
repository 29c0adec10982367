//! Three nodes with default settings, no faults, and one fixed delay.

use std::cell::RefCell;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use kontiki_checks::check::{Probe, ReplicaEvent};
use kontiki_client::{Client, v1};
use kontiki_simulation::cluster::{
    CLIENT_PORT, ClientHost, Cluster, Connector, TracedStream, host,
};
use kontiki_simulation::profile::{Profile, SeedParams};
use kontiki_simulation::trace::Trace;
use kontiki_simulation::{entropy, workload};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngCore as _, SeedableRng as _};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use tonic::transport::Channel;

/// Both delays are long, because each message also takes up to one step of 1 ms.
pub const ROUND_TRIP: Duration = Duration::from_millis(100);
pub const SYNC: Duration = Duration::from_millis(50);
/// The node that leads every shard.
pub const LEADER: u32 = 1;
pub const FOLLOWER: u32 = 2;
/// A topic with one partition.
pub const TOPIC: &str = "costs";
const SEED: u64 = 1;
const SIMULATED_MS_MAX: u64 = 120_000;

thread_local! {
    /// The test's wrong counts. It fails only at its end, to report all of them.
    static MISSES: RefCell<Vec<String>> = RefCell::default();
    static PROBES: RefCell<Arc<Mutex<Vec<Probe>>>> = RefCell::default();
}

/// The only thing that takes time.
pub enum Delay {
    RoundTrip,
    Sync,
    /// Each message takes one step.
    None,
}

/// Writes that are sent at fixed times, regardless of responses.
#[derive(Clone, Copy)]
pub struct Load {
    pub count: usize,
    pub bytes: usize,
    pub interval_ms: u64,
}

impl Load {
    pub fn bulk(total_mb: usize, bytes: usize) -> Self {
        Self { count: total_mb * 1_000_000 / bytes, bytes, interval_ms: 0 }
    }

    pub fn due(self, start: Instant, number: usize) -> Instant {
        start + Duration::from_millis(self.interval_ms * number as u64)
    }
}

/// Returns random bytes, so that compression could not improve a count.
pub fn body(bytes: usize) -> Vec<u8> {
    let mut body = vec![0; bytes];
    SmallRng::seed_from_u64(SEED).fill_bytes(&mut body);
    body
}

/// Runs a client on a new cluster with this number of data shards.
pub fn measure(delay: Delay, shards: u32, client: impl Future<Output = ()> + 'static) {
    run(&mut start(delay, shards), Box::pin(client));
    let misses = MISSES.take();
    assert!(misses.is_empty(), "{misses:#?}");
}

fn start(delay: Delay, shards: u32) -> Cluster {
    entropy::arm(SEED);
    // This profile has Kafka gateways, default keepalives, and no balancing of leaders.
    let mut params = SeedParams {
        latency_min: Duration::ZERO,
        latency_max: Duration::ZERO,
        link_bytes_per_ms: 1 << 20,
        read_ms: 0,
        sync_ms: 0,
        segment_bytes: 64 << 20,
        spare_disk_bytes: None,
        amqp_lease_ms: kontiki_amqp::Options::default().lease_ms,
        raft: kontiki_raft::Options::default(),
        broker: kontiki_broker::Options::default(),
        ..SeedParams::unmixed(SEED, Profile::Order, Some(3), None)
    };
    params.cluster.shards = shards;
    let mut cluster = Cluster::new(params, Trace::default());
    PROBES.set(Arc::clone(&cluster.probes));
    while !cluster.health_problems(0).is_empty() {
        step(&mut cluster);
    }
    run(&mut cluster, Box::pin(prepare(shards)));
    for (node, next) in [(1, 2), (2, 3), (3, 1)] {
        match delay {
            Delay::RoundTrip => cluster.set_fixed_latency(node, next, Some(ROUND_TRIP / 2)),
            Delay::None => {}
            Delay::Sync => cluster.nodes[&node].set_sync_ms(SYNC.as_millis() as u64),
        }
    }
    cluster
}

async fn prepare(shards: u32) {
    let client = client();
    let topic = TOPIC.to_owned();
    let request = v1::CreateTopicRequest { topic, partitions: 1, ..Default::default() };
    client.admin().create_topic(request).await.unwrap();
    for shard in 0..=shards {
        let request = v1::TransferLeadershipRequest { shard, to_node: LEADER };
        client.admin().transfer_leadership(request).await.unwrap();
    }
    // The new leaders start their tasks, and every node learns of them.
    sleep(Duration::from_secs(1)).await;
}

fn run(cluster: &mut Cluster, client: LocalBoxFuture<'static, ()>) {
    let (finish, mut finished) = oneshot::channel();
    cluster.add_client(ClientHost::Readers, async {
        client.await;
        finish.send(()).unwrap();
    });
    while let Err(error) = finished.try_recv() {
        assert_eq!(error, oneshot::error::TryRecvError::Empty, "the client panicked");
        step(cluster);
    }
}

fn step(cluster: &mut Cluster) {
    cluster.step().unwrap();
    assert!(cluster.now() < SIMULATED_MS_MAX, "timed out: {:?}", cluster.health_problems(0));
}

fn connector() -> Connector {
    Connector::new("client", Trace::default())
}

pub fn client() -> Client {
    workload::client(&[format!("{}:{CLIENT_PORT}", host(LEADER))], connector())
}

pub async fn channel(node: u32) -> Channel {
    workload::DirectClient::new(connector(), 3)
        .call(node, async |channel| Ok(tonic::Response::new(channel)))
        .await
        .unwrap()
}

pub async fn connect(node: u32, port: u16) -> TracedStream {
    connector().stream(&format!("{}:{port}", host(node))).await.unwrap()
}

/// Returns the number of log entries that the data shards have applied so far.
pub fn entries() -> usize {
    let is_entry = |probe: &&Probe| {
        probe.node == LEADER
            && probe.shard > 0
            && matches!(probe.deed, ReplicaEvent::Applied { .. })
    };
    PROBES.with_borrow(|probes| probes.lock().iter().filter(is_entry).count())
}

/// Returns a percentile of the durations, as a multiple of `unit`.
pub fn percentile(durations: &[Duration], percent: usize, unit: Duration) -> f64 {
    let mut sorted = durations.to_vec();
    sorted.sort_unstable();
    sorted[(sorted.len() - 1) * percent / 100].div_duration_f64(unit)
}

/// Checks a count. One bound is the target, and the other shows that the delay took effect.
pub fn expect(name: &str, count: f64, allowed: RangeInclusive<f64>) {
    println!("{name}: {count:.2}");
    if !allowed.contains(&count) {
        MISSES.with_borrow_mut(|it| it.push(format!("{name}: {count:.2}, not {allowed:?}")));
    }
}
