//! Conservation: each acknowledged message is accounted for at the end of the run.
//!
//! An operation with an unknown outcome may take effect at any later time, so the messages that it
//! may have removed are allowed to be missing. After a send with an unknown outcome, the check
//! still detects missing messages, but no longer those that the queue's limit should have dropped.
//!
//! No message may be listed twice: clients never retry a send, nodes retry only writes that they
//! deduplicate, and the move to a dead-letter queue happens exactly once.

mod model;

use std::collections::{BTreeMap, BTreeSet};

use self::model::{Model, OVERHEAD_BYTES_MAX};
use super::queues::violation;
use super::{Check, Evidence, Violation};
use crate::history::{Call, LedgerCall, Limit, Ms, Op, OpResponse, Outcome, RecordName};

/// Checks that every acknowledged message is accounted for.
pub const MESSAGES_CONSERVED: Check = Check {
    name: "messages_conserved",
    guarantee: "every acknowledged message is either still queued once, settled with its own \
                receipt and removed, dead-lettered once, or dropped by a limit that would also \
                drop it if messages were sent one at a time",
    run,
};

/// The expected and actual contents of one queue or topic.
#[derive(Default)]
struct Account<'e> {
    dead_letter: Option<&'e str>,
    limit: Option<Limit>,
    /// Predicts which messages must be in the queue. `None` once the checker has lost track of
    /// which messages are leased.
    lower_bound: Option<Model>,
    /// Predicts which messages are allowed to be in the queue. `None` after an operation with an
    /// unknown outcome.
    upper_bound: Option<Model>,
    acknowledged: Vec<(RecordName, &'e Op)>,
    /// Messages that a consumer definitely acknowledged, with the operation.
    settled: BTreeMap<RecordName, &'e Op>,
    /// Messages that a consumer may have acknowledged.
    maybe_settled: BTreeSet<RecordName>,
    /// Messages that a consumer definitely rejected.
    rejected: BTreeSet<RecordName>,
    /// Whether the queue may have been deleted.
    deleted: bool,
    /// The messages found in the queue or topic at the end of the run.
    listed: BTreeSet<RecordName>,
}

#[derive(Default)]
struct Ledger<'e> {
    accounts: BTreeMap<&'e str, Account<'e>>,
    /// Bindings whose creation succeeded: routing key, queue, and the time of the response.
    bindings: Vec<(&'e str, &'e str, Ms)>,
}

fn run(evidence: &Evidence) -> Result<(), Violation> {
    if evidence.end.whole_at.is_none() || !evidence.end.unfinished.is_empty() {
        // The run did not finish, so the queues' final contents are unknown. The liveness check
        // reports that.
        return Ok(());
    }
    let mut ledger = Ledger::default();
    // Ignore operations between a backup and its restore, because the restore undoes them.
    let mut is_undone = false;
    for op in &evidence.history.ops {
        let Call::Ledger(call) = &op.call else { continue };
        is_undone = *call == LedgerCall::Backup || is_undone && *call != LedgerCall::Restore;
        if !is_undone {
            ledger.add(op, call)?;
        }
    }
    for (name, account) in &ledger.accounts {
        let dead_letters = account.dead_letter.and_then(|queue| ledger.accounts.get(queue));
        let is_dead =
            |message: &RecordName| dead_letters.is_some_and(|queue| queue.listed.contains(message));
        for (message, op) in &account.settled {
            if account.listed.contains(message) || is_dead(message) {
                let RecordName { client, number } = message;
                let text = format!("c{client}#{number} was settled in {name}, but is still listed");
                return Err(violation(MESSAGES_CONSERVED.name, text, &[op.id]));
            }
        }
        for (message, op) in &account.acknowledged {
            if let Some(problem) = account.problem(*message, is_dead(message)) {
                let RecordName { client, number } = message;
                let by = op.call.name();
                let text = format!("c{client}#{number}, acknowledged for {name} ({by}), {problem}");
                return Err(violation(MESSAGES_CONSERVED.name, text, &[op.id]));
            }
        }
    }
    Ok(())
}

impl<'e> Ledger<'e> {
    fn account(&mut self, name: &'e str) -> &mut Account<'e> {
        self.accounts.entry(name).or_default()
    }

    fn add(&mut self, op: &'e Op, call: &'e LedgerCall) -> Result<(), Violation> {
        match (call, op.response()) {
            (LedgerCall::Create { queue, limit, dead_letter }, _) => {
                let account = self.account(queue);
                account.dead_letter = dead_letter.as_deref();
                account.limit = *limit;
                account.lower_bound = limit.map(|limit| Model::new(limit, OVERHEAD_BYTES_MAX));
                account.upper_bound = limit.map(|limit| Model::new(limit, 0));
            }
            (LedgerCall::Send { queue, messages }, _) => {
                self.account(queue).send(queue, op, messages)?;
            }
            (LedgerCall::Receive { queue }, None) => self.account(queue).discard_models(),
            (LedgerCall::Settle { queue, messages, reject }, _) => {
                self.account(queue).settle(op, messages, *reject);
            }
            (LedgerCall::Delete { queue }, _) => {
                self.account(queue).deleted |= op.may_take_effect()
            }
            (LedgerCall::Bind { key, queue }, Some((at, _))) => {
                self.bindings.push((key, queue, at));
            }
            (LedgerCall::Publish { key, message, .. }, Some(_)) => {
                for (bound, queue, at) in &self.bindings {
                    if bound == key && *at < op.invoked {
                        self.accounts.entry(queue).or_default().acknowledged.push((*message, op));
                    }
                }
            }
            (LedgerCall::Append { topic, message }, Some(_)) => {
                self.account(topic).acknowledged.push((*message, op));
            }
            (LedgerCall::List { name }, Some((_, OpResponse::Messages(messages)))) => {
                self.account(name).list(name, op, messages)?;
            }
            _ => {}
        }
        Ok(())
    }
}

impl<'e> Account<'e> {
    fn models(&mut self) -> impl Iterator<Item = &mut Model> {
        self.lower_bound.iter_mut().chain(&mut self.upper_bound)
    }

