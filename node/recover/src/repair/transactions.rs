//! Finishes the parts of transactions.
//!
//! A participant never decides alone, so a part that its coordinator does not know would keep its
//! reservations forever, and hold back the last stable offset. A coordinator that is behind would
//! abort a transaction that other shards have already committed.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_state::transaction::{
    Command, Decider, Decision, Origin, Phase, State, Step, Transaction, TransactionId, read,
};
use kontiki_storage::id::ShardId;

use super::lost;
use crate::Error;
use crate::state::ShardState;

type Shards = BTreeMap<ShardId, ShardState>;

/// Finishes all parts, except those of units of work that still wait for a client's decision.
pub(super) fn finish_parts(shards: &mut Shards, notes: &mut Vec<String>) -> Result<(), Error> {
    let mut unfinished = BTreeSet::new();
    for state in shards.values() {
        unfinished.extend(read::unfinished_parts(state.view(), state.space)?);
        // A committed unit may have no unfinished part because a shard has lost it.
        for row in read::unfinished(state.view(), state.space, None, usize::MAX)? {
            let is_unit = matches!(row.origin, Origin::Unit { .. });
            if is_unit && row.state == State::Decided(Decision::Commit) {
                unfinished.insert(row.id);
            }
        }
    }
    for id in unfinished {
        match finish(shards, id) {
            Ok(note) => notes.extend(note),
            Err(error) if error.is_damage() => {
                notes.push(format!("transaction {id} remains unfinished: {error}"));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Finishes one transaction, and returns a note if it may not be atomic.
fn finish(shards: &mut Shards, id: TransactionId) -> Result<Option<String>, Error> {
    let row = shards.get(&id.coordinator()).map(|it| read::transaction(it.view(), it.space, id));
    let row = row.transpose()?.flatten();
    let (mut parts, mut is_damaged) = (BTreeMap::new(), false);
    for (shard, state) in shards.iter() {
        parts.extend(read::part(state.view(), state.space, id)?.map(|part| (*shard, part)));
        is_damaged |= lost::is_staged_by(state, id)?;
    }
    let mut participants = row.iter().flat_map(|row| &row.participants);
    let missing = participants.find(|it| !parts.contains_key(&it.shard)).map(|it| it.shard);
    let of_parts = parts.values().find_map(|part| part.decision);
    let (decision, note) = match (row.as_ref().map(|row| row.state), of_parts) {
        (Some(State::Prepared), None) if is_damaged => {
            let note = format!("prepared unit {id} is aborted: one of its batches is damaged");
            (Decision::Abort, Some(note))
        }
        (Some(State::Prepared), None) => {
            return Ok(missing
                .map(|shard| format!("prepared unit {id} has lost its writes on shard {shard}")));
        }
        (Some(State::Decided(decision) | State::Complete(decision)), _) => (decision, None),
        (_, Some(decision)) => (decision, None),
        (Some(State::Open), None) => (Decision::Abort, None),
        (None, None) => {
            let note = format!(
                "transaction {id} is aborted, because its decision is lost; other shards may have \
                 committed it"
            );
            (Decision::Abort, Some(note))
        }
    };
    let deadline_ms = row.as_ref().map_or(0, |row| row.deadline_ms);
    let mut earlier = earlier_steps(shards, id)?;
    for (shard, state) in shards.iter_mut() {
        let is_coordinator = *shard == id.coordinator();
        let decide = row.as_ref().filter(|_| is_coordinator).and_then(|it| decide(it, decision));
        let is_unfinished = parts.get(shard).is_some_and(|part| !part.is_finished);
        let finish = Step::Finish { id, deadline_ms, decision, phase: Phase::All };
        for step in
            decide.into_iter().chain(earlier.remove(shard)).chain(is_unfinished.then_some(finish))
        {
            // Only the commit of an open Kafka transaction is refused. Its row then times out,
            // which no longer affects the finished parts.
            let _ = state.execute(Command { steps: vec![step] })?;
        }
    }
    let is_partial = decision == Decision::Commit && (row.is_none() || missing.is_some());
    Ok(note.or_else(|| {
        is_partial.then(|| format!("transaction {id} is committed, but may have lost some writes"))
    }))
}

/// Returns, for each shard, the step that finishes the units that the same coordinator committed
/// before this one.
fn earlier_steps(shards: &Shards, id: TransactionId) -> Result<BTreeMap<ShardId, Step>, Error> {
    let mut steps = BTreeMap::new();
    let Some(coordinator) = shards.get(&id.coordinator()) else { return Ok(steps) };
    for shard in shards.keys() {
        let mut units = read::committed(coordinator.view(), coordinator.space, *shard)?;
        units.truncate(units.iter().position(|unit| unit.id == id).unwrap_or(0));
        if !units.is_empty() {
            steps.insert(*shard, Step::FinishEarlier(units));
        }
    }
    Ok(steps)
}

/// Returns the step that records `decision` in an undecided transaction.
fn decide(transaction: &Transaction, decision: Decision) -> Option<Step> {
    let by = match transaction.state {
        State::Open => Decider::Proposer,
        State::Prepared => Decider::Client,
        State::Decided(_) | State::Complete(_) => return None,
    };
    Some(Step::Decide { id: transaction.id, decision, by })
}
