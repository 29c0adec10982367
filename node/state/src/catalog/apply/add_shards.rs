//! Adds data shards to a running cluster.

use kontiki_storage::batch::WriteBatch;
use kontiki_storage::id::NodeId;

use crate::catalog::cluster::SHARDS_MAX;
use crate::catalog::{Catalog, Cluster, Placement, Reply, plan};
use crate::rejection::Rejection;

pub(super) fn apply(
    catalog: &mut Catalog,
    total: u32,
    unavailable: Option<&[NodeId]>,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let cluster = catalog.require_cluster()?.clone();
    if total <= cluster.shard_count {
        return Ok(Reply::Done);
    }
    if total > SHARDS_MAX {
        return Err(Rejection::invalid("total", total, &format!("at most {SHARDS_MAX}")));
    }
    let planned = plan::plan_shards(catalog, total, unavailable.unwrap_or_default());
    if planned.iter().any(|shard| shard.nodes.is_empty()) {
        return Err(Rejection::invalid("the number of active nodes", 0, "at least 1"));
    }
    for plan::NewShard { shard, nodes } in planned {
        catalog.put_placement(Placement::initial(shard, &nodes), batch);
    }
    let cluster = Cluster {
        shard_count: total,
        bootstrap_shard_count: cluster.bootstrap_shard_count.or(Some(cluster.shard_count)),
        hashed_shard_count: Some(cluster.hashed_shards()),
        ..cluster
    };
    catalog.put_cluster(cluster, batch);
    Ok(Reply::Done)
}
