//! Changes the rows of an incomplete replica, outside its state machine.

use std::time::Duration;

use bytes::Bytes;
use kontiki_proto::node::snapshot_part::Row;
use kontiki_storage::key::{self, Space};
use kontiki_storage::{Error, WriteBatch, blocking, range};
use tokio::time::Instant;
use tonic::Status;

use crate::link::server::check_disk;
use crate::node::RaftNode;
use crate::shard::Shard;
use crate::types::SpaceNeed;

/// A copy that lacks disk space fails once no space has been freed for this long. The segments of
/// removed rows are deleted in the background.
const SPACE_TIMEOUT: Duration = Duration::from_secs(8);

const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The reason why copying rows failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CopyError {
    #[error(transparent)]
    Status(#[from] Status),
    #[error(transparent)]
    Storage(#[from] Error),
}

/// Stores fetched rows, each with a flag that is set if its payload is a placeholder.
pub(crate) async fn store_rows(
    node: &RaftNode,
    shard: &Shard,
    space: Space,
    rows: Vec<(Row, bool)>,
) -> Result<(), CopyError> {
    let staging = &node.0.staging;
    let payloads: Vec<Bytes> = rows.iter().filter_map(|(row, _)| row.payload.clone()).collect();
    let has_batches =
        rows.iter().any(|(row, _)| key::owns_payload(&key::with_space(space, &row.key)));
    let need = if has_batches { SpaceNeed::Payloads } else { SpaceNeed::Rows };
    if !rows.is_empty() {
        wait_for_space(node, need).await?;
    }
    let _before = staging.payloads.pin();
    let mut stored = blocking::run(|| staging.payloads.append(space.shard, &payloads))?.into_iter();
    let _after = staging.payloads.pin();
    // A later copy keeps these rows without reading their payloads, so a crash must not leave
    // a row without its payload.
    let synced = node.commits().write(WriteBatch::new(), true).await;
    synced.map_err(|error| Status::internal(error.to_string()))?;
    let (mut batch, mut damaged) = (WriteBatch::new(), Vec::new());
    for (Row { key, value, payload }, is_damaged) in rows {
        if is_damaged {
            damaged.push(key::with_space(space, &key));
        }
        range::insert(space, (key, value), payload.and_then(|_| stored.next()), &mut batch)?;
    }
    change_rows(shard, || staging.accounting.write(staging.engine.as_ref(), space, batch))?;
    for row_key in damaged {
        // The failed read queues the repair.
        let _ = staging.read_payload(&row_key);
    }
    Ok(())
}

/// Runs `change` as the only writer of the replica's rows. Fails once the replica has stopped: its
/// rows may then be deleted, or belong to its successor.
pub(crate) fn change_rows<T>(
    shard: &Shard,
    change: impl FnOnce() -> Result<T, Error>,
) -> Result<T, Error> {
    blocking::run(|| {
        let _guard = shard.0.lock.lock();
        if shard.has_failed() || *shard.0.progress.machine_closed.borrow() {
            return Err(Error::stopped());
        }
        change()
    })
}

/// Waits until the disk has enough free space, as long as space is being freed.
pub(super) async fn wait_for_space(node: &RaftNode, need: SpaceNeed) -> Result<(), Status> {
    let (mut most, mut freed_at) = (0, Instant::now());
    loop {
        let free = node.check_disk().free;
        let Err(reason) = check_disk(node, need) else { return Ok(()) };
        if free > most {
            (most, freed_at) = (free, Instant::now());
        }
        if freed_at.elapsed() >= SPACE_TIMEOUT {
            return Err(Status::resource_exhausted(reason));
        }
        tokio::time::sleep(SPACE_CHECK_INTERVAL).await;
    }
}
