//! Conservation: each acknowledged message is accounted for at the end of the run.
//!
//! An operation with an unknown outcome excuses the messages that it may have removed. It also ends
//! the comparison of its queue with the model, because it may take effect at any later time.

mod model;

use std::collections::{BTreeMap, BTreeSet};

use self::model::{Model, OVERHEAD_BYTES_MAX};
use super::queues::broken;
use super::{Check, Deed, Evidence, Violation};
use crate::history::{Answer, Call, LedgerCall, Limit, Ms, Op, Outcome, RecordName};

/// The check.
pub const MESSAGES_CONSERVED: Check = Check {
    name: "messages_conserved",
    promise: "every acknowledged message is waiting, settled with its own receipt, dead-lettered, \
              or dropped by a rule that also drops it when messages are sent one by one",
    run,
};

/// A record that only the leader has is at risk if another leader is elected within this time.
const ELECTION_MS: Ms = 5_000;

/// The account of one queue or topic.
#[derive(Default)]
struct Account<'e> {
    dead_letter: Option<&'e str>,
    limit: Option<Limit>,
    /// The models with the most and the least overhead per message, while all outcomes are known.
    models: Option<[Model; 2]>,
    acknowledged: Vec<(RecordName, &'e Op)>,
    /// Possibly acknowledged by a consumer.
    settled: BTreeSet<RecordName>,
    /// Certainly rejected by a consumer.
    rejected: BTreeSet<RecordName>,
    /// Possibly deleted.
    deleted: bool,
    /// The contents at the end.
    listed: BTreeSet<RecordName>,
}

#[derive(Default)]
struct Ledger<'e> {
    accounts: BTreeMap<&'e str, Account<'e>>,
    /// Acknowledged bindings: key, queue, and the time of the acknowledgement.
    bindings: Vec<(&'e str, &'e str, Ms)>,
}

fn run(evidence: &Evidence) -> Result<(), Violation> {
    if evidence.end.whole_at.is_none() || !evidence.end.unfinished.is_empty() {
        // Nothing was listed; the liveness check says why.
        return Ok(());
    }
    let mut ledger = Ledger::default();
    // A restore undoes everything since the backup.
    let mut is_undone = false;
    for op in &evidence.history.ops {
        let Call::Ledger(call) = &op.call else { continue };
        is_undone = *call == LedgerCall::Backup || is_undone && *call != LedgerCall::Restore;
        if !is_undone {
            ledger.add(evidence, op, call)?;
        }
    }
    for (name, account) in &ledger.accounts {
        let dead_letters = account.dead_letter.and_then(|queue| ledger.accounts.get(queue));
        for (message, op) in &account.acknowledged {
            let is_dead = dead_letters.is_some_and(|queue| queue.listed.contains(message));
            if let Some(problem) = account.problem(*message, is_dead) {
                let RecordName { client, number } = message;
                let by = op.call.name();
                let text = format!("c{client}#{number}, acknowledged for {name} ({by}), {problem}");
                return Err(broken(MESSAGES_CONSERVED.name, text, &[op.id]));
            }
        }
    }
    Ok(())
}

impl<'e> Ledger<'e> {
    fn account(&mut self, name: &'e str) -> &mut Account<'e> {
        self.accounts.entry(name).or_default()
    }

    fn add(
        &mut self,
        evidence: &Evidence,
        op: &'e Op,
        call: &'e LedgerCall,
    ) -> Result<(), Violation> {
        match (call, op.answer()) {
            (LedgerCall::Create { queue, limit, dead_letter }, _) => {
                let account = self.account(queue);
                account.dead_letter = dead_letter.as_deref();
                account.limit = *limit;
                account.models = limit
                    .map(|limit| [OVERHEAD_BYTES_MAX, 0].map(|bytes| Model::new(limit, bytes)));
            }
            (LedgerCall::Send { queue, messages }, _) => {
                self.account(queue).send(queue, op, messages)?;
            }
            (LedgerCall::Receive { queue }, None) => self.account(queue).models = None,
            (LedgerCall::Settle { queue, messages, reject }, _) => {
                self.account(queue).settle(op, messages, *reject);
            }
            (LedgerCall::Delete { queue }, _) => self.account(queue).deleted |= op.may_be_done(),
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
            (LedgerCall::Append { topic, message }, Some((at, answer))) => {
                let is_weak = *answer == Answer::Produced { offset: None };
                if !(is_weak && has_election_near(evidence, at)) {
                    self.account(topic).acknowledged.push((*message, op));
                }
            }
            (LedgerCall::List { name }, Some((_, Answer::Messages(messages)))) => {
                self.account(name).listed = messages.iter().copied().collect();
            }
            _ => {}
        }
        Ok(())
    }
}

fn has_election_near(evidence: &Evidence, at: Ms) -> bool {
    let elections = evidence.probes.iter().filter(|it| matches!(it.deed, Deed::Leads { .. }));
    elections.filter(|it| it.shard != 0).any(|it| it.at.abs_diff(at) <= ELECTION_MS)
}

impl<'e> Account<'e> {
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
                    self.models.iter_mut().flatten().for_each(|it| it.send(*message, *bytes));
                }
            }
            Some((_, Outcome::Refused(refusal)))
                if refusal.kind == "THROTTLED" && self.models.is_some() =>
            {
                let text = format!(
                    "{queue} refused {} messages that it takes one by one: {}",
                    messages.len(),
                    refusal.text
                );
                return Err(broken(MESSAGES_CONSERVED.name, text, &[op.id]));
            }
            Some((_, Outcome::Refused(_) | Outcome::Unknown(_))) | None => self.models = None,
        }
        Ok(())
    }

    fn settle(&mut self, op: &Op, messages: &[RecordName], reject: bool) {
        if let Some((_, Answer::Messages(done))) = op.answer() {
            if reject { &mut self.rejected } else { &mut self.settled }.extend(done);
            self.models.iter_mut().flatten().for_each(|model| model.settle(done));
            if done.len() == messages.len() {
                return;
            }
        }
        // A node that repeats a settlement at a new leader may be told that the lease has ended.
        if !reject && op.may_be_done() {
            self.settled.extend(messages);
        }
        self.models = None;
    }

    /// The reason why a message is not accounted for.
    fn problem(&self, message: RecordName, is_dead: bool) -> Option<String> {
        if self.settled.contains(&message) {
            return None;
        }
        let is_waiting = self.listed.contains(&message);
        if let (Some([fewest, most]), Some(limit)) = (&self.models, self.limit) {
            if fewest.keeps(message) && !is_waiting {
                return Some(format!("was removed; sent one by one, it stays within {limit:?}"));
            }
            if !most.keeps(message) && is_waiting {
                return Some(format!("still waits; sent one by one, {limit:?} removes it"));
            }
        }
        let may_be_dropped = self.limit.is_some() && self.dead_letter.is_none();
        let is_rejected = self.rejected.contains(&message);
        if is_waiting || is_dead || may_be_dropped || self.deleted && !is_rejected {
            return None;
        }
        Some(match self.dead_letter {
            Some(queue) if is_rejected => format!("was rejected and never reached {queue}"),
            Some(queue) => format!("is neither there, nor settled, nor in {queue}"),
            None => "is neither there nor settled".to_owned(),
        })
    }
}

#[cfg(test)]
#[path = "messages_conserved_test.rs"]
mod tests;
