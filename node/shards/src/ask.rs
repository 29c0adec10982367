//! Sends commands to the leader of a shard, on whichever node, and decodes the replies.

use bytes::Bytes;
use kontiki_state::catalog::{self, Catalog, FeatureLevel};
use kontiki_state::restore::{BackupId, QueueEnds, Restore, Restored};
use kontiki_state::shard::{self, decode_outcome};
use kontiki_state::{group, partition, queue};
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use crate::error::{Error, Kind};
use crate::node::Node;
use crate::route::{ProposeOptions, Retries, Routing};

impl Node {
    /// Whether the cluster has reached a feature level, so that all nodes support its features.
    #[must_use]
    pub fn is_at(&self, level: FeatureLevel) -> bool {
        let now = self.catalog.look(|catalog| catalog.cluster().map(|one| one.feature_level));
        now.is_some_and(|now| now >= level)
    }

    /// The cluster's feature level, according to this node's copy of the catalog.
    #[must_use]
    pub fn feature_level(&self) -> FeatureLevel {
        let level = |catalog: &Catalog| catalog.cluster().map(|cluster| cluster.feature_level);
        self.catalog.look(level).unwrap_or(FeatureLevel::OLDEST)
    }

    /// The feature level that data shards should adopt. `None` while the level is so low that nodes
    /// may run a release that does not support the `Follow` command.
    #[must_use]
    pub fn shard_level(&self) -> Option<FeatureLevel> {
        Some(self.feature_level()).filter(|level| *level >= FeatureLevel::QUEUE_SETTINGS)
    }

    /// Proposes a partition command to a shard, and returns the reply.
    ///
    /// # Errors
    /// The command is rejected, or the shard is unavailable.
    pub async fn ask_partitions(
        &self,
        shard: ShardId,
        command: partition::Command,
        deadline: Instant,
    ) -> Result<partition::Reply, Error> {
        let options = ProposeOptions::applied_by(deadline).impatient().of(served(&command));
        let command = shard::Command::from(command).encode();
        match self.ask(shard, command, Vec::new(), options).await? {
            shard::Reply::Partition(reply) => Ok(reply),
            shard::Reply::Catalog(_)
            | shard::Reply::Queue(_)
            | shard::Reply::Group(_)
            | shard::Reply::Restored(_) => {
                Err(Error::internal("unexpected reply to a partition command"))
            }
        }
    }

    /// Proposes a partition command with the default deadline.
    ///
    /// # Errors
    /// As [`ask_partitions`](Self::ask_partitions).
    pub async fn ask_in_time(
        &self,
        shard: ShardId,
        command: partition::Command,
    ) -> Result<partition::Reply, Error> {
        self.ask_partitions(shard, command, self.default_deadline()).await
    }

    /// Proposes a command to the catalog, and returns the reply.
    ///
    /// # Errors
    /// The command is rejected, or the catalog is unavailable.
    pub async fn ask_catalog(
        &self,
        command: catalog::Command,
        deadline: Instant,
    ) -> Result<catalog::Reply, Error> {
        let options = ProposeOptions::applied_by(deadline).impatient();
        let reply = self.ask_catalog_so(command, options).await;
        // Clients treat "already exists" as success, and may use the object on any node next.
        if reply.as_ref().is_err_and(|error| error.kind == Kind::Exists) {
            Box::pin(self.catalog_everywhere()).await;
        }
        reply
    }

    /// Proposes a command to the catalog with explicit options.
    ///
    /// # Errors
    /// As [`ask_catalog`](Self::ask_catalog).
    pub async fn ask_catalog_so(
        &self,
        command: catalog::Command,
        options: ProposeOptions,
    ) -> Result<catalog::Reply, Error> {
        let command = shard::Command::from(command).encode();
        match self.ask(ShardId::CATALOG, command, Vec::new(), options).await? {
            shard::Reply::Catalog(reply) => Ok(reply),
            shard::Reply::Partition(_)
            | shard::Reply::Queue(_)
            | shard::Reply::Group(_)
            | shard::Reply::Restored(_) => {
                Err(Error::internal("unexpected reply to a catalog command"))
            }
        }
    }

    /// Proposes a queue command to a shard. The command's order in the shard is fixed when this
    /// function returns, before the future is polled.
    pub fn ask_queue(
        &self,
        shard: ShardId,
        command: queue::Command,
        payloads: Vec<Bytes>,
        deadline: Instant,
    ) -> impl Future<Output = Result<queue::Reply, Error>> + Send + use<> {
        let options = ProposeOptions::applied_by(deadline).impatient();
        self.ask_queue_so(shard, command, payloads, options)
    }

