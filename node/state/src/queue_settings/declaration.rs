//! The parts of an AMQP declaration that decide whether a queue drops a message, as RabbitMQ does.

use std::collections::BTreeMap;

use serde_json::Value;

use super::QueueSettings;

/// The label in which the AMQP gateway stores a declaration, as JSON.
const LABEL: &str = "amqp.declared";
/// The only label on a data shard. It marks an AMQP queue, and lists the numbers of attempts that
/// its arguments and its policy set. Nodes of every release store a label, unlike a new field.
const SHARD_LABEL: &str = "amqp";

impl QueueSettings {
    fn declaration(&self) -> Option<Value> {
        let declaration: Value = serde_json::from_str(self.labels.get(LABEL)?).ok()?;
        (!declaration["adopted"].is_object()).then_some(declaration)
    }

    /// Whether an AMQP client has created the queue. One that it has only adopted stays native.
    /// This needs the settings of the catalog.
    pub fn is_amqp(&self) -> bool {
        self.declaration().is_some()
    }

    /// Returns the settings without the client-defined metadata in `labels`. Data shards store this
    /// smaller form, because they rewrite the settings with every record batch.
    #[must_use]
    pub fn for_shard(self) -> Self {
        let label = self.declaration().map(|it| {
            let limits = [&it["arguments"]["x-delivery-limit"], &it["policy"]["delivery-limit"]];
            // RabbitMQ's limit counts redeliveries.
            let attempts = limits.into_iter().filter_map(|limit| limit.as_u64()?.checked_add(1));
            (SHARD_LABEL.to_owned(), Vec::from_iter(attempts.map(|it| it.to_string())).join(","))
        });
        Self { labels: BTreeMap::from_iter(label), ..self }
    }

    /// Whether a shard has got these settings without the label that `complete` has.
    pub fn lacks_labels_of(&self, complete: &Self) -> bool {
        !self.has_amqp_rules() && complete.has_amqp_rules()
    }

    /// Like [`is_amqp`](Self::is_amqp), for the settings [of a shard](Self::for_shard).
    pub(crate) fn has_amqp_rules(&self) -> bool {
        self.labels.contains_key(SHARD_LABEL)
    }

    /// Whether a limit of `attempts` comes from an AMQP argument or policy, for the settings of a
    /// shard. The default limit of a quorum queue does not.
    pub(crate) fn has_amqp_limit(&self, attempts: u32) -> bool {
        let mut limits = self.labels.get(SHARD_LABEL).into_iter().flat_map(|it| it.split(','));
        limits.any(|limit| limit.parse() == Ok(attempts))
    }
}
