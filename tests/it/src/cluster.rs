//! A test cluster of node processes on loopback.

use std::net::SocketAddrV4;
use std::path::{Path, PathBuf};

use kontiki_bench::harness::initial_members;
use kontiki_proto::v1;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::api::{AnyNode, Api, CallError};
use crate::process::{Node, NodeSpec};
use crate::scratch::ScratchDir;
use crate::slow_link::{LinkSpeed, SlowLink};
use crate::wait;

/// Limits how many test clusters run at once, however many test threads there are.
static CLUSTERS: Semaphore = Semaphore::const_new(4);

/// Settings with long election timeouts. A node must stall for over 4 s (the two timeouts added) to
/// trigger an election. The first election also takes that long.
pub const STABLE_LEADERS: &str =
    "[raft]\nelection_timeout_ms_min = 2000\nelection_timeout_ms_max = 2200\n";

/// Options for starting the nodes of a cluster.
#[derive(Debug, Clone, Default)]
pub struct LaunchConfig {
    /// The contents of a TOML configuration file.
    pub config: Option<String>,
    /// If set, each node gets its own file system of this size instead of the machine's disk.
    pub disk_bytes: Option<u64>,
    /// An archive of initial data directories, named `node-1`, `node-2` and so on.
    pub data: Option<PathBuf>,
    /// If set, the other nodes reach each initial node through a link of this speed.
    pub link: Option<LinkSpeed>,
}

/// A running test cluster.
#[derive(Debug)]
pub struct Cluster {
    /// The nodes, in the order in which they were added.
    pub nodes: Vec<Node>,
    launch: LaunchConfig,
    members: String,
    _links: Vec<SlowLink>,
    // Fields drop in order: remove this directory before `_permit` lets the next test cluster
    // start.
    scratch: ScratchDir,
    _permit: SemaphorePermit<'static>,
}

impl Cluster {
    /// Starts three nodes and waits until they are ready.
    pub async fn start_three(name: &str) -> Self {
        Self::launch(name, 3, LaunchConfig::default()).await
    }

    /// Starts three nodes with long election timeouts, for tests that stop no node. A short stall
    /// of the machine then causes no election, which would fail calls that are not retried.
    pub async fn start_stable(name: &str) -> Self {
        let config = Some(STABLE_LEADERS.to_owned());
        Self::launch(name, 3, LaunchConfig { config, ..LaunchConfig::default() }).await
    }

    /// Starts `count` nodes and waits until they are ready.
    ///
    /// # Panics
    /// Panics if a node is not ready within a minute.
    pub async fn launch(name: &str, count: u32, launch: LaunchConfig) -> Self {
        let permit = CLUSTERS.acquire().await.expect("the semaphore is never closed");
        let scratch = ScratchDir::new(name);
        if let Some(archive) = &launch.data {
            scratch.unpack(archive);
        }
        let spec = |id| NodeSpec::new(id, scratch.path()).expect("free ports");
        let specs = Vec::from_iter((1..=count).map(spec));
        let (mut advertised, mut links) = (specs.clone(), Vec::new());
        if let Some(speed) = launch.link {
            for spec in &mut advertised {
                let link = SlowLink::start(spec.peer, speed).await;
                spec.peer = link.address;
                links.push(link);
            }
        }
        let members = initial_members(&advertised);
        let mut cluster =
            Self { nodes: Vec::new(), launch, members, _links: links, scratch, _permit: permit };
        specs.into_iter().for_each(|spec| cluster.start_node(spec));
        cluster.wait_ready().await;
        cluster
    }

    /// Returns the directory with the nodes' logs and data.
    pub fn directory(&self) -> &Path {
        self.scratch.path()
    }

    /// Starts an additional node, waits until it has joined and returns its id.
    ///
    /// # Panics
    /// Panics if the node is not ready within a minute.
    pub async fn add_node(&mut self) -> u32 {
        let id = self.nodes.iter().map(|node| node.spec.id).max().unwrap_or_default() + 1;
        self.start_node(NodeSpec::new(id, self.scratch.path()).expect("free ports"));
        self.node(id).wait_ready().await;
        id
    }

    fn start_node(&mut self, spec: NodeSpec) {
        let mut node = Node::new(spec, &self.members, self.launch.config.as_deref());
        node.disk_bytes = self.launch.disk_bytes;
        node.start();
        self.nodes.push(node);
    }

    /// Waits until every node is ready.
    ///
    /// # Panics
    /// Panics if a node is not ready within a minute.
    pub async fn wait_ready(&mut self) {
        for node in &mut self.nodes {
            node.wait_ready().await;
        }
    }

