//! The parts of an AMQP declaration that decide whether a queue drops a message, as RabbitMQ does.

use serde_json::Value;

use super::QueueSettings;

/// The label in which the AMQP gateway stores a declaration, as JSON.
const LABEL: &str = "amqp.declared";

impl QueueSettings {
    fn declaration(&self) -> Option<Value> {
        serde_json::from_str(self.labels.get(LABEL)?).ok()
    }

    /// Whether an AMQP client has created the queue. One that it has only adopted stays native.
    pub fn is_amqp(&self) -> bool {
        self.declaration().is_some_and(|it| !it["adopted"].is_object())
    }

    /// Whether a limit of `attempts` comes from an AMQP argument or policy. The default limit of a
    /// quorum queue does not.
    pub(crate) fn has_amqp_limit(&self, attempts: u32) -> bool {
        // RabbitMQ's limit counts redeliveries.
        let (Some(declaration), Some(limit)) = (self.declaration(), attempts.checked_sub(1)) else {
            return false;
        };
        declaration["arguments"]["x-delivery-limit"] == limit
            || declaration["policy"]["delivery-limit"] == limit
    }
}
