//! Commits a unit of work that appends events.
//!
//! The store's shard coordinates. Once all other writes are staged, the store's leader checks the
//! append's conditions, and one command stores the events and the decision. No stream is locked.

use kontiki_base::{Code, Error};
use kontiki_events::request::{AppendOutcome, Appended};
use kontiki_events::{UnitAppend, conflict_error};
use kontiki_state::transaction::Decider;

use crate::propose::{definite, with_grace};
use crate::protocol::{Attempt, Failure, Outputs};
use crate::{Decision, Transactions};

/// The successful end of a unit of work that appends events.
pub(crate) enum EventCommit {
    /// The place of the events is missing if the response to the append was lost.
    Committed(Outputs, Option<Appended>),
    /// Another append has stored the events, so this unit wrote nothing.
    Duplicate,
}

impl Attempt {
    pub(crate) async fn commit_with_events(
        mut self,
        service: &Transactions,
        append: UnitAppend,
    ) -> Result<EventCommit, Failure> {
        if let Err(failure) = self.stage_all(service).await {
            return self.find_repeat(service, &append, failure).await;
        }
        let result: Result<Appended, Error> =
            match service.events.commit_append(append, self.id).await {
                Ok(AppendOutcome::Appended(appended)) => Ok(appended),
                Ok(AppendOutcome::Conflict(conflicts)) => Err(conflict_error(&conflicts)),
                Err(error) => Err(definite(error)),
            };
        if !result.as_ref().is_ok_and(|appended| !appended.is_duplicate) {
            // An attempt whose response was lost may have committed the unit, or still may. Only
            // the opposite decision settles that.
            let deadline = with_grace(self.deadline);
            match service.decide(self.id, Decision::Abort, Decider::Proposer, deadline).await {
                Ok(_) => {
                    self.abort(service, &self.parts).await;
                    return Ok(result.map(|_| EventCommit::Duplicate)?);
                }
                Err(error) if error.code == Code::TRANSACTION_DECIDED => {}
                Err(_) => return Err(self.unknown().into()),
            }
        }
        let commit = self.finish(Decision::Commit, &self.parts);
        let outputs = self.finish_commit(service, commit, None).await?;
        let appended = result.ok().map(|appended| Appended { is_duplicate: false, ..appended });
        Ok(EventCommit::Committed(outputs, appended))
    }

    /// A repeated unit is a duplicate, even if the first one has settled its leases or moved its
    /// offsets. A permanent error is therefore returned only if the events are not stored.
    async fn find_repeat(
        &self,
        service: &Transactions,
        append: &UnitAppend,
        failure: Failure,
    ) -> Result<EventCommit, Failure> {
        let key_codes = [Code::KEY_COMMITTED, Code::FINGERPRINT_MISMATCH];
        if failure.error.is_retryable() || key_codes.contains(&failure.error.code) {
            return Err(failure);
        }
        match service.events.is_stored(append).await {
            Ok(true) => Ok(EventCommit::Duplicate),
            Err(error) if error.is_retryable() => Err(definite(error).into()),
            Ok(false) | Err(_) => Err(failure),
        }
    }
}
