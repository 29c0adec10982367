//! Converts a message that a shard has found to the form that clients get.

use kontiki_proto::v1;
use kontiki_state::queue::tracking::{Step, StepKind};

use crate::wire::{FoundMessage, MessageState};

pub(crate) fn message(queue: &str, id: &str, found: FoundMessage) -> v1::TrackedMessage {
    let state = match found.state {
        MessageState::Available => v1::MessageState::Available,
        MessageState::Scheduled => v1::MessageState::Scheduled,
        MessageState::Leased => v1::MessageState::Leased,
        MessageState::Moving => v1::MessageState::Moving,
        MessageState::Kept => v1::MessageState::Kept,
        MessageState::Removed => v1::MessageState::Removed,
    };
    v1::TrackedMessage {
        queue: queue.to_owned(),
        message_id: id.to_owned(),
        state: state.into(),
        tracked: found.is_tracked,
        steps: found.steps.into_iter().map(step).collect(),
        steps_omitted: found.steps_omitted,
    }
}

fn step(Step { at_ms, kind, consumer, reason, error, other_queue }: Step) -> v1::MessageStep {
    let kind = match kind {
        StepKind::Stored => v1::StepKind::Stored,
        StepKind::Delivered => v1::StepKind::Delivered,
        StepKind::Released => v1::StepKind::Released,
        StepKind::Failed => v1::StepKind::Failed,
        StepKind::LeaseExpired => v1::StepKind::LeaseExpired,
        StepKind::Rejected => v1::StepKind::Rejected,
        StepKind::Acknowledged => v1::StepKind::Acknowledged,
        StepKind::DeadLettered => v1::StepKind::DeadLettered,
        StepKind::Redriven => v1::StepKind::Redriven,
        StepKind::Dropped => v1::StepKind::Dropped,
        StepKind::Purged => v1::StepKind::Purged,
    };
    v1::MessageStep { time_ms: at_ms, kind: kind.into(), consumer, reason, error, other_queue }
}
