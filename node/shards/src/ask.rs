//! Commands: to the leader of a shard, wherever it is, and back with its reply.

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
    /// Whether the cluster has come to a feature level: then all nodes know what it brings.
    #[must_use]
    pub fn is_at(&self, level: FeatureLevel) -> bool {
        let now = self.catalog.look(|catalog| catalog.cluster().map(|one| one.feature_level));
        now.is_some_and(|now| now >= level)
    }

    /// The cluster's feature level, as this node knows it.
    #[must_use]
    pub fn feature_level(&self) -> FeatureLevel {
        let level = |catalog: &Catalog| catalog.cluster().map(|cluster| cluster.feature_level);
        self.catalog.look(level).unwrap_or(FeatureLevel::OLDEST)
    }

    /// The level that data shards are to follow, if it is one that they know of: before, nodes may
    /// run a release that doesn't understand the command.
    #[must_use]
    pub fn shard_level(&self) -> Option<FeatureLevel> {
        Some(self.feature_level()).filter(|level| *level >= FeatureLevel::QUEUE_SETTINGS)
    }

    /// Asks the partitions of a shard.
    ///
    /// # Errors
    /// They refuse, or can't be asked.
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
                Err(Error::internal("a partition's answer was expected"))
            }
        }
    }

    /// The same within the time that a call has which says none.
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

    /// Asks the catalog.
    ///
    /// # Errors
    /// It refuses, or can't be asked.
    pub async fn ask_catalog(
        &self,
        command: catalog::Command,
        deadline: Instant,
    ) -> Result<catalog::Reply, Error> {
        let options = ProposeOptions::applied_by(deadline).impatient();
        let reply = self.ask_catalog_so(command, options).await;
        // Clients take "already exists" for success, and go on to use the object on any node.
        if reply.as_ref().is_err_and(|error| error.kind == Kind::Exists) {
            Box::pin(self.catalog_everywhere()).await;
        }
        reply
    }

    /// The same, in a way of its own.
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
                Err(Error::internal("the catalog's answer was expected"))
            }
        }
    }

    /// Asks a queue of a shard. The command has its place in the order of the shard when this
    /// returns.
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

    /// The same, in a way of its own.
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
                    Err(Error::internal("a queue's answer was expected"))
                }
            }
        }
    }

    /// Asks a consumer group of a shard that this node leads. The command has its place in the
    /// order of the shard when this returns.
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
                    Err(Error::internal("a group's answer was expected"))
                }
            }
        }
    }

    /// Asks a shard, or the catalog, to take something of a backup. Asking again does no harm.
    ///
    /// # Errors
    /// It refuses, or can't be asked.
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
                Err(Error::internal("the answer to a restore was expected"))
            }
        }
    }

    /// Where the queues of a shard end, once it has all parts of a backup.
    ///
    /// # Errors
    /// No leader in time.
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
            return Err(Error::internal("the ends of the queues were expected"));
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

/// Whether a command may be committed twice: then it is proposed again where an answer is lost.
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
        // They only rise; a reset with a generation is done once.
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
