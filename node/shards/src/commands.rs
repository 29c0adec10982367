//! Sends commands to the leader of a shard, on whichever node, and decodes the replies.

use bytes::Bytes;
use kontiki_base::{Error, Kind};
use kontiki_state::Rejection;
use kontiki_state::catalog::{self, FeatureLevel};
use kontiki_state::restore::{BackupId, QueueEnds, RestoreCommand, RestoreStatus};
use kontiki_state::shard::{self, decode_outcome};
use kontiki_state::{group, partition, queue, transaction};
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use crate::boxed;
use crate::moves::Followed;
use crate::node::Node;
use crate::route::{ProposalFuture, Router};
use crate::route::{ProposeOptions, Retries, Routing};

impl Node {
    /// Whether the cluster has reached a feature level, so that all nodes support its features.
    pub fn supports(&self, level: FeatureLevel) -> bool {
        self.feature_level() >= level
    }

    /// Returns the end of a grace period that begins now.
    pub fn grace_until_ms(&self) -> i64 {
        self.time_ms().saturating_add(kontiki_state::grace::PERIOD_MS)
    }

    /// The cluster's feature level, according to this node's copy of the catalog. It is at least
    /// the floor, because services start only there.
    pub fn feature_level(&self) -> FeatureLevel {
        self.catalog.feature_level()
    }

    /// Checks that the cluster's feature level supports `feature`, such as "a mirror".
    ///
    /// # Errors
    /// The level is too low. The error is retryable while this node has no catalog.
    pub fn require_level(&self, needed: FeatureLevel, feature: &str) -> Result<(), Error> {
        match self.feature_level().require(needed, feature) {
            Err(_) if self.catalog.read(|it| it.cluster().is_none()) => Err(Error::not_ready()),
            result => Ok(result?),
        }
    }

    /// Proposes a partition command to a shard, and returns the reply.
    #[boxed]
    pub async fn call_partitions(
        &self,
        shard: ShardId,
        command: partition::Command,
        deadline: Instant,
    ) -> Result<partition::Reply, Error> {
        let options =
            ProposeOptions::applied_by(deadline).fail_fast().with_retries(retry_safety(&command));
        let command = shard::Command::from(command).encode();
        let shard::Reply::Partition(reply) = self.call(shard, command, Vec::new(), options).await?
        else {
            return Err(Error::internal("unexpected reply to a partition command"));
        };
        Ok(reply)
    }

    /// Proposes a partition command with the default deadline.
    pub async fn call_partitions_default(
        &self,
        shard: ShardId,
        command: partition::Command,
    ) -> Result<partition::Reply, Error> {
        self.call_partitions(shard, command, self.default_deadline()).await
    }

    /// Proposes a command to the catalog, and returns the reply. A repeated declaration takes no
    /// commit, but other nodes may still lack the original: see [`Self::sync_catalog_all`].
    #[boxed]
    pub async fn call_catalog(
        &self,
        command: catalog::Command,
        deadline: Instant,
    ) -> Result<catalog::Reply, Error> {
        let options = ProposeOptions::applied_by(deadline).fail_fast();
        let repeat = || self.catalog.read(|catalog| catalog.outcome_of_repeat(&command));
        let mut outcome = repeat();
        if outcome.is_some() {
            // A lease is not enough: a client can see a deletion before that is acknowledged.
            self.catalog_barrier(deadline).await?;
            outcome = repeat();
        }
        let reply = match outcome {
            Some(outcome) => outcome.map_err(Error::from),
            None => self.call_catalog_with(command, options).await,
        };
        // A client that is told "already exists" may use that topic or other resource through any
        // node next. So wait until all nodes know it.
        if reply.as_ref().is_err_and(|error| error.kind == Kind::Exists) {
            self.sync_catalog_all().await;
        }
        reply
    }

    /// Proposes a command to the catalog with explicit options.
    #[boxed]
    pub async fn call_catalog_with(
        &self,
        command: catalog::Command,
        options: ProposeOptions,
    ) -> Result<catalog::Reply, Error> {
        let command = shard::Command::from(command).encode();
        let shard::Reply::Catalog(reply) =
            self.call(ShardId::CATALOG, command, Vec::new(), options).await?
        else {
            return Err(Error::internal("unexpected reply to a catalog command"));
        };
        Ok(reply)
    }

