//! The counts of a queue's messages and consumers: how they are measured, named and transmitted.
//!
//! Listings, descriptions, statistics and metrics all embed [`Counts`]. Three messages have the
//! counts as fields of their own, because their encodings are fixed; only this module copies them.

use kontiki_proto::node::activity_part::Queue as QueueReport;
use kontiki_proto::v1::DescribeQueueResponse;
pub use kontiki_proto::v1::list_queues_response::Counts;
use kontiki_shards::wire::{QueueConsumers, QueueCounts};
use kontiki_state::queue::QueueState;

/// The names of one count of messages.
pub(crate) struct MessageCount {
    /// The name in the output of the command line. Scripts depend on it.
    name: &'static str,
    /// The name of its gauge, without the prefix `kontiki_`.
    pub(crate) metric: &'static str,
    pub(crate) help: &'static str,
    pub(crate) value: fn(&Counts) -> u64,
}

/// Tables list the counts in this order, so a new one goes last.
pub(crate) const MESSAGE_COUNTS: &[MessageCount] = &[
    MessageCount {
        name: "available",
        metric: "broker_queue_available",
        help: "Messages available for delivery, by queue",
        value: |counts| counts.available,
    },
    MessageCount {
        name: "leased",
        metric: "broker_queue_leased",
        help: "Messages leased to consumers, by queue",
        value: |counts| counts.leased,
    },
    MessageCount {
        name: "scheduled",
        metric: "broker_queue_scheduled",
        help: "Scheduled messages, by queue",
        value: |counts| counts.scheduled,
    },
    MessageCount {
        name: "moving",
        metric: "broker_queue_moving",
        help: "Dead letters and redriven messages that have not reached their target, by source \
               queue",
        value: |counts| counts.moving,
    },
    MessageCount {
        name: "held",
        metric: "broker_queue_held",
        help: "Expired messages that a grace period keeps, by queue",
        value: |counts| counts.held,
    },
    MessageCount {
        name: "kept",
        metric: "broker_queue_kept",
        help: "Dead letters that have no target, by queue",
        value: |counts| counts.kept,
    },
];

/// Returns the name and value of each count of messages. The count of consumers is not included.
pub fn named(counts: &Counts) -> Vec<(&'static str, u64)> {
    MESSAGE_COUNTS.iter().map(|count| (count.name, (count.value)(counts))).collect()
}

/// Returns a queue's length: the messages that consumers have yet to process.
pub fn length(counts: Counts) -> u64 {
    counts.available + counts.leased + counts.scheduled
}

/// Counts a queue's messages. The caller adds the consumers, because not all of them are stored.
pub(crate) fn measure(state: &QueueState) -> Counts {
    let unsettled = state.counts();
    Counts {
        available: unsettled.available,
        leased: unsettled.leased,
        scheduled: unsettled.scheduled,
        moving: unsettled.moving,
        held: state.grace.held,
        kept: state.kept.messages,
        consumers: 0,
    }
}

/// Returns a leader's response to another node, with only the counts set.
pub(crate) fn to_peer(counts: Counts) -> QueueCounts {
    QueueCounts {
        available: counts.available,
        leased: counts.leased,
        scheduled: counts.scheduled,
        moving: counts.moving,
        held: (counts.held > 0).then_some(counts.held),
        kept: (counts.kept > 0).then_some(counts.kept),
        consumers: QueueConsumers { count: counts.consumers, ..QueueConsumers::default() },
        ..QueueCounts::default()
    }
}

/// Returns the counts in a leader's response.
pub fn from_peer(peer: &QueueCounts) -> Counts {
    Counts {
        available: peer.available,
        leased: peer.leased,
        scheduled: peer.scheduled,
        moving: peer.moving,
        held: peer.held.unwrap_or(0),
        kept: peer.kept.unwrap_or(0),
        consumers: peer.consumers.count,
    }
}

/// Returns a queue's entry in a node's activity report, with only the counts set.
pub fn to_report(counts: Counts) -> QueueReport {
    QueueReport {
        available: counts.available,
        leased: counts.leased,
        scheduled: counts.scheduled,
        moving: counts.moving,
        held: counts.held,
        kept: counts.kept,
        consumers: counts.consumers,
        ..QueueReport::default()
    }
}

/// Returns the counts in a queue's entry in an activity report.
pub fn from_report(report: &QueueReport) -> Counts {
    Counts {
        available: report.available,
        leased: report.leased,
        scheduled: report.scheduled,
        moving: report.moving,
        held: report.held,
        kept: report.kept,
        consumers: report.consumers,
    }
}

/// Returns a response to `DescribeQueue`, with only the counts set.
pub fn to_response(counts: Counts) -> DescribeQueueResponse {
    DescribeQueueResponse {
        available: counts.available,
        leased: counts.leased,
        scheduled: counts.scheduled,
        moving: counts.moving,
        held: counts.held,
        kept: Some(counts.kept),
        consumers: counts.consumers,
        ..DescribeQueueResponse::default()
    }
}

/// Returns the counts in a response to `DescribeQueue`.
pub fn from_response(response: &DescribeQueueResponse) -> Counts {
    Counts {
        available: response.available,
        leased: response.leased,
        scheduled: response.scheduled,
        moving: response.moving,
        held: response.held,
        kept: response.kept(),
        consumers: response.consumers,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each count has a different value.
    const ALL: Counts = Counts {
        available: 1,
        leased: 2,
        scheduled: 3,
        moving: 4,
        held: 5,
        kept: 6,
        consumers: 99,
    };

    #[test]
    fn each_message_carries_all_counts() {
        assert_eq!(from_peer(&to_peer(ALL)), ALL);
        assert_eq!(from_report(&to_report(ALL)), ALL);
        assert_eq!(from_response(&to_response(ALL)), ALL);
    }

    #[test]
    fn each_count_of_messages_has_the_name_of_its_field() {
        let fields: Vec<_> =
            named(&ALL).iter().map(|(name, value)| format!("{name}: {value}")).collect();
        // `Debug` lists all fields, so this also finds a count that has no row.
        let debug = format!("{ALL:?}").replace(", consumers: 99", "");
        assert_eq!(debug, format!("Counts {{ {} }}", fields.join(", ")));
    }
}
