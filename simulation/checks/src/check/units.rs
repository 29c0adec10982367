//! The units of work of a history: what their clients were told, and what was read.

use std::collections::{BTreeMap, BTreeSet};

use super::{Check, Evidence, Violation};
use crate::history::{
    Call, Ms, Op, OpResponse, PartitionName, UnitCall, UnitRecord, UnitResponse, UnitSpec,
};

/// A unit that a client tried to commit or prepare.
pub(super) struct Unit<'e> {
    pub(super) op: &'e Op,
    pub(super) spec: &'e UnitSpec,
    /// The earliest time at which the unit can have committed; `None` if it must not commit.
    pub(super) may_commit_from: Option<Ms>,
    /// The first response that reported the unit as committed, and its time.
    pub(super) acknowledged: Option<(Ms, &'e Op)>,
}

/// A successful read of a whole partition or queue.
#[derive(Clone, Copy)]
pub(super) struct Read<'e> {
    pub(super) op: &'e Op,
    pub(super) returned: Ms,
    pub(super) at: &'e PartitionName,
    pub(super) records: &'e [UnitRecord],
}

/// All units and reads of a run.
#[derive(Default)]
pub(super) struct Units<'e> {
    pub(super) all: Vec<Unit<'e>>,
    pub(super) reads: Vec<Read<'e>>,
    /// The final reads. There are none if the cluster did not recover.
    pub(super) finals: BTreeMap<&'e PartitionName, Read<'e>>,
    /// The records that any read returned.
    seen: BTreeSet<(&'e PartitionName, UnitRecord)>,
}

/// Returns the operations of the unit workloads, in invocation order.
pub(super) fn calls(evidence: &Evidence) -> impl Iterator<Item = (&Op, &UnitCall)> {
    evidence.history.ops.iter().filter_map(|op| {
        let Call::Unit(call) = &op.call else { return None };
        Some((op, call))
    })
}

/// Returns the response to an operation of the unit workloads, and its time.
pub(super) fn response(op: &Op) -> Option<(Ms, &UnitResponse)> {
    let (at, OpResponse::Unit(response)) = op.response()? else { return None };
    Some((at, response))
}

/// Returns a violation that became visible when the last of `ops` returned.
pub(super) fn violation(check: &Check, text: String, ops: &[&Op]) -> Violation {
    Violation {
        check: check.name.to_owned(),
        text,
        at: ops.iter().filter_map(|op| Some(op.returned.as_ref()?.0)).max(),
        ops: ops.iter().map(|op| op.id).collect(),
        nodes: Vec::new(),
    }
}

impl<'e> Units<'e> {
    pub(super) fn of(evidence: &'e Evidence) -> Self {
        let mut units = Self::default();
        for (op, call) in calls(evidence) {
            match call {
                UnitCall::Commit(spec) => units.all.push(Unit::committed(op, spec)),
                UnitCall::Prepare(spec) => units.all.push(Unit::prepared(evidence, op, spec)),
                UnitCall::Read { at, is_final } => units.add_read(op, at, *is_final),
                UnitCall::Decide { .. } | UnitCall::Process(_) | UnitCall::Drain => {}
            }
        }
        for (op, _) in calls(evidence) {
            if let Some((at, UnitResponse::Duplicate(Some(name)))) = response(op)
                && let Some(unit) = units.all.iter_mut().find(|unit| unit.spec.name == *name)
            {
                unit.acknowledge(at, op);
            }
        }
        units
    }

    fn add_read(&mut self, op: &'e Op, at: &'e PartitionName, is_final: bool) {
        let Some((returned, UnitResponse::Records(records))) = response(op) else { return };
        let read = Read { op, returned, at, records };
        self.seen.extend(records.iter().map(|record| (at, *record)));
        self.reads.push(read);
        if is_final {
            self.finals.insert(at, read);
        }
    }

    /// Whether any read returned one of the unit's records.
    pub(super) fn is_visible(&self, unit: &Unit<'e>) -> bool {
        unit.spec.writes.iter().any(|(at, record)| self.seen.contains(&(at, *record)))
    }
}

impl<'e> Unit<'e> {
    fn committed(op: &'e Op, spec: &'e UnitSpec) -> Self {
        let may_commit = op.may_take_effect() && !spec.is_unsatisfiable;
        let may_commit_from = may_commit.then_some(op.invoked);
        let mut unit = Self { op, spec, may_commit_from, acknowledged: None };
        if let Some((at, UnitResponse::Committed(_))) = response(op) {
            unit.acknowledge(at, op);
        }
        unit
    }

    fn prepared(evidence: &'e Evidence, op: &'e Op, spec: &'e UnitSpec) -> Self {
        let decisions = calls(evidence).filter_map(|(op, call)| {
            let UnitCall::Decide { id, key, commit } = call else { return None };
            (spec.key.as_ref() == Some(key)).then_some((op, id, *commit))
        });
        let (commits, aborts): (Vec<_>, Vec<_>) = decisions.partition(|(_, _, commit)| *commit);
        let mut unit = Self { op, spec, may_commit_from: None, acknowledged: None };
        for (decide, id, _) in commits {
            // The client library retries a prepare whose transaction was aborted, with a new id.
            let is_aborted = aborts.iter().any(|(op, it, _)| *it == id && op.response().is_some());
            if op.may_take_effect() && decide.may_take_effect() && !is_aborted {
                unit.may_commit_from.get_or_insert(decide.invoked);
            }
            if let Some((at, _)) = decide.response() {
                unit.acknowledge(at, decide);
            }
        }
        unit
    }

    fn acknowledge(&mut self, at: Ms, by: &'e Op) {
        if self.acknowledged.is_none_or(|(first, _)| at < first) {
            self.acknowledged = Some((at, by));
        }
    }
}
