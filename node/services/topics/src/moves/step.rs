//! Proposes the steps of one move to its shards and to the catalog.

use std::time::Duration;

use bytes::Bytes;
use kontiki_shards::{Backoff, Error, Node, ProposeOptions, Retries, Routing};
use kontiki_state::catalog::{self, MoveCommand, PartitionMove};
use kontiki_state::partition::moves::Step;
use kontiki_state::partition::{Command, Reply};
use kontiki_state::shard;
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::Instant;

/// How long a step is repeated while its shard is unavailable or full.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF: Backoff = Backoff::from_millis(5, 500);

/// One move of a partition.
#[derive(Clone, Copy)]
pub(super) struct Steps<'a> {
    pub node: &'a Node,
    pub partition: PartitionId,
    pub number: u64,
}

impl Steps<'_> {
    /// Proposes a step, and repeats it after retryable errors.
    pub(super) async fn propose(
        self,
        (shard, routing): (ShardId, Routing),
        step: Step,
        payloads: Vec<Bytes>,
    ) -> Result<Reply, Error> {
        let Self { node, partition, number } = self;
        let command = shard::Command::from(Command::Move { partition, number, step }).encode();
        let (deadline, mut backoff) = (Instant::now() + STEP_TIMEOUT, BACKOFF);
        let options = ProposeOptions::applied_by(deadline).with_retries(Retries::Safe);
        let options = ProposeOptions { routing, ..options };
        loop {
            match node.call(shard, command.clone(), payloads.clone(), options).await {
                Ok(shard::Reply::Partition(reply)) => return Ok(reply),
                Ok(other) => return Err(unexpected(&other)),
                Err(error) if error.is_retryable() && backoff.wait_before(deadline).await => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Repeats a step that removes batches until none remains.
    pub(super) async fn exhaust(self, shard: ShardId, step: Step) -> Result<(), Error> {
        loop {
            let reply = self.propose((shard, Routing::Forward), step.clone(), Vec::new()).await?;
            let Reply::PartitionDeleted { remaining } = reply else {
                return Err(unexpected(&reply));
            };
            if remaining == 0 {
                return Ok(());
            }
        }
    }

    /// Makes a shard follow the decision.
    pub(super) async fn finish(self, shard: ShardId, keeps: bool) -> Result<(), Error> {
        let limit = self.node.options.timers.purge_rows;
        self.exhaust(shard, Step::Finish { keeps, limit }).await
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
