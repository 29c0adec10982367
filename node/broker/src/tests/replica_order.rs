//! Tests of the replica orders that Kafka's reassignments set.

use kontiki_storage::id::{NodeId, ShardId};

use super::cluster::three_nodes;
use crate::{Options, ReplicaOrder};

#[tokio::test]
async fn a_reassignment_sets_the_preferred_leader_until_the_next_rebalance() {
    let cluster = three_nodes(Options::default()).await;
    let (session, shard) = (&cluster.nodes[&1].session, ShardId(1));
    let preferred = || session.replica_orders().preferred(shard);
    let balanced = preferred().unwrap();
    let nodes = [1, 2, 3].map(|step| NodeId((balanced.0 + step - 1) % 3 + 1));
    let order = ReplicaOrder { nodes: nodes.to_vec(), ..ReplicaOrder::default() };
    // The shard's first leader may not have reported to the catalog yet.
    let mut attempts = 0..600;
    while let Err(error) = session.reassign_shard(shard, order.clone()).await {
        assert!(attempts.next().is_some(), "{error}");
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    for node in cluster.nodes.values() {
        assert_eq!(node.session.replica_orders().preferred(shard), Some(nodes[0]));
    }
    let orders = || session.replica_orders();
    let is_shared = || std::sync::Arc::ptr_eq(&orders(), &orders());
    super::node::eventually("requests share the orders", is_shared).await;
    session.rebalance(false).await.unwrap();
    super::node::eventually("the order is forgotten", || preferred() == Some(balanced)).await;
}