    /// Proposes a queue command to a shard. The command's order in the shard is fixed when this
    /// function returns, before the future is polled.
    pub fn call_queue(
        &self,
        shard: ShardId,
        command: queue::Command,
        payloads: Vec<Bytes>,
        deadline: Instant,
    ) -> impl Future<Output = Result<queue::Reply, Error>> + Send + use<> {
        let options = ProposeOptions::applied_by(deadline).fail_fast();
        self.call_queue_with(shard, command, payloads, options)
    }

    /// Proposes a queue command with explicit options.
    pub fn call_queue_with(
        &self,
        shard: ShardId,
        command: queue::Command,
        payloads: Vec<Bytes>,
        options: ProposeOptions,
    ) -> impl Future<Output = Result<queue::Reply, Error>> + Send + use<> {
        let options = ProposeOptions { brings: command.consumer_wakeup(), ..options };
        let command = shard::Command::from(command).encode();
        let request = self.call(shard, command, payloads, options);
        async move {
            let shard::Reply::Queue(reply) = request.await? else {
                return Err(Error::internal("unexpected reply to a queue command"));
            };
            Ok(reply)
        }
    }

    /// Proposes a consumer group command to a shard that this node leads. The command's order in
    /// the shard is fixed when this function returns, before the future is polled.
    pub fn call_group(
        &self,
        shard: ShardId,
        command: group::Command,
        deadline: Instant,
    ) -> impl Future<Output = Result<group::Reply, Error>> + Send + use<> {
        let routing = Routing::LeaderOnly;
        let options = ProposeOptions { routing, ..ProposeOptions::applied_by(deadline) };
        let command = shard::Command::from(command).encode();
        let request = self.call(shard, command, Vec::new(), options.fail_fast());
        async move {
            let shard::Reply::Group(reply) = request.await? else {
                return Err(Error::internal("unexpected reply to a consumer group command"));
            };
            Ok(reply)
        }
    }

    /// Proposes steps of transactions to a shard. The command's order in the shard is fixed when
    /// this function returns, before the future is polled. A refused step is part of the reply, not
    /// an error.
    pub fn call_transaction(
        &self,
        shard: ShardId,
        command: transaction::Command,
        payloads: Vec<Bytes>,
        deadline: Instant,
    ) -> impl Future<Output = Result<transaction::Reply, Error>> + Send + use<> {
        let retries = if command.is_idempotent() { Retries::Safe } else { Retries::Unsafe };
        let options = ProposeOptions::applied_by(deadline).fail_fast().with_retries(retries);
        let options = ProposeOptions { brings: command.consumer_wakeup(), ..options };
        self.call_transaction_with(shard, command, payloads, options)
    }

