//! Topic administration is linearizable: clients see a single, consistent catalog.

mod topic;

use std::collections::{BTreeMap, BTreeSet};

use self::topic::{TopicModel, TopicOp};
use super::{Check, Evidence, Violation};
use crate::history::linearizable::{DeadEnd, Entry, Verdict, check};
use crate::history::{Call, Op, OpResponse, Outcome};

/// Checks the history of each topic name for linearizability.
pub const CATALOG_LINEARIZABLE: Check = Check {
    name: "catalog_linearizable",
    guarantee: "creating, altering, describing and deleting topics is linearizable, and no topic \
                id is reused",
    run,
};

/// Maximum number of search states per topic. A history that needs more is reported as a violation,
/// because a check that gives up silently would pass everything.
const MAX_STATES: usize = 2_000_000;

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let mut by_name: BTreeMap<&str, Vec<&Op>> = BTreeMap::new();
    let mut modeled = BTreeSet::new();
    for op in &evidence.history.ops {
        let Some((topic, settings)) = topic_of(&op.call) else { continue };
        by_name.entry(topic).or_default().push(op);
        modeled.extend(settings.into_iter().flatten().map(|(key, _)| key.as_str()));
    }
    check_unique_ids(&by_name)?;
    let model = TopicModel { modeled };
    for (name, ops) in by_name {
        let (entries, entry_ops): (Vec<_>, Vec<_>) =
            ops.iter().filter_map(|op| Some((entry(op, &ops)?, *op))).unzip();
        match check(&model, &entries, MAX_STATES) {
            Verdict::Linearizable => {}
            Verdict::Undecided => {
                let text = format!(
                    "topic {name}: the linearizability search over {} operations exceeded \
                     {MAX_STATES} states",
                    entry_ops.len()
                );
                return Err(violation(text, &entry_ops));
            }
            Verdict::NotLinearizable(DeadEnd { state, next }) => {
                let next: Vec<&Op> = next.into_iter().map(|index| entry_ops[index]).collect();
                let text = format!(
                    "topic {name}: no order of its operations explains the responses. The longest \
                     valid order ends with {state}, where none of these is possible: {}",
                    next.iter().map(|op| describe(op)).collect::<Vec<_>>().join("; ")
                );
                return Err(violation(text, &next));
            }
        }
    }
    Ok(())
}

/// Returns the topic that a call refers to, and the settings that the call sets.
fn topic_of(call: &Call) -> Option<(&str, Option<&BTreeMap<String, String>>)> {
    match call {
        Call::CreateTopic { topic, settings, .. } | Call::AlterTopic { topic, settings } => {
            Some((topic, Some(settings)))
        }
        Call::DeleteTopic { topic }
        | Call::DescribeTopic { topic }
        | Call::AddPartitions { topic, .. } => Some((topic, None)),
        Call::Produce { .. }
        | Call::Fetch { .. }
        | Call::Earliest { .. }
        | Call::Latest { .. }
        | Call::Send { .. }
        | Call::Receive { .. }
        | Call::Settle { .. }
        | Call::Publish { .. }
        | Call::StartRedrive { .. }
        | Call::ListRedrives { .. }
        | Call::Bind { .. }
        | Call::Unbind { .. }
        | Call::Subscribe { .. }
        | Call::Follow
        | Call::Unsubscribe { .. }
        | Call::Count { .. }
        | Call::Kafka(_)
        | Call::Amqp(_)
        | Call::Consumer(_)
        | Call::Ledger(_)
        | Call::Compaction(_)
        | Call::Unit(_)
        | Call::Events(_)
        | Call::Schemas(_)
        | Call::Group { .. }
        | Call::DeleteRecords { .. } => None,
    }
}

/// Checks that no two topic names share an id. The linearizability check cannot detect this,
/// because it examines each name separately.
fn check_unique_ids(by_name: &BTreeMap<&str, Vec<&Op>>) -> Result<(), Violation> {
    let mut names: BTreeMap<u64, (&str, &Op)> = BTreeMap::new();
    for (name, op) in by_name.iter().flat_map(|(name, ops)| ops.iter().map(|op| (*name, *op))) {
        let Some((_, OpResponse::Topic { id, .. })) = op.response() else { continue };
        let (first, first_op) = *names.entry(*id).or_insert((name, op));
        if first != name {
            let text = format!("topics {first} and {name} both have id {id}");
            return Err(violation(text, &[first_op, op]));
        }
    }
    Ok(())
}

/// Converts an operation into an entry for the linearizability checker; `None` if it reveals
/// nothing about the topic.
fn entry<'a>(op: &'a Op, all: &[&Op]) -> Option<Entry<TopicOp<'a>>> {
    let (returned, response) = match &op.returned {
        Some((at, Outcome::Ok(response))) => (Some(*at), Some(response)),
        Some((at, Outcome::Rejected(rejection))) => {
            let creates = matches!(op.call, Call::CreateTopic { .. });
            let exists = match (rejection.kind.as_str(), creates) {
                ("EXISTS", true) => true,
                ("NOT_FOUND", false) => false,
                (_, _) => return None,
            };
            let exists_op = TopicOp::Exists { exists };
            return Some(Entry { op: exists_op, invoked: op.invoked, returned: Some(*at) });
        }
        Some((_, Outcome::Unknown(_))) | None => (None, None),
    };
    let topic_op = TopicOp::of(&op.call, response, || has_concurrent_delete(op, all))?;
    Some(Entry { op: topic_op, invoked: op.invoked, returned })
}

/// Whether another deletion of the same topic may have run at the same time as `op`. Both deletions
/// may then report success.
fn has_concurrent_delete(op: &Op, all: &[&Op]) -> bool {
    let end = |op: &Op| op.response().map_or(u64::MAX, |(at, _)| at);
    all.iter().any(|other| {
        matches!(other.call, Call::DeleteTopic { .. })
            && other.id != op.id
            && other.may_take_effect()
            && other.invoked <= end(op)
            && op.invoked <= end(other)
    })
}

fn describe(op: &Op) -> String {
    match &op.returned {
        Some((at, outcome)) => {
            format!("{} ({} to {at} ms) {:?}: {outcome:?}", op.id.0, op.invoked, op.call)
        }
        None => format!("{} ({} ms, no response) {:?}", op.id.0, op.invoked, op.call),
    }
}

fn violation(text: String, ops: &[&Op]) -> Violation {
    Violation {
        check: CATALOG_LINEARIZABLE.name.to_owned(),
        text,
        at: ops.iter().filter_map(|op| op.returned.as_ref().map(|(at, _)| *at)).min(),
        ops: ops.iter().map(|op| op.id).collect(),
        nodes: Vec::new(),
    }
}

#[cfg(test)]
mod tests;
