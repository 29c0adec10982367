//! Handles the queries of a search on the leader of a shard.

mod messages;
mod readers;
mod records;
mod snapshot;

use kontiki_base::Error;
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::{self, Response};

use self::snapshot::Snapshot;
use crate::Tracking;
use crate::wire::ShardQuery;

impl Tracking {
    /// Handles an encoded query from this node or another one. The sender has checked permissions.
    pub async fn serve(reading: &ReadContext<'_>, request: &[u8]) -> Result<ReadOutput, Error> {
        let query: ShardQuery = wire::decode(request)?;
        let snapshot = Box::pin(Snapshot::take(reading)).await?;
        let response = match query {
            ShardQuery::Messages(query) => {
                wire::encode(&Box::pin(messages::find(&snapshot, &query)).await?)
            }
            ShardQuery::Records(query) => {
                wire::encode(&Box::pin(records::find(&snapshot, query)).await?)
            }
            ShardQuery::Readers(partitions) => {
                wire::encode(&Box::pin(readers::find(&snapshot, &partitions)).await?)
            }
        };
        Ok(Response::Tracking(response).into())
    }
}
