//! A cluster with one data shard and no random faults, and the steps that tests take in it.

use std::time::Duration;

use kontiki_broker::Broker;
use kontiki_client::{Client, v1};
use kontiki_raft::{Shard, Status};
use kontiki_simulation::cluster::{CLIENT_PORT, ClientHost, Cluster, Connector, host};
use kontiki_simulation::profile::{Profile, SeedParams};
use kontiki_simulation::trace::Trace;
use kontiki_simulation::workload::DirectClient;
use kontiki_simulation::{entropy, workload};
use kontiki_storage::id::ShardId;
use tokio::sync::oneshot;

pub const CATALOG: ShardId = ShardId::CATALOG;
pub const DATA: ShardId = ShardId(1);
/// A topic with one partition.
pub const TOPIC: &str = "t";
/// It chooses only latencies and election timeouts. The tests must pass with any other.
const SEED: u64 = 1;
/// The simulated time that one step of a test may take.
const STEP_MS_MAX: u64 = 30_000;

pub struct Situation {
    pub cluster: Cluster,
}

impl Situation {
    /// Starts three initial members, and lets further nodes join. Node 1 leads both shards.
    pub fn start(nodes: u32) -> Self {
        Self::start_with(nodes, |_| {})
    }

    pub fn start_with(nodes: u32, configure: impl FnOnce(&mut SeedParams)) -> Self {
        let mut started = Self::new(nodes, configure);
        started.wait_healthy();
        started.run(async {
            let topic = TOPIC.to_owned();
            let request = v1::CreateTopicRequest { topic, partitions: 1, ..Default::default() };
            client().admin().create_topic(request).await.unwrap();
        });
        started.transfer_leaderships(1);
        started
    }

    /// Starts the nodes, and does not wait for them.
    pub fn new(nodes: u32, configure: impl FnOnce(&mut SeedParams)) -> Self {
        entropy::arm(SEED);
        let raft = kontiki_raft::Options {
            // A stopped follower soon needs a copy, and only that reads the leader's batches.
            log_keep_ms: 0,
            log_absent_keep_ms: 0,
            scrub_bytes_per_second: 0,
            ..kontiki_raft::Options::default()
        };
        let mut params = SeedParams {
            bootstrap_nodes: 3,
            latency_max: Duration::from_millis(2),
            link_bytes_per_ms: 1 << 20,
            read_ms: 0,
            sync_ms: 1,
            spare_disk_bytes: None,
            raft,
            broker: kontiki_broker::Options::default(),
            cluster: kontiki_broker::cluster::Options {
                shards: 1,
                check_ms: 100,
                leader_keep_ms: 600_000,
                ..kontiki_broker::cluster::Options::default()
            },
            ..SeedParams::unmixed(SEED, Profile::Calm, Some(nodes), None)
        };
        configure(&mut params);
        Self { cluster: Cluster::new(params, Trace::default()) }
    }

    /// Advances the simulation until a condition holds.
    pub fn until(&mut self, description: &str, mut condition: impl FnMut(&Self) -> bool) {
        let deadline = self.cluster.now() + STEP_MS_MAX;
        while !condition(self) {
            assert!(
                self.cluster.now() < deadline,
                "timed out waiting for {description}: {:?}",
                self.cluster.health_problems(0)
            );
            self.cluster.step().unwrap();
        }
    }

    pub fn wait_healthy(&mut self) {
        self.until("a healthy cluster", |it| it.cluster.health_problems(0).is_empty());
    }

    pub fn wait_ms(&mut self, ms: u64) {
        let end = self.cluster.now() + ms;
        self.until("the end of a pause", |it| it.cluster.now() >= end);
    }

    /// Runs a client to its end.
    pub fn run(&mut self, client: impl Future<Output = ()> + 'static) {
        let (finish, mut finished) = oneshot::channel();
        self.cluster.add_client(ClientHost::Readers, async {
            client.await;
            finish.send(()).unwrap();
        });
        let deadline = self.cluster.now() + 4 * STEP_MS_MAX;
        while let Err(error) = finished.try_recv() {
            assert_eq!(error, oneshot::error::TryRecvError::Empty, "the client panicked");
            assert!(self.cluster.now() < deadline, "timed out waiting for a client");
            self.cluster.step().unwrap();
        }
    }

    pub fn transfer_leaderships(&mut self, to_node: u32) {
        for shard in [CATALOG.0, DATA.0] {
            self.run(async move {
                let request = v1::TransferLeadershipRequest { shard, to_node };
                client().admin().transfer_leadership(request).await.unwrap();
            });
            self.until("the new leader", |it| it.cluster.leader(shard) == Some(to_node));
        }
    }

    /// Starts a move of a shard's replicas.
    pub fn start_move(&mut self, shard: ShardId, nodes: &[u32]) {
        let request = v1::MoveShardRequest { shard: shard.0, nodes: nodes.to_vec() };
        self.run(async {
            client().admin().move_shard(request).await.unwrap();
        });
    }

    /// Moves a shard's replicas to `nodes`, which must be sorted.
    pub fn move_shard(&mut self, shard: ShardId, nodes: &[u32]) {
        self.start_move(shard, nodes);
        self.until("the end of the move", |it| {
            it.leader_status(shard).is_some_and(|status| {
                let mut voters = Vec::from_iter(status.voters.iter().map(|it| it.node().0));
                voters.sort_unstable();
                voters == nodes
            })
        });
    }

    pub fn leader_status(&self, shard: ShardId) -> Option<Status> {
        Some(self.replica(self.cluster.leader(shard.0)?, shard)?.status())
    }

    pub fn replica(&self, node: u32, shard: ShardId) -> Option<Shard> {
        self.broker(node)?.raft().shard(shard)
    }

    pub fn is_ready(&self, node: u32) -> bool {
        self.broker(node).is_some_and(|broker| broker.is_ready().is_ok())
    }

    pub fn broker(&self, node: u32) -> Option<Broker> {
        self.cluster.nodes[&node].broker()
    }
}

fn connector() -> Connector {
    Connector::new("client", Trace::default())
}

pub fn client() -> Client {
    workload::client(&[format!("{}:{CLIENT_PORT}", host(1))], connector())
}

pub fn direct() -> DirectClient {
    DirectClient::new(connector(), 3)
}
