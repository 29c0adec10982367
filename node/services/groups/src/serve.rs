//! Handles group requests on the leader of a shard.

use std::sync::Arc;

use kontiki_base::Error;
use kontiki_shards::is_ready_leader;
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::{Response, decode, encode};
use kontiki_state::group::{CommittedOffset, TopicPartition, read};
use kontiki_state::mutant::{self, Mutant};
use kontiki_storage::View;
use kontiki_storage::key::Space;

use crate::Groups;
use crate::request::{GroupOperation, GroupRequest, GroupResponse, StoredOffsets};

impl Groups {
    /// Handles an encoded group request from this node or another one.
    ///
    /// # Errors
    /// This node does not lead the shard, or the group's coordinator rejects the request.
    pub async fn serve(
        self: &Arc<Self>,
        reading: &ReadContext<'_>,
        request: &[u8],
    ) -> Result<ReadOutput, Error> {
        let GroupRequest { group, operation } = decode::<GroupRequest>(request)?;
        let response = match operation {
            GroupOperation::List(limit) => {
                let query = |view: &dyn View, space: Space| {
                    read::listing(view, space, &group, limit as usize)
                };
                GroupResponse::Listed(reading.read_confirmed(query).await?)
            }
            GroupOperation::Committed(wanted) => {
                let query = |view: &dyn View, space: Space| {
                    read_committed(view, space, &group, wanted.as_deref())
                };
                GroupResponse::Committed(reading.read_confirmed(query).await?)
            }
            GroupOperation::Stable(wanted) => {
                let query = |view: &dyn View, space: Space| {
                    read_stable(view, space, &group, wanted.as_deref())
                };
                GroupResponse::Stable(reading.read_confirmed(query).await?)
            }
            operation @ (GroupOperation::Coordinator(_)
            | GroupOperation::Commit { .. }
            | GroupOperation::Validate { .. }
            | GroupOperation::DeleteOffsets(_)
            | GroupOperation::DeleteUnsubscribed(_)
            | GroupOperation::EnsureShare
            | GroupOperation::Delete) => {
                if !is_ready_leader(reading.replica) {
                    let (shard, leader) = (reading.replica.id(), None);
                    return Err(Error::not_leader(&format!("shard {shard}"), leader));
                }
                reading.confirm_rejection(self.call_task(reading, group, operation)).await?
            }
        };
        Ok(Response::Group(encode(&response)).into())
    }
}

fn read_committed(
    view: &dyn View,
    space: Space,
    group: &str,
    wanted: Option<&[TopicPartition]>,
) -> Result<Vec<(TopicPartition, CommittedOffset)>, kontiki_storage::Error> {
    let Some(wanted) = wanted else { return read::all_committed(view, space, group) };
    let found = wanted.iter().copied().zip(read::committed(view, space, group, wanted)?);
    Ok(found.filter_map(|(at, one)| Some((at, one?))).collect())
}

fn read_stable(
    view: &dyn View,
    space: Space,
    group: &str,
    wanted: Option<&[TopicPartition]>,
) -> Result<StoredOffsets, kontiki_storage::Error> {
    // The view shows the latest rows, so the order matters: a transaction that finishes between the
    // two reads must be reported as pending, or else have its offset returned.
    let mut pending = read::pending(view, space, group, wanted)?;
    if mutant::is(Mutant::TransactionPendingOffsetsIgnored) {
        pending.clear();
    }
    let committed = read_committed(view, space, group, wanted)?.into_iter().collect();
    Ok(StoredOffsets { committed, pending: pending.into_iter().collect() })
}
