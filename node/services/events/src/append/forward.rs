//! Passes appends to a store's leader. Between nodes they are encoded as one version byte, then
//! CBOR whose field numbers are only ever appended.

use kontiki_base::Error;
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::{PartFailure, Request, Response, decode, encode};
use kontiki_shards::{Node, is_ready_leader, peer_requests};
use kontiki_state::transaction::TransactionId;
use kontiki_storage::id::{PartitionId, ShardId};
use minicbor::{Decode, Encode};
use tokio::time::Instant;

use super::appender::{Appends, Results};
use super::errors::{interrupted, is_interruption};
use super::turn::Turn;
use crate::Events;
use crate::event::NewEvent;
use crate::request::{Append, AppendOutcome};

/// The size from which a request to another node gets no further append.
const MESSAGE_BYTES: usize = 8 << 20;

#[derive(Encode, Decode)]
enum Answer {
    #[n(0)]
    Done(#[n(0)] AppendOutcome),
    #[n(1)]
    Failed(#[n(0)] PartFailure),
}

peer_requests! {
    into Request, from Response::Events(bytes) => decode::<Vec<Answer>>(&bytes)?;

    AppendEvents(encoded: Vec<u8>) -> Vec<Answer> = Request::AppendEvents(encoded), all => all;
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
        let (partition, unit, list): (u64, Option<TransactionId>, Vec<Append>) = decode(request)?;
        if !is_ready_leader(reading.replica) {
            reading.read_confirmed(|_, _| Ok(())).await?;
        }
        let appends = Appends { partition: PartitionId(partition), list: list.into(), unit };
        let turn = &mut Turn::default();
        let results =
            self.appenders.submit(self, reading.replica, appends, turn, reading.deadline).await;
        let answer = |result: Result<_, Error>| {
            result.map_or_else(|error| Answer::Failed(error.into()), Answer::Done)
        };
        let answers: Vec<Answer> = results.into_iter().map(answer).collect();
        Ok(Response::Events(encode(&answers)).into())
    }

    /// Makes one attempt, and returns a result for each append.
    pub(super) async fn send(
        &self,
        shard: ShardId,
        appends: Appends,
        turn: &mut Turn,
        deadline: Instant,
    ) -> Results {
        if let Some(replica) = self.node.raft.shard(shard).filter(is_ready_leader) {
            return self.appenders.submit(self, &replica, appends, turn, deadline).await;
        }
        if let Err(error) = turn.wait_for_earlier().await {
            return vec![Err(error); appends.list.len()];
        }
        let (mut results, mut rest) = (Results::new(), &*appends.list);
        while !rest.is_empty() {
            let (list, later) = rest.split_at(message_length(rest));
            let request = (appends.partition.0, appends.unit, list);
            let forwarded = Box::pin(self.forward(shard, request, deadline)).await;
            results.extend(forwarded.unwrap_or_else(|error| vec![Err(error); list.len()]));
            rest = later;
            // The caller repeats interrupted appends, which later ones must not overtake.
            if results.last().is_some_and(|it| it.as_ref().is_err_and(is_interruption)) {
                results.resize(appends.list.len(), Err(interrupted()));
                break;
            }
        }
        results
    }

    async fn forward(
        &self,
        shard: ShardId,
        request: (u64, Option<TransactionId>, &[Append]),
        deadline: Instant,
    ) -> Result<Results, Error> {
        let count = request.2.len();
        let request = AppendEvents(encode(&request));
        let (answers, _) = self.node.read_shard(shard, request, deadline).await?;
        if answers.len() != count {
            return Err(Node::wrong_part_count(shard));
        }
        let result = |answer| match answer {
            Answer::Done(outcome) => Ok(outcome),
            Answer::Failed(failure) => Err(failure.into()),
        };
        Ok(answers.into_iter().map(result).collect())
    }
}

/// Returns the number of leading appends to forward in one request: at least one.
fn message_length(appends: &[Append]) -> usize {
    let mut bytes = 0;
    let is_full = |append: &Append| {
        bytes += append.events.iter().map(NewEvent::record_bytes).sum::<usize>();
        bytes += append.conditions.iter().map(|(stream, _)| stream.len()).sum::<usize>();
        bytes >= MESSAGE_BYTES
    };
    appends.iter().position(is_full).map_or(appends.len(), |last| last + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_appends_are_forwarded_in_several_requests() {
        let event = NewEvent { data: vec![0; MESSAGE_BYTES / 2].into(), ..NewEvent::default() };
        let large = Append { events: vec![event], ..Append::default() };
        assert_eq!(message_length(&vec![large; 5]), 2);
        assert_eq!(message_length(&vec![Append::default(); 5]), 5);
    }
}
