//! Tests of moves, and of the replica orders that Kafka's reassignments set.

use kontiki_storage::id::{NodeId, ShardId};

use super::health::three_nodes_with_stable_leaders;
use super::node::eventually;
use crate::ReplicaOrder;
use crate::v1::RebalanceRequest;

#[tokio::test]
async fn a_move_succeeds_if_the_placement_changes_before_it_is_applied() {
    let cluster = three_nodes_with_stable_leaders().await;
    let place = |nodes: [u32; 2]| {
        cluster.nodes[&1].session.move_shard(ShardId(1), nodes.map(NodeId).to_vec())
    };
    // Both calls read the same version of the placement.
    tokio::try_join!(place([1, 2]), place([2, 3])).unwrap();
}

#[tokio::test]
async fn a_reassignment_sets_the_preferred_leader_until_the_next_rebalance() {
    // A rebalance can fail if the catalog's leader changes meanwhile.
    let cluster = three_nodes_with_stable_leaders().await;
    let (session, shard) = (&cluster.nodes[&1].session, ShardId(1));
    let preferred = || session.replica_orders().preferred(shard);
    let balanced = preferred().unwrap();
    let nodes = [1, 2, 3].map(|step| NodeId((balanced.0 + step - 1) % 3 + 1));
    let order = ReplicaOrder { nodes: nodes.to_vec(), ..ReplicaOrder::default() };
    session.reassign_shard(shard, order).await.unwrap();
    for node in cluster.nodes.values() {
        // A change does not wait for a node whose catalog lease has expired.
        eventually("the catalog is current", || node.broker.node().catalog.is_current()).await;
        assert_eq!(node.session.replica_orders().preferred(shard), Some(nodes[0]));
    }
    let orders = || session.replica_orders();
    let is_shared = || std::sync::Arc::ptr_eq(&orders(), &orders());
    eventually("requests share the orders", is_shared).await;
    session.rebalance(RebalanceRequest { dry_run: false }).await.unwrap();
    eventually("the order is forgotten", || preferred() == Some(balanced)).await;
}
