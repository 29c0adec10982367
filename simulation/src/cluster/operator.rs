//! The simulated operator, which adds and removes nodes and moves shards. Commands can be queued at
//! any time and are executed sequentially through the admin API, from a separate host.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use kontiki_client::{Client, v1};
use parking_lot::Mutex;
use tonic::transport::Channel;
use v1::cluster_client::ClusterClient;
use v1::log_client::LogClient;
use v1::partition_records::Data;
use v1::topics_client::TopicsClient;

use crate::workload::DirectClient;

/// An admin command that the simulation runs against the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AdminCommand {
    /// Admits a node that is waiting to join.
    AddNode {
        /// The ID of the node that the command applies to.
        node: u32,
        /// The node's address for clients.
        client_address: String,
        /// The node's address for other nodes.
        peer_address: String,
    },
    /// Removes a node; completes when all its replicas have moved away.
    RemoveNode {
        /// The ID of the node that the command applies to.
        node: u32,
    },
    /// Moves a shard's replicas to other nodes.
    MoveShard {
        /// The ID of the shard that the command applies to.
        shard: u32,
        /// The target nodes.
        nodes: Vec<u32>,
    },
    /// Transfers a shard's leadership.
    Transfer {
        /// The ID of the shard that the command applies to.
        shard: u32,
        /// The node that should become the leader.
        to: u32,
        /// The node to send the request to; `None`: any node.
        through: Option<u32>,
    },
    /// Distributes the shards evenly across the nodes.
    Rebalance,
    /// Succeeds if a node reports a healthy cluster, like `kontiki cluster health`.
    CheckHealth {
        /// The node to ask.
        through: u32,
    },
    /// Writes to the catalog and to every data shard, within a time limit.
    WriteToAllShards {
        /// The topic to create and write to.
        topic: String,
        /// The number of data shards.
        shards: u32,
        /// The nodes to send the requests to, in turn.
        through: Vec<u32>,
    },
}

#[derive(Debug, Default)]
struct Inner {
    commands: VecDeque<AdminCommand>,
    /// Results of completed commands that have not been collected yet.
    results: Vec<(AdminCommand, Result<(), String>)>,
    /// The error of the last completed command, if it failed.
    last_error: Option<String>,
    busy: bool,
    stopped: bool,
}

/// The simulated cluster administrator: its queued commands and their results, shared by all
/// clones.
#[derive(Debug, Clone, Default)]
pub struct Operator(Arc<Mutex<Inner>>);

/// Interval at which an idle operator polls for new commands.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Time limit for removing a node, including retries.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for writing to all shards. Covers several elections, and the catalog lease of a
/// stopped node.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

impl Operator {
    /// Queues a command.
    pub fn command(&self, command: AdminCommand) {
        self.0.lock().commands.push_back(command);
    }

    /// Takes the results of the commands that have completed since the last call.
    pub fn take_results(&self) -> Vec<(AdminCommand, Result<(), String>)> {
        std::mem::take(&mut self.0.lock().results)
    }

    /// Whether a command is queued or running.
    pub fn is_busy(&self) -> bool {
        let inner = self.0.lock();
        inner.busy || !inner.commands.is_empty()
    }

    /// Returns the result of the last command; `None` while one is queued or running.
    pub fn last_result(&self) -> Option<Result<(), String>> {
        (!self.is_busy()).then(|| self.0.lock().last_error.clone().map_or(Ok(()), Err))
    }

    /// Stops the operator once all queued commands have completed.
    pub fn stop(&self) {
        self.0.lock().stopped = true;
    }

