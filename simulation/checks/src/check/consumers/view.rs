//! Groups the history by connected consumer.

use std::ops::Range;

use crate::check::Evidence;
use crate::check::outages::may_be_lost_from;
use crate::history::{Call, ConsumerCall, Ms, Op, RecordName};

/// A consumer that may have been attached.
pub(super) struct Consumer<'e> {
    pub(super) attach: &'e Op,
    pub(super) queue: &'e str,
    pub(super) node: u32,
    pub(super) is_exclusive: bool,
    /// The time from which the consumer may be lost with its node.
    pub(super) lost_from: Ms,
    /// The period in which the consumer must be attached.
    pub(super) attached: Range<Ms>,
    /// The operations after `attach`.
    calls: Vec<(&'e Op, &'e ConsumerCall)>,
}

impl<'e> Consumer<'e> {
    pub(super) fn find(&self, wanted: &ConsumerCall) -> Option<&'e Op> {
        self.calls.iter().find(|(_, call)| *call == wanted).map(|(op, _)| *op)
    }

    /// Whether the consumer invoked `call` before `op`.
    pub(super) fn did_before(&self, call: &ConsumerCall, op: &Op) -> bool {
        self.find(call).is_some_and(|found| found.id < op.id)
    }

    pub(super) fn deliveries(&self) -> impl Iterator<Item = (&'e Op, RecordName)> {
        self.calls.iter().filter_map(|(op, call)| {
            let ConsumerCall::Deliver(message) = call else { return None };
            Some((*op, *message))
        })
    }

    pub(super) fn label(&self) -> String {
        format!("c{} on n{}", self.attach.client.0, self.node)
    }
}

pub(super) fn calls(evidence: &Evidence) -> impl Iterator<Item = (&Op, &ConsumerCall)> {
    evidence.history.ops.iter().filter_map(|op| {
        let Call::Consumer(call) = &op.call else { return None };
        Some((op, call))
    })
}

pub(super) fn consumers(evidence: &Evidence) -> Vec<Consumer<'_>> {
    let mut all = Vec::new();
    for (op, call) in calls(evidence) {
        if let ConsumerCall::Attach { queue, node, exclusive } = call {
            all.push(Consumer {
                attach: op,
                queue,
                node: *node,
                is_exclusive: *exclusive,
                lost_from: may_be_lost_from(evidence, *node, op.invoked),
                attached: op.returned_at()..0,
                calls: Vec::new(),
            });
        } else if let Some(consumer) = all.iter_mut().rfind(|it| it.attach.client == op.client) {
            let is_confirmed = *call == ConsumerCall::Ping && op.response().is_some();
            if is_confirmed && consumer.find(&ConsumerCall::Cancel).is_none() {
                consumer.attached.end = op.invoked.min(consumer.lost_from);
            }
            consumer.calls.push((op, call));
        }
    }
    all.retain(|consumer| consumer.attach.may_take_effect());
    all
}
