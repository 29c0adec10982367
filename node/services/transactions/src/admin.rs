//! Lists, describes and decides transactions, and describes idempotency keys.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_base::options::bounds;
use kontiki_base::{Error, NameFilter};
use kontiki_shards::boxed;
use kontiki_state::group::TopicPartition;
use kontiki_state::rejection::TransactionRejection;
use kontiki_state::transaction::{Decider, KeyState, Origin, Transaction};

use crate::finish::{Completion, Finish};
use crate::metrics::Form;
use crate::propose::{may_be_applied, outcome_unknown, rejection_error, with_grace};
use crate::query::{GetProducer, ListProducers, ListUnfinished, PAGE_ROWS, ProducerEntry};
use crate::{Decision, ProducerIdentity, State, TransactionId, Transactions};

/// Maximum number of transactional ids in a list, which Kafka's protocol cannot divide into pages.
const LISTED_IDS_MAX: usize = 1_000_000;

/// A transaction as operators see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionInfo {
    /// The transaction's id.
    pub id: TransactionId,
    /// The Kafka transactional id, or the idempotency key of a unit of work; may be empty.
    pub name: String,
    /// The producer of a Kafka transaction; `None` for a unit of work.
    pub producer: Option<ProducerIdentity>,
    /// The transaction's progress.
    pub state: State,
    /// The time at which the transaction began, in milliseconds since 1970.
    pub started_ms: i64,
    /// The time at which an open transaction is aborted; `None` in all other states.
    pub deadline_ms: Option<i64>,
    /// The shards that the transaction writes to.
    pub shards: Vec<u32>,
    /// The topics and partition numbers of a Kafka transaction.
    pub partitions: Vec<(String, u32)>,
}

/// A request for a page of unfinished transactions, in id order.
#[derive(Debug, Clone, Default)]
pub struct ListTransactions {
    /// Lists only transactions whose name starts with this.
    pub prefix: String,
    /// Lists only prepared units of work.
    pub only_prepared: bool,
    /// The id after which the page starts.
    pub after: Option<TransactionId>,
    /// Maximum number of transactions; 0 selects the default.
    pub limit: u32,
}

/// An idempotency key that is claimed or committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyInfo {
    /// The unit of work that holds the key.
    pub id: TransactionId,
    /// The time at which the key expires; `None` while its unit is unfinished.
    pub expires_ms: Option<i64>,
    /// The stored result; empty while the unit is unfinished.
    pub result: Bytes,
}

/// A Kafka transactional id and its latest transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionalIdInfo {
    /// The transactional id.
    pub name: String,
    /// The current producer id and epoch.
    pub producer: ProducerIdentity,
    /// The timeout of the producer's transactions.
    pub timeout_ms: i64,
    /// The state of the latest transaction; `None` if there was none since `InitProducerId`.
    pub state: Option<State>,
    /// The start of an unfinished transaction, in milliseconds since 1970.
    pub started_ms: Option<i64>,
    /// The topics and partition numbers of an unfinished transaction.
    pub partitions: Vec<(String, u32)>,
}

impl Transactions {
    /// Commits a prepared unit of work, or aborts any unfinished transaction. Returns after all its
    /// parts are finished. Repeating a decision succeeds while the outcome is kept.
    ///
    /// # Errors
    /// The transaction does not exist, has the opposite outcome or is not prepared, or a shard is
    /// unavailable.
    #[boxed]
    pub async fn decide_transaction(
        self: &Arc<Self>,
        id: TransactionId,
        decision: Decision,
    ) -> Result<TransactionInfo, Error> {
        self.check_id(id)?;
        let service = Arc::clone(self);
        self.tasks.detach(async move { service.decide_and_finish(id, decision).await }).await
    }

