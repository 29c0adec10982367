//! Moves partitions between shards; `docs/internals/moves.md` describes the protocol.
//!
//! * `admin`: records, lists and cancels moves; `plan`: chooses the moves of a rebalance
//! * `leader`: follows the catalog on the shards that this node leads
//! * `source`: performs a move up to its decision; `copy`: sends the rows; `step`: proposes steps
//! * `compare`: finds the rows that an earlier attempt has copied; `pace`: yields to clients

mod admin;
mod compare;
mod copy;
pub(crate) mod leader;
mod pace;
mod plan;
mod source;
mod step;

use kontiki_base::Error;
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::Response;
use kontiki_state::partition::moves::Stage;
use kontiki_state::partition::{PartitionState, read};
use kontiki_storage::id::PartitionId;

pub use self::admin::*;
use crate::Topics;

impl Topics {
    /// Serves a request for the progress of a copy to a shard that this node leads.
    pub async fn copied_bytes(
        reading: &ReadContext<'_>,
        partition: PartitionId,
    ) -> Result<ReadOutput, Error> {
        let state = reading.read_confirmed(|view, space| read::partition(view, space, partition));
        let copied = |state: PartitionState| match state.move_stage() {
            Some((_, Stage::Incoming(incoming))) => Some(incoming.bytes),
            Some(_) | None => (state.is_complete_copy() || state.is_live()).then_some(state.bytes),
        };
        Ok(Response::CopiedBytes(state.await?.and_then(copied)).into())
    }
}
