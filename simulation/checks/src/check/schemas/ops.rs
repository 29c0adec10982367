//! Selects the workload's operations from a history, and builds violations.

use crate::check::{Check, Evidence, Violation};
use crate::history::schemas::{SchemasCall, SchemasResponse};
use crate::history::{Call, Op, OpResponse};

/// An operation, its call, and its response if it succeeded.
pub(super) type Entry<'a> = (&'a Op, &'a SchemasCall, Option<&'a SchemasResponse>);

pub(super) fn entries(evidence: &Evidence) -> impl Iterator<Item = Entry<'_>> {
    evidence.history.ops.iter().filter_map(|op| match (&op.call, op.response()) {
        (Call::Schemas(call), Some((_, OpResponse::Schemas(response)))) => {
            Some((op, call, Some(response)))
        }
        (Call::Schemas(call), _) => Some((op, call, None)),
        _ => None,
    })
}

/// Returns a violation that the last of `ops` made visible.
pub(super) fn violation(check: &Check, ops: &[&Op], text: String) -> Violation {
    let at = ops.last().and_then(|op| op.returned.as_ref()).map(|(at, _)| *at);
    let ops = ops.iter().map(|op| op.id).collect();
    Violation { check: check.name.to_owned(), text, at, ops, nodes: Vec::new() }
}
