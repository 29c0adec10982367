//! Selects the events to show in a failure report: the operations that violated a check, and the
//! last preceding events on the affected nodes.

use std::collections::BTreeSet;

use kontiki_checks::check::{ReplicaEvent, Violation};
use kontiki_checks::history::OpId;

use super::details::Details;
use crate::report::trace::{Event, TimedEvent};

/// Maximum number of events in a report.
pub const SHOWN_MAX: usize = 40;
/// Maximum number of operation events in a report.
const OP_EVENTS_MAX: usize = 16;

/// Returns the events to show, in chronological order.
pub fn select_events<'a>(
    details: &'a Details,
    violation: Option<&Violation>,
) -> Vec<&'a TimedEvent> {
    let all = merged_events(details);
    let until = violation.and_then(|violation| violation.at).unwrap_or(u64::MAX);
    let mut chosen: BTreeSet<usize> = BTreeSet::new();
    if let Some(violation) = violation {
        let op_event_index = |(index, timed): (usize, &&TimedEvent)| {
            op_of(&timed.event).is_some_and(|op| violation.ops.contains(&op)).then_some(index)
        };
        chosen.extend(all.iter().enumerate().filter_map(op_event_index).take(OP_EVENTS_MAX));
    }
    let nodes: &[u32] = violation.map_or(&[], |violation| &violation.nodes);
    for (index, timed) in all.iter().enumerate().rev() {
        if chosen.len() == SHOWN_MAX {
            break;
        }
        if timed.at <= until && is_relevant(&timed.event, nodes) {
            chosen.insert(index);
        }
    }
    chosen.into_iter().map(|index| all[index]).collect()
}

/// Returns all events that a report can use, in order: older events that were kept for the
/// timeline, then the full list of recent events.
fn merged_events(details: &Details) -> Vec<&TimedEvent> {
    let begin = details.events.first().map_or(u64::MAX, |timed| timed.at);
    let before = details.shown.iter().filter(|timed| timed.at < begin);
    before.chain(&details.events).collect()
}

fn op_of(event: &Event) -> Option<OpId> {
    match event {
        Event::Invoke { op, .. } | Event::Return { op, .. } => Some(*op),
        Event::Message { .. } | Event::Probe(_) | Event::Fault { .. } | Event::Log { .. } => None,
    }
}

/// Whether an event is relevant to `nodes`. An empty list means all nodes.
fn is_relevant(event: &Event, nodes: &[u32]) -> bool {
    match event {
        Event::Fault { .. } => true,
        Event::Probe(probe) => {
            let is_rare = !matches!(probe.deed, ReplicaEvent::Applied { .. });
            is_rare && (nodes.is_empty() || nodes.contains(&probe.node))
        }
        Event::Log { node, .. } => {
            nodes.is_empty() || nodes.iter().any(|number| *node == format!("n{number}"))
        }
        // Omit network messages, which are too numerous. The relevant client operations are
        // selected separately.
        Event::Message { .. } | Event::Invoke { .. } | Event::Return { .. } => false,
    }
}

#[cfg(test)]
mod tests {
    use kontiki_checks::history::Outcome;

    use super::*;

    fn fault(at: u64) -> TimedEvent {
        let (name, detail) = ("crash".to_owned(), "n1".to_owned());
        TimedEvent { at, event: Event::Fault { number: None, name, detail } }
    }

    fn log(at: u64, node: &str) -> TimedEvent {
        TimedEvent { at, event: Event::Log { node: node.to_owned(), text: at.to_string() } }
    }

    fn end(at: u64, op: u64) -> TimedEvent {
        let outcome = Outcome::Unknown("gone".to_owned());
        TimedEvent { at, event: Event::Return { op: OpId(op), outcome } }
    }

    fn violation() -> Violation {
        Violation {
            check: "x".to_owned(),
            text: String::new(),
            at: Some(600),
            ops: vec![OpId(4)],
            nodes: vec![2],
        }
    }

    #[test]
    fn events_of_the_operations_and_nodes_involved_are_selected() {
        let shown = vec![end(1, 4), end(2, 5), fault(3), fault(500)];
        let events = vec![log(500, "n2"), log(510, "n1"), fault(520), end(700, 4), log(710, "n2")];
        let details = Details { events, shown };
        let chosen: Vec<u64> =
            select_events(&details, Some(&violation())).iter().map(|timed| timed.at).collect();
        assert_eq!(chosen, [1, 3, 500, 520, 700]);
    }

    #[test]
    fn only_the_most_recent_events_are_selected() {
        let details = Details { events: (0..500).map(fault).collect(), shown: Vec::new() };
        let chosen = select_events(&details, None);
        assert_eq!(chosen.len(), SHOWN_MAX);
        assert_eq!(chosen.last().map(|timed| timed.at), Some(499));
    }
}