    /// Returns the node with this id.
    ///
    /// # Panics
    /// Panics if the node does not exist.
    pub fn node(&mut self, id: u32) -> &mut Node {
        let found = self.nodes.iter_mut().find(|node| node.spec.id == id);
        found.unwrap_or_else(|| panic!("node {id} does not exist"))
    }

    /// Returns the client addresses of the nodes.
    pub fn addresses(&self) -> Vec<SocketAddrV4> {
        self.nodes.iter().map(|node| node.spec.client).collect()
    }

    /// Returns a client that fails over between all nodes.
    pub fn any_node(&self) -> AnyNode {
        AnyNode::new(self.addresses())
    }

    /// Returns a client for the node with this id.
    pub fn api(&mut self, id: u32) -> Api {
        Api::new(self.node(id).spec.client)
    }

    /// Creates a topic.
    ///
    /// # Panics
    /// Panics if the topic cannot be created.
    pub async fn create_topic(&self, topic: &str, partitions: u32) {
        self.any_node()
            .retry("topic creation", |api| async move {
                let request = v1::CreateTopicRequest {
                    topic: topic.to_owned(),
                    partitions,
                    // Makes a retry safe if the first response is lost.
                    if_not_exists: true,
                    ..Default::default()
                };
                Ok(api.topics().create_topic(request).await?.into_inner())
            })
            .await;
    }

    /// Waits until a partition has a leader, and returns its shard and the leader's node id.
    ///
    /// # Panics
    /// Panics if the partition has no leader within a minute.
    pub async fn leader(&self, topic: &str, partition: u32) -> (u32, u32) {
        let any = self.any_node();
        wait::until("a leader", || {
            let any = any.clone();
            async move {
                let request =
                    v1::MetadataRequest { topics: vec![topic.to_owned()], ..Default::default() };
                let response = any.current().log().metadata(request).await;
                let response = response.inspect_err(|_| any.fail_over()).map_err(CallError::from);
                let response = response.map_err(|e| e.to_string())?.into_inner();
                let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
                let found = partitions.into_iter().find(|info| info.partition == partition);
                match found {
                    Some(info) if info.leader != 0 => Ok((info.shard, info.leader)),
                    other => {
                        any.fail_over();
                        Err(format!("{topic}/{partition}: {other:?}"))
                    }
                }
            }
        })
        .await
    }

    /// Returns the `DescribeCluster` response of any node.
    pub async fn describe(&self) -> v1::DescribeClusterResponse {
        self.any_node()
            .retry("the cluster description", |api| async move {
                let request = v1::DescribeClusterRequest {};
                Ok(api.cluster().describe_cluster(request).await?.into_inner())
            })
            .await
    }

    /// Waits until every shard has a leader, exactly `voters` voters, and no replica move in
    /// progress.
    ///
    /// # Panics
    /// Panics if that takes longer than two minutes.
    pub async fn wait_until_stable(&self, voters: usize) {
        wait::until_within(wait::TIMEOUT * 2, "a stable cluster", || async {
            let response = self.describe().await;
            let unstable: Vec<String> = response
                .shards
                .iter()
                .filter(|shard| {
                    shard.leader == 0 || shard.voters.len() != voters || !shard.moving.is_empty()
                })
                .map(|shard| {
                    let (id, leader) = (shard.shard, shard.leader);
                    format!("{id}: leader {leader}, {:?} + {:?}", shard.voters, shard.moving)
                })
                .collect();
            if unstable.is_empty() { Ok(()) } else { Err(unstable.join("; ")) }
        })
        .await;
    }

    /// Transfers the leadership of a shard to a node and waits until it takes effect.
    ///
    /// # Panics
    /// Panics if the node is not the leader within a minute.
    pub async fn transfer_leadership(&mut self, shard: u32, to_node: u32) {
        let any = self.any_node();
        wait::until("the leadership transfer", || {
            let any = any.clone();
            async move {
                let api = any.current();
                any.fail_over();
                let request = v1::TransferLeadershipRequest { shard, to_node };
                let transfer = api.cluster().transfer_leadership(request).await;
                let described = api.cluster().describe_cluster(v1::DescribeClusterRequest {}).await;
                let described = described.map_err(|e| e.to_string())?.into_inner();
                let found = described.shards.iter().find(|found| found.shard == shard);
                match found {
                    Some(found) if found.leader == to_node => Ok(()),
                    other => Err(format!("{other:?}, transfer result: {transfer:?}")),
                }
            }
        })
        .await;
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for node in &self.nodes {
                eprintln!("end of node {}'s log:\n{}", node.spec.id, node.log_tail());
            }
        }
    }
}
