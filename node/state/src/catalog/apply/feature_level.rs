//! Changes the cluster's feature level and limits.

use kontiki_storage::batch::WriteBatch;

use crate::catalog::access::User;
use crate::catalog::{Catalog, Cluster, FeatureLevel, Limits, NodeState, Reply};
use crate::rejection::Rejection;

pub(super) fn raise(
    catalog: &mut Catalog,
    level: FeatureLevel,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let cluster = catalog.require_cluster()?.clone();
    let current = cluster.feature_level;
    if level < current {
        return Err(Rejection::FeatureLevelDowngrade { current, requested: level });
    }
    for node in catalog.nodes().filter(|node| node.state != NodeState::Removed) {
        node.spec.require_level(level)?;
    }
    if current < FeatureLevel::LOCAL_USERS && level >= FeatureLevel::LOCAL_USERS {
        for user in catalog.access().users.as_ref().clone().into_values() {
            catalog.put_user(User::clone(&user).with_origin(&cluster), batch);
        }
    }
    if level > current {
        let adopts_from = cluster.adopts_from_at(level, catalog.next_topic().0);
        catalog.put_cluster(Cluster { feature_level: level, adopts_from, ..cluster }, batch);
    }
    Ok(Reply::Done)
}

pub(super) fn set_limits(
    catalog: &mut Catalog,
    limits: Limits,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let cluster = catalog.require_cluster()?.clone();
    limits.validate()?;
    if limits != cluster.limits {
        catalog.put_cluster(Cluster { limits, ..cluster }, batch);
    }
    Ok(Reply::Done)
}
