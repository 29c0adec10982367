//! Audit logging of session calls. The table of [`Verb`]s declares which of them make changes.
//!
//! Every session method that checks a permission reports its result through a [`Call`]. A request
//! that changes something is logged exactly once with its outcome, even if it is rejected or its
//! client disconnects. Other requests are logged only when denied.

use std::collections::BTreeMap;

use kontiki_access::{AuditEvent, Kind, Right};
use kontiki_base::{Error, Kind as ErrorKind};

use super::Session;
use super::caller::{Caller, ItemResults, first_failure};
use crate::counters::Verb;

/// A request in progress. [`finish`](Self::finish) counts it in the metrics and writes its audit
/// entries.
#[must_use = "the outcome of a call is counted and audited"]
pub(super) struct Call<'a> {
    caller: &'a Caller,
    verb: Verb,
    /// Audit entries that are not written yet.
    entries: Vec<AuditEntry>,
}

struct AuditEntry {
    kind: &'static str,
    name: String,
    detail: String,
}

impl<'a> Call<'a> {
    /// Starts a call on one object. `detail` describes the change, without secrets.
    pub(super) fn new(
        caller: &'a Caller,
        verb: Verb,
        name: &str,
        detail: impl FnOnce() -> String,
    ) -> Self {
        let mut call = Self { caller, verb, entries: Vec::new() };
        if let Some(kind) = verb.changed_kind() {
            call.add(kind, name, detail);
        }
        call
    }

    /// Starts a call that changes several objects, with one audit entry per (name, detail) pair.
    pub(super) fn for_objects<'n>(
        caller: &'a Caller,
        verb: Verb,
        objects: impl Iterator<Item = (&'n str, String)>,
    ) -> Self {
        let mut call = Self { caller, verb, entries: Vec::new() };
        let kind = verb.changed_kind().expect("only verbs that make changes use this");
        objects.for_each(|(name, detail)| call.add(kind, name, || detail));
        call
    }

    /// Adds an audit entry to a request that is usually not audited, because this time it changes
    /// something.
    pub(super) fn add(&mut self, kind: &'static str, name: &str, detail: impl FnOnce() -> String) {
        if self.caller.auth.is_audited() {
            self.entries.push(AuditEntry { kind, name: name.to_owned(), detail: detail() });
        }
    }

    /// Sets the object name in the call's audit entries, for a name that the cluster generated.
    pub(super) fn set_name(&mut self, name: impl ToString) {
        self.entries.iter_mut().for_each(|entry| entry.name = name.to_string());
    }

    /// Sets the detail text of the request's audit entries. Use it for details that are known only
    /// once the request has run.
    pub(super) fn set_detail(&mut self, detail: &str) {
        self.entries.iter_mut().for_each(|entry| detail.clone_into(&mut entry.detail));
    }

    /// Returns `self` if `checked` is `Ok`. Otherwise records the request as rejected in the
    /// metrics and the audit log, and returns the error.
    pub(super) fn ensure(mut self, checked: Result<(), Error>) -> Result<Self, Error> {
        let Err(error) = checked else { return Ok(self) };
        self.write(|_| (false, Some(&error)));
        self.caller.record_outcome(self.verb, Some(&error));
        Err(error)
    }

    /// Records the call in the metrics and the audit log, and returns `result` unchanged.
    pub(super) fn finish<T>(mut self, result: Result<T, Error>) -> Result<T, Error> {
        let failure = result.as_ref().err();
        self.write(|_| audit_outcome(failure));
        self.caller.record_outcome(self.verb, failure);
        result
    }

    /// Like [`finish`](Self::finish), with a result for each item of the request.
    pub(super) fn finish_all<T>(mut self, results: ItemResults<T>) -> ItemResults<T> {
        let (failure, count) = (first_failure(&results), self.entries.len());
        self.write(|index| match &results {
            Ok(each) if each.len() == count => audit_outcome(each[index].as_ref().err()),
            Ok(_) | Err(_) => audit_outcome(failure),
        });
        self.caller.record_outcome(self.verb, failure);
        results
    }

