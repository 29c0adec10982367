//! Gives up a record batch without an intact copy, at an operator's request or in a recovery. It
//! also covers topics and queues, and is in this crate because it encodes events.
//!
//! * `plan`: the commands, from a shard's rows; `placeholders`: the events that replace lost ones

mod placeholders;
mod plan;

use std::sync::Arc;

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::leader_read::{ReadContext, ReadOutput, deleted_error};
pub use kontiki_shards::wire::Skipped;
use kontiki_shards::wire::{Response, call};
use kontiki_shards::{Node, PartitionLocation, ProposeOptions, Routing, boxed};
use kontiki_state::partition::events::read::EventIndex;
use kontiki_state::partition::read;
use kontiki_storage::View;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::Space;
use kontiki_storage::key::index::IndexKeys;

pub use self::plan::Plan;

/// Asks a partition's leader to give up the lost batch that contains `offset`.
///
/// # Errors
/// The batch is not lost, or the leader does not respond in time.
#[boxed]
pub async fn request(node: &Node, at: PartitionLocation, offset: u64) -> Result<Skipped, Error> {
    let request = call::SkipDamaged(at.partition.0, offset);
    Ok(node.read_partition(at, request, node.default_deadline()).await?.0)
}

/// Handles a [`request`] on the leader.
pub async fn serve(
    reading: &ReadContext<'_>,
    partition: PartitionId,
    offset: Offset,
) -> Result<ReadOutput, Error> {
    let state = reading.states(&[partition.0]).await?.pop().ok_or_else(deleted_error)??;
    let pin = reading.node.payloads.pin();
    let find = |view: &dyn View, space: Space| {
        if offset >= state.log_end_offset {
            return Ok(None);
        }
        EventIndex { view, keys: IndexKeys { space, partition } }.batch(offset)
    };
    let Some(batch) = reading.read_confirmed(find).await? else {
        reading.check_hosted([partition]).await?;
        return Err(not_lost(offset, "is in no stored batch"));
    };
    match reading.batch(batch.clone()).await {
        Ok(_) => return Err(not_lost(offset, "is readable")),
        Err(error) if error.code == Code::BATCH_LOST => drop(pin),
        Err(error) => return Err(error),
    }
    // The scan of a large event index can outlast the request, so it has its own task.
    let (node, replica) = (Arc::clone(reading.node), reading.replica.clone());
    let task = kontiki_base::spawn_for_request(async move {
        let (view, space) = (replica.snapshot_view(), replica.view().1);
        if read::partition(view.as_ref(), space, partition)?.is_some_and(|it| it.is_moving()) {
            return Err(Error::moved());
        }
        let plan = || Plan::new(view.as_ref(), space, partition, &batch);
        let Plan { commands, records, .. } = kontiki_storage::blocking::run(plan)?;
        for (command, payloads) in commands {
            let options = ProposeOptions::applied_by(node.default_deadline());
            let options = ProposeOptions { routing: Routing::LeaderOnly, ..options };
            node.call(replica.id(), command.encode(), payloads, options).await?;
        }
        let (first_offset, last_offset) = (batch.base_offset.0, batch.last_offset().0);
        tracing::warn!(%partition, first_offset, last_offset, records, "skipped a lost batch");
        Ok(Response::Skipped(Skipped { first_offset, last_offset, records }).into())
    });
    task.await.map_err(|error| Error::internal(format!("skipping a batch failed: {error}")))?
}

fn not_lost(offset: Offset, reason: &str) -> Error {
    let detail = format!(
        "offset {offset} {reason}, so nothing was skipped: `kontiki cluster health` lists the lost \
         batches"
    );
    Error::new(Kind::Conflict, Code::BATCH_NOT_LOST, detail)
}
