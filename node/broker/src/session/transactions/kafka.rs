//! The requests of Kafka's transactional producers, which need the same permissions as in Kafka.

use kontiki_access::{Kind, Right};
use kontiki_base::Error;
use kontiki_groups::coordinator::Committer;
use kontiki_groups::offsets::Offset;
use kontiki_shards::boxed;
use kontiki_storage::id::NodeId;
use kontiki_transactions::{Decision, ProducerIdentity};

use crate::counters::Verb;
use crate::session::Session;

impl Session {
    /// Returns the node that coordinates a transactional id, if known.
    pub fn transaction_coordinator(&self, name: &str) -> Result<Option<NodeId>, Error> {
        let call = self.caller.start(Verb::DescribeTransaction, name)?;
        call.finish(self.services.transactions.transaction_coordinator(name))
    }

    /// Checks that the client may produce with a transactional id. Not counted as a request.
    pub fn authorize_transactional_id(&self, name: &str) -> Result<(), Error> {
        self.caller.authorize_for(Verb::Produce, Right::Write, Kind::Transaction, name)
    }

    /// Returns the current producer of a transactional id, for a client that may produce with it.
    /// Not counted as a request.
    pub async fn transactional_producer(
        &self,
        name: &str,
    ) -> Result<Option<ProducerIdentity>, Error> {
        self.authorize_transactional_id(name)?;
        let found = self.services.transactions.describe_transactional_id(name).await?;
        Ok(found.map(|found| found.producer))
    }

    /// Fences the earlier producers of a transactional id. Returns the new producer's identity
    /// after their last transaction has finished.
    ///
    /// # Errors
    /// The name or timeout is invalid, `current` is fenced, or a shard is unavailable.
    #[boxed]
    pub async fn init_transactions(
        &self,
        name: &str,
        current: Option<ProducerIdentity>,
        timeout_ms: i64,
    ) -> Result<ProducerIdentity, Error> {
        let call = self.caller.start(Verb::InitTransactions, name)?;
        self.record_client(kontiki_access::Kind::Transaction, name);
        let initialized = self.services.transactions.init_transactions(name, current, timeout_ms);
        call.finish(initialized.await)
    }

    /// Adds partitions to the producer's transaction, and begins one if none is open. Returns one
    /// entry for each partition; if any is an error, nothing was added.
    ///
    /// # Errors
    /// The producer is fenced, a limit is reached, or a shard is unavailable.
    pub async fn add_partitions_to_transaction(
        &self,
        name: &str,
        producer: ProducerIdentity,
        mut partitions: Vec<(String, u32)>,
    ) -> Result<Vec<Option<Error>>, Error> {
        let call = self.caller.start(Verb::AddToTransaction, name)?;
        let (service, requested) = (&self.services.transactions, partitions.len());
        let denied = self.caller.take_denied(Verb::Produce, &mut partitions, |one| &one.0);
        let result = if partitions.len() < requested {
            Ok(denied.merge(vec![None; partitions.len()], |_, error| Some(error)))
        } else {
            service.add_partitions_to_transaction(name, producer, partitions).await
        };
        let results =
            result.map(|errors| errors.into_iter().map(|it| it.map_or(Ok(()), Err)).collect());
        Ok(call.finish_all(results)?.into_iter().map(Result::err).collect())
    }

    /// Adds a consumer group to the producer's transaction, and begins one if none is open.
    ///
    /// # Errors
    /// The group is denied, the producer is fenced, or its coordinator is unavailable.
    #[boxed]
    pub async fn add_group_to_transaction(
        &self,
        name: &str,
        producer: ProducerIdentity,
        group: &str,
    ) -> Result<(), Error> {
        let call = self.caller.start(Verb::AddToTransaction, name)?;
        let call = call.ensure(self.caller.authorize_verb(Verb::CommitOffsets, group))?;
        let added = self.services.transactions.add_group_to_transaction(name, producer, group);
        call.finish(added.await)
    }

    /// Stages offsets that the commit of the producer's transaction makes current. With `begins`
    /// (KIP-890), it begins a transaction if none is open. Returns a result for each offset.
    ///
    /// # Errors
    /// The group is denied or rejects the committer, the producer is fenced, or a shard is
    /// unavailable.
    #[boxed]
    pub async fn commit_transactional_offsets(
        &self,
        name: &str,
        producer: ProducerIdentity,
        begins: bool,
        group: &str,
        by: Committer,
        mut offsets: Vec<Offset>,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let call = self.caller.start(Verb::CommitTransactionalOffsets, name)?;
        let call = call.ensure(self.caller.authorize_verb(Verb::CommitOffsets, group))?;
        self.record_commit(group, &by);
        let denied = self.caller.take_denied(Verb::Fetch, &mut offsets, |one| &one.topic);
        let result = if denied.covers_all() {
            Ok(Vec::new())
        } else {
            let service = &self.services.transactions;
            let staged =
                service.commit_transactional_offsets(name, producer, begins, group, by, offsets);
            staged.await
        };
        call.finish_all(result.map(|result| denied.merge(result, |_, error| Err(error))))
    }

    /// Commits or aborts the producer's transaction. Returns the identity with which the producer
    /// continues, after all markers and offsets are visible.
    ///
    /// # Errors
    /// The producer is fenced or has no such transaction, or a shard is unavailable.
    pub async fn end_transaction(
        &self,
        name: &str,
        producer: ProducerIdentity,
        decision: Decision,
        raises_epoch: bool,
    ) -> Result<ProducerIdentity, Error> {
        let call = self.caller.start(Verb::EndTransaction, name)?;
        let service = &self.services.transactions;
        call.finish(service.end_transaction(name, producer, decision, raises_epoch).await)
    }
}
