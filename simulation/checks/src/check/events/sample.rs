//! A test fixture that builds an event store and its history from sequential operations.

use std::collections::BTreeMap;

use crate::check::{Check, Evidence, Violation};
use crate::history::events::{
    AppendSpec, Conflict, EventId, EventsCall, EventsResponse, Expected, FinalState, StoredEvent,
};
use crate::history::{Call, ClientId, Op, OpId, OpRejection, OpResponse, Outcome};

pub(super) const UNKNOWN: Outcome = Outcome::Unknown(String::new());
pub(super) const REJECTED: Outcome =
    Outcome::Rejected(OpRejection { kind: String::new(), text: String::new() });

pub(super) fn ok(response: EventsResponse) -> Outcome {
    Outcome::Ok(OpResponse::Events(response))
}

pub(super) fn appended(position: u64, revisions: &[(&str, u64)]) -> Outcome {
    let revisions = revisions.iter().map(|&(stream, last)| (stream.to_owned(), last)).collect();
    ok(EventsResponse::Appended { position, revisions, is_duplicate: true })
}

pub(super) fn conflicts(conflicts: &[Conflict], is_final: bool) -> Outcome {
    ok(EventsResponse::Conflicts { conflicts: conflicts.to_vec(), is_final })
}

/// Returns an append with one event for each entry of `streams`.
pub(super) fn spec(number: u64, streams: &[&str]) -> AppendSpec {
    let events = streams.iter().map(|&stream| (stream.to_owned(), None)).collect();
    AppendSpec { number, events, ..AppendSpec::default() }
}

/// Returns an append to stream `a` with a condition on `stream`.
pub(super) fn expecting(number: u64, stream: &str, expected: Expected) -> AppendSpec {
    AppendSpec { conditions: [(stream.to_owned(), expected)].into(), ..spec(number, &["a"]) }
}

/// Returns an append to stream `a` with the tag `t`, and a condition on that tag.
pub(super) fn tagged(number: u64, after: u64) -> AppendSpec {
    let events = vec![("a".to_owned(), Some("t".to_owned()))];
    AppendSpec { events, tag_condition: Some(("t".to_owned(), after)), ..spec(number, &[]) }
}

#[derive(Clone, Default)]
pub(super) struct Sample {
    pub(super) evidence: Evidence,
    /// The result of the final read.
    pub(super) last: FinalState,
    counts: BTreeMap<String, u64>,
}

impl Sample {
    pub(super) fn op(&mut self, call: EventsCall, outcome: Outcome) -> &mut Self {
        let ops = &mut self.evidence.history.ops;
        let id = OpId(ops.len() as u64);
        let (invoked, returned) = (id.0 * 10, Some((id.0 * 10 + 5, outcome)));
        ops.push(Op { id, client: ClientId(1), call: Call::Events(call), invoked, returned });
        self
    }

    /// Adds an append to the history, but not to the store.
    pub(super) fn attempt(&mut self, spec: AppendSpec, outcome: Outcome) -> &mut Self {
        self.op(EventsCall::Append(spec), outcome)
    }

    /// Adds an append to the store, but not to the history.
    pub(super) fn store(&mut self, spec: &AppendSpec) -> &mut Self {
        for (index, (stream, tag)) in spec.events.iter().cloned().enumerate() {
            let count = self.counts.entry(stream.clone()).or_default();
            let (revision, position) = (*count, self.last.head + 1);
            (*count, self.last.head) = (revision + 1, position);
            let id = Some(EventId { append: spec.number, index });
            self.last.events.push(StoredEvent { id, stream, tag, revision, position });
        }
        self
    }

    /// Stores and acknowledges an append.
    pub(super) fn append(&mut self, spec: AppendSpec) -> &mut Self {
        self.store(&spec);
        let last = spec.events.iter().map(|(stream, _)| (stream.clone(), self.counts[stream] - 1));
        let (position, revisions) = (self.last.head, last.collect());
        self.attempt(
            spec,
            ok(EventsResponse::Appended { position, revisions, is_duplicate: false }),
        )
    }

    /// Stores and acknowledges a deletion.
    pub(super) fn delete(&mut self) -> &mut Self {
        self.last.head += 1;
        let response = EventsResponse::Deleted(self.last.head);
        self.op(EventsCall::Delete, ok(response))
    }

    pub(super) fn events_at(&self, positions: &[u64]) -> Vec<StoredEvent> {
        let find = |at: &u64| {
            self.last
                .events
                .iter()
                .find(|event| event.position == *at)
                .expect("the position is stored")
        };
        positions.iter().map(find).cloned().collect()
    }

    fn run(&self, check: &Check) -> Result<(), Violation> {
        let response = EventsResponse::Finished(Box::new(self.last.clone()));
        let mut finished = self.clone();
        finished.op(EventsCall::Finish, ok(response));
        (check.run)(&finished.evidence)
    }

    /// Also checks the history without its final read, like that of a cluster before a restore.
    #[track_caller]
    pub(super) fn passes(&self, check: &Check) {
        assert_eq!(self.run(check), Ok(()));
        assert_eq!((check.run)(&self.evidence), Ok(()));
    }

    #[track_caller]
    pub(super) fn fails(&self, check: &Check, expected: &str) {
        let violation = self.run(check).expect_err("the check must fail");
        assert_eq!(violation.check, check.name);
        assert!(violation.text.contains(expected), "{}", violation.text);
    }
}