    async fn decide_and_finish(
        &self,
        id: TransactionId,
        decision: Decision,
    ) -> Result<TransactionInfo, Error> {
        if decision == Decision::Commit {
            Box::pin(self.finish_foreign_of_prepared(id)).await?;
        }
        let deadline = self.node.default_deadline();
        let mut row = match self.decide(id, decision, Decider::Client, deadline).await {
            Ok(row) => row,
            Err(error) if may_be_applied(&error) => {
                return Err(outcome_unknown(id, "repeat the same decision"));
            }
            Err(error) => return Err(error),
        };
        if let Some(mut finish) = Finish::of(&row) {
            self.metrics.count(Form::of(&row), finish.decision.into());
            finish.completion = Completion::Awaited;
            let finished = self.finish(&finish, with_grace(deadline)).await;
            finished.map_err(|unfinished| finish.error(&unfinished))?;
            row.state = State::Complete(finish.decision);
        }
        Ok(self.transaction_info(row))
    }

    /// Describes a transaction. A unit of work that was committed in one step has no row.
    ///
    /// # Errors
    /// The transaction does not exist or has expired, or its coordinator is unavailable.
    #[boxed]
    pub async fn describe_transaction(&self, id: TransactionId) -> Result<TransactionInfo, Error> {
        self.check_id(id)?;
        let row = self.read_transaction(id).await?;
        let row = row.ok_or_else(|| rejection_error(TransactionRejection::Unknown(id)))?;
        Ok(self.transaction_info(row))
    }

    /// Describes an idempotency key; `None` if no unit of work holds it.
    #[boxed]
    pub async fn describe_key(&self, name: &str) -> Result<Option<KeyInfo>, Error> {
        let row = self.read_key(self.shard_of("idempotency key", name)?, name).await?;
        Ok(row.map(|row| {
            let (expires_ms, result) = match row.state {
                KeyState::Claimed => (None, Bytes::new()),
                KeyState::Committed { expires_ms } => (Some(expires_ms), row.result.into()),
            };
            KeyInfo { id: row.transaction, expires_ms, result }
        }))
    }

    /// Returns a page of the unfinished transactions whose names pass `visible`, and whether more
    /// follow.
    ///
    /// # Errors
    /// The limit is out of range, or a shard is unavailable. A partial list is never returned,
    /// because a client that recovers from a crash must see all its prepared units.
    #[boxed]
    pub async fn list_transactions(
        &self,
        list: ListTransactions,
        visible: &NameFilter,
    ) -> Result<(Vec<TransactionInfo>, bool), Error> {
        let shards = self.serving_shards()?;
        // An outdated copy of the catalog may lack an added shard.
        self.node.catalog.require_current()?;
        let limit = bounds::LIST_REMOTE.size(list.limit)? as usize;
        let mut found = Vec::new();
        // An id starts with its shard, so reading the shards in order yields the ids in order.
        let first = list.after.map_or(1, |id| id.coordinator().0.max(1));
        for shard in shards.into_iter().skip_while(|shard| shard.0 < first) {
            let mut after = list.after.filter(|id| id.coordinator() == shard);
            loop {
                let rows = self.query(shard, ListUnfinished(after)).await?;
                let is_last = rows.len() < PAGE_ROWS;
                after = rows.last().map(|row| row.id);
                for row in rows {
                    if !list.matches(&row) || !visible.allows(name_of(&row)) {
                        continue;
                    }
                    if found.len() == limit {
                        return Ok((found, true));
                    }
                    found.push(self.transaction_info(row));
                }
                if is_last {
                    break;
                }
            }
        }
        Ok((found, false))
    }

    /// Describes a Kafka transactional id; `None` if it does not exist.
    #[boxed]
    pub async fn describe_transactional_id(
        &self,
        name: &str,
    ) -> Result<Option<TransactionalIdInfo>, Error> {
        let shard = self.shard_of("transactional id", name)?;
        let entry = self.query(shard, GetProducer(name.to_owned())).await?;
        Ok(entry.map(|entry| self.producer_info(entry)))
    }