    /// Writes the request's audit entries. For each entry's index, `outcome` returns whether it was
    /// allowed, and its error if any.
    fn write<'e>(&mut self, outcome: impl Fn(usize) -> (bool, Option<&'e Error>)) {
        for (index, mut entry) in self.entries.drain(..).enumerate() {
            let (allowed, failure) = outcome(index);
            // Add the error text of a denial: it names the missing permission, which may concern
            // another object.
            if let Some(error) = failure.filter(|error| error.kind == ErrorKind::Denied) {
                let separator = if entry.detail.is_empty() { "" } else { "; " };
                entry.detail = format!("{}{separator}{}", error.detail, entry.detail);
            }
            let outcome = failure.map_or("ok", |error| error.kind.name());
            let object = (entry.kind, entry.name.as_str());
            self.caller.audit(self.verb.name(), object, allowed, outcome, &entry.detail);
        }
    }
}

fn audit_outcome(failure: Option<&Error>) -> (bool, Option<&Error>) {
    (failure.is_none_or(|error| error.kind != ErrorKind::Denied), failure)
}

impl Drop for Call<'_> {
    /// Logs an unfinished call with an unknown outcome: the client canceled, but its proposal may
    /// still be applied.
    fn drop(&mut self) {
        for AuditEntry { kind, name, detail } in &self.entries {
            let outcome = ErrorKind::Unknown.name();
            self.caller.audit(self.verb.name(), (kind, name), true, outcome, detail);
        }
    }
}

impl Caller {
    /// Writes an audit entry for a denial that happens outside of a [`Call`].
    pub(super) fn audit_denial(&self, verb: &str, kind: &str, name: &str) {
        self.audit(verb, (kind, name), false, ErrorKind::Denied.name(), "");
    }

    fn audit(&self, verb: &str, object: (&str, &str), allowed: bool, outcome: &str, detail: &str) {
        let thing = match object {
            (kind @ ("cluster" | "access"), _) => (kind, kind),
            named => named,
        };
        let (principal, from) = (self.client.principal(), self.client.from());
        let protocol = self.protocol.name();
        self.auth.audit(&AuditEvent {
            who: principal,
            from,
            protocol,
            verb,
            resource: thing,
            allowed,
            outcome,
            detail,
        });
    }
}

/// Lets a protocol gateway check permissions and write audit entries for operations that it handles
/// itself. `verb` is the operation name to log.
impl Session {
    /// Checks a permission, and audits a denial.
    pub fn authorize(&self, verb: &str, right: Right, kind: Kind, name: &str) -> Result<(), Error> {
        self.caller.authorize(verb, right, kind, name)
    }

    /// Audits a denial whose reason is not a missing permission.
    pub fn audit_denial(&self, verb: &str, kind: &str, name: &str) {
        self.caller.audit_denial(verb, kind, name);
    }

    /// Writes an audit entry for a change that a protocol gateway made to its own state.
    pub fn audit_change(&self, verb: &str, kind: &str, name: &str) {
        if self.caller.auth.is_audited() {
            self.caller.audit(verb, (kind, name), true, "ok", "");
        }
    }
}

/// Formats the audit detail of a call that sets and resets settings.
pub(super) fn settings(
    set: &BTreeMap<String, String>,
    reset: &[String],
    validate_only: bool,
) -> String {
    // Put the long `label.*` settings last, so that truncating the audit entry cuts them first.
    let (labels, others): (Vec<_>, Vec<_>) = set.iter().partition(|it| it.0.starts_with("label."));
    let pair = |(name, value): (&String, &String)| format!("{name:?}={value:?}");
    let mut parts = Vec::from_iter(validate_only.then(|| "validate_only".to_owned()));
    parts.extend(others.into_iter().map(pair));
    parts.extend(reset.iter().map(|name| format!("{name:?}=default")));
    parts.extend(labels.into_iter().map(pair));
    parts.join(" ")
}
