//! Sets the autopilot's mode.

use kontiki_storage::batch::WriteBatch;

use crate::catalog::{AutopilotMode, Catalog, Cluster, Reply};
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
