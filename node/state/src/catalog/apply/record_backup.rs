//! Records the time of the last complete backup.

use kontiki_storage::batch::WriteBatch;

use crate::catalog::{Catalog, Cluster, Reply};
use crate::rejection::Rejection;
use crate::stamp::Stamp;

pub(super) fn apply(
    catalog: &mut Catalog,
    stamp: Stamp,
    time_ms: i64,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let cluster = catalog.require_cluster()?.clone();
    if time_ms <= 0 {
        return Err(Rejection::invalid("time_ms", time_ms, "at least 1"));
    }
    // A time in the future would suppress the alert until then.
    let last_backup_ms = Some(time_ms.min(stamp.time_ms));
    if last_backup_ms > cluster.last_backup_ms {
        catalog.put_cluster(Cluster { last_backup_ms, ..cluster }, batch);
    }
    Ok(Reply::Done)
}
