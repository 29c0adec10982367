//! Applies joins (a new node, or a known node with or without its data) and updates of a running
//! node's registration.

use kontiki_storage::batch::WriteBatch;
use kontiki_storage::id::NodeId;

use crate::catalog::reply::LostReplica;
use crate::catalog::{Catalog, Node, NodeSpec, NodeState, Reply};
use crate::rejection::Rejection;
use crate::stamp::Stamp;

pub(super) fn join(
    catalog: &mut Catalog,
    stamp: Stamp,
    spec: &NodeSpec,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    validate(catalog, spec)?;
    match catalog.node(spec.node) {
        None => join_new(catalog, stamp, spec, batch),
        Some(existing) if existing.spec.disk == spec.disk => {
            let existing = existing.clone();
            rejoin(catalog, existing, spec, batch)
        }
        Some(existing) => {
            let existing = existing.clone();
            Ok(rejoin_without_data(catalog, existing, spec, batch))
        }
    }
}

fn join_new(
    catalog: &mut Catalog,
    stamp: Stamp,
    spec: &NodeSpec,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let nodes_max = catalog.require_cluster()?.limits.nodes_max;
    let nodes = u32::try_from(catalog.nodes().count()).unwrap_or(u32::MAX);
    if nodes >= nodes_max {
        return Err(Rejection::NodesLimit { nodes, nodes_max });
    }
    let (spec, joined_ms) = (spec.clone(), stamp.time_ms);
    let node = Node { spec, state: NodeState::Active, incarnation: 1, joined_ms };
    catalog.put_node(node, batch);
    Ok(Reply::NodeJoined { incarnation: 1, lost: Vec::new() })
}

fn rejoin(
    catalog: &mut Catalog,
    existing: Node,
    spec: &NodeSpec,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    if existing.state == NodeState::Removed {
        return Err(Rejection::NodeNotReady {
            node: spec.node,
            state: existing.state,
            advice: "to rejoin the cluster, empty its data directory first".to_owned(),
        });
    }
    let incarnation = existing.incarnation;
    if existing.spec != *spec {
        catalog.put_node(Node { spec: spec.clone(), ..existing }, batch);
    }
    Ok(Reply::NodeJoined { incarnation, lost: Vec::new() })
}

/// Handles a known node that joins again with an empty data directory. Marks its previous replicas
/// as lost.
fn rejoin_without_data(
    catalog: &mut Catalog,
    existing: Node,
    spec: &NodeSpec,
    batch: &mut WriteBatch,
) -> Reply {
    let incarnation = existing.incarnation + 1;
    let state = match existing.state {
        NodeState::Active | NodeState::Removed => NodeState::Active,
        NodeState::Draining => NodeState::Draining,
    };
    catalog.put_node(Node { spec: spec.clone(), state, incarnation, ..existing }, batch);
    Reply::NodeJoined { incarnation, lost: mark_all_lost(catalog, spec.node, batch) }
}

fn mark_all_lost(catalog: &mut Catalog, node: NodeId, batch: &mut WriteBatch) -> Vec<LostReplica> {
    let mut lost = Vec::new();
    let placements: Vec<_> = catalog.placements().cloned().collect();
    for mut placement in placements {
        let mut replicas = placement.replicas();
        replicas.retain(|replica| replica.node() == node && !placement.lost.contains(replica));
        if replicas.is_empty() {
            continue;
        }
        let shard = placement.shard;
        lost.extend(replicas.iter().map(|replica| LostReplica { shard, replica: *replica }));
        placement.lost.extend(replicas);
        placement.finish_change();
        catalog.put_placement(placement, batch);
    }
    lost
}

pub(super) fn update(
    catalog: &mut Catalog,
    spec: &NodeSpec,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let existing = catalog.require_node(spec.node)?.clone();
    validate(catalog, spec)?;
    if existing.state == NodeState::Removed {
        return Err(Rejection::NodeNotReady {
            node: spec.node,
            state: existing.state,
            advice: "it is no longer a cluster member and must be stopped".to_owned(),
        });
    }
    if existing.spec.disk != spec.disk {
        let expected =
            "the id of the data directory that the node joined with: the node must rejoin";
        return Err(Rejection::invalid("disk", spec.disk, expected));
    }
    if existing.spec != *spec {
        catalog.put_node(Node { spec: spec.clone(), ..existing }, batch);
    }
    Ok(Reply::Done)
}

fn validate(catalog: &Catalog, spec: &NodeSpec) -> Result<(), Rejection> {
    let level = catalog.require_cluster()?.feature_level;
    spec.validate()?;
    spec.require_level(level)?;
    for other in catalog.nodes() {
        if other.spec.node == spec.node || other.state == NodeState::Removed {
            continue;
        }
        if let Some(address) = spec.shared_address(&other.spec) {
            let (address, node) = (address.to_owned(), other.spec.node);
            return Err(Rejection::AddressInUse { address, node });
        }
    }
    Ok(())
}
