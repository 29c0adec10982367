//! Decides, describes and lists transactions, idempotency keys and transactional ids.

use kontiki_access::{Kind, Right};
use kontiki_base::{Error, Kind as ErrorKind};
use kontiki_shards::boxed;
use kontiki_transactions::admin::{
    KeyInfo, ListTransactions, TransactionInfo, TransactionalIdInfo,
};
use kontiki_transactions::inspection::{HoldingKind, Inspection, Oldest};
use kontiki_transactions::{Decision, TransactionId};

use crate::counters::Verb;
use crate::session::Session;
use crate::session::audit::Call;

impl Session {
    /// Commits a prepared unit of work, or aborts any undecided transaction. Returns after the
    /// decision has taken effect on all shards.
    ///
    /// # Errors
    /// The transaction does not exist, has the opposite outcome or is not prepared, or a shard is
    /// unavailable.
    #[boxed]
    pub async fn decide_transaction(
        &self,
        id: TransactionId,
        decision: Decision,
    ) -> Result<TransactionInfo, Error> {
        let (verb, service) = (Verb::DecideTransaction, &self.services.transactions);
        let detail = || format!("decision={decision:?}");
        let call = Call::new(&self.caller, verb, &id.to_string(), detail);
        let mut call = call.ensure(self.caller.admit())?;
        let found = match service.describe_transaction(id).await {
            Ok(found) => found,
            Err(error) => return call.finish(Err(error)),
        };
        call.set_detail(&format!("{} name={:?}", detail(), found.name));
        let call = call.ensure(self.authorize_by_id(verb, Right::Alter, &found))?;
        let mut decided = call.finish(service.decide_transaction(id, decision).await)?;
        self.hide_topics(&mut decided.partitions);
        Ok(decided)
    }

    /// Describes a transaction. A unit of work that was committed in one step is not stored.
    ///
    /// # Errors
    /// The transaction does not exist or has expired, or its coordinator is unavailable.
    #[boxed]
    pub async fn describe_transaction(&self, id: TransactionId) -> Result<TransactionInfo, Error> {
        let verb = Verb::DescribeTransaction;
        let call = Call::new(&self.caller, verb, "", String::new).ensure(self.caller.admit())?;
        let found = self.services.transactions.describe_transaction(id).await;
        call.finish(found.and_then(|mut found| {
            self.authorize_by_id(verb, Right::Describe, &found)?;
            self.hide_topics(&mut found.partitions);
            Ok(found)
        }))
    }

    /// Describes an idempotency key; `None` if no unit of work holds it. The stored result is
    /// application data, so it is empty unless the client may read or write the key.
    #[boxed]
    pub async fn describe_key(&self, name: &str) -> Result<Option<KeyInfo>, Error> {
        let call = self.caller.start(Verb::DescribeTransaction, name)?;
        let found = self.services.transactions.describe_key(name).await;
        let mut found = call.finish(found)?;
        let may = |right| self.client().allowed(right, Kind::Transaction, name);
        if let Some(key) = found.as_mut().filter(|_| !may(Right::Read) && !may(Right::Write)) {
            key.result.clear();
        }
        Ok(found)
    }

    /// Returns a page of unfinished transactions in id order, and whether more follow.
    #[boxed]
    pub async fn list_transactions(
        &self,
        list: ListTransactions,
    ) -> Result<(Vec<TransactionInfo>, bool), Error> {
        // With outdated rules, a client that recovers from a crash could miss its prepared units.
        let call = self.caller.start(Verb::ListTransactions, "")?;
        let call = call.ensure(self.client().require_current_rights())?;
        let visible = self.caller.visible(Right::Describe, &[Kind::Transaction]);
        let listed = self.services.transactions.list_transactions(list, &visible).await;
        let (mut found, more) = call.finish(listed)?;
        found.iter_mut().for_each(|one| self.hide_topics(&mut one.partitions));
        Ok((found, more))
    }

    /// Returns the oldest unfinished transactions of the shards that respond quickly.
    #[boxed]
    pub async fn oldest_transactions(&self) -> Result<Oldest, Error> {
        let call = self.caller.start(Verb::ListTransactions, "")?;
        let visible = self.caller.visible(Right::Describe, &[Kind::Transaction]);
        let mut oldest = call.finish(self.services.transactions.oldest(&visible).await)?;
        oldest.transactions.iter_mut().for_each(|one| self.hide_topics(&mut one.partitions));
        Ok(oldest)
    }

    /// Describes a transaction, and its holdings in the objects that the client may describe.
    #[boxed]
    pub async fn inspect_transaction(&self, id: TransactionId) -> Result<Inspection, Error> {
        let transaction = self.describe_transaction(id).await?;
        let mut inspection = self.services.transactions.inspect(transaction).await;
        let count = inspection.holdings.len();
        inspection.holdings.retain(|holding| {
            let kind = match holding.kind {
                HoldingKind::Records | HoldingKind::Partitions => Kind::Topic,
                HoldingKind::Messages | HoldingKind::Leases => Kind::Queue,
                HoldingKind::Offsets => Kind::Group,
            };
            self.client().allowed(Right::Describe, kind, &holding.name)
        });
        inspection.omitted += count - inspection.holdings.len();
        Ok(inspection)
    }

    /// Describes a Kafka transactional id; `None` if it does not exist.
    #[boxed]
    pub async fn describe_transactional_id(
        &self,
        name: &str,
    ) -> Result<Option<TransactionalIdInfo>, Error> {
        let call = self.caller.start(Verb::DescribeTransaction, name)?;
        let found = self.services.transactions.describe_transactional_id(name).await;
        let mut found = call.finish(found)?;
        found.iter_mut().for_each(|one| self.hide_topics(&mut one.partitions));
        Ok(found)
    }

    /// Returns the Kafka transactional ids that pass `matches`, in the shards that this node leads.
    ///
    /// # Errors
    /// One of those shards is unavailable, or too many ids match.
    #[boxed]
    pub async fn list_transactional_ids(
        &self,
        matches: &(dyn Fn(&TransactionalIdInfo) -> bool + Sync),
    ) -> Result<Vec<TransactionalIdInfo>, Error> {
        let call = self.caller.start(Verb::ListTransactions, "")?;
        let visible = self.caller.visible(Right::Describe, &[Kind::Transaction]);
        let listed = self.services.transactions.list_transactional_ids(&visible, matches).await;
        let mut found = call.finish(listed)?;
        found.iter_mut().for_each(|one| self.hide_topics(&mut one.partitions));
        Ok(found)
    }

    /// Checks a permission on a transaction that the client named by its id. A denial does not
    /// reveal the transaction's name.
    fn authorize_by_id(
        &self,
        verb: Verb,
        right: Right,
        found: &TransactionInfo,
    ) -> Result<(), Error> {
        match self.caller.authorize_for(verb, right, Kind::Transaction, &found.name) {
            Err(error) if error.kind == ErrorKind::Denied => Err(self.denied(format_args!(
                "{right} transaction {}: an administrator can allow it with `kontiki rule allow`",
                found.id
            ))),
            checked => checked,
        }
    }

    /// Removes the partitions of topics that the client may not see.
    fn hide_topics(&self, partitions: &mut Vec<(String, u32)>) {
        partitions.retain(|(topic, _)| self.client().allowed(Right::Describe, Kind::Topic, topic));
    }
}
