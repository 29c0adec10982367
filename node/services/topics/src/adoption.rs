//! Queues that an AMQP client declared after another protocol had created them.
//!
//! RabbitMQ's policies apply on top of such a queue's own settings. Its label records each value
//! that a policy has replaced, as `{"adopted": {"length_max": [OWN, APPLIED]}, "policy": {...}}`.

use kontiki_state::queue::{Overflow, QueueSettings};
use serde_json::{Map, Value, json};

use crate::queue_settings::{set, show};

/// The label in which the AMQP gateway stores a declaration.
pub const LABEL: &str = "amqp.declared";
const ADOPTED: &str = "adopted";

/// Returns an adopted queue's settings without its policy and its label; `None` for other queues.
pub fn own_settings(queue: &QueueSettings) -> Option<QueueSettings> {
    let label: Value = serde_json::from_str(queue.labels.get(LABEL)?).ok()?;
    let replaced = label[ADOPTED].as_object()?;
    let (mut own, current) = (queue.clone(), show(queue));
    own.labels.remove(LABEL);
    own.is_adopted = false;
    for (name, values) in replaced {
        // A value that was changed after the policy had set it is the queue's own.
        if current.get(name).map(String::as_str) == values[1].as_str() {
            set(&mut own, name, values[0].as_str(), &QueueSettings::default()).ok()?;
        }
    }
    // Such a change may depend on the policy's dead-letter exchange.
    own.dead_letter_routing_key.take_if(|_| own.dead_letter_exchange.is_none());
    if own.overflow == Overflow::DeadLetterHead && !own.has_dead_letter() {
        own.overflow = Overflow::Reject;
    }
    Some(own)
}

/// Returns the label of a queue whose settings `policy` has changed from `own` to `applied`.
pub fn label(own: &QueueSettings, applied: &QueueSettings, policy: &Map<String, Value>) -> String {
    let own = show(own);
    let changed = show(applied).into_iter().filter(|(name, value)| own.get(name) != Some(value));
    let pair = |(name, value): (String, String)| (name.clone(), json!([own.get(&name), value]));
    json!({ ADOPTED: changed.map(pair).collect::<Map<_, _>>(), "policy": policy }).to_string()
}
