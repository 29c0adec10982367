//! The events shown in a failure report or timeline.

use serde::{Deserialize, Serialize};

use crate::report::trace::{TimedEvent, Trace};

/// The events of a simulation run that are kept for its report.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Details {
    /// The most recent events, of all kinds.
    pub events: Vec<TimedEvent>,
    /// The events of the whole run that a timeline shows: faults, client operations and replica
    /// events, but not applied log entries.
    pub shown: Vec<TimedEvent>,
}

impl Details {
    /// Copies the events that a report needs from a simulation's trace.
    pub fn of(trace: &Trace) -> Self {
        Self { events: trace.last(), shown: trace.shown() }
    }
}

#[cfg(test)]
mod tests {
    use kontiki_checks::check::{Probe, ReplicaEvent};
    use kontiki_checks::history::{Call, ClientId, OpId, OpResponse, Outcome, PartitionName};

    use super::*;
    use crate::report::trace::Event;

    #[test]
    fn every_kind_of_event_round_trips_through_json() {
        let deed = ReplicaEvent::Leads { term: u64::MAX };
        let at = PartitionName { topic: "t".to_owned(), partition: 1 };
        let text = || "n1".to_owned();
        let events = [
            Event::Message { from: text().into(), to: text().into(), bytes: 3, crc: 4 },
            Event::Probe(Probe { at: 77, node: 1, shard: 2, replica: 3, deed }),
            Event::Fault { number: Some(3), name: text(), detail: text() },
            Event::Fault { number: None, name: text(), detail: text() },
            Event::Invoke { op: OpId(1), client: ClientId(2), call: Call::Fetch { at, from: 5 } },
            Event::Return { op: OpId(1), outcome: Outcome::Ok(OpResponse::Done) },
            Event::Return { op: OpId(1), outcome: Outcome::Ok(OpResponse::Offset(u64::MAX)) },
            Event::Log { node: text(), text: text() },
        ];
        let events: Vec<TimedEvent> = events.map(|event| TimedEvent { at: 77, event }).into();
        let details = Details { shown: events.clone(), events };
        let json = serde_json::to_string(&details).expect("events are serializable");
        let read: Details = serde_json::from_str(&json).expect("the JSON was just serialized");
        assert_eq!(read, details);
    }
}
