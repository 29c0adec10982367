//! Reconstructs a store's complete log from the final read and the appends in the history.
//!
//! A position without an event is a gap: it belongs to a system event. A gap that no acknowledged
//! deletion explains may or may not be a deletion, so the limited stream has several possible
//! states. The positions that a restore has skipped are no gaps.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use crate::check::{Evidence, Violation};
use crate::history::events::{
    AppendSpec, COUNT_MAX, EventId, EventsCall, EventsResponse, FinalState, LIMITED_STREAM,
    StoredEvent, StreamState,
};
use crate::history::{Call, Ms, Op, OpResponse};

/// Only a restore leads to positions above this one.
const JUMPED_MIN: u64 = 1 << 32;
/// A jump skips the positions up to a multiple of this.
const JUMP_ALIGNMENT: u64 = 1 << 10;

/// The operation that shows a violation, and its description.
pub(super) type Finding<'a> = (&'a Op, String);

/// An operation that succeeded.
#[derive(Clone, Copy)]
pub(super) struct Completed<'a> {
    pub(super) op: &'a Op,
    pub(super) call: &'a EventsCall,
    pub(super) returned: Ms,
    pub(super) response: &'a EventsResponse,
}

/// An append that at least one operation may have stored.
pub(super) struct Append<'a> {
    pub(super) spec: &'a AppendSpec,
    /// The first such operation.
    pub(super) op: &'a Op,
    /// The position of its first event, if it is stored.
    pub(super) first: Option<u64>,
}

/// A possible state of a stream.
#[derive(Clone, Copy)]
pub(super) struct StreamView {
    pub(super) state: StreamState,
    /// Events with a lower revision are hidden.
    pub(super) first_visible: u64,
}

pub(super) struct Log<'a> {
    /// The final read, and its result.
    pub(super) finish: &'a Op,
    pub(super) last: &'a FinalState,
    pub(super) completed: Vec<Completed<'a>>,
    /// By number.
    pub(super) appends: BTreeMap<u64, Append<'a>>,
    /// By position, with the revisions that follow from their order.
    pub(super) events: BTreeMap<u64, StoredEvent>,
    /// The positions of acknowledged deletions.
    deletions: BTreeSet<u64>,
    gaps: BTreeSet<u64>,
    /// The gaps, and the position after the last known one before a jump. Nothing shows whether
    /// the backup ended with a deletion there.
    possible_gaps: BTreeSet<u64>,
    /// The time of a restore, and [`Evidence::old_head`].
    old_head: (Ms, u64),
}

/// Runs the check with this name, if the history has a final read.
pub(super) fn verify(
    evidence: &Evidence,
    name: &str,
    check: for<'a> fn(&Log<'a>) -> Result<(), Finding<'a>>,
) -> Result<(), Violation> {
    let Some(log) = Log::new(evidence) else { return Ok(()) };
    check(&log).map_err(|finding| violation(name, finding))
}

pub(super) fn violation(name: &str, (op, text): Finding<'_>) -> Violation {
    let at = op.returned.as_ref().map(|(at, _)| *at);
    Violation { check: name.to_owned(), text, at, ops: vec![op.id], nodes: Vec::new() }
}

fn completed(op: &Op) -> Option<Completed<'_>> {
    let Call::Events(call) = &op.call else { return None };
    let (returned, OpResponse::Events(response)) = op.response()? else { return None };
    Some(Completed { op, call, returned, response })
}

/// Returns the highest position in the responses to these operations, or 0.
pub(in crate::check) fn highest_position<'a>(ops: impl Iterator<Item = &'a Op>) -> u64 {
    ops.filter_map(completed).filter_map(|it| it.position()).max().unwrap_or(0)
}

impl Completed<'_> {
    /// Returns the highest position that the response reports.
    fn position(&self) -> Option<u64> {
        match self.response {
            EventsResponse::Appended { position, .. }
            | EventsResponse::Deleted(position)
            | EventsResponse::Page { head: position, .. } => Some(*position),
            EventsResponse::Followed { events, .. } => events.last().map(|event| event.position),
            EventsResponse::Duplicate
            | EventsResponse::Conflicts { .. }
            | EventsResponse::Count(_)
            | EventsResponse::Finished(_) => None,
        }
    }
}

/// Returns the gaps up to `head`, and the position after the last `known` one before a jump.
fn find_gaps(
    events: &BTreeMap<u64, StoredEvent>,
    known: &BTreeSet<u64>,
    head: u64,
) -> (BTreeSet<u64>, Option<u64>) {
    let is_gap = |position: &u64| !events.contains_key(position);
    if head < JUMPED_MIN {
        return ((1..=head).filter(is_gap).collect(), None);
    }
    let before = known.range(..JUMPED_MIN).next_back().copied().unwrap_or(0);
    let after = known.range(JUMPED_MIN..).next().copied().unwrap_or(head).min(head);
    let skipped_to = (after - 1) / JUMP_ALIGNMENT * JUMP_ALIGNMENT;
    ((1..=before).chain(skipped_to + 1..=head).filter(is_gap).collect(), Some(before + 1))
}