    /// Lists the transactional ids that pass `visible` and `matches`, in the shards that this node
    /// leads. Kafka clients ask every node.
    ///
    /// # Errors
    /// One of those shards is unavailable, or too many ids match.
    #[boxed]
    pub async fn list_transactional_ids(
        &self,
        visible: &NameFilter,
        matches: &(dyn Fn(&TransactionalIdInfo) -> bool + Sync),
    ) -> Result<Vec<TransactionalIdInfo>, Error> {
        self.hashed_shards()?;
        let mut found = Vec::new();
        for shard in self.node.led_shards() {
            let mut next = Some(String::new());
            while let Some(after) = next {
                let entries = self.query(shard.id(), ListProducers(after)).await?;
                next = entries.get(PAGE_ROWS - 1).map(|last| last.name.clone());
                for entry in entries {
                    if visible.allows(&entry.name) {
                        found.extend(Some(self.producer_info(entry)).filter(matches));
                    }
                }
                if found.len() > LISTED_IDS_MAX {
                    let expected = format!("at most {LISTED_IDS_MAX}: filter by state or pattern");
                    return Err(Error::invalid("the number of listed ids", found.len(), &expected));
                }
                // Local reads never wait, so a long list would delay the other tasks.
                tokio::task::yield_now().await;
            }
        }
        Ok(found)
    }

    /// Checks that a client's id names a data shard, before a request is routed there.
    fn check_id(&self, id: TransactionId) -> Result<(), Error> {
        self.hashed_shards()?;
        let count = self.node.catalog.read(|it| it.cluster().map_or(0, |one| one.shard_count));
        if (1..=count).contains(&id.coordinator().0) {
            return Ok(());
        }
        // An outdated copy of the catalog may lack an added shard.
        self.node.catalog.require_current()?;
        Err(rejection_error(TransactionRejection::Unknown(id)))
    }

    pub(crate) fn transaction_info(&self, row: Transaction) -> TransactionInfo {
        let (name, producer, partitions) = match row.origin {
            Origin::Unit { key } => (key.unwrap_or_default(), None, Vec::new()),
            Origin::Kafka { name, producer, partitions, .. } => {
                (name, Some(producer), self.with_topic_names(&partitions))
            }
        };
        TransactionInfo {
            id: row.id,
            name,
            producer,
            state: row.state,
            started_ms: row.started_ms,
            deadline_ms: (row.state == State::Open).then_some(row.deadline_ms),
            shards: row.participants.iter().map(|participant| participant.shard.0).collect(),
            partitions,
        }
    }

    fn producer_info(&self, entry: ProducerEntry) -> TransactionalIdInfo {
        let ProducerEntry { name, row, transaction } = entry;
        let unfinished = transaction.filter(|it| !matches!(it.state, State::Complete(_)));
        let unfinished = unfinished.map(|it| self.transaction_info(it));
        TransactionalIdInfo {
            name,
            producer: row.producer,
            timeout_ms: row.timeout_ms,
            state: unfinished.as_ref().map(|it| it.state).or(row.outcome.map(State::Complete)),
            started_ms: unfinished.as_ref().map(|it| it.started_ms),
            partitions: unfinished.map(|it| it.partitions).unwrap_or_default(),
        }
    }

    /// Resolves topic ids to names. Partitions of deleted topics are omitted.
    fn with_topic_names(&self, partitions: &[TopicPartition]) -> Vec<(String, u32)> {
        self.node.catalog.read(|catalog| {
            let named = |at: &TopicPartition| {
                let topic = catalog.topic(at.topic).filter(|topic| topic.is_active())?;
                Some((topic.name.clone(), at.partition))
            };
            partitions.iter().filter_map(named).collect()
        })
    }
}

impl ListTransactions {
    fn matches(&self, row: &Transaction) -> bool {
        let has_state = match row.state {
            State::Prepared => true,
            State::Open | State::Decided(_) => !self.only_prepared,
            // The transaction completed while its page was read.
            State::Complete(_) => false,
        };
        has_state && name_of(row).starts_with(&self.prefix)
    }
}

/// Returns the transactional id or idempotency key of a transaction; may be empty.
pub(crate) fn name_of(row: &Transaction) -> &str {
    match &row.origin {
        Origin::Unit { key } => key.as_deref().unwrap_or_default(),
        Origin::Kafka { name, .. } => name,
    }
}
