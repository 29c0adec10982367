//! Administrative operations at random times: adding and removing nodes, moving shards and
//! transferring leadership.

use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};

use super::{DEFAULTS, Fault, FaultKind};
use crate::cluster::{AdminCommand, CLIENT_PORT, Cluster, PEER_PORT, host};

/// Maximum cluster size; no node is added beyond it.
const NODES_MAX: usize = 7;
/// Minimum cluster size; no node is removed below it.
const NODES_MIN: usize = 3;

const MEMBERS: FaultKind = FaultKind { membership: true, duration_ms: (3_000, 6_000), ..DEFAULTS };

/// A node joins.
pub const ADD_NODE: FaultKind = FaultKind {
    name: "add-node",
    description: "a new node joins the cluster",
    create: |rng| Box::new(AddNode { rng }),
    ..MEMBERS
};

struct AddNode {
    rng: SmallRng,
}

impl Fault for AddNode {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        require_idle_operator(cluster)?;
        if cluster.members().count() >= NODES_MAX {
            return Err(format!("the cluster already has {NODES_MAX} nodes"));
        }
        let node = cluster.nodes.keys().last().map_or(1, |last| last + 1);
        cluster.add_node(node, false);
        if self.rng.random_bool(0.5) {
            let name = host(node);
            cluster.operator.command(AdminCommand::AddNode {
                node,
                client_address: format!("{name}:{CLIENT_PORT}"),
                peer_address: format!("{name}:{PEER_PORT}"),
            });
        }
        Ok(host(node))
    }
}

/// A node is drained and removed.
pub const REMOVE_NODE: FaultKind = FaultKind {
    name: "remove-node",
    description: "a node is drained and removed from the cluster",
    create: |rng| Box::new(RemoveNode { rng }),
    ..MEMBERS
};

struct RemoveNode {
    rng: SmallRng,
}

impl Fault for RemoveNode {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        require_idle_operator(cluster)?;
        let members: Vec<u32> = cluster.members().collect();
        if members.len() <= NODES_MIN {
            return Err(format!("the cluster is at its minimum of {NODES_MIN} nodes"));
        }
        let node = *members.choose(&mut self.rng).expect("the cluster has members");
        cluster.operator.command(AdminCommand::RemoveNode { node });
        Ok(host(node))
    }
}

/// A shard moves to other nodes.
pub const MOVE_SHARD: FaultKind = FaultKind {
    name: "move-shard",
    description: "a shard moves to other nodes, or all shards are rebalanced",
    create: |rng| Box::new(MoveShard { rng }),
    ..MEMBERS
};

struct MoveShard {
    rng: SmallRng,
}

impl Fault for MoveShard {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        require_idle_operator(cluster)?;
        if self.rng.random_bool(0.3) {
            cluster.operator.command(AdminCommand::Rebalance);
            return Ok("rebalance all shards".to_owned());
        }
        let mut nodes: Vec<u32> = cluster.members().collect();
        nodes.shuffle(&mut self.rng);
        nodes.truncate(cluster.params.cluster.replication_factor as usize);
        let shard = self.rng.random_range(0..=cluster.shards);
        let detail = format!("shard {shard} to {nodes:?}");
        cluster.operator.command(AdminCommand::MoveShard { shard, nodes });
        Ok(detail)
    }
}

/// A shard's leadership is transferred.
pub const TRANSFER: FaultKind = FaultKind {
    name: "transfer-leadership",
    description: "a shard's leadership is transferred to another node",
    duration_ms: (500, 1_500),
    create: |rng| Box::new(Transfer { rng }),
    ..MEMBERS
};

struct Transfer {
    rng: SmallRng,
}

impl Fault for Transfer {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        require_idle_operator(cluster)?;
        let nodes: Vec<u32> = cluster.members().collect();
        let to = *nodes.choose(&mut self.rng).ok_or("the cluster has no nodes")?;
        let shard = self.rng.random_range(0..=cluster.shards);
        cluster.operator.command(AdminCommand::Transfer { shard, to, through: None });
        Ok(format!("shard {shard} to n{to}"))
    }
}

/// Succeeds if the simulated administrator has no queued or running command.
pub(super) fn require_idle_operator(cluster: &Cluster) -> Result<(), String> {
    if cluster.operator.is_busy() { Err("the operator is busy".to_owned()) } else { Ok(()) }
}
