//! Conditional appends. The node that receives them validates them and passes them to the store's
//! leader, where one task decides them in order.
//!
//! * `appender`: that task; it proposes batches and answers once they are committed
//! * `decide`: checks ids and conditions; `tags`: tag conditions
//! * `rules`: checks the access rules of streams, on the receiving node
//! * `pending`: the appends that are decided but not applied yet
//! * `turn`: the order of one caller's concurrent requests
//! * `forward`: requests between nodes; `errors`: conflicts and interruptions

mod appender;
mod decide;
mod errors;
mod forward;
mod pending;
mod rules;
mod tags;
mod turn;

use std::sync::Arc;

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::validation::Validation;
use kontiki_shards::{PartitionLocation, boxed};
use kontiki_state::transaction::TransactionId;

pub(crate) use self::appender::Appenders;
use self::appender::{Appends, Results};
pub use self::errors::{conflict_error, tombstoned_error};
use self::errors::{explain_unknown, is_interruption, is_unchecked};
pub use self::turn::Turn;
use crate::event::{NewEvent, is_schema_exempt};
use crate::request::{Append, AppendOutcome, Expected, IdCheck};
use crate::store::Store;
use crate::{Events, validate};

/// The valid append of a unit of work.
#[derive(Debug, Clone)]
pub struct UnitAppend {
    /// The store. Its shard must coordinate the unit.
    pub location: PartitionLocation,
    /// The size of the events' records.
    pub bytes: usize,
    append: Append,
}

impl Events {
    /// Performs independent appends in order, and returns one result for each. Dropping the future
    /// leaves each append either stored or not.
    ///
    /// # Errors
    /// The store does not exist, or the node has no memory left for writes.
    #[boxed]
    pub async fn append(
        &self,
        store: &str,
        mut appends: Vec<Append>,
        turn: &mut Turn,
    ) -> Result<Results, Error> {
        let store = self.store(store).await?;
        let (mut bytes, mut refusals) = (0, Vec::with_capacity(appends.len()));
        let mut validation = Validation::new(&self.node);
        for append in &mut appends {
            validation.renew_budget().await;
            refusals
                .push(self.prepare(append, store, &mut validation).map(|own| bytes += own).err());
        }
        drop(validation);
        let mut checked = refusals.iter();
        appends.retain(|_| checked.next().is_some_and(Option::is_none));
        let mut share = self.node.reserve_write(bytes);
        if share.is_err() && turn.has_predecessor() {
            turn.wait_for_earlier().await?;
            share = self.node.reserve_write(bytes);
        }
        let _share = share?;
        Ok(merge(refusals, self.submit(store.location, appends, None, turn).await))
    }

    /// Validates the append of a unit of work.
    ///
    /// # Errors
    /// The store does not exist, or the append is invalid.
    pub async fn plan_append(&self, store: &str, mut append: Append) -> Result<UnitAppend, Error> {
        let store = self.store(store).await?;
        if append.events.is_empty() || append.ids == IdCheck::None {
            return Err(Error::invalid("the number of events", 0, "at least 1"));
        }
        let bytes = self.prepare(&mut append, store, &mut Validation::new(&self.node))?;
        Ok(UnitAppend { location: store.location, bytes, append })
    }

    /// Performs the append of a unit of work. If the events are new and the conditions hold, the
    /// same command commits the open transaction `unit`.
    ///
    /// # Errors
    /// The append or the commit is refused. After any result but new events, an earlier attempt of
    /// this call may have committed the unit: only its coordinator can tell.
    pub async fn commit_append(
        &self,
        planned: UnitAppend,
        unit: TransactionId,
    ) -> Result<AppendOutcome, Error> {
        self.append_one(planned.location, planned.append, Some(unit)).await
    }

    /// Whether an earlier append has stored all of these events. It writes nothing.
    ///
    /// # Errors
    /// An id is reused, or the store is unavailable.
    pub async fn is_stored(&self, planned: &UnitAppend) -> Result<bool, Error> {
        // Ids are checked before conditions, and no stream can meet this one.
        let Append { events, ids, .. } = planned.append.clone();
        let never = |event: &NewEvent| (event.stream.clone(), Expected::Revision(u64::MAX));
        let conditions = vec![events.first().map(never).unwrap_or_default()];
        let probe = Append { events, conditions, ids, ..Append::default() };
        let outcome = self.append_one(planned.location, probe, None).await?;
        Ok(matches!(outcome, AppendOutcome::Appended(_)))
    }

    pub(crate) async fn append_one(
        &self,
        location: PartitionLocation,
        append: Append,
        unit: Option<TransactionId>,
    ) -> Result<AppendOutcome, Error> {
        let result = self.submit(location, vec![append], unit, &mut Turn::default()).await.pop();
        result.unwrap_or_else(|| Err(Error::internal("an append has no result")))
    }

    pub(crate) fn new_event_id(&self) -> String {
        uuid::Builder::from_random_bytes(self.node.random()).into_uuid().to_string()
    }

