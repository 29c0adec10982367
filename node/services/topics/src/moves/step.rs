//! Proposes the steps of one move to its shards and to the catalog.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kontiki_base::{Backoff, Error};
use kontiki_shards::wire::{DigestQuery, RangeDigest, call};
use kontiki_shards::{Node, ProposeOptions, Retries, Routing};
use kontiki_state::catalog::{self, MoveCommand, PartitionMove};
use kontiki_state::partition::moves::Step;
use kontiki_state::partition::{Command, Reply};
use kontiki_state::shard;
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::Instant;

/// How long a step is repeated while its shard is unavailable or full.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF: Backoff = Backoff::from_millis(5, 500);

/// One move of a partition.
#[derive(Clone, Copy)]
pub(super) struct Steps<'a> {
    pub node: &'a Node,
    pub partition: PartitionId,
    pub number: u64,
    /// How long each step on a shard may take.
    pub timeout: Duration,
}

impl<'a> Steps<'a> {
    pub(super) fn new(node: &'a Node, partition: PartitionId, number: u64) -> Self {
        Self { node, partition, number, timeout: STEP_TIMEOUT }
    }

    /// Proposes a step, and repeats it after retryable errors.
    pub(super) async fn propose(
        self,
        to: (ShardId, Routing),
        step: Step,
        payloads: Vec<Bytes>,
    ) -> Result<Reply, Error> {
        self.submit(to, step, payloads, false).await
    }

    /// Like [`propose`](Self::propose), but sends the step at once. Poll the result only after
    /// those of earlier steps: a step that `is_pipelined` is refused if one of them has failed, so
    /// it is then repeated after any error.
    pub(super) fn submit(
        self,
        (shard, routing): (ShardId, Routing),
        step: Step,
        payloads: Vec<Bytes>,
        mut is_pipelined: bool,
    ) -> BoxFuture<'a, Result<Reply, Error>> {
        let Self { node, partition, number, timeout } = self;
        let command = shard::Command::from(Command::Move { partition, number, step }).encode();
        let call = move |deadline| {
            let options = ProposeOptions::applied_by(deadline).with_retries(Retries::Safe);
            node.call(
                shard,
                command.clone(),
                payloads.clone(),
                ProposeOptions { routing, ..options },
            )
        };
        let mut attempt = call(Instant::now() + timeout);
        Box::pin(async move {
            let (deadline, mut backoff) = (Instant::now() + timeout, BACKOFF);
            loop {
                match attempt.await {
                    Ok(shard::Reply::Partition(reply)) => return Ok(reply),
                    Ok(other) => return Err(unexpected(&other)),
                    Err(error)
                        if (is_pipelined || error.is_retryable())
                            && backoff.wait_before(deadline).await => {}
                    Err(error) => return Err(error),
                }
                (attempt, is_pipelined) = (call(deadline), false);
            }
        })
    }

    /// Repeats a step that removes batches until none remains. Returns the epoch base of the
    /// shard's copy if the step found it prepared.
    pub(super) async fn exhaust(self, shard: ShardId, step: Step) -> Result<Option<u64>, Error> {
        loop {
            let reply = self.propose((shard, Routing::Forward), step.clone(), Vec::new()).await?;
            if let Reply::MovePrepared { epoch_base } = reply {
                return Ok(Some(epoch_base));
            }
            let Reply::PartitionDeleted { remaining } = reply else {
                return Err(unexpected(&reply));
            };
            if remaining == 0 {
                return Ok(None);
            }
        }
    }

    /// Reads digests of the target's copy, and retries like a step.
    pub(super) async fn digests(
        self,
        target: ShardId,
        query: DigestQuery,
    ) -> Result<Vec<RangeDigest>, Error> {
        let (deadline, mut backoff) = (Instant::now() + self.timeout, BACKOFF);
        loop {
            let read = self.node.read_shard(target, call::CopiedRanges(query.clone()), deadline);
            match Box::pin(read).await {
                Err(error) if error.is_retryable() && backoff.wait_before(deadline).await => {}
                result => return result.map(|(digests, _)| digests),
            }
        }
    }

    /// Makes a shard follow the decision.
    pub(super) async fn finish(self, shard: ShardId, keeps: bool) -> Result<(), Error> {
        let limit = self.node.options.timers.purge_rows;
        self.exhaust(shard, Step::Finish { keeps, limit }).await.map(drop)
    }

    /// Proposes a command to the catalog until it gets a reply, because a sealed partition stays
    /// unavailable without one.
    pub(super) async fn record(self, command: MoveCommand) -> Result<PartitionMove, Error> {
        let mut backoff = BACKOFF;
        loop {
            let options = ProposeOptions::applied_by(self.node.default_deadline());
            let options = options.with_retries(Retries::Safe);
            match self
                .node
                .call_catalog_with(catalog::Command::Move(command.clone()), options)
                .await
            {
                Ok(catalog::Reply::Move(current)) => return Ok(*current),
                Ok(other) => return Err(unexpected(&other)),
                Err(error) if error.is_retryable() => {
                    backoff.wait_before(Instant::now() + STEP_TIMEOUT).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}

pub(super) fn unexpected(reply: &dyn std::fmt::Debug) -> Error {
    Error::internal(format!("unexpected reply to a step of a move: {reply:?}"))
}