    /// Stops predicting which messages the queue's limit drops. That depends on which messages are
    /// leased, which is no longer known.
    fn discard_models(&mut self) {
        self.lower_bound = None;
        self.upper_bound = None;
    }

    fn list(&mut self, name: &str, op: &Op, messages: &[RecordName]) -> Result<(), Violation> {
        self.listed.clear();
        for message in messages {
            if !self.listed.insert(*message) {
                let RecordName { client, number } = message;
                let text = format!("c{client}#{number} is in {name} more than once");
                return Err(violation(MESSAGES_CONSERVED.name, text, &[op.id]));
            }
        }
        Ok(())
    }

    fn send(
        &mut self,
        queue: &str,
        op: &'e Op,
        messages: &[(RecordName, u64)],
    ) -> Result<(), Violation> {
        match &op.returned {
            Some((_, Outcome::Ok(_))) => {
                for (message, bytes) in messages {
                    self.acknowledged.push((*message, op));
                    self.models().for_each(|model| model.send(*message, *bytes));
                }
            }
            Some((_, Outcome::Rejected(rejection)))
                if rejection.kind == "THROTTLED" && self.upper_bound.is_some() =>
            {
                let text = format!(
                    "{queue} rejected a batch of {} messages that it would accept one at a time: \
                     {}",
                    messages.len(),
                    rejection.text
                );
                return Err(violation(MESSAGES_CONSERVED.name, text, &[op.id]));
            }
            Some((_, Outcome::Rejected(_))) => {}
            Some((_, Outcome::Unknown(_))) | None => {
                self.upper_bound = None;
                if let Some(lower_bound) = &mut self.lower_bound {
                    for (_, bytes) in messages {
                        lower_bound.reserve(*bytes);
                    }
                }
            }
        }
        Ok(())
    }

    fn settle(&mut self, op: &'e Op, messages: &[RecordName], reject: bool) {
        if let Some((_, OpResponse::Messages(done))) = op.response() {
            if reject {
                self.rejected.extend(done);
            } else {
                self.settled.extend(done.iter().map(|message| (*message, op)));
            }
            self.models().for_each(|model| model.settle(done));
            if done.len() == messages.len() {
                return;
            }
        }
        // An ack that was reported as failed may still have succeeded: a node's retry on a new
        // leader then reports an expired lease.
        if !reject && op.may_take_effect() {
            self.maybe_settled.extend(messages);
        }
        self.discard_models();
    }

    /// Returns the reason why a message is not accounted for, if any.
    fn problem(&self, message: RecordName, is_dead: bool) -> Option<String> {
        if self.settled.contains_key(&message) || self.maybe_settled.contains(&message) {
            return None;
        }
        let is_queued = self.listed.contains(&message);
        let is_rejected = self.rejected.contains(&message);
        if is_queued && is_rejected {
            return Some("was rejected but is still queued".to_owned());
        }
        // If an operation had an unknown outcome (`upper_bound` is `None`), it may have
        // dead-lettered the message between the reads of the two queues.
        if is_queued && is_dead && self.upper_bound.is_some() {
            return Some("is both queued and dead-lettered".to_owned());
        }
        if let Some(limit) = self.limit {
            if !is_queued && self.lower_bound.as_ref().is_some_and(|model| model.keeps(message)) {
                return Some(format!(
                    "was removed, but {limit:?} would keep it if messages were sent one at a time"
                ));
            }
            if is_queued && self.upper_bound.as_ref().is_some_and(|model| !model.keeps(message)) {
                return Some(format!(
                    "is still queued, but {limit:?} would remove it if messages were sent one at a \
                     time"
                ));
            }
        }
        let may_be_dropped = self.limit.is_some() && self.dead_letter.is_none();
        if is_queued || is_dead || may_be_dropped || self.deleted && !is_rejected {
            return None;
        }
        Some(match self.dead_letter {
            Some(queue) if is_rejected => format!("was rejected but never reached {queue}"),
            Some(queue) => format!("is neither queued, nor settled, nor in {queue}"),
            None => "is neither queued nor settled".to_owned(),
        })
    }
}

#[cfg(test)]
mod tests;