    /// Generates missing ids, validates the append, and returns its size.
    fn prepare(
        &self,
        append: &mut Append,
        store: Store,
        validation: &mut Validation<'_>,
    ) -> Result<usize, Error> {
        for event in append.events.iter_mut().filter(|event| event.id.is_empty()) {
            event.id = self.new_event_id();
        }
        let bytes_max =
            if append.allows_reserved { store.kurrent_bytes_max } else { store.bytes_max };
        let bytes = validate::append(append, bytes_max)?;
        if store.has_schema {
            for (index, event) in append.events.iter().enumerate() {
                let NewEvent { stream, event_type, data, .. } = event;
                if !is_schema_exempt(stream.as_bytes(), event_type.as_bytes(), data) {
                    validation.check(&[store.location.topic], index, data, &[])?;
                }
            }
        }
        Ok(bytes)
    }

    /// Passes appends to the store's leader, and repeats those that a leader change or a move
    /// interrupts. Their ids make that safe.
    async fn submit(
        &self,
        mut location: PartitionLocation,
        mut appends: Vec<Append>,
        unit: Option<TransactionId>,
        turn: &mut Turn,
    ) -> Results {
        if appends.is_empty() {
            return Vec::new();
        }
        for append in &mut appends {
            append.rules_checked_to = Some(if append.writer.is_some() { 0 } else { u64::MAX });
        }
        let is_pipelined = turn.has_predecessor();
        let (deadline, list) = (self.node.default_deadline(), Arc::from(appends));
        let all = Appends { partition: location.partition, list, unit };
        let mut results = self.send(location.shard, all.clone(), turn, deadline).await;
        let may_retry = turn.wait_for_earlier().await.is_ok();
        // The retries of earlier requests have used up time, and have backed off already.
        let deadline = if is_pipelined { self.node.default_deadline() } else { deadline };
        let mut needs_check = results.iter().any(is_unchecked);
        // Every append to a stream with rules needs one check, which is no reason to back off.
        let mut is_due = needs_check || is_pipelined;
        let mut has_moved = results.iter().any(is_moved);
        loop {
            let is_repeated = |index: &usize| should_retry(&all.list[*index], &results[*index]);
            let repeated: Vec<usize> = (0..results.len()).filter(is_repeated).collect();
            // Only its coordinator can commit a unit, which must be planned again after a move.
            let is_final = repeated.is_empty()
                || self.node.check_serving().is_err()
                || (has_moved && unit.is_some());
            if is_final
                || !may_retry
                || !(is_due || self.node.backoff().wait_before(deadline).await)
            {
                results.iter_mut().filter_map(|it| it.as_mut().err()).for_each(explain_unknown);
                let is_transient = |error: &Error| error.is_retryable() || is_interruption(error);
                if results.iter().any(|it| it.as_ref().is_err_and(is_transient)) {
                    turn.fail();
                }
                return results;
            }
            if unit.is_none() {
                location.shard = self.node.shard_of(location.partition, location.shard);
            }
            let list = repeated.iter().map(|index| all.list[*index].clone()).collect();
            let appends = Appends { list, ..all };
            let again = if needs_check {
                Box::pin(self.check_and_send(location, appends, deadline)).await
            } else {
                self.send(location.shard, appends, &mut Turn::default(), deadline).await
            };
            (needs_check, is_due) = (needs_check || again.iter().any(is_unchecked), false);
            has_moved = again.iter().any(is_moved);
            for (index, result) in repeated.into_iter().zip(again) {
                results[index] = after_retry(&results[index], result);
            }
        }
    }
}

type AppendResult = Result<AppendOutcome, Error>;

/// Returns a result for each append: its refusal, or else the next of `results`.
fn merge(refusals: Vec<Option<Error>>, results: Results) -> Results {
    let mut results = results.into_iter();
    let missing = || Err(Error::internal("an append has no result"));
    let result = |refusal: Option<Error>| {
        refusal.map_or_else(|| results.next().unwrap_or_else(missing), Err)
    };
    refusals.into_iter().map(result).collect()
}

fn is_moved(result: &AppendResult) -> bool {
    result.as_ref().is_err_and(Error::is_moved)
}

fn should_retry(append: &Append, result: &AppendResult) -> bool {
    let is_safe = |error: &Error| error.kind != Kind::Unknown || append.ids != IdCheck::None;
    result.as_ref().is_err_and(|error| is_interruption(error) && is_safe(error))
}

/// Returns the result of two attempts. A failed retry says nothing about an attempt whose outcome
/// is unknown, unless the leader has checked the ids.
fn after_retry(first: &AppendResult, second: AppendResult) -> AppendResult {
    match (first, second) {
        (Err(unknown), Err(error))
            if unknown.kind == Kind::Unknown && error.code != Code::EVENT_ID_REUSED =>
        {
            if is_interruption(&error) {
                return first.clone();
            }
            let detail = format!("{unknown}; a retry failed: {error}");
            Err(Error::new(Kind::Unknown, error.code, detail))
        }
        (_, second) => second,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_outcome_stays_unknown_until_the_leader_has_checked_the_ids() {
        let (append, unknown) = (Append::default(), Err(Error::outcome_unknown("shard 1")));
        let after = |error| after_retry(&unknown, Err(error));
        assert_eq!(after(Error::not_ready()), unknown);
        assert!(should_retry(&append, &unknown));
        assert!(!should_retry(&Append { ids: IdCheck::None, ..Append::default() }, &unknown));

        let stopped = after(Error::stopping());
        assert!(!should_retry(&append, &stopped));
        assert_eq!(stopped.unwrap_err().kind, Kind::Unknown);
        let conflict = Ok(AppendOutcome::Conflict(Vec::new()));
        assert_eq!(after_retry(&unknown, conflict.clone()), conflict);
    }
}
