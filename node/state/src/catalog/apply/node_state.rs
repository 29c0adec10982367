//! Starts or cancels moving all replicas off a node, and removes a node that has no replicas.

use kontiki_storage::batch::WriteBatch;
use kontiki_storage::id::{NodeId, ShardId};

use crate::catalog::{Catalog, Node, NodeState, Reply};
use crate::rejection::Rejection;

pub(super) fn drain(
    catalog: &mut Catalog,
    node: NodeId,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    set_state(catalog, node, NodeState::Draining, batch)
}

pub(super) fn activate(
    catalog: &mut Catalog,
    node: NodeId,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    set_state(catalog, node, NodeState::Active, batch)
}

fn set_state(
    catalog: &mut Catalog,
    node: NodeId,
    state: NodeState,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let existing = catalog.require_node(node)?;
    if existing.state == NodeState::Removed {
        return Err(Rejection::NodeNotReady {
            node,
            state: existing.state,
            advice: "rejoin it to the cluster with an empty data directory".to_owned(),
        });
    }
    if existing.state != state {
        let existing = existing.clone();
        catalog.put_node(Node { state, ..existing }, batch);
    }
    Ok(Reply::Done)
}

pub(super) fn remove(
    catalog: &mut Catalog,
    node: NodeId,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let existing = catalog.require_node(node)?;
    if existing.state == NodeState::Removed {
        return Ok(Reply::Done);
    }
    // Replicas that have lost their data count too: they remain voters until the Raft group
    // replaces them.
    let shards: Vec<ShardId> = catalog
        .placements()
        .flat_map(|placement| {
            let replicas = placement.replicas().into_iter();
            replicas.filter(|replica| replica.node() == node).map(|_| placement.shard)
        })
        .collect();
    if let Some(shard) = shards.first().copied() {
        let replicas = u32::try_from(shards.len()).unwrap_or(u32::MAX);
        return Err(Rejection::NodeHasReplicas { node, replicas, shard });
    }
    let existing = existing.clone();
    catalog.put_node(Node { state: NodeState::Removed, ..existing }, batch);
    Ok(Reply::Done)
}
