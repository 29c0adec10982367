//! Handles group requests on the leader of a shard.

use std::sync::Arc;

use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::Response;
use kontiki_shards::{Error, is_ready_leader};
use kontiki_state::group::read;
use kontiki_storage::View;
use kontiki_storage::key::Space;

use crate::Groups;
use crate::request::{GroupOperation, GroupRequest, GroupResponse};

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
        let GroupRequest { group, operation } = GroupRequest::decode(request)?;
        let response = match operation {
            GroupOperation::List(limit) => {
                let query = |view: &dyn View, space: Space| {
                    read::groups(view, space, &group, limit as usize)
                };
                GroupResponse::Listed(reading.read_confirmed(query).await?)
            }
            GroupOperation::Committed(Some(partitions)) => {
                let query = |view: &dyn View, space: Space| {
                    read::committed(view, space, &group, &partitions)
                };
                let found = partitions.iter().copied().zip(reading.read_confirmed(query).await?);
                GroupResponse::Committed(found.filter_map(|(at, one)| Some((at, one?))).collect())
            }
            GroupOperation::Committed(None) => {
                let query =
                    |view: &dyn View, space: Space| read::all_committed(view, space, &group);
                GroupResponse::Committed(reading.read_confirmed(query).await?)
            }
            operation @ (GroupOperation::Coordinator(_)
            | GroupOperation::Commit { .. }
            | GroupOperation::DeleteOffsets(_)
            | GroupOperation::Delete) => {
                if !is_ready_leader(reading.replica) {
                    let (shard, leader) = (reading.replica.id(), None);
                    return Err(Error::not_leader(&format!("shard {shard}"), leader));
                }
                self.call_task(reading, group, operation).await?
            }
        };
        Ok(Response::from(response).into())
    }
}
