//! Commits and prepares units of work. A unit counts as one request, and each of its writes passes
//! the checks of the same request outside a unit.

use kontiki_access::{Kind, Principal, Right};
use kontiki_base::Error;
use kontiki_transactions::unit::{Unit, UnitOutcome, UnitWrite};

use crate::counters::Verb;
use crate::headers;
use crate::session::exchanges::check_publications;
use crate::session::{Session, spans};

impl Session {
    /// Commits a unit of work, and returns once all its writes are visible.
    ///
    /// # Errors
    /// A write or the key is denied or refused, or a shard is unavailable. Unless the kind is
    /// [`Unknown`](crate::Kind::Unknown), none of the writes is or will be visible.
    pub async fn commit_unit(&self, mut unit: Unit) -> Result<UnitOutcome, Error> {
        let mut spans = Vec::new();
        let result = match self.check_unit(Verb::CommitUnit, &mut unit) {
            Ok(()) => {
                spans = spans::unit(self.caller.protocol, &unit);
                let store = appended_store(&unit);
                let result = self.services.transactions.commit_unit(unit).await;
                if let Some(store) = store {
                    let store = kontiki_events::store_name(&store);
                    self.audit_stream_denial(store, result.as_ref().err());
                }
                result
            }
            Err(error) => Err(error),
        };
        for span in spans {
            span.finish(result.as_ref().err());
        }
        self.finish_unit(Verb::CommitUnit, result)
    }

    /// Stages a unit of work, which then waits without a deadline for
    /// [`decide_transaction`](Self::decide_transaction).
    ///
    /// # Errors
    /// As [`Session::commit_unit`]; also if the unit has no idempotency key.
    pub async fn prepare_unit(&self, mut unit: Unit) -> Result<UnitOutcome, Error> {
        let mut spans = Vec::new();
        let result = match self.check_unit(Verb::PrepareUnit, &mut unit) {
            Ok(()) => {
                spans = spans::unit(self.caller.protocol, &unit);
                self.services.transactions.prepare_unit(unit).await
            }
            Err(error) => Err(error),
        };
        for span in spans {
            span.finish(result.as_ref().err());
        }
        self.finish_unit(Verb::PrepareUnit, result)
    }

    fn finish_unit(
        &self,
        verb: Verb,
        mut result: Result<UnitOutcome, Error>,
    ) -> Result<UnitOutcome, Error> {
        if let Err(error) = &mut result {
            self.caller.redact_error(&self.services.node, error);
        }
        self.caller.finish(verb, result)
    }

    fn check_unit(&self, verb: Verb, unit: &mut Unit) -> Result<(), Error> {
        self.caller.admit()?;
        if let Some(key) = &mut unit.key {
            key.user = match self.caller.client.principal() {
                Principal::Anonymous => None,
                Principal::User(name) => Some(name.to_string()),
            };
            self.caller.authorize_verb(verb, &key.name)?;
            // A prepared unit also claims its key, and gets the stored result if it is a duplicate.
            if verb == Verb::PrepareUnit {
                self.caller.authorize_for(verb, Right::Write, Kind::Transaction, &key.name)?;
                self.record_client(Kind::Transaction, &key.name);
            }
        }
        for (index, write) in unit.writes.iter_mut().enumerate() {
            let about = |error: Error| error.about(format_args!("write {index}"));
            self.check_unit_write(write).map_err(about)?;
        }
        Ok(())
    }

    fn check_unit_write(&self, write: &mut UnitWrite) -> Result<(), Error> {
        let caller = &self.caller;
        match write {
            // The log service sanitizes the headers of records when it builds their batch.
            UnitWrite::Produce { topic, .. } => caller.authorize_verb(Verb::Produce, topic),
            UnitWrite::Send { queue, messages } => {
                caller.authorize_verb(Verb::Send, queue)?;
                headers::sanitize_all(caller.protocol, messages)
            }
            UnitWrite::Publish { exchange, messages } => {
                check_publications(&self.services.node, caller, exchange, messages)
            }
            UnitWrite::Settle { queue, .. } => caller.authorize_verb(Verb::Settle, queue),
            UnitWrite::Position { .. } => {
                Err(self.denied(format_args!("advance a feed's position: only the cluster does")))
            }
            UnitWrite::Offsets { group, offsets, by } => {
                caller.authorize_verb(Verb::CommitOffsets, group)?;
                self.record_commit(group, by);
                offsets.iter().try_for_each(|it| caller.authorize_verb(Verb::Fetch, &it.0.topic))
            }
            // Only `append_events` authorizes and audits changes of a stream's metadata.
            UnitWrite::Append { append, .. } if append.allows_reserved => {
                Err(self.denied(format_args!("append to reserved streams in a unit of work")))
            }
            UnitWrite::Append { store, append } => {
                append.writer = self.stream_writer();
                caller.authorize_verb(Verb::AppendEvents, kontiki_events::store_name(store))
            }
        }
    }
}

/// Returns the store of the unit's append, if it has one.
fn appended_store(unit: &Unit) -> Option<String> {
    unit.writes.iter().find_map(|write| {
        let UnitWrite::Append { store, .. } = write else { return None };
        Some(store.clone())
    })
}
