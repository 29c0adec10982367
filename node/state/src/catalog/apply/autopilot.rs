//! Sets the autopilot's mode, and records outages.

use kontiki_storage::batch::WriteBatch;

use crate::catalog::{AutopilotMode, Catalog, Cluster, Outage, Reply};
use crate::rejection::Rejection;

pub(super) fn apply(
    catalog: &mut Catalog,
    mode: AutopilotMode,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let cluster = catalog.require_cluster()?.clone();
    if catalog.autopilot() != mode {
        catalog.put_cluster(Cluster { autopilot: Some(mode), ..cluster }, batch);
    }
    Ok(Reply::Done)
}

pub(super) fn record_outages(
    catalog: &mut Catalog,
    outages: &[Outage],
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let cluster = catalog.require_cluster()?.clone();
    if catalog.outages() != outages {
        let outages = (!outages.is_empty()).then(|| outages.to_vec());
        catalog.put_cluster(Cluster { outages, ..cluster }, batch);
    }
    Ok(Reply::Done)
}