    /// Proposes a queue command with explicit options.
    pub fn ask_queue_so(
        &self,
        shard: ShardId,
        command: queue::Command,
        payloads: Vec<Bytes>,
        options: ProposeOptions,
    ) -> impl Future<Output = Result<queue::Reply, Error>> + Send + use<> {
        let options = ProposeOptions { brings: command.brings(), ..options };
        let command = shard::Command::from(command).encode();
        let asked = self.ask(shard, command, payloads, options);
        async move {
            match asked.await? {
                shard::Reply::Queue(reply) => Ok(reply),
                shard::Reply::Partition(_)
                | shard::Reply::Catalog(_)
                | shard::Reply::Group(_)
                | shard::Reply::Restored(_) => {
                    Err(Error::internal("unexpected reply to a queue command"))
                }
            }
        }
    }

    /// Proposes a consumer group command to a shard that this node leads. The command's order in
    /// the shard is fixed when this function returns, before the future is polled.
    pub fn ask_group(
        &self,
        shard: ShardId,
        command: group::Command,
        deadline: Instant,
    ) -> impl Future<Output = Result<group::Reply, Error>> + Send + use<> {
        let routing = Routing::LeaderOnly;
        let options = ProposeOptions { routing, ..ProposeOptions::applied_by(deadline) };
        let command = shard::Command::from(command).encode();
        let asked = self.ask(shard, command, Vec::new(), options.impatient());
        async move {
            match asked.await? {
                shard::Reply::Group(reply) => Ok(reply),
                shard::Reply::Partition(_)
                | shard::Reply::Catalog(_)
                | shard::Reply::Queue(_)
                | shard::Reply::Restored(_) => {
                    Err(Error::internal("unexpected reply to a consumer group command"))
                }
            }
        }
    }

    /// Proposes a step of a backup restore to a data shard or the catalog. Idempotent.
    ///
    /// # Errors
    /// The command is rejected, or the shard is unavailable.
    pub async fn ask_to_restore(
        &self,
        shard: ShardId,
        asked: Restore,
        payloads: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<Restored, Error> {
        let options = ProposeOptions::applied_by(deadline).of(Retries::Safe);
        let command = shard::Command::from(asked).encode();
        match self.ask(shard, command, payloads, options).await? {
            shard::Reply::Restored(done) => Ok(done),
            shard::Reply::Partition(_)
            | shard::Reply::Catalog(_)
            | shard::Reply::Group(_)
            | shard::Reply::Queue(_) => {
                Err(Error::internal("unexpected reply to a restore command"))
            }
        }
    }

    /// Returns the end offsets of a shard's queues, once all parts of a backup are restored.
    ///
    /// # Errors
    /// No leader responded in time.
    pub async fn ask_queue_ends(
        &self,
        shard: ShardId,
        backup: BackupId,
        deadline: Instant,
    ) -> Result<QueueEnds, Error> {
        let options = ProposeOptions::applied_by(deadline).of(Retries::Safe);
        let command = shard::Command::from(Restore::QueueEnds { backup }).encode();
        let reply = self.ask(shard, command, Vec::new(), options).await?;
        let shard::Reply::Queue(queue::Reply::Ends(ends)) = reply else {
            return Err(Error::internal("unexpected reply to a request for queue end offsets"));
        };
        Ok(ends)
    }

    fn ask(
        &self,
        shard: ShardId,
        command: Bytes,
        payloads: Vec<Bytes>,
        options: ProposeOptions,
    ) -> impl Future<Output = Result<shard::Reply, Error>> + Send + use<> {
        let mut proposed = self.router.propose(shard, command, payloads, options);
        let router = self.router.clone();
        let ProposeOptions { patience, deadline, .. } = options;
        async move {
            let answer = tokio::select! {
                biased;
                answer = tokio::time::timeout_at(deadline, &mut proposed) => answer.ok(),
                _ = router.given_up(shard, patience), if patience < deadline => None,
            };
            let reply = answer.unwrap_or_else(|| Err(proposed.late()))?;
            decode_outcome(&reply)?.map_err(Error::from)
        }
    }
}

/// Whether a command is idempotent, and may therefore be retried after a lost response.
fn served(command: &partition::Command) -> Retries {
    use partition::Command;
    match command {
        Command::CreatePartition { .. }
        | Command::DeletePartition { .. }
        | Command::DrainPartition { .. }
        | Command::UpdateSettings { .. }
        | Command::Retain { .. }
        | Command::DeleteRecords { before: Some(_), .. }
        | Command::Expire { .. }
        | Command::ForgetPositions(_)
        | Command::ForgetDeleted { .. }
        | Command::ForgetOrigins(_)
        | Command::Follow { .. } => Retries::Safe,
        // Positions only increase, and a reset with a generation is applied only once.
        Command::CommitPositions(positions) => {
            let once =
                |position: &partition::CommitPosition| position.reset && position.generation == 0;
            if positions.iter().any(once) { Retries::Unsafe } else { Retries::Safe }
        }
        Command::Append(_)
        | Command::AppendAt { .. }
        | Command::DeleteRecords { before: None, .. } => Retries::Unsafe,
    }
}
