//! Passes appends to a store's leader. Between nodes they are encoded as one version byte, then
//! CBOR whose field numbers are only ever appended.

use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::{PartFailure, Request, Response};
use kontiki_shards::{Error, Node, is_ready_leader};
use kontiki_state::codec;
use kontiki_state::transaction::TransactionId;
use kontiki_storage::id::{PartitionId, ShardId};
use minicbor::{Decode, Encode};
use tokio::time::Instant;

use super::appender::{Appends, Results};
use crate::Events;
use crate::request::{Append, AppendOutcome};

const VERSION: u8 = 1;

#[derive(Encode, Decode)]
enum Answer {
    #[n(0)]
    Done(#[n(0)] AppendOutcome),
    #[n(1)]
    Failed(#[n(0)] PartFailure),
}

impl Events {
    /// Decides encoded appends from another node, or from this one before it became the leader.
    ///
    /// # Errors
    /// This node does not lead the store's shard, or has no memory left for writes.
    pub async fn serve_append(
        &self,
        reading: &ReadContext<'_>,
        request: &[u8],
    ) -> Result<ReadOutput, Error> {
        let _share = self.node.reserve_write(request.len())?;
        let (partition, unit, list): (u64, Option<TransactionId>, Vec<Append>) =
            codec::decode(VERSION, request)?;
        if !is_ready_leader(reading.replica) {
            reading.read_confirmed(|_, _| Ok(())).await?;
        }
        let appends = Appends { partition: PartitionId(partition), list: list.into(), unit };
        let results = self.appenders.submit(self, reading.replica, appends, reading.deadline).await;
        let answer = |result: Result<_, Error>| {
            result.map_or_else(|error| Answer::Failed(error.into()), Answer::Done)
        };
        let answers: Vec<Answer> = results.into_iter().map(answer).collect();
        Ok(Response::Events(codec::encode(VERSION, &answers).into()).into())
    }

    /// Makes one attempt, and returns a result for each append.
    pub(super) async fn send(
        &self,
        shard: ShardId,
        appends: Appends,
        deadline: Instant,
    ) -> Results {
        if let Some(replica) = self.node.raft.shard(shard).filter(is_ready_leader) {
            return self.appenders.submit(self, &replica, appends, deadline).await;
        }
        let forwarded = Box::pin(self.forward(shard, &appends, deadline)).await;
        forwarded.unwrap_or_else(|error| vec![Err(error); appends.list.len()])
    }

    async fn forward(
        &self,
        shard: ShardId,
        appends: &Appends,
        deadline: Instant,
    ) -> Result<Results, Error> {
        let request = codec::encode(VERSION, &(appends.partition.0, appends.unit, &*appends.list));
        let request = Request::AppendEvents(request.into());
        let (response, _) = self.node.read_shard(shard, request, deadline).await?;
        let Response::Events(bytes) = response else {
            return Err(Node::unexpected_response(shard));
        };
        let answers: Vec<Answer> = codec::decode(VERSION, &bytes)?;
        if answers.len() != appends.list.len() {
            return Err(Node::unexpected_response(shard));
        }
        let result = |answer| match answer {
            Answer::Done(outcome) => Ok(outcome),
            Answer::Failed(failure) => Err(failure.into()),
        };
        Ok(answers.into_iter().map(result).collect())
    }
}