    /// Executes the queued admin commands until this simulated operator is stopped.
    pub async fn run(self, client: Client, direct: DirectClient) {
        loop {
            let command = {
                let mut inner = self.0.lock();
                let command = inner.commands.pop_front();
                inner.busy = command.is_some();
                command
            };
            match command {
                Some(command) => {
                    let done = Box::pin(execute(&client, &direct, &command)).await;
                    let mut inner = self.0.lock();
                    inner.last_error = done.clone().err();
                    inner.results.push((command, done));
                    inner.busy = false;
                }
                None if self.0.lock().stopped => return,
                None => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }
}

async fn execute(
    client: &Client,
    direct: &DirectClient,
    command: &AdminCommand,
) -> Result<(), String> {
    let admin = client.admin();
    let text = |error: kontiki_client::Error| error.to_string();
    match command.clone() {
        AdminCommand::AddNode { node, client_address, peer_address } => {
            let request = v1::AddNodeRequest { node_id: node, client_address, peer_address };
            admin.add_node(request).await.map(|_| ()).map_err(text)
        }
        AdminCommand::RemoveNode { node } => remove(client, node).await,
        AdminCommand::MoveShard { shard, nodes } => {
            let request = v1::MoveShardRequest { shard, nodes };
            admin.move_shard(request).await.map(|_| ()).map_err(text)
        }
        AdminCommand::Transfer { shard, to, through } => {
            let request = v1::TransferLeadershipRequest { shard, to_node: to };
            let Some(node) = through else {
                return admin.transfer_leadership(request).await.map(|_| ()).map_err(text);
            };
            let transfer = async |channel: Channel| {
                ClusterClient::new(channel).transfer_leadership(request).await
            };
            direct.call(node, transfer).await.map(|_| ()).map_err(text)
        }
        AdminCommand::Rebalance => {
            let request = v1::RebalanceRequest { dry_run: false };
            admin.rebalance(request).await.map(|_| ()).map_err(text)
        }
        AdminCommand::CheckHealth { through } => {
            let describe = async |channel: Channel| {
                ClusterClient::new(channel).describe_cluster(v1::DescribeClusterRequest {}).await
            };
            let health = direct.call(through, describe).await.map_err(text)?.health;
            let health = health.unwrap_or_default();
            let kinds: Vec<String> = health.problems.into_iter().map(|it| it.kind).collect();
            if health.whole { Ok(()) } else { Err(format!("not healthy: {kinds:?}")) }
        }
        AdminCommand::WriteToAllShards { topic, shards, through } => {
            let mut error = "no response".to_owned();
            let attempts = async {
                for node in through.into_iter().cycle() {
                    match write_to_all(direct, node, &topic, shards).await {
                        Ok(()) => return,
                        Err(failed) => error = failed.to_string(),
                    }
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            };
            let done = tokio::time::timeout(WRITE_TIMEOUT, attempts).await;
            done.map_err(|_| format!("writes failed for {WRITE_TIMEOUT:?}: {error}"))
        }
    }
}

/// Creates a topic, whose partitions are spread over all shards, and appends a record to each.
async fn write_to_all(
    direct: &DirectClient,
    node: u32,
    topic: &str,
    shards: u32,
) -> Result<(), kontiki_client::Error> {
    let request = v1::CreateTopicRequest {
        topic: topic.to_owned(),
        partitions: shards,
        if_not_exists: true,
        ..v1::CreateTopicRequest::default()
    };
    let create = async |channel: Channel| TopicsClient::new(channel).create_topic(request).await;
    direct.call(node, create).await?;
    let records = v1::RecordSet { records: vec![v1::Record::default()], ..Default::default() };
    let partition = |partition| v1::PartitionRecords {
        topic: topic.to_owned(),
        partition,
        data: Some(Data::Records(records.clone())),
    };
    let partitions = (0..shards).map(partition).collect();
    let request = v1::ProduceRequest { timeout_ms: 1_000, partitions, ..Default::default() };
    let produce = async |channel: Channel| LogClient::new(channel).produce(request).await;
    let results = direct.call(node, produce).await?.results;
    results.into_iter().find_map(|result| result.error).map_or(Ok(()), |error| Err(error.into()))
}

/// Requests a node's removal, with retries, and waits until the node has left.
async fn remove(client: &Client, node: u32) -> Result<(), String> {
    let deadline = tokio::time::Instant::now() + REMOVE_TIMEOUT;
    let mut requested = false;
    let mut last_error = String::new();
    while tokio::time::Instant::now() < deadline {
        if !requested {
            match client.admin().remove_node(v1::RemoveNodeRequest { node_id: node }).await {
                Ok(_) => requested = true,
                Err(error) => last_error = error.to_string(),
            }
        }
        match client.admin().describe_cluster(v1::DescribeClusterRequest {}).await {
            Ok(cluster) => {
                let found = cluster.nodes.iter().find(|info| info.node_id == node);
                if found.is_none_or(|info| info.state() == v1::NodeState::Removed) {
                    return Ok(());
                }
                requested |= found.is_some_and(|info| info.state() == v1::NodeState::Draining);
            }
            Err(error) => last_error = error.to_string(),
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Err(format!("node {node} was not removed within {} s: {last_error}", REMOVE_TIMEOUT.as_secs()))
}