    /// Proposes a step of a backup restore to a data shard or the catalog. Idempotent.
    #[boxed]
    pub async fn call_restore(
        &self,
        shard: ShardId,
        request: RestoreCommand,
        payloads: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<RestoreStatus, Error> {
        let options = ProposeOptions::applied_by(deadline).with_retries(Retries::Safe);
        let command = shard::Command::from(request).encode();
        let shard::Reply::Restored(done) = self.call(shard, command, payloads, options).await?
        else {
            return Err(Error::internal("unexpected reply to a restore command"));
        };
        Ok(done)
    }

    /// Returns the end offset of each queue in a shard. Call it after the whole backup has been
    /// restored.
    #[boxed]
    pub async fn call_queue_ends(
        &self,
        shard: ShardId,
        backup: BackupId,
        deadline: Instant,
    ) -> Result<QueueEnds, Error> {
        let options = ProposeOptions::applied_by(deadline).with_retries(Retries::Safe);
        let command = shard::Command::from(RestoreCommand::QueueEnds { backup }).encode();
        let reply = self.call(shard, command, Vec::new(), options).await?;
        let shard::Reply::Queue(queue::Reply::Ends(ends)) = reply else {
            return Err(Error::internal("unexpected reply to a request for queue end offsets"));
        };
        Ok(ends)
    }

    /// Proposes steps of transactions with explicit options. The command's order in the shard is
    /// fixed when this function returns, before the future is polled.
    pub fn call_transaction_with(
        &self,
        shard: ShardId,
        command: transaction::Command,
        payloads: Vec<Bytes>,
        options: ProposeOptions,
    ) -> impl Future<Output = Result<transaction::Reply, Error>> + Send + use<> {
        let request = self.call(shard, shard::Command::from(command).encode(), payloads, options);
        async move {
            let shard::Reply::Transaction(reply) = request.await? else {
                return Err(Error::internal("unexpected reply to a transaction command"));
            };
            Ok(reply)
        }
    }

    /// Proposes an encoded command. Its order in the shard is fixed when this function returns,
    /// before the future is polled. A command that follows its partition to another shard (see
    /// [`shard::Command::followed_partition`]) loses that order.
    pub fn call(
        &self,
        shard: ShardId,
        command: Bytes,
        payloads: Vec<Bytes>,
        options: ProposeOptions,
    ) -> impl Future<Output = Result<shard::Reply, Error>> + Send + use<> {
        let proposal = self.router.propose(shard, command.clone(), payloads.clone(), options);
        let call = Followed { router: self.router.clone(), shard, command, payloads, options };
        async move {
            match call.router.outcome(shard, proposal, options).await? {
                Err(moved @ Rejection::PartitionMoved { .. }) => call.repeat(moved).await,
                outcome => outcome.map_err(Error::from),
            }
        }
    }
}

impl Router {
    /// Waits for the result of a proposal, within the deadlines of its options.
    pub(crate) async fn outcome(
        &self,
        shard: ShardId,
        mut proposal: ProposalFuture,
        options: ProposeOptions,
    ) -> Result<shard::Outcome, Error> {
        let ProposeOptions { quorum_deadline, deadline, .. } = options;
        let response = tokio::select! {
            biased;
            response = tokio::time::timeout_at(deadline, &mut proposal) => response.ok(),
            _ = self.quorum_timeout(shard, quorum_deadline), if quorum_deadline < deadline => None,
        };
        let reply = response.unwrap_or_else(|| Err(proposal.timeout_error()))?;
        Ok(decode_outcome(&reply)?)
    }
}

/// Whether a command is idempotent, and may therefore be retried after a lost response.
fn retry_safety(command: &partition::Command) -> Retries {
    use partition::Command;
    match command {
        Command::CreatePartition { .. }
        | Command::DeletePartition { .. }
        | Command::DrainPartition { .. }
        | Command::UpdateSettings { .. }
        | Command::Retain { .. }
        | Command::DeleteRecords { before: Some(_), .. }
        | Command::Expire { .. }
        | Command::IndexLookups(_)
        | Command::DeletePositions(_)
        | Command::RemoveMarkers { .. }
        | Command::RemoveOrigins(_)
        | Command::Rewrite { .. }
        | Command::CleanEvents(_)
        | Command::SkipBatch { .. }
        | Command::EraseRecords(_)
        | Command::FinishSweep { .. }
        | Command::Move { .. }
        | Command::AppendMirrored(_)
        | Command::RaiseLevel { .. }
        | Command::RaiseSparing { .. } => Retries::Safe,
        // Committing an offset is idempotent, because offsets only increase. Resetting one is
        // idempotent only with a nonzero `generation`, by which the shard detects a retry.
        Command::CommitPositions(positions) => {
            let is_plain_reset =
                |position: &partition::CommitPosition| position.reset && position.generation == 0;
            if positions.iter().any(is_plain_reset) { Retries::Unsafe } else { Retries::Safe }
        }
        Command::Append(_)
        | Command::AppendAt { .. }
        | Command::AppendResuming { .. }
        | Command::AppendMoved { .. }
        | Command::AppendEvents(_)
        | Command::DeleteRecords { before: None, .. } => Retries::Unsafe,
    }
}
