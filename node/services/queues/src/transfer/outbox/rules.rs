//! The dead-letter rules of queues that were declared over AMQP. They follow RabbitMQ where the
//! native rules differ, and the gateway selects them with labels.

pub use kontiki_base::dead_letter_targets::EMPTY_KEY_LABEL;
use kontiki_state::queue::QueueSettings;

use crate::messages::path::Path;

/// The label of a queue that keeps the dead letters that its exchange routes to no queue.
pub const AT_LEAST_ONCE_LABEL: &str = "kontiki.dead-letter-at-least-once";
/// The label of a queue whose dead letters may form a cycle only if it includes a rejection.
pub const STRICT_CYCLES_LABEL: &str = "kontiki.dead-letter-strict-cycles";
/// The label of a queue that was declared over AMQP.
const DECLARATION_LABEL: &str = "amqp.declared";

/// Returns the key that replaces the routing keys of a queue's dead letters, if any.
pub(super) fn routing_key(settings: &QueueSettings) -> Option<String> {
    let empty = || settings.labels.contains_key(EMPTY_KEY_LABEL).then(String::new);
    settings.dead_letter_routing_key.clone().or_else(empty)
}

/// Whether dead letters wait, as those of a native queue do, while they reach no queue.
pub(super) fn is_at_least_once(settings: &QueueSettings) -> bool {
    settings.labels.contains_key(AT_LEAST_ONCE_LABEL)
}

/// Whether a dead letter loses its expiry time even if it returns to the same queue.
pub(super) fn resets_expiry(settings: &QueueSettings) -> bool {
    settings.labels.contains_key(DECLARATION_LABEL)
}

/// Whether a dead letter with this path must not go to `target`, because it would loop forever.
pub(super) fn is_cycle(settings: &QueueSettings, path: &Path, target: &str) -> bool {
    if settings.labels.contains_key(STRICT_CYCLES_LABEL) {
        path.is_cycle_without_rejection(target)
    } else {
        path.is_cycle(target)
    }
}