fn possible_appends(ops: &[Op]) -> BTreeMap<u64, Append<'_>> {
    let mut appends = BTreeMap::new();
    for op in ops.iter().filter(|op| op.may_take_effect()) {
        let response = completed(op).map(|it| it.response);
        if let Call::Events(EventsCall::Append(spec)) = &op.call
            && !matches!(response, Some(EventsResponse::Conflicts { is_final: true, .. }))
        {
            appends.entry(spec.number).or_insert(Append { spec, op, first: None });
        }
    }
    appends
}

/// Finds the first event of each append, and returns all events of those appends.
fn place(
    appends: &mut BTreeMap<u64, Append<'_>>,
    found: &[StoredEvent],
) -> BTreeMap<u64, StoredEvent> {
    let (mut events, mut counts) = (BTreeMap::new(), BTreeMap::new());
    for event in found {
        let Some(EventId { append: number, index: 0 }) = event.id else { continue };
        let Some(append) = appends.get_mut(&number).filter(|it| it.first.is_none()) else {
            continue;
        };
        append.first = Some(event.position);
        let contents = append.spec.events.iter().cloned().enumerate();
        for (position, (index, (stream, tag))) in (event.position..).zip(contents) {
            let count = counts.entry(stream.clone()).or_insert(0);
            let id = Some(EventId { append: number, index });
            events.insert(position, StoredEvent { id, stream, tag, revision: *count, position });
            *count += 1;
        }
    }
    events
}

impl<'a> Log<'a> {
    fn new(evidence: &'a Evidence) -> Option<Self> {
        let completed: Vec<_> = evidence.history.ops.iter().filter_map(completed).collect();
        let (finish, last) = completed.iter().find_map(|it| {
            let EventsResponse::Finished(last) = it.response else { return None };
            Some((it.op, &**last))
        })?;
        let mut appends = possible_appends(&evidence.history.ops);
        let events = place(&mut appends, &last.events);
        let deletions = completed.iter().filter_map(|it| {
            let EventsResponse::Deleted(position) = it.response else { return None };
            Some(*position)
        });
        let deletions: BTreeSet<u64> = deletions.collect();
        let known = events.keys().chain(&deletions).copied().collect();
        let (gaps, unknown) = find_gaps(&events, &known, last.head);
        let possible_gaps = gaps.iter().copied().chain(unknown).collect();
        let old_head = (evidence.restore.map_or(0, |it| it.replaced_at), evidence.old_head);
        Some(Self {
            finish,
            last,
            completed,
            appends,
            events,
            deletions,
            gaps,
            possible_gaps,
            old_head,
        })
    }

    /// Returns the stored appends, each with the position of its first event.
    pub(super) fn stored(&self) -> impl Iterator<Item = (&Append<'a>, u64)> {
        self.appends.values().filter_map(|append| Some((append, append.first?)))
    }

    pub(super) fn is_gap(&self, position: u64) -> bool {
        self.gaps.contains(&position)
    }

    /// Returns the first of `heads`, and each later one at which the store may have changed.
    pub(super) fn changes(&self, heads: RangeInclusive<u64>) -> impl Iterator<Item = u64> {
        let positions = self.events.keys().chain(&self.possible_gaps).copied();
        std::iter::once(*heads.start()).chain(positions).filter(move |it| heads.contains(it))
    }

    /// Returns a stream as it was when the store ended at `head`: first with the acknowledged
    /// deletions only, then as if every possible gap were a deletion, then every certain one.
    pub(super) fn stream(&self, stream: &str, head: u64) -> [StreamView; 3] {
        let last_up_to = |position: u64| {
            let mut events = self.events.range(..=position).map(|(_, event)| event);
            let last = events.rfind(|event| event.stream == stream);
            last.map_or((0, 0), |event| (event.revision + 1, event.position))
        };
        let (count, position) = last_up_to(head);
        [&self.deletions, &self.possible_gaps, &self.gaps].map(|deletions| {
            let mut first_visible = 0;
            if stream == LIMITED_STREAM {
                let deleted = deletions.range(..=head).next_back().map(|at| last_up_to(*at).0);
                first_visible = deleted.unwrap_or(0).max(count.saturating_sub(COUNT_MAX));
            }
            let state = StreamState { exists: first_visible < count, count, position };
            StreamView { state, first_visible }
        })
    }

    /// Whether an event may have been hidden when the store ended at `head`.
    pub(super) fn may_hide(&self, event: &StoredEvent, head: u64) -> bool {
        event.stream == LIMITED_STREAM
            && event.revision < self.stream(LIMITED_STREAM, head)[1].first_visible
    }

    /// Returns the highest position that any client had observed before `time`.
    pub(super) fn head_min(&self, time: Ms) -> u64 {
        let earlier = self.completed.iter().filter(|it| it.returned < time);
        earlier.filter_map(Completed::position).max().unwrap_or(0)
    }

    /// Like [`head_min`](Self::head_min), with the events that a restore has lost before `time`.
    pub(super) fn observed(&self, time: Ms) -> u64 {
        let (replaced_at, old_head) = self.old_head;
        self.head_min(time).max(if time > replaced_at { old_head } else { 0 })
    }

    /// Returns the highest position that the store can have had at `time`.
    pub(super) fn head_max(&self, time: Ms) -> u64 {
        let later = self.stored().filter(|(append, _)| append.op.invoked > time);
        later.map(|(_, first)| first.saturating_sub(1)).min().unwrap_or(self.last.head)
    }
}
